//! Row n is permutation n of the commitment, and hands its cell to the cpu.

use std::array::from_fn;

use super::building::*;
use crate::machine::running::Done;
use crate::machine::steps::Unit;
use crate::poseidon::{Half, Permuted};
use crate::rules::{Poly, Rows, Table, Var};

pub struct Hash {
    index: Var,
    is_last: Var,
    clock: Var,
    cell: Word,
    chain: [Var; 8],
    permuted: Permuted,
    count: Var,
}

impl Hash {
    pub fn new(table: &mut Table) -> Self {
        let [index, is_last, clock] = ["index", "is_last", "clock"].map(|name| table.column(name));
        let (cell, chain): (Word, [Var; 8]) = (table.columns("c"), table.columns("chain"));
        let permuted = Permuted::new(table, &[cell, chain].concat());
        let [start, end]: [[Var; 8]; 2] =
            ["start", "end"].map(|name| from_fn(|at| table.public(&format!("{name}{at}"))));
        for (place, chained) in permuted.output[8..].iter().cloned().map(Poly::from).enumerate() {
            table.zero_in(Rows::First, format!("first_chain{place}"), chain[place] - start[place]);
            table.becomes(&format!("chain{place}"), chain[place], chained.clone());
            table.zero(format!("commitment{place}"), is_last * (chained - end[place]));
        }
        table.zero_in(Rows::First, "first_index", index);
        table.becomes("index", index, index + 1);
        let (unit, modes) = ((Unit::Hash as i64).into(), padded(&[index, is_last]));
        let work = Work { unit, modes, clock, a: zeros(), b: zeros(), c: polys(cell), flag: 0.into() };
        let count = table.offer("work", WORK, work.message());
        Self { index, is_last, clock, cell, chain, permuted, count }
    }

    /// Returns the chain for the next row. Rows after the last cell go on with zeros.
    pub fn fill(&self, row: &mut Row, index: usize, chain: Half, work: Option<([i64; 4], &Done)>) -> Half {
        row.set(self.index, index as i64);
        if let Some(([_, is_last, ..], done)) = work {
            row.set(self.is_last, is_last);
            row.set(self.clock, done.clock);
            row.set_bytes(&self.cell, done.result);
            row.set(self.count, 1);
        }
        for (column, element) in self.chain.into_iter().zip(chain) {
            row.set_element(column, element);
        }
        self.permuted.fill(row);
        from_fn(|place| self.permuted.output[8 + place].value(|var| row.get(var)))
    }
}
