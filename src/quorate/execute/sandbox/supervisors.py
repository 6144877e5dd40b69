"""Sends each request to a new supervisor, which is a process that runs one jail or unpacks one container image. The
response is returned once all of the supervisor's processes are gone."""

from __future__ import annotations

import asyncio
import contextlib
import logging
import os
import socket
from collections.abc import Callable
from functools import cached_property
from pathlib import Path
from typing import Self, TypeVar

import msgspec

from quorate.errors import UnsupportedMachine, WorldError
from quorate.execute import frames
from quorate.execute.child_process import ENVIRONMENT_DEFAULT, PYTHON, Channel, ForkServer
from quorate.execute.engine import FUEL_MAX, RUN_MS_MAX, Execution, Glimpse
from quorate.execute.limits.cpu_share import WHOLE_CORE
from quorate.execute.pool import task_frames
from quorate.execute.sandbox import cgroups, messages
from quorate.execute.sandbox.backend import TRACER, JailBackend, choose_own_backend, find_backend
from quorate.execute.sandbox.command import NO_HANDLES, JailCommand, JailHandles
from quorate.model.runs.trap import RunStatus

COMMAND = (*PYTHON, "-X", "utf8", "-m", "quorate.execute.jail_supervisor")
EXIT_TIMEOUT_S = 5.0
COLLECT_MS = 600_000
"""The time for collecting the files of a run that its supervisor has stopped at the time limit."""

Expected = TypeVar("Expected", bound=frames.Frame)
ProgressHandler = Callable[[messages.JailProgress], None]


