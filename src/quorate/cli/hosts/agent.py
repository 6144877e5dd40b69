"""Serves the requests for one detached run on its host: `python -m quorate.cli.hosts.agent RUN`.

The driver (`cli/host_driver.py`) is the process that executes the run. The run's directory contains:
    tree/            the project's files; `sent` lists the uploaded ones, and `seen` caches the digests
    order, key       the command, and the digest of the command and files
    lock, alive      the driver holds `lock`; it also touches `alive`, for login nodes that do not share locks
    stdout, stderr   the driver's output; its exit code goes to `exit`
    cancel           a flag file that makes the driver stop
    spool/           the files of Slurm jobs
"""

from __future__ import annotations

import contextlib
import fcntl
import os
import shutil
import subprocess
import sys
import time
from collections.abc import Iterable
from pathlib import Path
from typing import Any

import msgspec

from quorate.api.error_codes import problem_of
from quorate.cli.hosts import messages
from quorate.cli.hosts.messages import PIECE_BYTES, FileEntry, Listing, Pieces, State, Status
from quorate.cli.ssh.installer import StepFailed, serve_requests
from quorate.errors import DISK_FULL_CODES, QuorateError, WorldError
from quorate.execute.slurm import commands
from quorate.files.replacement import open_replacement

VARIABLE = "QUORATE_RUNS"  # the environment variable that overrides the directory ~/quorate-runs
WAIT_S = 10
POLL_S = 0.03
SILENT_S = 180  # a driver on another login node counts as lost if it has not touched `alive` for this long
CANCEL_S = 120  # how long `cancel` waits for the run to stop


