//! Tables as text, for readers and for other verifiers. docs/spec/stark-proofs.md defines the format.

use p3_field::PrimeField32;

use crate::rules::{F, Linear, Poly, Rows, Side, Table, Var};

pub fn print_tables(tables: &[Table]) -> String {
    tables.iter().map(|table| lines(table).join("\n") + "\n").collect::<Vec<_>>().join("\n")
}

fn lines(table: &Table) -> Vec<String> {
    let mut lines = vec![format!("table {}", table.name)];
    for (word, names) in [("columns", &table.columns), ("fixed", &table.fixed), ("publics", &table.publics)] {
        lines.extend((!names.is_empty()).then(|| format!("{word} {}", names.join(" "))));
    }
    for constraint in &table.constraints {
        let rows = match constraint.rows {
            Rows::All => "all",
            Rows::First => "first",
            Rows::Last => "last",
            Rows::AllButLast => "step",
        };
        lines.push(format!("zero {rows} {}: {}", constraint.name, poly(table, &constraint.zero)));
    }
    for lookup in &table.lookups {
        let side = match lookup.side {
            Side::Put => "put",
            Side::Take => "take",
            Side::Offer => "offer",
        };
        let forms: Vec<_> = [&lookup.count].into_iter().chain(&lookup.message).map(|it| form(table, it)).collect();
        lines.push(format!("{side} {} {}: {}", lookup.bus, lookup.name, forms.join(" ")));
    }
    lines
}

fn poly(table: &Table, poly: &Poly) -> String {
    let product = |factors: &Vec<Linear>| factors.iter().map(|it| format!("({})", form(table, it))).collect();
    let products: Vec<String> = poly.0.iter().map(product).collect();
    if products.is_empty() { "(0)".into() } else { products.join(" ") }
}

fn form(table: &Table, form: &Linear) -> String {
    let mut text = String::new();
    for &(var, factor) in &form.terms {
        let name = match var {
            Var::Cell(column) => table.columns[column].clone(),
            Var::Next(column) => format!("{}'", table.columns[column]),
            Var::Fixed(column) => format!("#{}", table.fixed[column]),
            Var::Public(place) => format!("${}", table.publics[place]),
        };
        text += &match signed(factor) {
            1 => format!("+{name}"),
            -1 => format!("-{name}"),
            factor => format!("{factor:+}*{name}"),
        };
    }
    if text.is_empty() || signed(form.constant) != 0 {
        text += &format!("{:+}", signed(form.constant));
    }
    text.trim_start_matches('+').into()
}

/// The number nearest to 0 that stands for this element.
fn signed(value: F) -> i64 {
    let (value, p) = (i64::from(value.as_canonical_u32()), i64::from(F::ORDER_U32));
    if 2 * value > p { value - p } else { value }
}
