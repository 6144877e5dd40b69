//! The contract machine as tables. docs/spec/stark-machine.md describes it.
//!
//! `program` loads a binary. `lowering` turns a call into `steps` of a much smaller machine, which `running` runs.
//! `tables` has the rules of that small machine, and fills the cells from a run.

mod code;
mod commitment;
mod lowering;
mod program;
mod running;
mod statement;
mod steps;
mod tables;

pub use commitment::commit;
pub use program::Program;
pub use statement::*;
pub use tables::{heights, tables};

use crate::rules::{Setup, Trace};
use running::{Machine, Record};
use steps::Plan;

pub const CLASSES: [usize; 6] = [1 << 8, 1 << 10, 1 << 12, 1 << 14, 1 << 16, 1 << 18];

pub struct Run {
    pub outcome: Outcome,
    /// The least class that holds the run, if any does.
    pub rows: Option<usize>,
    pub steps: usize,
}

/// Only a run without a trap may be fused. Any other must show which instruction ended it, and with how many cycles.
fn lowered_for(program: &Program, call: &Call, outcome: &Outcome) -> Result<Plan, Refusal> {
    lowering::lower(program, call, outcome.trap == 0)
}

/// Runs a call, and proves nothing.
pub fn run(program: &Program, call: &Call, secrets: &Secrets) -> Result<Run, Refusal> {
    let exact = lowering::lower(program, call, false)?;
    let cells = commitment::secret_cells(&exact, secrets)?;
    let (outcome, _) = Machine::new(&exact, &cells).outcome()?;
    let open = lowered_for(program, call, &outcome)?;
    let (_, steps) = Machine::new(&open, &cells).outcome()?;
    let plan = lowering::bind(open, &outcome)?;
    let rows = match Machine::new(&plan, &cells).record(CLASSES[CLASSES.len() - 1]) {
        Ok(record) => CLASSES.into_iter().find(|&rows| tables::holds(rows, &plan, &record)),
        Err(Refusal::TooLong) => None,
        Err(other) => return Err(other),
    };
    Ok(Run { outcome, rows, steps })
}

fn planned(program: &Program, call: &Call, claim: &Claim) -> Result<Plan, Refusal> {
    let plan = lowering::bind(lowered_for(program, call, &claim.outcome)?, &claim.outcome)?;
    if !CLASSES.contains(&claim.rows) || !tables::holds(claim.rows, &plan, &Record::default()) {
        return Err(Refusal::TooLong);
    }
    Ok(plan)
}

/// The tables whose rules can be kept only if the claim is true.
pub fn setup(program: &Program, call: &Call, claim: &Claim) -> Result<Setup, Refusal> {
    tables::setup(&planned(program, call, claim)?, claim)
}

/// The setup, and the cells that keep its rules.
pub fn trace(program: &Program, call: &Call, claim: &Claim, secrets: &Secrets) -> Result<(Setup, Vec<Trace>), Refusal> {
    let plan = planned(program, call, claim)?;
    let setup = tables::setup(&plan, claim)?;
    let cells = commitment::secret_cells(&plan, secrets)?;
    let mut machine = Machine::new(&plan, &cells);
    let mut record = machine.record(claim.rows)?;
    if !tables::holds(claim.rows, &plan, &record) {
        return Err(Refusal::TooLong);
    }
    let cycles_differ = claim.outcome.path.is_some_and(|path| path.cycles != machine.cycles());
    if cycles_differ || claim.commitment.is_some_and(|commitment| commitment != commit(secrets)) {
        return Err(Refusal::Claim);
    }
    machine.idle(&mut record, claim.rows);
    let traces = tables::traces(&setup, &plan, &record);
    Ok((setup, traces))
}
