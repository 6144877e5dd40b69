//! Requests and answers are lists of fields. A field is its length in 4 bytes, and its bytes. A number is a field of
//! 8 bytes. All is little-endian. `quorate/verify/stark/wire.py` is the other side.

use crate::machine::{Argument, Call, Claim, Outcome, Path, Refusal, Secrets, Value};

/// Why there is no answer: one word for programs, and a text for people.
pub struct No(pub &'static str, pub String);

pub fn unreadable(what: &str) -> No {
    No("request", format!("the request has no good {what}"))
}

impl From<Refusal> for No {
    fn from(refusal: Refusal) -> Self {
        let name = match refusal {
            Refusal::Program => "program",
            Refusal::Function => "function",
            Refusal::Arguments => "arguments",
            Refusal::Opcode { pc } => return No("opcode", pc.to_string()),
            Refusal::TooLong => "too_long",
            Refusal::Claim => "claim",
        };
        No(name, String::new())
    }
}

pub fn joined(fields: &[Vec<u8>]) -> Vec<u8> {
    let mut all = Vec::with_capacity(fields.iter().map(|field| 4 + field.len()).sum());
    for field in fields {
        all.extend((field.len() as u32).to_le_bytes());
        all.extend(field);
    }
    all
}

pub fn cells(values: &[i64]) -> Vec<u8> {
    values.iter().flat_map(|value| value.to_le_bytes()).collect()
}

/// What is left of a request.
pub struct Fields<'a>(pub &'a [u8]);

impl<'a> Fields<'a> {
    pub fn bytes(&mut self) -> Result<&'a [u8], No> {
        let (length, rest) = self.0.split_first_chunk().ok_or_else(|| unreadable("length"))?;
        let length = u32::from_le_bytes(*length) as usize;
        let (field, rest) = rest.split_at_checked(length).ok_or_else(|| unreadable("length"))?;
        self.0 = rest;
        Ok(field)
    }

    pub fn array<const N: usize>(&mut self) -> Result<[u8; N], No> {
        self.bytes()?.try_into().map_err(|_| unreadable("size"))
    }

    pub fn text(&mut self) -> Result<&'a str, No> {
        str::from_utf8(self.bytes()?).map_err(|_| unreadable("text"))
    }

    /// A number that does not fit is refused, never cut: the rest of it would pass as proved.
    pub fn number<T: TryFrom<i64>>(&mut self) -> Result<T, No> {
        narrowed(i64::from_le_bytes(self.array()?))
    }

    fn cells(&mut self) -> Result<Vec<i64>, No> {
        match self.bytes()?.as_chunks() {
            (whole, []) => Ok(whole.iter().map(|cell| i64::from_le_bytes(*cell)).collect()),
            _ => Err(unreadable("cells")),
        }
    }

    pub fn list<T>(&mut self, one: impl Fn(&mut Self) -> Result<T, No>) -> Result<Vec<T>, No> {
        (0..self.number::<u8>()?).map(|_| one(self)).collect()
    }

    pub fn end(&self) -> Result<(), No> {
        if self.0.is_empty() { Ok(()) } else { Err(unreadable("end")) }
    }

    fn argument(&mut self) -> Result<Argument, No> {
        match self.text()? {
            "int" => Ok(Argument::Public(Value::Int(self.number()?))),
            "bytes" => Ok(Argument::Public(Value::Bytes(self.bytes()?.to_vec()))),
            "hidden int" if self.number::<u8>()? == 8 => Ok(Argument::HiddenInt),
            "hidden bytes" => Ok(Argument::HiddenBytes(self.number::<u32>()? as usize)),
            _ => Err(unreadable("argument")),
        }
    }

    pub fn call(&mut self) -> Result<Call, No> {
        let (function, cycles_max) = (self.text()?.to_owned(), self.number()?);
        Ok(Call { function, cycles_max, arguments: self.list(Self::argument)? })
    }

    pub fn claim(&mut self) -> Result<Claim, No> {
        let (trap, code, results) = (self.number()?, self.number()?, self.cells()?);
        let path = match self.cells()?[..] {
            [] => None,
            [pc, cycles] => Some(Path { pc: narrowed(pc)?, cycles: narrowed(cycles)? }),
            _ => return Err(unreadable("path")),
        };
        let commitment = match self.bytes()? {
            [] => None,
            bytes => Some(bytes.try_into().map_err(|_| unreadable("commitment"))?),
        };
        let rows = self.number::<u32>()? as usize;
        Ok(Claim { outcome: Outcome { trap, code, results, path }, commitment, rows })
    }

    pub fn secrets(&mut self) -> Result<Secrets, No> {
        let salt = self.array()?;
        let values = self.list(|fields| match (fields.text()?, fields.argument()?) {
            (name, Argument::Public(value)) => Ok((name.to_owned(), value)),
            _ => Err(unreadable("secret")),
        })?;
        Ok(Secrets { salt, values })
    }
}

fn narrowed<T: TryFrom<i64>>(number: i64) -> Result<T, No> {
    number.try_into().map_err(|_| unreadable("number"))
}
