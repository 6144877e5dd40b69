"""Runs one jail: starts it, enforces its limits, and collects its results. The calling process is its *supervisor*.

`scratch` has the jail's writable directories. With `scratch.is_traced`, a ptrace tracer replaces bubblewrap.
"""

from __future__ import annotations

import contextlib
import errno
import os
import re
import select
import signal
import time
from collections.abc import Callable, Sequence
from functools import partial

import msgspec

from quorate.errors import UnsupportedMachine
from quorate.execute import linux_calls
from quorate.execute.engine import OUTPUT_BYTES_MAX, Execution, Glimpse, Tail
from quorate.execute.frames import READ_BYTES
from quorate.execute.limits.cpu_share import CpuAccount
from quorate.execute.sandbox import bubblewrap, disk_tree, result_files, scratch, tracer
from quorate.execute.sandbox.backend import MACHINE, VARIABLE
from quorate.execute.sandbox.bubblewrap_program import PINNED_PROGRAM
from quorate.execute.sandbox.command import JailCommand, JailHandles
from quorate.execute.sandbox.disk_watch import DiskWatch
from quorate.execute.sandbox.messages import JailProgress, RunCommand
from quorate.execute.sandbox.observer import Observer
from quorate.execute.sandbox.result_scan import ReserveReached, build_disk_full_error
from quorate.execute.sandbox.stray_files import Names, describe_stray_files, find_stray_files, list_stray_results
from quorate.execute.sandbox.usage import JailUsage, TracedUsage, count_started_threads, list_processes
from quorate.files.file_formatting import some
from quorate.model.claim import FUEL_PER_CPU_MS
from quorate.model.runs.live_log import PROGRESS_MAX, TAIL_BYTES
from quorate.model.runs.output import INCOMPLETE_REMARK, LIMIT_REMARK
from quorate.model.runs.trap import RunStatus

POLL_S = 0.05
REPORT_S = 0.5
PROGRESS_BYTES = 32
NOT_STARTED_CODE = 127
"""The exit code of a command that could not be started, as in a shell."""
# The byte strings below become part of a job's log, so they must be the same on every provider.
LEFT_OUT = b"left out of the result: %d links, pipes, or names that a result cannot have\n"
KILLED_CODE = 128 + signal.SIGKILL
SUPERVISOR_THREADS = 2
"""The supervisor's own threads. They may count towards the kernel's limit, but polling does not see them."""
NO_PROCESS = re.compile(rb"(?s)fork.{,500}Resource temporarily unavailable|can't start new thread|Cannot fork")
NO_SPACE = re.compile(rb"(?m)^OSError: \[Errno 28\] .*\n\Z")
"""Matches only the last line of the log, because a script may also quote such words from its input."""
TOO_MANY_PROCESSES = b"quorate: the program wanted more than %d processes and threads; start fewer at once, in a pool\n"
TOO_MANY_FILES = b"quorate: the program made more than %d files and folders; remove some, or write larger ones\n"
TOO_MUCH_PRINTED = b"quorate: the program printed more than 64 MiB; write large results to a file\n"
READ_ONLY = re.compile(rb"(?i)read-only file system|readonly database")
UNCHANGEABLE_INPUT = (
    b"quorate: a large input cannot be changed in place by a static program, or if it exceeds the output limit or a "
    b"quarter of the memory; raise those limits, open the file for reading only, or write a new file\n"
)
UNCHANGEABLE_IMAGE = (
    b"quorate: the program failed after it tried to write to a read-only path; fix: write results to "
    b"/work or by a relative path, and temporary files to /tmp\n"
)
EVASION_MS = 1_000
"""A paused program can resume itself with a timer. It is killed once it has computed this long during one pause."""
HELD_ONE_IN = 10  # a run counts as throttled if it was paused in more than one of this many polls
PASSES = 4  # how often `signal_all` lists the processes
REPAIR = "quorate runtime add native, which repairs a damaged copy"


class JailShare:
    """Limits all processes of a jail together to their CPU share, by pausing them while they are above it."""

    def __init__(self, per_mille: int) -> None:
        """Limit the sandbox to `per_mille` thousandths of one core, over all of its processes."""
        self.is_defied = False  # whether the program went on computing during a pause; see EVASION_MS
        self._account = CpuAccount(per_mille)
        self._stopped_at_ms = 0
        self._polls = 0
        self._pauses = 0
        self._pauses_in_a_row = 0

    @property
    def was_held(self) -> bool:
        """Whether the sandbox was paused to enforce its CPU limit for more than a tenth of the time."""
        return self._pauses * HELD_ONE_IN > self._polls

    def poll(self, cpu_ms: int) -> None:
        """Pause the sandbox's processes while they are above their CPU share. `cpu_ms` is their total CPU time."""
        self._polls += 1
        if self._account.rest_s(cpu_ms / 1000):
            self._pauses += 1
            self._pauses_in_a_row += 1
            if self._pauses_in_a_row <= 2:  # a pause is measured from its second poll; the jail ran during the first
                self._stopped_at_ms = cpu_ms
            self.is_defied = cpu_ms > self._stopped_at_ms + EVASION_MS
            signal_all(signal.SIGSTOP)
        elif self._pauses_in_a_row:
            self._pauses_in_a_row = 0
            signal_all(signal.SIGCONT)


