//! One row is AND, OR or XOR of two cells. It looks up each of their sixteen nibbles.

use std::array::from_fn;

use super::Worker;
use super::building::*;
use crate::machine::running::Done;
use crate::machine::steps::Unit;
use crate::rules::{Side, Table, Var};

pub struct Bits {
    which: Var,
    clock: Var,
    nibbles: [[Var; 16]; 3],
    count: Var,
}

impl Bits {
    pub fn new(table: &mut Table) -> Self {
        let (which, clock) = (table.column("which"), table.column("clock"));
        let nibbles @ [a, b, c]: [[Var; 16]; 3] = ["a", "b", "c"].map(|name| table.columns(name));
        for place in 0..16 {
            table.say(Side::Put, format!("nibble{place}"), NIBBLES, 1, [which, a[place], b[place], c[place]]);
        }
        let [a, b, c] = nibbles.map(|word| from_fn(|place| word[2 * place] + 16 * word[2 * place + 1]));
        let work = Work { unit: (Unit::Bits as i64).into(), modes: padded(&[which]), clock, a, b, c, flag: 0.into() };
        Self { which, clock, nibbles, count: table.offer("work", WORK, work.message()) }
    }
}

impl Worker for Bits {
    fn fill(&self, row: &mut Row, [which, ..]: [i64; 4], done: &Done) {
        for (nibbles, cell) in self.nibbles.iter().zip([done.a.value, done.b.value, done.result]) {
            for (place, &nibble) in nibbles.iter().enumerate() {
                row.set(nibble, (cell >> (4 * place)) & 15);
            }
        }
        row.set(self.which, which);
        row.set(self.clock, done.clock);
        row.set(self.count, 1);
    }
}
