//! For the tests that attack the system: proofs with one rule or one cure taken out. `system::verify` has no such switch.

use std::borrow::Cow;

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::trees::Salts;
use super::{key, masks, scheme};
use crate::rules::{F, Linear, Lookup, Placed, Setup, Side, Table, Trace};

/// The rows that a table keeps without the least height.
pub const SHORT_HEIGHT: usize = 16;

#[derive(Clone, Debug, PartialEq)]
pub enum Without {
    Nothing,
    /// "table/rule". A constraint is dropped. A lookup stays, with a count of 0.
    Rule(String),
    /// Plonky3 refuses to hide a short table, so the lab does by hand what it would do: it puts a random row after
    /// each of the first `SHORT_HEIGHT` rows. These tables are proved plainly and without their rules.
    LeastHeight,
    Masks,
    /// The fixed columns are salted from this seed, as the library would salt them from the prover's own.
    PublicSalts([u8; 32]),
}

/// Proves any traces of the right size, true or false.
pub fn prove(
    setup: &Setup,
    traces: Vec<Trace>,
    context: &[u8; 32],
    seed: &[u8; 32],
    without: &Without,
) -> Result<Vec<u8>, String> {
    let cells = setup.tables.iter().map(|placed| placed.height * placed.table.columns.len());
    if !traces.iter().map(Vec::len).eq(cells) || traces.iter().any(Vec::is_empty) {
        return Err("the traces do not have the sizes of their tables".into());
    }
    let proved = changed(setup, without)?;
    let traces = match without {
        Without::Masks => traces,
        Without::LeastHeight => short_traces(setup, &traces, key("blinds", seed, context)),
        _ => masks::filled(setup, traces, key("masks", seed, context)),
    };
    scheme::prove(&proved, traces, context, seed, fixed_salts(without))
}

pub fn verify(setup: &Setup, context: &[u8; 32], proof: &[u8], without: &Without) -> Result<(), String> {
    scheme::verify(&*changed(setup, without)?, context, proof, fixed_salts(without))
}

fn fixed_salts(without: &Without) -> Salts {
    if let Without::PublicSalts(seed) = without { Salts::Secret(*seed) } else { Salts::Public }
}

fn changed<'a>(setup: &'a Setup, without: &Without) -> Result<Cow<'a, Setup>, String> {
    match without {
        Without::Nothing => Ok(masks::added(setup)),
        Without::Rule(name) => Ok(Cow::Owned(masks::added(&without_rule(setup, name)?).into_owned())),
        _ if !setup.hidden => Err("only a hidden proof has cures".into()),
        Without::LeastHeight => {
            Ok(Cow::Owned(Setup { tables: setup.tables.iter().map(short).collect(), hidden: false }))
        }
        Without::Masks => Ok(Cow::Borrowed(setup)),
        Without::PublicSalts(_) => Ok(masks::added(setup)),
    }
}

fn without_rule(setup: &Setup, name: &str) -> Result<Setup, String> {
    let unknown = || format!("there is no rule {name}");
    let (table, rule) = name.split_once('/').ok_or_else(unknown)?;
    let mut setup = setup.clone();
    let table = &mut setup.tables.iter_mut().find(|placed| placed.table.name == table).ok_or_else(unknown)?.table;
    match table.constraints.iter().position(|constraint| constraint.name == rule) {
        Some(place) => drop(table.constraints.remove(place)),
        None => table.lookups.iter_mut().find(|it| it.name == rule).ok_or_else(unknown)?.count = Linear::default(),
    }
    Ok(setup)
}

fn short(Placed { table, .. }: &Placed) -> Placed {
    let (count, message) = (Linear::default(), vec![Linear::default()]);
    let lookups = vec![Lookup { name: "none".into(), bus: "none", side: Side::Offer, count, message }];
    let table = Table { name: table.name, columns: table.columns.clone(), lookups, ..Table::default() };
    Placed { table, height: 2 * SHORT_HEIGHT, fixed: vec![], publics: vec![] }
}

fn short_traces(setup: &Setup, traces: &[Trace], key: [u8; 32]) -> Vec<Trace> {
    let mut random = StdRng::from_seed(key);
    let short = |(placed, trace): (&Placed, &Trace)| {
        let mut cells = vec![];
        for row in trace.chunks(placed.table.columns.len()).cycle().take(SHORT_HEIGHT) {
            cells.extend(row);
            cells.extend(row.iter().map(|_| random.random::<F>()));
        }
        cells
    };
    setup.tables.iter().zip(traces).map(short).collect()
}
