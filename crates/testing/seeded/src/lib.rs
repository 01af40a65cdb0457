//! The random generator of the Rust tests, and the variable that selects their seeds.
//!
//! A randomized test loops over [`seeds`], and gives each to a [`Random`]. Without the variable, every build runs the same seeds.
//!
//! | Variable | Runs |
//! |---|---|
//! | `SEEDS=17` | one seed |
//! | `SEEDS=100..200` | the seeds from 100 to 199 |
//! | `SEEDS=100+60s` | the seeds from 100 on, for 60 seconds |

mod random;
mod selection;

pub use random::Random;
pub use selection::{only, seeds};
