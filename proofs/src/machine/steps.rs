//! The small machine. A step reads cell `a`, and a cell or constant `b`. It writes its result to `a`, and branches on a
//! flag. Operands, locals and the words of data memory are all cells.

use super::statement::Argument;

/// The step that only leads to itself. A run is proved if it is there in the last row.
pub const STOP: usize = 0;
/// Step `POWERS + n` gives 2^n. One more step returns from them.
pub const POWERS: usize = 1;
pub const START: usize = POWERS + 65;
/// No step has this number, so a run that goes there has no proof.
pub const NOWHERE: usize = 1 << 24;
/// The cell of the first eight bytes of data memory. All frames lie below it.
pub const WORDS: usize = 4096;
/// A run starts with at most so many cycles. None that is traced can use them up.
pub const BUDGET_MAX: u64 = (1 << 24) - 1;

pub const OUT_OF_CYCLES: u8 = 1;
pub const OVERFLOW: u8 = 2;
pub const DIVISION_BY_ZERO: u8 = 3;
pub const SHIFT_RANGE: u8 = 4;
pub const MEMORY_RANGE: u8 = 5;
pub const CALL_DEPTH: u8 = 6;
pub const STACK_OVERFLOW: u8 = 7;
pub const ABORTED: u8 = 8;

/// Whether a comparison holds if `a` is less than, equal to, and greater than `b`.
#[derive(Clone, Copy)]
pub struct Order(pub [bool; 3]);

impl Order {
    pub const LT: Self = Self([true, false, false]);
    pub const LTE: Self = Self([true, true, false]);
    pub const EQ: Self = Self([false, true, false]);
    pub const NEQ: Self = Self([true, false, true]);
    pub const GTE: Self = Self([false, true, true]);
    pub const GT: Self = Self([false, false, true]);

    /// The same comparison with its operands exchanged.
    pub fn mirrored(self) -> Self {
        Self([self.0[2], self.0[1], self.0[0]])
    }

    pub fn negated(self) -> Self {
        Self(self.0.map(|holds| !holds))
    }

    pub fn holds(self, a: i64, b: i64) -> bool {
        self.0[(a.cmp(&b) as i8 + 1) as usize]
    }
}

#[derive(Clone, Copy)]
pub enum Bitwise {
    And,
    Or,
    Xor,
}

impl Bitwise {
    pub fn of(self, a: i64, b: i64) -> i64 {
        match self {
            Self::And => a & b,
            Self::Or => a | b,
            Self::Xor => a ^ b,
        }
    }
}

#[derive(Clone, Copy)]
pub enum Action {
    Move,
    /// No rule binds the result. An honest prover takes `a / b`, and the next steps check it.
    Quotient,
    /// The flag of these three says that the result has overflowed.
    Add,
    Subtract,
    Multiply,
    /// The upper half of the unsigned product.
    MultiplyHigh,
    /// Result and flag are the answer.
    Compare(Order),
    /// The flag is the answer, and the result is `a`.
    Test(Order),
    Bits(Bitwise),
    /// Gives `width` bytes at address `a`, and may put `b` there. The flag says that they lie outside the memory.
    Access {
        stores: bool,
        width: usize,
    },
    /// Gives a cell of the hidden input.
    Secret {
        index: usize,
        is_last: bool,
    },
}

/// The table that vouches for an action.
#[derive(Clone, Copy, PartialEq)]
pub enum Unit {
    Sums = 1,
    Orders,
    Products,
    Bits,
    Access,
    Hash,
}

impl Action {
    /// Who does the work, and the numbers that tell it which.
    pub fn work(self) -> Option<(Unit, [i64; 4])> {
        Some(match self {
            Self::Move | Self::Quotient => return None,
            Self::Add => (Unit::Sums, [1, 0, 0, 0]),
            Self::Subtract => (Unit::Sums, [-1, 0, 0, 0]),
            Self::Compare(Order([less, equal, greater])) => {
                (Unit::Orders, [less, equal, greater, false].map(i64::from))
            }
            Self::Test(Order([less, equal, greater])) => (Unit::Orders, [less, equal, greater, true].map(i64::from)),
            Self::Multiply => (Unit::Products, [1, 0, 0, 0]),
            Self::MultiplyHigh => (Unit::Products, [0; 4]),
            Self::Bits(which) => (Unit::Bits, [which as i64, 0, 0, 0]),
            Self::Access { stores, width } => (Unit::Access, [stores, width > 1, width > 2, width > 4].map(i64::from)),
            Self::Secret { index, is_last } => (Unit::Hash, [index as i64, is_last.into(), 0, 0]),
        })
    }
}

#[derive(Clone, Copy, PartialEq)]
pub enum Operand {
    Slot(usize),
    Constant(i64),
}

/// One way in which a run can end. Its results, or the code of ABORT, are `count` cells from `slot` on.
#[derive(Clone, Copy)]
pub struct Ending {
    pub trap: u8,
    pub pc: usize,
    pub slot: usize,
    pub count: usize,
}

#[derive(Clone, Copy)]
pub enum Goto {
    Step(usize),
    /// Only until the plan is bound to a claim.
    End(Ending),
}

/// Slots count from the start of the frame. The two slots of a step always differ.
#[derive(Clone, Copy)]
pub struct Step {
    pub action: Action,
    pub a: usize,
    pub b: Operand,
    pub next: Goto,
    /// Where the flag leads. Without one the flag means nothing.
    pub target: Option<Goto>,
    /// Where the run goes if it cannot pay `cost`.
    pub starved: Goto,
    pub cost: u32,
    /// Is added to the start of the frame afterwards.
    pub shift: i64,
    /// Whether `b` is added to `next`.
    pub indirect: bool,
}

/// A call as steps.
pub struct Plan {
    pub steps: Vec<Step>,
    pub cycles_max: u64,
    pub memory: usize,
    /// The hidden arguments in the order of their names, if there are any.
    pub secrets: Option<Vec<(String, Argument)>>,
}

impl Plan {
    pub fn budget(&self) -> u64 {
        self.cycles_max.min(BUDGET_MAX)
    }
}
