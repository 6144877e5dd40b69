//! One row is one step of the plan. The verifier fills the columns; the prover only says how often each was taken.

use std::array::from_fn;

use super::building::*;
use crate::machine::steps::{Action, Goto, Operand, Step};
use crate::rules::{Table, Var};

const FIELDS: usize = 17;

/// A step without its constant.
pub struct StepColumns {
    pub at: Var,
    pub moves: Var,
    pub works: Var,
    pub unit: Var,
    pub modes: [Var; 4],
    pub slot_a: Var,
    pub reads: Var,
    pub slot_b: Var,
    pub next: Var,
    pub target: Var,
    pub indirect: Var,
    pub starved: Var,
    pub cost: Var,
    pub shift: Var,
}

impl StepColumns {
    pub fn new(mut column: impl FnMut(&str) -> Var) -> Self {
        Self {
            at: column("at"),
            moves: column("moves"),
            works: column("works"),
            unit: column("unit"),
            modes: from_fn(|place| column(&format!("mode{place}"))),
            slot_a: column("slot_a"),
            reads: column("reads"),
            slot_b: column("slot_b"),
            next: column("goto"),
            target: column("goto_flag"),
            indirect: column("indirect"),
            starved: column("goto_starved"),
            cost: column("cost"),
            shift: column("shift"),
        }
    }

    pub fn all(&self) -> [Var; FIELDS] {
        let Self { at, moves, works, unit, modes: [m0, m1, m2, m3], slot_a, reads, slot_b, .. } = *self;
        let Self { next, target, indirect, starved, cost, shift, .. } = *self;
        [at, moves, works, unit, m0, m1, m2, m3, slot_a, reads, slot_b, next, target, indirect, starved, cost, shift]
    }
}

/// In the order of `StepColumns::all`.
pub fn step_values(at: usize, step: &Step) -> [i64; FIELDS] {
    let number = |goto| match goto {
        Goto::Step(number) => number as i64,
        Goto::End(_) => unreachable!("the plan is bound to a claim"),
    };
    let (unit, [m0, m1, m2, m3]) = step.action.work().map_or((0, [0; 4]), |(unit, modes)| (unit as i64, modes));
    let (reads, slot_b) = if let Operand::Slot(slot) = step.b { (1, slot as i64) } else { (0, 0) };
    let (at, moves, works) = (at as i64, matches!(step.action, Action::Move).into(), (unit != 0).into());
    let (next, target, starved) = (number(step.next), number(step.target.unwrap_or(step.next)), number(step.starved));
    let (slot_a, indirect, cost, shift) = (step.a as i64, step.indirect.into(), step.cost.into(), step.shift);
    [at, moves, works, unit, m0, m1, m2, m3, slot_a, reads, slot_b, next, target, indirect, starved, cost, shift]
}

pub struct Steps {
    step: StepColumns,
    constant: Word,
}

impl Steps {
    pub fn new(table: &mut Table) -> Self {
        let step = StepColumns::new(|name| table.fixed_column(name));
        let constant = from_fn(|place| table.fixed_column(&format!("constant{place}")));
        table.offer("step", STEP, step.all());
        table.offer("constant", CONSTANT, [step.at].into_iter().chain(constant));
        Self { step, constant }
    }

    pub fn fill_fixed(&self, row: &mut Row, at: usize, step: &Step) {
        for (column, value) in self.step.all().into_iter().zip(step_values(at, step)) {
            row.set(column, value);
        }
        if let Operand::Constant(value) = step.b {
            row.set_bytes(&self.constant, value);
        }
    }
}