def signal_all(number: signal.Signals) -> None:
    """Send a signal to every process of the jail. This takes several passes, because a process may fork before its
    signal arrives. Its child would keep computing, and appear to evade the CPU limit."""
    reached: set[int] = set()
    for _ in range(PASSES):
        for pid in sorted(set(list_processes()) - reached):
            reached.add(pid)
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, number)


def run(order: RunCommand, report: Callable[[JailProgress], None], descriptors: Sequence[int] = ()) -> Execution:
    """Run the command in `order` in a sandbox, and return how it ended, with its output and the resources that it used.

    This runs in the supervisor process. `report` receives progress. `descriptors` are the file descriptors for large
    inputs and results that came with the request.
    """
    began_s = time.monotonic()
    received = iter(descriptors)
    handles = JailHandles(*(None if handle is None else next(received) for handle in order.handles))
    order = msgspec.structs.replace(order, handles=handles)
    limits = order.command.limits
    try:
        scratch.fill(order.command, min(limits.disk_bytes or limits.memory_bytes, limits.memory_bytes), handles)
    except OSError as error:
        if error.errno != errno.ENOSPC:
            raise
        return _end_without_space(order.command)
    if order.command.needs_disk and not scratch.is_on_disk():
        return Execution(status=RunStatus.SCRATCH_LIMIT)
    observer = Observer(order.command) if order.command.is_observed else None
    jail = _Jail(order, began_s)
    jail.watch(report, observer)
    jail.end()
    observation = observer.finish() if observer else None
    usage = jail.usage
    disk_bytes = usage.disk_bytes + jail.measure_disk()
    return msgspec.structs.replace(
        jail.outcome(),
        cpu_ms=usage.cpu_ms,
        memory_peak_bytes=usage.memory_bytes,
        disk_peak_bytes=disk_bytes,
        observation=observation,
    )


def _has_uncounted_tree(command: JailCommand) -> bool:
    """Return whether the working directory is on a disk, and does not count towards the limits."""
    if scratch.is_traced:
        return bool(command.disk_folder) and not disk_tree.is_in_memory(scratch.TREE)
    return scratch.is_on_disk()


def _end_without_space(command: JailCommand) -> Execution:
    """Return the end of a run whose files did not fit. Raises WorldError if the local user's own disk is full."""
    limits = command.limits
    if command.needs_disk:
        return Execution(status=RunStatus.SCRATCH_LIMIT)
    if scratch.is_on_disk():
        raise build_disk_full_error()
    is_disk_lower = 0 < limits.disk_bytes < limits.memory_bytes
    return Execution(status=RunStatus.DISK_LIMIT if is_disk_lower else RunStatus.MEMORY_LIMIT)


def _start_disk_watch(command: JailCommand) -> DiskWatch | None:
    """Return a watch on the jail's files, if they are on disk and the job limits their size."""
    limits = command.limits
    if command.needs_disk:
        return DiskWatch(scratch.TREE, limits.scratch_bytes, command.reserve_bytes)
    if limits.disk_bytes and _has_uncounted_tree(command):
        return DiskWatch(scratch.TREE, limits.disk_bytes, 0)
    return None


def _build_killed_execution(remark: bytes) -> Execution:
    return Execution(status=RunStatus.NONZERO_EXIT, exit_code=KILLED_CODE, log=remark)


class CapturedStream:
    """The captured output of a stream. If it exceeds `size_max`, only its beginning and its end are kept."""

    def __init__(self, size_max: int) -> None:
        self.size = 0
        self.kept = bytearray()
        self._first = size_max // 2
        self._last = size_max - size_max // 2

    def add(self, data: bytes) -> None:
        self.size += len(data)
        self.kept += data
        del self.kept[self._first : max(0, len(self.kept) - self._last)]

    def tail(self) -> Tail:
        """Return the number of bytes that the stream has produced so far, and the last of them, for live progress."""
        return Tail(self.size, bytes(self.kept[-min(TAIL_BYTES, self._last) :]))


