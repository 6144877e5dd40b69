//! Runs steps, and keeps what the tables need to know of each.

use std::collections::BTreeMap;

use super::statement::{Outcome, Path, Refusal};
use super::steps::{ABORTED, Action, Ending, Goto, Operand, Plan, START, STOP, Step, WORDS};

/// A longer run has no outcome here. Even this many steps cannot use up `BUDGET_MAX`.
const STEPS_MAX: usize = 1 << 22;

/// `time` is one more than the clock of the last step that used the cell.
#[derive(Clone, Copy, Default)]
pub struct Cell {
    pub value: i64,
    pub time: u32,
}

/// One step that was taken. `a`, `b` and `words` are as it found them.
#[derive(Clone, Copy, Default)]
pub struct Done {
    pub clock: u32,
    pub at: usize,
    pub frame: usize,
    pub left: u32,
    pub is_starved: bool,
    pub a: Cell,
    pub b: Cell,
    pub result: i64,
    pub flag: bool,
    pub words: [Cell; 2],
}

#[derive(Default)]
pub struct Record {
    pub done: Vec<Done>,
    /// Every cell that was used, as it is at the end.
    pub cells: BTreeMap<usize, Cell>,
}

pub struct Machine<'a> {
    plan: &'a Plan,
    secrets: &'a [i64],
    cells: BTreeMap<usize, Cell>,
    clock: u32,
    frame: usize,
    left: u32,
}

/// The lower and the upper half of a product.
pub fn halves(a: i64, b: i64, is_signed: bool) -> (i64, i64) {
    let wide = |cell: i64| if is_signed { i128::from(cell) } else { i128::from(cell as u64) };
    let product = wide(a).wrapping_mul(wide(b));
    (product as i64, (product >> 64) as i64)
}

/// Two words after `value` has taken the place of `found`, `offset` bytes into them.
pub fn replaced(words: [Cell; 2], offset: usize, found: i64, value: i64) -> [i64; 2] {
    let both = joined(words) ^ (u128::from((found ^ value) as u64) << (8 * offset));
    [both as i64, (both >> 64) as i64]
}

fn joined(words: [Cell; 2]) -> u128 {
    u128::from(words[0].value as u64) | (u128::from(words[1].value as u64) << 64)
}

impl<'a> Machine<'a> {
    pub fn new(plan: &'a Plan, secrets: &'a [i64]) -> Self {
        Self { plan, secrets, cells: BTreeMap::new(), clock: 0, frame: 0, left: plan.budget() as u32 }
    }

    pub fn cycles(&self) -> u64 {
        self.plan.budget() - u64::from(self.left)
    }

    /// How a plan without a claim ends, and after how many steps.
    pub fn outcome(mut self) -> Result<(Outcome, usize), Refusal> {
        let mut at = START;
        for steps in 1..=STEPS_MAX {
            match self.take(at).1 {
                Goto::Step(next) => at = next,
                Goto::End(ending) => return Ok((self.outcome_at(ending), steps)),
            }
        }
        Err(Refusal::TooLong)
    }

    fn outcome_at(&self, Ending { trap, pc, slot, count }: Ending) -> Outcome {
        let cells: Vec<i64> = (0..count).map(|place| self.cells[&(self.frame + slot + place)].value).collect();
        let (code, results) = if trap == ABORTED { (cells[0], vec![]) } else { (0, cells) };
        let path = self.plan.secrets.is_none().then(|| Path { pc: pc as u16, cycles: self.cycles() });
        Outcome { trap, code, results, path }
    }

    /// The steps of a plan with a claim, up to the first `STOP`, which is among them.
    pub fn record(&mut self, rows: usize) -> Result<Record, Refusal> {
        let (mut done, mut at) = (vec![], START);
        while done.len() < rows {
            let (step, next) = self.take(at);
            done.push(step);
            match next {
                _ if at == STOP => return Ok(Record { done, cells: self.cells.clone() }),
                Goto::Step(next) if next < self.plan.steps.len() => at = next,
                _ => return Err(Refusal::Claim),
            }
        }
        Err(Refusal::TooLong)
    }

    /// Fills the remaining rows with `STOP`.
    pub fn idle(mut self, record: &mut Record, rows: usize) {
        record.done.resize_with(rows, || self.take(STOP).0);
        record.cells = self.cells;
    }

    fn used(&mut self, address: usize) -> Cell {
        let cell = self.cells.entry(address).or_default();
        std::mem::replace(cell, Cell { value: cell.value, time: self.clock + 1 })
    }

    fn write(&mut self, address: usize, value: i64) {
        self.cells.insert(address, Cell { value, time: self.clock + 1 });
    }

    /// A step that cannot be paid is taken too. Only its way on differs.
    fn take(&mut self, at: usize) -> (Done, Goto) {
        let step = &self.plan.steps[at];
        let b = match step.b {
            Operand::Slot(slot) => self.used(self.frame + slot),
            Operand::Constant(value) => Cell { value, time: 0 },
        };
        let (a, is_starved) = (self.used(self.frame + step.a), self.left < step.cost);
        let mut done =
            Done { clock: self.clock, at, frame: self.frame, left: self.left, is_starved, a, b, ..Done::default() };
        (done.result, done.flag) = self.act(step.action, a.value, b.value, &mut done.words);
        self.write(self.frame + step.a, done.result);
        self.clock += 1;
        self.frame = self.frame.wrapping_add_signed(step.shift as isize);
        self.left = self.left.saturating_sub(step.cost);
        (done, way_on(step, &done))
    }

    fn act(&mut self, action: Action, a: i64, b: i64, words: &mut [Cell; 2]) -> (i64, bool) {
        let with_flag = |result: i64, other: i64| (result, other != result >> 63);
        match action {
            Action::Move => (b, false),
            Action::Quotient => (a / b, false),
            Action::Add => a.overflowing_add(b),
            Action::Subtract => a.overflowing_sub(b),
            Action::Multiply => with_flag(halves(a, b, true).0, halves(a, b, true).1),
            Action::MultiplyHigh => with_flag(halves(a, b, false).1, halves(a, b, false).0),
            Action::Compare(order) => (order.holds(a, b).into(), order.holds(a, b)),
            Action::Test(order) => (a, order.holds(a, b)),
            Action::Bits(which) => (which.of(a, b), false),
            Action::Access { width, .. } if a as u64 > (self.plan.memory - width) as u64 => (0, true),
            Action::Access { stores, width } => (self.access(a as usize, width, stores.then_some(b), words), false),
            Action::Secret { index, .. } => (self.secrets[index], false),
        }
    }

    fn access(&mut self, address: usize, width: usize, stored: Option<i64>, words: &mut [Cell; 2]) -> i64 {
        let (first, offset) = (WORDS + address / 8, address % 8);
        *words = [self.used(first), self.used(first + 1)];
        let found = ((joined(*words) >> (8 * offset)) & ((1 << (8 * width)) - 1)) as i64;
        for (place, word) in replaced(*words, offset, found, stored.unwrap_or(found)).into_iter().enumerate() {
            self.write(first + place, word);
        }
        found
    }
}

fn way_on(step: &Step, done: &Done) -> Goto {
    match (step.next, step.target) {
        _ if done.is_starved => step.starved,
        (_, Some(target)) if done.flag => target,
        (Goto::Step(base), _) if step.indirect => Goto::Step(base + done.b.value as usize),
        (next, _) => next,
    }
}
