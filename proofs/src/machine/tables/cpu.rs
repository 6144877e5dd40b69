//! One row is one step. It fetches the step, uses its cells, pays, and chooses the next step. Another table does the work.

use super::building::*;
use super::program::{StepColumns, step_values};
use crate::machine::running::Done;
use crate::machine::steps::{START, STOP, Step};
use crate::rules::{Rows, Side, Table, Var};

pub struct Cpu {
    clock: Var,
    frame: Var,
    left: [Var; 3],
    starved: Var,
    step: StepColumns,
    a: Word,
    b: Word,
    c: Word,
    flag: Var,
    a_time: Var,
    b_time: Var,
}

impl Cpu {
    pub fn new(table: &mut Table) -> Self {
        let cpu = Self {
            clock: table.column("clock"),
            frame: table.column("frame"),
            left: table.bytes("left"),
            starved: table.bit("starved"),
            step: StepColumns::new(|name| table.column(name)),
            a: table.columns("a"),
            b: table.columns("b"),
            // Every cell was zero or a result, so operands are bytes too.
            c: table.bytes("c"),
            flag: table.column("flag"),
            a_time: table.column("a_time"),
            b_time: table.column("b_time"),
        };
        cpu.operands(table);
        cpu.result(table);
        cpu.way_on(table);
        cpu.cycles(table);
        cpu
    }

    fn operands(&self, table: &mut Table) {
        let Self { clock, frame, ref step, a, b, c, .. } = *self;
        table.say(Side::Put, "step", STEP, 1, step.all());
        table.say(Side::Put, "constant", CONSTANT, 1 - step.reads, [step.at].into_iter().chain(b));
        let port = |count, slot: Var, time, old, new| Port { count, address: frame + slot, clock, time, old, new };
        table.port("a", port(1.into(), step.slot_a, self.a_time, a, c));
        table.port("b", port(step.reads.into(), step.slot_b, self.b_time, b, b));
    }

    fn result(&self, table: &mut Table) {
        let Self { clock, ref step, a, b, c, flag, .. } = *self;
        for (place, chunk) in CHUNKS.into_iter().enumerate() {
            table.zero(format!("move{place}"), step.moves * (number(&c[chunk.clone()]) - number(&b[chunk])));
        }
        let (unit, modes) = (step.unit.into(), polys(step.modes));
        let work = Work { unit, modes, clock, a: polys(a), b: polys(b), c: polys(c), flag: flag.into() };
        table.say(Side::Put, "work", WORK, step.works, work.message());
    }

    fn way_on(&self, table: &mut Table) {
        let Self { clock, frame, starved, ref step, b, flag, .. } = *self;
        table.zero_in(Rows::First, "first_clock", clock);
        table.becomes("clock", clock, clock + 1);
        table.offer("clock", CLOCK, [clock]);
        table.zero_in(Rows::First, "first_frame", frame);
        table.becomes("frame", frame, frame + step.shift);
        let paid = step.next + flag * (step.target - step.next) + step.indirect * number(&b[..3]);
        table.zero_in(Rows::First, "first_step", step.at - START as i64);
        table.becomes("step", step.at, (1 - starved) * paid + starved * step.starved);
        table.zero_in(Rows::Last, "last_step", step.at - STOP as i64);
    }

    fn cycles(&self, table: &mut Table) {
        let (starved, cost, left) = (self.starved, self.step.cost, number(&self.left));
        let (budget, shows_cycles, rest) = (table.public("budget"), table.public("shows_cycles"), table.public("rest"));
        table.zero_in(Rows::First, "first_left", left.clone() - budget);
        table.becomes("left", left.clone(), (1 - starved) * (left.clone() - cost));
        table.say(Side::Put, "cannot_pay", BYTE, starved, [cost - 1 - left.clone()]);
        table.zero_in(Rows::Last, "last_left", shows_cycles * (left - rest));
    }

    pub fn fill(&self, row: &mut Row, step: &Step, done: &Done) {
        row.set(self.clock, done.clock);
        row.set(self.frame, done.frame as i64);
        row.set_bytes(&self.left, done.left.into());
        row.set(self.starved, done.is_starved);
        for (column, value) in self.step.all().into_iter().zip(step_values(done.at, step)) {
            row.set(column, value);
        }
        for (word, value) in [(self.a, done.a.value), (self.b, done.b.value), (self.c, done.result)] {
            row.set_bytes(&word, value);
        }
        row.set(self.flag, done.flag);
        row.set(self.a_time, done.a.time);
        row.set(self.b_time, done.b.time);
    }
}
