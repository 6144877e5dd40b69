//! The steps of each block of instructions. A frame is the locals, three cells that link it to its caller, and the
//! operand stack.

use std::collections::BTreeSet;

use super::stack::Stack;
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
    pub fuses: bool,
}

impl Frame<'_> {
    /// A block runs from its first instruction to its last, unless it traps. Its first step pays for all of it.
    pub fn lower(self, writer: &mut Writer) -> Result<(), Refusal> {
        let (function, code) = (&self.program.functions[self.index], &self.program.code[self.index]);
        let targets: BTreeSet<usize> = code.iter().filter_map(|instruction| instruction.op.target()).collect();
        let goes_on = |one: &Instruction, next: &Instruction| !one.op.may_leave() && !targets.contains(&next.pc);
        for block in code.chunk_by(|one, next| self.fuses && goes_on(one, next)) {
            let (first, base) = (writer.here(), function.locals + LINKS);
            writer.mark(Label::Instruction { pc: block[0].pc, is_first: self.is_first });
            let mut stack = Stack::settled(base, block[0].height);
            for (place, &Instruction { pc, op, height, .. }) in block.iter().enumerate() {
                let site = Site { frame: self, function, pc, height, free: base + height };
                let following = block.get(place + 1).map(|next| next.op);
                if let (Op::Compare(order), Some(Op::Branch(Order([_, on_zero, _]), target))) = (op, following) {
                    site.branch(writer, &mut stack, if on_zero { order.negated() } else { order }, target);
                    break;
                }
                site.lower(writer, &mut stack, op, following);
                writer.require_room(0)?;
            }
            if !block[block.len() - 1].op.may_leave() {
                stack.finish(writer);
            }
            if writer.here() == first {
                writer.nothing();
            }
            writer.charge(first, block.iter().map(|instruction| instruction.cost).sum(), block[0].pc);
            writer.require_room(0)?;
        }
        Ok(())
    }
}

/// The place of one instruction. `free` is the slot above the top of the settled stack.
struct Site<'a> {
    frame: Frame<'a>,
    function: &'a Function,
    pc: usize,
    height: usize,
    free: usize,
}

