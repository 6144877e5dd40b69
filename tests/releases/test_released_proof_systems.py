"""A proof system that was released stays usable by its digest."""

from __future__ import annotations

import json
from collections.abc import Iterator
from pathlib import Path

import pytest

import quorate.proofs as qp
from quorate.errors import OtherVersion
from quorate.language.assembler import assemble
from quorate.model.units import Digest
from quorate.verify.stark import system
from quorate.verify.stark.network_system import load_network_system

pytestmark = pytest.mark.slow

PINNED = sorted(Path(__file__).parent.glob("*/execution/pinned.json"))
PROGRAM = assemble(".memory 64\n.func answer() -> 1\nPUSH 42\nRET\n")


def test_each_released_file_is_still_shipped() -> None:
    assert PINNED
    for digest in (json.loads(path.read_text())["proof_system"] for path in PINNED):
        fix = f"take the released stark.wasm from git, and keep it as verify/stark/earlier/{digest}.wasm"
        assert system.find_released_system(bytes.fromhex(digest)) is not None, fix


@pytest.fixture
def later_release(tmp_path: Path) -> Iterator[tuple[system.ProofSystem, qp.MadeProof]]:
    """Today's file and a proof by it, after a file of other sources has taken its place."""
    old, proof = system.shipped(), qp.make(PROGRAM, "answer")
    (tmp_path / "stark.wasm").write_bytes(old.file.replace(old.sources, old.sources[::-1]))
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(system, "FILE", tmp_path / "stark.wasm")
        patch.setattr(system, "EARLIER", tmp_path / "earlier")
        forget()
        yield old, proof
    forget()


def forget() -> None:
    system.shipped.cache_clear()
    system.earlier.cache_clear()


def test_a_replaced_file_is_found_only_if_it_was_kept(later_release: tuple[system.ProofSystem, qp.MadeProof]) -> None:
    old, proof = later_release
    assert system.shipped().digest != old.digest
    with pytest.raises(OtherVersion, match=old.digest.hex()):
        load_network_system(old.digest)
    unchecked = qp.verify(proof.data, PROGRAM)
    assert (unchecked.outcome, old.digest.hex() in unchecked.line) == ("invalid", True)

    system.EARLIER.mkdir()
    (system.EARLIER / f"{old.digest.hex()}.wasm").write_bytes(old.file)
    (system.EARLIER / f"{'00' * 32}.wasm").write_bytes(old.file + b"\0\1\0")
    forget()
    assert load_network_system(old.digest).file == old.file
    assert qp.verify(proof.data, PROGRAM).outcome == "valid"
    with pytest.raises(OtherVersion):  # the name of a file counts for nothing
        load_network_system(Digest(bytes(32)))
