"""Runs a service's requests in jailed workers: one for messages (writes), one for reads (docs/adr/services.md)."""

from __future__ import annotations

import asyncio
import contextlib
import os
from collections.abc import AsyncIterator, Callable, Sequence
from typing import Any

from quorate.errors import QuorateError, UnsupportedMachine, WorldError
from quorate.execute import frames, worker_jail
from quorate.execute.child_process import ForkServer
from quorate.execute.engine import MEMORY_BYTES_MAX
from quorate.execute.limits.resident_memory import ResidentMemory
from quorate.execute.native.engine import NativeScripts
from quorate.execute.native.store import NativeStore
from quorate.execute.pool.placement import PoolSettings
from quorate.execute.runtimes.store import KEY_FILE, RuntimeStore
from quorate.execute.wasm.code_cache import KEY_BYTES, ArtefactStore, locate_user_store
from quorate.hosting.merkle_dag import EMPTY_FOLDER, Pieces
from quorate.model.services.service_release import Release
from quorate.model.services.web import OWN_PATHS, WebHeader, WebReply, WebRequest, sentence
from quorate.products.services.runtime import cgi, messages
from quorate.products.services.runtime.fork_server import forked_process, kill
from quorate.products.services.runtime.native.releases import PackageSupply
from quorate.products.services.runtime.native.runner import NativeApps, NativeMachine
from quorate.products.services.runtime.piece_exchange import PiecesMade, PieceWanted, find_piece
from quorate.products.services.runtime.prepared_releases import AppStore, PreparedApp
from quorate.products.services.runtime.runner_interface import IMPORT_FAILED, AppCall, AppEnd, AppRunner, AppState

SLOWEST_FUEL_PER_S = 10**8
READ_NICENESS = 3
WORKERS_MAX = 4
DIED = "the worker of the app died or ran out of time, twice"
FIRST_CALL = AppCall(
    WebRequest("GET", OWN_PATHS + "warm", (WebHeader("host", "localhost"),), b""), "visitor", 0, 0, b"", is_read=True
)
"""A probe request. A WASI program counts as started if it gives any reply to it."""


def wall_s_for(fuel: int, settings: PoolSettings) -> float:
    """Return the wall-clock timeout of a call. Fuel runs out long before it, unless the machine has nearly stopped."""
    return settings.start_s + fuel / SLOWEST_FUEL_PER_S


class AppWorkerGone(Exception):
    """The worker process has died, timed out, or sent an invalid message."""


