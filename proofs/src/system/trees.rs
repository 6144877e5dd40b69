//! Merkle trees over matrices of several heights. An opening has a size that depends on the heights alone.

use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, OnceLock};

use p3_commit::{BatchOpening, BatchOpeningRef, Mmcs};
use p3_field::PrimeField32;
use p3_matrix::dense::RowMajorMatrix;
use p3_matrix::{Dimensions, Matrix};
use p3_maybe_rayon::prelude::*;

use super::Digest;
use crate::rules::F;

/// An opening holds this level whole, and paths end there. For about 90 queries no other level gives fewer bytes.
const TOP_MAX: usize = 128;
const SALT: usize = 16;
const NODES_PER_TASK: usize = 256;

#[derive(Clone, Copy)]
pub enum Salts {
    /// Plain proofs have none.
    None,
    /// Zeros, so that everybody gets the same root for the fixed columns.
    Public,
    Secret([u8; 32]),
}

#[derive(Clone)]
pub struct Trees {
    salts: Salts,
    /// Clones share the count, so that no two trees get the same salts.
    planted: Arc<AtomicU32>,
    /// Set while the tree of the fixed columns is built. The verifier builds it too, so its opening needs no bytes.
    is_fixed: bool,
    /// Where the verifier keeps the root and the matrices of that tree.
    kept: Option<Kept>,
}

pub type Kept = Arc<OnceLock<(Digest, Vec<RowMajorMatrix<F>>)>>;

pub struct Tree<M> {
    matrices: Vec<M>,
    /// From the leaves to the top.
    levels: Vec<Vec<Digest>>,
    salts: Salts,
    number: u32,
    is_fixed: bool,
}

/// The numbers of nodes in the levels, from the leaves to the top.
fn levels(heights: &[usize]) -> Vec<usize> {
    let top = heights.iter().fold(TOP_MAX, |top, &height| top.min(height));
    std::iter::successors(heights.iter().max().copied(), |&level| (level > top).then_some(level / 2)).collect()
}

/// The bytes that open `queries` leaves, without the rows themselves.
pub fn opening_size(heights: &[usize], queries: usize, salted: bool) -> usize {
    let levels = levels(heights);
    let salts = levels.iter().filter(|level| salted && heights.contains(level)).count();
    32 * levels[levels.len() - 1] + queries * (SALT * salts + 32 * (levels.len() - 1))
}

fn push_row(input: &mut Vec<u8>, row: &[F]) {
    input.extend(row.iter().flat_map(|value| value.as_canonical_u32().to_le_bytes()));
}

fn rows_at<M: Matrix<F>>(matrices: &[M], leaf: usize) -> Vec<Vec<F>> {
    let leaves = matrices.iter().map(Matrix::height).max().unwrap_or(1);
    let row = |matrix: &M| matrix.row_slice(leaf / (leaves / matrix.height())).expect("a row").to_vec();
    matrices.iter().map(row).collect()
}

fn copied(matrix: &impl Matrix<F>) -> RowMajorMatrix<F> {
    let mut cells = Vec::with_capacity(matrix.height() * matrix.width());
    matrix.rows().for_each(|row| cells.extend(row));
    RowMajorMatrix::new(cells, matrix.width())
}

impl<M: Matrix<F>> Tree<M> {
    fn push_salt(&self, out: &mut Vec<u8>, level: usize, place: usize) {
        match &self.salts {
            Salts::None => {}
            Salts::Public => out.extend([0; SALT]),
            Salts::Secret(key) => {
                let node = [self.number, level as u32, place as u32].map(u32::to_le_bytes);
                out.extend(&blake3::keyed_hash(key, node.as_flattened()).as_bytes()[..SALT]);
            }
        }
    }

    fn level(&self, level: usize) -> Vec<Digest> {
        let here: Vec<&M> = self.matrices.iter().filter(|matrix| matrix.height() == level).collect();
        let mut nodes = vec![[0; 32]; level];
        nodes.par_chunks_mut(NODES_PER_TASK).enumerate().for_each(|(task, nodes)| {
            let mut input = vec![];
            for (place, node) in (task * NODES_PER_TASK..).zip(nodes) {
                input.clear();
                if let Some(below) = self.levels.last() {
                    input.extend(below[2 * place..][..2].as_flattened());
                }
                if !here.is_empty() {
                    self.push_salt(&mut input, level, place);
                }
                here.iter().for_each(|matrix| push_row(&mut input, &matrix.row_slice(place).expect("a row")));
                *node = blake3::hash(&input).into();
            }
        });
        nodes
    }

    fn push_path(&self, out: &mut Vec<u8>, leaf: usize) {
        for (depth, nodes) in self.levels.iter().enumerate() {
            if self.matrices.iter().any(|matrix| matrix.height() == nodes.len()) {
                self.push_salt(out, nodes.len(), leaf >> depth);
            }
            if depth + 1 < self.levels.len() {
                out.extend(nodes[(leaf >> depth) ^ 1]);
            }
        }
    }

    fn top(&self) -> &[u8] {
        self.levels[self.levels.len() - 1].as_flattened()
    }
}

impl Trees {
    /// Only the verifier gives `kept`.
    pub fn new(hidden: bool, salts: Salts, kept: Option<Kept>) -> Self {
        Self { salts: if hidden { salts } else { Salts::None }, planted: Arc::default(), is_fixed: false, kept }
    }

