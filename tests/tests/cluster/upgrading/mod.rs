//! The state that earlier releases left: `docs/upgrading.md`.

mod released;
