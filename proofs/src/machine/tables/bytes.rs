//! One row for each byte, with its top bit, its two halves, and the three bitwise operations on them.

use super::building::*;
use crate::machine::steps::Bitwise;
use crate::rules::{Poly, Table, Var};

pub const HEIGHT: usize = 256;

pub struct Bytes {
    high: Var,
    low: Var,
    sign: Var,
    both: Var,
}

impl Bytes {
    pub fn new(table: &mut Table) -> Self {
        let [high, low, sign, both] = ["high", "low", "sign", "both"].map(|name| table.fixed_column(name));
        table.offer("byte", BYTE, [16 * high + low]);
        table.offer("sign", SIGN, [16 * high + low, sign.into()]);
        let (and, or, xor) = (Poly::from(both), high + low - both, high + low - 2 * both);
        for (name, which, result) in [("and", Bitwise::And, and), ("or", Bitwise::Or, or), ("xor", Bitwise::Xor, xor)] {
            table.offer(name, NIBBLES, [(which as i64).into(), high.into(), low.into(), result]);
        }
        Self { high, low, sign, both }
    }

    pub fn fill_fixed(&self, row: &mut Row, byte: u8) {
        row.set(self.high, byte >> 4);
        row.set(self.low, byte & 15);
        row.set(self.sign, byte >> 7);
        row.set(self.both, (byte >> 4) & byte);
    }
}
