"""Controls the jailed processes of a native app for their supervisor. Nothing that they send is trusted.

The template process imports the app and sends `READY`. For each byte that it receives, it forks, waits for the fork,
and sends its exit code as one byte. Requests and replies travel in files, so they never reach the template's memory.
"""

from __future__ import annotations

import contextlib
import os
import select
import signal
import socket
import struct
import time

from quorate.execute import linux_calls
from quorate.execute.frames import READ_BYTES
from quorate.execute.sandbox import scratch
from quorate.execute.sandbox.backend import JailBackend
from quorate.execute.sandbox.command import JailCommand
from quorate.execute.sandbox.long_lived import LongLivedJail
from quorate.execute.sandbox.run import POLL_S, CapturedStream, signal_all
from quorate.execute.sandbox.usage import JailUsage, list_processes, read_process_fields
from quorate.products.services.runtime.native.messages import INTERRUPTED, READ_GRACE_S, WALL_FACTOR
from quorate.products.services.runtime.native.state_layers import CallFailed

READY = b"R"
CALL = b"C"
FRESH_CALL = b"F"
"""Like `CALL`, but the template was imported on the state of this same call, so it cannot be stale."""
DYING_S = 5.0  # how long to wait for killed processes to end
IDLE_CPU_MS_MAX = 100
_CREDENTIALS = struct.Struct("iII")  # struct ucred: the sender's pid, uid and gid


class LimitExceeded(CallFailed):
    """The app has used too much time or memory. Members stop it at different moments, so its log is dropped."""


class FilesExceeded(CallFailed):
    """The app has left too many files. Its supervisor then exits, which frees them all at once."""


