"""Checks a saved image once. What was found stays in the user's cache for as long as the file is unchanged."""

from __future__ import annotations

import contextlib
import io
import json
import os
import shutil
import stat
import threading
import time
from collections.abc import Callable
from pathlib import Path
from typing import IO, Any

from cachetools import LRUCache

from quorate import __version__
from quorate.client.drafting.input_sources import content_of
from quorate.crypto.digests import blob_digest, stream_digest
from quorate.errors import TooLarge, UnreadableFile, WorldError
from quorate.execute.containers.archive import FIELD, SavedImage, read_image
from quorate.execute.containers.layers import RootTree
from quorate.execute.containers.task import INLINE_BYTES_MAX, INLINE_ENTRIES_MAX, INLINE_UNPACKED_BYTES_MAX
from quorate.files.file_formatting import file_size
from quorate.files.private import lock_folder, replace_file
from quorate.files.user_cache import cache_folder
from quorate.files.user_notes import ProgressNote
from quorate.model.units import Digest

IMAGES_KEPT = 32
SLOW_CHECK_S = 1.5
TICK_S = 0.02
"""The dates of files advance in steps of less than this."""
SAVE_TO_FILE = "save the image to a file, and pass that"
_loading = threading.Lock()


class CheckedImage:
    """A saved image that providers accept. `stamp` changes with the file; a pipe has none, and must be small.

    `content` is empty if the file is too large to be sent inline, and `settings` has no layers.
    """

    def __init__(self, path: Path, stamp: str, note: Callable[[str], None]) -> None:
        self.path = path
        self.status = path.stat()
        self.content = _read_inline(path) if not stamp or self.status.st_size <= INLINE_BYTES_MAX else b""
        self._stamp = stamp
        self._folder = cache_folder() / "images" / blob_digest(stamp.encode() or self.content).hex()
        digest, settings, tree = self.recall("tree", _check, note)
        self.digest = Digest(bytes.fromhex(digest))
        self.settings = SavedImage(*settings)
        self.tree = RootTree.restore(tree)
        unpacked_bytes = max(self.tree.layer_bytes, self.tree.disk_bytes)
        is_too_full = unpacked_bytes > INLINE_UNPACKED_BYTES_MAX or self.tree.entry_count > INLINE_ENTRIES_MAX
        self.is_large = is_too_full or not self.content
        if self.is_large and not stamp:
            raise TooLarge("the image unpacks to too much to be read from a pipe", field=FIELD, fix=SAVE_TO_FILE)

    def recall(self, question: str, compute: Callable[[IO[bytes]], Any], note: Callable[[str], None]) -> Any:
        """Return what `compute` finds in the file, in its JSON form. Of many processes, only one computes it."""
        saved = self._folder / blob_digest(f"{__version__} {question}".encode(errors="replace")).hex()
        with lock_folder(self._folder, is_required=False):
            with contextlib.suppress(OSError, ValueError):
                return json.loads(saved.read_bytes())
            said = ProgressNote(f"checking the image ({file_size(self.status.st_size)}), once")
            slow = threading.Timer(SLOW_CHECK_S, note, [said])
            slow.start()
            try:
                with self.path.open("rb") if self._stamp else io.BytesIO(self.content) as stream:
                    answer = json.dumps(compute(stream))
            finally:
                slow.cancel()
            if self._stamp and self._stamp != _stamp_file(self.path):
                fix = "wait until nothing writes to it, then try again"
                raise UnreadableFile(f"{self.path} changed while it was read", field=FIELD, fix=fix)
            with contextlib.suppress(OSError, WorldError):  # without a cache, the next command only takes longer
                replace_file(saved, answer.encode())
                for old in sorted(self._folder.parent.iterdir(), key=os.path.getmtime)[:-IMAGES_KEPT]:
                    shutil.rmtree(old)
        return json.loads(answer)


_loaded: LRUCache[tuple[Path, str], CheckedImage] = LRUCache(2)


def check_image(path: Path, note: Callable[[str], None]) -> CheckedImage:
    """Return the image at `path`. The drafts of one process share it. Raises a UserError."""
    try:
        key = (path.absolute(), _stamp_file(path))
        with _loading:
            if key not in _loaded or not key[1]:
                _loaded[key] = CheckedImage(*key, note)
            return _loaded[key]
    except OSError as fault:
        raise UnreadableFile(f"{path}: {fault.strerror}", field=FIELD, fix="pass a file that you can read") from None


def _stamp_file(path: Path) -> str:
    """Return a text that changes with each write to the file, or an empty one if it is no regular file."""
    facts = path.stat()
    if not stat.S_ISREG(facts.st_mode):
        return ""
    if abs(time.time() - facts.st_ctime) < TICK_S:  # another write could still get the same date
        time.sleep(TICK_S)
    return f"{facts.st_dev} {facts.st_ino} {facts.st_size} {facts.st_mtime_ns} {facts.st_ctime_ns}"


def _read_inline(path: Path) -> bytes:
    try:
        return content_of(path, FIELD, INLINE_BYTES_MAX)
    except TooLarge as fault:
        raise TooLarge(f"{path}: {fault.message}", field=FIELD, limit=fault.limit, fix=SAVE_TO_FILE) from None


def _check(stream: IO[bytes]) -> tuple[str, SavedImage, dict[str, Any]]:
    image = read_image(stream)
    tree = RootTree(image)
    return stream_digest(stream).hex(), image._replace(layers=()), vars(tree)
