//! The steps that put data and arguments into the cells, which are all zero at first.

use super::writer::{T, Writer};
use crate::machine::commitment::{SALT_CELLS, cells_of};
use crate::machine::program::{Export, Program};
use crate::machine::statement::{Argument, Refusal, Value};
use crate::machine::steps::Operand::Constant;
use crate::machine::steps::{Action, Bitwise, WORDS};

/// A hidden argument, and its first cell.
type Hidden<'a> = (&'a String, &'a Argument, usize);
type Layout = Vec<(String, Argument)>;

/// Returns the hidden arguments in the order of their names, if there are any.
pub fn place(
    writer: &mut Writer,
    program: &Program,
    export: &Export,
    given: &[Argument],
) -> Result<Option<Layout>, Refusal> {
    if given.len() != export.parameters.len() {
        return Err(Refusal::Arguments);
    }
    bytes(writer, 0, &program.data);
    let (mut slot, mut address, mut hidden) = (0, program.reserved, vec![]);
    for (parameter, argument) in export.parameters.iter().zip(given) {
        match size_of(argument) {
            None if !parameter.takes_bytes => {
                match argument {
                    Argument::Public(Value::Int(value)) => _ = writer.set(slot, Constant(*value)),
                    _ => hidden.push((&parameter.name, argument, slot)),
                }
                slot += 1;
            }
            Some(size) if parameter.takes_bytes && address.saturating_add(size) <= program.max_memory => {
                writer.require_room(size / 8)?;
                writer.set(slot, Constant(address as i64)).set(slot + 1, Constant(size as i64));
                match argument {
                    Argument::Public(Value::Bytes(value)) => bytes(writer, address, value),
                    _ => hidden.push((&parameter.name, argument, WORDS + address / 8)),
                }
                (slot, address) = (slot + 2, address + size.next_multiple_of(8));
            }
            _ => return Err(Refusal::Arguments),
        }
    }
    if hidden.is_empty() { Ok(None) } else { secrets(writer, hidden).map(Some) }
}

/// None for an int.
fn size_of(argument: &Argument) -> Option<usize> {
    match argument {
        Argument::Public(Value::Bytes(value)) => Some(value.len()),
        Argument::HiddenBytes(size) => Some(*size),
        Argument::Public(Value::Int(_)) | Argument::HiddenInt => None,
    }
}

fn bytes(writer: &mut Writer, address: usize, value: &[u8]) {
    for (place, cell) in cells_of(value).enumerate().filter(|&(_, cell)| cell != 0) {
        writer.set(WORDS + address / 8 + place, Constant(cell));
    }
}

fn secrets(writer: &mut Writer, mut hidden: Vec<Hidden>) -> Result<Layout, Refusal> {
    hidden.sort_by_key(|&(name, ..)| name);
    let size = |argument| size_of(argument).unwrap_or(8);
    let mut slots: Vec<usize> = (T..T + SALT_CELLS).collect();
    for &(_, argument, first) in &hidden {
        slots.extend(first..first + size(argument).div_ceil(8));
        writer.require_room(slots.len())?;
    }
    for (index, &slot) in slots.iter().enumerate() {
        writer.step(Action::Secret { index, is_last: index + 1 == slots.len() }, slot, Constant(0));
    }
    // Memory behind an argument is zero, whatever the prover has committed to.
    for &(_, argument, first) in hidden.iter().filter(|&&(_, argument, _)| size(argument) % 8 != 0) {
        let mask = (1 << (8 * (size(argument) % 8))) - 1;
        writer.step(Action::Bits(Bitwise::And), first + size(argument) / 8, Constant(mask));
    }
    Ok(hidden.into_iter().map(|(name, argument, _)| (name.clone(), argument.clone())).collect())
}