class _Jail:
    """A running bubblewrap or tracer process, with its output streams and its resource usage."""

    def __init__(self, order: RunCommand, began_s: float) -> None:
        """Start the requested command, and open its output streams. Its time counts from the monotonic time `began_s`.
        Raises UnsupportedMachine."""
        self._command = order.command
        self._limits = order.command.limits
        self._deadline_s = began_s + self._limits.run_ms / 1000
        self._is_late = False
        self._is_segment = order.command.carried is not None
        self._bubblewrap = order.backend.program
        self._handles = order.handles
        self._printed_bytes_max = min(self._limits.output_bytes, OUTPUT_BYTES_MAX)
        self.usage = JailUsage(self._limits.memory_bytes)
        if scratch.is_traced:
            self.usage = TracedUsage(self._limits.memory_bytes, counts_tree=not _has_uncounted_tree(order.command))
        self._disk = _start_disk_watch(order.command)
        self._share = JailShare(self._limits.cpu_cores * order.cpu_per_mille)
        status, write_end = os.pipe()
        try:
            start = tracer.start if scratch.is_traced else partial(bubblewrap.start, order.backend.program)
            self._process = start(order.command, write_end)
        except OSError as error:
            if scratch.is_traced or error.errno not in (errno.ENOENT, errno.EACCES, errno.ENOEXEC):
                raise
            fix = "install it outside /tmp, where every user can run it"
            if order.backend.program == PINNED_PROGRAM:
                fix = f"run {REPAIR}"
            raise UnsupportedMachine(f"bubblewrap does not start: {error.strerror}", fix=fix) from None
        os.close(write_end)
        assert self._process.stdout is not None
        assert self._process.stderr is not None
        self._output = CapturedStream(self._printed_bytes_max)
        self._log = CapturedStream(self._limits.log_bytes)
        self._status = CapturedStream(READ_BYTES)
        self._progress = CapturedStream(PROGRESS_BYTES)
        self._streams = {
            self._process.stdout.fileno(): self._output,
            self._process.stderr.fileno(): self._log,
            status: self._status,
            os.open(scratch.PROGRESS, os.O_RDWR): self._progress,
        }
        for stream in self._streams:
            os.set_blocking(stream, False)

    def watch(self, report: Callable[[JailProgress], None], observer: Observer | None = None) -> None:
        """Read the streams and report progress until the command exits or exceeds a limit."""
        ended = [] if scratch.is_traced else [linux_calls.pidfd_open(self._process.pid)]
        poll_at = report_at = time.monotonic() + POLL_S
        while (
            self._process.poll() is None
            and self._find_exceeded_limit() is None
            and self._find_disk_limit() is None
            and not self._has_too_many_threads(self._count_seen_threads())
            and not self._has_too_many_files()
        ):
            ready, _, _ = select.select([*ended, *self._streams], [], [], max(0, poll_at - time.monotonic()))
            for stream in self._streams.keys() & ready:
                self._read(stream)
            if not ended and self._status not in self._streams.values():  # that pipe closes only when the tracer exits
                self._process.wait()
            # Other runs are killed together with their supervisor, because nothing of them is collected.
            if self._limits.returns_files_at_limit and time.monotonic() >= self._deadline_s:
                self._is_late = self._process.poll() is None
            if time.monotonic() >= poll_at:
                self.usage.poll()
                if observer:
                    observer.poll()
                if self._disk:
                    self._disk.poll()
                self._require_free_space()
                self._share.poll(self.usage.cpu_ms)
                poll_at = time.monotonic() + POLL_S
            if time.monotonic() >= report_at:
                seen = Glimpse(self.usage.cpu_ms, self._read_progress(), self._output.tail(), self._log.tail())
                report(JailProgress(seen._replace(memory_bytes=self.usage.memory_bytes), self._share.was_held))
                report_at = time.monotonic() + REPORT_S

    def end(self) -> None:
        """Kill what is still running, and read the remaining output. New processes die with the jail's first one."""
        if scratch.is_traced:  # the tracer reaps the other processes, and collects their CPU time
            self._end_traced()
        else:
            signal_all(signal.SIGKILL)
        self._process.wait()
        with contextlib.suppress(ChildProcessError):
            while True:
                os.wait()
        while ready := select.select(list(self._streams), [], [], 0)[0]:
            self._read(ready[0])
        self.usage.poll()
        if self._disk:
            self._disk.finish()

    def measure_disk(self) -> int:
        """Return the size of the files that do not count as memory, after the jail has ended."""
        if self._disk:
            return self._disk.peak_bytes
        return disk_tree.measure_tree(scratch.TREE) if _has_uncounted_tree(self._command) else 0

    def _require_free_space(self) -> None:
        """Raise WorldError if a run of the local user writes to a disk that is nearly full."""
        if not self._command.needs_disk and scratch.is_on_disk() and not disk_tree.has_free_space(scratch.TREE):
            raise build_disk_full_error(disk_tree.SPARE_BYTES)

    def _end_traced(self) -> None:
        while self._process.poll() is None:
            signal_all(signal.SIGKILL)
            time.sleep(0.001)

    def outcome(self) -> Execution:
        """Return the status, the output and the result files of a sandboxed command that has ended.

        A run that exceeded a limit returns no output. Each provider stops it at a different moment, and they must still
        agree. The exception is `Limits.returns_files_at_limit`.
        """
        self._require_free_space()
        if self._is_late and not self._is_segment:
            return self._collect_result(RunStatus.CPU_SHARE if self._share.was_held else RunStatus.WALL_CLOCK)
        if limit := self._find_disk_limit():  # first, because a failed write can cause any other ending
            return Execution(status=limit)
        if refused := self._detect_exhausted_resource():
            return refused
        limit = self._find_exceeded_limit()
        if limit and not (limit is RunStatus.OUT_OF_FUEL and self._limits.returns_files_at_limit):
            is_printed = limit is RunStatus.OUTPUT_LIMIT and self._limits.output_bytes > OUTPUT_BYTES_MAX
            return Execution(status=limit, log=TOO_MUCH_PRINTED if is_printed else b"")
        return self._collect_result(limit)

    def _collect_result(self, limit: RunStatus | None) -> Execution:
        """Return the output and the files of a command that has exited, or was stopped at a `limit`."""
        code = 0 if limit else self._read_exit_code()
        # What a member happens to find when it stops a run must not change its vote.
        fixed_status = None if self._is_segment else limit
        strays = self._find_stray_files()
        try:
            collected = result_files.collect_files(
                self._command,
                self._output.size,
                self._handles.results,
                is_stopped=bool(limit),
                strays=list_stray_results(strays),
            )
        except ReserveReached:
            return Execution(status=fixed_status or RunStatus.SCRATCH_LIMIT)
        if collected is None:
            return Execution(status=fixed_status or RunStatus.OUTPUT_LIMIT)
        if code and self._has_large_inputs() and READ_ONLY.search(self._log.kept):
            self._log.add(UNCHANGEABLE_INPUT)
        if code and self._command.advises_on_writes and READ_ONLY.search(self._log.kept):
            self._log.add((b"" if self._log.kept.endswith(b"\n") else b"\n") + UNCHANGEABLE_IMAGE)
        if collected.left_out:
            self._remark_on_left_out(collected.left_out)
        named, incomplete_patterns = result_files.match_left_out(collected.left_out, self._command.vote_on)
        if named:
            self._log.add(INCOMPLETE_REMARK + f"{some(named)}\n".encode())
        if remark := describe_stray_files(strays):
            is_line_open = self._log.kept and not self._log.kept.endswith(b"\n")
            self._log.add(b"\n" + remark if is_line_open else remark)
        if limit:
            self._remark_on_limit()
        return Execution(
            status=limit or (RunStatus.NONZERO_EXIT if code else RunStatus.SUCCESS),
            exit_code=code,
            output=bytes(self._output.kept),
            log=bytes(self._log.kept),
            files=collected.files,
            removed=() if limit else collected.missing,  # a starter may only have moved them
            symlinks=collected.symlinks,
            tree_paths=(*collected.tree.links, *collected.tree.folders) if self._command.vote_on else (),
            incomplete_patterns=incomplete_patterns,
        )

    def _remark_on_limit(self) -> None:
        if self._log.kept and not self._log.kept.endswith(b"\n"):
            self._log.add(b"\n")
        self._log.add(LIMIT_REMARK % (b"time" if self._is_late else b"processor time"))

    def _remark_on_left_out(self, paths: Sequence[str]) -> None:
        command = self._command
        self._log.add(LEFT_OUT % len(paths))
        # Other runs must log like earlier releases, and a log that is voted on must not have a random name.
        if command.is_observed or (command.has_writable_root and not command.is_log_voted):
            self._log.add(f"left out: {some(sorted(paths))}\n".encode())

    def _find_stray_files(self) -> set[Names]:
        command = self._command
        if not command.has_writable_root:
            return set()
        return find_stray_files(command, scratch.place(scratch.ROOT_CHANGES), scratch.BASE / command.image)

    def _detect_exhausted_resource(self) -> Execution | None:
        """Return the result to report for a run that failed for lack of processes, inodes or space, or else None.

        It may have ended between two polls, so its log is searched too. This applies only to deterministic (pinned)
        runs. Others keep their logs, because providers on older releases vote on those. Raises WorldError if the real
        disk is full.
        """
        if not (self._command.is_pinned and (self._process.returncode or self._was_refused_a_process())):
            return None
        if self._has_too_many_threads(self._count_wanted_threads()):
            return _build_killed_execution(TOO_MANY_PROCESSES % self._command.processes_max)
        if scratch.has_all_entries() or self._has_too_many_files():
            return _build_killed_execution(TOO_MANY_FILES % scratch.ENTRIES_MAX)
        if not NO_SPACE.search(self._log.kept):
            return None
        if self._command.needs_disk and self.usage.memory_bytes > self._limits.memory_bytes:
            return None  # it has filled /dev/shm
        return _end_without_space(self._command)

    def _count_wanted_threads(self) -> int:
        if scratch.is_traced or not NO_PROCESS.search(self._log.kept):
            return self._count_seen_threads()
        return count_started_threads()

    def _count_seen_threads(self) -> int:
        return self._command.processes_max if self._was_refused_a_process() else self.usage.threads

    def _was_refused_a_process(self) -> bool:
        """Return whether the tracer has reported the limit. Polls can miss it, as refused children exit at once."""
        return tracer.TOO_MANY_PROCESSES in self._status.kept

    def _has_too_many_files(self) -> bool:
        return isinstance(self.usage, TracedUsage) and self.usage.entries > scratch.ENTRIES_MAX

    def _has_large_inputs(self) -> bool:
        """Return whether the command has large input files, which are mounted read-only instead of copied."""
        return self._limits.allows_large and bool(result_files.find_inputs(self._command))

    def _has_too_many_threads(self, threads: int) -> bool:
        """Return whether this many threads reach the sandbox's limit. Only deterministic (pinned) runs can."""
        return self._command.is_pinned and threads + SUPERVISOR_THREADS >= self._command.processes_max

    def _read_progress(self) -> int | None:
        """Return the last number that the program wrote to /dev/progress, or None if it is not valid."""
        last = b"".join(self._progress.tail().data.split()[-1:])
        return int(last) if last.isdigit() and int(last) <= PROGRESS_MAX else None

    def _read_exit_code(self) -> int:
        """Return the command's exit code. Raises UnsupportedMachine if bubblewrap itself failed."""
        if bubblewrap.HAS_RUN in self._status.kept:
            return self._process.returncode
        if self._log.kept.startswith(bubblewrap.NOT_STARTED):
            return NOT_STARTED_CODE
        # If bubblewrap was killed, the log may be the guest's.
        cause = self._log.kept[:200].decode(errors="replace") if self._process.returncode == 1 else "it was killed"
        if scratch.is_traced:
            raise UnsupportedMachine(f"the tracer failed: {cause.strip()}", fix=f"set {VARIABLE}={MACHINE}")
        fix = "install bubblewrap 0.8 or newer, and allow user namespaces"
        if self._bubblewrap == PINNED_PROGRAM:
            fix = f"allow user namespaces, and run {REPAIR}"
        raise UnsupportedMachine(f"bubblewrap failed: {cause.strip()}", fix=fix)

    def _find_disk_limit(self) -> RunStatus | None:
        if not (self._disk and self._disk.is_exceeded):
            return None
        return RunStatus.SCRATCH_LIMIT if self._command.needs_disk else RunStatus.DISK_LIMIT

    def _find_exceeded_limit(self) -> RunStatus | None:
        if self.usage.memory_bytes > self._limits.memory_bytes:
            return RunStatus.MEMORY_LIMIT
        if 0 < self._limits.disk_bytes < self.usage.disk_bytes:
            return RunStatus.DISK_LIMIT
        if self._share.is_defied:
            return RunStatus.CPU_SHARE
        if self._output.size > self._printed_bytes_max:
            return RunStatus.OUTPUT_LIMIT
        # A late segment must be a result, and `wall_clock` is none. Either way, only the used processor time is billed.
        if self._is_late or self.usage.cpu_ms * FUEL_PER_CPU_MS > self._limits.fuel:
            return RunStatus.OUT_OF_FUEL
        return None

    def _read(self, stream: int) -> None:
        """Capture the available output from the file descriptor `stream`, and stop watching it at end of file."""
        with contextlib.suppress(BlockingIOError):  # a guest can empty its own pipes before this read
            if data := os.read(stream, READ_BYTES):
                self._streams[stream].add(data)
            else:
                del self._streams[stream]
