"""Starts the enclave process, and exchanges messages with it for the launcher."""

from __future__ import annotations

import asyncio
import contextlib
import os
import subprocess
from itertools import count
from pathlib import Path
from typing import Any

from quorate.enclave import messages
from quorate.errors import WorldError
from quorate.execute.child_process import PYTHON, ChildProcess
from quorate.execute.frames import ANY_SIZE

START = "import sys; sys.path.insert(0, sys.argv[1]); from quorate.enclave.process import main; main(int(sys.argv[2]))"
"""The child's startup code. It imports Quorate from the directory that was measured."""
CLOSE_S = 5.0  # how long the child gets to exit by itself
ENDED = "its enclave has ended"


async def launch(package: Path, setup: messages.EnclaveSetup) -> EnclaveChild:
    """Start the enclave process and send it `setup`. Raises OSError."""
    child = ChildProcess((*PYTHON, "-c", START, str(package.parent), str(os.getpid())), frame_bytes_max=ANY_SIZE)
    child.send(setup)
    return EnclaveChild(child)


class EnclaveChild:
    """An `Enclave` that forwards each request to the child process."""

    def __init__(self, child: ChildProcess) -> None:
        self.process = child.process
        self._child = child
        self._numbers = count()
        self._pending: dict[int, asyncio.Future[messages.EnclaveAnswer]] = {}
        self._listening = asyncio.create_task(self._listen())

    async def ask(self, order: messages.EnclaveOrder) -> messages.EnclaveAnswer:
        number = next(self._numbers)
        answer = self._pending[number] = asyncio.Future[messages.EnclaveAnswer]()
        try:
            if not self._listening.done():
                self._child.send((number, order))
            either: list[asyncio.Future[Any]] = [answer, self._listening]
            await asyncio.wait(either, return_when=asyncio.FIRST_COMPLETED)
        finally:
            del self._pending[number]
        if not answer.done():
            raise WorldError(ENDED)
        return answer.result()

    async def _listen(self) -> None:
        with contextlib.suppress(OSError):
            while True:
                number, answer = await self._child.receive(tuple[int, messages.EnclaveAnswer])
                if number in self._pending:
                    self._pending[number].set_result(answer)

    async def close(self) -> None:
        """Close the connection, give the enclave time to stop its workers, and wait until its process has exited."""
        self._child.close()
        await self._listening
        await asyncio.to_thread(self._reap)

    def _reap(self) -> None:
        with contextlib.suppress(subprocess.TimeoutExpired):
            self.process.wait(CLOSE_S)
        self._child.end()
