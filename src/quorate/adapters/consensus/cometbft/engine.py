"""Implements `Consensus` with CometBFT: starts the engine, connects it to its peers, and decides when it may vote.

An engine without blocks first runs without its voting key, restores a snapshot and catches up. An engine that lost the
record of its last vote also starts without the key, and votes only at new heights, so that it never signs twice.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import time
from collections import defaultdict
from collections.abc import Callable, Coroutine
from functools import partial
from pathlib import Path
from typing import Annotated

import msgspec

from quorate.adapters.consensus.cometbft.abci import AbciServer
from quorate.adapters.consensus.cometbft.files import EngineFiles, key_address, key_kind, public_part
from quorate.adapters.consensus.cometbft.process import EngineProcess, find_engine
from quorate.adapters.consensus.cometbft.rpc import (
    HeaderQuestion,
    call_engine,
    give_entry,
    has_result,
    relay,
    result_of,
)
from quorate.adapters.consensus.cometbft.settings import EngineSettings, TrustedBlock, write_settings
from quorate.errors import WorldError
from quorate.files.private import replace_file
from quorate.model.units import MIB, Count, NodeId
from quorate.ports import Application, Colleagues

log = logging.getLogger("quorate.cometbft")
LOOK_S, CALM_LOOK_S = 0.5, 2.0
SNAPSHOT_S = 60.0
"""The engine can abandon a snapshot without exiting, so it is restarted after this long without progress."""
FRESH_BLOCKS = 2  # how many more blocks an engine waits for if it lost the record of its last vote
PARTING_BLOCKS = 3
"""The engine still counts a removed validator's votes for two blocks after the removal."""
WAITING_BYTES_MAX = 64 * MIB


