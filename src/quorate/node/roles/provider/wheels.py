"""Gets the wheels and conda packages of a lease ready before its run's clock starts.

A local wheel of the requester comes with the job, as a dependency. Any other one comes from the provider's own index,
or else from peers, or last from the requester's node, for which that may be a download.
"""

from __future__ import annotations

import asyncio
import hashlib
import logging
import os
from collections.abc import Callable, Sequence
from contextlib import AsyncExitStack, suppress
from functools import partial
from pathlib import Path
from weakref import WeakValueDictionary

from quorate.errors import InvalidField, PolicyRefused, QuorateError
from quorate.execute.engine import Module
from quorate.execute.native.engine import OfferedScripts
from quorate.execute.native.local_tools import ZSTD_WHEEL
from quorate.execute.native.program import NO_PACKAGES, lock_of
from quorate.execute.packages.cache import in_thread
from quorate.execute.packages.conda import BIOCONDA_IS_OFF, locate_channel
from quorate.execute.packages.file_store import PinnedPackage
from quorate.model.locks.environment_lock import BIOCONDA, EnvironmentLock
from quorate.model.locks.wheel_lock import is_wheel
from quorate.model.units import Digest, Millis, NodeId
from quorate.node.node import Node
from quorate.node.organisation_caps import PREPARING, OrganisationCaps
from quorate.node.package_transfer import download, file_range, patience_s, wait_while
from quorate.node.transfers.range_requests import PAUSE_S

log = logging.getLogger("quorate.node")

PEERS_ASKED_MAX = 32
ANSWER_MS = Millis(10_000)
REFUSAL_CHARACTERS_MAX = 128
UNPAID_MAX, UNPAID_S_MAX = 2, 600
"""For how many locks at once, and for how long, the work goes on after a lease has ended."""


class WheelsUnavailable(Exception):
    """This member cannot fetch or prepare a package. The text is its refusal."""


async def borrow_package(
    node: Node, sha256: bytes, size_bytes: int, target: Path, but: NodeId | None = None, first: Sequence[NodeId] = ()
) -> bool:
    """Write a package to `target` that a peer other than `but` lends. Return whether one has sent it.

    Only some peers are asked, and those in `first` are among them."""
    await node.contacts.look_for_lenders(first)
    others = (peer for peer in node.peers() if peer not in (but, node.node_id))
    peers = sorted(others, key=lambda peer: (peer not in first, peer))[:PEERS_ASKED_MAX]
    with target.open("wb") as file:
        return await download(node.fetcher, sha256, size_bytes, file, sources=(), others=peers)


