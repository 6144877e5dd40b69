//! The requests about notes. Each begins with `note`. A digest has 32 bytes; peaks and leaves are digests in one field.
//!
//! | request                                    | answer, after `ok`                                  |
//! |--------------------------------------------|-----------------------------------------------------|
//! | `table`                                    | its text, and the proven bits                       |
//! | `leaf` secret                              | the leaf                                            |
//! | `append` size peaks leaf                   | root, peaks                                         |
//! | `statement` secret position leaves         | root, nullifier                                     |
//! | `prove` secret position leaves context seed| the proof                                           |
//! | `verify` root nullifier context proof      | nothing                                             |

use super::fields::{Fields, No, cells, unreadable};
use super::{Answer, refuted};
use crate::notes::{self, Opening, Path};
use crate::poseidon::{Half, bytes_of, half_in};
use crate::rules::{Setup, Trace};
use crate::system;

pub fn serve(fields: &mut Fields) -> Answer {
    match fields.text()? {
        "table" => {
            let bits = system::soundness_bits(&notes::setup(Half::default(), Half::default()));
            Ok(vec![system::print_tables(&[notes::table()]).into(), cells(&[bits as i64])])
        }
        "leaf" => Ok(vec![field(&[Opening::of(&fields.array()?).leaf()])]),
        "append" => {
            let (size, peaks, leaf) = (fields.number()?, digests(fields)?, digest(fields)?);
            let (root, peaks) = notes::appended(size, &peaks, leaf).ok_or_else(|| unreadable("peaks"))?;
            Ok(vec![field(&[root]), field(&peaks)])
        }
        "statement" => Ok(statement(&witness(fields)?).map(|it| field(&[it])).into()),
        "prove" => {
            let (known, context, seed) = (witness(fields)?, fields.array()?, fields.array()?);
            let ([root, nullifier], traces) = (statement(&known), vec![notes::trace(&known.0, &known.1)]);
            Ok(vec![system::prove(&notes::setup(root, nullifier), traces, &context, &seed).map_err(refuted)?])
        }
        "verify" => {
            system::verify(&setup(fields)?, &fields.array()?, fields.bytes()?).map_err(refuted)?;
            Ok(vec![])
        }
        _ => Err(unreadable("verb")),
    }
}

pub fn setup(fields: &mut Fields) -> Result<Setup, No> {
    Ok(notes::setup(digest(fields)?, digest(fields)?))
}

pub fn traces(fields: &mut Fields) -> Result<Vec<Trace>, No> {
    witness(fields).map(|(opening, path)| vec![notes::trace(&opening, &path)])
}

fn witness(fields: &mut Fields) -> Result<(Opening, Path), No> {
    let (opening, position) = (Opening::of(&fields.array()?), fields.number()?);
    Ok((opening, notes::path_in(digests(fields)?, position)))
}

fn statement((opening, path): &(Opening, Path)) -> [Half; 2] {
    [path.root(opening.leaf()), opening.nullifier(path.position)]
}

/// A second form of a nullifier would be a second spend, so it is refused.
fn checked(bytes: &[u8; 32]) -> Result<Half, No> {
    half_in(bytes).ok_or_else(|| No("digest", "a word of a digest is no element of the field".into()))
}

fn digest(fields: &mut Fields) -> Result<Half, No> {
    checked(&fields.array()?)
}

fn digests(fields: &mut Fields) -> Result<Vec<Half>, No> {
    let (whole, []) = fields.bytes()?.as_chunks() else { return Err(unreadable("digests")) };
    whole.iter().map(checked).collect()
}

fn field(digests: &[Half]) -> Vec<u8> {
    digests.iter().copied().flat_map(bytes_of).collect()
}