class CometEngine:
    """Runs and supervises CometBFT. The constructor raises MissingEngine if the program is not installed."""

    def __init__(self, settings: EngineSettings, colleagues: Colleagues) -> None:
        self._settings = settings
        self._files = EngineFiles(settings.folder)
        self.key = self._files.public_key()
        self._program = find_engine(key_kind(self.key), settings.program)
        self._peer = key_address(public_part(self._files.peer_key_file()))
        self._colleagues = colleagues
        self._others = Introductions(colleagues)
        self._application: Application | None = None
        self._waiting: asyncio.Queue[bytes] = asyncio.Queue()
        self._waiting_bytes = 0
        self._votes = False
        self._started_ms = time.time_ns() // 1_000_000

    def broadcast(self, entry: bytes) -> None:
        if self._waiting_bytes + len(entry) <= WAITING_BYTES_MAX:
            self._waiting_bytes += len(entry)
            self._waiting.put_nowait(entry)

    async def caught_up(self) -> bool:
        return self._votes and await self._is_synced()

    async def answer(self, colleague: NodeId, question: bytes) -> bytes:
        """Respond to another validator's introduction or header request. Return b"" for any other request."""
        if self._others.hear(colleague, question):
            return await self._introduction()
        try:
            request = msgspec.json.decode(question, type=HeaderQuestion)
            answer = await call_engine(self._files.rpc, request.method, request.params, request.id)
            if not has_result(answer) and (kept := self._files.header(request.subject)).exists():
                return msgspec.json.encode(msgspec.json.decode(kept.read_bytes()) | {"id": request.id})
            return answer
        except (msgspec.MsgspecError, WorldError):
            return b""

    async def run(self, application: Application) -> None:
        """Run the engine until cancelled. If it exits, raise WorldError, so that the whole node is restarted."""
        self._application = application
        try:
            while True:
                await self._run_once(application, await self._start_of_snapshot(application))
        except ExceptionGroup as errors:
            raise errors.exceptions[0] from None

    async def _start_of_snapshot(self, application: Application) -> TrustedBlock | None:
        """Return a trusted block for restoring a snapshot, or None if the next blocks needed are still available."""
        height, _, first_voters = await application.info()
        needed = height + 1
        # If the network began with a sequencer, block 1 does not follow from the genesis and cannot be replayed.
        can_replay = bool(height or first_voters)
        if can_replay and 0 < self._files.first_block <= needed and not self._others.lack_block(needed):
            return None
        log.info("block %d is missing; requesting a snapshot from the other validators", needed)
        while (trusted := await self._others.trusted_block()) is None:
            await asyncio.gather(asyncio.sleep(LOOK_S), *map(self._meet, self._colleagues.known()))
        self._files.forget_blocks()
        return trusted

    async def _run_once(self, application: Application, trusted: TrustedBlock | None) -> None:
        files = self._files
        self._votes = trusted is None and files.signed.exists()
        write_settings(self._settings, files, trusted, votes=self._votes)
        files.rpc.unlink(missing_ok=True)
        abci = AbciServer(application, files, self._others.admits)
        async with asyncio.TaskGroup() as tasks, contextlib.AsyncExitStack() as ending:
            ending.callback((await _listen(files.abci, abci.serve, tasks)).close)
            ending.callback((await _listen(files.relay, partial(relay, self._fetch_header), tasks)).close)
            process = await EngineProcess.start(self._program, files.home, files.log)
            ending.push_async_callback(process.stop)
            loops = [self._pass_entries(), self._keep_peers(application)]
            running = [tasks.create_task(work) for work in loops + ([] if self._votes else [self._catch_up(abci)])]
            await asyncio.wait([process.ended, *running], return_when=asyncio.FIRST_COMPLETED)
            for task in running:
                task.cancel()
            if process.ended.done():
                raise process.failure()

    async def _pass_entries(self) -> None:
        while True:
            entry = await self._waiting.get()
            self._waiting_bytes -= len(entry)
            try:
                await give_entry(self._files.rpc, entry)
            except WorldError:  # the engine is still starting
                self.broadcast(entry)
                await asyncio.sleep(LOOK_S)

    async def _fetch_header(self, question: bytes) -> bytes:
        """Fetch a header and store it, since the engine drops its snapshot's header, which new validators need."""
        answer = await self._others.header(question)
        if has_result(answer):
            replace_file(self._files.header(msgspec.json.decode(question, type=HeaderQuestion).subject), answer)
        return answer

    async def _is_synced(self) -> bool:
        try:
            return not (await result_of(self._files.rpc, "status"))["sync_info"]["catching_up"]
        except WorldError:
            return False

    async def _catch_up(self, abci: AbciServer) -> None:
        """Wait until the engine may be restarted with its voting key, or until it has to try another snapshot."""
        chunks, since = 0, time.monotonic()
        while not (self._files.first_block and await self._is_synced()):
            if abci.chunks != chunks or self._files.first_block:
                chunks, since = abci.chunks, time.monotonic()
            if time.monotonic() > since + SNAPSHOT_S:
                return
            await asyncio.sleep(LOOK_S)
        if not self._files.signed.exists():
            log.warning(
                "%s is lost; this validator will not vote until the others have made new blocks", self._files.signed
            )
            await self._outlive_old_votes(abci)

    async def _outlive_old_votes(self, abci: AbciServer) -> None:
        """Allow voting after blocks newer than this process. Peers can replay old blocks, but cannot redate them."""
        while abci.time_ms <= self._started_ms:
            await asyncio.sleep(LOOK_S)
        fresh = abci.height + FRESH_BLOCKS
        while abci.height < fresh:
            await asyncio.sleep(LOOK_S)
        self._files.sign_from(abci.height + 1)
        log.info("this validator votes again from block %d", abci.height + 1)

    async def _keep_peers(self, application: Application) -> None:
        """Keep dialing the other validators. Return when the engine needs a restart, which is the only way to
        disconnect a removed validator or to restore a snapshot."""
        parted: int | None = None
        while True:
            try:
                peers = {peer["node_info"]["id"] for peer in (await result_of(self._files.rpc, "net_info"))["peers"]}
            except WorldError:
                await asyncio.sleep(LOOK_S)
                continue
            height = (await application.info()).height
            if all(map(self._others.admits, peers)):
                parted = None
            elif parted is None:
                parted = height + PARTING_BLOCKS
            if (parted and height >= parted) or (self._files.first_block and self._others.lack_block(height + 1)):
                return
            connected = {colleague for colleague, intro in self._others.current().items() if intro.peer in peers}
            await asyncio.gather(*map(self._dial, self._colleagues.known() - connected))
            self._files.trim_journal()
            await asyncio.sleep(CALM_LOOK_S if peers else LOOK_S)

    async def _dial(self, colleague: NodeId) -> None:
        if intro := await self._meet(colleague):
            with contextlib.suppress(WorldError):
                await call_engine(self._files.rpc, "dial_peers", {"peers": [f"{intro.peer}@{intro.address}"]})

    async def _meet(self, colleague: NodeId) -> Introduction | None:
        return self._others.hear(colleague, await self._colleagues.ask(colleague, await self._introduction()))

    async def _introduction(self) -> bytes:
        offers = await self._application.snapshots() if self._application else []
        newest = max((offer.height for offer in offers), default=0)
        return msgspec.json.encode(Introduction(self._peer, self._settings.address, self._files.first_block, newest))


