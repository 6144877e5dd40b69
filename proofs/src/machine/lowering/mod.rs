//! Turns a call into steps. The loader knows the height of the stack at each instruction, so every operand has a fixed
//! slot in its frame. Verifier and prover both do this, and the steps are the fixed columns of the table `program`.

mod arguments;
mod claims;
mod instructions;
mod stack;
mod writer;

use std::collections::BTreeSet;

pub use claims::bind;
use instructions::{DEPTH, Frame, ROOM};
use writer::{LINK, Label, POWER, T, Writer};

use super::code::Op;
use super::program::Program;
use super::statement::{Call, Refusal};
use super::steps::Operand::{Constant, Slot};
use super::steps::{Plan, START, STOP};

const ACTIVE_FUNCTIONS_MAX: i64 = 64;

/// With `fuses`, a block has as many instructions as the jumps allow. Otherwise each instruction is one.
pub fn lower(program: &Program, call: &Call, fuses: bool) -> Result<Plan, Refusal> {
    let export = program.exports.iter().find(|export| export.name == call.function).ok_or(Refusal::Function)?;
    let called = called_from(program, export.function)?;
    let mut writer = Writer::default();
    shared_steps(&mut writer);
    let secrets = arguments::place(&mut writer, program, export, &call.arguments)?;
    // The first function has steps of its own, since its RET ends the run.
    let first = Frame { program, index: export.function, is_first: true, fuses };
    let function = &program.functions[export.function];
    let free_cells = (program.max_cells - function.locals - function.stack) as i64;
    writer.set(function.locals + DEPTH, Constant(i64::MAX - (ACTIVE_FUNCTIONS_MAX - 1)));
    writer.set(function.locals + ROOM, Constant(i64::MAX - free_cells));
    first.lower(&mut writer)?;
    for index in called {
        let function = &program.functions[index];
        writer.mark(Label::Function(index));
        for slot in function.parameters..function.locals {
            writer.set(slot, Constant(0));
        }
        Frame { program, index, is_first: false, fuses }.lower(&mut writer)?;
    }
    let cycles_max = call.cycles_max.min(program.max_cycles);
    Ok(Plan { steps: writer.finished(), cycles_max, memory: program.max_memory, secrets })
}

/// All steps before `START`.
fn shared_steps(writer: &mut Writer) {
    writer.nothing().then_step(STOP);
    for exponent in 0..64 {
        writer.set(POWER, Constant(1 << exponent)).then_step(START - 1);
    }
    writer.set(T, Slot(LINK)).then_indirect(0);
}

/// The functions that a run can call. It refuses if an instruction of them, or of the first, has no proof.
fn called_from(program: &Program, first: usize) -> Result<BTreeSet<usize>, Refusal> {
    let (mut called, mut waiting) = (BTreeSet::new(), vec![first]);
    while let Some(index) = waiting.pop() {
        for instruction in &program.code[index] {
            match instruction.op {
                Op::Unprovable => return Err(Refusal::Opcode { pc: instruction.pc as u16 }),
                Op::Call(callee) if called.insert(callee) => waiting.push(callee),
                _ => {}
            }
        }
    }
    Ok(called)
}
