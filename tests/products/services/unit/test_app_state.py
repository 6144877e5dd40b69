"""Files in pieces give the digests that whole files give, and a request touches only what it uses."""

from __future__ import annotations

import random
import tracemalloc
from pathlib import Path
from unittest.mock import patch

import pytest
from msgspec.structs import replace
from tests.support.fakes.apps import NO_STATE, wasi_release
from tests.support.long_mode import seeds

from quorate.errors import MalformedBytes
from quorate.execute.engine import Limits, Task
from quorate.execute.wasm.linear_memory import LinearMemories
from quorate.execute.wasm.wasi.abi import CallRefused
from quorate.execute.wasm.wasi.inodes import FileInode, FolderInode, LinkInode
from quorate.execute.wasm.wasi.meter import FuelMeter, GuestStopped
from quorate.hosting import merkle_dag as pieces_module
from quorate.hosting.merkle_dag import HeldPieces, put_file, put_folder, put_listing, read_file, walk_files
from quorate.model.services.service_release import FolderItem
from quorate.model.units import MIB, Digest
from quorate.products.services.client.replay import write_folder
from quorate.products.services.runtime import state as state_module
from quorate.products.services.runtime.file_tree import AppTree
from quorate.products.services.runtime.runner_interface import AppState
from quorate.products.services.runtime.state import PieceFile, PieceReader

pytestmark = pytest.mark.slow


def meter() -> FuelMeter:
    memory = LinearMemories()
    memory.begin(16 * MIB, 0)
    return FuelMeter(Task(id=b"", module=b"", digest=Digest(b""), limits=Limits(fuel=10**13)), memory)


