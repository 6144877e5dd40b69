"""Runs the requests of one release, one at a time, in a worker. The *harness* is our code that calls a Python app.

A WASI program gets a new instance per request. Python reuses its instance, with the memory restored from a snapshot
(the *image*), unless it has trapped or grown: globals and size cannot be reset. Fuel is counted per call either way.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from functools import partial
from pathlib import Path
from typing import Any, NamedTuple

import wasmtime
from msgspec.structs import replace

from quorate.crypto.digests import digest
from quorate.errors import MalformedBytes, UserError
from quorate.execute.engine import COMMAND, WASM_PAGE_BYTES, Limits, RunEnd, Task
from quorate.execute.runtimes.mapped import FONTS_FOLDER, fonts_path, library_of
from quorate.execute.runtimes.published import IMAGE, runtime_of
from quorate.execute.wasm import import_policy
from quorate.execute.wasm.compile_limits import FIRST
from quorate.execute.wasm.machine_code import CODE
from quorate.execute.wasm.memory_reset import MemoryImage
from quorate.execute.wasm.wasi.descriptors import OpenFiles
from quorate.execute.wasm.wasi.file_content import HeldContent
from quorate.execute.wasm.wasi.inodes import FolderInode
from quorate.execute.wasm.wasi.meter import FUEL_RESERVE, GuestStopped
from quorate.execute.wasm.wasi.session import WasiSession
from quorate.execute.wasm.wasmtime_engine import CompiledProgram, HostFault, WasmtimeEngine, call_export
from quorate.hosting.chunked_bodies import read_body
from quorate.hosting.merkle_dag import EMPTY_FOLDER, Pieces
from quorate.model.program import GIVEN
from quorate.model.runs.trap import RunStatus
from quorate.model.runs.workspace import NO_WORKSPACE, Workspace
from quorate.model.serialization.codec import encode
from quorate.model.services.service_release import Release
from quorate.model.services.service_slot import MESSAGE_LOG_BYTES_MAX
from quorate.model.services.web import HEADERS_BYTES_MAX, sentence
from quorate.model.units import MIB
from quorate.products.services.runtime import cgi
from quorate.products.services.runtime.file_tree import AppTree, RequestTree
from quorate.products.services.runtime.messages import START_FUEL, TAKEOVER_FUEL, module_in
from quorate.products.services.runtime.project_tree import ProjectTree
from quorate.products.services.runtime.runner_interface import AppCall, AppEnd, AppState

HARNESS = Path(__file__).with_name("wsgi.py.txt").read_text("utf-8")
IMAGE_DATE_MS = 1_767_225_600_000
ENVIRONMENT = ("PWD=/state", "HOME=/tmp", "TMPDIR=/tmp")
NO_OWN_SERVER = "FLASK_RUN_FROM_CLI=true"
"""This variable turns Flask's `app.run()` into a no-op."""
_MODULE = "__import__('sys').modules['_quorate_wsgi']"
_BEGIN = f"{_MODULE} = type(__import__('sys'))('_quorate_wsgi'); exec({HARNESS!a}, vars({_MODULE})); {_MODULE}.begin"
_SHIPPED = "__import__('sys').modules['_quorate_app.harness']"
"""From edition 2 on, the release contains its own harness: `products/services/guest/`."""
_IMPORT_SHIPPED = (
    "import sys; sys.dont_write_bytecode = True; sys.path.insert(0, '/app/.packages'); import _quorate_app.harness"
)
_AGAIN = b"\1"
"""The output with which a release's harness requests a retry of the call, keeping its memory but discarding writes."""


class AppFailed(Exception):
    """A request has failed, or a release does not start. `why` is one sentence."""

    def __init__(self, why: str, status: int = 500) -> None:
        self.why, self.status = why, status


class AppVisit(NamedTuple):
    """The WASI session and the file system of one request."""

    session: WasiSession
    tree: RequestTree


