//! The tables of the small machine, one file each: columns, rules, and how an honest prover fills a row.

mod access;
mod bits;
mod building;
mod bytes;
mod counting;
mod cpu;
mod hash;
mod memory;
mod orders;
mod products;
mod program;
mod sums;

use p3_field::PrimeCharacteristicRing;

use super::commitment::start_of;
use super::running::{Cell, Done, Record};
use super::statement::{Claim, Refusal};
use super::steps::{Plan, STOP, Unit};
use crate::poseidon::half_in;
use crate::rules::{F, HIDDEN_HEIGHT_MIN, Placed, Setup, Table, Trace};
use crate::writing::{Row, rows_of};

/// The tables in their order. Only a proof with secrets has the last.
const NAMES: [&str; 10] = ["cpu", "sums", "orders", "products", "bits", "access", "memory", "program", "bytes", "hash"];
const CPU: usize = 0;
const ACCESS: usize = 5;
const MEMORY: usize = 6;
const PROGRAM: usize = 7;
const BYTES: usize = 8;
const HASH: usize = 9;
/// Each unit, and the table in which it works.
const UNITS: [(Unit, usize); 6] = [
    (Unit::Sums, 1),
    (Unit::Orders, 2),
    (Unit::Products, 3),
    (Unit::Bits, 4),
    (Unit::Access, ACCESS),
    (Unit::Hash, HASH),
];

/// A table whose rows do work for the cpu, each by itself. A row of zeros keeps its rules.
trait Worker {
    fn fill(&self, row: &mut Row, modes: [i64; 4], done: &Done);
}

/// The columns of all tables.
struct Columns {
    cpu: cpu::Cpu,
    /// In the order of `UNITS`.
    workers: [Box<dyn Worker>; 5],
    memory: memory::Memory,
    steps: program::Steps,
    bytes: bytes::Bytes,
    hash: Option<hash::Hash>,
}

fn built(hidden: bool, memory_size: usize) -> (Columns, Vec<Table>) {
    let mut tables = NAMES.map(Table::named);
    let [cpu, sums, orders, products, bits, access, memory, program, bytes, hash] = &mut tables;
    let columns = Columns {
        cpu: cpu::Cpu::new(cpu),
        workers: [
            Box::new(sums::Sums::new(sums)),
            Box::new(orders::Orders::new(orders)),
            Box::new(products::Products::new(products)),
            Box::new(bits::Bits::new(bits)),
            Box::new(access::Access::new(access, memory_size)),
        ],
        memory: memory::Memory::new(memory),
        steps: program::Steps::new(program),
        bytes: bytes::Bytes::new(bytes),
        hash: hidden.then(|| hash::Hash::new(hash)),
    };
    (columns, tables.into_iter().take(HASH + usize::from(hidden)).collect())
}

pub fn tables(hidden: bool) -> Vec<Table> {
    built(hidden, 0).1
}

/// The height of each table in a class. That of `program` is the greatest: a short plan has a shorter table.
pub fn heights(rows: usize, hidden: bool) -> Vec<usize> {
    let (half, quarter, program) = (rows / 2, rows / 4, (4 * rows).min(1 << 18));
    let heights = [rows, half, half, quarter, quarter, quarter, half, program, bytes::HEIGHT, rows / 16];
    let least = if hidden { HIDDEN_HEIGHT_MIN } else { 1 };
    heights.into_iter().take(HASH + usize::from(hidden)).map(|height| height.max(least)).collect()
}

/// The steps for which `unit` works, each with its modes.
fn work_of<'a>(unit: Unit, plan: &'a Plan, record: &'a Record) -> impl Iterator<Item = ([i64; 4], &'a Done)> {
    record.done.iter().filter_map(move |done| {
        plan.steps[done.at].action.work().filter(|work| work.0 == unit).map(|(_, modes)| (modes, done))
    })
}

/// Whether the tables of a class have room for a plan and its run.
pub fn holds(rows: usize, plan: &Plan, record: &Record) -> bool {
    let mut needed = [0; NAMES.len()];
    (needed[CPU], needed[MEMORY], needed[PROGRAM]) = (record.done.len(), record.cells.len(), plan.steps.len());
    for (unit, table) in UNITS {
        needed[table] = work_of(unit, plan, record).count();
    }
    heights(rows, plan.secrets.is_some()).into_iter().zip(needed).all(|(height, needed)| needed <= height)
}

