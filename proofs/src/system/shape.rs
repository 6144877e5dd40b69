//! What a setup says about its proofs: every height, width and length. Nothing here is read from a proof.

use std::collections::BTreeMap;

use p3_fri::fold_schedule;
use p3_lookup::{Lookups, check_multiplicity_height_bound};

use super::{DEGREE, LOG_ARITY_MAX, LOG_BLOWUP, QUERIES, air};
use crate::rules::{F, HIDDEN_HEIGHT_MIN, Linear, Placed, Rows, Setup, Table, Var};

pub const CONSTRAINT_DEGREE: usize = 3;
/// A hidden table of this height is extended to the largest domain of the field.
const HEIGHT_MAX: usize = 1 << 21;
const LOG_FINAL_MAX: usize = 8;

// A column has as many random values as its table has rows. A proof tells its value at each query and at two points
// of `E`, and through the quotient as much again of the next row (Haböck and Al Kindi, eprint 2024/1037).
const _: () = assert!(2 * (QUERIES + 2 * DEGREE) <= HIDDEN_HEIGHT_MIN);

/// The trees of a proof, in the order of their openings.
#[derive(Clone, Copy, PartialEq)]
pub enum Kind {
    Random,
    Main,
    Quotient,
    Fixed,
    Lookups,
}

#[derive(Clone, Copy)]
pub struct Matrix {
    pub table: usize,
    /// Rows of the extension.
    pub height: usize,
    /// Columns, of which the last `blinds` are random and serve hiding alone.
    pub width: usize,
    pub blinds: usize,
    /// 1, or 2 if it is opened at the next row too.
    pub points: usize,
}

pub struct Shape {
    pub hidden: bool,
    pub lookups: Vec<Lookups<F>>,
    /// Of each table: its columns are polynomials of a degree below 2 to this power.
    pub log_degrees: Vec<usize>,
    pub trees: Vec<(Kind, Vec<Matrix>)>,
    pub log_final: usize,
    /// Each round of FRI: the leaves of its tree, and the values in a leaf.
    pub folds: Vec<(usize, usize)>,
}

impl Shape {
    pub fn of(setup: &Setup) -> Result<Self, String> {
        check(setup)?;
        let hidden = setup.hidden;
        let lookups: Vec<_> = setup.tables.iter().map(|placed| air::lookups(&placed.table, hidden)).collect();
        let heights: Vec<usize> = setup.tables.iter().map(|placed| placed.height).collect();
        check_multiplicity_height_bound(&lookups, &heights).map_err(|_| "the counts on the buses could add up to p")?;
        let log_degrees: Vec<usize> = heights.iter().map(|it| it.ilog2() as usize + usize::from(hidden)).collect();
        let log_final = log_degrees.iter().fold(LOG_FINAL_MAX, |least, &log| least.min(log - 1));
        let folds = folds(&log_degrees, log_final);
        let mut shape = Self { hidden, lookups, log_degrees, trees: vec![], log_final, folds };
        for kind in [Kind::Random, Kind::Main, Kind::Quotient, Kind::Fixed, Kind::Lookups] {
            let tables = setup.tables.iter().enumerate();
            let matrices: Vec<_> = tables.flat_map(|(place, it)| shape.matrices(kind, place, &it.table)).collect();
            shape.trees.extend((!matrices.is_empty()).then_some((kind, matrices)));
        }
        Ok(shape)
    }

    /// How many lookups share a column. Hiding doubles the quotient's degree, which leaves room for one more.
    pub fn sharing(hidden: bool) -> usize {
        if hidden { 3 } else { 2 }
    }

    /// The pieces of the quotient of one table.
    pub fn pieces(&self) -> usize {
        if self.hidden { 8 } else { 2 }
    }

    fn matrices(&self, kind: Kind, place: usize, table: &Table) -> Vec<Matrix> {
        let (count, width, points) = match kind {
            Kind::Random => (usize::from(self.hidden), DEGREE, 1),
            Kind::Main => (1, table.columns.len(), 1 + usize::from(reads_next_row(table))),
            Kind::Quotient => (self.pieces(), DEGREE, 1),
            Kind::Fixed => (usize::from(!table.fixed.is_empty()), table.fixed.len(), 1),
            Kind::Lookups => (1, DEGREE * (1 + self.lookups[place].len()), 2),
        };
        let blinds = if self.hidden && kind != Kind::Fixed { DEGREE } else { 0 };
        let height = 1 << (self.log_degrees[place] + LOG_BLOWUP);
        vec![Matrix { table: place, height, width: width + blinds, blinds, points }; count]
    }

