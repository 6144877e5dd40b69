//! Rules as data: what the cells of a table must satisfy. Prover, verifier and the printed page all read these values.

use std::iter::Sum;
use std::ops::{Add, Mul, Sub};

use p3_field::PrimeCharacteristicRing;
pub use p3_koala_bear::KoalaBear as F;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Var {
    /// A column that the prover fills.
    Cell(usize),
    /// The same in the next row.
    Next(usize),
    /// A column that the verifier fills itself.
    Fixed(usize),
    Public(usize),
}

/// A constant plus multiples of variables. Terms are in the order of their variables, and none is zero.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Linear {
    pub constant: F,
    pub terms: Vec<(Var, F)>,
}

/// A sum of products. No product has more than three factors.
#[derive(Clone, Debug, Default)]
pub struct Poly(pub Vec<Vec<Linear>>);

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Rows {
    All,
    First,
    Last,
    AllButLast,
}

#[derive(Clone, Debug)]
pub struct Constraint {
    pub name: String,
    pub rows: Rows,
    pub zero: Poly,
}

/// On each bus, every message is put as often as it is taken or offered.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Side {
    /// Adds `count`, which the rules keep between 0 and 1.
    Put,
    /// Subtracts `count`, which the rules keep between 0 and `TAKEN_MAX`.
    Take,
    /// Subtracts `count`, which is a free column: the message is true, however often it is asked for.
    Offer,
}

pub const TAKEN_MAX: u32 = 10;

/// Every row says one message on a bus. All messages of a bus have one length. They use no next row and no public value.
#[derive(Clone, Debug)]
pub struct Lookup {
    pub name: String,
    pub bus: &'static str,
    pub side: Side,
    pub count: Linear,
    pub message: Vec<Linear>,
}

/// Constraints and lookups are the rules of a table. No two of them have the same name.
#[derive(Clone, Debug, Default)]
pub struct Table {
    pub name: &'static str,
    pub columns: Vec<String>,
    pub fixed: Vec<String>,
    pub publics: Vec<String>,
    pub constraints: Vec<Constraint>,
    pub lookups: Vec<Lookup>,
}

/// A table with all that the verifier knows of it. `height` is a power of two; `fixed` goes row by row.
#[derive(Clone, Debug)]
pub struct Placed {
    pub table: Table,
    pub height: usize,
    pub fixed: Vec<F>,
    pub publics: Vec<F>,
}

/// What is to be proved: there are cells for these tables that keep all rules.
#[derive(Clone, Debug)]
pub struct Setup {
    pub tables: Vec<Placed>,
    /// Whether the proof must tell nothing about the cells.
    pub hidden: bool,
}

/// The cells of one table, row by row.
pub type Trace = Vec<F>;

/// The least height of a table with secrets. A proof opens some values of each column, and they must not determine it.
pub const HIDDEN_HEIGHT_MIN: usize = 256;

impl Linear {
    pub fn of(var: Var) -> Self {
        Self { constant: F::ZERO, terms: vec![(var, F::ONE)] }
    }

    pub fn scaled(&self, by: F) -> Self {
        let terms = self.terms.iter().map(|&(var, factor)| (var, factor * by));
        Self { constant: self.constant * by, terms: terms.filter(|term| term.1 != F::ZERO).collect() }
    }

    /// The same form over the next row.
    pub fn next(&self) -> Self {
        let moved = |var| if let Var::Cell(column) = var { Var::Next(column) } else { var };
        Self { constant: self.constant, terms: self.terms.iter().map(|&(var, factor)| (moved(var), factor)).collect() }
    }

    pub fn value(&self, of: impl Fn(Var) -> F) -> F {
        self.terms.iter().fold(self.constant, |sum, &(var, factor)| sum + of(var) * factor)
    }

    fn plus(mut self, other: &Self) -> Self {
        self.constant += other.constant;
        for &(var, factor) in &other.terms {
            match self.terms.binary_search_by_key(&var, |term| term.0) {
                Ok(place) => self.terms[place].1 += factor,
                Err(place) => self.terms.insert(place, (var, factor)),
            }
        }
        self.terms.retain(|term| term.1 != F::ZERO);
        self
    }
}

impl Poly {
    /// The linear form that this is. Rules are written by hand, so anything else is a mistake in them.
    pub fn linear(&self) -> Linear {
        match &self.0[..] {
            [] => Linear::default(),
            [product] if product.len() == 1 => product[0].clone(),
            _ => panic!("a linear form was expected"),
        }
    }

    pub fn next(&self) -> Self {
        self.linear().next().into()
    }

    fn constant(&self) -> Option<F> {
        match &self.0[..] {
            [] => Some(F::ZERO),
            [product] if product.len() == 1 && product[0].terms.is_empty() => Some(product[0].constant),
            _ => None,
        }
    }

    fn scaled(mut self, by: F) -> Self {
        for product in &mut self.0 {
            product[0] = product[0].scaled(by);
        }
        if by == F::ZERO { Self::default() } else { self }
    }
}

impl From<Linear> for Poly {
    fn from(form: Linear) -> Self {
        Self(if form == Linear::default() { vec![] } else { vec![vec![form]] })
    }
}

impl From<F> for Poly {
    fn from(constant: F) -> Self {
        Linear { constant, terms: vec![] }.into()
    }
}

impl From<i64> for Poly {
    fn from(constant: i64) -> Self {
        F::from_i64(constant).into()
    }
}

impl From<Var> for Poly {
    fn from(var: Var) -> Self {
        Linear::of(var).into()
    }
}

impl<T: Into<Poly>> Add<T> for Poly {
    type Output = Poly;

    /// All that is linear becomes one form, which stands first.
    fn add(self, other: T) -> Poly {
        let (forms, products): (Vec<_>, _) = self.0.into_iter().chain(other.into().0).partition(|it| it.len() == 1);
        let mut sum = Poly::from(forms.iter().fold(Linear::default(), |sum, form| sum.plus(&form[0])));
        sum.0.extend(products);
        sum
    }
}

impl<T: Into<Poly>> Sub<T> for Poly {
    type Output = Poly;

    fn sub(self, other: T) -> Poly {
        self + other.into().scaled(F::NEG_ONE)
    }
}

impl<T: Into<Poly>> Mul<T> for Poly {
    type Output = Poly;

    fn mul(self, other: T) -> Poly {
        let other = other.into();
        match (self.constant(), other.constant()) {
            (_, Some(by)) => self.scaled(by),
            (Some(by), _) => other.scaled(by),
            _ => Poly(self.0.iter().flat_map(|left| other.0.iter().map(|right| [&left[..], right].concat())).collect()),
        }
    }
}

impl Sum for Poly {
    fn sum<I: Iterator<Item = Poly>>(parts: I) -> Poly {
        parts.fold(Poly::default(), Add::add)
    }
}

/// A variable stands for itself in arithmetic, on either side of a number.
macro_rules! arithmetic {
    ($($operator:ident $method:ident),*) => {$(
        impl<T: Into<Poly>> $operator<T> for Var {
            type Output = Poly;

            fn $method(self, other: T) -> Poly {
                Poly::from(self).$method(other)
            }
        }

        impl $operator<Var> for i64 {
            type Output = Poly;

            fn $method(self, other: Var) -> Poly {
                Poly::from(self).$method(other)
            }
        }

        impl $operator<Poly> for i64 {
            type Output = Poly;

            fn $method(self, other: Poly) -> Poly {
                Poly::from(self).$method(other)
            }
        }
    )*};
}

arithmetic!(Add add, Sub sub, Mul mul);
