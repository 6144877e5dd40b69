//! Calls Plonky3's prover and verifier, and moves a proof between their form and ours.

use p3_batch_stark::common::{GlobalPreprocessed, PreprocessedInstanceMeta};
use p3_batch_stark::proof::OpenedValuesWithLookups;
use p3_batch_stark::{
    BatchCommitments, BatchOpenedValues, BatchProof, CommonData, OpenedValues, ProverData, ProverOnlyData,
    StarkInstance, prove_batch, verify_batch,
};
use p3_commit::UnivariateStarkPcs;
use p3_dft::Radix2DitParallel;
use p3_field::PrimeCharacteristicRing;
use p3_field::coset::TwoAdicMultiplicativeCoset;
use p3_fri::{FriParameters, HidingFriPcs, TwoAdicFriPcs};
use p3_lookup::LookupTerminal;
use p3_matrix::dense::RowMajorMatrix;
use p3_uni_stark::{PreprocessedOpenedValues, StarkConfig};
use rand::SeedableRng;
use rand::rngs::StdRng;

use super::air::Constraints;
use super::bytes::{self, FoldTrees, Fri, Opened, Proof};
use super::shape::{Kind, Shape};
use super::transcript::Transcript;
use super::trees::{Kept, Salts, Trees};
use super::{DEGREE, Digest, E, LOG_ARITY_MAX, LOG_BLOWUP, QUERIES, WORK_BITS, key};
use crate::rules::{F, Setup, Trace};

type Plain = TwoAdicFriPcs<F, Radix2DitParallel<F>, Trees, FoldTrees>;
type Hiding = HidingFriPcs<F, Radix2DitParallel<F>, Trees, FoldTrees, StdRng>;
type Config<S> = StarkConfig<S, E, Transcript>;

/// A commitment to polynomials, plain or hiding. The hiding one keeps the values of its blinds beside the FRI proof.
trait Scheme:
    UnivariateStarkPcs<
        E,
        Transcript,
        Domain = TwoAdicMultiplicativeCoset<F>,
        Commitment = Digest,
        ProverData: Sync,
        ProverError: Send,
    > + Clone
    + Sync
{
    fn with(shape: &Shape, trees: Trees, blinds: [u8; 32]) -> Self;
    fn split(proof: Self::Proof) -> (Opened, Fri);
    fn join(blinds: Opened, fri: Fri) -> Self::Proof;
}

pub fn parameters<T>(shape: &Shape, mmcs: T) -> FriParameters<T> {
    FriParameters {
        log_blowup: LOG_BLOWUP,
        log_final_poly_len: shape.log_final,
        max_log_arity: LOG_ARITY_MAX,
        num_queries: QUERIES,
        batch_proof_of_work_bits: 0,
        commit_proof_of_work_bits: 0,
        query_proof_of_work_bits: WORK_BITS,
        mmcs,
    }
}

impl Scheme for Plain {
    fn with(shape: &Shape, trees: Trees, _: [u8; 32]) -> Self {
        Self::new(Radix2DitParallel::default(), trees.clone(), parameters(shape, FoldTrees::new(trees)))
    }

    fn split(fri: Fri) -> (Opened, Fri) {
        (vec![], fri)
    }

    fn join(_: Opened, fri: Fri) -> Fri {
        fri
    }
}

impl Scheme for Hiding {
    fn with(shape: &Shape, trees: Trees, blinds: [u8; 32]) -> Self {
        let parameters = parameters(shape, FoldTrees::new(trees.clone()));
        Self::new(Radix2DitParallel::default(), trees, parameters, DEGREE, StdRng::from_seed(blinds))
    }

    fn split(proof: (Opened, Fri)) -> (Opened, Fri) {
        proof
    }

    fn join(blinds: Opened, fri: Fri) -> (Opened, Fri) {
        (blinds, fri)
    }
}

/// `setup` has its masks already. `fixed` are the salts of the fixed columns of a hidden proof.
pub fn prove(
    setup: &Setup,
    traces: Vec<Trace>,
    context: &[u8; 32],
    seed: &[u8; 32],
    fixed: Salts,
) -> Result<Vec<u8>, String> {
    let prove = if setup.hidden { prove_with::<Hiding> } else { prove_with::<Plain> };
    prove(setup, traces, context, seed, fixed)
}

