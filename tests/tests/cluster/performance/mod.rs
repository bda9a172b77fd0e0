//! Costs that do not depend on the machine: `docs/reference/performance.md`.

mod costs;
