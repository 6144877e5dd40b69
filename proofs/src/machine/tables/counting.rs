//! Fills the columns that say how often each offered message was asked for.

use std::collections::HashMap;

use p3_field::PrimeCharacteristicRing;

use super::building::{CELLS, WORK};
use crate::rules::{F, Linear, Lookup, Placed, Setup, Side, Trace, Var};

type Counts = HashMap<Vec<F>, F>;

/// The tables fill the counts of these two buses themselves.
fn counted(placed: &Placed, side: Side) -> impl Iterator<Item = &Lookup> {
    placed.table.lookups.iter().filter(move |lookup| lookup.side == side && ![CELLS, WORK].contains(&lookup.bus))
}

fn value_in(placed: &Placed, trace: &Trace, row: usize, form: &Linear) -> F {
    form.value(|var| match var {
        Var::Cell(column) => trace[row * placed.table.columns.len() + column],
        Var::Fixed(column) => placed.fixed[row * placed.table.fixed.len() + column],
        Var::Next(_) | Var::Public(_) => unreachable!("a lookup uses its own row only"),
    })
}

fn count_asked(counts: &mut Counts, placed: &Placed, trace: &Trace, lookup: &Lookup) {
    let mut message = vec![];
    for row in 0..placed.height {
        message.clear();
        message.extend(lookup.message.iter().map(|form| value_in(placed, trace, row, form)));
        let count = value_in(placed, trace, row, &lookup.count);
        match counts.get_mut(&message) {
            Some(sum) => *sum += count,
            None => _ = counts.insert(message.clone(), count),
        }
    }
}

pub fn count_offers(setup: &Setup, traces: &mut [Trace]) {
    let mut asked: HashMap<&str, Counts> = HashMap::new();
    for (placed, trace) in setup.tables.iter().zip(&*traces) {
        for lookup in counted(placed, Side::Put) {
            count_asked(asked.entry(lookup.bus).or_default(), placed, trace, lookup);
        }
    }
    for (placed, trace) in setup.tables.iter().zip(traces) {
        for lookup in counted(placed, Side::Offer) {
            let [(Var::Cell(column), _)] = lookup.count.terms[..] else { unreachable!("an offer has its own column") };
            let counts = asked.entry(lookup.bus).or_default();
            for row in 0..placed.height {
                let message: Vec<F> = lookup.message.iter().map(|form| value_in(placed, trace, row, form)).collect();
                trace[row * placed.table.columns.len() + column] = counts.remove(&message).unwrap_or(F::ZERO);
            }
        }
    }
}
