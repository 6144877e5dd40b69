//! The words in which any table is written and filled.

use std::array::from_fn;

use p3_field::{Field, PrimeCharacteristicRing};

use crate::rules::{Constraint, F, Lookup, Poly, Rows, Side, Table, Var};

impl Table {
    pub fn named(name: &'static str) -> Self {
        Self { name, ..Self::default() }
    }

    pub fn column(&mut self, name: &str) -> Var {
        self.columns.push(name.into());
        Var::Cell(self.columns.len() - 1)
    }

    pub fn columns<const N: usize>(&mut self, name: &str) -> [Var; N] {
        from_fn(|place| self.column(&format!("{name}{place}")))
    }

    pub fn fixed_column(&mut self, name: &str) -> Var {
        self.fixed.push(name.into());
        Var::Fixed(self.fixed.len() - 1)
    }

    pub fn public(&mut self, name: &str) -> Var {
        self.publics.push(name.into());
        Var::Public(self.publics.len() - 1)
    }

    pub fn zero_in(&mut self, rows: Rows, name: impl Into<String>, zero: impl Into<Poly>) {
        self.constraints.push(Constraint { name: name.into(), rows, zero: zero.into() });
    }

    pub fn zero(&mut self, name: impl Into<String>, zero: Poly) {
        self.zero_in(Rows::All, name, zero);
    }

    /// `now` is `next` in the next row.
    pub fn becomes(&mut self, name: &str, now: impl Into<Poly>, next: Poly) {
        self.zero_in(Rows::AllButLast, format!("next_{name}"), now.into().next() - next);
    }

    pub fn say<M: Into<Poly>>(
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
    pub fn offer<M: Into<Poly>>(&mut self, name: &str, bus: &'static str, message: impl IntoIterator<Item = M>) -> Var {
        let count = self.column(&format!("{name}_count"));
        self.say(Side::Offer, name, bus, count, message);
        count
    }

    pub fn bit(&mut self, name: &str) -> Var {
        let bit = self.column(name);
        self.zero(format!("{name}_is_bit"), bit * (1 - bit));
        bit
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

pub fn rows_of(cells: &mut [F], height: usize) -> impl Iterator<Item = Row<'_>> {
    cells.chunks_mut(cells.len() / height).map(Row)
}
