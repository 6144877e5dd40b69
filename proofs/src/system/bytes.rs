//! A proof as bytes. It holds no length, no height and no field that is not checked: the shape says what comes next.

use p3_field::integers::QuotientMap;
use p3_field::{BasedVectorSpace, PrimeCharacteristicRing, PrimeField32};
use p3_fri::{BatchMultiOpening, CommitPhaseMultiStep, FriProof};

use super::shape::{Kind, Matrix, Shape};
use super::trees::{Trees, opening_size};
use super::{DEGREE, Digest, E, QUERIES};
use crate::rules::F;

pub type FoldTrees = p3_commit::ExtensionMmcs<F, E, Trees>;
pub type Fri = FriProof<E, FoldTrees, F, Vec<BatchMultiOpening<F, Trees>>>;
/// By tree, matrix, point and column.
pub type Opened = Vec<Vec<Vec<Vec<E>>>>;

pub struct Proof {
    pub main: Digest,
    pub lookups: Digest,
    pub sums: Vec<E>,
    pub quotient: Digest,
    pub random: Option<Digest>,
    pub opened: Opened,
    pub fri: Fri,
}

fn tree_opening_size((kind, matrices): &(Kind, Vec<Matrix>), hidden: bool) -> usize {
    let heights: Vec<usize> = matrices.iter().map(|matrix| matrix.height).collect();
    if *kind == Kind::Fixed { 0 } else { opening_size(&heights, QUERIES, hidden) }
}

pub fn size(shape: &Shape) -> usize {
    let (element, hidden) = (4 * DEGREE, shape.hidden);
    let matrix = |matrix: &Matrix| matrix.width * (element * matrix.points + 4 * QUERIES);
    let tree = |tree: &(Kind, Vec<Matrix>)| tree.1.iter().map(matrix).sum::<usize>() + tree_opening_size(tree, hidden);
    let fold = |leaves, arity: usize| 32 + QUERIES * (arity - 1) * element + opening_size(&[leaves], QUERIES, hidden);
    let trees: usize = shape.trees.iter().map(tree).sum();
    let folds: usize = shape.folds.iter().map(|&(leaves, arity)| fold(leaves, arity)).sum();
    32 * (3 + usize::from(hidden)) + element * (shape.lookups.len() + (1 << shape.log_final)) + 4 + trees + folds
}

fn put<'a>(out: &mut Vec<u8>, values: impl IntoIterator<Item = &'a F>) {
    out.extend(values.into_iter().flat_map(|value| value.as_canonical_u32().to_le_bytes()));
}

fn put_wide<'a>(out: &mut Vec<u8>, values: impl IntoIterator<Item = &'a E>) {
    put(out, values.into_iter().flat_map(BasedVectorSpace::<F>::as_basis_coefficients_slice));
}

pub fn write(proof: &Proof) -> Vec<u8> {
    let mut out = [proof.main, proof.lookups].concat();
    put_wide(&mut out, &proof.sums);
    out.extend(proof.quotient);
    out.extend(proof.random.iter().flatten());
    put_wide(&mut out, proof.opened.iter().flatten().flatten().flatten());
    out.extend(proof.fri.commit_phase_commits.as_flattened());
    put_wide(&mut out, &proof.fri.final_poly);
    put(&mut out, [&proof.fri.query_pow_witness]);
    for tree in &proof.fri.input_openings {
        put(&mut out, tree.opened_values.iter().flatten().flatten());
        out.extend(&tree.opening_proof);
    }
    for fold in &proof.fri.commit_phase_openings {
        put_wide(&mut out, fold.sibling_values.iter().flatten());
        out.extend(&fold.opening_proof);
    }
    out
}

struct Reader<'a>(&'a [u8]);

type Read<T> = Result<T, &'static str>;

const SHORT: &str = "the proof ends too early";

impl Reader<'_> {
    fn bytes(&mut self, count: usize) -> Read<Vec<u8>> {
        self.0.split_off(..count).map(<[u8]>::to_vec).ok_or(SHORT)
    }

    fn array<const N: usize>(&mut self) -> Read<[u8; N]> {
        let (first, rest) = self.0.split_first_chunk().ok_or(SHORT)?;
        self.0 = rest;
        Ok(*first)
    }

    fn element(&mut self) -> Read<F> {
        F::from_canonical_checked(u32::from_le_bytes(self.array()?))
            .ok_or("the proof holds a number that is not below p")
    }

    fn wide(&mut self, count: usize) -> Read<Vec<E>> {
        Ok(E::reconstitute_from_base(self.many(count * DEGREE, Self::element)?))
    }

    fn many<T>(&mut self, count: usize, mut one: impl FnMut(&mut Self) -> Read<T>) -> Read<Vec<T>> {
        let mut all = Vec::with_capacity(count);
        for _ in 0..count {
            all.push(one(self)?);
        }
        Ok(all)
    }

    fn each<I, T>(&mut self, items: &[I], one: impl Fn(&mut Self, &I) -> Read<T>) -> Read<Vec<T>> {
        items.iter().map(|item| one(self, item)).collect()
    }

    fn tree(&mut self, tree: &(Kind, Vec<Matrix>), hidden: bool) -> Read<BatchMultiOpening<F, Trees>> {
        let rows = |from: &mut Self| from.each(&tree.1, |from, matrix| from.many(matrix.width, Self::element));
        let opened_values = self.many(QUERIES, rows)?;
        let opening_proof = self.bytes(tree_opening_size(tree, hidden))?;
        Ok(BatchMultiOpening { opened_values, opening_proof })
    }

    fn fold(&mut self, (leaves, arity): (usize, usize), hidden: bool) -> Read<CommitPhaseMultiStep<E, FoldTrees>> {
        let sibling_values = self.many(QUERIES, |from| from.wide(arity - 1))?;
        Ok(CommitPhaseMultiStep {
            sibling_values,
            opening_proof: self.bytes(opening_size(&[leaves], QUERIES, hidden))?,
        })
    }

    fn fri(&mut self, shape: &Shape) -> Read<Fri> {
        Ok(Fri {
            commit_phase_commits: self.many(shape.folds.len(), Self::array)?,
            final_poly: self.wide(1 << shape.log_final)?,
            query_pow_witness: self.element()?,
            input_openings: self.each(&shape.trees, |from, tree| from.tree(tree, shape.hidden))?,
            commit_phase_openings: self.each(&shape.folds, |from, &fold| from.fold(fold, shape.hidden))?,
            batch_pow_witness: F::ZERO,
            commit_pow_witnesses: vec![F::ZERO; shape.folds.len()],
        })
    }

    fn proof(&mut self, shape: &Shape) -> Read<Proof> {
        let points = |from: &mut Self, matrix: &Matrix| from.many(matrix.points, |from| from.wide(matrix.width));
        Ok(Proof {
            main: self.array()?,
            lookups: self.array()?,
            sums: self.wide(shape.lookups.len())?,
            quotient: self.array()?,
            random: shape.hidden.then(|| self.array()).transpose()?,
            opened: self.each(&shape.trees, |from, (_, matrices)| from.each(matrices, points))?,
            fri: self.fri(shape)?,
        })
    }
}

pub fn read(shape: &Shape, bytes: &[u8]) -> Result<Proof, String> {
    if bytes.len() != size(shape) {
        return Err(format!("the proof has {} bytes; a proof of this statement has {}", bytes.len(), size(shape)));
    }
    let mut reader = Reader(bytes);
    let proof = reader.proof(shape)?;
    if reader.0.is_empty() { Ok(proof) } else { Err("the proof goes on after its end".into()) }
}
