"""Replaces a file atomically, by writing a temporary file in the same directory and renaming it."""

from __future__ import annotations

import contextlib
import os
from collections.abc import Callable, Iterator
from functools import partial
from pathlib import Path
from typing import BinaryIO

from quorate.files.operating_system import FILE_MODE, open_private, rename_over


@contextlib.contextmanager
def open_replacement(
    path: Path, *, mode: int = 0o666, sync: Callable[[int], None] | None = os.fsync, draft: Path | None = None
) -> Iterator[BinaryIO]:
    """Yield a new file that replaces `path` when the block ends. Raises OSError.

    After any exception, `path` is as it was and the new file is gone. A symbolic link at `path` is replaced, and its
    target stays as it is.

    Args:
        path: The file to replace or create. Its directory must exist.
        mode: The permissions of the new file, from which the umask is subtracted.
        sync: Flushes the file's descriptor to the disk before the rename. With None, a power cut may leave `path`
            incomplete.
        draft: The path of the new file until the rename; by default a random hidden name beside `path`. With a fixed
            name, the next write removes what a killed process has left, but writers must take turns.
    """
    draft = draft or path.with_name(name_draft())
    draft.unlink(missing_ok=True)
    with open(draft, "xb", opener=open_private if mode == FILE_MODE else partial(os.open, mode=mode)) as file:
        try:
            with file:  # Windows can neither rename nor remove an open file
                yield file
                if sync:
                    file.flush()
                    sync(file.fileno())
            rename_over(draft, path)
        except BaseException:
            with contextlib.suppress(OSError):
                draft.unlink()
            raise


def name_draft() -> str:
    """Return a random hidden name. It omits the target's name, which may already have the maximum length."""
    return f".quorate-{os.urandom(8).hex()}"
