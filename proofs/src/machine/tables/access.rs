//! One row is a LOAD or STORE at address `a`. The bytes lie in two neighbouring cells, since no alignment is needed.
//!
//! The address is inside the memory at one of eight offsets, or `beyond` it, or `far`: more than three bytes long.
//! A row may choose only one of these, because the cpu asks for its work only once.

use std::array::from_fn;

use p3_field::{Field, PrimeCharacteristicRing};

use super::Worker;
use super::building::*;
use crate::machine::running::{Done, replaced};
use crate::machine::steps::{Unit, WORDS};
use crate::rules::{F, Poly, Side, Table, Var};

pub struct Access {
    /// Whether it stores, and whether it is wider than 1, 2 and 4 bytes.
    modes: [Var; 4],
    clock: Var,
    words: [Word; 3],
    offsets: [Var; 8],
    beyond: Var,
    far: Var,
    /// How far the address is from being another of these.
    gap: [Var; 3],
    times: [Var; 2],
    old: [Var; 16],
    new: [Var; 15],
    memory: usize,
}

impl Access {
    /// `memory` is used only to fill rows. The rules have it as a public value.
    pub fn new(table: &mut Table, memory: usize) -> Self {
        let access = Self {
            modes: ["stores", "above1", "above2", "above4"].map(|name| table.column(name)),
            clock: table.column("clock"),
            words: ["a", "b", "c"].map(|name| table.columns(name)),
            offsets: from_fn(|place| table.bit(&format!("offset{place}"))),
            beyond: table.bit("beyond"),
            far: table.bit("far"),
            gap: table.bytes("gap"),
            times: table.columns("time"),
            old: table.columns("old"),
            new: table.columns("new"),
            memory,
        };
        access.range(table);
        access.cells(table);
        access.bytes(table);
        access
    }

    fn inside(&self) -> Poly {
        polys(self.offsets).into_iter().sum()
    }

    fn range(&self, table: &mut Table) {
        let Self { modes: modes @ [_, above1, above2, above4], clock, words, beyond, far, .. } = *self;
        let end = number(&words[0][..3]) + 1 + above1 + 2 * above2 + 4 * above4;
        let room = table.public("memory") - end;
        let upper: Poly = words[0][3..].iter().map(|&byte| Poly::from(byte)).sum();
        table.zero("inside_is_short", self.inside() * upper.clone());
        let gap = self.inside() * room.clone() + beyond * (-1 - room) + far * (upper - 1);
        table.zero("range", number(&self.gap) - gap);
        let [a, b, c] = words.map(polys);
        let work = Work { unit: (Unit::Access as i64).into(), modes: polys(modes), clock, a, b, c, flag: beyond + far };
        table.say(Side::Take, "work", WORK, self.inside() + beyond + far, work.message());
    }

    /// A wrong offset leaves a fraction of eight. In the field that is above 2^27, and no cell has such an address.
    fn cells(&self, table: &mut Table) {
        let Self { clock, words: [a, ..], .. } = *self;
        let offset: Poly = (0..8).map(|place| self.offsets[place] * place as i64).sum();
        let word = (number(&a[..3]) - offset) * F::from_u8(8).inverse();
        for which in 0..2 {
            let address = word.clone() + (WORDS + which) as i64;
            let old = from_fn(|place| self.old[8 * which + place]);
            let new = from_fn(|place| *self.new.get(8 * which + place).unwrap_or(&self.old[15]));
            table.port(
                &format!("word{which}"),
                Port { count: self.inside(), address, clock, time: self.times[which], old, new },
            );
        }
    }

    /// `c` is the bytes that were there. A store adds `b - c` to them; its `b` has no more bytes than it stores.
    fn bytes(&self, table: &mut Table) {
        let Self { modes, words: [_, b, c], offsets, old, new, .. } = *self;
        for place in 0..8usize {
            let is_part = place.checked_ilog2().map_or(1.into(), |log| Poly::from(modes[1 + log as usize]));
            let found: Poly = (0..8).map(|offset| offsets[offset] * old[offset + place]).sum();
            table.zero(format!("load{place}"), c[place] - is_part * found);
        }
        for place in 0..15usize {
            let reaching = place.saturating_sub(7)..=place.min(7);
            let change: Poly = reaching.map(|offset| offsets[offset] * (b[place - offset] - c[place - offset])).sum();
            table.zero(format!("store{place}"), new[place] - old[place] - modes[0] * change);
        }
    }

    fn fill_inside(&self, row: &mut Row, stores: bool, done: &Done) {
        let (address, found) = (done.a.value, done.result);
        let offset = (address % 8) as usize;
        row.set(self.offsets[offset], 1);
        let new = replaced(done.words, offset, found, if stores { done.b.value } else { found });
        for (which, word) in done.words.into_iter().enumerate() {
            row.set(self.times[which], word.time);
            row.set_bytes(&self.old[8 * which..], word.value);
            row.set_bytes(&self.new[8 * which..], new[which]);
        }
    }
}

impl Worker for Access {
    fn fill(&self, row: &mut Row, modes @ [stores, above1, above2, above4]: [i64; 4], done: &Done) {
        let address = done.a.value;
        let room = self.memory as i64 - (address & 0xff_ffff) - (1 + above1 + 2 * above2 + 4 * above4);
        let upper: i64 = address.to_le_bytes()[3..].iter().map(|&byte| i64::from(byte)).sum();
        let gap = if !done.flag {
            self.fill_inside(row, stores == 1, done);
            room
        } else {
            row.set(if upper > 0 { self.far } else { self.beyond }, 1);
            if upper > 0 { upper - 1 } else { -1 - room }
        };
        row.set_bytes(&self.gap, gap);
        for (word, cell) in self.words.iter().zip([address, done.b.value, done.result]) {
            row.set_bytes(word, cell);
        }
        for (column, mode) in self.modes.into_iter().zip(modes) {
            row.set(column, mode);
        }
        row.set(self.clock, done.clock);
    }
}