class JailSupervisors:
    """Starts supervisors from a fork server, because starting a new Python would cost each run 0.1 seconds."""

    slowdown = 1
    """A factor for all time limits. It is increased inside an emulated virtual machine, which is slower."""

    def __init__(self, cpu_per_mille: int = WHOLE_CORE, *, is_own: bool = False) -> None:
        """Prepare to run sandboxes, each limited to `cpu_per_mille` thousandths of each of its cores.

        With `is_own`, the runs are the local user's, and use the tracer if this machine refuses namespaces.
        """
        self.is_traced = is_own and choose_own_backend().name == TRACER
        self.layers: tuple[str, ...] = ()
        """The layers of protection that the self-test observed."""
        self._cpu_per_mille = cpu_per_mille
        self._server = ForkServer(COMMAND)
        if self.is_traced:
            self._server = ForkServer(
                (*COMMAND, TRACER), ENVIRONMENT_DEFAULT | {"TMPDIR": os.environ.get("TMPDIR", "")}
            )

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    async def run(
        self,
        base: Path,
        command: JailCommand,
        watch: Callable[[Glimpse], None] = lambda seen: None,
        handles: JailHandles = NO_HANDLES,
    ) -> Execution:
        """Run a command in a new sandbox, in its own control group if possible, and return how it ended.

        The command's mounts are relative to `base`. `watch` receives progress, and `handles` has the file descriptors
        for large inputs and results. Raises a UserError for a rejected request, and WorldError or OSError if this
        machine fails.
        """
        if self.slowdown != 1:
            run_ms = min(command.limits.run_ms * self.slowdown, max(command.limits.run_ms, RUN_MS_MAX))
            fuel = min(command.limits.fuel * self.slowdown, FUEL_MAX)
            limits = msgspec.structs.replace(command.limits, run_ms=run_ms, fuel=fuel)
            command = msgspec.structs.replace(command, limits=limits)
        layers = self.layers
        if command.has_writable_root:  # a receipt lists these layers, so they must be true of this run
            layers = tuple(layer for layer in layers if layer != "read_only_root")
        if self.delegated_group is None:
            return msgspec.structs.replace(await self._run(base, command, watch, None, handles), layers=layers)
        with cgroups.run_group(self.delegated_group, command) as group:
            try:
                done = await self._run(base, command, watch, group, handles)
            except (WorldError, OSError):
                if not cgroups.ran_out_of_memory(group):
                    raise
            if cgroups.ran_out_of_memory(group):
                done = Execution(status=RunStatus.MEMORY_LIMIT, cpu_ms=cgroups.cpu_ms(group))
        return msgspec.structs.replace(done, layers=(*layers, "cgroup"))

    @cached_property
    def delegated_group(self) -> Path | None:
        """The control group that the operator delegated, or None if there is no usable one."""
        try:
            return cgroups.delegated_group()
        except (UnsupportedMachine, OSError) as error:
            logging.getLogger("quorate.node").warning("jails get no control group: %s", error)
            return None

    async def _run(
        self,
        base: Path,
        command: JailCommand,
        watch: Callable[[Glimpse], None],
        group: Path | None,
        handles: JailHandles,
    ) -> Execution:
        """Run a command as `run` describes, in the control group `group`. Its time limit is enforced here, in case the
        supervisor hangs."""
        was_held = False

        def on_news(report: messages.JailProgress) -> None:
            nonlocal was_held
            was_held = report.was_held
            watch(report.glimpse)

        # An image's base directory holds untrusted files, so bubblewrap must not be taken from there.
        backend = JailBackend("") if self.is_traced else find_backend(None if command.image else base)
        order = messages.RunCommand(command, backend, self._cpu_per_mille, handles)
        timeout_ms = command.limits.run_ms + (COLLECT_MS if command.limits.returns_files_at_limit else 0)
        try:
            async with asyncio.timeout(timeout_ms / 1000):
                return (await self.ask(base, order, messages.CommandEnded, on_news, group)).execution
        except TimeoutError:
            return Execution(status=RunStatus.CPU_SHARE if was_held else RunStatus.WALL_CLOCK)

    async def ask(
        self,
        base: Path,
        order: messages.ToSupervisor,
        form: type[Expected],
        on_news: ProgressHandler = lambda report: None,
        group: Path | None = None,
    ) -> Expected:
        """Start a supervisor process to run a sandbox or unpack an image, as `order` requests, and return its response.

        `base` is the directory that it works in, and `form` the expected type of the response. `on_news` receives
        progress, and `group` is the control group to join. Raises a UserError for a rejected request, and WorldError or
        OSError if this machine fails.
        """
        with contextlib.closing(self._fork(base, group)) as channel:
            try:
                _send_handles(channel.socket, order)
                channel.send(order)  # a failing supervisor reports its error without reading this
                while isinstance(response := await channel.receive(messages.FromSupervisor), messages.JailProgress):
                    on_news(response)
            except ConnectionError as error:
                raise WorldError(f"the jail's supervisor process did not respond: {error}") from None
            finally:
                await _close_and_wait(channel.socket)
        if isinstance(response, form):
            return response
        if isinstance(response, frames.RefusedTask):
            raise task_frames.refusal(response)
        raise WorldError(
            response.reason
            if isinstance(response, messages.SupervisorBroke)
            else "the jail's supervisor process did not respond"
        )

    async def warm_up(self) -> None:
        """Start the fork server, and wait until it has loaded its code."""
        with contextlib.closing(self._fork(Path("/"), None)) as channel:
            channel.socket.shutdown(socket.SHUT_WR)
            while await asyncio.get_running_loop().sock_recv(channel.socket, frames.READ_BYTES):
                pass

    def close(self) -> None:
        """Stop the fork server until the next request, which frees 13 MiB. Running supervisors continue."""
        self._server.close()

    def _fork(self, base: Path, group: Path | None) -> Channel:
        """Start a supervisor in the directory `base` and the control group `group`, and return the connection."""
        opened = [os.open(base, os.O_RDONLY | os.O_DIRECTORY)]
        try:
            if group is not None:
                opened.append(os.open(group / "cgroup.procs", os.O_WRONLY))
            return self._server.fork(opened)
        finally:
            for descriptor in opened:
                os.close(descriptor)


def _send_handles(line: socket.socket, order: messages.ToSupervisor) -> None:
    """Send any file descriptors of the request `order` over the socket `line` to a sandbox's supervisor."""
    if descriptors := [handle for handle in order.handles if handle is not None]:
        with contextlib.suppress(ConnectionError):  # a supervisor that has exited has already sent its error
            socket.send_fds(line, [b"h"], descriptors)


async def _close_and_wait(line: socket.socket) -> None:
    """Stop a sandbox by shutting down `line`, the socket to its supervisor, and wait up to `EXIT_TIMEOUT_S` seconds.

    The other end is held by the process that outlives the jail, so end of file means that the whole jail is gone.
    """
    with contextlib.suppress(OSError):
        line.shutdown(socket.SHUT_WR)
        async with asyncio.timeout(EXIT_TIMEOUT_S):
            while await asyncio.get_running_loop().sock_recv(line, frames.READ_BYTES):
                pass
