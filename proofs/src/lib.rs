//! Proves runs of the contract machine. `machine` says what a true run is, as `rules`. `system` proves that tables
//! keep their rules, and knows nothing of the machine.

pub mod door;
pub mod machine;
pub mod rules;
pub mod system;
