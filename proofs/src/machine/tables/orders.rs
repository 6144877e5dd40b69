//! One row compares two cells. The highest chunk in which they differ decides: its difference is `order * (1 + gap)`.

use super::Worker;
use super::building::*;
use crate::machine::running::Done;
use crate::machine::steps::Unit;
use crate::rules::{Poly, Table, Var};

pub struct Orders {
    /// The answers for less, equal and greater.
    answers: [Var; 3],
    clock: Var,
    words: [Word; 2],
    signs: [Var; 2],
    /// The difference that decides among the two upper chunks.
    upper: Var,
    /// Of the difference of the top chunks, and of `upper`.
    inverses: [Var; 2],
    order: Var,
    gap: [Var; 3],
    flag: Var,
    /// How often it answers a comparison, and a test.
    counts: [Var; 2],
}

/// `first`, or `second` if `first` is zero.
fn first_nonzero(table: &mut Table, name: &str, first: Poly, inverse: Var, second: Poly) -> Poly {
    let is_zero = 1 - first.clone() * inverse;
    table.zero(format!("{name}_has_inverse"), first.clone() * is_zero.clone());
    first + is_zero * second
}

impl Orders {
    pub fn new(table: &mut Table) -> Self {
        let answers @ [less, equal, greater] = ["if_less", "if_equal", "if_greater"].map(|name| table.column(name));
        let [clock, flag, upper, order] = ["clock", "flag", "upper", "order"].map(|name| table.column(name));
        let words @ [a, b] = ["a", "b"].map(|name| table.columns(name));
        let signs = [table.sign("a", a), table.sign("b", b)];
        let (inverses, gap) = (table.columns("inverse"), table.bytes("gap"));
        let (x, y) = (signed_chunks(a, signs[0]), signed_chunks(b, signs[1]));
        let [low, middle, top] = [0, 1, 2].map(|place| x[place].clone() - y[place].clone());
        let among_upper = first_nonzero(table, "top", top, inverses[0], middle);
        table.zero("upper_difference", upper - among_upper);
        let among_all = first_nonzero(table, "upper", upper.into(), inverses[1], low);
        table.zero("difference", order * (1 + number(&gap)) - among_all);
        table.zero("order_is_small", order * order * order - order);
        let twice = less * order * (order - 1) + 2 * equal * (1 - order) * (1 + order) + greater * order * (order + 1);
        table.zero("answer", 2 * flag - twice);
        let counts = [("work", 0, padded(&[flag])), ("test", 1, polys(a))].map(|(name, keeps, c): (_, i64, _)| {
            let (unit, modes) =
                ((Unit::Orders as i64).into(), [less.into(), equal.into(), greater.into(), keeps.into()]);
            table.offer(
                name,
                WORK,
                Work { unit, modes, clock, a: polys(a), b: polys(b), c, flag: flag.into() }.message(),
            )
        });
        Self { answers, clock, words, signs, upper, inverses, order, gap, flag, counts }
    }
}

impl Worker for Orders {
    fn fill(&self, row: &mut Row, modes: [i64; 4], done: &Done) {
        let cells = [done.a.value, done.b.value];
        for ((word, sign), cell) in self.words.iter().zip(self.signs).zip(cells) {
            row.set_bytes(word, cell);
            row.set(sign, cell < 0);
        }
        let [x, y] = cells.map(chunks_of);
        let [low, middle, top] = [0, 1, 2].map(|place| x[place] - y[place]);
        let upper = if top == 0 { middle } else { top };
        let difference = if upper == 0 { low } else { upper };
        row.set(self.upper, upper);
        row.set_inverse(self.inverses[0], top);
        row.set_inverse(self.inverses[1], upper);
        row.set(self.order, difference.signum());
        row.set_bytes(&self.gap, (difference.abs() - 1).max(0));
        for (answer, mode) in self.answers.into_iter().zip(modes) {
            row.set(answer, mode);
        }
        row.set(self.clock, done.clock);
        row.set(self.flag, done.flag);
        row.set(self.counts[modes[3] as usize], 1);
    }
}
