"""Nodes of a Zenoh mesh, in this process or in their own, that end with their test."""

from __future__ import annotations

import asyncio
import contextlib
import json
import os
import signal
import subprocess
import sys
from collections.abc import AsyncIterator, Iterator
from pathlib import Path
from typing import Any

import pytest
from tests.support.transport.mesh_process import to_json
from tests.support.transport.meshes import ZenohMesh

from quorate.adapters.transport.zenoh import ZenohTransport

ROOT = Path(__file__).resolve().parents[3]


@pytest.fixture
async def opened() -> AsyncIterator[list[ZenohTransport]]:
    """Transports put here are closed at the end."""
    transports: list[ZenohTransport] = []
    yield transports
    await asyncio.gather(*(transport.close() for transport in transports))


class Process:
    """A node in a process of its own."""

    def __init__(self, mesh: ZenohMesh, number: int, folder: Path, **changes: Any) -> None:
        path = folder / f"node-{number}.json"
        path.write_text(to_json(mesh.settings(number, **changes)))
        self.events: list[dict[str, Any]] = []
        self.process = subprocess.Popen(
            [sys.executable, "-m", "tests.support.transport.mesh_process", str(path)],
            cwd=ROOT,
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
        )
        assert self.process.stdout is not None
        os.set_blocking(self.process.stdout.fileno(), False)
        self._partial = b""

    def poll(self) -> list[dict[str, Any]]:
        """Everything it has told so far."""
        assert self.process.stdout is not None
        with contextlib.suppress(BlockingIOError):
            while data := os.read(self.process.stdout.fileno(), 1 << 16):
                self._partial += data
        *lines, self._partial = self._partial.split(b"\n")
        self.events += [json.loads(line) for line in lines]
        return self.events

    def told(self, key: str) -> list[Any]:
        return [event[key] for event in self.poll() if key in event]

    def kill(self) -> None:
        self.process.kill()
        self.process.wait()

    def end(self) -> None:
        if self.process.poll() is None:
            assert self.process.stdin is not None
            self.process.stdin.close()
            try:
                self.process.wait(10)
            except subprocess.TimeoutExpired:
                self.kill()


@pytest.fixture
def processes() -> Iterator[list[Process]]:
    """Processes put here are ended at the end."""
    running: list[Process] = []
    yield running
    for process in running:
        with contextlib.suppress(ProcessLookupError):
            process.process.send_signal(signal.SIGCONT)
        process.end()
