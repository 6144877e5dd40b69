//! Notes: whoever knows the secret of a leaf can show that the leaf is in a tree, and not tell which one it is. The
//! proof names a nullifier, and each leaf has only one. docs/spec/notes.md describes it.

mod table;
mod tree;

pub use table::{setup, table, trace};
pub use tree::{Opening, Path, appended, path_in};
