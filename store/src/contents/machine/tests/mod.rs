mod cuts;
mod net;
mod protocol;
mod services;