async def _listen(
    path: Path,
    serve: Callable[[asyncio.StreamReader, asyncio.StreamWriter], Coroutine[None, None, None]],
    tasks: asyncio.TaskGroup,
) -> asyncio.Server:
    """Listen on a Unix socket, and serve each connection in `tasks`, so that an error ends the run."""

    def connected(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        tasks.create_task(serve(reader, writer))

    server = await asyncio.start_unix_server(connected, path, limit=MIB)
    path.chmod(0o600)
    return server


class Introduction(msgspec.Struct, frozen=True):
    """An engine's id and address, and the heights of its oldest block and newest snapshot (0 means none)."""

    peer: Annotated[str, msgspec.Meta(pattern=r"^[0-9a-f]{40}\Z")]
    address: Annotated[str, msgspec.Meta(pattern=r"^[\w.:\[\]-]{3,260}\Z")]
    first_block: Count
    snapshot: Count


class Introductions:
    """Information about the other validators' engines, received over the mesh, which authenticates each sender."""

    def __init__(self, colleagues: Colleagues) -> None:
        self._colleagues = colleagues
        self._intros: dict[NodeId, Introduction] = {}

    def current(self) -> dict[NodeId, Introduction]:
        known = self._colleagues.known()
        return {colleague: intro for colleague, intro in self._intros.items() if colleague in known}

    def admits(self, peer: str) -> bool:
        return any(intro.peer == peer for intro in self.current().values())

    def hear(self, colleague: NodeId, data: bytes) -> Introduction | None:
        """Store and return an introduction, or None if invalid. A validator may not change ids to add more engines."""
        try:
            intro = msgspec.json.decode(data, type=Introduction)
        except (msgspec.MsgspecError, ValueError, RecursionError):
            return None
        if self._intros.get(colleague, intro).peer != intro.peer:
            return None
        self._intros[colleague] = intro
        return intro

    def lack_block(self, height: int) -> bool:
        """Return whether all other engines have pruned this block, and at least one of them must be honest."""
        firsts = {colleague: intro.first_block for colleague, intro in self.current().items() if intro.first_block}
        return min(firsts.values(), default=0) > height and self._colleagues.vouch(frozenset(firsts))

    async def trusted_block(self) -> TrustedBlock | None:
        """Return the block after the newest snapshot, once enough validators report its hash that one is honest."""
        intros = self.current()
        for height in sorted({intro.snapshot + 1 for intro in intros.values() if intro.snapshot}, reverse=True):
            question = msgspec.json.encode(HeaderQuestion("commit", {"height": str(height)}))
            answers = await asyncio.gather(*(self._colleagues.ask(colleague, question) for colleague in intros))
            naming: defaultdict[str, set[NodeId]] = defaultdict(set)
            for colleague, answer in zip(intros, answers, strict=True):
                naming[_block_hash(answer)].add(colleague)
            for named, who in naming.items():
                if named and self._colleagues.vouch(frozenset(who)):
                    return TrustedBlock(height, named)
        return None

    async def header(self, question: bytes) -> bytes:
        """Return the most common response to a header request, preferring successes. The engine verifies it."""
        answers = await asyncio.gather(*(self._colleagues.ask(colleague, question) for colleague in self.current()))
        return max(filter(None, answers), key=lambda one: (has_result(one), answers.count(one)), default=b"")


def _block_hash(answer: bytes) -> str:
    with contextlib.suppress(msgspec.MsgspecError, LookupError, TypeError, ValueError, RecursionError):
        return bytes.fromhex(msgspec.json.decode(answer)["result"]["signed_header"]["commit"]["block_id"]["hash"]).hex()
    return ""
