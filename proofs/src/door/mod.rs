//! The one way in: the bytes of a request give the bytes of an answer. Randomness comes with the request.
//!
//! | request                                           | answer, after `ok`                                  |
//! |---------------------------------------------------|-----------------------------------------------------|
//! | `about`                                           | the digest of the sources                           |
//! | `soundness`                                       | cells: rows, hidden and proven bits of each class   |
//! | `tables`                                          | the text of docs/spec/stark-tables.txt              |
//! | `commit` secrets                                  | the commitment                                      |
//! | `run` program call secrets                        | trap, code, results, path, steps, least class or 0  |
//! | `prove` program call claim context secrets seed   | the proof                                           |
//! | `verify` program call claim context proof         | nothing                                             |
//! | `note` ...                                        | see `notes.rs`                                      |

#[cfg(target_arch = "wasm32")]
mod exports;
mod fields;
mod lab;
mod notes;

use p3_field::PrimeCharacteristicRing;

use crate::machine::{self, CLASSES, Call, Claim, Program};
use crate::rules::{F, Placed, Setup, Table, Trace};
use crate::system;
use fields::{Fields, No, cells, joined, unreadable};

/// `scripts/proofs.py` sets it. A file that Cargo alone has built is the twin of no other.
const SOURCES: Option<&str> = option_env!("QUORATE_SOURCES");

type Answer = Result<Vec<Vec<u8>>, No>;

pub fn answer(request: &[u8]) -> Vec<u8> {
    let mut fields = Fields(request);
    match serve(&mut fields).and_then(|answer| fields.end().map(|()| answer)) {
        Ok(mut answer) => {
            answer.insert(0, b"ok".into());
            joined(&answer)
        }
        Err(No(name, detail)) => joined(&[name.into(), detail.into()]),
    }
}

fn serve(fields: &mut Fields) -> Answer {
    match fields.text()? {
        "about" => Ok(vec![SOURCES.unwrap_or("unknown").into()]),
        "soundness" => Ok(vec![cells(&soundness())]),
        "tables" => Ok(vec![tables().into()]),
        "commit" => Ok(vec![machine::commit(&fields.secrets()?).into()]),
        "run" => run(fields),
        "prove" => prove(fields),
        "verify" => verify(fields),
        "note" => notes::serve(fields),
        "lab" => lab::serve(fields),
        _ => Err(unreadable("verb")),
    }
}

fn statement(fields: &mut Fields) -> Result<(Program, Call, Claim), No> {
    Ok((Program::load(fields.bytes()?)?, fields.call()?, fields.claim()?))
}

fn setup(fields: &mut Fields) -> Result<Setup, No> {
    let (program, call, claim) = statement(fields)?;
    Ok(machine::setup(&program, &call, &claim)?)
}

fn traces(fields: &mut Fields) -> Result<Vec<Trace>, No> {
    let (program, call, claim) = statement(fields)?;
    Ok(machine::trace(&program, &call, &claim, &fields.secrets()?)?.1)
}

fn refuted(why: String) -> No {
    No("proof", why)
}

fn run(fields: &mut Fields) -> Answer {
    let run = machine::run(&Program::load(fields.bytes()?)?, &fields.call()?, &fields.secrets()?)?;
    let outcome = run.outcome;
    let path = outcome.path.map_or(vec![], |path| vec![path.pc.into(), path.cycles as i64]);
    let (steps, rows) = (run.steps as i64, run.rows.unwrap_or(0) as i64);
    Ok([&[outcome.trap.into()][..], &[outcome.code], &outcome.results, &path, &[steps], &[rows]].map(cells).into())
}

fn prove(fields: &mut Fields) -> Answer {
    let ((program, call, claim), context) = (statement(fields)?, fields.array()?);
    let (setup, traces) = machine::trace(&program, &call, &claim, &fields.secrets()?)?;
    Ok(vec![system::prove(&setup, traces, &context, &fields.array()?).map_err(refuted)?])
}

fn verify(fields: &mut Fields) -> Answer {
    system::verify(&setup(fields)?, &fields.array()?, fields.bytes()?).map_err(refuted)?;
    Ok(vec![])
}

fn tables() -> String {
    let part = |title, hidden| format!("proof {title}\n\n{}", system::print_tables(&machine::tables(hidden)));
    [part("plain", false), part("hidden", true)].join("\n")
}

/// Soundness falls as tables grow, and `heights` gives the greatest of a class.
fn soundness() -> Vec<i64> {
    let placed = |(table, height): (Table, usize)| {
        let (fixed, publics) = (F::zero_vec(height * table.fixed.len()), F::zero_vec(table.publics.len()));
        Placed { table, height, fixed, publics }
    };
    let row = |(rows, hidden): (usize, bool)| {
        let tables = machine::tables(hidden).into_iter().zip(machine::heights(rows, hidden)).map(placed).collect();
        [rows as i64, hidden.into(), system::soundness_bits(&Setup { tables, hidden }) as i64]
    };
    let classes = [false, true].into_iter().flat_map(|hidden| CLASSES.map(|rows| (rows, hidden)));
    classes.flat_map(row).collect()
}
