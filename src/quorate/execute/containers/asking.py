"""Starts a warden for one order, and returns its answer once all of its processes are gone."""

from __future__ import annotations

import asyncio
import contextlib
import socket
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path
from typing import TypeVar

from quorate.errors import WorldError
from quorate.execute import frames
from quorate.execute.containers.messages import ContainerNews, FromWarden, ToWarden, WardenBroke
from quorate.execute.pool import answers
from quorate.execute.pool.child import ENVIRONMENT_DEFAULT

COMMAND = (sys.executable, "-I", "-B", "-X", "utf8", "-m", "quorate.execute.containers.warden")
LEAVING_S = 1.0
LOOK_S = 0.002

Expected = TypeVar("Expected", bound=frames.Frame)
Hearer = Callable[[ContainerNews], None]


async def ask_warden(root: Path, order: ToWarden, form: type[Expected], hear: Hearer = lambda news: None) -> Expected:
    """Raises a UserError for a refused image, and WorldError or OSError if this machine fails."""
    ours, theirs = socket.socketpair()
    with ours:
        with theirs:
            process = _start(root, theirs)
        try:
            answer = await _exchange(ours, order, hear)
        finally:
            ours.shutdown(socket.SHUT_RDWR)
            await _gone(process)
    if isinstance(answer, form):
        return answer
    if isinstance(answer, frames.RefusedTask):
        raise answers.refusal(answer)
    raise WorldError(answer.reason if isinstance(answer, WardenBroke) else "the warden ended without an answer")


def _start(root: Path, line: socket.socket) -> subprocess.Popen[bytes]:
    quiet = subprocess.DEVNULL
    return subprocess.Popen(COMMAND, stdin=line.fileno(), stdout=quiet, stderr=quiet, env=ENVIRONMENT_DEFAULT, cwd=root)


async def _exchange(line: socket.socket, order: ToWarden, hear: Hearer) -> frames.Frame | None:
    loop, reader = asyncio.get_running_loop(), frames.FrameReader(FromWarden)
    line.setblocking(False)
    with contextlib.suppress(ConnectionError):  # a warden that cannot work says why, without reading its order
        await loop.sock_sendall(line, frames.encode(order))
    while data := await loop.sock_recv(line, frames.READ_BYTES):
        for frame in reader.feed(data):
            if not isinstance(frame, ContainerNews):
                return frame
            hear(frame)
    return None


async def _gone(process: subprocess.Popen[bytes]) -> None:
    loop = asyncio.get_running_loop()
    kill_at = loop.time() + LEAVING_S
    while process.poll() is None:
        if loop.time() > kill_at:
            process.kill()
        await asyncio.sleep(LOOK_S)
