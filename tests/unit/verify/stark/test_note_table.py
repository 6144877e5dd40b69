"""The table `note`, attacked. The forger hashes by the printed rules, so it also checks docs/spec/notes.md."""

from __future__ import annotations

import struct
from array import array
from collections.abc import Callable, Sequence
from functools import cache, lru_cache
from math import prod
from random import Random

import pytest
from blake3 import blake3
from tests.support.long_mode import FRESH, sample
from tests.support.proof_lab import P, ask
from tests.support.repository import ROOT
from tests.support.stark.second.tables import table_in

from quorate.verify.stark import notes
from quorate.verify.stark.system import shipped
from quorate.verify.stark.wire import WireRefusal

pytestmark = pytest.mark.slow


PAGE = (ROOT / "docs/spec/note-table.txt").read_text()
TABLE = table_in(PAGE.strip())
RULES = {rule.name: rule for rule in TABLE.constraints}
CUBES = [name for name in RULES if name.startswith("cube")]
SEED, CONTEXT, POSITION, HEIGHT, DEPTH = bytes(range(32)), bytes(32), 0x8001_0006, 256, 32
Half = tuple[int, ...]


def _rest(rule: str, known: dict[str, int]) -> int:
    """The value of a rule, if what is not known is zero."""
    forms = RULES[rule].products
    return sum(prod(sum(known.get(name, 0) * factor for name, factor in form) for form in one) for one in forms) % P


@lru_cache(maxsize=4096)
def permuted(left: Half, right: Half, false_cube: str = "") -> tuple[Half, Half]:
    """The cells of the S-boxes, and the digest."""
    known = {"": 1} | dict(zip(TABLE.columns, left + right, strict=False))
    for name in CUBES:
        known[name.replace("cube", "round")] = ((name == false_cube) - _rest(name, known)) % P
    return tuple(known.values())[17:], tuple(_rest(f"nullifier{place}", known) for place in range(8))


def joined(left: Half, right: Half) -> Half:
    return permuted(left, right)[1]


def field(half: Half) -> bytes:
    return struct.pack("<8I", *half)


def opening(seed: bytes) -> tuple[Half, Half]:
    words = struct.unpack("<16Q", blake3(seed, derive_key_context="quorate note 1").digest(128))
    return tuple(word % P for word in words[:8]), tuple(word % P for word in words[8:])


def forged(lie: str = "") -> tuple[bytes, bytes, bytes]:
    """Root, nullifier and cells that break only the rule `lie`. Most lies give one leaf a second nullifier, or lead
    from a leaf to a root that it is not under."""

    def off(name: str, half: Sequence[int]) -> Half:
        return tuple((element + (lie == f"{name}{place}")) % P for place, element in enumerate(half))

    secret, salt = opening(SEED)
    bits = [2 if lie == "is_right_is_bit" and not level else POSITION >> level & 1 for level in range(DEPTH)]

    def rests(level: int) -> Half:
        parts = (range(max(level, first), first + 16) for first in (0, 16))
        return off("last_rest", [sum(bits[at] << at % 16 for at in part) for part in parts])

    first = off("next_rest", rests(0))
    rows = [(off("same_secret", secret), off("position", first + (0,) * 6), 0, first), (secret, salt, 0, rests(0))]
    node = joined(secret, salt)
    for level, bit in enumerate(bits):
        node, sibling = off("climb", node) if level == DEPTH - 1 else node, (level,) * 8
        beyond = tuple((2 * one - other) % P for one, other in zip(sibling, node, strict=True))
        left, right = [(node, sibling), (sibling, node), (beyond, sibling)][bit]
        rows.append((left, right, bit, rests(level)))
        node = joined(left, right)
    rows += [((0,) * 8, (0,) * 8, 0, rests(DEPTH))] * (HEIGHT - len(rows))
    false_cubes = [lie if lie in CUBES else ""] + [""] * (HEIGHT - 1)
    cells = array("I")
    for (left, right, bit, rest), false_cube in zip(rows, false_cubes, strict=True):
        cells.extend((*left, *right, *permuted(left, right, false_cube)[0], bit, *rest))
    nullifier = permuted(*rows[0][:2], false_cubes[0])[1]
    return field(off("root", node)), field(off("nullifier", nullifier)), cells.tobytes()


