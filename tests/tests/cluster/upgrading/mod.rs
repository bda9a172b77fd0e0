//! The state that earlier releases left: `docs/reference/upgrading.md`.

mod released;