    pub fn for_fixed(self) -> Self {
        Self { is_fixed: true, ..self }
    }

    fn are_fixed_rows(&self, root: &Digest, leaves: &[usize], rows: &[Vec<impl AsRef<[F]>>]) -> bool {
        let Some((own_root, matrices)) = self.kept.as_ref().and_then(|kept| kept.get()) else { return false };
        let own = leaves.iter().flat_map(|&leaf| rows_at(matrices, leaf)).flatten();
        own_root == root && own.eq(rows.iter().flatten().flat_map(AsRef::as_ref).copied())
    }

    fn salted(&self) -> bool {
        !matches!(self.salts, Salts::None)
    }

    /// The node of the top level that a path leads to, and its place. The caller has checked the path's length.
    fn climb(&self, heights: &[usize], leaf: usize, rows: &[impl AsRef<[F]>], mut path: &[u8]) -> (usize, Digest) {
        let mut take = |count: usize| path.split_off(..count).expect("the length was checked");
        let (mut place, mut node, mut input) = (leaf, [0; 32], vec![]);
        for (depth, level) in levels(heights).into_iter().enumerate() {
            input.clear();
            if depth > 0 {
                let children = if place % 2 == 0 { [&node[..], take(32)] } else { [take(32), &node[..]] };
                input.extend(children.into_iter().flatten());
                place /= 2;
            }
            if self.salted() && heights.contains(&level) {
                input.extend(take(SALT));
            }
            for (row, _) in rows.iter().zip(heights).filter(|(_, height)| **height == level) {
                push_row(&mut input, row.as_ref());
            }
            node = blake3::hash(&input).into();
        }
        (place, node)
    }
}

impl Mmcs<F> for Trees {
    type ProverData<M> = Tree<M>;
    type Commitment = Digest;
    type Proof = Vec<u8>;
    type MultiProof = Vec<u8>;
    type Error = &'static str;

    fn commit<M: Matrix<F>>(&self, matrices: Vec<M>) -> (Digest, Tree<M>) {
        let heights: Vec<usize> = matrices.iter().map(Matrix::height).collect();
        let number = self.planted.fetch_add(1, Ordering::Relaxed);
        let mut tree = Tree { matrices, levels: vec![], salts: self.salts, number, is_fixed: self.is_fixed };
        for level in levels(&heights) {
            tree.levels.push(tree.level(level));
        }
        let root = blake3::hash(tree.top()).into();
        if let Some(kept) = self.kept.as_ref().filter(|_| self.is_fixed) {
            kept.get_or_init(|| (root, tree.matrices.iter().map(copied).collect()));
        }
        (root, tree)
    }

    fn get_matrices<'a, M: Matrix<F>>(&self, tree: &'a Tree<M>) -> Vec<&'a M> {
        tree.matrices.iter().collect()
    }

    fn open_multi_batch<M: Matrix<F>>(&self, leaves: &[usize], tree: &Tree<M>) -> (Vec<Vec<Vec<F>>>, Vec<u8>) {
        let mut opening = vec![];
        if !tree.is_fixed {
            opening.extend(tree.top());
            leaves.iter().for_each(|&leaf| tree.push_path(&mut opening, leaf));
        }
        (leaves.iter().map(|&leaf| rows_at(&tree.matrices, leaf)).collect(), opening)
    }

    fn verify_multi_batch<R: AsRef<[F]> + PartialEq>(
        &self,
        root: &Digest,
        sizes: &[Dimensions],
        leaves: &[usize],
        rows: &[Vec<R>],
        opening: &Vec<u8>,
    ) -> Result<(), &'static str> {
        let heights: Vec<usize> = sizes.iter().map(|size| size.height).collect();
        let fit = |rows: &Vec<R>| rows.iter().map(|row| row.as_ref().len()).eq(sizes.iter().map(|size| size.width));
        if rows.len() != leaves.len() || !rows.iter().all(fit) {
            return Err("opened rows have the wrong shape");
        }
        if opening.is_empty() {
            return self.are_fixed_rows(root, leaves, rows).then_some(()).ok_or("a row of the fixed columns is wrong");
        }
        let size = |queries| opening_size(&heights, queries, self.salted());
        if opening.len() != size(leaves.len()) {
            return Err("an opening has the wrong length");
        }
        let (top, paths) = opening.split_at(size(0));
        if blake3::hash(top) != *root {
            return Err("the top of a tree does not give its root");
        }
        let path_size = size(1) - size(0);
        for (query, (&leaf, rows)) in leaves.iter().zip(rows).enumerate() {
            let (place, node) = self.climb(&heights, leaf, rows, &paths[query * path_size..][..path_size]);
            if top.chunks(32).nth(place) != Some(&node) {
                return Err("a path does not lead to the top of its tree");
            }
        }
        Ok(())
    }

    fn open_batch<M: Matrix<F>>(&self, leaf: usize, tree: &Tree<M>) -> BatchOpening<F, Self> {
        BatchOpening::new(rows_at(&tree.matrices, leaf), self.open_multi_batch(&[leaf], tree).1)
    }

    fn verify_batch(
        &self,
        root: &Digest,
        sizes: &[Dimensions],
        leaf: usize,
        opening: BatchOpeningRef<'_, F, Self>,
    ) -> Result<(), &'static str> {
        self.verify_multi_batch(root, sizes, &[leaf], &[opening.opened_values.to_vec()], opening.opening_proof)
    }
}
