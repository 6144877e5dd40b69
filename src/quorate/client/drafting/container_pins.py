"""Finds out whether the pins reach the programs of an image. They are a library that only glibc's loader loads."""

from __future__ import annotations

from collections.abc import Callable
from itertools import islice

from quorate.client.drafting.checked_images import CheckedImage
from quorate.execute.containers.archive import PIECE_BYTES, SavedImage, damage_named, entries, read_image
from quorate.execute.containers.layers import PRELOAD, LayerFile, RootTree
from quorate.execute.containers.task import PINNED_PROCESSOR
from quorate.execute.determinism.pinning import GLIBC_MIN

REAL = "sees the real clock and real random numbers"
PIECES_MAX = 128
"""Only so much of a program is searched, because it is held in memory."""
_PT_INTERP, _SEGMENT_BYTES = b"\3\0\0\0", 56


def can_pin(image: CheckedImage, program: str, note: Callable[[str], None]) -> bool:
    """`program` is the path of the command in the image, or empty. What the pins miss is said in a note."""
    if why := image.recall("pins", lambda stream: _unfit_image(read_image(stream), image.tree), note):
        note(f"the image {why}, so it {REAL}")
        return False
    if file := image.tree.file(program):
        why = image.recall(f"pins {file}", lambda stream: _unfit_program(_content(read_image(stream), file)), note)
    if why:
        note(f"{program[:80]!r} {why}, so it {REAL}")
    return True


def _unfit_image(image: SavedImage, tree: RootTree) -> str:
    if image.processor != PINNED_PROCESSOR:
        return f"is for {image.processor}"
    if not tree.takes_preload():
        return f"has its own /{PRELOAD}"
    paths = [f"/{path}" for path, _ in tree.walk()]
    if any("/ld-musl-" in path for path in paths) and not tree.file("/lib64/ld-linux-x86-64.so.2"):
        return "has musl instead of glibc"
    found = {file for path in paths if path.endswith("/libc.so.6") and (file := tree.file(path))}
    if not found:
        return "has no glibc, as is usual for static and Go programs"
    is_new = any(f"GLIBC_{GLIBC_MIN}\0".encode() in _content(image, file) for file in found)
    return "" if is_new else f"has a glibc older than {GLIBC_MIN}"


def _unfit_program(content: bytes) -> str:
    """Source: elf(5)."""
    if not content.startswith(b"\x7fELF"):
        return ""
    if b"\xff Go buildinf:" in content:
        return "is a Go program"
    first, count = int.from_bytes(content[32:40], "little"), int.from_bytes(content[56:58], "little")
    if not any(content.startswith(_PT_INTERP, first + number * _SEGMENT_BYTES) for number in range(count)):
        return "is linked statically"
    return "is linked with musl" if b"/ld-musl-" in content[:4096] else ""


@damage_named()
def _content(image: SavedImage, file: LayerFile) -> bytes:
    header, tar = next(found for place, found in enumerate(entries(image.layers[file.layer])) if place == file.place)
    stream = tar.extractfile(header)
    assert stream is not None
    return b"".join(islice(iter(lambda: stream.read(PIECE_BYTES), b""), PIECES_MAX))
