"""The supervisor process of one native release. It runs the app in a jail and finds the files that each call changed.

The *template* is the process that has imported the app and forks for each call. The *harness*, our code in it, replies
`AGAIN` to have a call repeated after a new import. The supervisor holds no key. It exits, together with all processes
of the app, when its parent (the service's member) closes the socket.
"""

from __future__ import annotations

import errno
import json
import os
import select
import stat
import time
from itertools import islice
from pathlib import Path

import msgspec

from quorate.errors import MalformedBytes, WorldError
from quorate.execute import frames, linux_calls
from quorate.execute.parent_channel import ToParent
from quorate.execute.sandbox import namespaces, scratch
from quorate.execute.sandbox.run import CapturedStream
from quorate.model.units import MIB
from quorate.products.services.runtime.native.folder_watches import OVERFLOW, WATCHES_MAX, FolderWatches
from quorate.products.services.runtime.native.harness.wire import AGAIN, FAILED, OPENED, READ
from quorate.products.services.runtime.native.jail_files import PROJECT, JailFiles
from quorate.products.services.runtime.native.messages import (
    IMPORT_MS,
    NativeCallEnded,
    NativeSetup,
    RunNativeCall,
    ToNativeSupervisor,
)
from quorate.products.services.runtime.native.state_layers import CallFailed, Layers, list_conflicts
from quorate.products.services.runtime.native.template_jail import (
    CALL,
    FRESH_CALL,
    FilesExceeded,
    LimitExceeded,
    TemplateJail,
)
from quorate.products.services.runtime.piece_exchange import RemoteChunks
from quorate.products.services.runtime.runner_interface import IMPORT_FAILED

CACHE_BYTES = 4 * MIB
"""The size of the chunk cache. It holds mostly directory listings, because the files themselves are in the jail."""
OWN_BYTES = 32 * MIB
"""The approximate memory use of the supervisor itself."""
IDLE_POLL_S = 0.25
CONFLICTS_LOGGED_MAX = 8
FAILURE_BYTES = 400  # the limit on the length of the harness's error message
LOST = "the process that holds the imported app ended or stopped answering, twice"

_ACCESS, _CLOSED_UNWRITTEN, _OPEN = 0x1, 0x10, 0x20


