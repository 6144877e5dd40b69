//! One row is a product of 128 bits, by long multiplication of bytes. `c` is its lower half if the operands are signed,
//! and its upper half if not. The flag says that the other half is more than the sign of `c`.

use std::array::from_fn;

use super::Worker;
use super::building::*;
use crate::machine::running::{Done, halves};
use crate::machine::steps::{Bitwise, Unit};
use crate::rules::{Poly, Side, Table, Var};

pub struct Products {
    signed: Var,
    clock: Var,
    words: [Word; 3],
    signs: [Var; 3],
    other: Word,
    /// One byte and one nibble for each pair of bytes. A wider carry could wrap around the field.
    carries: [[Var; 2]; 8],
    inverse: Var,
    flag: Var,
    count: Var,
}

fn carry(table: &mut Table, place: usize) -> [Var; 2] {
    let (low, high) = (table.byte(&format!("carry{place}_low")), table.column(&format!("carry{place}_high")));
    let with_zero = [(Bitwise::And as i64).into(), Poly::from(high), 0.into(), 0.into()];
    table.say(Side::Put, format!("carry{place}_high_is_nibble"), NIBBLES, 1, with_zero);
    [low, high]
}

impl Products {
    pub fn new(table: &mut Table) -> Self {
        let [signed, clock, flag, inverse] = ["signed", "clock", "flag", "inverse"].map(|name| table.column(name));
        let words @ [a, b, c] = ["a", "b", "c"].map(|name| table.columns(name));
        let signs = [table.sign("a", a), table.sign("b", b), table.sign("c", c)];
        let (other, carries) = (table.bytes("other"), from_fn(|place| carry(table, place)));
        // All eight terms have one sign, so their sum is zero only if each is.
        let distance: Poly = other.into_iter().map(|byte| byte - 255 * signs[2]).sum();
        table.zero("flag_needs_distance", flag - distance.clone() * inverse);
        table.zero("distance_needs_flag", distance * (1 - flag));
        let (unit, modes) = ((Unit::Products as i64).into(), padded(&[signed]));
        let work = Work { unit, modes, clock, a: polys(a), b: polys(b), c: polys(c), flag: flag.into() };
        let count = table.offer("work", WORK, work.message());
        let products = Self { signed, clock, words, signs, other, carries, inverse, flag, count };
        for place in 0..8 {
            table.zero(format!("pair{place}"), products.found(place) - products.written(place));
        }
        products
    }

    /// Byte `place` of an operand that is widened to sixteen bytes.
    fn widened(&self, which: usize, place: usize) -> Poly {
        self.words[which].get(place).map_or(255 * self.signs[which] * self.signed, |&byte| byte.into())
    }

    /// All that adds up in one pair of bytes of the product.
    fn found(&self, pair: usize) -> Poly {
        let partners = |i: usize| {
            let even = (2 * pair).checked_sub(i).map_or(Poly::default(), |j| self.widened(1, j));
            even + 256 * self.widened(1, 2 * pair + 1 - i)
        };
        let carried = pair.checked_sub(1).map_or(Poly::default(), |before| number(&self.carries[before]));
        carried + (0..=2 * pair + 1).map(|i| self.widened(0, i) * partners(i)).sum::<Poly>()
    }

    fn written(&self, pair: usize) -> Poly {
        let (if_signed, if_not) = if pair < 4 { (self.words[2], self.other) } else { (self.other, self.words[2]) };
        let [if_signed, if_not] = [if_signed, if_not].map(|word| number(&word[pair % 4 * 2..][..2]));
        if_not.clone() + self.signed * (if_signed - if_not) + number(&self.carries[pair]) * (1 << 16)
    }
}

impl Worker for Products {
    fn fill(&self, row: &mut Row, [signed, ..]: [i64; 4], done: &Done) {
        let cells @ [a, b, c] = [done.a.value, done.b.value, done.result];
        for ((word, sign), cell) in self.words.iter().zip(self.signs).zip(cells) {
            row.set_bytes(word, cell);
            row.set(sign, cell < 0);
        }
        let (low, high) = halves(a, b, signed == 1);
        let other = if signed == 1 { high } else { low };
        row.set_bytes(&self.other, other);
        row.set_inverse(
            self.inverse,
            other.to_le_bytes().into_iter().map(|byte| i64::from(byte) + 255 * (c >> 63)).sum(),
        );
        let [x, y] = [a, b].map(|cell| if signed == 1 { cell.into() } else { i128::from(cell as u64) }.to_le_bytes());
        let column = |k: usize| (0..=k).map(|i| i64::from(x[i]) * i64::from(y[k - i])).sum::<i64>();
        let mut carry = 0;
        for (pair, columns) in self.carries.iter().enumerate() {
            carry = (carry + column(2 * pair) + 256 * column(2 * pair + 1)) >> 16;
            row.set_bytes(columns, carry);
        }
        row.set(self.signed, signed);
        row.set(self.clock, done.clock);
        row.set(self.flag, done.flag);
        row.set(self.count, 1);
    }
}
