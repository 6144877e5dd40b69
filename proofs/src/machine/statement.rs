//! What is asked, what is claimed, and why the machine may refuse.

/// The value of one parameter.
#[derive(Clone, Debug, PartialEq)]
pub enum Value {
    Int(i64),
    Bytes(Vec<u8>),
}

/// An argument as the verifier knows it. Of hidden bytes it knows the length.
#[derive(Clone, Debug, PartialEq)]
pub enum Argument {
    Public(Value),
    HiddenInt,
    HiddenBytes(usize),
}

#[derive(Clone, Debug)]
pub struct Call {
    pub function: String,
    pub arguments: Vec<Argument>,
    pub cycles_max: u64,
}

/// The hidden arguments, each under the name of its parameter. The order does not matter.
#[derive(Clone, Debug, Default)]
pub struct Secrets {
    pub salt: [u8; 32],
    pub values: Vec<(String, Value)>,
}

/// How a run ended. `trap` is 0 if it ended well.
#[derive(Clone, Debug, PartialEq)]
pub struct Outcome {
    pub trap: u8,
    pub code: i64,
    pub results: Vec<i64>,
    /// Absent if an argument is hidden: where and when a run ends tells which branches it took.
    pub path: Option<Path>,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Path {
    pub pc: u16,
    pub cycles: u64,
}

/// What a proof proves about a call.
#[derive(Clone, Debug)]
pub struct Claim {
    pub outcome: Outcome,
    /// Present exactly if an argument is hidden.
    pub commitment: Option<[u8; 32]>,
    /// The class: the height of the longest table.
    pub rows: usize,
}

#[derive(Clone, Debug, PartialEq)]
pub enum Refusal {
    /// The loader refuses the binary.
    Program,
    /// The function is not exported.
    Function,
    /// Arguments or secrets do not fit the parameters, or the memory.
    Arguments,
    /// The function can reach an instruction that has no proof.
    Opcode { pc: u16 },
    /// The run or the program does not fit the class, or not even the largest.
    TooLong,
    /// No run can end like this, or this one does not.
    Claim,
}
