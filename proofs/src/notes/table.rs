//! Each row joins two digests. Row 0 makes the nullifier, row 1 the leaf, and the next 32 climb to the root. The others
//! are there only because a hidden table has a least height.

use std::array::from_fn;

use p3_field::PrimeCharacteristicRing;

use super::tree::{DEPTH, Opening, PART_BITS, Path, half_of, joined};
use crate::poseidon::{Half, Permuted};
use crate::rules::{F, HIDDEN_HEIGHT_MIN as HEIGHT, Placed, Poly, Rows, Setup, Table, Trace, Var};
use crate::writing::{Row, rows_of};

const LEAF_ROW: usize = 1;
const LOWEST_ROW: usize = LEAF_ROW + 1;
const TOP_ROW: usize = LEAF_ROW + DEPTH;

struct Columns {
    left: [Var; 8],
    right: [Var; 8],
    permuted: Permuted,
    /// Whether the digest of the row before is the right one here.
    is_right: Var,
    /// What the rows from here on must still take from each part of the position.
    rests: [Var; 2],
    /// Fixed: what `is_right` is worth in each part.
    weights: [Var; 2],
    /// Fixed: the next row takes the digest of this one.
    feeds: Var,
    /// Fixed: the digest of this row is the root.
    is_top: Var,
}

fn built() -> (Columns, Table) {
    let mut table = Table::named("note");
    let (left, right) = (table.columns("left"), table.columns("right"));
    let columns = Columns {
        left,
        right,
        permuted: Permuted::new(&mut table, &[left, right].concat()),
        is_right: table.bit("is_right"),
        rests: table.columns("rest"),
        weights: ["weight0", "weight1"].map(|name| table.fixed_column(name)),
        feeds: table.fixed_column("feeds"),
        is_top: table.fixed_column("is_top"),
    };
    columns.rule_digests(&mut table);
    columns.rule_position(&mut table);
    (columns, table)
}

impl Columns {
    fn rule_digests(&self, table: &mut Table) {
        let [root, nullifier]: [[Var; 8]; 2] =
            ["root", "nullifier"].map(|name| from_fn(|at| table.public(&format!("{name}{at}"))));
        for place in 0..8 {
            let digest = self.left[place] + self.permuted.output[place].clone();
            let [left, right, is_right] = [self.left[place], self.right[place], self.is_right].map(next);
            let taken = left.clone() + is_right * (right - left.clone());
            table.zero_in(Rows::First, format!("nullifier{place}"), digest.clone() - nullifier[place]);
            table.zero_in(Rows::First, format!("same_secret{place}"), left - self.left[place]);
            table.zero_in(Rows::AllButLast, format!("climb{place}"), self.feeds * (taken - digest.clone()));
            table.zero(format!("root{place}"), self.is_top * (digest - root[place]));
        }
    }

    fn rule_position(&self, table: &mut Table) {
        for (place, &element) in self.right.iter().enumerate() {
            let part = self.rests.get(place).map_or(Poly::default(), |&rest| rest.into());
            table.zero_in(Rows::First, format!("position{place}"), element - part);
        }
        for (part, (rest, weight)) in self.rests.into_iter().zip(self.weights).enumerate() {
            table.becomes(&format!("rest{part}"), rest, rest - weight * self.is_right);
            table.zero_in(Rows::Last, format!("last_rest{part}"), rest);
        }
    }

    fn fill_fixed(&self, row: &mut Row, number: usize) {
        row.set(self.feeds, (LEAF_ROW..TOP_ROW).contains(&number));
        row.set(self.is_top, number == TOP_ROW);
        if let Some(level) = level_of(number) {
            row.set(self.weights[level / PART_BITS], 1 << (level % PART_BITS));
        }
    }

    fn fill(&self, row: &mut Row, (left, right): (Half, Half), is_right: bool, rest: u32) {
        let cells = [(&self.left[..], left), (&self.right, right), (&self.rests, half_of(rest))];
        for (column, element) in cells.into_iter().flat_map(|(columns, half)| columns.iter().zip(half)) {
            row.set_element(*column, element);
        }
        row.set(self.is_right, is_right);
        self.permuted.fill(row);
    }
}

fn next(column: Var) -> Poly {
    Poly::from(column).next()
}

fn level_of(row: usize) -> Option<usize> {
    row.checked_sub(LOWEST_ROW).filter(|&level| level < DEPTH)
}

pub fn table() -> Table {
    built().1
}

/// Its rules can be kept only by somebody who can open a leaf under `root` that has this `nullifier`.
pub fn setup(root: Half, nullifier: Half) -> Setup {
    let (columns, table) = built();
    let mut fixed = F::zero_vec(HEIGHT * table.fixed.len());
    rows_of(&mut fixed, HEIGHT).enumerate().for_each(|(number, mut row)| columns.fill_fixed(&mut row, number));
    Setup { tables: vec![Placed { table, height: HEIGHT, fixed, publics: [root, nullifier].concat() }], hidden: true }
}

pub fn trace(opening: &Opening, path: &Path) -> Trace {
    let (columns, table) = built();
    let mut cells = F::zero_vec(HEIGHT * table.columns.len());
    let (mut digest, mut rest) = (Half::default(), path.position);
    for (number, mut row) in rows_of(&mut cells, HEIGHT).enumerate() {
        let level = level_of(number);
        let pair = match (number, level) {
            (0, _) => (opening.secret, half_of(path.position)),
            (LEAF_ROW, _) => (opening.secret, opening.salt),
            (_, Some(level)) => path.pair(level, digest),
            _ => Default::default(),
        };
        columns.fill(&mut row, pair, level.is_some_and(|level| path.is_right(level)), rest);
        rest &= !level.map_or(0, |level| 1 << level);
        digest = joined(pair.0, pair.1);
    }
    cells
}
