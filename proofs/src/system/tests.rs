//! The system on two small tables: `squares` counts from 0 and looks each square up in `known`.

use p3_commit::Mmcs;
use p3_field::{PrimeCharacteristicRing, PrimeField32};
use p3_matrix::Dimensions;

use super::lab::{self, Without};
use super::trees::{Kept, Salts, Trees};
use super::*;
use crate::rules::{Constraint, Linear, Lookup, Placed, Poly, Rows, Side, Table, Var};

const CONTEXT: [u8; 32] = [7; 32];
const SEED: [u8; 32] = [9; 32];

fn lookup(name: &str, side: Side, count: Poly, message: [Var; 2]) -> Lookup {
    Lookup { name: name.into(), bus: "squares", side, count: count.linear(), message: message.map(Linear::of).into() }
}

fn example(height: usize, hidden: bool) -> (Setup, Vec<Trace>) {
    let (x, square, free) = (Var::Cell(0), Var::Cell(1), Var::Cell(2));
    let zero = |name: &str, rows, zero| Constraint { name: name.into(), rows, zero };
    let squares = Table {
        name: "squares",
        columns: vec!["x".into(), "square".into(), "bit".into()],
        publics: vec!["end".into()],
        constraints: vec![
            zero("start", Rows::First, x.into()),
            zero("step", Rows::AllButLast, Var::Next(0) - x - 1),
            zero("end", Rows::Last, x - Var::Public(0)),
            zero("bit", Rows::All, free * (1 - free) * (2 * free + 5)),
        ],
        lookups: ["a", "b", "c", "d"].map(|name| lookup(name, Side::Put, 1.into(), [x, square])).into(),
        ..Table::default()
    };
    let known = Table {
        name: "known",
        columns: vec!["asked".into()],
        fixed: vec!["x".into(), "square".into()],
        lookups: vec![lookup("all", Side::Offer, Var::Cell(0).into(), [Var::Fixed(0), Var::Fixed(1)])],
        ..Table::default()
    };
    let fixed = (0..4 * height).flat_map(|x| [x, x * x]).map(F::from_usize).collect();
    let tables = vec![
        Placed { table: squares, height, fixed: vec![], publics: vec![F::from_usize(height - 1)] },
        Placed { table: known, height: 4 * height, fixed, publics: vec![] },
    ];
    let cells = (0..height).flat_map(|x| [x, x * x, x % 2]).map(F::from_usize).collect();
    let asked = (0..4 * height).map(|x| F::from_usize(if x < height { 4 } else { 0 })).collect();
    (Setup { tables, hidden }, vec![cells, asked])
}

fn proved(height: usize, hidden: bool) -> (Setup, Vec<u8>) {
    let (setup, traces) = example(height, hidden);
    let proof = prove(&setup, traces, &CONTEXT, &SEED).unwrap();
    (setup, proof)
}

#[test]
fn true_tables_are_proved_in_the_size_that_the_setup_says() {
    for (height, hidden) in [(2, false), (16, false), (1024, false), (256, true), (1024, true)] {
        let (setup, proof) = proved(height, hidden);
        assert_eq!(verify(&setup, &CONTEXT, &proof), Ok(()));
        assert_eq!(proof_size(&setup), Ok(proof.len()));
        assert!(height < 256 || soundness_bits(&setup) >= 100.0, "{}", soundness_bits(&setup));
    }
}

#[test]
fn a_proof_holds_for_its_own_context_publics_and_fixed_columns_only() {
    for hidden in [false, true] {
        let (setup, proof) = proved(256, hidden);
        assert!(verify(&setup, &[8; 32], &proof).is_err());
        let changes: [fn(&mut Setup); 4] = [
            |setup| setup.tables[0].publics[0] += F::ONE,
            |setup| setup.tables[1].fixed[2047] += F::ONE,
            |setup| setup.tables[0].height *= 2,
            |setup| setup.hidden ^= true,
        ];
        for change in changes {
            let mut other = setup.clone();
            change(&mut other);
            assert!(verify(&other, &CONTEXT, &proof).is_err());
        }
    }
}

#[test]
fn changed_bytes_are_refused() {
    for (height, hidden) in [(64, false), (256, true)] {
        let (setup, proof) = proved(height, hidden);
        for place in (0..400).step_by(3).chain((400..proof.len()).step_by(997)).chain([proof.len() - 1]) {
            let mut changed = proof.clone();
            changed[place] ^= 1 << (place % 8);
            assert!(verify(&setup, &CONTEXT, &changed).is_err(), "byte {place}");
        }
        for other in [&proof[..proof.len() - 1], &[&proof[..], &[0]].concat(), &[], &vec![0; proof.len()]] {
            assert!(verify(&setup, &CONTEXT, other).is_err());
        }
    }
}