def broken(root: bytes, nullifier: bytes, cells: bytes) -> list[str]:
    lines = ask("lab", "note", "broken", root, nullifier, 1, cells)[0].decode().splitlines()
    return [line.split()[0].removeprefix("note/") for line in lines]


def passes(request: Callable[[], object]) -> bool:
    try:
        request()
    except WireRefusal as refusal:
        assert refusal.name == "proof"  # noqa: PT017
        return False
    return True


def test_the_page_has_the_rules_of_the_shipped_file_and_these_have_100_bits() -> None:
    text, bits = notes.note_table(shipped())
    assert (text, bits >= 100, TABLE.lookups) == (PAGE, True, ())
    assert broken(*forged()) == []


def test_every_rule_is_needed() -> None:
    cubes = Random(FRESH).sample(CUBES, min(len(CUBES), sample(8, large=len(CUBES))))
    for rule in [name for name in RULES if name not in CUBES] + cubes:
        assert broken(*forged(rule)) == [rule]


def test_a_real_proof_passes_with_a_lie_only_if_its_rule_is_taken_out() -> None:
    others = [name for name in RULES if name not in CUBES]
    for rule in Random(FRESH).sample(others, min(len(others), sample(1, large=len(others)))):
        root, nullifier, cells = forged(rule)
        for without in ("", f"note/{rule}"):
            proof = shipped().request_proof("lab", "note", "prove", root, nullifier, CONTEXT, 1, cells, SEED, without)
            asked = root, nullifier, CONTEXT, proof
            request = ("lab", "note", "verify", *asked, without) if without else ("note", "verify", *asked)
            assert passes(lambda request=request: ask(*request)) == bool(without)  # type: ignore[misc]


@cache
def empty(height: int) -> Half:
    return joined(empty(height - 1), empty(height - 1)) if height else (0,) * 8


def root_of(leaves: Sequence[Half], height: int = DEPTH) -> Half:
    if not leaves or not height:
        return leaves[0] if leaves else empty(height)
    half = 1 << height - 1
    return joined(root_of(leaves[:half], height - 1), root_of(leaves[half:], height - 1))


def test_leaves_roots_and_nullifiers_are_those_of_the_page() -> None:
    seeds, peaks = [bytes([number]) * 32 for number in range(6)], b""
    leaves = [joined(*opening(seed)) for seed in seeds]
    for size, seed in enumerate(seeds):
        assert notes.compute_leaf(shipped(), seed) == field(leaves[size])
        root, peaks = notes.append_leaf(shipped(), size, peaks, field(leaves[size]))
        assert root == field(root_of(leaves[: size + 1]))
    for position, seed in enumerate(seeds):
        nullifier = field(joined(opening(seed)[0], (position,) + (0,) * 7))
        place = notes.NotePlace(seed, position, list(map(field, leaves)))
        assert notes.root_and_nullifier(shipped(), place) == (root, nullifier)


@pytest.mark.parametrize(("size", "peaks"), [(1, b""), (0, bytes(32)), (2**32 - 1, bytes(1024)), (1, b"\xff" * 32)])
def test_peaks_that_do_not_fit_are_refused(size: int, peaks: bytes) -> None:
    with pytest.raises(WireRefusal):
        ask("note", "append", size, peaks, bytes(32))


def test_proofs_of_two_notes_have_one_size_and_two_proofs_of_one_note_share_nothing() -> None:
    leaves = [notes.compute_leaf(shipped(), seed) for seed in (SEED, CONTEXT)]
    own, other = notes.NotePlace(SEED, 0, leaves), notes.NotePlace(CONTEXT, 1, leaves)
    proofs = [
        notes.prove_spend(shipped(), place, CONTEXT, bytes([at]) * 32) for at, place in enumerate((own, own, other))
    ]
    assert len(set(map(len, proofs))) == 1
    words = [set(array("Q", proof[: len(proof) // 8 * 8])) for proof in proofs]
    # Only the values of the fixed columns, which are public, can be met twice.
    assert len(words[0] & words[1]) < len(words[0]) // 50
    assert not [part for part in (*leaves, *map(field, opening(SEED))) if part[:8] in proofs[0]]
