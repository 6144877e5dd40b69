"""Keeps the workers of `quorate run --here` alive between commands, as a provider does between jobs.

Starting a worker and verifying a runtime's files cost ten times as much as a small script. So the warm (preloaded)
process forks a server with a worker pool. Only that process's forks can reach it, through an unnamed socket, and it
exits when they and the warm process have exited. On any failure, a command starts its own pool. The protocol is:

    fork    sends a new connection as a descriptor, and then a `TaskOrder` on that connection
    server  sends any number of `TaskSeen` progress updates, then `TaskEnded`

Closing the connection stops the task's guest.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import signal
import socket
from pathlib import Path
from typing import NoReturn

import msgspec

from quorate.client.local.local_run import pool_settings, watched
from quorate.client.local.places import Watch
from quorate.errors import QuorateError
from quorate.execute.engine import Execution, Glimpse, Task
from quorate.execute.pool.pool import WorkerPool
from quorate.execute.runtimes.store import RuntimeStore
from quorate.execute.waiting import await_shielded
from quorate.model.network import LIMITS_MAX

SLOTS = 64
"""High enough that no command waits for another. Workers start only on demand."""
_LENGTH_BYTES = 4


class TaskOrder(msgspec.Struct, tag=True):
    task: Task
    runtime_folder: bytes


class TaskSeen(msgspec.Struct, tag=True):
    glimpse: Glimpse  # a snapshot of the running guest: its processor time, progress and output


class TaskEnded(msgspec.Struct, tag=True):
    execution: Execution


async def run_kept(server: int, task: Task, watch: Watch) -> Execution | None:
    """Run a script on the pool server. Return None for other tasks or on failure; the caller then uses its own pool."""
    if type(task) is not Task or task.module or task.blocks:
        return None
    ours, theirs = socket.socketpair()
    reader, writer = await asyncio.open_connection(sock=ours)
    with contextlib.closing(writer):
        try:
            with theirs, socket.socket(fileno=os.dup(server)) as inbox:
                socket.send_fds(inbox, [b"."], [theirs.fileno()])
        except OSError:
            return None
        await _send(writer, TaskOrder(task, os.fsencode(RuntimeStore().folder)))
        while isinstance(reply := await _receive(reader), TaskSeen):
            await watch(reply.glimpse)
    return reply.execution if isinstance(reply, TaskEnded) else None


async def _send(writer: asyncio.StreamWriter, message: TaskOrder | TaskSeen | TaskEnded) -> None:
    data = msgspec.msgpack.encode(message)
    writer.write(len(data).to_bytes(_LENGTH_BYTES, "big") + data)
    with contextlib.suppress(ConnectionError):  # The next read detects the closed connection.
        await writer.drain()


async def _receive(reader: asyncio.StreamReader) -> TaskOrder | TaskSeen | TaskEnded | None:
    """Return the next message, or None if the peer has closed the connection."""
    try:
        data = await reader.readexactly(int.from_bytes(await reader.readexactly(_LENGTH_BYTES), "big"))
    except (ConnectionError, asyncio.IncompleteReadError):
        return None
    message: TaskOrder | TaskSeen | TaskEnded = msgspec.msgpack.decode(data, type=TaskOrder | TaskSeen | TaskEnded)
    return message


class _PoolServer:
    def __init__(self) -> None:
        self._pools: dict[bytes, WorkerPool] = {}
        self._starting = asyncio.Lock()

    async def serve(self, inbox: socket.socket) -> None:
        async with asyncio.TaskGroup() as commands:
            while descriptors := (await asyncio.to_thread(socket.recv_fds, inbox, 1, 1))[1]:
                commands.create_task(self._attend(socket.socket(fileno=descriptors[0])))
        for pool in self._pools.values():
            await pool.close()

    async def _attend(self, connection: socket.socket) -> None:
        reader, writer = await asyncio.open_connection(sock=connection)
        with contextlib.closing(writer):
            if isinstance(order := await _receive(reader), TaskOrder):
                running = asyncio.create_task(self._run(order, writer))
                await _receive(reader)
                running.cancel()
                await asyncio.wait([running])

    async def _run(self, order: TaskOrder, writer: asyncio.StreamWriter) -> None:
        with contextlib.closing(writer), contextlib.suppress(QuorateError):
            pool = await await_shielded(self._pool_for(order.runtime_folder))
            task = msgspec.structs.replace(order.task, id=os.urandom(16))
            execution = await watched(
                pool.run(task), lambda: pool.glimpse(task.id), lambda seen: _send(writer, TaskSeen(seen))
            )
            await _send(writer, TaskEnded(execution))

    async def _pool_for(self, runtime_folder: bytes) -> WorkerPool:
        async with self._starting:
            if runtime_folder not in self._pools:
                installed = RuntimeStore(Path(os.fsdecode(runtime_folder))).files
                pool = WorkerPool(pool_settings(SLOTS, LIMITS_MAX.memory_bytes), installed=installed)
                await pool.start()
                self._pools[runtime_folder] = pool
            return self._pools[runtime_folder]


def keep(inbox: socket.socket) -> NoReturn:
    """Run the pool server until `inbox` is closed, then exit the process."""
    try:
        signal.signal(signal.SIGCHLD, signal.SIG_DFL)
        asyncio.run(_PoolServer().serve(inbox))
    finally:
        os._exit(0)
