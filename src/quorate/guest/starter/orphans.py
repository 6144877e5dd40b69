"""Tells a process that a script has left at work from a helper, which only waits for requests that will not come."""

import os

HELPERS = (b"resource_tracker", b"semaphore_tracker", b"popen_loky_posix")
"""Words in the commands of Python's helpers that wait at a pipe. Other helpers are servers."""
_LISTENING = "00010000"  # the flags of a server's socket in /proc/net/unix


def is_any_working(processes: "set[str]") -> bool:
    """Return whether ending these processes may lose output. One that sleeps may still write, so it counts. Providers
    vote on the answer, so it must not depend on how busy a server is."""
    others = [name for name in processes if not any(word in _read(f"{name}/cmdline") for word in HELPERS)]
    listening = _list_listening_sockets()
    return any(listening.isdisjoint(_list_open_files(name)) and os.path.exists(f"/proc/{name}/exe") for name in others)


def _list_listening_sockets() -> "set[str]":
    """A job has only Unix sockets, with which the shim also imitates a loopback network."""
    rows = map(str.split, os.fsdecode(_read("self/net/unix")).splitlines())
    return {f"socket:[{fields[6]}]" for fields in rows if fields[6:] and fields[3] == _LISTENING}


def _list_open_files(process: str) -> "list[str]":
    try:
        return [os.readlink(entry.path) for entry in os.scandir(f"/proc/{process}/fd")]
    except OSError:
        return []


def _read(path: str) -> bytes:
    try:
        with open(f"/proc/{path}", "rb") as file:
            return file.read()
    except OSError:  # the process has ended
        return b""
