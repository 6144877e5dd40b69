//! Builds a claim into the steps. Endings that fit it lead to `STOP` if the results are equal. All others lead nowhere.

use super::writer::Writer;
use crate::machine::statement::{Outcome, Refusal};
use crate::machine::steps::Operand::Constant;
use crate::machine::steps::{ABORTED, Goto, NOWHERE, Order, Plan, STOP};

/// The cells that the ending must hold.
fn claimed_cells(outcome: &Outcome) -> Result<Vec<i64>, Refusal> {
    match (outcome.trap, outcome.code, outcome.results.len()) {
        (0, 0, ..=16) => Ok(outcome.results.clone()),
        (ABORTED, code, 0) => Ok(vec![code]),
        (1..ABORTED, 0, 0) => Ok(vec![]),
        _ => Err(Refusal::Claim),
    }
}

pub fn bind(mut plan: Plan, outcome: &Outcome) -> Result<Plan, Refusal> {
    if outcome.path.is_some() == plan.secrets.is_some() {
        return Err(Refusal::Claim);
    }
    let (cells, end, mut slots) = (claimed_cells(outcome)?, plan.steps.len(), vec![]);
    for step in &mut plan.steps {
        for goto in [Some(&mut step.next), step.target.as_mut(), Some(&mut step.starved)].into_iter().flatten() {
            let Goto::End(ending) = *goto else { continue };
            let is_there = outcome.path.is_none_or(|path| usize::from(path.pc) == ending.pc);
            *goto = Goto::Step(match ending.count {
                count if ending.trap != outcome.trap || count != cells.len() || !is_there => NOWHERE,
                0 => STOP,
                count => end + count * place_in(&mut slots, ending.slot),
            });
        }
    }
    let mut writer = Writer::after(plan.steps);
    for slot in slots {
        for (place, &cell) in cells.iter().enumerate() {
            writer.compare(slot + place, Order::NEQ, Constant(cell)).flag_forbidden();
        }
        writer.then_step(STOP);
    }
    writer.require_room(0)?;
    Ok(Plan { steps: writer.finished(), ..plan })
}

/// Adds `slot` if it is new.
fn place_in(slots: &mut Vec<usize>, slot: usize) -> usize {
    slots.iter().position(|&known| known == slot).unwrap_or_else(|| {
        slots.push(slot);
        slots.len() - 1
    })
}