    /// What the transcript starts with.
    pub fn header(&self, setup: &Setup, context: &[u8; 32]) -> Vec<u8> {
        let mut numbers = vec![usize::from(self.hidden), setup.tables.len()];
        for (Placed { table, height, .. }, lookups) in setup.tables.iter().zip(&self.lookups) {
            numbers.extend([*height, table.columns.len(), table.fixed.len(), table.publics.len(), lookups.len()]);
        }
        let numbers = numbers.into_iter().flat_map(|number| (number as u32).to_le_bytes());
        b"quorate stark 1\n".iter().chain(context).copied().chain(numbers).collect()
    }
}

fn folds(log_degrees: &[usize], log_final: usize) -> Vec<(usize, usize)> {
    let mut logs: Vec<usize> = log_degrees.iter().map(|log| log + LOG_BLOWUP).collect();
    logs.sort_unstable_by(|a, b| b.cmp(a));
    logs.dedup();
    let mut leaves = 1 << logs[0];
    let fold = |log_arity: usize| {
        leaves >>= log_arity;
        (leaves, 1 << log_arity)
    };
    fold_schedule(&logs, log_final + LOG_BLOWUP, LOG_ARITY_MAX).into_iter().map(fold).collect()
}

pub fn reads_next_row(table: &Table) -> bool {
    let forms = table.constraints.iter().flat_map(|constraint| constraint.zero.0.iter().flatten());
    forms.flat_map(|form| &form.terms).any(|term| matches!(term.0, Var::Next(_)))
}

/// Refuses what the library would panic on, or would prove with another shape than ours.
fn check(setup: &Setup) -> Result<(), String> {
    let mut lengths = BTreeMap::new();
    for placed in &setup.tables {
        let name = placed.table.name;
        check_sizes(placed, setup.hidden).map_err(|fault| format!("table {name} {fault}"))?;
        check_rules(&placed.table).map_err(|(rule, fault)| format!("rule {name}/{rule} {fault}"))?;
        for lookup in &placed.table.lookups {
            if *lengths.entry(lookup.bus).or_insert(lookup.message.len()) != lookup.message.len() {
                return Err(format!("the messages on bus {} differ in length", lookup.bus));
            }
        }
    }
    if setup.tables.is_empty() { Err("there is no table".into()) } else { Ok(()) }
}

fn check_sizes(Placed { table, height, fixed, publics }: &Placed, hidden: bool) -> Result<(), String> {
    let least = if hidden { HIDDEN_HEIGHT_MIN } else { 2 };
    if !height.is_power_of_two() || !(least..=HEIGHT_MAX).contains(height) {
        return Err(format!("has {height} rows; it needs a power of two from {least} to {HEIGHT_MAX}"));
    }
    if table.columns.is_empty() || table.lookups.is_empty() {
        return Err("needs a column and a lookup".into());
    }
    if fixed.len() != height * table.fixed.len() || publics.len() != table.publics.len() {
        return Err("has the wrong number of fixed cells or of public values".into());
    }
    Ok(())
}

fn check_rules(table: &Table) -> Result<(), (&str, &str)> {
    let known = |form: &Linear, in_constraint: bool| {
        form.terms.iter().all(|term| match term.0 {
            Var::Cell(column) => column < table.columns.len(),
            Var::Fixed(column) => column < table.fixed.len(),
            Var::Next(column) => in_constraint && column < table.columns.len(),
            Var::Public(place) => in_constraint && place < table.publics.len(),
        })
    };
    for constraint in &table.constraints {
        // Picking out one row costs a degree.
        let most = CONSTRAINT_DEGREE - usize::from(matches!(constraint.rows, Rows::First | Rows::Last));
        if !constraint.zero.0.iter().all(|product| (1..=most).contains(&product.len())) {
            return Err((&constraint.name, "has too many factors: 3 at most, and 2 for the first or the last row"));
        }
        if !constraint.zero.0.iter().flatten().all(|form| known(form, true)) {
            return Err((&constraint.name, "uses a variable that its table lacks"));
        }
    }
    for lookup in &table.lookups {
        if lookup.message.is_empty() || !lookup.message.iter().chain([&lookup.count]).all(|form| known(form, false)) {
            return Err((&lookup.name, "needs a message made of the cells of its own row"));
        }
    }
    Ok(())
}
