//! The words in which tables are written: columns, rules and the buses between them.

use std::array::from_fn;

use p3_field::{Field, PrimeCharacteristicRing};

use crate::rules::{Constraint, F, Lookup, Poly, Rows, Side, Table, Var};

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
    pub(super) fn named(name: &'static str) -> Self {
        Self { name, ..Self::default() }
    }

    pub(super) fn column(&mut self, name: &str) -> Var {
        self.columns.push(name.into());
        Var::Cell(self.columns.len() - 1)
    }

    pub(super) fn columns<const N: usize>(&mut self, name: &str) -> [Var; N] {
        from_fn(|place| self.column(&format!("{name}{place}")))
    }

    pub(super) fn fixed_column(&mut self, name: &str) -> Var {
        self.fixed.push(name.into());
        Var::Fixed(self.fixed.len() - 1)
    }

    pub(super) fn public(&mut self, name: &str) -> Var {
        self.publics.push(name.into());
        Var::Public(self.publics.len() - 1)
    }

    pub(super) fn zero_in(&mut self, rows: Rows, name: impl Into<String>, zero: impl Into<Poly>) {
        self.constraints.push(Constraint { name: name.into(), rows, zero: zero.into() });
    }

    pub(super) fn zero(&mut self, name: impl Into<String>, zero: Poly) {
        self.zero_in(Rows::All, name, zero);
    }

    /// `now` is `next` in the next row.
    pub(super) fn becomes(&mut self, name: &str, now: impl Into<Poly>, next: Poly) {
        self.zero_in(Rows::AllButLast, format!("next_{name}"), now.into().next() - next);
    }

    pub(super) fn say<M: Into<Poly>>(
        &mut self,
        side: Side,
        name: impl Into<String>,
        bus: &'static str,
        count: impl Into<Poly>,
        message: impl IntoIterator<Item = M>,
    ) {
        let message = message.into_iter().map(|part| part.into().linear()).collect();
        self.lookups.push(Lookup { name: name.into(), bus, side, count: count.into().linear(), message });
    }

    /// Offers a message as often as a new column says.
    pub(super) fn offer<M: Into<Poly>>(
        &mut self,
        name: &str,
        bus: &'static str,
        message: impl IntoIterator<Item = M>,
    ) -> Var {
        let count = self.column(&format!("{name}_count"));
        self.say(Side::Offer, name, bus, count, message);
        count
    }

    pub(super) fn bit(&mut self, name: &str) -> Var {
        let bit = self.column(name);
        self.zero(format!("{name}_is_bit"), bit * (1 - bit));
        bit
    }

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

/// One row that is being filled. It is zero at first.
pub struct Row<'a>(pub &'a mut [F]);

impl Row<'_> {
    fn place(var: Var) -> usize {
        let (Var::Cell(place) | Var::Fixed(place)) = var else { unreachable!("only columns lie in a row") };
        place
    }

    pub fn set_element(&mut self, var: Var, value: F) {
        self.0[Self::place(var)] = value;
    }

    pub fn set(&mut self, var: Var, value: impl Into<i64>) {
        self.set_element(var, F::from_i64(value.into()));
    }

    /// The lowest bytes of `value`.
    pub fn set_bytes(&mut self, vars: &[Var], value: i64) {
        for (&var, byte) in vars.iter().zip(value.to_le_bytes()) {
            self.set(var, byte);
        }
    }

    /// The inverse of `value`, or zero.
    pub fn set_inverse(&mut self, var: Var, value: i64) {
        self.set_element(var, F::from_i64(value).try_inverse().unwrap_or(F::ZERO));
    }

    pub fn get(&self, var: Var) -> F {
        self.0[Self::place(var)]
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
