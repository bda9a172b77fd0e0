//! Costs that do not depend on the machine: `docs/performance.md`.

mod costs;
