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

type State = [Poly; 16];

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

fn through(layer: fn(&mut [F; 16]), state: &State) -> State {
    let images: [[F; 16]; 16] = from_fn(|column| {
        let mut unit = from_fn(|place| F::from_bool(place == column));
        layer(&mut unit);
        unit
    });
    from_fn(|place| state.iter().zip(&images).map(|(part, image)| part.clone() * image[place]).sum())
}

fn permuted(table: &mut Table, cubes: &mut Vec<(Var, Linear)>, input: State) -> State {
    let (external, internal) =
        (Layers::external_linear_layer::<F> as fn(&mut _), Layers::internal_linear_layer::<F> as _);
    let rounds = (INITIAL.iter().map(|constants| (&constants[..], external)))
        .chain(INTERNAL.chunks(1).map(|constant| (constant, internal)))
        .chain(FINAL.iter().map(|constants| (&constants[..], external)));
    let mut state = through(external, &input);
    for (round, (constants, layer)) in rounds.enumerate() {
        for (place, &constant) in constants.iter().enumerate() {
            let (cube, base) = (table.column(&format!("round{round}_{place}")), state[place].clone() + constant);
            table.zero(format!("cube{round}_{place}"), cube - base.clone() * base.clone() * base.clone());
            cubes.push((cube, base.linear()));
            state[place] = cube.into();
        }
        state = through(layer, &state);
    }
    state
}

impl Hash {
    pub fn new(table: &mut Table) -> Self {
        let [index, is_last, clock] = ["index", "is_last", "clock"].map(|name| table.column(name));
        let (cell, chain, mut cubes): (Word, [Var; 8], _) = (table.columns("c"), table.columns("chain"), vec![]);
        let output = permuted(table, &mut cubes, from_fn(|place| [cell, chain][place / 8][place % 8].into()));
        let [start, end]: [[Var; 8]; 2] =
            ["start", "end"].map(|name| from_fn(|at| table.public(&format!("{name}{at}"))));
        for (place, chained) in output[8..].iter().enumerate() {
            table.zero_in(Rows::First, format!("first_chain{place}"), chain[place] - start[place]);
            table.becomes(&format!("chain{place}"), chain[place], chained.clone());
            table.zero(format!("commitment{place}"), is_last * (chained.clone() - end[place]));
        }
        table.zero_in(Rows::First, "first_index", index);
        table.becomes("index", index, index + 1);
        let (unit, modes) = ((Unit::Hash as i64).into(), padded(&[index, is_last]));
        let work = Work { unit, modes, clock, a: zeros(), b: zeros(), c: polys(cell), flag: 0.into() };
        let count = table.offer("work", WORK, work.message());
        Self { index, is_last, clock, cell, chain, cubes, chained: from_fn(|place| output[8 + place].linear()), count }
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
