"""Starts a jail that serves many requests. The calling process, its supervisor, talks to it and enforces its limits."""

from __future__ import annotations

import os

from quorate.errors import WorldError
from quorate.execute.frames import READ_BYTES
from quorate.execute.sandbox import bubblewrap
from quorate.execute.sandbox.backend import JailBackend
from quorate.execute.sandbox.command import JailCommand


class LongLivedJail:
    """A started jail. `process` has pipes for the command's output and log, and ends with the command's exit code."""

    def __init__(self, backend: JailBackend, command: JailCommand, stdin: int) -> None:
        """Start the command with the file descriptor `stdin` as its input. Raises OSError.

        The supervisor must have called `namespaces.enter` and `scratch.fill`.
        """
        self._status, write_end = os.pipe()
        os.set_blocking(self._status, False)
        try:
            self.process = bubblewrap.start(backend.program, command, write_end, stdin)
        except BaseException:
            os.close(self._status)
            raise
        finally:
            os.close(write_end)

    def require_command_ran(self, log: bytes) -> None:
        """Raise WorldError, quoting `log`, if the jail could not be built. `process` must have ended by itself."""
        if bubblewrap.HAS_RUN not in os.read(self._status, READ_BYTES):
            raise WorldError(f"bubblewrap failed: {log[:200].decode(errors='replace').strip()!a}")

    def close(self) -> None:
        """Close the pipes of the jail, and wait for `process`."""
        with self.process:
            os.close(self._status)
