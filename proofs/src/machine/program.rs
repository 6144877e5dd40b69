//! The binary of a contract, as in section 3 of docs/spec/bytecode.md. It is refused whenever the reference refuses it.
//! Only the reference names the fault.

use super::code::{self, Instruction};
use super::statement::Refusal;

pub struct Program {
    pub(super) max_cells: usize,
    pub(super) max_memory: usize,
    pub(super) max_cycles: u64,
    pub(super) reserved: usize,
    pub(super) data: Vec<u8>,
    pub(super) functions: Vec<Function>,
    pub(super) exports: Vec<Export>,
    /// The instructions of each function.
    pub(super) code: Vec<Vec<Instruction>>,
}

pub(super) struct Function {
    pub start: usize,
    pub parameters: usize,
    pub results: usize,
    pub locals: usize,
    pub stack: usize,
}

pub(super) struct Export {
    pub function: usize,
    pub name: String,
    pub parameters: Vec<Parameter>,
}

pub(super) struct Parameter {
    pub name: String,
    pub takes_bytes: bool,
}

pub(super) fn require(holds: bool) -> Option<()> {
    holds.then_some(())
}

pub(super) struct Reader<'a>(pub &'a [u8]);

impl<'a> Reader<'a> {
    fn take(&mut self, size: usize) -> Option<&'a [u8]> {
        self.0.split_off(..size)
    }

    fn wide(&mut self, size: usize) -> Option<u64> {
        Some(self.take(size)?.iter().rev().fold(0, |number, &byte| number << 8 | u64::from(byte)))
    }

    pub fn number(&mut self, size: usize) -> Option<usize> {
        self.wide(size)?.try_into().ok()
    }

    fn name(&mut self) -> Option<String> {
        let size = self.number(1)?;
        let name = self.take(size)?;
        require((1..=32).contains(&size) && !name[0].is_ascii_digit())?;
        require(name.iter().all(|&letter| letter.is_ascii_alphanumeric() || letter == b'_'))?;
        String::from_utf8(name.to_vec()).ok()
    }

    fn function(&mut self) -> Option<Function> {
        let (start, parameters, results) = (self.number(2)?, self.number(1)?, self.number(1)?);
        Some(Function { start, parameters, results, locals: self.number(1)?, stack: self.number(1)? })
    }

    fn export(&mut self) -> Option<Export> {
        let (function, name, count) = (self.number(1)?, self.name()?, self.number(1)?);
        require(count <= 16)?;
        Some(Export { function, name, parameters: (0..count).map(|_| self.parameter()).collect::<Option<_>>()? })
    }

    fn parameter(&mut self) -> Option<Parameter> {
        let kind = self.number(1)?;
        require(kind == 1 || kind == 2)?;
        Some(Parameter { takes_bytes: kind == 2, name: self.name()? })
    }
}

fn are_distinct<'a>(names: impl ExactSizeIterator<Item = &'a String>) -> bool {
    names.len() == names.collect::<std::collections::BTreeSet<_>>().len()
}

impl Program {
    pub fn load(binary: &[u8]) -> Result<Self, Refusal> {
        Self::read(binary).ok_or(Refusal::Program)
    }

    fn read(binary: &[u8]) -> Option<Self> {
        require((72..=262_144).contains(&binary.len()))?;
        let (body, check) = binary.split_at(binary.len() - 4);
        require(blake3::hash(body).as_bytes()[..4] == *check)?;
        let mut reader = Reader(body.strip_prefix(b"MHRB\x01\x01")?);
        let (max_cells, max_memory, max_state) = (reader.number(2)?, reader.number(4)?, reader.number(4)?);
        let (max_cycles, reserved) = (reader.wide(8)?, reader.number(4)?);
        let (data_size, code_size, _state_key) = (reader.number(2)?, reader.number(2)?, reader.take(32)?);
        let (function_count, export_count) = (reader.number(2)?, reader.number(2)?);
        require((1..=1024).contains(&max_cells) && max_memory <= 1 << 24 && max_state <= 1 << 24)?;
        require((1..1 << 63).contains(&max_cycles))?;
        require(reserved % 8 == 0 && (data_size..=max_memory).contains(&reserved))?;
        require((1..=256).contains(&function_count) && (1..=64).contains(&export_count))?;
        let functions = (0..function_count).map(|_| reader.function()).collect::<Option<Vec<_>>>()?;
        let exports = (0..export_count).map(|_| reader.export()).collect::<Option<_>>()?;
        let (data, bytes) = (reader.take(data_size)?.to_vec(), reader.take(code_size)?);
        require(reader.0.is_empty() && functions[0].start == 0)?;
        let code = (0..function_count).map(|index| code::verified(&functions, index, bytes)).collect::<Option<_>>()?;
        let program = Self { max_cells, max_memory, max_cycles, reserved, data, functions, exports, code };
        require(program.frames_fit() && program.exports_fit())?;
        Some(program)
    }

    fn frames_fit(&self) -> bool {
        self.functions.iter().all(|it| {
            (it.parameters..=128).contains(&it.locals) && it.results <= 16 && it.locals + it.stack <= self.max_cells
        })
    }

    fn exports_fit(&self) -> bool {
        let fits = |export: &Export| {
            let cells = export.parameters.iter().map(|parameter| 1 + usize::from(parameter.takes_bytes)).sum();
            self.functions.get(export.function).is_some_and(|function| function.parameters == cells)
                && are_distinct(export.parameters.iter().map(|parameter| &parameter.name))
        };
        self.exports.is_sorted_by(|one, next| one.function < next.function)
            && self.exports.iter().all(fits)
            && are_distinct(self.exports.iter().map(|export| &export.name))
    }
}
