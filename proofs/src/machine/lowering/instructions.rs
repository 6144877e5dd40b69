//! The steps of each instruction. A frame is the locals, three cells that link it to its caller, and the operand stack.

use super::writer::{LINK, Label, POWER, QUOTIENT, REMAINDER, T, U, Writer};
use crate::machine::code::{Instruction, Op};
use crate::machine::program::{Function, Program};
use crate::machine::statement::Refusal;
use crate::machine::steps::Action::{self, Add, Multiply, MultiplyHigh, Subtract};
use crate::machine::steps::Operand::{Constant, Slot};
use crate::machine::steps::*;

/// The step at which the caller goes on.
const RETURN: usize = 0;
/// These two count active functions and their cells. They start so high that they overflow just above the limit.
pub const DEPTH: usize = 1;
pub const ROOM: usize = 2;
const LINKS: usize = 3;

#[derive(Clone, Copy)]
pub struct Frame<'a> {
    pub program: &'a Program,
    pub index: usize,
    pub is_first: bool,
}

impl Frame<'_> {
    pub fn lower(self, writer: &mut Writer) -> Result<(), Refusal> {
        let function = &self.program.functions[self.index];
        for &Instruction { pc, op, cost, height } in &self.program.code[self.index] {
            let first = writer.here();
            writer.mark(Label::Instruction { pc, is_first: self.is_first });
            Site { frame: self, function, pc, height, free: function.locals + LINKS + height }.lower(writer, op);
            writer.charge(first, cost, pc);
            writer.require_room(0)?;
        }
        Ok(())
    }
}

/// The place of one instruction. `free` is the slot above the top of the stack.
struct Site<'a> {
    frame: Frame<'a>,
    function: &'a Function,
    pc: usize,
    height: usize,
    free: usize,
}

