//! The recipes in `examples/`: the commands of each README and the files beside it, with real nginx and PHP.

mod alerts;
mod certificate;
mod cron;
mod host;
mod nginx;
mod nginx_run;
mod release;
mod uploads;
