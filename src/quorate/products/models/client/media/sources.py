"""Opens bytes, a path or a pipe as a file in which a decoder can seek."""

from __future__ import annotations

import contextlib
import errno
import io
import os
import tempfile
from collections.abc import Iterator
from typing import IO

from quorate.errors import DiskFull, TooLarge, UnreadableFile
from quorate.files.saved_text import Saved, name_of
from quorate.files.tilde import expanded
from quorate.model.units import MIB

PIPED_BYTES_MAX = 2048 * MIB


@contextlib.contextmanager
def seekable(source: Saved) -> Iterator[IO[bytes]]:
    """Open the source as a seekable file. Raise UnreadableFile if it is unreadable or empty, or TooLarge."""
    try:
        with contextlib.ExitStack() as stack:
            yield _opened(source, stack)
    except OSError as error:
        if error.errno == errno.ENOSPC:
            raise DiskFull(
                "there is not enough free disk space to decode the input",
                fix="set TMPDIR to a directory on a larger disk",
            ) from None
        message = f"{name_of(source)}: {error.strerror}"
        raise UnreadableFile(message, field="input", fix="pass a file that you can read") from None


def _opened(source: Saved, stack: contextlib.ExitStack) -> IO[bytes]:
    file: IO[bytes]
    if isinstance(source, str | os.PathLike):
        file = stack.enter_context(open(expanded(source), "rb"))  # noqa: SIM115
    else:
        file = io.BytesIO(source) if isinstance(source, bytes | bytearray) else source
    if not file.seekable() or file.tell():
        pipe, file = file, stack.enter_context(tempfile.TemporaryFile())  # noqa: SIM115
        while file.write(pipe.read(MIB)):
            if file.tell() > PIPED_BYTES_MAX:
                limit = f"{PIPED_BYTES_MAX:,} bytes"
                raise TooLarge("the piped input is too large", field="input", limit=limit, fix="pass a file instead")
    if not file.seek(0, os.SEEK_END):
        raise UnreadableFile(f"{name_of(source)} is empty", field="input", fix="check that it is the right file")
    file.seek(0)
    return file