impl Site<'_> {
    /// The two top slots, the very top last.
    fn operands(&self) -> (usize, usize) {
        (self.free - 2, self.free - 1)
    }

    fn end(&self, trap: u8, count: usize) -> Goto {
        Goto::End(Ending { trap, pc: self.pc, slot: self.free - count, count })
    }

    fn trap(&self, trap: u8) -> Goto {
        self.end(trap, 0)
    }

    fn lower(&self, w: &mut Writer, op: Op) {
        let (x, y) = self.operands();
        let label = |pc| Label::Instruction { pc, is_first: self.frame.is_first };
        let overflow = self.trap(OVERFLOW);
        match op {
            Op::Push(value) => w.set(self.free, Constant(value)),
            Op::Pop => w.nothing(),
            Op::Dup => w.set(self.free, Slot(y)),
            Op::Swap => w.set(T, Slot(x)).set(x, Slot(y)).set(y, Slot(T)),
            Op::Over => w.set(self.free, Slot(x)),
            Op::Rot => w.set(T, Slot(x - 1)).set(x - 1, Slot(x)).set(x, Slot(y)).set(y, Slot(T)),
            Op::Add => w.step(Add, x, Slot(y)).flag(overflow),
            Op::Sub => w.step(Subtract, x, Slot(y)).flag(overflow),
            Op::Mul => w.step(Multiply, x, Slot(y)).flag(overflow),
            Op::Div => self.divide(w, QUOTIENT),
            Op::Mod => self.divide(w, REMAINDER),
            Op::Neg => negate(w, y).flag(overflow),
            Op::Abs => negate(w.compare_copy(y, Order::GTE, Constant(0)).flag_skips(1), y).flag(overflow),
            Op::Min => w.compare_copy(x, Order::LTE, Slot(y)).flag_skips(1).set(x, Slot(y)),
            Op::Max => w.compare_copy(x, Order::GTE, Slot(y)).flag_skips(1).set(x, Slot(y)),
            Op::Bits(which) => w.step(Action::Bits(which), x, Slot(y)),
            Op::Not => w.step(Action::Bits(Bitwise::Xor), y, Constant(-1)),
            Op::Shl => power(self.check_count(w), y).step(Multiply, x, Slot(POWER)),
            Op::Shr => self.shift_right(w),
            Op::Compare(order) => w.compare(x, order, Slot(y)),
            Op::Jump(target) => w.nothing().then_label(label(target)),
            Op::Branch(order, target) => w.compare(y, order, Constant(0)).flag_label(label(target)),
            Op::Call(index) => self.call(w, index),
            Op::Ret if self.frame.is_first => w.nothing().then(self.end(0, self.function.results)),
            Op::Ret => w.set(T, Slot(self.function.locals + RETURN)).then_indirect(0),
            Op::Halt => w.nothing().then(self.end(0, 0)),
            Op::Abort => w.nothing().then(self.end(ABORTED, 1)),
            Op::MemorySize => w.set(self.free, Constant(self.frame.program.max_memory as i64)),
            Op::LoadLocal(slot) => w.set(self.free, Slot(slot)),
            Op::StoreLocal(slot) => w.set(slot, Slot(y)),
            Op::Load(width) => self.access(w, false, width),
            Op::Store(width) => self.access(w, true, width),
            Op::Unprovable => unreachable!("refused before any step is written"),
        };
    }

    /// The prover guesses the quotient. The remainder then must have the sign of `x`, and be nearer to zero than `y`.
    fn divide<'w>(&self, w: &'w mut Writer, wanted: usize) -> &'w mut Writer {
        let (x, y) = self.operands();
        let end = w.here() + 21;
        w.compare_copy(y, Order::EQ, Constant(0)).flag(self.trap(DIVISION_BY_ZERO));
        w.compare_copy(y, Order::NEQ, Constant(-1)).flag_skips(1);
        if wanted == QUOTIENT { negate(w, x).flag(self.trap(OVERFLOW)) } else { w.set(x, Constant(0)) }.then_step(end);
        w.set(QUOTIENT, Slot(x)).step(Action::Quotient, QUOTIENT, Slot(y));
        w.set(T, Slot(QUOTIENT)).step(Multiply, T, Slot(y)).flag_forbidden();
        w.set(REMAINDER, Slot(x)).step(Subtract, REMAINDER, Slot(T)).flag_forbidden();
        // Both magnitudes are compared as negative numbers, because the least cell has no positive one.
        negate(w.set(U, Slot(REMAINDER)).compare(x, Order::LT, Constant(0)).flag_skips(1), U);
        w.compare_copy(U, Order::GT, Constant(0)).flag_forbidden();
        negate(w.compare_copy(y, Order::LT, Constant(0)).flag_skips(1), y);
        w.compare(U, Order::LTE, Slot(y)).flag_forbidden().set(x, Slot(wanted))
    }

    fn check_count<'w>(&self, w: &'w mut Writer) -> &'w mut Writer {
        w.set(T, Slot(self.operands().1)).step(Action::Bits(Bitwise::And), T, Constant(!63));
        w.compare(T, Order::NEQ, Constant(0)).flag(self.trap(SHIFT_RANGE))
    }

    /// `x >> y` is the upper half of `x * 2^(64 - y)`.
    fn shift_right<'w>(&self, w: &'w mut Writer) -> &'w mut Writer {
        let (x, y) = self.operands();
        self.check_count(w).set(U, Constant(64)).step(Subtract, U, Slot(y));
        power(w.compare(y, Order::EQ, Constant(0)).flag_skips(3), U).step(MultiplyHigh, x, Slot(POWER))
    }

    /// The callee's frame starts at its arguments. The caller moves the results there, and then the frame back.
    fn call<'w>(&self, w: &'w mut Writer, index: usize) -> &'w mut Writer {
        let (own, callee) = (self.function, &self.frame.program.functions[index]);
        let shift = self.free - callee.parameters;
        let links = shift + callee.locals;
        let growth = (self.height - callee.parameters + callee.locals + callee.stack) as i64 - own.stack as i64;
        for (link, more, trap) in [(DEPTH, 1, CALL_DEPTH), (ROOM, growth, STACK_OVERFLOW)] {
            w.set(links + link, Slot(own.locals + link)).step(Add, links + link, Constant(more)).flag(self.trap(trap));
        }
        let back = w.here() + 1;
        w.set(links + RETURN, Constant(back as i64)).then_shift(shift as i64).then_label(Label::Function(index));
        for result in 0..callee.results {
            w.set(result, Slot(callee.locals + LINKS + result));
        }
        if callee.results == 0 {
            w.nothing();
        }
        w.then_shift(-(shift as i64))
    }

    fn access<'w>(&self, w: &'w mut Writer, stores: bool, width: usize) -> &'w mut Writer {
        let (x, y) = self.operands();
        if width > self.frame.program.max_memory {
            return w.nothing().then(self.trap(MEMORY_RANGE));
        }
        if stores && width < 8 {
            w.step(Action::Bits(Bitwise::And), y, Constant((1 << (8 * width)) - 1));
        }
        let (address, value) = if stores { (x, Slot(y)) } else { (y, Constant(0)) };
        w.step(Action::Access { stores, width }, address, value).flag(self.trap(MEMORY_RANGE))
    }
}

fn negate(w: &mut Writer, slot: usize) -> &mut Writer {
    w.step(Multiply, slot, Constant(-1))
}

/// Puts 2 to the power of the cell at `exponent` into `POWER`.
fn power(w: &mut Writer, exponent: usize) -> &mut Writer {
    let back = w.here() + 2;
    w.set(LINK, Constant(back as i64)).set(T, Slot(exponent)).then_indirect(POWERS)
}
