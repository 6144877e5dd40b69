"""The "front": the process that the user started. It passes its command to a fork of the warm (preloaded) process,
forwards signals, and waits for the exit code. If the handover fails, the front runs the command itself."""

from __future__ import annotations

import _socket
import os
import stat
import sys

from quorate.cli.job_commands import JOB_COMMANDS
from quorate.cli.warm import fingerprint
from quorate.cli.warm.messages import BEGUN, NUMBER_BYTES_MAX, HandedCommand
from quorate.errors import InvalidField, WorldError
from quorate.home.paths import WARM, has_current_format, has_listener, home_path

TYPE_CHECKING = False
if TYPE_CHECKING:
    import signal
else:
    import _signal as signal

VARIABLE = "QUORATE_WARM_SECONDS"
IDLE_S, IDLE_S_MAX = 600, 86_400
SHARES = "shares"
"""Commands with this word use a separate warm process, so that the others need not load numpy."""
RERUN = "rerun"
PUBLISH = "publish"
GROUPS = (
    "account", "audit", "case", "channel", "clause", "compute", "contract", "cover", "credential", "data", "dispute",
    "event", "friend", "grant", "market", "note", "policy", "reservation", "service", "stake", "tenant", "ticket",
    "token",
)  # fmt: skip
"""Command groups that mostly call the node's API. Others start processes, run for hours, or must work offline."""
OWN_CODE = ["contract", "test"]
"""This command is never forked, because it runs user code that may need the terminal, `sys.argv` or `atexit`."""
PATIENCE_S = 5.0
"""How long a front waits for a fork, including the time that a new warm process needs to load."""
_terminations: list[int] = []
"""The signals that were forwarded as SIGINT. The exit code reports the first."""


def hand_over(given: list[str]) -> int | None:
    """Run the command in a fork and return its exit code, or return None if the caller must run it. Raise InvalidField
    for an invalid QUORATE_WARM_SECONDS, and WorldError if the fork was killed."""
    home, words = _without_home(given)
    if os.name != "posix" or not _may_be_warm(words) or not (idle_s := _idle_s()):
        return None
    try:
        home, numbers = home_path(home), _list_fds()
        kind = fingerprint.WITH_NUMPY if SHARES in words else fingerprint.PLAIN
        if not kind and _runs_here(words):
            home, kind = _find_runtime_dir(), fingerprint.WITH_WORKERS
        elif not (has_listener(home) and has_current_format(home)):
            return None
        if numbers[:3] != [0, 1, 2] or any(map(_is_device, words)) or fingerprint.is_traced():
            return None
        connection = _connect(os.path.join(home, WARM), idle_s, kind)
    except OSError:
        return None
    try:
        return _exit_code(connection, words[0]) if _start_in_fork(connection, given, numbers) else None
    finally:
        connection.close()


def _may_be_warm(words: list[str]) -> bool:
    names = [word for word in words if not word.startswith("-")]
    if any(word.partition("=")[0] in ("--on", "--slurm") or word.startswith("on-") for word in words):
        return False  # ssh needs the terminal for its prompts. The id of a run on a host begins with "on-".
    return bool(words) and words[0] in (*GROUPS, SHARES, RERUN, PUBLISH, *JOB_COMMANDS) and names[:2] != OWN_CODE


def _runs_here(words: list[str]) -> bool:
    if words[0] == RERUN:
        return "--network" not in words
    if words[0] != "run":
        return words[0] == PUBLISH
    # Find the first word that is certainly positional, since only the fork knows which options take a value.
    end = next((at for at in range(1, len(words)) if "-" not in (words[at - 1][:1], words[at][:1])), None)
    is_saved = "--save" in words[:end] or (end is None and _has_saved_command())
    return is_saved or "--here" in words or "--bundle" in words


def _has_saved_command() -> bool:
    from quorate.files.project_files import SAVED_COMMAND_FILE  # Lazy, to keep other commands fast.

    return os.path.lexists(SAVED_COMMAND_FILE)


def _find_runtime_dir() -> str:
    """Return the directory for the warm process of `run --here`, which neither needs nor writes to a home."""
    folder = os.environ.get("XDG_RUNTIME_DIR") or os.environ.get("XDG_CACHE_HOME") or os.path.expanduser("~/.cache")
    return os.path.abspath(os.path.join(folder, "quorate"))


def _idle_s() -> int:
    text = os.environ.get(VARIABLE) or str(IDLE_S)
    if not (text.isdecimal() and len(text) < 10 and int(text) <= IDLE_S_MAX):
        fix = "set it to a number in this range, or to 0 to run every command without a warm process"
        raise InvalidField(
            f"{text[:20]!r} is not a valid number of seconds",
            field=VARIABLE,
            limit=f"0 to {IDLE_S_MAX} seconds",
            fix=fix,
        )
    return int(text)


def _without_home(given: list[str]) -> tuple[str, list[str]]:
    """Return the value of --home and the other words. This only locates the warm process; the fork parses again."""
    given = given[: given.index("--")] if "--" in given else given
    words = [part for word in given for part in (word.split("=", 1) if word.startswith("--") else [word])]
    if "--home" not in words[:-1]:
        return "", words
    at = words.index("--home")
    return words[at + 1], words[:at] + words[at + 2 :]