impl Site<'_> {
    /// The two top slots of the settled stack, the very top last.
    fn operands(&self) -> (usize, usize) {
        (self.free - 2, self.free - 1)
    }

    fn end(&self, trap: u8, count: usize) -> Goto {
        Goto::End(Ending { trap, pc: self.pc, slot: self.free - count, count })
    }

    fn trap(&self, trap: u8) -> Goto {
        self.end(trap, 0)
    }

    fn label(&self, pc: usize) -> Label {
        Label::Instruction { pc, is_first: self.frame.is_first }
    }

    fn lower(&self, w: &mut Writer, stack: &mut Stack, op: Op, following: Option<Op>) {
        let overflow = Some(self.trap(OVERFLOW));
        match op {
            Op::Push(value) => stack.operands.push(Constant(value)),
            Op::MemorySize => stack.operands.push(Constant(self.frame.program.max_memory as i64)),
            Op::LoadLocal(slot) => stack.operands.push(Slot(slot)),
            Op::StoreLocal(slot) => stack.store(slot),
            Op::Pop => _ = stack.pop(),
            Op::Dup => stack.operands.push(stack.peek(0)),
            Op::Over => stack.operands.push(stack.peek(1)),
            Op::Swap => stack.raise(1),
            Op::Rot => stack.raise(2),
            Op::Add => commute(stack, Add, overflow, following),
            Op::Mul => commute(stack, Multiply, overflow, following),
            Op::Bits(which) => commute(stack, Action::Bits(which), None, following),
            Op::Sub => combine(stack, Subtract, overflow),
            Op::Compare(order) => combine(stack, Action::Compare(order), None),
            Op::Neg => change(stack, Multiply, -1, overflow),
            Op::Not => change(stack, Action::Bits(Bitwise::Xor), -1, None),
            Op::Shl | Op::Shr if let Some(count) = stack.shift_count() => {
                stack.pop();
                match op {
                    _ if count == 0 => {}
                    Op::Shl => change(stack, Multiply, 1 << count, None),
                    _ => change(stack, MultiplyHigh, 1 << (64 - count), None),
                }
            }
            Op::Abs => {
                let y = stack.make_private(0);
                stack.flush(w);
                negate(w.test(y, Order::GTE, Constant(0)).flag_skips(1), y).flag(self.trap(OVERFLOW));
            }
            Op::Min | Op::Max => {
                let (x, y) = (stack.make_private(1), stack.pop());
                stack.flush(w);
                w.test(x, if matches!(op, Op::Min) { Order::LTE } else { Order::GTE }, y).flag_skips(1).set(x, y);
            }
            Op::Div | Op::Mod | Op::Shl | Op::Shr => {
                stack.finish(w);
                let (x, y) = self.operands();
                match op {
                    Op::Shl => power(self.check_count(w), y).step(Multiply, x, Slot(POWER)),
                    Op::Shr => self.shift_right(w),
                    _ => self.divide(w, if matches!(op, Op::Div) { QUOTIENT } else { REMAINDER }),
                };
                stack.pop();
            }
            Op::Load(width) => self.access(w, stack, false, width),
            Op::Store(width) => self.access(w, stack, true, width),
            Op::Branch(order, target) => {
                stack.operands.push(Constant(0));
                self.branch(w, stack, order, target);
            }
            Op::Jump(target) => _ = last_step(w, stack).then_label(self.label(target)),
            Op::Ret if self.frame.is_first => _ = last_step(w, stack).then(self.end(0, self.function.results)),
            Op::Halt => _ = last_step(w, stack).then(self.end(0, 0)),
            Op::Abort => _ = last_step(w, stack).then(self.end(ABORTED, 1)),
            Op::Ret => {
                stack.finish(w);
                w.set(T, Slot(self.function.locals + RETURN)).then_indirect(0);
            }
            Op::Call(index) => {
                stack.finish(w);
                self.call(w, index);
            }
            Op::Unprovable => unreachable!("refused before any step is written"),
        }
    }

    /// Jumps if the two top operands stand in this order.
    fn branch(&self, w: &mut Writer, stack: &mut Stack, order: Order, target: usize) {
        stack.settle_below(2);
        stack.flush(w);
        match (stack.peek(1), stack.peek(0)) {
            (Slot(x), y) if y != Slot(x) => w.test(x, order, y),
            (x @ Constant(_), Slot(y)) => w.test(y, order.mirrored(), x),
            (x, y) => w.set(U, x).test(U, order, y),
        }
        .flag_label(self.label(target));
    }

    /// The prover guesses the quotient. The remainder then must have the sign of `x`, and be nearer to zero than `y`.
    fn divide<'w>(&self, w: &'w mut Writer, wanted: usize) -> &'w mut Writer {
        let (x, y) = self.operands();
        let end = w.here() + 17;
        w.test(y, Order::EQ, Constant(0)).flag(self.trap(DIVISION_BY_ZERO));
        w.test(y, Order::NEQ, Constant(-1)).flag_skips(1);
        if wanted == QUOTIENT { negate(w, x).flag(self.trap(OVERFLOW)) } else { w.set(x, Constant(0)) }.then_step(end);
        w.set(QUOTIENT, Slot(x)).step(Action::Quotient, QUOTIENT, Slot(y));
        w.set(T, Slot(QUOTIENT)).step(Multiply, T, Slot(y)).flag_forbidden();
        w.set(REMAINDER, Slot(x)).step(Subtract, REMAINDER, Slot(T)).flag_forbidden();
        // Both magnitudes are compared as negative numbers, because the least cell has no positive one.
        negate(w.set(U, Slot(REMAINDER)).compare(x, Order::LT, Constant(0)).flag_skips(1), U);
        w.test(U, Order::GT, Constant(0)).flag_forbidden();
        negate(w.test(y, Order::LT, Constant(0)).flag_skips(1), y);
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

    fn access(&self, w: &mut Writer, stack: &mut Stack, stores: bool, width: usize) {
        let (action, outside) = (Action::Access { stores, width }, self.trap(MEMORY_RANGE));
        if width > self.frame.program.max_memory {
            stack.flush(w);
            w.nothing().then(outside);
            stack.operands.truncate(self.height - 2 * usize::from(stores));
        } else if stores {
            if width < 8 {
                change(stack, Action::Bits(Bitwise::And), (1 << (8 * width)) - 1, None);
            }
            combine(stack, action, Some(outside));
            stack.pop();
        } else {
            change(stack, action, 0, Some(outside));
        }
    }
}

/// Replaces the top operand by its result with a constant.
fn change(stack: &mut Stack, action: Action, constant: i64, trap: Option<Goto>) {
    let y = stack.make_private(0);
    stack.step(action, y, Constant(constant), trap);
}

/// Replaces the two top operands by their result.
fn combine(stack: &mut Stack, action: Action, trap: Option<Goto>) {
    let (x, y) = (stack.make_private(1), stack.pop());
    stack.step(action, x, y, trap);
}

/// The same, if the order does not matter. It saves a copy to write over the other operand, except in `n = n + y`.
fn commute(stack: &mut Stack, action: Action, trap: Option<Goto>, following: Option<Op>) {
    let is_update = matches!(following, Some(Op::StoreLocal(local)) if stack.peek(1) == Slot(local));
    if !stack.is_private(1) && (stack.is_private(0) && !is_update || matches!(stack.peek(1), Constant(_))) {
        stack.raise(1);
    }
    combine(stack, action, trap);
}

/// Ends a block with a step whose way on is free to choose.
fn last_step<'w>(w: &'w mut Writer, stack: &mut Stack) -> &'w mut Writer {
    if stack.finish(w) { w } else { w.nothing() }
}

fn negate(w: &mut Writer, slot: usize) -> &mut Writer {
    w.step(Multiply, slot, Constant(-1))
}

/// Puts 2 to the power of the cell at `exponent` into `POWER`.
fn power(w: &mut Writer, exponent: usize) -> &mut Writer {
    let back = w.here() + 2;
    w.set(LINK, Constant(back as i64)).set(T, Slot(exponent)).then_indirect(POWERS)
}
