//! One row is `a + direction * b`, with a direction of 1 or -1. The flag says that the sum is no cell.

use super::Worker;
use super::building::*;
use crate::machine::running::Done;
use crate::machine::steps::Unit;
use crate::rules::{Poly, Table, Var};

/// What a carry out of each chunk is worth. The last is the overflow.
const BASES: [i64; 3] = [1 << 24, 1 << 24, 1 << 16];

pub struct Sums {
    direction: Var,
    clock: Var,
    words: [Word; 3],
    signs: [Var; 3],
    carries: [Var; 3],
    flag: Var,
    count: Var,
}

impl Sums {
    pub fn new(table: &mut Table) -> Self {
        let (direction, clock, flag) = (table.column("direction"), table.column("clock"), table.column("flag"));
        let words @ [a, b, c] = ["a", "b", "c"].map(|name| table.columns(name));
        let signs = [table.sign("a", a), table.sign("b", b), table.sign("c", c)];
        let carries @ [_, _, over] = table.columns("carry");
        let [x, y, z] = [0, 1, 2].map(|which| signed_chunks(words[which], signs[which]));
        let mut carried = Poly::default();
        for (place, carry) in carries.into_iter().enumerate() {
            let sum = x[place].clone() + direction * y[place].clone() + carried;
            table.zero(format!("sum{place}"), sum - z[place].clone() - carry * BASES[place]);
            let is_small = if carry == over { over * over * over - over } else { carry * (carry - direction) };
            table.zero(format!("carry{place}_is_small"), is_small);
            carried = carry.into();
        }
        table.zero("overflow", flag - over * over);
        let (unit, modes) = ((Unit::Sums as i64).into(), padded(&[direction]));
        let work = Work { unit, modes, clock, a: polys(a), b: polys(b), c: polys(c), flag: flag.into() };
        Self { direction, clock, words, signs, carries, flag, count: table.offer("work", WORK, work.message()) }
    }
}

impl Worker for Sums {
    fn fill(&self, row: &mut Row, [direction, ..]: [i64; 4], done: &Done) {
        let cells = [done.a.value, done.b.value, done.result];
        for ((word, sign), cell) in self.words.iter().zip(self.signs).zip(cells) {
            row.set_bytes(word, cell);
            row.set(sign, cell < 0);
        }
        let ([x, y, z], mut carry) = (cells.map(chunks_of), 0);
        for place in 0..3 {
            carry = (x[place] + direction * y[place] + carry - z[place]) / BASES[place];
            row.set(self.carries[place], carry);
        }
        row.set(self.direction, direction);
        row.set(self.clock, done.clock);
        row.set(self.flag, done.flag);
        row.set(self.count, 1);
    }
}
