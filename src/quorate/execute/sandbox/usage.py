"""Measures the total resource usage of a jail's processes from /proc (proc(5)), in its parent, the *supervisor*.

An unprivileged user rarely has a control group that could enforce limits. The supervisor therefore polls often, and
stops a jail that exceeds a limit. With `scratch.is_traced`, a ptrace tracer runs the jail without namespaces.
"""

from __future__ import annotations

import contextlib
import ctypes
import os
import re
import resource
import stat
import time
from collections.abc import Iterable, Iterator
from pathlib import Path

from quorate.execute.sandbox import scratch
from quorate.model.units import KIB

PROC = "/proc"
"""Paths are strings here, because pathlib would take most of the time of a poll."""
BLOCK_BYTES = 8 * KIB  # the size of one read
TICKS_PER_S = os.sysconf("SC_CLK_TCK")
SOCKET_BYTES = 512 * KIB
"""The memory counted for each socket: the most that its buffer can hold."""
WALKS_ONE_IN = 50
"""The supervisor spends at most one part in this many of its time on adding up file sizes."""
BUBBLEWRAP_PID = 2
"""The supervisor has pid 1. Bubblewrap's outer process is next, and stays outside the jail's network namespace."""
_HELD = re.compile(rb"\n(?:RssAnon|VmSwap):\s+(\d+)")  # a process's anonymous memory
_SHARE = re.compile(rb"\n(?:Pss_Anon|SwapPss):\s+(\d+)")  # the same, with shared pages divided among their users
_TABLES = re.compile(rb"\nVmPTE:\s+(\d+)")  # its page tables
_PARENT = re.compile(rb"\nPid:\s+(\d+)\nPPid:\s+(\d+)")
_KCMP = {"x86_64": 312, "aarch64": 272}.get(os.uname().machine)  # the number of the system call kcmp(2)
_KCMP_VM = 1
_SOCKETS = re.compile(rb"^sockets: used (\d+)")


def list_processes() -> list[int]:
    """Return the ids of all processes in the namespace except the supervisor, oldest first."""
    if scratch.is_traced:
        return _list_traced_processes()
    assert os.readlink(f"{PROC}/self") == "1", "only a supervisor has a /proc with nothing but its jail"
    return sorted(map(int, filter(str.isdigit, os.listdir(PROC))))[1:]


def _list_traced_processes() -> list[int]:
    """Return the host pids of the jail's processes, which the tracer stores as symlink targets (`c/proc.c`)."""
    pids = []
    for name in sorted(os.listdir(scratch.TOP / "proc"), key=int)[1:]:
        with contextlib.suppress(FileNotFoundError):
            pids.append(int(os.readlink(f"{scratch.TOP}/proc/{name}")))
    return pids


def read_process_fields(pid: int) -> list[bytes]:
    """Return the fields of a process's `stat` file that follow its name, or none if it has exited."""
    return _read(f"{PROC}/{pid}/stat").rpartition(b")")[2].split()


def count_started_threads() -> int:
    """Return how many threads the namespace has ever had. The last field of `loadavg` is the newest process id."""
    return int(_read(f"{PROC}/loadavg").split()[-1])


class JailUsage:
    """The peak CPU time, memory, disk use and number of threads that polls have seen in a jail."""

    def __init__(self, memory_bytes_max: int, bubblewrap_pid: int = BUBBLEWRAP_PID) -> None:
        """Start with all peaks at zero. Near `memory_bytes_max`, the limit, memory is measured more exactly."""
        self._bubblewrap_pid = bubblewrap_pid
        self.cpu_ms = 0
        self.memory_bytes = 0
        self.disk_bytes = 0
        self.threads = 0
        self._memory_bytes_max = memory_bytes_max
        self._ticks: dict[int, int] = {}
        self._ticks_seen = 0

    def poll(self) -> None:
        """Measure the jail now, and update the peaks."""
        pids = list_processes()
        files_bytes = self._measure_files()
        self.disk_bytes = max(self.disk_bytes, files_bytes)
        stats = {pid: read_process_fields(pid) for pid in pids}
        self.threads = max(self.threads, sum(int(fields[17]) for fields in stats.values() if fields))
        self.cpu_ms = max(self.cpu_ms, self._measure_cpu_ms(stats))
        inside = [pid for pid in pids if pid != self._bubblewrap_pid]
        self.memory_bytes = max(self.memory_bytes, self._measure_memory(inside, files_bytes))

    def _measure_files(self) -> int:
        return scratch.used_bytes()

    def _count_sockets(self, threads: Iterable[str]) -> int:
        return next((_sum(_SOCKETS, _read(f"{thread}/net/sockstat")) for thread in threads), 0)

    def _measure_cpu_ms(self, stats: dict[int, list[bytes]]) -> int:
        """Return the CPU time of all processes so far, given the fields of each one's `stat` file.

        The kernel adds the time of an exited process to its parent's, unless the parent opts out. This method therefore
        also sums the times that the polls have seen, and returns the larger amount.
        """
        ticks = {}
        with_children = 0
        for pid, fields in stats.items():
            times = [int(field) for field in fields[11:15]]
            ticks[pid] = sum(times[:2])
            with_children += sum(times)
            self._ticks_seen += max(0, ticks[pid] - self._ticks.get(pid, 0))
        self._ticks = ticks
        ended = resource.getrusage(resource.RUSAGE_CHILDREN)
        counted_s = ended.ru_utime + ended.ru_stime + with_children / TICKS_PER_S
        return int(1000 * max(counted_s, self._ticks_seen / TICKS_PER_S))

    def _measure_memory(self, pids: list[int], files_bytes: int) -> int:
        """Return the bytes that these processes, their page tables, their sockets and the jail's files take."""
        threads = dict(filter(None, map(_find_living_thread, pids)))
        sockets = self._count_sockets(threads)
        statuses = b"".join(threads.values())
        beside = files_bytes + sockets * SOCKET_BYTES + KIB * _sum(_TABLES, statuses)
        roughly = beside + KIB * _sum(_HELD, statuses)
        if roughly <= self._memory_bytes_max:
            return roughly
        # Forked processes share pages. Counting each page once is slow, so it is done only when it matters.
        separate = (thread for thread, status in threads.items() if not _shares_memory_with_parent(status, pids))
        return beside + KIB * sum(_sum(_SHARE, _read(f"{thread}/smaps_rollup")) for thread in separate)


