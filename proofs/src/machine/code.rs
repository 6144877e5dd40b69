//! The instructions of one function, verified as in section 4 of docs/spec/bytecode.md.

use std::collections::BTreeMap;

use super::program::{Function, Reader, require};
use super::steps::{Bitwise, Order};

#[derive(Clone, Copy)]
pub enum Op {
    Push(i64),
    Pop,
    Dup,
    Swap,
    Over,
    Rot,
    Add,
    Sub,
    Mul,
    Div,
    Mod,
    Neg,
    Abs,
    Min,
    Max,
    Bits(Bitwise),
    Not,
    Shl,
    Shr,
    Compare(Order),
    Jump(usize),
    /// Jumps if the top cell stands in this order to zero.
    Branch(Order, usize),
    Call(usize),
    Ret,
    Halt,
    Abort,
    MemorySize,
    LoadLocal(usize),
    StoreLocal(usize),
    /// With its width in bytes.
    Load(usize),
    Store(usize),
    /// It needs state, cryptography or the network.
    Unprovable,
}

impl Op {
    pub fn target(self) -> Option<usize> {
        if let Self::Jump(target) | Self::Branch(_, target) = self { Some(target) } else { None }
    }

    /// Whether a run without a trap may go on elsewhere than at the next instruction. A called function may halt.
    pub fn may_leave(self) -> bool {
        matches!(self, Self::Jump(_) | Self::Branch(..) | Self::Call(_) | Self::Ret | Self::Halt | Self::Abort)
    }
}

/// `height` is that of the operand stack before the instruction.
pub struct Instruction {
    pub pc: usize,
    pub op: Op,
    pub cost: u32,
    pub height: usize,
}

/// An instruction, its cycles, and how many cells it takes and leaves.
type Decoded = (Op, u32, usize, usize);

fn signed_leb128(reader: &mut Reader) -> Option<i64> {
    let (mut value, mut before) = (0i128, 0);
    for place in 0..10 {
        let byte = reader.number(1)?;
        value |= ((byte & 0x7f) as i128) << (7 * place);
        if byte & 0x80 == 0 {
            let only_repeats_the_sign = byte == if before & 0x40 == 0 { 0 } else { 0x7f };
            require(place == 0 || !only_repeats_the_sign)?;
            return (value - (((byte & 0x40) as i128) << (7 * place + 1))).try_into().ok();
        }
        before = byte;
    }
    None
}

fn load_or_store(stores: bool, mode: usize, locals: usize) -> Option<Decoded> {
    Some(match (mode, stores) {
        (0..=3, false) => (Op::Load(1 << mode), 3, 1, 1),
        (0..=3, true) => (Op::Store(1 << mode), 3, 2, 0),
        (8, _) => (Op::Unprovable, 3, 4, usize::from(!stores)),
        _ if !(0x40..0x40 + locals).contains(&mode) => return None,
        (_, false) => (Op::LoadLocal(mode - 0x40), 3, 0, 1),
        (_, true) => (Op::StoreLocal(mode - 0x40), 3, 1, 0),
    })
}

fn decode(reader: &mut Reader, functions: &[Function], own: &Function) -> Option<Decoded> {
    const ORDERS: [Order; 6] = [Order::EQ, Order::NEQ, Order::LT, Order::GT, Order::LTE, Order::GTE];
    const BITWISE: [Bitwise; 3] = [Bitwise::And, Bitwise::Or, Bitwise::Xor];
    let unprovable = |takes, leaves| (Op::Unprovable, 0, takes, leaves);
    Some(match reader.number(1)? {
        0x01 => (Op::Push(signed_leb128(reader)?), 1, 0, 1),
        0x02 => (Op::Pop, 1, 1, 0),
        0x03 => (Op::Dup, 1, 1, 2),
        0x04 => (Op::Swap, 1, 2, 2),
        0x05 => (Op::Over, 1, 2, 3),
        0x06 => (Op::Rot, 1, 3, 3),
        0x10 => (Op::Add, 1, 2, 1),
        0x11 => (Op::Sub, 1, 2, 1),
        0x12 => (Op::Mul, 2, 2, 1),
        0x13 => (Op::Div, 3, 2, 1),
        0x14 => (Op::Mod, 3, 2, 1),
        0x15 => (Op::Neg, 1, 1, 1),
        0x16 => (Op::Abs, 1, 1, 1),
        0x17 => (Op::Min, 1, 2, 1),
        0x18 => (Op::Max, 1, 2, 1),
        byte @ 0x20..=0x22 => (Op::Bits(BITWISE[byte - 0x20]), 1, 2, 1),
        0x23 => (Op::Not, 1, 1, 1),
        0x24 => (Op::Shl, 1, 2, 1),
        0x25 => (Op::Shr, 1, 2, 1),
        byte @ 0x30..=0x35 => (Op::Compare(ORDERS[byte - 0x30]), 1, 2, 1),
        0x40 => (Op::Jump(reader.number(2)?), 2, 0, 0),
        0x41 => (Op::Branch(Order::EQ, reader.number(2)?), 2, 1, 0),
        0x42 => (Op::Branch(Order::NEQ, reader.number(2)?), 2, 1, 0),
        0x43 => {
            let index = reader.number(1)?;
            (Op::Call(index), 5, functions.get(index)?.parameters, functions[index].results)
        }
        0x44 => (Op::Ret, 3, own.results, 0),
        0x45 => (Op::Halt, 2, 0, 0),
        0x46 => (Op::Abort, 2, 1, 0),
        0x50 => unprovable(3, 0),
        0x51 => unprovable(4, 1),
        0x52 => unprovable(5, 1),
        0x60 => unprovable(1, 1),
        0x61 | 0x62 => unprovable(1, 0),
        0x63 => unprovable(0, 1),
        0x64 => unprovable(2, 1),
        0x65 | 0x69 => unprovable(2, 0),
        byte @ (0x66 | 0x67) => load_or_store(byte == 0x67, reader.number(1)?, own.locals)?,
        0x68 => (Op::MemorySize, 2, 0, 1),
        _ => return None,
    })
}

/// The instructions of function `index`, if no run can leave it or misuse its stack.
pub fn verified(functions: &[Function], index: usize, code: &[u8]) -> Option<Vec<Instruction>> {
    let own = &functions[index];
    let end = functions.get(index + 1).map_or(code.len(), |next| next.start);
    let mut reader = Reader(code.get(own.start..end)?);
    let mut heights = BTreeMap::from([(own.start, 0)]);
    let (mut instructions, mut highest) = (vec![], 0);
    while !reader.0.is_empty() {
        let pc = end - reader.0.len();
        let (op, cost, takes, leaves) = decode(&mut reader, functions, own)?;
        let height: usize = *heights.get(&pc)?;
        require(!matches!(op, Op::Ret) || height == takes)?;
        let after = height.checked_sub(takes)? + leaves;
        highest = highest.max(after);
        let goes_on = !matches!(op, Op::Jump(_) | Op::Ret | Op::Halt | Op::Abort);
        for reached in op.target().into_iter().chain(goes_on.then_some(end - reader.0.len())) {
            require(*heights.entry(reached).or_insert(after) == after)?;
        }
        instructions.push(Instruction { pc, op, cost, height });
    }
    // Every instruction has a height. One more height belongs to a place that is reached and is no instruction.
    require(heights.len() == instructions.len() && highest == own.stack && highest <= 253)?;
    Some(instructions)
}
