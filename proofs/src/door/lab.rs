//! Requests of the tests that attack the system; `tests/support/proof_lab.py` sends them. Each begins with `lab`, so no
//! field of a statement or a proof can turn a real request into one of these. A cell is 4 bytes here.
//!
//! | request                                            | answer, after `ok`                                        |
//! |----------------------------------------------------|-----------------------------------------------------------|
//! | `setup` statement                                  | for each table: its text, height, fixed cells, publics    |
//! | `trace` statement secrets                          | for each table: the cells of the honest run               |
//! | `broken` statement traces                          | a line for each rule that the cells break                 |
//! | `prove` statement context traces seed without      | the proof, whether the cells keep the rules or not        |
//! | `verify` statement context proof without           | nothing                                                   |
//!
//! After `lab note`, a statement is a root and a nullifier. `trace` then takes secret, position and leaves alone.

use std::collections::BTreeMap;

use p3_field::integers::QuotientMap;
use p3_field::{PrimeCharacteristicRing, PrimeField32};

use super::fields::{Fields, No, cells, unreadable};
use super::{Answer, notes, refuted};
use crate::rules::{F, Linear, Placed, Rows, Setup, Side, Trace, Var};
use crate::system::lab::{self, Without};
use crate::system::print_tables;

type Reader<T> = fn(&mut Fields) -> Result<T, No>;

pub fn serve(fields: &mut Fields) -> Answer {
    match fields.text()? {
        "note" => attack(fields.text()?, fields, notes::setup, notes::traces),
        verb => attack(verb, fields, super::setup, super::traces),
    }
}

fn attack(verb: &str, fields: &mut Fields, setup: Reader<Setup>, traces: Reader<Vec<Trace>>) -> Answer {
    match verb {
        "setup" => Ok(setup(fields)?.tables.iter().flat_map(described).collect()),
        "trace" => Ok(traces(fields)?.iter().map(|trace| words(trace)).collect()),
        "broken" => Ok(vec![broken(&setup(fields)?, &fields.list(trace)?)?.join("\n").into()]),
        "prove" => {
            let (setup, context, traces) = (setup(fields)?, fields.array()?, fields.list(trace)?);
            Ok(vec![lab::prove(&setup, traces, &context, &fields.array()?, &without(fields)?).map_err(refuted)?])
        }
        "verify" => {
            lab::verify(&setup(fields)?, &fields.array()?, fields.bytes()?, &without(fields)?).map_err(refuted)?;
            Ok(vec![])
        }
        _ => Err(unreadable("verb")),
    }
}

fn described(placed: &Placed) -> [Vec<u8>; 4] {
    let text = print_tables(std::slice::from_ref(&placed.table));
    [text.into(), cells(&[placed.height as i64]), words(&placed.fixed), words(&placed.publics)]
}

fn words(values: &[F]) -> Vec<u8> {
    values.iter().flat_map(|value| value.as_canonical_u32().to_le_bytes()).collect()
}

fn trace(fields: &mut Fields) -> Result<Trace, No> {
    let (words, []) = fields.bytes()?.as_chunks() else { return Err(unreadable("trace")) };
    let cell = |word: &[u8; 4]| F::from_canonical_checked(u32::from_le_bytes(*word)).ok_or_else(|| unreadable("cell"));
    words.iter().map(cell).collect()
}

fn without(fields: &mut Fields) -> Result<Without, No> {
    Ok(match fields.text()? {
        "" => Without::Nothing,
        "least height" => Without::LeastHeight,
        "masks" => Without::Masks,
        "public salts" => Without::PublicSalts(fields.array()?),
        rule => Without::Rule(rule.into()),
    })
}

fn value(form: &Linear, placed: &Placed, trace: &Trace, row: usize) -> F {
    let table = &placed.table;
    form.value(|var| match var {
        Var::Cell(column) => trace[row * table.columns.len() + column],
        Var::Next(column) => trace[(row + 1) % placed.height * table.columns.len() + column],
        Var::Fixed(column) => placed.fixed[row * table.fixed.len() + column],
        Var::Public(place) => placed.publics[place],
    })
}

/// "table/constraint row" with the first such row, and "bus NAME" for a bus that does not balance. This takes a small
/// part of the time of a proof, and says what is wrong.
fn broken(setup: &Setup, traces: &[Trace]) -> Result<Vec<String>, No> {
    if !traces.iter().map(Vec::len).eq(setup.tables.iter().map(|placed| placed.height * placed.table.columns.len())) {
        return Err(unreadable("traces"));
    }
    let mut found = vec![];
    let mut buses = BTreeMap::<&str, BTreeMap<Vec<u32>, F>>::new();
    for (placed, trace) in setup.tables.iter().zip(traces) {
        let (of, last) = (|form: &Linear, row| value(form, placed, trace, row), placed.height - 1);
        for constraint in &placed.table.constraints {
            let mut rows = match constraint.rows {
                Rows::All => 0..last + 1,
                Rows::First => 0..1,
                Rows::Last => last..last + 1,
                Rows::AllButLast => 0..last,
            };
            let product = |factors: &Vec<Linear>, row| factors.iter().map(|form| of(form, row)).product::<F>();
            let row = rows.find(|&row| constraint.zero.0.iter().map(|it| product(it, row)).sum::<F>() != F::ZERO);
            found.extend(row.map(|row| format!("{}/{} {row}", placed.table.name, constraint.name)));
        }
        for lookup in &placed.table.lookups {
            let bus = buses.entry(lookup.bus).or_default();
            for (row, count) in (0..=last).map(|row| (row, of(&lookup.count, row))).filter(|it| it.1 != F::ZERO) {
                let message = lookup.message.iter().map(|form| of(form, row).as_canonical_u32()).collect();
                *bus.entry(message).or_default() += if lookup.side == Side::Put { count } else { -count };
            }
        }
    }
    let open = buses.iter().filter(|(_, messages)| messages.values().any(|&sum| sum != F::ZERO));
    found.extend(open.map(|(bus, _)| format!("bus {bus}")));
    Ok(found)
}
