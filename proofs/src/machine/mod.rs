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
/// Hiding takes four times the memory, and WebAssembly has 4 GiB.
pub const HIDDEN_ROWS_MAX: usize = 1 << 16;

pub struct Run {
    pub outcome: Outcome,
    /// The least class that holds the run, if any does.
    pub rows: Option<usize>,
    pub steps: usize,
}

/// The classes that a call may have.
fn classes(plan: &Plan) -> impl Iterator<Item = usize> {
    CLASSES.into_iter().filter(|&rows| plan.secrets.is_none() || rows <= HIDDEN_ROWS_MAX)
}

/// Runs a call, and proves nothing.
pub fn run(program: &Program, call: &Call, secrets: &Secrets) -> Result<Run, Refusal> {
    let open = lowering::lower(program, call)?;
    let cells = commitment::secret_cells(&open, secrets)?;
    let (outcome, steps) = Machine::new(&open, &cells).outcome()?;
    let plan = lowering::bind(open, &outcome)?;
    let rows = match Machine::new(&plan, &cells).record(CLASSES[CLASSES.len() - 1]) {
        Ok(record) => classes(&plan).find(|&rows| tables::holds(rows, &plan, &record)),
        Err(Refusal::TooLong) => None,
        Err(other) => return Err(other),
    };
    Ok(Run { outcome, rows, steps })
}

fn planned(program: &Program, call: &Call, claim: &Claim) -> Result<Plan, Refusal> {
    let plan = lowering::bind(lowering::lower(program, call)?, &claim.outcome)?;
    if !classes(&plan).any(|rows| rows == claim.rows) || !tables::holds(claim.rows, &plan, &Record::default()) {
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