fn cycle_publics(plan: &Plan, claim: &Claim) -> Option<Vec<F>> {
    let rest = claim.outcome.path.map_or(Some(0), |path| plan.budget().checked_sub(path.cycles))?;
    Some([plan.budget(), claim.outcome.path.is_some().into(), rest].map(F::from_u64).to_vec())
}

pub fn setup(plan: &Plan, claim: &Claim) -> Result<Setup, Refusal> {
    let hidden = plan.secrets.is_some();
    let (columns, tables) = built(hidden, plan.memory);
    let mut heights = heights(claim.rows, hidden);
    heights[PROGRAM] = plan.steps.len().next_power_of_two().max(if hidden { HIDDEN_HEIGHT_MIN } else { 1 });
    let place = |(table, height): (Table, usize)| Placed {
        fixed: F::zero_vec(height * table.fixed.len()),
        table,
        height,
        publics: vec![],
    };
    let mut tables: Vec<Placed> = tables.into_iter().zip(heights.iter().copied()).map(place).collect();
    for (at, mut row) in rows_of(&mut tables[PROGRAM].fixed, heights[PROGRAM]).enumerate() {
        let at = if at < plan.steps.len() { at } else { STOP };
        columns.steps.fill_fixed(&mut row, at, &plan.steps[at]);
    }
    for (mut row, byte) in rows_of(&mut tables[BYTES].fixed, bytes::HEIGHT).zip(0..=u8::MAX) {
        columns.bytes.fill_fixed(&mut row, byte);
    }
    tables[CPU].publics = cycle_publics(plan, claim).ok_or(Refusal::Claim)?;
    tables[ACCESS].publics = vec![F::from_usize(plan.memory)];
    match (&plan.secrets, claim.commitment) {
        (Some(layout), Some(commitment)) => {
            tables[HASH].publics = [start_of(layout), half_in(&commitment).ok_or(Refusal::Claim)?].concat();
        }
        (None, None) => {}
        _ => return Err(Refusal::Claim),
    }
    Ok(Setup { tables, hidden })
}

pub fn traces(setup: &Setup, plan: &Plan, record: &Record) -> Vec<Trace> {
    let columns = built(setup.hidden, plan.memory).0;
    let height = |table: usize| setup.tables[table].height;
    let mut traces: Vec<Trace> =
        setup.tables.iter().map(|it| F::zero_vec(it.height * it.table.columns.len())).collect();
    for (mut row, done) in rows_of(&mut traces[CPU], height(CPU)).zip(&record.done) {
        columns.cpu.fill(&mut row, &plan.steps[done.at], done);
    }
    for (worker, (unit, table)) in columns.workers.iter().zip(UNITS) {
        for (mut row, (modes, done)) in rows_of(&mut traces[table], height(table)).zip(work_of(unit, plan, record)) {
            worker.fill(&mut row, modes, done);
        }
    }
    let mut cells = all_cells(record).peekable();
    for mut row in rows_of(&mut traces[MEMORY], height(MEMORY)) {
        let (address, cell) = cells.next().expect("they never end");
        columns.memory.fill(&mut row, address, cell, cells.peek().expect("they never end").0);
    }
    if let (Some(hash), Some(layout)) = (&columns.hash, &plan.secrets) {
        let (mut chain, mut work) = (start_of(layout), work_of(Unit::Hash, plan, record));
        for (index, mut row) in rows_of(&mut traces[HASH], height(HASH)).enumerate() {
            chain = hash.fill(&mut row, index, chain, work.next());
        }
    }
    counting::count_offers(setup, &mut traces);
    traces
}

/// The cells that were used, and then all that lie above them.
fn all_cells(record: &Record) -> impl Iterator<Item = (usize, Cell)> {
    let unused = record.cells.last_key_value().map_or(0, |(address, _)| address + 1)..;
    record.cells.iter().map(|(&address, &cell)| (address, cell)).chain(unused.map(|address| (address, Cell::default())))
}