@pytest.mark.parametrize("seed", seeds(3))
def test_a_changed_file_has_the_digest_of_its_bytes(seed: int, monkeypatch: pytest.MonkeyPatch) -> None:
    for module in (pieces_module, state_module):  # small pieces make deep trees
        monkeypatch.setattr(module, "DATA_BYTES", 4)
        monkeypatch.setattr(module, "LIST_PIECES", 3)
    draw, pieces, whole = random.Random(seed), HeldPieces(), bytearray()
    piece = put_file(pieces, b"")
    for _ in range(600):
        paid = meter()
        file = PieceFile(PieceReader(pieces, paid, MIB), piece, len(whole))
        for _ in range(draw.randrange(4)):
            at = draw.choice((draw.randrange(150), len(whole) % 150, draw.choice((0, 4, 12, 36, 108))))
            data = draw.randbytes(draw.choice((0, 1, 4, 13)))
            whole += bytes(max(0, at - len(whole)))
            if data:
                file.write(paid, at, data)
                whole[at : at + len(data)] = data
            else:
                file.resize(paid, at)
                del whole[at:]
            assert file.read(at // 2, 999) == whole[at // 2 :]
        piece = file.saved()
        assert piece == put_file(HeldPieces(), bytes(whole))


def test_a_write_into_a_gigabyte_makes_three_pieces() -> None:
    pieces, paid = HeldPieces(), meter()
    file = PieceFile(PieceReader(pieces, paid, 1 << 30))
    file.resize(paid, 1 << 30)
    file = PieceFile(PieceReader(pieces, paid, 1 << 30), file.saved(), 1 << 30)
    before = len(pieces)
    file.write(paid, 500 * MIB, b"x")
    file.saved()
    assert len(pieces) - before == 3
    with pytest.raises(GuestStopped):
        file.resize(paid, (1 << 30) + 1)


def tree_of(state: dict[str, bytes], program: dict[str, bytes]) -> tuple[AppTree, HeldPieces]:
    release, pieces = wasi_release()
    release = replace(release, files=put_folder(pieces, program)[0])
    return AppTree(meter(), pieces, release, AppState(*put_folder(pieces, state)), ()), pieces


def kept(tree: AppTree, pieces: HeldPieces) -> dict[str, bytes]:
    return {path: b"".join(read_file(pieces, file)) for path, file in walk_files(pieces, tree.saved().folder)}


def test_a_file_of_the_release_is_lent_and_kept_only_when_it_is_changed() -> None:
    tree, pieces = tree_of({"own": b"state"}, {"own": b"app", "a": b"1", "b": b"2", "pages/c": b"3"})
    own, _, b, c = (tree.find(tree.root, path, True).existing() for path in (b"own", b"a", b"state/b", b"pages/c"))
    assert isinstance(own, FileInode) and isinstance(b, FileInode) and isinstance(c, FileInode)  # noqa: PT018
    assert (own.read(0, 9), c.read(0, 9)) == (b"state", b"3")
    b.write(meter(), 0, b"new")
    tree.changed = True
    assert kept(tree, pieces) == {"own": b"state", "b": b"new"}


def test_what_a_state_cannot_hold_is_refused() -> None:
    tree, _ = tree_of({}, {"a": b""})
    for refused in (
        lambda: tree.add(tree.find(tree.root, b"link", False), LinkInode(b"a")),
        lambda: tree.add(tree.find(tree.root, b"app/new", False), FileInode()),
        lambda: tree.remove(tree.find(tree.root, b"state", False)),
    ):
        with pytest.raises(CallRefused):
            refused()
    assert tree.saved() == NO_STATE
    for depth in range(1, 34):
        tree.add(tree.find(tree.root, b"/".join([b"d"] * depth), False), FolderInode())
    with pytest.raises(GuestStopped) as stop:
        tree.saved()
    assert "32 folders deep" in stop.value.reason


@pytest.mark.parametrize(("names", "size"), [([b"a b"], 1), ([b"a"], 16_385), ([b"%d" % n for n in range(17)], 1)])
def test_events_beyond_their_limits_are_refused(names: list[bytes], size: int) -> None:
    tree, _ = tree_of({}, {})
    for name in names:
        tree.add(tree.find(tree.root, b"out/stream/" + name, False), FileInode()).resize(meter(), size)
    with pytest.raises(GuestStopped) as stop:
        tree.sent()
    assert "/out/stream" in stop.value.reason


@pytest.mark.parametrize("name", ["../stolen", "{}/stolen", "..", "a\0"])
def test_a_name_that_is_a_path_reaches_neither_a_guest_nor_the_owners_disk(name: str, tmp_path: Path) -> None:
    """A guest can move a folder of its release into the state without looking into it."""
    release, pieces = wasi_release()
    folder, _ = put_listing(pieces, [FolderItem(name.format(tmp_path), False, 1, put_file(pieces, b"x"))])
    with pytest.raises(MalformedBytes):
        write_folder(pieces, folder, tmp_path / "out")
    assert [path.name for path in tmp_path.iterdir()] == ["out"]
    tree = AppTree(meter(), pieces, replace(release, files=folder), NO_STATE, ())
    with pytest.raises(MalformedBytes):
        tree.find(tree.root, b"a", False)


def test_names_that_lead_nowhere_take_no_memory_of_the_host() -> None:
    tree, _ = tree_of({}, {"a": b""})
    tracemalloc.start()
    try:
        for number in range(1_000):
            assert tree.find(tree.root, b"%0250d" % number, False).inode is None
        assert tracemalloc.get_traced_memory()[0] < 100_000
    finally:
        tracemalloc.stop()


def test_a_file_with_many_names_is_hashed_once() -> None:
    tree, pieces = tree_of({}, {})
    file = tree.add(tree.find(tree.root, b"a", False), FileInode())
    file.write(meter(), 0, b"data")
    for name in (b"b", b"c"):
        tree.add(tree.find(tree.root, name, False), file)
    with patch.object(pieces, "put", wraps=pieces.put) as put:
        assert kept(tree, pieces) == dict.fromkeys("abc", b"data")
    assert put.call_count == 2, "the file and its folder"
