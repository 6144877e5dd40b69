"""The process of an enclave, as its launcher sees it."""

from __future__ import annotations

import asyncio
import contextlib
import os
import socket
import subprocess
import sys
from itertools import count
from pathlib import Path
from typing import Any

import msgspec

from quorate.enclave import messages
from quorate.errors import WorldError
from quorate.execute.pool.child import ENVIRONMENT_DEFAULT

START = "import sys; sys.path.insert(0, sys.argv[1]); from quorate.enclave.process import main; main(int(sys.argv[2]))"
"""It imports Quorate from the folder that was measured."""
CLOSE_S = 5.0
ENDED = "its enclave has ended"


async def launch(package: Path, setup: messages.EnclaveSetup) -> EnclaveChild:
    """Raises OSError."""
    ours, theirs = socket.socketpair()
    with theirs:
        reader, writer = await asyncio.open_unix_connection(sock=ours)
        command, nowhere = (
            (sys.executable, "-I", "-B", "-c", START, package.parent, str(os.getpid())),
            subprocess.DEVNULL,
        )
        try:
            process = subprocess.Popen(
                command, stdin=theirs.fileno(), stdout=nowhere, stderr=nowhere, env=ENVIRONMENT_DEFAULT, cwd="/"
            )
        except OSError:
            writer.close()
            raise
    messages.write(writer, setup)
    return EnclaveChild(process, reader, writer)


class EnclaveChild:
    """Implements `Enclave`."""

    def __init__(
        self, process: subprocess.Popen[bytes], reader: asyncio.StreamReader, writer: asyncio.StreamWriter
    ) -> None:
        self.process = process
        self._writer = writer
        self._numbers = count()
        self._asked: dict[int, asyncio.Future[messages.EnclaveAnswer]] = {}
        self._listening = asyncio.create_task(self._listen(reader))

    async def ask(self, order: messages.EnclaveOrder) -> messages.EnclaveAnswer:
        number = next(self._numbers)
        answer = self._asked[number] = asyncio.Future[messages.EnclaveAnswer]()
        try:
            if not self._listening.done():
                messages.write(self._writer, (number, order))
            either: list[asyncio.Future[Any]] = [answer, self._listening]
            await asyncio.wait(either, return_when=asyncio.FIRST_COMPLETED)
        finally:
            del self._asked[number]
        if not answer.done():
            raise WorldError(ENDED)
        return answer.result()

    async def _listen(self, reader: asyncio.StreamReader) -> None:
        with contextlib.suppress(EOFError, OSError, msgspec.MsgspecError):
            while True:
                number, answer = await messages.read(reader, tuple[int, messages.EnclaveAnswer])
                if number in self._asked:
                    self._asked[number].set_result(answer)

    async def close(self) -> None:
        """Lets the enclave end its workers. Returns when its process is gone."""
        self._writer.transport.abort()
        await self._listening
        await asyncio.to_thread(self._reap)

    def _reap(self) -> None:
        with contextlib.suppress(subprocess.TimeoutExpired):
            self.process.wait(CLOSE_S)
        self.process.kill()
        self.process.wait()
