//! Row n is permutation n of the commitment, and hands its cell to the cpu. There is one column for the result of each
//! S-box of Poseidon2. All else in the permutation is linear, and is taken from the library.

use std::array::from_fn;

use p3_field::PrimeCharacteristicRing;
use p3_koala_bear::{
    GenericPoseidon2LinearLayersKoalaBear as Layers, KOALABEAR_POSEIDON2_RC_16_EXTERNAL_FINAL as FINAL,
    KOALABEAR_POSEIDON2_RC_16_EXTERNAL_INITIAL as INITIAL, KOALABEAR_POSEIDON2_RC_16_INTERNAL as INTERNAL,
};
use p3_poseidon2::GenericPoseidon2LinearLayers;

use super::building::*;
use crate::machine::commitment::Chain;
use crate::machine::running::Done;
use crate::machine::steps::Unit;
use crate::rules::{F, Linear, Poly, Rows, Table, Var};

pub struct Hash {
    index: Var,
    is_last: Var,
    clock: Var,
    cell: Word,
    chain: [Var; 8],
    /// Each column of an S-box, with what it is the cube of.
    cubes: Vec<(Var, Linear)>,
    chained: [Linear; 8],
    count: Var,
}

/// Sixteen linear forms, kept by variable, so that the library's layers can work on their factors.
struct State(Vec<(Var, [F; 16])>);

impl State {
    fn through(&mut self, layer: fn(&mut [F; 16])) {
        self.0.iter_mut().for_each(|(_, factors)| layer(factors));
    }

    fn form(&self, place: usize, constant: F) -> Linear {
        let terms = self.0.iter().map(|&(var, factors)| (var, factors[place]));
        Linear { constant, terms: terms.filter(|term| term.1 != F::ZERO).collect() }
    }

    /// `var` must be the newest column.
    fn replace(&mut self, place: usize, var: Var) {
        self.0.iter_mut().for_each(|(_, factors)| factors[place] = F::ZERO);
        self.0.retain(|(_, factors)| *factors != [F::ZERO; 16]);
        self.0.push((var, from_fn(|at| F::from_bool(at == place))));
    }
}

fn permuted(table: &mut Table, cubes: &mut Vec<(Var, Linear)>, input: &[Var]) -> State {
    let external = Layers::external_linear_layer::<F> as fn(&mut _);
    let rounds = (INITIAL.iter().map(|constants| (&constants[..], external)))
        .chain(INTERNAL.chunks(1).map(|constant| (constant, Layers::internal_linear_layer::<F> as _)))
        .chain(FINAL.iter().map(|constants| (&constants[..], external)));
    let mut state = State(vec![]);
    input.iter().enumerate().for_each(|(place, &var)| state.replace(place, var));
    state.through(external);
    for (round, (constants, layer)) in rounds.enumerate() {
        for (place, &constant) in constants.iter().enumerate() {
            let (cube, base) = (table.column(&format!("round{round}_{place}")), state.form(place, constant));
            table.zero(format!("cube{round}_{place}"), cube - Poly(vec![vec![base.clone(); 3]]));
            cubes.push((cube, base));
            state.replace(place, cube);
        }
        state.through(layer);
    }
    state
}

impl Hash {
    pub fn new(table: &mut Table) -> Self {
        let [index, is_last, clock] = ["index", "is_last", "clock"].map(|name| table.column(name));
        let (cell, chain, mut cubes): (Word, [Var; 8], _) = (table.columns("c"), table.columns("chain"), vec![]);
        let output = permuted(table, &mut cubes, &[cell, chain].concat());
        let chained: [Linear; 8] = from_fn(|place| output.form(8 + place, F::ZERO));
        let [start, end]: [[Var; 8]; 2] =
            ["start", "end"].map(|name| from_fn(|at| table.public(&format!("{name}{at}"))));
        for (place, chained) in chained.iter().cloned().map(Poly::from).enumerate() {
            table.zero_in(Rows::First, format!("first_chain{place}"), chain[place] - start[place]);
            table.becomes(&format!("chain{place}"), chain[place], chained.clone());
            table.zero(format!("commitment{place}"), is_last * (chained - end[place]));
        }
        table.zero_in(Rows::First, "first_index", index);
        table.becomes("index", index, index + 1);
        let (unit, modes) = ((Unit::Hash as i64).into(), padded(&[index, is_last]));
        let work = Work { unit, modes, clock, a: zeros(), b: zeros(), c: polys(cell), flag: 0.into() };
        let count = table.offer("work", WORK, work.message());
        Self { index, is_last, clock, cell, chain, cubes, chained, count }
    }

    /// Returns the chain for the next row. Rows after the last cell go on with zeros.
    pub fn fill(&self, row: &mut Row, index: usize, chain: Chain, work: Option<([i64; 4], &Done)>) -> Chain {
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
        for (cube, base) in &self.cubes {
            row.set_element(*cube, base.value(|var| row.get(var)).cube());
        }
        from_fn(|place| self.chained[place].value(|var| row.get(var)))
    }
}