/// FRI would refuse such a row too, so only the tree by itself shows that it is compared.
#[test]
fn a_row_of_the_fixed_columns_must_be_the_verifiers_own() {
    let trees = Trees::new(false, Salts::None, Some(Kept::default()));
    let (root, _) = trees.clone().for_fixed().commit_vec((0..8).map(F::from_u8).collect());
    let opens = |root, cell| {
        let (sizes, rows) = ([Dimensions { width: 1, height: 8 }], [vec![vec![F::from_u8(cell)]]]);
        trees.verify_multi_batch(root, &sizes, &[5], &rows, &vec![]).is_ok()
    };
    assert!(opens(&root, 5) && !opens(&root, 4) && !opens(&[0; 32], 5));
}

#[test]
fn an_element_has_one_encoding() {
    let (setup, mut proof) = proved(16, false);
    let sum = u32::from_le_bytes(proof[64..68].try_into().unwrap());
    proof[64..68].copy_from_slice(&(sum + F::ORDER_U32).to_le_bytes());
    assert!(verify(&setup, &CONTEXT, &proof).unwrap_err().contains("not below p"));
}

#[test]
fn a_false_trace_passes_only_without_the_rule_that_it_breaks() {
    for hidden in [false, true] {
        let (setup, mut traces) = example(256, hidden);
        traces[0][5] = F::TWO;
        for (without, passes) in [("squares/bit", true), ("squares/step", false)] {
            let without = Without::Rule(without.into());
            let proof = lab::prove(&setup, traces.clone(), &CONTEXT, &SEED, &without).unwrap();
            assert_eq!(lab::verify(&setup, &CONTEXT, &proof, &without).is_ok(), passes);
            assert!(verify(&setup, &CONTEXT, &proof).is_err());
        }
        assert!(verify(&setup, &CONTEXT, &prove(&setup, traces, &CONTEXT, &SEED).unwrap()).is_err());
    }
}

#[test]
fn a_message_that_nobody_offers_is_refused() {
    for hidden in [false, true] {
        let (setup, mut traces) = example(256, hidden);
        traces[0][4] = F::TWO;
        assert!(verify(&setup, &CONTEXT, &prove(&setup, traces, &CONTEXT, &SEED).unwrap()).is_err());
    }
}

#[test]
fn equal_messages_on_two_buses_do_not_cancel() {
    let (mut setup, traces) = example(16, false);
    setup.tables[1].table.lookups[0].bus = "other";
    assert!(verify(&setup, &CONTEXT, &prove(&setup, traces, &CONTEXT, &SEED).unwrap()).is_err());
}

#[test]
fn faulty_setups_are_refused_by_name() {
    type Change = fn(&mut Setup);
    let faults: [(Change, &str); 6] = [
        (|setup| setup.hidden = true, "from 256"),
        (|setup| setup.tables[0].height = 24, "power of two"),
        (|setup| setup.tables[0].table.constraints[3].rows = Rows::Last, "squares/bit has too many factors"),
        (|setup| setup.tables[0].table.lookups[0].count = Linear::of(Var::Next(0)), "squares/a needs"),
        (|setup| setup.tables[0].table.lookups[0].message.truncate(1), "differ in length"),
        (
            |setup| {
                let take = Lookup { side: Side::Take, ..setup.tables[0].table.lookups[0].clone() };
                (setup.tables[0].height, setup.tables[0].table.lookups) = (1 << 21, vec![take; 102]);
            },
            "add up to p",
        ),
    ];
    for (fault, words) in faults {
        let mut setup = example(16, false).0;
        fault(&mut setup);
        assert!(verify(&setup, &CONTEXT, &[]).unwrap_err().contains(words), "{words}");
        assert_eq!(soundness_bits(&setup), 0.0);
    }
}

#[test]
fn each_cure_can_be_taken_out_and_then_only_the_lab_accepts() {
    let (setup, traces) = example(256, true);
    for without in [Without::LeastHeight, Without::Masks, Without::PublicSalts(SEED)] {
        let proof = lab::prove(&setup, traces.clone(), &CONTEXT, &SEED, &without).unwrap();
        assert_eq!(lab::verify(&setup, &CONTEXT, &proof, &without), Ok(()));
        assert!(verify(&setup, &CONTEXT, &proof).is_err());
    }
}

#[test]
fn tables_are_printed_line_by_line() {
    let tables: Vec<Table> = example(2, false).0.tables.into_iter().map(|placed| placed.table).collect();
    let text = print_tables(&tables);
    for line in ["zero step step: (-x+x'-1)", "zero last end: (x-$end)", "zero all bit: (bit)(-bit+1)(2*bit+5)"] {
        assert!(text.lines().any(|it| it == line), "{line} in {text}");
    }
    assert!(text.ends_with("\n\ntable known\ncolumns asked\nfixed x square\noffer squares all: asked #x #square\n"));
}
