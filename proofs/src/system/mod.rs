//! Proves that tables keep their rules: a STARK on Plonky3. docs/spec/stark-proofs.md describes it byte by byte.

mod air;
mod bytes;
pub mod lab;
mod masks;
mod scheme;
mod shape;
mod soundness;
#[cfg(test)]
mod tests;
mod text;
mod transcript;
mod trees;

use p3_field::extension::QuinticTrinomialExtensionField;

use crate::rules::{F, Setup, Trace};
use lab::Without;
pub use soundness::soundness_bits;
pub use text::print_tables;

/// The field of challenges.
type E = QuinticTrinomialExtensionField<F>;
type Digest = [u8; 32];

/// Coefficients of an element of `E`.
const DEGREE: usize = 5;
const LOG_BLOWUP: usize = 2;
const QUERIES: usize = 86;
const WORK_BITS: usize = 16;
const LOG_ARITY_MAX: usize = 3;

/// Proves without looking whether the traces keep the rules: if they do not, `verify` refuses the proof.
/// A hidden proof is only as secret as `seed`, which must be fresh. A plain proof does not use it.
pub fn prove(setup: &Setup, traces: Vec<Trace>, context: &[u8; 32], seed: &[u8; 32]) -> Result<Vec<u8>, String> {
    lab::prove(setup, traces, context, seed, &Without::Nothing)
}

pub fn verify(setup: &Setup, context: &[u8; 32], proof: &[u8]) -> Result<(), String> {
    scheme::verify(&masks::added(setup), context, proof, trees::Salts::Public)
}

/// The length in bytes of every proof of this setup.
pub fn proof_size(setup: &Setup) -> Result<usize, String> {
    Ok(bytes::size(&shape::Shape::of(&masks::added(setup))?))
}

/// Separate uses of a seed get separate keys. A seed that is used again for another statement gives other keys.
fn key(purpose: &str, seed: &[u8; 32], context: &[u8; 32]) -> [u8; 32] {
    blake3::Hasher::new_keyed(seed).update(context).update(purpose.as_bytes()).finalize().into()
}
