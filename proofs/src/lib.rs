//! Proves runs of the contract machine, and that a note is in a tree. `machine` and `notes` say what is true, as `rules`.
//! `system` proves that tables keep their rules, and knows nothing of either.

pub mod door;
pub mod machine;
pub mod notes;
pub mod poseidon;
pub mod rules;
pub mod system;
mod writing;
