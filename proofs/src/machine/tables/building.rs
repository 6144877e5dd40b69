//! The buses between the tables of the machine, and the words for its cells.

use std::array::from_fn;

use crate::rules::{Poly, Side, Table, Var};
pub use crate::writing::Row;

/// A number from 0 to 255.
pub const BYTE: &str = "byte";
/// A byte and its top bit.
pub const SIGN: &str = "sign";
/// A bitwise operation, two numbers from 0 to 15, and its result.
pub const NIBBLES: &str = "nibbles";
/// A number below the height of the table `cpu`.
pub const CLOCK: &str = "clock";
/// An address, a time, and the eight bytes that the cell has had since then.
pub const CELLS: &str = "cells";
/// The number of a step and all that it does.
pub const STEP: &str = "step";
/// The number of a step and its constant.
pub const CONSTANT: &str = "constant";
/// A unit, its four modes, the clock, both operands, the result and the flag.
pub const WORK: &str = "work";

/// The bytes of a cell, the lowest first.
pub type Word = [Var; 8];
/// The bytes that fit one element together, with room for a carry.
pub const CHUNKS: [std::ops::Range<usize>; 3] = [0..3, 3..6, 6..8];

/// The number that these bytes make.
pub fn number(bytes: &[Var]) -> Poly {
    bytes.iter().enumerate().map(|(place, &byte)| byte * (1i64 << (8 * place))).sum()
}

pub fn polys<const N: usize>(word: [Var; N]) -> [Poly; N] {
    word.map(Poly::from)
}

pub fn zeros<const N: usize>() -> [Poly; N] {
    from_fn(|_| Poly::default())
}

/// `first`, then zeros.
pub fn padded<const N: usize>(first: &[Var]) -> [Poly; N] {
    from_fn(|place| first.get(place).map_or(Poly::default(), |&var| var.into()))
}

/// A message on the bus `WORK`.
pub struct Work {
    pub unit: Poly,
    pub modes: [Poly; 4],
    pub clock: Var,
    pub a: [Poly; 8],
    pub b: [Poly; 8],
    pub c: [Poly; 8],
    pub flag: Poly,
}

impl Work {
    pub fn message(self) -> impl Iterator<Item = Poly> {
        let head = [self.unit].into_iter().chain(self.modes).chain([self.clock.into()]);
        head.chain(self.a).chain(self.b).chain(self.c).chain([self.flag])
    }
}

/// The use of one cell by one step: what it was and since when, and what it is now.
pub struct Port {
    pub count: Poly,
    pub address: Poly,
    pub clock: Var,
    pub time: Var,
    pub old: Word,
    pub new: Word,
}

pub fn cell_message(address: Poly, time: Poly, value: [Poly; 8]) -> impl Iterator<Item = Poly> {
    [address, time].into_iter().chain(value)
}

impl Table {
    pub(super) fn byte(&mut self, name: &str) -> Var {
        let byte = self.column(name);
        self.say(Side::Put, format!("{name}_is_byte"), BYTE, 1, [byte]);
        byte
    }

    pub(super) fn bytes<const N: usize>(&mut self, name: &str) -> [Var; N] {
        from_fn(|place| self.byte(&format!("{name}{place}")))
    }

    /// A column for the top bit of `word`.
    pub(super) fn sign(&mut self, name: &str, word: Word) -> Var {
        let sign = self.column(&format!("{name}_sign"));
        self.say(Side::Put, format!("{name}_has_sign"), SIGN, 1, [word[7], sign]);
        sign
    }

    /// Takes the cell as an earlier step has left it, and puts it back with the present time.
    pub(super) fn port(&mut self, name: &str, Port { count, address, clock, time, old, new }: Port) {
        let found = cell_message(address.clone(), time.into(), polys(old));
        self.say(Side::Take, format!("{name}_found"), CELLS, count.clone(), found);
        self.say(Side::Put, format!("{name}_left"), CELLS, count.clone(), cell_message(address, clock + 1, polys(new)));
        self.say(Side::Put, format!("{name}_is_earlier"), CLOCK, count, [clock - time]);
    }
}

/// The chunks of a cell as numbers. The last has the sign.
pub fn chunks_of(cell: i64) -> [i64; 3] {
    [cell & 0xff_ffff, (cell >> 24) & 0xff_ffff, cell >> 48]
}

/// The same of columns.
pub fn signed_chunks(word: Word, sign: Var) -> [Poly; 3] {
    let [low, middle, top] = CHUNKS.map(|chunk| number(&word[chunk]));
    [low, middle, top - sign * (1 << 16)]
}
