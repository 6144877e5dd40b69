//! One row for each cell that is used. It puts the cell on the bus as zero, and takes it back at the end.
//! The addresses rise, so no cell exists twice.

use super::building::*;
use crate::machine::running::Cell;
use crate::rules::{Side, Table, Var};

pub struct Memory {
    address: [Var; 3],
    gap: [Var; 3],
    time: Var,
    value: Word,
}

impl Memory {
    pub fn new(table: &mut Table) -> Self {
        let (address, gap) = (table.bytes("address"), table.bytes("gap"));
        let (time, value) = (table.column("time"), table.columns("value"));
        table.becomes("address", number(&address), number(&address) + 1 + number(&gap));
        table.say(Side::Put, "first", CELLS, 1, cell_message(number(&address), 0.into(), zeros()));
        table.say(Side::Take, "last", CELLS, 1, cell_message(number(&address), time.into(), polys(value)));
        Self { address, gap, time, value }
    }

    pub fn fill(&self, row: &mut Row, address: usize, cell: Cell, next_address: usize) {
        row.set_bytes(&self.address, address as i64);
        row.set_bytes(&self.gap, (next_address - address - 1) as i64);
        row.set(self.time, cell.time);
        row.set_bytes(&self.value, cell.value);
    }
}