def _is_device(word: str) -> bool:
    """Return whether the word names a device, such as a terminal. A fork runs in another session, so it could not open
    /dev/tty and would not be stopped when it reads in the background."""
    if word == "-":
        return os.isatty(0)
    return word != os.devnull and os.path.exists(word) and stat.S_ISCHR(os.stat(word).st_mode)


def _list_fds() -> list[int]:
    """Return all open descriptors except that of the listing itself. `--input <(...)` may refer to any of them."""
    return sorted(int(name) for name in os.listdir("/proc/self/fd") if os.path.lexists(f"/proc/self/fd/{name}"))


def _connect(folder: str, idle_s: int, kind: int) -> _socket.socket:
    os.makedirs(folder, 0o700, exist_ok=True)
    found = os.lstat(folder)
    if found.st_uid != os.geteuid() or found.st_mode & 0o077:
        raise PermissionError("other users can access the directory of the warm process")
    path = os.path.join(folder, fingerprint.socket_name(kind))
    connection = _socket.socket(_socket.AF_UNIX, _socket.SOCK_SEQPACKET)
    connection.settimeout(PATIENCE_S)
    connection.setsockopt(_socket.SOL_SOCKET, _socket.SO_PASSCRED, 1)
    if connection.connect_ex(path):
        from quorate.cli.warm.launch import connect_or_launch

        connect_or_launch(connection, path, idle_s)
    return connection


def _start_in_fork(connection: _socket.socket, given: list[str], numbers: list[int]) -> bool:
    """Send the command, and return whether a fork has started it."""
    try:
        fingerprint.peer_of(connection)
        # Wait for the fork's greeting first: descriptors queued in a socket would keep the caller's pipes open.
        fork = _receive_pid(connection)
        fingerprint.require_alike(fork)
    except (OSError, ValueError):
        return False
    # Now only the fork decides who runs the command, so wait without a timeout and defer Ctrl-C.
    connection.settimeout(None)
    before = signal.pthread_sigmask(signal.SIG_BLOCK, {signal.SIGINT, signal.SIGTSTP})
    try:
        if begun := _send_command(connection, given, numbers):
            _pass_signals_to(fork)
            if _runs_here(_without_home(given)[1]):
                _interrupt_on_termination(fork)
        return begun
    finally:
        signal.pthread_sigmask(signal.SIG_SETMASK, before)


def _receive_pid(connection: _socket.socket) -> int:
    """Receive the fork's pid. Raise ValueError unless the kernel confirms it, since a confined peer could lie."""
    packet, ((_, _, credentials),), _, _ = connection.recvmsg(NUMBER_BYTES_MAX, _socket.CMSG_LEN(12))
    if int(packet) != memoryview(credentials).cast("I")[0]:
        raise ValueError("the peer reported a process id that is not its own")
    return int(packet)


def _send_command(connection: _socket.socket, given: list[str], numbers: list[int]) -> bool:
    umask = os.umask(0o077)
    os.umask(umask)
    command = HandedCommand(fingerprint.interpreter(), umask, numbers, given, dict(os.environb))
    try:
        lifeline, _ = os.pipe()  # The write end stays open until this process exits, for any reason.
        descriptors = (lifeline, os.open(".", os.O_PATH), *numbers)
        packed = b"".join(number.to_bytes(4, sys.byteorder) for number in descriptors)
        connection.sendmsg([command.to_bytes()], [(_socket.SOL_SOCKET, _socket.SCM_RIGHTS, packed)])
    except OSError:
        return False
    return _next_packet(connection) == BEGUN


def _pass_signals_to(fork: int) -> None:
    """Forward Ctrl-C and Ctrl-Z to the fork. If a signal kills this process, the `lifeline` pipe kills the fork."""

    def send(number: int, _: object = None) -> None:
        try:
            os.kill(fork, number)
        except ProcessLookupError:
            return

    def suspend(number: int, _: object) -> None:
        send(signal.SIGSTOP)
        signal.signal(number, signal.SIG_DFL)
        signal.raise_signal(number)  # returns after `fg` or `bg`
        signal.signal(number, suspend)
        send(signal.SIGCONT)

    for number, handler in ((signal.SIGINT, send), (signal.SIGTSTP, suspend)):
        if signal.getsignal(number) != signal.SIG_IGN:
            signal.signal(number, handler)


def _interrupt_on_termination(fork: int) -> None:
    """Forward the first SIGTERM or SIGHUP to the fork as SIGINT, so that a local run can remove its files."""

    def interrupt(received: int, _: object) -> None:
        _terminations.append(received)
        for number in endings:
            signal.signal(number, lambda *_: None)
        try:
            os.kill(fork, signal.SIGINT)
        except ProcessLookupError:
            return

    endings = [number for number in (signal.SIGTERM, signal.SIGHUP) if signal.getsignal(number) != signal.SIG_IGN]
    for number in endings:
        signal.signal(number, interrupt)


def _exit_code(connection: _socket.socket, group: str) -> int:
    if code := _next_packet(connection):
        return 128 + _terminations[0] if _terminations and int(code) else int(code)
    if group in (*JOB_COMMANDS, "compute", SHARES):
        fix = "run quorate list to see whether a job was accepted"
    else:
        fix = "check whether the command took effect before you repeat it"
    raise WorldError("the background process that ran this command was killed", field="command", fix=fix)


def _next_packet(connection: _socket.socket) -> bytes:
    """Return the fork's next packet, or b"" if it has exited."""
    try:
        return connection.recv(NUMBER_BYTES_MAX)
    except ConnectionError:
        return b""