class TracedUsage(JailUsage):
    """The usage of a jail without namespaces. Its files must be added up one by one, which is done less often."""

    def __init__(self, memory_bytes_max: int, *, counts_tree: bool) -> None:
        """Start measuring. Without `counts_tree`, the working directory is on disk and only free space limits it."""
        super().__init__(memory_bytes_max, bubblewrap_pid=0)
        self.entries = 0
        self._folders = [scratch.SHARED, *([scratch.TREE] if counts_tree else [])]
        self._files_bytes = 0
        self._walk_at = 0.0

    def _measure_files(self) -> int:
        if (began := time.monotonic()) >= self._walk_at or not list_processes():
            sizes = dict(_list_sizes(self._folders))
            self.entries = max(self.entries, len(sizes))
            self._files_bytes = sum(sizes.values()) + len(sizes) * scratch.ENTRY_BYTES
            self._walk_at = began + WALKS_ONE_IN * (time.monotonic() - began)
        return self._files_bytes

    def _count_sockets(self, threads: Iterable[str]) -> int:
        return 0  # the kernel's count would cover the whole machine


def _list_sizes(folders: Iterable[Path]) -> Iterator[tuple[int, int]]:
    """Yield the inode and allocated bytes of every entry below the directories, tolerating concurrent changes."""
    waiting = list(map(str, folders))
    while waiting:
        with contextlib.suppress(OSError), os.scandir(waiting.pop()) as entries:
            for entry in entries:
                with contextlib.suppress(FileNotFoundError):
                    status = entry.stat(follow_symlinks=False)
                    is_folder = stat.S_ISDIR(status.st_mode)
                    waiting += [entry.path] if is_folder else []
                    yield status.st_ino, 0 if is_folder else status.st_blocks * 512


def _find_living_thread(pid: int) -> tuple[str, bytes] | None:
    """Return the /proc path and the status of a running thread of the process, or None.

    A process whose first thread has exited shows its memory only through another.
    """
    process = f"{PROC}/{pid}"
    if _HELD.search(status := _read(f"{process}/status")):
        return process, status
    with contextlib.suppress(OSError):
        for name in os.listdir(f"{process}/task"):
            if _HELD.search(status := _read(f"{process}/task/{name}/status")):
                return f"{process}/task/{name}", status
    return None


def _shares_memory_with_parent(status: bytes, pids: list[int]) -> bool:
    """Return whether a process has the address space of its parent, which is one of `pids`. That is so between vfork(2)
    and the start of the new program, and counting it twice would stop some honest providers and not others."""
    found = _PARENT.search(status)
    if not found or _KCMP is None or int(found[2]) not in pids:
        return False
    return bool(ctypes.CDLL(None).syscall(_KCMP, int(found[1]), int(found[2]), _KCMP_VM, 0, 0) == 0)


def _sum(pattern: re.Pattern[bytes], text: bytes) -> int:
    return sum(map(int, pattern.findall(text)))


def _read(path: str) -> bytes:
    """Return the content of a /proc file, or nothing if its process has just exited.

    These files are one record each, so a short read is the last.
    """
    try:
        file = os.open(path, os.O_RDONLY)
        try:
            content = block = os.read(file, BLOCK_BYTES)
            while len(block) == BLOCK_BYTES:
                content += (block := os.read(file, BLOCK_BYTES))
            return content
        finally:
            os.close(file)
    except OSError:
        return b""