class AppSupervisor:
    """Runs the calls of one release, one at a time."""

    def __init__(self, setup: NativeSetup, parent: ToParent) -> None:
        self._setup = setup
        self._pieces = RemoteChunks(parent, CACHE_BYTES)
        self._files = JailFiles(setup, self._pieces)
        self._jail: TemplateJail | None = None
        self._opens: ImportOpens | None = None
        self._log = CapturedStream(0)

    def answer(self, call: RunNativeCall) -> NativeCallEnded:
        """Run a call, and return its output and new state. Raises WorldError or OSError if this machine fails."""
        self._log = CapturedStream(0)
        ended = NativeCallEnded(call.folder, call.size_bytes)
        try:
            self._files.write_call_file("request", call.request)
            output = self._start_app(call) if call.is_start else self._serve_request(call)
            ended = msgspec.structs.replace(ended, output=output)
            events = self._files.read_sent("stream")
            letters = self._files.read_sent("send")
            state = self._files.draft_state(call.folder, call.size_bytes, is_kept=not call.is_read)
            ended = NativeCallEnded(*state, output, events=events, letters=letters, pieces=self._pieces.made())
        except FilesExceeded as error:
            return msgspec.structs.replace(ended, failure=error.why, is_leaving=True)
        except CallFailed as error:
            ended = msgspec.structs.replace(ended, failure=error.why, status=error.status)
        except MalformedBytes as error:
            return msgspec.structs.replace(ended, failure=f"the program cannot be used: {error}", is_leaving=True)
        except OSError as error:
            if error.errno != errno.ENOSPC:
                raise
            failure = "the files of the app do not fit into its memory and its state together"
            return msgspec.structs.replace(ended, failure=failure, status=507, is_leaving=True)
        held_bytes = OWN_BYTES + scratch.used_bytes() + (self._jail.template_bytes if self._jail else 0)
        log = bytes(self._log.kept)
        return msgspec.structs.replace(ended, log=log, is_leaving=self._files.is_spoiled, held_bytes=held_bytes)

    def check_idle_template(self) -> None:
        """Kill the template if it uses processor time or too much memory while no call is running."""
        if self._jail is not None and not self._jail.is_resting():
            self._end_jail()

    def _start_app(self, call: RunNativeCall) -> bytes:
        """Import and migrate the app in a separate process, whose writes are kept. Raises CallFailed."""
        for is_second_try in (False, True):
            jail = self._launch(call, is_second_try)
            try:
                jail.await_exit(IMPORT_MS)
            finally:
                code = self._end_jail()
                jail.require_few_files()
            self._log = jail.log
            if (output := self._read_output(call, code)) != AGAIN:
                break
        conflicts = list_conflicts(self._pieces, Layers(self._setup.files, call.folder))
        for conflict in islice(conflicts, CONFLICTS_LOGGED_MAX):
            self._log.add(f"quorate: {conflict}\n".encode())
        if more := sum(1 for _ in conflicts):
            self._log.add(f"quorate: state and release differ at {more:,} more paths\n".encode())
        return output

    def _serve_request(self, call: RunNativeCall) -> bytes:
        """Serve a request in a fork and return the output. Replace a stale or dead template. Raises CallFailed."""
        if self._jail is not None:
            self._files.restore(call.folder)
            if self._files.has_open_files() and (output := self._fork(self._jail, call, CALL)) is not None:
                return output
        for _ in range(2):
            if (output := self._fork(self._import_app(call), call, FRESH_CALL)) is not None:
                return output
        self._end_jail()
        raise CallFailed(LOST)

    def _import_app(self, call: RunNativeCall) -> TemplateJail:
        """Start a template on the state of the call. Raises CallFailed."""
        jail = self._launch(call, is_second_try=False)
        try:
            is_ready = jail.await_ready(IMPORT_MS)
            self._files.write_call_file("opened", self._finish_opens())
            jail.require_few_files()
            if is_ready:
                self._files.adopt_template(call.folder, jail.list_open_paths(), jail.list_mapped_paths())
                return jail
            code = self._end_jail()
            self._log = jail.log
            self._read_output(call, code)
            raise CallFailed("it ended during its import; its log may say why")
        except CallFailed as error:
            self._end_jail()
            raise type(error)(f"{IMPORT_FAILED}{error.why}") from None

    def _fork(self, jail: TemplateJail, call: RunNativeCall, command: bytes) -> bytes | None:
        """Return the output of one fork, or None if the template cannot serve the call. Raises CallFailed."""
        try:
            code = jail.run_call(command, self._setup.write_signal if call.is_read else None)
        except LimitExceeded:
            can_go_on = jail.abort_call()
            jail.require_few_files()
            if can_go_on:
                self._files.scan()
            else:
                self._end_jail()
            raise
        jail.require_few_files()
        if code is None:
            return None
        self._files.scan()
        if self._files.read_reply(len(AGAIN) + 1) == AGAIN:
            return None
        self._log = jail.log
        return self._read_output(call, code)

    def _launch(self, call: RunNativeCall, is_second_try: bool) -> TemplateJail:
        """Kill the jail's processes, restore the call's state, and start the app's command again."""
        self._end_jail()
        if self._files.is_spoiled:
            raise CallFailed("the app made a hard link, or changed a directory that is not its own")
        self._files.restore(call.folder, shows_release=call.is_start and bool(call.migrate))
        setup = {
            "entry": self._setup.entry,
            "migrate": call.migrate,
            "is_start": call.is_start,
            "is_second_try": is_second_try,
        }
        self._files.write_call_file("setup", json.dumps(setup).encode())
        self._opens = None if call.is_start else ImportOpens(scratch.place(PROJECT))
        self._jail = TemplateJail(self._setup.backend, self._setup.command)
        return self._jail

    def _finish_opens(self) -> bytes:
        opens, self._opens = self._opens, None
        return opens.finish() if opens else b""

    def _end_jail(self) -> int:
        """Kill all processes of the app, scan its files, and return the exit code of its command."""
        self._finish_opens()
        if (jail := self._jail) is None:
            return 0
        self._jail = None
        code = jail.end()
        self._files.forget_template()
        return code

    def _read_output(self, call: RunNativeCall, exit_code: int) -> bytes:
        """Return the reply of the harness. Raises CallFailed if the app failed or wrote no reply."""
        output = self._files.read_reply(call.output_bytes_max + 1)
        if output.startswith(FAILED):
            raise CallFailed(" ".join(output[1:FAILURE_BYTES].decode(errors="replace").splitlines()) or "it failed")
        if exit_code or not output:
            raise CallFailed(f"the app ended with exit code {exit_code}; its log may say why")
        return output