class AppMachine(WasmtimeEngine):
    """Runs one release. Create it before entering the jail. `files` are descriptors of the verified machine code, and
    for Python also of the library and the image."""

    def __init__(self, release: Release, files: Mapping[str, int], pieces: Pieces) -> None:
        super().__init__(FIRST)  # the oldest engine, as other members may run an older Quorate
        self._release, self.pieces = release, pieces
        self._code = self.map(files[CODE], has_functions=release.kind == "wasi") if CODE in files else None
        self._store: wasmtime.Store | None = None
        self._python: Any = None
        self._clean_bytes = 0
        """The memory size of the instance if it can be reused, or else 0."""
        self._library: list[tuple[str, HeldContent]] = []
        self._image = MemoryImage(files[IMAGE]) if IMAGE in files else None
        if self._code is not None and (known := runtime_of(release.runtime or b"")):
            self._runtime = known.runtime
            self._code = self.as_runtime(self._code)
            self._library = library_of(known.runtime, files)

    def answer(self, state: AppState, call: AppCall) -> tuple[AppEnd, str]:
        """Run a request. Return its result, and the error message if the app failed. Raises HostFault."""
        if refusal := cgi.refusal_of(call.request):
            return AppEnd(refusal, state), ""
        visit, fuel = None, self._fuel(call)
        try:
            task, enter = self._wasi_request(call) if self._image is None else self._python_request(call, self._image)
            visit = self._visit(task, state, call.seed)
            ended = self._run_guest(visit, enter)
            if self._wants_retry(visit, ended):
                spent = ended.fuel_used
                visit = self._visit(replace(task, limits=replace(task.limits, fuel=fuel - spent)), state, call.seed)
                ended = self._run_guest(visit, enter)
                ended = replace(ended, fuel_used=spent + ended.fuel_used)
            fuel = ended.fuel_used
            return self._end(visit, ended, call, state), ""
        except GuestStopped as stop:
            failure = self._failure(stop, call)
        except (UserError, MalformedBytes) as error:
            failure = AppFailed(f"the program cannot be used: {error}")
        except AppFailed as error:
            failure = error
        log = f"quorate: {failure.why}\n".encode()
        if visit is not None:
            visit.session.streams.remark(failure.why)
            log = bytes(visit.session.streams.log)
        return AppEnd(sentence(failure.status, failure.why), state, fuel, log), failure.why

    def tidy(self) -> None:
        """Restore Python's memory for the next request. A worker calls this after replying, so that nobody waits."""
        if self._image is not None and self._wasi.session is not None:
            self._wasi.session = None
            if self._clean_bytes:
                self._image.restore(self.memory)

    def image_parts(self) -> Iterator[bytes]:
        """Import the app, and yield the instance's memory in parts. Raises AppFailed or HostFault."""
        try:
            visit = self._start_python()
            if self._release.edition == 1:
                visit = self._imported_in_edition_1(visit)
        except GuestStopped as stop:
            slow = f"its import takes more than {self._fuel(None):,} fuel; does it loop, or start a server?"
            raise AppFailed(slow) if stop.status is RunStatus.OUT_OF_FUEL else self._failure(stop, None) from None
        except MalformedBytes as error:
            raise AppFailed(f"the program cannot be used: {error}") from None
        if _has_open_files(visit):
            raise AppFailed("a library keeps a file open after its import")
        assert self.memory.own is not None
        for at in range(0, self.memory.own.size, MIB):
            yield visit.session.read(at, min(MIB, self.memory.own.size - at))
        self._drop()

    def read_log(self) -> bytes:
        """Return what the app has printed since its current request or import began."""
        return bytes(self._wasi.session.streams.log[-MESSAGE_LOG_BYTES_MAX:]) if self._wasi.session else b""

    def _imported_in_edition_1(self, visit: AppVisit) -> AppVisit:
        modules = self._call_harness(visit, "start()")
        assert isinstance(visit.tree, AppTree)
        if visit.tree.state.is_read or visit.tree.tmp.entries or _has_open_files(visit):
            visit = self._start_python()
            self._call_harness(visit, f"preload({modules!a})")
        self._call_harness(visit, "finish()")
        return visit

    def _wants_retry(self, visit: AppVisit, ended: RunEnd) -> bool:
        has_returned = ended.status is RunStatus.SUCCESS and not visit.session.ending
        is_shipped = self._image is not None and self._release.edition > 1
        return is_shipped and has_returned and visit.session.streams.output == _AGAIN

    def _fuel(self, call: AppCall | None) -> int:
        """Return a call's fuel. `TAKEOVER_FUEL` is for a new version's import and migration."""
        if call is None:
            return START_FUEL if self._release.edition == 1 else TAKEOVER_FUEL
        return TAKEOVER_FUEL if call.is_start else self._release.fuel

    def _wasi_request(self, call: AppCall) -> tuple[Task, Callable[[], int]]:
        if self._code is None:
            self._code = self.compile(module_in(self._release, self.pieces))
        program = self._code
        import_policy.check_program(program.outline, COMMAND)
        if program.linked is None:
            raise AppFailed("the program imports from other modules; link it into one")
        store = self._new_store(program)
        variables = (f"{name}={value}".encode("latin-1") for name, value in cgi.variables_of(call).items())
        environment = (*ENVIRONMENT, *self._release.environment, *(one.decode(errors="replace") for one in variables))

        def enter() -> int:
            call_export(store, self._instantiate(store, program), "_start", (), 0)
            return 0

        body = read_body(call.request, self.pieces)
        return self._task(call, body, Workspace(self._release.entry, environment, (), ())), enter

    def _python_request(self, call: AppCall, image: MemoryImage) -> tuple[Task, Callable[[], int]]:
        self.tidy()
        if not self._clean_bytes:
            self._new_python(image.size_bytes)
            image.cover(self.memory)
            self._clean_bytes = self.memory.mapped_bytes
        self.memory.held_bytes, self.memory.refused = self._clean_bytes, False
        head = "\0".join(map("=".join, cgi.variables_of(call).items())).encode("latin-1")
        harness = _MODULE if self._release.edition == 1 else _SHIPPED
        body = read_body(call.request, self.pieces)
        source = f"{harness}.serve({len(head)}, {len(body)}, {cgi.body_bytes_max(call)})"
        if call.is_start:
            source = f"{harness}.start({self._release.migrate!a})"
        return self._task(call, head + body, NO_WORKSPACE), partial(self._run_python, source)

    def _task(self, call: AppCall | None, stdin: bytes, workspace: Workspace) -> Task:
        """Build the task for a call, or, without `call`, for creating the image."""
        limits = Limits(
            memory_bytes=self._release.memory_bytes,
            fuel=self._fuel(call),
            output_bytes=HEADERS_BYTES_MAX + (cgi.body_bytes_max(call) if call else MIB),
            log_bytes=MESSAGE_LOG_BYTES_MAX,
        )
        return Task(
            id=b"", module=b"", digest=self._release.files, profile=COMMAND, stdin=stdin, limits=limits, given=GIVEN,
            workspace=workspace, started_ms=call.time_ms if call else IMAGE_DATE_MS,
        )  # fmt: skip

    def _new_store(self, program: CompiledProgram) -> wasmtime.Store:
        self._drop()
        if program.memory_bytes_min > self._release.memory_bytes:
            raise GuestStopped(RunStatus.MEMORY_LIMIT)
        self._store = self.store_for(program, self._release.memory_bytes)
        return self._store

    def _new_python(self, size_bytes: int = 0) -> None:
        assert self._code is not None
        store = self._new_store(self._code)
        store.set_fuel(START_FUEL)
        self._python = self._instantiate(store, self._code)
        if size_bytes:
            memory: Any = self._python.exports(store)["memory"]
            memory.grow(store, (size_bytes - memory.data_len(store)) // WASM_PAGE_BYTES)

    def _drop(self) -> None:
        if self._store is not None:
            self._store.close()
        self._wasi.session, self._store, self._python, self._clean_bytes = None, None, None, 0

    def _visit(self, task: Task, state: AppState, seed: bytes) -> AppVisit:
        assert self._store is not None
        session = self._wasi.session = WasiSession(task, self._store, self.memory)
        kind = ProjectTree if self._image is not None and self._release.edition > 1 else AppTree
        tree = session.tree = kind(session.meter, self.pieces, self._release, state, self._library)
        session.descriptors, session.seed = OpenFiles(session.meter, tree.root), digest("app random", seed)
        if self._image is not None:
            session.descriptors.preopen(_Fonts(tree), fonts_path(self._runtime).encode())
        self._store.set_fuel(session.meter.fuel_left)
        return AppVisit(session, tree)

    def _run_guest(self, visit: AppVisit, enter: Callable[[], int]) -> RunEnd:
        assert self._store is not None
        session, limits = visit.session, visit.session.task.limits
        clean_bytes, self._clean_bytes = self._clean_bytes, 0
        try:
            code = enter()
            status = RunStatus.NONZERO_EXIT if code else RunStatus.SUCCESS
            ended = RunEnd(status, limits.fuel + FUEL_RESERVE - self._store.get_fuel(), exit_code=code)
            self._clean_bytes = clean_bytes if clean_bytes == self.memory.mapped_bytes else 0
        except (wasmtime.Trap, wasmtime.WasmtimeError) as trap:
            ended = self._trapped(self._store, trap, limits)
        if isinstance(session.fault, MalformedBytes):
            raise session.fault
        if session.fault is not None or self.memory.host_failed:
            raise HostFault("a host call failed, or the machine has no memory left") from session.fault
        ended = session.ending or ended
        if ended.status is RunStatus.NATIVE_STACK_OVERFLOW:
            session.streams.log.clear()  # the output before an overflow depends on the machine
        return ended if ended.fuel_used <= limits.fuel else RunEnd(RunStatus.OUT_OF_FUEL, limits.fuel)

    def _run_python(self, source: str) -> int:
        assert self._store is not None
        data = source.encode()
        pointer = call_export(self._store, self._python, "host_alloc", (len(data),), 1).i32 & 0xFFFFFFFF
        if not pointer or not self.memory.write(pointer, data):
            return 1
        return int(call_export(self._store, self._python, "turn", (pointer, len(data)), 1).i32 != 0)

    def _start_python(self) -> AppVisit:
        """Start a new Python and load the harness. The random seed is the encoded release, which visitors lack."""
        self._new_python()
        release = self._release
        visit = self._visit(self._task(None, b"", NO_WORKSPACE), AppState(EMPTY_FOLDER, 0), encode(release))
        environment = (*self._runtime.environment, *ENVIRONMENT, NO_OWN_SERVER, *release.environment)
        begin = _BEGIN if release.edition == 1 else f"{_IMPORT_SHIPPED}; {_SHIPPED}.prepare"
        self._output(
            visit, self._run_guest(visit, partial(self._run_python, f"{begin}({release.entry!a}, {environment!a})"))
        )
        return visit

    def _call_harness(self, visit: AppVisit, call: str) -> str:
        visit.session.streams.output.clear()
        ended = self._run_guest(visit, partial(self._run_python, f"{_MODULE}.{call}"))
        return self._output(visit, ended).decode(errors="replace")

    def _output(self, visit: AppVisit, ended: RunEnd) -> bytes:
        """Return the guest's output. Raises GuestStopped or AppFailed unless the guest succeeded."""
        output, is_python = bytes(visit.session.streams.output), self._image is not None
        if ended.status is not RunStatus.SUCCESS or (is_python and visit.session.ending):
            status = RunStatus.MEMORY_LIMIT if self.memory.refused and ended.exit_code else ended.status
            has_reason = self._release.edition > 1 and visit.session.ending and status is not RunStatus.NOT_GIVEN
            raise GuestStopped(status, visit.session.hint if has_reason else "", ended.exit_code)
        if is_python and output.startswith(b"\0"):
            raise AppFailed(" ".join(output[1:400].decode(errors="replace").splitlines()))
        return output

    def _end(self, visit: AppVisit, ended: RunEnd, call: AppCall, state: AppState) -> AppEnd:
        if call.is_start and isinstance(visit.tree, ProjectTree):
            for conflict in visit.tree.conflicts():
                visit.session.streams.remark(conflict)
        reply, log = cgi.reply_of(self._output(visit, ended), call), bytes(visit.session.streams.log)
        if reply.status == 500:  # a framework caught an exception, so discard the writes
            return AppEnd(reply, state, ended.fuel_used, log)
        if call.is_read:
            wrote = visit.tree.saved() != state or (self._release.edition > 1 and visit.tree.has_sent)
            return AppEnd(reply, state, ended.fuel_used, log, wrote=wrote)
        events, letters = visit.tree.sent()
        return AppEnd(reply, visit.tree.saved(), ended.fuel_used, log, events, letters)

    def _failure(self, stop: GuestStopped, call: AppCall | None) -> AppFailed:
        release, reply_bytes = self._release, cgi.body_bytes_max(call) if call else MIB
        exit_code = f"the app ended with exit code {stop.exit_code}; its log may say why"
        sentences = {
            RunStatus.SUCCESS: exit_code,
            RunStatus.NONZERO_EXIT: exit_code,
            RunStatus.OUT_OF_FUEL: f"the app used up the {release.fuel:,} fuel of one request; does it loop?",
            RunStatus.MEMORY_LIMIT: f"the app needs more than its {release.memory_bytes:,} bytes of memory",
            RunStatus.DISK_LIMIT: f"the state is full: it may have {release.state_bytes:,} bytes",
            RunStatus.OUTPUT_LIMIT: f"the reply of the app has more than {reply_bytes:,} bytes; send it in parts",
            RunStatus.NOT_GIVEN: "a service has no sockets; let the app answer as CGI does",
            RunStatus.NATIVE_STACK_OVERFLOW: "the stack of the app overflowed; its calls go too deep",
        }
        if call and call.is_start:
            what = f"the migration {release.migrate}" if release.migrate else "its import"
            sentences[RunStatus.OUT_OF_FUEL] = f"{what} used up {TAKEOVER_FUEL:,} fuel; does it loop?"
        crashed = f"the app crashed with {stop.status.replace('_', ' ')}; its log may say why"
        why = stop.reason or sentences.get(stop.status, crashed)
        return AppFailed(why, 507 if stop.status is RunStatus.DISK_LIMIT else 500)


class _Fonts(FolderInode):
    """The directory of matplotlib's data. It is resolved lazily, because few requests use it."""

    fixed, names = True, 1

    def __init__(self, tree: RequestTree) -> None:
        super().__init__()
        self._tree = tree

    @property
    def entries(self) -> Any:
        return getattr(self._tree.find(self._tree.root, FONTS_FOLDER[1:].encode(), False).inode, "entries", {})

    @entries.setter
    def entries(self, entries: Any) -> None:
        """Ignore the assignment: the entries come from the request's tree."""


def _has_open_files(visit: AppVisit) -> bool:
    """Return whether the app has left a file open. Three streams and two directories are open from the start."""
    return len(visit.session.descriptors) != 5