pub fn verify(setup: &Setup, context: &[u8; 32], proof: &[u8], fixed: Salts) -> Result<(), String> {
    let verify = if setup.hidden { verify_with::<Hiding> } else { verify_with::<Plain> };
    verify(setup, context, proof, fixed)
}

fn prove_with<S: Scheme>(
    setup: &Setup,
    traces: Vec<Trace>,
    context: &[u8; 32],
    seed: &[u8; 32],
    fixed: Salts,
) -> Result<Vec<u8>, String> {
    let shape = Shape::of(setup)?;
    let known = commit_fixed::<S>(setup, &shape, Trees::new(setup.hidden, fixed, None))?;
    let trees = Trees::new(setup.hidden, Salts::Secret(key("salts", seed, context)), None);
    let scheme = S::with(&shape, trees, key("blinds", seed, context));
    let config = Config::new(scheme, Transcript::new(&shape.header(setup, context)));
    let airs: Vec<_> = setup.tables.iter().map(Constraints::of).collect();
    let widths = setup.tables.iter().map(|placed| placed.table.columns.len());
    let traces: Vec<_> = traces.into_iter().zip(widths).map(|(it, width)| RowMajorMatrix::new(it, width)).collect();
    let traces: Vec<_> = traces.iter().collect();
    let instances = StarkInstance::new_multiple(&airs, &traces, &publics(setup));
    let proof = prove_batch(&config, &instances, &known).map_err(|fault| format!("proving failed: {fault:?}"))?;
    Ok(bytes::write(&ours(&shape, proof)))
}

fn verify_with<S: Scheme>(setup: &Setup, context: &[u8; 32], proof: &[u8], fixed: Salts) -> Result<(), String> {
    let shape = Shape::of(setup)?;
    let proof = theirs::<S>(&shape, bytes::read(&shape, proof)?);
    let trees = Trees::new(setup.hidden, fixed, Some(Kept::default()));
    let known = commit_fixed::<S>(setup, &shape, trees.clone())?.common;
    let config = Config::new(S::with(&shape, trees, [0; 32]), Transcript::new(&shape.header(setup, context)));
    let airs: Vec<_> = setup.tables.iter().map(Constraints::of).collect();
    verify_batch(&config, &airs, &proof, &publics(setup), &known)
        .map_err(|fault| format!("the proof does not hold: {fault}"))
}

fn publics(setup: &Setup) -> Vec<Vec<F>> {
    setup.tables.iter().map(|placed| placed.publics.clone()).collect()
}

/// Both sides build the tree of the fixed columns, so its root is never taken from a proof.
fn commit_fixed<S: Scheme>(setup: &Setup, shape: &Shape, trees: Trees) -> Result<ProverData<Config<S>>, String> {
    let scheme = S::with(shape, trees.for_fixed(), [0; 32]);
    let (mut instances, mut matrix_to_instance, mut matrices) = (vec![None; setup.tables.len()], vec![], vec![]);
    for (place, placed) in setup.tables.iter().enumerate().filter(|(_, placed)| !placed.fixed.is_empty()) {
        let (width, degree_bits) = (placed.table.fixed.len(), shape.log_degrees[place]);
        instances[place] = Some(PreprocessedInstanceMeta { matrix_index: matrices.len(), width, degree_bits });
        matrix_to_instance.push(place);
        let domain = scheme.natural_domain_for_degree(1 << degree_bits);
        matrices.push((domain, RowMajorMatrix::new(placed.fixed.clone(), width)));
    }
    let tree = (!matrices.is_empty()).then(|| scheme.commit_preprocessing(matrices)).transpose();
    let (root, tree) = tree.map_err(|fault| format!("the fixed columns cannot be committed: {fault:?}"))?.unzip();
    let fixed = root.map(|commitment| GlobalPreprocessed { commitment, instances, matrix_to_instance });
    let common = CommonData::new(fixed, shape.lookups.clone());
    Ok(ProverData { common, prover_only: ProverOnlyData { preprocessed_prover_data: tree } })
}

