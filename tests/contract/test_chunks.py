"""The `Chunks` port: the files of a node, and the disk of the simulated world."""

from __future__ import annotations

from pathlib import Path

import pytest
from tests.world.simulation.disks import MemoryChunks

from quorate.adapters.chunk_folder import ChunkFolder
from quorate.crypto.digests import blob_digest
from quorate.errors import WorldError

ONE, OTHER = blob_digest(b"one"), blob_digest(b"other")


@pytest.mark.parametrize("in_files", [True, False])
def test_chunks_are_kept_by_set_and_number(tmp_path: Path, in_files: bool) -> None:
    chunks = ChunkFolder(tmp_path / "data", 100, 0) if in_files else MemoryChunks()
    assert (chunks.numbers(ONE), chunks.read(ONE, 0, 0, 9)) == (set(), None)
    for data, number, chunk in ((ONE, 0, b"old"), (ONE, 0, b"first"), (ONE, 7, b"last"), (OTHER, 0, b"first")):
        chunks.put(data, number, chunk)
    for number in (0, 1):
        chunks.drop_cached(ONE, number)
    assert [chunks.read(ONE, 0, at, 3) for at in (0, 3, 9)] == [b"fir", b"st", b""]
    for _ in range(2):
        chunks.discard(ONE, 0)
        assert chunks.numbers(ONE) == {7}
    for _ in range(2):
        chunks.remove(ONE)
        assert (chunks.numbers(ONE), chunks.read(OTHER, 0, 0, 9)) == (set(), b"first")


@pytest.mark.parametrize("in_files", [True, False])
def test_moved_chunks_replace_those_of_the_target(tmp_path: Path, in_files: bool) -> None:
    chunks = ChunkFolder(tmp_path / "data", 100, 0) if in_files else MemoryChunks()
    for data, number, chunk in ((ONE, 0, b"first"), (ONE, 1, b"second"), (OTHER, 1, b"damaged")):
        chunks.put(data, number, chunk)
    chunks.move(ONE, OTHER)
    assert chunks.numbers(ONE) == set()
    assert [chunks.read(OTHER, number, 0, 9) for number in (0, 1)] == [b"first", b"second"]


def test_a_write_that_fails_is_a_typed_error_and_leaves_nothing(tmp_path: Path) -> None:
    (tmp_path / ONE.hex() / "0").mkdir(parents=True)
    with pytest.raises(WorldError, match="writing under"):
        ChunkFolder(tmp_path, 100, 0).put(ONE, 0, b"chunk")
    assert not [path for path in tmp_path.rglob("*") if path.is_file()]
