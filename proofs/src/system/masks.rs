//! A proof tells the sum of each table's lookups, which would confirm a guess of its cells. In a hidden proof each
//! table therefore offers five messages with random counts on a bus of their own, and one more table balances them.
//!
//! The five fractions span the field of challenges, so each sum is uniform. The counts need no constraint: whatever
//! they are, messages of this bus cancel no message of another.

use std::borrow::Cow;

use p3_field::PrimeCharacteristicRing;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::DEGREE;
use crate::rules::{F, HIDDEN_HEIGHT_MIN, Linear, Lookup, Placed, Setup, Side, Table, Trace, Var};

const MASK: &str = "mask";

/// The setup that is really proved.
pub fn added(setup: &Setup) -> Cow<'_, Setup> {
    if !setup.hidden {
        return Cow::Borrowed(setup);
    }
    let mut setup = setup.clone();
    let table = Table { name: MASK, ..Table::default() };
    setup.tables.push(Placed { table, height: HIDDEN_HEIGHT_MIN, fixed: vec![], publics: vec![] });
    for Placed { table, .. } in &mut setup.tables {
        let [count, message] = [0, 1].map(|place| Linear::of(Var::Cell(table.columns.len() + place)));
        table.columns.extend(["mask_count".into(), "mask_message".into()]);
        table.lookups.push(Lookup { name: MASK.into(), bus: MASK, side: Side::Offer, count, message: vec![message] });
    }
    Cow::Owned(setup)
}

/// The traces for `added(setup)`.
pub fn filled(setup: &Setup, traces: Vec<Trace>, key: [u8; 32]) -> Vec<Trace> {
    if !setup.hidden {
        return traces;
    }
    let (mut random, mut balance) = (StdRng::from_seed(key), [F::ZERO; DEGREE]);
    let mut masked = vec![];
    for (placed, trace) in setup.tables.iter().zip(traces) {
        let counts: [F; DEGREE] = std::array::from_fn(|_| random.random());
        balance = std::array::from_fn(|row| balance[row] - counts[row]);
        masked.push(widened(&trace, placed.height, &counts));
    }
    masked.push(widened(&[], HIDDEN_HEIGHT_MIN, &balance));
    masked
}

fn widened(trace: &[F], height: usize, counts: &[F]) -> Trace {
    let width = trace.len() / height;
    let mut wide = Vec::with_capacity(height * (width + 2));
    for row in 0..height {
        wide.extend(&trace[row * width..][..width]);
        wide.extend(counts.get(row).map_or([F::ZERO; 2], |&count| [count, F::from_usize(row)]));
    }
    wide
}
