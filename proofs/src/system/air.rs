//! The rules of a table in the forms that Plonky3 asks for.

use std::collections::BTreeMap;

use p3_air::{Air, AirBuilder, BaseAir, WindowAccess};
use p3_field::PrimeCharacteristicRing;
use p3_lookup::{Count, InteractionBuilder, Lookups};
use p3_matrix::dense::RowMajorMatrix;

use super::E;
use super::shape::{CONSTRAINT_DEGREE, Shape, reads_next_row};
use crate::rules::{F, Linear, Placed, Rows, Side, TAKEN_MAX, Table, Var};

/// The constraints of a table. Each linear form is computed once for a row, however many products use it.
#[derive(Clone)]
pub struct Constraints<'a> {
    table: &'a Table,
    fixed: &'a [F],
    forms: Vec<&'a Linear>,
    /// For each constraint and each of its products, the places of the factors in `forms`.
    products: Vec<Vec<Vec<usize>>>,
}

impl<'a> Constraints<'a> {
    pub fn of(Placed { table, fixed, .. }: &'a Placed) -> Self {
        let (mut forms, mut places) = (vec![], BTreeMap::new());
        let mut place = |form: &'a Linear| {
            *places.entry((form.constant, &form.terms)).or_insert_with(|| {
                forms.push(form);
                forms.len() - 1
            })
        };
        let polys = table.constraints.iter().map(|constraint| &constraint.zero.0);
        let products = polys.map(|poly| poly.iter().map(|it| it.iter().map(&mut place).collect()).collect()).collect();
        Self { table, fixed, forms, products }
    }
}

fn value<B: AirBuilder<F = F>>(builder: &B, main: &B::MainWindow, form: &Linear) -> B::Expr {
    let term = |&(var, factor): &(Var, F)| {
        let value: B::Expr = match var {
            Var::Cell(column) => main.current_slice()[column].into(),
            Var::Next(column) => main.next_slice()[column].into(),
            Var::Fixed(column) => builder.preprocessed().current_slice()[column].into(),
            Var::Public(place) => builder.public_values()[place].into(),
        };
        if factor == F::ONE { value } else { value * factor }
    };
    match form.terms.iter().map(term).reduce(|sum, term| sum + term) {
        None => form.constant.into(),
        Some(sum) if form.constant == F::ZERO => sum,
        Some(sum) => sum + form.constant,
    }
}

impl BaseAir<F> for Constraints<'_> {
    fn width(&self) -> usize {
        self.table.columns.len()
    }

    fn preprocessed_trace(&self) -> Option<RowMajorMatrix<F>> {
        (!self.fixed.is_empty()).then(|| RowMajorMatrix::new(self.fixed.to_vec(), self.table.fixed.len()))
    }

    fn preprocessed_width(&self) -> usize {
        self.table.fixed.len()
    }

    fn num_public_values(&self) -> usize {
        self.table.publics.len()
    }

    fn main_next_row_columns(&self) -> Vec<usize> {
        if reads_next_row(self.table) { (0..self.width()).collect() } else { vec![] }
    }

    fn preprocessed_next_row_columns(&self) -> Vec<usize> {
        vec![]
    }

    /// Every table gets the same number of quotient pieces, also one whose constraints would need fewer.
    fn max_constraint_degree(&self) -> Option<usize> {
        Some(CONSTRAINT_DEGREE)
    }
}

impl<B: AirBuilder<F = F>> Air<B> for Constraints<'_> {
    fn eval(&self, builder: &mut B) {
        let main = builder.main();
        let forms: Vec<B::Expr> = self.forms.iter().map(|form| value(builder, &main, form)).collect();
        for (constraint, products) in self.table.constraints.iter().zip(&self.products) {
            let product = |factors: &Vec<usize>| factors.iter().map(|&it| forms[it].clone()).reduce(|a, b| a * b);
            let sum = products.iter().filter_map(product).reduce(|a, b| a + b).unwrap_or(B::Expr::ZERO);
            builder.assert_zero(match constraint.rows {
                Rows::All => sum,
                Rows::First => builder.is_first_row() * sum,
                Rows::Last => builder.is_last_row() * sum,
                Rows::AllButLast => builder.is_transition() * sum,
            });
        }
    }
}

/// The lookups of a table. They stand apart from its constraints, since the library reads them once and not each row.
struct Messages<'a>(&'a Table);

impl BaseAir<F> for Messages<'_> {
    fn width(&self) -> usize {
        self.0.columns.len()
    }

    fn preprocessed_width(&self) -> usize {
        self.0.fixed.len()
    }
}

impl<B: InteractionBuilder<F = F>> Air<B> for Messages<'_> {
    fn eval(&self, builder: &mut B) {
        let main = builder.main();
        for lookup in &self.0.lookups {
            let message: Vec<B::Expr> = lookup.message.iter().map(|form| value(builder, &main, form)).collect();
            let count = value(builder, &main, &lookup.count);
            // With these bounds the library refuses tables so high that the counts of a message could add up to p.
            let count = match lookup.side {
                Side::Put => Count::bounded(count, 1),
                Side::Take => Count::bounded(-count, TAKEN_MAX),
                Side::Offer => Count::provided(-count),
            };
            builder.push_interaction(lookup.bus, message, count);
        }
    }
}

/// Lookups of one bus share a column, `Shape::sharing` at most.
pub fn lookups(table: &Table, hidden: bool) -> Lookups<F> {
    let each = Lookups::from_air::<E, _>(&Messages(table));
    each.pack_same_bus_with_degree(Shape::sharing(hidden), |shared| shared.elements.len())
}
