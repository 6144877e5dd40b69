//! The operand stack within one block. It notes where each operand is, so that pushing and shuffling take no steps.
//!
//! Between blocks the stack is *settled*: operand `i` is in slot `base + i`, its home.

use super::writer::{T, Writer};
use crate::machine::steps::Operand::{Constant, Slot};
use crate::machine::steps::{Action, Goto, Operand};

/// A step that is not written yet. Unless its flag leads to `trap`, the next one follows it.
struct Pending {
    action: Action,
    a: usize,
    b: Operand,
    trap: Option<Goto>,
}

impl Pending {
    fn uses(&self, slot: usize) -> bool {
        self.a == slot || self.b == Slot(slot)
    }
}

pub struct Stack {
    /// The home of the lowest operand. The slots below it are locals and links.
    base: usize,
    pub operands: Vec<Operand>,
    pending: Vec<Pending>,
}

/// A result is moved into a local only by the steps this far back, which keeps the lowering linear in time.
const WINDOW: usize = 16;

impl Stack {
    pub fn settled(base: usize, height: usize) -> Self {
        Self { base, operands: (base..base + height).map(Slot).collect(), pending: vec![] }
    }

    /// The operand `depth` places below the top.
    pub fn peek(&self, depth: usize) -> Operand {
        self.operands[self.operands.len() - 1 - depth]
    }

    pub fn pop(&mut self) -> Operand {
        self.operands.pop().expect("the loader has checked the heights")
    }

    /// Moves the operand `depth` places below the top to the top.
    pub fn raise(&mut self, depth: usize) {
        let first = self.operands.len() - 1 - depth;
        self.operands[first..].rotate_left(1);
    }

    pub fn step(&mut self, action: Action, a: usize, b: Operand, trap: Option<Goto>) {
        self.pending.push(Pending { action, a, b, trap });
    }

    /// Whether a step may write over this operand: it is in a slot of the stack, and no other operand is there.
    pub fn is_private(&self, depth: usize) -> bool {
        let operand = self.peek(depth);
        matches!(operand, Slot(slot) if slot >= self.base) && self.count(operand) == 1
    }

    fn count(&self, operand: Operand) -> usize {
        self.operands.iter().filter(|&&other| other == operand).count()
    }

    /// Returns a slot that has only this operand.
    pub fn make_private(&mut self, depth: usize) -> usize {
        match self.peek(depth) {
            Slot(slot) if self.is_private(depth) => slot,
            _ => self.copy(self.operands.len() - 1 - depth),
        }
    }

    /// Copies an operand that is not private to its home, or else to the lowest free one. There is always one.
    fn copy(&mut self, place: usize) -> usize {
        let mut homes = [self.base + place].into_iter().chain(self.base..);
        let free = homes.find(|&slot| self.count(Slot(slot)) == 0).expect("the range has no end");
        self.step(Action::Move, free, self.operands[place], None);
        self.operands[place] = Slot(free);
        free
    }

    /// Pops the top operand into a local. Operands that were pushed from that local keep its old value.
    pub fn store(&mut self, local: usize) {
        if self.peek(0) != Slot(local) {
            while let Some(place) = self.operands.iter().position(|&operand| operand == Slot(local)) {
                self.copy(place);
            }
            if !self.compute_in(local) {
                self.step(Action::Move, local, self.peek(0), None);
            }
        }
        self.pop();
    }

    /// Lets the steps that have computed the top operand work on the local itself, if no other step uses that.
    fn compute_in(&mut self, local: usize) -> bool {
        let Slot(slot) = self.peek(0) else { return false };
        let begins = |step: &Pending| matches!(step.action, Action::Move) && step.a == slot;
        let Some(back) = self.pending.iter().rev().take(WINDOW).position(begins) else { return false };
        let first = self.pending.len() - 1 - back;
        if slot < self.base || self.pending[first + 1..].iter().any(|step| step.uses(local)) {
            return false;
        }
        let renamed = |operand| if operand == Slot(slot) { Slot(local) } else { operand };
        for step in &mut self.pending[first..] {
            (step.a, step.b) = (if step.a == slot { local } else { step.a }, renamed(step.b));
        }
        self.operands.iter_mut().for_each(|operand| *operand = renamed(*operand));
        if self.pending[first].b == Slot(local) {
            self.pending.remove(first);
        }
        true
    }

    fn is_home(&self, place: usize) -> bool {
        self.operands[place] == Slot(self.base + place)
    }

    /// Settles all but the `top` operands. Those are settled too if one of them is in the way.
    pub fn settle_below(&mut self, top: usize) {
        let mut count = self.operands.len() - top;
        let is_in_the_way = |place| !self.is_home(place) && self.operands[count..].contains(&Slot(self.base + place));
        if (0..count).any(is_in_the_way) {
            count += top;
        }
        while let Some(lowest) = (0..count).find(|&place| !self.is_home(place)) {
            let is_free = |&place: &usize| self.count(Slot(self.base + place)) == 0;
            if let Some(place) = (lowest..count).find(is_free) {
                self.step(Action::Move, self.base + place, self.operands[place], None);
                self.operands[place] = Slot(self.base + place);
            } else {
                // Only cycles remain. One of them is opened by moving an operand aside.
                let home = Slot(self.base + lowest);
                self.step(Action::Move, T, home, None);
                self.operands.iter_mut().filter(|operand| **operand == home).for_each(|operand| *operand = Slot(T));
            }
        }
    }

    /// Writes the pending steps, and returns whether there were any.
    pub fn flush(&mut self, writer: &mut Writer) -> bool {
        let were_any = !self.pending.is_empty();
        for Pending { action, a, b, trap } in self.pending.drain(..) {
            writer.step(action, a, b);
            if let Some(trap) = trap {
                writer.flag(trap);
            }
        }
        were_any
    }

    /// Settles the stack, and writes the pending steps. Returns whether there were any.
    pub fn finish(&mut self, writer: &mut Writer) -> bool {
        self.settle_below(0);
        self.flush(writer)
    }

    /// The top operand, if it is a constant by which a cell can be shifted.
    pub fn shift_count(&self) -> Option<i64> {
        if let Some(&Constant(count @ 0..64)) = self.operands.last() { Some(count) } else { None }
    }
}
