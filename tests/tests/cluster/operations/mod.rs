//! Members, tokens, keys, waiting, holds and recovery: `docs/reference/operations.md`.

mod barriers;
mod glance;
mod guards;
mod holds;
mod joining;
mod members;
mod pause;
mod recovery;
mod rotation;
mod routine;
mod tokens;