class TemplateJail:
    """One run of the app's command in a jail. `log` collects the output of its processes."""

    def __init__(self, backend: JailBackend, command: JailCommand) -> None:
        self.log = CapturedStream(command.limits.log_bytes)
        self._limits = command.limits
        self._template = 0
        self.template_bytes = 0
        self._given_bytes = scratch.used_bytes()  # the size of the files that do not count as the app's memory
        self._given_entries = _count_entries()
        self._imported_bytes: int | None = None
        self._idle_cpu_ms: int | None = None
        self._opened = contextlib.ExitStack()
        self._line, theirs = socket.socketpair()
        self._opened.enter_context(self._line)
        self._line.setsockopt(socket.SOL_SOCKET, socket.SO_PASSCRED, 1)
        self._line.setblocking(False)
        with theirs:
            self._jail = LongLivedJail(backend, command, theirs.fileno())
        self._opened.callback(self._jail.close)
        self._process = self._jail.process
        self._ended = linux_calls.pidfd_open(self._process.pid)
        self._opened.callback(os.close, self._ended)
        self._lasting = {self._process.pid}
        self._streams = [stream.fileno() for stream in (self._process.stdout, self._process.stderr) if stream]
        for stream in self._streams:
            os.set_blocking(stream, False)

    def await_ready(self, cpu_ms: int) -> bool:
        """Wait for the import, then suspend the template. Return False if it has exited. Raises LimitExceeded."""
        data, self._template = self._await_byte(cpu_ms, "its import")
        if data != READY or not (fields := read_process_fields(self._template)):
            return False
        self._lasting |= {self._template, int(fields[1])}
        usage = self._measure()
        self.template_bytes = usage.memory_bytes - usage.disk_bytes
        return self._suspend()

    def await_exit(self, cpu_ms: int) -> None:
        """Wait until the command has ended. Raises LimitExceeded."""
        self._line.close()
        self._await_byte(cpu_ms, "its start")

    def run_call(self, command: bytes, write_signal: int | None = None) -> int | None:
        """Have the template serve one call. Return the exit code of its fork, or None if the template has failed.

        The call's processes are known to be dead only if an exit code is returned. A read passes `write_signal`, a
        descriptor that becomes readable when a write is waiting. Raises LimitExceeded.
        """
        if self._imported_bytes is None:  # the first call runs on the state that the import left
            self._imported_bytes = max(0, scratch.used_bytes() - self._given_bytes)
        self._given_bytes = scratch.used_bytes() - self._imported_bytes
        self._given_entries = _count_entries()
        self.log = CapturedStream(self._limits.log_bytes)
        self._idle_cpu_ms = None
        try:
            self._line.send(command)
            os.kill(self._template, signal.SIGCONT)
        except OSError:
            return None
        data, sender = self._await_byte(self._limits.run_ms, "one request", write_signal)
        return data[0] if len(data) == 1 and sender == self._template and self._suspend() else None

    def require_few_files(self) -> None:
        """Raise FilesExceeded if the new files alone exceed a limit. They can be written between two polls."""
        if scratch.used_bytes() - self._given_bytes > self._limits.memory_bytes:
            raise FilesExceeded(self._describe_memory())
        if scratch.has_all_entries() or _count_entries() - self._given_entries > scratch.ENTRIES_MAX:
            raise FilesExceeded("the app made too many files and folders in one request")

    def _describe_memory(self) -> str:
        return f"the app needs more than its {self._limits.memory_bytes:,} bytes of memory, counting new files and /tmp"

    def abort_call(self) -> bool:
        """Kill the processes of a call that has exceeded a limit. Return whether the template can serve the next."""
        if not (self._kill_others() and select.select([self._line], [], [], DYING_S)[0]):
            return False
        data, sender = self._receive()
        return len(data) == 1 and sender == self._template and self._suspend()

    def is_resting(self) -> bool:
        """Return whether the template has stayed idle since its last call. It could resume itself with a timer."""
        usage = self._measure()
        self._idle_cpu_ms = usage.cpu_ms if self._idle_cpu_ms is None else self._idle_cpu_ms
        return usage.cpu_ms <= self._idle_cpu_ms + IDLE_CPU_MS_MAX and not self._exceeds_memory(usage)

    def list_open_paths(self) -> set[str]:
        """Return the paths, as the jail sees them, of the files that the template has open."""
        paths = set()
        folder = f"/proc/{self._template}/fd"
        with contextlib.suppress(OSError):
            for name in os.listdir(folder):
                paths.add(os.readlink(f"{folder}/{name}"))
        return paths

    def list_mapped_paths(self) -> set[str]:
        """Return the paths of the files that a fork can change through a mapping of the template."""
        with contextlib.suppress(OSError), open(f"/proc/{self._template}/maps", "rb") as maps:
            return {os.fsdecode(line.split(None, 5)[-1].rstrip(b"\n")) for line in maps if b" rw-s " in line}
        return set()

    def end(self) -> int:
        """Kill and reap all processes, and return the exit code. Raises WorldError if the jail itself has failed."""
        has_exited = self._process.poll() is not None
        signal_all(signal.SIGKILL)
        code = self._process.wait()
        with contextlib.suppress(ChildProcessError):
            while True:
                os.wait()
        self._drain()
        with self._opened:
            if has_exited:
                self._jail.require_command_ran(bytes(self.log.kept))
        return code

    def _await_byte(self, cpu_ms: int, phase: str, write_signal: int | None = None) -> tuple[bytes, int]:
        """Return the jail's next message and the sender's process id, or (b"", 0) once the command has ended."""
        started = time.monotonic()
        poll_at = started + POLL_S
        first_cpu_ms = None
        lines = [self._line.fileno()] if self._line.fileno() >= 0 else []
        while True:
            watched = [self._ended, *lines, *self._streams]
            ready = select.select(watched, [], [], max(0, poll_at - time.monotonic()))[0]
            for stream in set(self._streams).intersection(ready):
                self._read(stream)
            if lines and lines[0] in ready:
                if (received := self._receive())[0]:
                    return received
                lines = []
            if self._ended in ready:
                return b"", 0
            if time.monotonic() < poll_at:
                continue
            usage = self._measure()
            first_cpu_ms = usage.cpu_ms if first_cpu_ms is None else first_cpu_ms
            if self._exceeds_memory(usage):
                raise LimitExceeded(self._describe_memory())
            is_long = time.monotonic() - started > READ_GRACE_S
            if is_long and write_signal is not None and select.select([write_signal], [], [], 0)[0]:
                raise LimitExceeded("a slow read was ended, because a write was waiting", INTERRUPTED)
            if usage.cpu_ms - first_cpu_ms > cpu_ms or (time.monotonic() - started) * 1000 > WALL_FACTOR * cpu_ms:
                raise LimitExceeded(f"the app used up the {cpu_ms / 1000:g} s of {phase}; does it loop, or wait?")
            poll_at = time.monotonic() + POLL_S

    def _receive(self) -> tuple[bytes, int]:
        try:
            data, ancillary, _, _ = self._line.recvmsg(2, socket.CMSG_LEN(_CREDENTIALS.size))
        except OSError:
            return b"", 0
        return data, _CREDENTIALS.unpack(ancillary[0][2])[0] if ancillary else 0

    def _measure(self) -> JailUsage:
        usage = JailUsage(self._limits.memory_bytes + min(self._given_bytes, scratch.used_bytes()), self._process.pid)
        usage.poll()
        return usage

    def _exceeds_memory(self, usage: JailUsage) -> bool:
        """Return whether memory use is over the limit. Files that the call adds count; its initial files do not."""
        return usage.memory_bytes - min(self._given_bytes, usage.disk_bytes) > self._limits.memory_bytes

    def _suspend(self) -> bool:
        """Suspend the template and kill all other processes of the app. Return whether this succeeded."""
        try:
            os.kill(self._template, signal.SIGSTOP)
        except ProcessLookupError:
            return False
        is_alone = self._kill_others()
        self._drain()
        return is_alone

    def _kill_others(self) -> bool:
        until = time.monotonic() + DYING_S
        while others := [pid for pid in list_processes() if pid not in self._lasting and _is_alive(pid)]:
            if time.monotonic() > until:
                return False
            for pid in others:
                with contextlib.suppress(ProcessLookupError):
                    os.kill(pid, signal.SIGKILL)
            time.sleep(0.001)
        return True

    def _drain(self) -> None:
        """Empty the pipes into the log. A pipe of the default size takes one read; an app can enlarge it 16 times."""
        for _ in range(16):
            if not (ready := select.select(self._streams, [], [], 0)[0]):
                return
            for stream in ready:
                self._read(stream)

    def _read(self, stream: int) -> None:
        with contextlib.suppress(BlockingIOError):  # the app can read its own pipes
            if data := os.read(stream, READ_BYTES):
                self.log.add(data)
            else:
                self._streams.remove(stream)


def _count_entries() -> int:
    status = os.statvfs(scratch.TOP)
    return status.f_files - status.f_ffree


def _is_alive(pid: int) -> bool:
    """Return whether any thread of the process runs. It looks like a zombie once its first thread has exited."""
    fields = read_process_fields(pid)
    return bool(fields) and (fields[0] not in b"ZX" or int(fields[17]) > 1)
