mod net;
mod protocol;
mod services;
