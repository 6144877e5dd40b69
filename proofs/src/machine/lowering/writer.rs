//! Writes steps one after the other. A method that begins with `then` or `flag` changes the last step.

use std::collections::BTreeMap;

use crate::machine::statement::Refusal;
use crate::machine::steps::{Action, Goto, NOWHERE, OUT_OF_CYCLES, Operand, Step};
use crate::machine::steps::{Ending, Order};

// Slots above the largest frame. Nothing in them outlives an instruction.
pub const T: usize = 400;
pub const U: usize = 401;
pub const QUOTIENT: usize = 402;
pub const REMAINDER: usize = 403;
pub const POWER: usize = 404;
pub const LINK: usize = 405;

/// The height of the largest table.
const STEPS_MAX: usize = 1 << 18;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Label {
    Function(usize),
    Instruction { pc: usize, is_first: bool },
}

#[derive(Default)]
pub struct Writer {
    steps: Vec<Step>,
    labels: BTreeMap<Label, usize>,
    nexts: Vec<(usize, Label)>,
    targets: Vec<(usize, Label)>,
}

impl Writer {
    pub fn after(steps: Vec<Step>) -> Self {
        Self { steps, ..Self::default() }
    }

    /// The number that the next step will have.
    pub fn here(&self) -> usize {
        self.steps.len()
    }

    pub fn require_room(&self, more: usize) -> Result<(), Refusal> {
        if self.here() + more <= STEPS_MAX { Ok(()) } else { Err(Refusal::TooLong) }
    }

    pub fn mark(&mut self, label: Label) {
        self.labels.insert(label, self.here());
    }

    pub fn step(&mut self, action: Action, a: usize, b: Operand) -> &mut Self {
        let (next, starved) = (Goto::Step(self.here() + 1), Goto::Step(NOWHERE));
        self.steps.push(Step { action, a, b, next, target: None, starved, cost: 0, shift: 0, indirect: false });
        self
    }

    pub fn set(&mut self, a: usize, b: Operand) -> &mut Self {
        self.step(Action::Move, a, b)
    }

    pub fn nothing(&mut self) -> &mut Self {
        self.set(T, Operand::Constant(0))
    }

    pub fn compare(&mut self, a: usize, order: Order, b: Operand) -> &mut Self {
        self.step(Action::Compare(order), a, b)
    }

    /// Compares, and keeps `a`.
    pub fn test(&mut self, a: usize, order: Order, b: Operand) -> &mut Self {
        self.step(Action::Test(order), a, b)
    }

    fn last(&mut self) -> &mut Step {
        self.steps.last_mut().expect("a step was written")
    }

    pub fn then(&mut self, next: Goto) -> &mut Self {
        self.last().next = next;
        self
    }

    pub fn then_step(&mut self, number: usize) -> &mut Self {
        self.then(Goto::Step(number))
    }

    pub fn then_label(&mut self, label: Label) -> &mut Self {
        self.nexts.push((self.here() - 1, label));
        self
    }

    pub fn then_indirect(&mut self, base: usize) -> &mut Self {
        self.last().indirect = true;
        self.then_step(base)
    }

    pub fn then_shift(&mut self, shift: i64) -> &mut Self {
        self.last().shift = shift;
        self
    }

    pub fn flag(&mut self, target: Goto) -> &mut Self {
        self.last().target = Some(target);
        self
    }

    pub fn flag_skips(&mut self, steps: usize) -> &mut Self {
        self.flag(Goto::Step(self.here() + steps))
    }

    pub fn flag_label(&mut self, label: Label) -> &mut Self {
        self.targets.push((self.here() - 1, label));
        self
    }

    /// No proof has this flag set.
    pub fn flag_forbidden(&mut self) -> &mut Self {
        self.flag(Goto::Step(NOWHERE))
    }

    /// Makes step `number` pay for the block that begins at `pc`.
    pub fn charge(&mut self, number: usize, cost: u32, pc: usize) {
        self.steps[number].cost = cost;
        self.steps[number].starved = Goto::End(Ending { trap: OUT_OF_CYCLES, pc, slot: 0, count: 0 });
    }

    pub fn finished(mut self) -> Vec<Step> {
        for (number, label) in self.nexts {
            self.steps[number].next = Goto::Step(self.labels[&label]);
        }
        for (number, label) in self.targets {
            self.steps[number].target = Some(Goto::Step(self.labels[&label]));
        }
        self.steps
    }
}