class AppWorker:
    """One process for one release, started on demand. Callers must hold the lock `turn` while they use it."""

    def __init__(self, release: Release, settings: PoolSettings, forker: ForkServer) -> None:
        self.turn = asyncio.Lock()
        self.users = 0
        self.idle: asyncio.TimerHandle | None = None
        self._release, self._settings, self._forker = release, settings, forker
        self._undo = contextlib.ExitStack()
        self._is_closed = False
        self._process = -1
        self.pid = 0

    async def start(self, app: PreparedApp) -> None:
        """Fork the process, and wait until it is jailed and ready. Raises WorldError."""
        settings, files = self._settings, app.descriptors
        self._require_open()
        try:
            self._channel = self._forker.fork(
                list(files.values()), messages.ANSWER_BYTES_MAX + self._release.upload_bytes
            )
            self._undo.callback(self._channel.close)
            async with asyncio.timeout(settings.start_s):
                self.pid, self._process = await forked_process(self._channel, self._undo)
            self._channel.send(messages.AppSetup(self._release, tuple(files), settings.niceness))
            ready = await self._receive(frames.WorkerReady | frames.Unfit, None, 0)
        except (OSError, AppWorkerGone) as error:
            raise WorldError(f"a worker for the app failed to start: {error}", field="service") from None
        if isinstance(ready, frames.Unfit):
            raise UnsupportedMachine(ready.message, field="service")
        worker_jail.require(ready.layers, settings.minimum)
        self._require_open()

    async def make_image(self, app: PreparedApp, pieces: Pieces) -> str:
        """Create the app's memory image. Return why the app does not start, or ""."""
        self._channel.send(messages.MakeAppImage())
        while True:
            answer = await self._receive(messages.AppImagePart | messages.AppImageMade, pieces, 2 * messages.START_FUEL)
            if isinstance(answer, messages.AppImageMade):
                app.import_log = answer.log
                return answer.failure
            if app.image_bytes + len(answer.data) > self._release.memory_bytes:
                raise AppWorkerGone("the app's memory image is larger than its memory limit")
            try:
                app.add_to_image(answer.data)
            except OSError as error:
                raise WorldError(f"the memory image of the app cannot be stored: {error}", field="service") from None

    async def run(
        self, state: AppState, calls: Sequence[AppCall], pieces: Pieces, ends: list[AppEnd]
    ) -> messages.AppCallEnded:
        """Run the calls, appending each result to `ends` as it arrives. Return the worker's last message."""
        self._channel.send(messages.RunAppCalls(state, tuple(calls)))
        for call in calls:
            fuel = messages.TAKEOVER_FUEL if call.is_start else self._release.fuel
            end: messages.AppCallEnded = await self._receive(messages.AppCallEnded, pieces, fuel)
            after = AppState(end.folder, end.size_bytes)
            if len(end.body) > cgi.body_bytes_max(call):
                raise AppWorkerGone("the app's worker process sent a reply that is too large")
            reply = WebReply(end.reply.status, end.reply.headers, end.body)
            ends.append(AppEnd(reply, after, end.fuel, end.log, end.events, end.letters, end.wrote))
        return end

    def end(self) -> None:
        self.pid = 0
        self._undo.close()

    async def close(self) -> None:
        """Stop the worker permanently, even during a call."""
        self._is_closed = True
        if self.pid:
            kill(self._process)
        async with self.turn:
            self.end()

    def _require_open(self) -> None:
        """Raise WorldError if the worker was stopped on purpose, which must not count as a failure of the app."""
        if self._is_closed:
            raise WorldError(
                "the service's worker processes were stopped while a request still needed them", field="service"
            )

    async def _receive(self, kind: Any, pieces: Pieces | None, fuel: int) -> Any:
        """Return the next message of type `kind`, exchanging chunks meanwhile. Raises AppWorkerGone or WorldError."""
        try:
            async with asyncio.timeout(wall_s_for(fuel, self._settings)):
                while not isinstance(answer := await self._next(), kind):
                    self._exchange(answer, pieces)
        except TimeoutError:
            raise AppWorkerGone("the app's worker process timed out") from None
        if isinstance(answer, messages.AppCallEnded):
            self._exchange(PiecesMade(answer.pieces), pieces)
        return answer

    def _exchange(self, message: object, pieces: Pieces | None) -> None:
        if pieces is None or not isinstance(message, PiecesMade | PieceWanted):
            raise AppWorkerGone("the app's worker process sent an unexpected message")
        if isinstance(message, PiecesMade):
            for piece in message.pieces:
                pieces.put(piece)
        else:
            self._channel.send(find_piece(message, pieces))

    async def _next(self) -> Any:
        try:
            return await self._channel.receive(messages.FromAppWorker)
        except (OSError, QuorateError):
            self._require_open()
            raise AppWorkerGone("the app's worker process has exited") from None


class JailedApps:
    """The WebAssembly `AppRunner`. Each release has its own workers, so a new one's trial does not block the old one.
    Workers stop after `settings.idle_s` without a call. With `is_alone`, `close` also stops the store's fork server."""

    def __init__(self, store: AppStore, is_alone: bool = False) -> None:
        self._store, self._is_alone = store, is_alone
        self.workers: dict[tuple[Release, bool], AppWorker] = {}
        """The workers by release, and by whether they serve reads."""

    def lacks(self, release: Release) -> str:
        return self._store.lacks(release)

    async def trial(self, release: Release, pieces: Pieces) -> str:
        return "" if release.kind == "site" else (await self._prepare(release, pieces)).verdict or ""

    async def run(self, release: Release, state: AppState, calls: Sequence[AppCall], pieces: Pieces) -> list[AppEnd]:
        is_read = all(call.is_read for call in calls)
        app = await self._prepare(release, pieces, is_read)
        ends = list[AppEnd]()
        if app.verdict:
            refusal = sentence(500, f"{IMPORT_FAILED}{app.verdict}")
            # Members run `trial` before they start a release, so only the owner's machine gets this log.
            return [AppEnd(refusal, state, log=app.import_log if call.is_start else b"") for call in calls]
        died_at = -1
        async with self._worker(release, is_read) as worker:
            while len(ends) < len(calls):
                try:
                    if not worker.pid:
                        await worker.start(app)
                    await worker.run(ends[-1].state if ends else state, calls[len(ends) :], pieces, ends)
                except AppWorkerGone:
                    worker.end()
                    if died_at == len(ends):
                        log = f"quorate: {DIED}\n".encode()
                        ends.append(AppEnd(sentence(500, DIED), ends[-1].state if ends else state, release.fuel, log))
                    else:
                        died_at = len(ends)
        return ends

    async def close(self) -> None:
        """Stop all workers. Calls that are in progress raise WorldError."""
        await asyncio.gather(*[self._pop_worker(key).close() for key in list(self.workers)])
        if self._is_alone:
            self._store.forker.close()

    async def _prepare(self, release: Release, pieces: Pieces, is_read: bool = False) -> PreparedApp:
        app = self._store.app(release)
        async with app.turn:
            for verdict_if_gone in (None, DIED):
                if app.verdict is None:
                    try:
                        app.verdict = await self._verdict(app, release, pieces, is_read)
                    except AppWorkerGone:
                        app.verdict = verdict_if_gone
        if app.verdict == DIED:
            self._store.forget(release)  # do not cache this, as the machine may be the cause
        return app

    async def _verdict(self, app: PreparedApp, release: Release, pieces: Pieces, is_read: bool) -> str:
        if failure := await self._store.gather(app, release, pieces):
            return failure
        async with self._worker(release, is_read) as worker:
            worker.end()  # a running worker would have the files of an earlier preparation
            await worker.start(app)
            if release.kind == "python":
                failure = await worker.make_image(app, pieces)
            else:
                end = await worker.run(AppState(EMPTY_FOLDER, 0), [FIRST_CALL], pieces, [])
                lines = end.log.decode(errors="replace").splitlines()[:-1]
                failure = end.failure and end.failure + "".join(f" (it said {line[:160]!a})" for line in lines[:1])
            if failure:
                worker.end()
            return failure

    @contextlib.asynccontextmanager
    async def _worker(self, release: Release, is_read: bool) -> AsyncIterator[AppWorker]:
        """Lock and yield a worker. If interrupted, stop it, or its responses would reach the next caller."""
        key = (release, is_read)
        settings = self._store.settings
        if (worker := self.workers.get(key)) is None:
            unused = [other for other, one in self.workers.items() if not one.users]
            for other in unused[: max(0, len(self.workers) + 1 - WORKERS_MAX)]:
                self._pop_worker(other).end()
            niceness = settings.niceness + (READ_NICENESS if is_read else 0)
            worker = self.workers[key] = AppWorker(release, settings._replace(niceness=niceness), self._store.forker)
        worker.users += 1
        if worker.idle is not None:
            worker.idle.cancel()
        try:
            async with worker.turn:
                with contextlib.ExitStack() as unless_done:
                    unless_done.callback(worker.end)
                    yield worker
                    unless_done.pop_all()
        finally:
            worker.users -= 1
            if not worker.users and self.workers.get(key) is worker:
                worker.idle = asyncio.get_running_loop().call_later(
                    settings.idle_s, lambda: self._pop_worker(key).end()
                )

    def _pop_worker(self, key: tuple[Release, bool]) -> AppWorker:
        worker = self.workers.pop(key)
        if worker.idle is not None:
            worker.idle.cancel()
        return worker


