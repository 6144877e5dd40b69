//! Poseidon2 of sixteen elements, as rules. There is one column for the result of each S-box. All else in the
//! permutation is linear, and is taken from the library.

use std::array::from_fn;

use p3_field::{PrimeCharacteristicRing, PrimeField32};
use p3_koala_bear::{
    GenericPoseidon2LinearLayersKoalaBear as Layers, KOALABEAR_POSEIDON2_RC_16_EXTERNAL_FINAL as FINAL,
    KOALABEAR_POSEIDON2_RC_16_EXTERNAL_INITIAL as INITIAL, KOALABEAR_POSEIDON2_RC_16_INTERNAL as INTERNAL,
};
use p3_poseidon2::GenericPoseidon2LinearLayers;

use crate::rules::{F, Linear, Poly, Table, Var};
use crate::writing::Row;

/// Half of the state. A digest is one.
pub type Half = [F; 8];

pub fn words_of(bytes: &[u8; 32]) -> [u32; 8] {
    from_fn(|place| u32::from_le_bytes(bytes.as_chunks().0[place]))
}

/// Each element has one form only.
pub fn half_in(bytes: &[u8; 32]) -> Option<Half> {
    let words = words_of(bytes);
    words.iter().all(|&word| word < F::ORDER_U32).then(|| words.map(F::from_u32))
}

pub fn bytes_of(half: Half) -> [u8; 32] {
    from_fn(|place| half[place / 4].as_canonical_u32().to_le_bytes()[place % 4])
}

/// One permutation in each row of a table.
pub struct Permuted {
    /// Each column of an S-box, with what it is the cube of.
    cubes: Vec<(Var, Linear)>,
    pub output: [Linear; 16],
}

impl Permuted {
    /// `input` must be in the order of the columns.
    pub fn new(table: &mut Table, input: &[Var]) -> Self {
        let external = Layers::external_linear_layer::<F> as fn(&mut _);
        let rounds = (INITIAL.iter().map(|constants| (&constants[..], external)))
            .chain(INTERNAL.chunks(1).map(|constant| (constant, Layers::internal_linear_layer::<F> as _)))
            .chain(FINAL.iter().map(|constants| (&constants[..], external)));
        let (mut state, mut cubes) = (State(vec![]), vec![]);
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
        Self { cubes, output: from_fn(|place| state.form(place, F::ZERO)) }
    }

    /// For a row that has its input.
    pub fn fill(&self, row: &mut Row) {
        for (cube, base) in &self.cubes {
            row.set_element(*cube, base.value(|var| row.get(var)).cube());
        }
    }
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
