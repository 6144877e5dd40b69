//! The commitment to hidden arguments: a chain of Poseidon2 permutations. Each takes the eight bytes of one cell and
//! eight elements of the one before. Names, kinds and sizes decide the first eight. The salt is the first four cells.

use p3_field::PrimeCharacteristicRing;
use p3_koala_bear::default_koalabear_poseidon2_16;
use p3_symmetric::Permutation;

use super::statement::{Argument, Refusal, Secrets, Value};
use super::steps::Plan;
use crate::poseidon::{Half, bytes_of, words_of};
use crate::rules::F;

pub const SALT_CELLS: usize = 4;

/// Bytes as cells. Zeros fill the last one.
pub fn cells_of(bytes: &[u8]) -> impl Iterator<Item = i64> {
    bytes.chunks(8).map(|chunk| chunk.iter().rev().fold(0, |cell, &byte| cell << 8 | i64::from(byte)))
}

pub fn start_of(layout: &[(String, Argument)]) -> Half {
    let mut hasher = blake3::Hasher::new_derive_key("quorate stark commitment 1");
    for (name, argument) in layout {
        let (kind, size) = if let Argument::HiddenBytes(size) = argument { (2, *size) } else { (1, 8) };
        hasher.update(&(name.len() as u64).to_le_bytes()).update(name.as_bytes());
        hasher.update(&[kind]).update(&(size as u64).to_le_bytes());
    }
    words_of(hasher.finalize().as_bytes()).map(F::from_u32)
}

fn opened(secrets: &Secrets) -> (Vec<(String, Argument)>, Vec<i64>) {
    let mut values: Vec<_> = secrets.values.iter().collect();
    values.sort_by_key(|(name, _)| name);
    let (mut layout, mut cells): (_, Vec<_>) = (vec![], cells_of(&secrets.salt).collect());
    for (name, value) in values {
        match value {
            Value::Int(cell) => {
                layout.push((name.clone(), Argument::HiddenInt));
                cells.push(*cell);
            }
            Value::Bytes(bytes) => {
                layout.push((name.clone(), Argument::HiddenBytes(bytes.len())));
                cells.extend(cells_of(bytes));
            }
        }
    }
    (layout, cells)
}

/// The cells that the steps of `plan` ask for.
pub fn secret_cells(plan: &Plan, secrets: &Secrets) -> Result<Vec<i64>, Refusal> {
    let (layout, cells) = opened(secrets);
    if layout == plan.secrets.as_deref().unwrap_or_default() { Ok(cells) } else { Err(Refusal::Arguments) }
}

pub fn commit(secrets: &Secrets) -> [u8; 32] {
    let (layout, cells) = opened(secrets);
    let permutation = default_koalabear_poseidon2_16();
    let mut state = [[F::ZERO; 8], start_of(&layout)];
    for cell in cells {
        state[0] = cell.to_le_bytes().map(F::from_u8);
        permutation.permute_mut(state.as_flattened_mut().as_mut_array().expect("two halves of eight"));
    }
    bytes_of(state[1])
}