class EditionRunner:
    """An `AppRunner` that delegates each release to the runner of its edition."""

    def __init__(self, wasm: JailedApps, native: NativeApps) -> None:
        self.wasm = wasm
        self.native = native

    def lacks(self, release: Release) -> str:
        return self._choose_runner(release).lacks(release)

    async def trial(self, release: Release, pieces: Pieces) -> str:
        return await self._choose_runner(release).trial(release, pieces)

    async def run(self, release: Release, state: AppState, calls: Sequence[AppCall], pieces: Pieces) -> list[AppEnd]:
        return await self._choose_runner(release).run(release, state, calls, pieces)

    async def close(self) -> None:
        await asyncio.gather(self.wasm.close(), self.native.close())

    def _choose_runner(self, release: Release) -> AppRunner:
        return self.native if release.is_native else self.wasm


def app_runners(
    settings: PoolSettings,
    runtimes: RuntimeStore,
    artefacts: ArtefactStore | None = None,
    scripts: NativeScripts | None = None,
    residents: ResidentMemory | None = None,
) -> Callable[[PackageSupply], AppRunner]:
    """Return a factory of runners for the services of one event loop, which share machine code, images and packages.

    `scripts` is the provider's native engine, and `residents` counts the memory of its native apps.
    """
    store = AppStore(settings, runtimes, artefacts)
    machine = NativeMachine(settings, scripts or NativeScripts(NativeStore(runtimes.packages_folder), 1), residents)
    return lambda supply: EditionRunner(JailedApps(store), NativeApps(machine, supply))


def local_runner() -> AppRunner:
    """Return a runner for use without a node. It caches machine code in the user's cache directory, if writable."""
    folder = locate_user_store("apps")
    artefacts = None
    with contextlib.suppress(OSError, WorldError):
        folder.mkdir(mode=0o700, parents=True, exist_ok=True)
        with open(os.open(folder / KEY_FILE, os.O_RDWR | os.O_CREAT, 0o600), "r+b") as file:
            if len(key := file.read()) != KEY_BYTES:
                file.seek(0)
                file.truncate(file.write(key := os.urandom(KEY_BYTES)))
        artefacts = ArtefactStore(folder / "artefacts", key)
    settings = PoolSettings(memory_bytes_max=MEMORY_BYTES_MAX, niceness=0)
    wasm = JailedApps(AppStore(settings, RuntimeStore(), artefacts), is_alone=True)
    return EditionRunner(wasm, NativeApps(NativeMachine(settings, NativeScripts(NativeStore(), 1))))
