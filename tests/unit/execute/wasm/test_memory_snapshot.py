"""A snapshot copies only the pages that differ from the runtime's image, and still restores every byte."""

from __future__ import annotations

import os
import random
from collections.abc import Iterable, Iterator
from pathlib import Path

import pytest

from quorate.execute.wasm.linear_memory import PAGE_BYTES, LinearMemories
from quorate.execute.wasm.memory_reset import COPIED_PAGES_MAX, MemoryImage, MemorySnapshot

pytestmark = pytest.mark.slow


IMAGE_PAGES = COPIED_PAGES_MAX + 16
ALL_PAGES = IMAGE_PAGES + 16
ALL_BYTES = ALL_PAGES * PAGE_BYTES


@pytest.fixture
def image(tmp_path: Path) -> Iterator[int]:
    (tmp_path / "image").write_bytes(random.Random(0).randbytes(IMAGE_PAGES * PAGE_BYTES))
    descriptor = os.open(tmp_path / "image", os.O_RDONLY)
    yield descriptor
    os.close(descriptor)


def write_pages(memory: LinearMemories, pages: Iterable[int], mark: bytes) -> None:
    for page in pages:
        assert memory.write(page * PAGE_BYTES + 100, mark)


@pytest.mark.parametrize("has_page_table", [True, False])
def test_restores_pages_of_the_image_of_the_imports_and_of_grown_memory(
    image: int, has_page_table: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    if not has_page_table:
        monkeypatch.setattr(MemoryImage, "_written", lambda *_: b"")
    memory = LinearMemories()
    snapshot = MemorySnapshot(memory)
    some_pages = (0, 1, 2, 3, 9, 10, 500, IMAGE_PAGES - 1, IMAGE_PAGES, ALL_PAGES - 1)
    for imported_pages in ((0, 2, 9, IMAGE_PAGES), (1, 500)):  # a worker uses one snapshot for all of its chunks
        memory.begin(ALL_BYTES, IMAGE_PAGES * PAGE_BYTES)
        handle = memory.create(IMAGE_PAGES * PAGE_BYTES, 0, 0)
        assert memory.cover(image)
        memory.grow(handle, ALL_BYTES)
        write_pages(memory, imported_pages, b"import")
        clean = memory.read(0, ALL_BYTES)
        assert snapshot.take()
        # With more than COPIED_PAGES_MAX written pages, the files are mapped again instead of being copied.
        for written_pages in ((), some_pages, (700,), range(ALL_PAGES), some_pages):
            write_pages(memory, written_pages, b"a call")
            snapshot.restore(None, None)  # type: ignore[arg-type]  # only a growth needs the engine
            is_clean = memory.read(0, ALL_BYTES) == clean  # pytest would take long to show the difference
            assert is_clean, written_pages
        snapshot.forget()
        memory.release(handle)


def test_pages_that_were_set_aside_hold_nothing_of_a_guest_and_reach_no_plain_memory(image: int) -> None:
    memory, size = LinearMemories(), 4 * PAGE_BYTES
    for will_be_covered in (True, True, False, True):
        memory.begin(size, size)
        memory.will_be_covered = will_be_covered
        handle = memory.create(size, 0, 0)
        content = memory.read(0, size) or b""
        assert content.strip(b"\0") in ((b"", b"module") if will_be_covered else (b"",))
        if will_be_covered:
            write_pages(memory, [1], b"module")
            memory.set_pages_aside()
            assert memory.cover(image)
            assert memory.read(0, size) == os.pread(image, size, 0)
        write_pages(memory, range(4), b"a secret")
        memory.release(handle)