class HostedRun:
    """One run's directory. Each public method serves a request, except `record_results`, which the driver calls."""

    def __init__(self, name: str) -> None:
        self.folder = Path(os.path.expanduser(os.environ.get(VARIABLE) or "~/quorate-runs"), name).absolute()
        self._tree = self.folder / "tree"
        self._token = os.urandom(8).hex().encode()
        self._wanted = Listing()

    def status(self, offsets: tuple[int, int] | None = None, waits: bool = False) -> Status:
        """Return the state and the output from `offsets` on. With `waits`, wait up to `WAIT_S` for a change."""
        deadline = time.monotonic() + WAIT_S * waits
        while True:
            state = self._find_state()  # Read the state first, so that a finished run's output is complete.
            new = [self._read(*one) for one in zip(("stdout", "stderr"), offsets or (), strict=False)]
            if any(new) or state != "running" or time.monotonic() >= deadline:
                break
            time.sleep(POLL_S if self._measure_age_s("key") < WAIT_S else 10 * POLL_S)
        code = int(self._read("exit")) if state == "ended" else None
        elapsed_s = self._measure_age_s("key") - (0 if state == "running" else self._measure_age_s("alive"))
        line = self._read("stderr", -1000).decode(errors="replace").strip().rpartition("\n")[2]
        return Status(state, self._read("key").decode(), code, max(0, int(elapsed_s)), line, *new)

    def begin(self, listing: bytes) -> Listing:
        """Begin an upload: delete the files that are not in `listing`, and return those that must be sent."""
        self.folder.mkdir(mode=0o700, parents=True, exist_ok=True)
        # This process may outlive its connection, so only the one whose token is in `sender`, the newest, may upload.
        # The file is overwritten in place, which works even on a full disk.
        with open(os.open(self.folder / "sender", os.O_WRONLY | os.O_CREAT, 0o600), "wb") as file:
            file.write(self._token)
        self._require_upload_access()
        for name in ("key", "cancel"):
            (self.folder / name).unlink(missing_ok=True)
        self._wanted = wanted = msgspec.msgpack.decode(listing, type=Listing)
        kept = {self._tree / path for path in (*wanted.files, *wanted.folders)}
        folders = {*(self._tree / path for path in wanted.folders), *(one for path in kept for one in path.parents)}
        for path in sorted(self._tree.rglob("*"), reverse=True):
            if path.is_dir() and not path.is_symlink():
                if path not in folders:
                    shutil.rmtree(path)
            elif path not in kept or path in folders or path.is_symlink():
                path.unlink()
        return Listing(messages.list_changed(wanted.files, self._scan()))

    def put(self, pieces: bytes) -> Listing:
        self._require_upload_access()
        for piece in msgspec.msgpack.decode(pieces, type=Pieces).pieces:
            messages.write_piece(self._tree / piece.path, piece)
        return Listing()

    def start(self, order: bytes, key: str) -> Listing:
        """Verify the uploaded files, and start the driver in a new session."""
        self._complete_tree()
        self._require_upload_access()
        with contextlib.ExitStack() as stack:
            lock = stack.enter_context((self.folder / "lock").open("a"))
            fcntl.flock(lock, fcntl.LOCK_EX)
            # Reserve space in `exit`, so that the driver can write its exit code even if the disk quota is used up.
            for name, content in (("order", order), ("sent", msgspec.msgpack.encode(self._wanted)), ("exit", b"   ")):
                self._write(name, content)
            stdout, stderr = (stack.enter_context((self.folder / name).open("wb")) for name in ("stdout", "stderr"))
            self._write("alive", os.uname().nodename.encode())
            self._write("key", key.encode())
            command = [sys.executable, "-P", "-m", "quorate.cli.host_driver", str(self.folder), str(lock.fileno())]
            subprocess.Popen(
                command,
                stdin=subprocess.DEVNULL,
                stdout=stdout,
                stderr=stderr,
                pass_fds=[lock.fileno()],
                start_new_session=True,
            )
        return Listing()

    def results(self) -> Listing:
        """Return the list of result files that the driver recorded at the end of the run."""
        return msgspec.msgpack.decode((self.folder / "results").read_bytes(), type=Listing)

    def get(self, pieces: bytes) -> Pieces:
        wanted = msgspec.msgpack.decode(pieces, type=Pieces).pieces
        return Pieces([messages.read_piece(self._tree / piece.path, piece) for piece in wanted])

    def cancel(self, has_slurm: bool, clusters: str = "") -> Status:
        if self._find_state() in ("running", "lost"):
            (self.folder / "cancel").touch()
        deadline = time.monotonic() + CANCEL_S
        while self._find_state() == "running":
            if time.monotonic() > deadline:
                raise WorldError("the run is still being stopped", fix="run quorate cancel again")
            time.sleep(POLL_S)
        if has_slurm and shutil.which("scancel"):
            commands.cancel_jobs(self.folder.name, clusters)
        return self.status()

    def record_results(self, saved: Iterable[Path]) -> None:
        """Store the list of results when the run ends, so that a result that is deleted later is noticed."""
        sent = msgspec.msgpack.decode((self.folder / "sent").read_bytes(), type=Listing)
        files = self._scan()
        # A saved result counts even if it equals an uploaded file.
        paths = {os.path.relpath(place, self._tree.resolve()) for place in saved}
        results = messages.list_changed(files, sent.files) | {path: files[path] for path in files.keys() & paths}
        self._write("results", msgspec.msgpack.encode(Listing(results)))

    def _complete_tree(self) -> None:
        for path in self._wanted.folders:
            (self._tree / path).mkdir(parents=True, exist_ok=True)
        for path, target in self._wanted.links.items():
            (self._tree / path).symlink_to(target)
        for path, entry in self._wanted.files.items():
            status = (place := self._tree / path).stat()
            mode = 0o755 if entry.is_executable else 0o644
            # Touch the file only if needed: changed metadata makes the steps that read a large file run again.
            if (int(status.st_mtime), bool(status.st_mode & 0o100)) != (
                entry.modified_ns // 10**9,
                entry.is_executable,
            ):
                place.chmod(mode)
                os.utime(place, ns=(time.time_ns(), entry.modified_ns))
        if changed := messages.list_changed(self._wanted.files, self._scan()):
            raise WorldError(f"{Path(min(changed)).name} has changed while it was sent", fix="run the command again")
        self._write("results", msgspec.msgpack.encode(Listing()))

    def _find_state(self) -> State:
        with contextlib.suppress(FileNotFoundError), (self.folder / "lock").open("r+") as lock:
            try:
                fcntl.flock(lock, fcntl.LOCK_SH | fcntl.LOCK_NB)
            except BlockingIOError:
                return "running"
        if not self._read("key"):
            return "absent"
        code = self._read("exit").strip()
        is_elsewhere = self._read("alive") not in (b"", os.uname().nodename.encode())
        if not code and is_elsewhere and self._measure_age_s("alive") < SILENT_S:
            return "running"
        return "cancelled" if (self.folder / "cancel").exists() and code != b"0" else "ended" if code else "lost"

    def _require_upload_access(self) -> None:
        if self._read("sender") != self._token or self._find_state() == "running":
            raise WorldError("another command is starting this run", fix="run the command again to follow it")

    def _scan(self) -> dict[str, FileEntry]:
        known = Listing()
        with contextlib.suppress(OSError, msgspec.MsgspecError):
            known = msgspec.msgpack.decode((self.folder / "seen").read_bytes(), type=Listing)
        plain = (path for path in self._tree.rglob("*") if path.is_file() and not path.is_symlink())
        places = {path.relative_to(self._tree).as_posix(): path for path in plain}
        if (files := messages.describe_files(places, known.files)) != known.files:
            self._write("seen", msgspec.msgpack.encode(Listing(files)))
        return files

    def _measure_age_s(self, name: str) -> float:
        with contextlib.suppress(FileNotFoundError):
            return time.time() - (self.folder / name).stat().st_mtime
        return 0

    def _read(self, name: str, offset: int = 0) -> bytes:
        """Return up to `PIECE_BYTES` of a file, or b"" if it is missing. A negative offset counts from the end."""
        with contextlib.suppress(FileNotFoundError), (self.folder / name).open("rb") as file:
            file.seek(offset if offset >= 0 else max(0, file.seek(0, os.SEEK_END) + offset))
            return file.read(PIECE_BYTES)
        return b""

    def _write(self, name: str, content: bytes) -> None:
        with open_replacement(self.folder / name, sync=None) as file:
            file.write(content)


def main(name: str) -> None:
    run = HostedRun(name)

    def answer(request: dict[str, Any], files: list[bytes]) -> object:
        try:
            return msgspec.to_builtins(getattr(run, request["step"])(*files, **request["arguments"]))
        except QuorateError as error:
            raise StepFailed(error.message, error.fix, problem_of(error).title) from None
        except OSError as error:
            message = f"{error.filename or run.folder}: {error.strerror}"
            fix = f"set {VARIABLE} there to another directory"
            if error.errno in DISK_FULL_CODES:
                raise StepFailed(message, f"free some space, or {fix}", "DiskFull") from None
            if isinstance(error, FileNotFoundError):  # The run cannot be collected, so let a new one replace it.
                (run.folder / "key").unlink(missing_ok=True)
                fix = "if a cleaner has removed it, repeat the command that started the run"
            raise StepFailed(message, fix) from None

    serve_requests(answer)


if __name__ == "__main__":
    main(sys.argv[1])