/// The matrices that a table has in a tree: for each the values at its points.
fn opened_in(kind: Kind, table: &OpenedValuesWithLookups<E>) -> Vec<Vec<Vec<E>>> {
    let base = &table.base_opened_values;
    match kind {
        Kind::Random => base.random.iter().map(|values| vec![values.clone()]).collect(),
        Kind::Main => vec![[&base.trace_local].into_iter().chain(&base.trace_next).cloned().collect()],
        Kind::Quotient => base.quotient_chunks.iter().map(|values| vec![values.clone()]).collect(),
        Kind::Fixed => base.preprocessed.iter().map(|values| vec![values.local.clone()]).collect(),
        Kind::Lookups => vec![vec![table.permutation_local.clone(), table.permutation_next.clone()]],
    }
}

fn ours<S: Scheme>(shape: &Shape, proof: BatchProof<Config<S>>) -> Proof {
    let (blinds, fri) = S::split(proof.opening_proof);
    let tree = |kind| proof.opened_values.instances.iter().flat_map(|table| opened_in(kind, table)).collect();
    let mut opened: Opened = shape.trees.iter().map(|&(kind, _)| tree(kind)).collect();
    for (values, blinds) in opened.iter_mut().flatten().flatten().zip(blinds.into_iter().flatten().flatten()) {
        values.extend(blinds);
    }
    let BatchCommitments { main, permutation, quotient_chunks: quotient, random } = proof.commitments;
    let sums = proof.lookup_terminals.iter().flatten().map(|sum| sum.0).collect();
    Proof { main, lookups: permutation.expect("every table has a lookup"), sums, quotient, random, opened, fri }
}

fn unopened() -> OpenedValuesWithLookups<E> {
    let base_opened_values = OpenedValues {
        trace_local: vec![],
        trace_next: None,
        preprocessed: None,
        quotient_chunks: vec![],
        random: None,
    };
    OpenedValuesWithLookups { base_opened_values, permutation_local: vec![], permutation_next: vec![] }
}

fn open_in(kind: Kind, table: &mut OpenedValuesWithLookups<E>, points: Vec<Vec<E>>) {
    let (base, mut points) = (&mut table.base_opened_values, points.into_iter());
    let (local, next) = (points.next().unwrap_or_default(), points.next());
    match kind {
        Kind::Random => base.random = Some(local),
        Kind::Main => (base.trace_local, base.trace_next) = (local, next),
        Kind::Quotient => base.quotient_chunks.push(local),
        Kind::Fixed => base.preprocessed = Some(PreprocessedOpenedValues { local, next }),
        Kind::Lookups => (table.permutation_local, table.permutation_next) = (local, next.unwrap_or_default()),
    }
}

/// The library lets a proof name the heights of its tables, and carry work of 0 bits. We fill in both.
fn theirs<S: Scheme>(shape: &Shape, proof: Proof) -> BatchProof<Config<S>> {
    let mut instances: Vec<_> = shape.lookups.iter().map(|_| unopened()).collect();
    let mut blinds: Opened = vec![];
    for ((kind, matrices), opened) in shape.trees.iter().zip(proof.opened) {
        let of_tree = matrices.iter().zip(opened).map(|(matrix, mut points)| {
            let blinds = points.iter_mut().map(|values| values.split_off(matrix.width - matrix.blinds)).collect();
            open_in(*kind, &mut instances[matrix.table], points);
            blinds
        });
        blinds.push(of_tree.collect());
    }
    let Proof { main, lookups, quotient, random, .. } = proof;
    BatchProof {
        commitments: BatchCommitments { main, permutation: Some(lookups), quotient_chunks: quotient, random },
        opened_values: BatchOpenedValues { instances },
        opening_proof: S::join(blinds, proof.fri),
        lookup_terminals: proof.sums.into_iter().map(|sum| Some(LookupTerminal(sum))).collect(),
        degree_bits: shape.log_degrees.clone(),
        lookup_pow_witness: Some(F::ZERO),
        ood_pow_witness: F::ZERO,
    }
}