class MemberWheels:
    def __init__(self, node: Node, native: OfferedScripts) -> None:
        self._node = node
        self._native = native
        self._files = native.store.files
        self._waiting: dict[bytes, EnvironmentLock] = {}
        self._unpaid: list[Digest] = []
        self._turns: WeakValueDictionary[tuple[Digest, NodeId], asyncio.Lock] = WeakValueDictionary()
        node.package_sources.append(self._lend)

    async def fetch(
        self, key: bytes, source: NodeId, modules: Sequence[Module], is_wanted: Callable[[], bool]
    ) -> AsyncExitStack:
        """The wheels stay until the stack is closed. Returns early once the lease is not wanted."""
        task = asyncio.ensure_future(self._ready(key, source, modules))
        await wait_while(is_wanted, task)
        if task.done():
            return task.result()
        self._node.spawn_contained(key, self._finish_unpaid(modules[0].digest, task))
        return AsyncExitStack()

    async def _finish_unpaid(self, lock: Digest, task: asyncio.Future[AsyncExitStack]) -> None:
        """A member is stopped once the others agree. If that ended its preparing, it would be late for ever."""
        has_place = lock not in self._unpaid and len(self._unpaid) < UNPAID_MAX
        self._unpaid.append(lock)
        try:
            with suppress(TimeoutError, WheelsUnavailable):
                held = await asyncio.wait_for(task, UNPAID_S_MAX if has_place else 0)
                await held.aclose()
        finally:
            self._unpaid.remove(lock)

    async def _ready(self, key: bytes, source: NodeId, modules: Sequence[Module]) -> AsyncExitStack:
        """Jobs with one lock take turns, so each wheel comes once."""
        store = self._native.store
        lock = NO_PACKAGES
        held = AsyncExitStack()
        try:
            self._waiting[key] = lock = lock_of(modules[0].code)
            if lock.has_bioconda and not locate_channel(BIOCONDA):  # the cache or a peer could supply the files
                raise PolicyRefused(BIOCONDA_IS_OFF)
            async with self._turns.setdefault((modules[0].digest, source), asyncio.Lock()):
                for sent in filter(is_wheel, (module.code for module in modules[1:])):
                    await self._keep(sent, lock)
                allowance = self._node.part(OrganisationCaps).allowance(PREPARING, source)
                await held.enter_async_context(self._native.prepare(lock, partial(self._from_mesh, source), allowance))
        except QuorateError as fault:
            log.info("could not get the packages for job %s: %s", key.hex()[:8], fault)
            raise WheelsUnavailable(_refusal(fault, lock, store.folder)) from None
        finally:
            self._waiting.pop(key, None)
        return held

    def is_fetching(self, key: bytes) -> bool:
        return any(map(self._lacks, self._waiting.get(key, NO_PACKAGES).packages))

    def _lacks(self, package: PinnedPackage) -> bool:
        return not os.path.exists(self._files.path(package.sha256))

    async def _keep(self, content: bytes, lock: EnvironmentLock) -> None:
        sha256 = (await asyncio.to_thread(hashlib.sha256, content)).digest()
        wheel = next((one for one in lock.wheels if (one.sha256, one.size_bytes) == (sha256, len(content))), None)
        if wheel is None:
            raise InvalidField(
                "the job includes a package file that is not in its lock file", fix="lock the packages again"
            )
        if not self._lacks(wheel):
            return
        async with self._native.store.cache.draft(os.urandom(8).hex()) as draft:
            await in_thread(partial((draft / "sent").write_bytes, content))
            await self._files.add(wheel, draft / "sent")

    async def _from_mesh(self, source: NodeId, sha256: bytes, size_bytes: int, target: Path) -> bool:
        if await borrow_package(self._node, sha256, size_bytes, target, but=source):
            return True
        if not await self._comes_to(source, Digest(sha256), size_bytes):
            return False
        with target.open("wb") as file:
            return await download(self._node.fetcher, sha256, size_bytes, file, sources=(source,), others=())

    async def _comes_to(self, source: NodeId, sha256: Digest, size_bytes: int) -> bool:
        """Whether the requester's node has the wheel. Waits while it downloads it, or starts again."""
        now = asyncio.get_running_loop().time
        until = now() + patience_s(size_bytes)
        while now() < until:
            with suppress(QuorateError):
                first = await self._node.ports.transport.fetch(source, sha256, 0, 1, ANSWER_MS)
                if first != b"":
                    return first is not None
            await asyncio.sleep(PAUSE_S)
        return False

    async def _lend(self, peer: NodeId, sha256: Digest, offset: int, size: int) -> bytes | None:
        """Only what came from the own index, and only while any job could name that wheel and print it."""
        is_lent = self._native.capabilities and self._files.is_public(sha256)
        return await file_range(self._files, sha256, offset, size) if is_lent else None


def _refusal(fault: QuorateError, lock: EnvironmentLock, folder: Path) -> str:
    """The cause without paths of this machine, and as many of the ways to fix it as fit."""
    text = f"{'packages' if lock.conda else 'wheels'}: {fault.message}".replace(str(folder), "its cache")
    for package in (*lock.packages, ZSTD_WHEEL):
        text = text.replace(package.file_name, f"{package.package} {package.version}")
    fix = fault.fix
    while fix and len(f"{text}; fix: {fix}") > REFUSAL_CHARACTERS_MAX:
        fix = fix.rpartition(", ")[0]
    return f"{text}; fix: {fix}" if fix else text[:REFUSAL_CHARACTERS_MAX]
