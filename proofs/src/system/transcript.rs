//! The transcript: every challenge is a BLAKE3 of all that was said before it.

use blake3::{Hasher, OutputReader};
use p3_challenger::{CanObserve, CanSample, CanSampleBits, FieldChallenger, GrindingChallenger};
use p3_field::integers::QuotientMap;
use p3_field::{PrimeCharacteristicRing, PrimeField32};

use super::{Digest, E};
use crate::rules::F;

/// Each label of the library starts with its length, then with the version 1 and "p3", three bytes to an element.
const LABEL_START: u32 = u32::from_le_bytes(*b"\x01p3\0");
const LABEL_ELEMENTS_MIN: usize = 35;

#[derive(Clone)]
pub struct Transcript {
    /// The last state, and what was said since.
    said: Vec<u8>,
    words: Option<OutputReader>,
}

impl Transcript {
    pub fn new(header: &[u8]) -> Self {
        Self { said: [&[0; 32], header].concat(), words: None }
    }

    fn say(&mut self, bytes: &[u8]) {
        self.said.extend_from_slice(bytes);
        self.words = None;
    }

    fn settle(&mut self) -> Digest {
        let state: Digest = blake3::hash(&self.said).into();
        self.said = state.to_vec();
        state
    }

    fn word(&mut self) -> u32 {
        let mut words = self.words.take().unwrap_or_else(|| Hasher::new().update(&self.settle()).finalize_xof());
        let mut word = [0; 4];
        words.fill(&mut word);
        self.words = Some(words);
        u32::from_le_bytes(word)
    }
}

fn is_work(state: &Digest, witness: F, bits: usize) -> bool {
    let mut input = [0; 36];
    input[..32].copy_from_slice(state);
    input[32..].copy_from_slice(&witness.as_canonical_u32().to_le_bytes());
    let &[a, b, c, d, ..] = blake3::hash(&input).as_bytes();
    u32::from_le_bytes([a, b, c, d]).trailing_zeros() as usize >= bits
}

impl CanObserve<F> for Transcript {
    fn observe(&mut self, value: F) {
        self.say(&value.as_canonical_u32().to_le_bytes());
    }

    /// The library opens each of its three protocols with a label: a Keccak of its own description of the steps.
    /// A label holds nothing of the proof, and our header binds the same shapes, so we leave it out: a second
    /// verifier need not imitate the library's prose. Values of a proof come one by one, or five at most.
    fn observe_slice(&mut self, values: &[F]) {
        if values.len() < LABEL_ELEMENTS_MIN || values[1].as_canonical_u32() != LABEL_START {
            values.iter().for_each(|&value| self.observe(value));
        }
    }
}

impl CanObserve<Digest> for Transcript {
    fn observe(&mut self, root: Digest) {
        self.say(&root);
    }
}

impl CanSample<F> for Transcript {
    fn sample(&mut self) -> F {
        loop {
            if let Some(value) = F::from_canonical_checked(self.word() & 0x7fff_ffff) {
                return value;
            }
        }
    }
}

impl CanSample<E> for Transcript {
    fn sample(&mut self) -> E {
        self.sample_algebra_element()
    }
}

impl CanSampleBits<usize> for Transcript {
    fn sample_bits(&mut self, bits: usize) -> usize {
        self.word() as usize & ((1 << bits) - 1)
    }
}

impl FieldChallenger<F> for Transcript {}

/// Work of 0 bits has no place in a proof and leaves the transcript as it is.
impl GrindingChallenger for Transcript {
    type Witness = F;

    fn grind(&mut self, bits: usize) -> F {
        if bits == 0 {
            return F::ZERO;
        }
        let state = self.settle();
        let witness = (0..F::ORDER_U32).map(F::from_u32).find(|&witness| is_work(&state, witness, bits));
        let witness = witness.expect("one of 2^31 candidates does the work");
        self.observe(witness);
        witness
    }

    fn check_witness(&mut self, bits: usize, witness: F) -> bool {
        if bits == 0 {
            return true;
        }
        let state = self.settle();
        self.observe(witness);
        is_work(&state, witness, bits)
    }
}
