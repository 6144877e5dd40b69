//! The hash of two digests, and the tree that it makes. Leaves are only added at the right.

use std::array::from_fn;
use std::sync::LazyLock;

use p3_field::PrimeCharacteristicRing;
use p3_koala_bear::{Poseidon2KoalaBear, default_koalabear_poseidon2_16};
use p3_symmetric::Permutation;

use crate::poseidon::Half;
use crate::rules::F;

pub const DEPTH: usize = 32;
/// A position does not fit one element, so it is hashed as two parts.
pub const PART_BITS: usize = 16;

static PERMUTATION: LazyLock<Poseidon2KoalaBear<16>> = LazyLock::new(default_koalabear_poseidon2_16);
/// The root of an empty tree of each height. Nobody knows a secret for the leaf of zeros.
static EMPTY: LazyLock<[Half; DEPTH]> = LazyLock::new(|| {
    let mut next = [F::ZERO; 8];
    from_fn(|_| {
        let empty = next;
        next = joined(empty, empty);
        empty
    })
});

/// The input is added to the output, because a permutation alone could be run backwards (eprint 2023/323, section 3.1).
pub fn joined(left: Half, right: Half) -> Half {
    let state = PERMUTATION.permute(from_fn(|place| [left, right][place / 8][place % 8]));
    from_fn(|place| state[place] + left[place])
}

/// What the owner of a note knows.
pub struct Opening {
    pub secret: Half,
    pub salt: Half,
}

impl Opening {
    pub fn of(seed: &[u8; 32]) -> Self {
        let mut stream = blake3::Hasher::new_derive_key("quorate note 1").update(seed).finalize_xof();
        let mut element = |_| {
            let mut bytes = [0; 8];
            stream.fill(&mut bytes);
            F::from_u64(u64::from_le_bytes(bytes))
        };
        Self { secret: from_fn(&mut element), salt: from_fn(&mut element) }
    }

    pub fn leaf(&self) -> Half {
        joined(self.secret, self.salt)
    }

    /// It depends on the position, because the same leaf can be paid for twice.
    pub fn nullifier(&self, position: u32) -> Half {
        joined(self.secret, half_of(position))
    }
}

pub fn half_of(position: u32) -> Half {
    [position % (1 << PART_BITS), position >> PART_BITS, 0, 0, 0, 0, 0, 0].map(F::from_u32)
}

/// The way from a leaf to the root. The lowest sibling is the first.
pub struct Path {
    pub position: u32,
    pub siblings: [Half; DEPTH],
}

impl Path {
    pub fn is_right(&self, level: usize) -> bool {
        self.position >> level & 1 == 1
    }

    /// `node` and its sibling, in the order of the tree.
    pub fn pair(&self, level: usize, node: Half) -> (Half, Half) {
        if self.is_right(level) { (self.siblings[level], node) } else { (node, self.siblings[level]) }
    }

    /// The node that is `height` above the leaf.
    fn above(&self, leaf: Half, height: usize) -> Half {
        (0..height).fold(leaf, |node, level| {
            let (left, right) = self.pair(level, node);
            joined(left, right)
        })
    }

    pub fn root(&self, leaf: Half) -> Half {
        self.above(leaf, DEPTH)
    }
}

pub fn path_in(mut nodes: Vec<Half>, position: u32) -> Path {
    let siblings = from_fn(|level| {
        let at = |place: usize| nodes.get(place).copied().unwrap_or(EMPTY[level]);
        let sibling = at((position >> level ^ 1) as usize);
        nodes = (0..nodes.len()).step_by(2).map(|place| joined(at(place), at(place + 1))).collect();
        sibling
    });
    Path { position, siblings }
}

/// The root and the peaks after one more leaf. A tree of `size` leaves has one peak for each bit of that number: the root
/// of a full subtree. The lowest is the first. None if they do not fit the size, or if the tree is full.
pub fn appended(size: u32, peaks: &[Half], leaf: Half) -> Option<(Half, Vec<Half>)> {
    if peaks.len() != size.count_ones() as usize || size == u32::MAX {
        return None;
    }
    let mut known = peaks.iter();
    let siblings = from_fn(|level| if size >> level & 1 == 1 { *known.next().expect("counted") } else { EMPTY[level] });
    let (path, height) = (Path { position: size, siblings }, size.trailing_ones() as usize);
    Some((path.root(leaf), [&[path.above(leaf, height)], &peaks[height..]].concat()))
}