def _supervise(parent: ToParent) -> None:
    setup = parent.read()
    os.umask(0o022)
    namespaces.enter(0)
    supervisor = AppSupervisor(setup, parent)
    parent.send(frames.WorkerReady((), "", ""))
    check_at = 0.0
    while True:
        if time.monotonic() >= check_at:  # checked here, because frequent calls prevent the poll's timeout
            supervisor.check_idle_template()
            check_at = time.monotonic() + IDLE_POLL_S
        # The member waits for each response before it sends again, so `select` cannot miss a buffered request.
        if not select.select([0], [], [], IDLE_POLL_S)[0]:
            continue
        ended = supervisor.answer(parent.read())
        parent.send(ended)
        if ended.is_leaving:
            return


def main() -> None:
    """Serve the member's requests from standard input, and report a failure of this machine to the member."""
    parent = ToParent(ToNativeSupervisor)
    try:
        _supervise(parent)
    except WorldError as error:
        parent.send(frames.Unfit(str(error)))
    except OSError as error:
        parent.send(frames.Unfit(os.strerror(error.errno or 0)))  # str(error) may name a file of the app


class ImportOpens(FolderWatches):
    """Records which project files the app's import opens, for the harness, which cannot use inotify(7) in the jail.

    It watches the files that `project` has now. Create it while no process of the app is running.
    """

    def __init__(self, project: Path) -> None:
        super().__init__()
        self._changeable: dict[tuple[int, str], bytes] = {}
        self._found: dict[bytes, bytes] = {}
        for number, (folder, inner, names) in enumerate(os.walk(project)):
            inner[:] = [name for name in inner if name != "__pycache__" and (number or name != ".packages")]
            watch = self._watch(folder) if number < WATCHES_MAX else None
            for file in (Path(folder, name) for name in names):
                if not file.lstat().st_mode & stat.S_IWUSR:
                    continue  # shipped code cannot change
                path = os.fsencode(file.relative_to(project))
                if watch is None:
                    self._found[path] = READ
                else:
                    self._changeable[watch, file.name] = path

    def finish(self) -> bytes:
        """Stop watching, and return the content of `/call/opened`. After an overflow, every file counts as read."""
        for watch, kinds, name in self._read():
            if kinds & OVERFLOW:
                self._found |= dict.fromkeys(self._changeable.values(), READ)
            elif (path := self._changeable.get((watch, name))) and self._found.get(path) != READ:
                self._found[path] = OPENED if kinds == _OPEN else READ
        if self._notices >= 0:
            os.close(self._notices)
            self._notices = -1
        return b"".join(kind + path + b"\0" for path, kind in sorted(self._found.items()))

    def _watch(self, folder: str) -> int | None:
        try:
            return linux_calls.inotify_add_watch(self._notices, folder, _ACCESS | _CLOSED_UNWRITTEN | _OPEN)
        except OSError:
            return None


if __name__ == "__main__":
    main()
