//! Members, tokens, keys, waiting, holds and recovery: `docs/reference/operations.md`.

mod barriers;
mod glance;
mod guards;
mod holds;
mod joining;
mod left_behind;
mod members;
mod pause;
mod recovery;
mod removal;
mod rotation;
mod routine;
mod tokens;
