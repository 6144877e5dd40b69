"""Runs the guests of a provider on a Ray cluster, with one actor for each slot. It needs the package extra `ray`.

Tasks and results are encoded as MessagePack, but Ray wraps them in pickles and unpickles what the cluster sends. So
anyone who can use the cluster can run code in the provider's process. The jail protects the cluster from guests, but
nothing protects the provider from the cluster.
"""

from __future__ import annotations

import asyncio
import logging
import os
import socket
from dataclasses import dataclass
from importlib.util import find_spec
from typing import Any, TypeVar

from msgspec import msgpack
from msgspec.structs import replace

from quorate import __version__
from quorate.errors import InvalidField, MissingExtra, UnsupportedMachine, WorldError
from quorate.execute.cluster.actor import ActorFacts, RunUpdate, SlotActor
from quorate.execute.engine import Batch, Execution, Glimpse, Task
from quorate.execute.pool import task_frames
from quorate.execute.pool.placement import PoolSettings
from quorate.execute.waiting import await_shielded
from quorate.model.offer import ON_RAY
from quorate.model.runs.trap import RunStatus

log = logging.getLogger("quorate.node")

RESPONSE_TIMEOUT_S = 120.0
"""The timeout of a call to an actor, after which the actor is considered lost."""
CONNECT_S = 10.0
NEEDS = "this machine must be a node of the cluster; all need this Quorate, and each slot a free CPU and its memory"

T = TypeVar("T")


class _Lost(Exception):
    """An actor has died, has timed out, or cannot run guests."""


@dataclass
class _RaySlot:
    actor: Any = None


def require_cluster(host: str, port: int) -> None:
    """Check that Ray is installed and the address is reachable. Ray itself would retry a wrong address for minutes."""
    if find_spec("ray") is None:
        raise MissingExtra("ray", "ray")
    try:
        socket.create_connection((host, port), CONNECT_S).close()
    except OSError:
        fix = "pass the address that ray start --head printed"
        raise WorldError(f"no Ray cluster responds at port {port} of {host}", field="ray", fix=fix) from None


class RayEngine:
    """An `Engine` on Ray. From `settings` it uses the slots, their memory and the contract engine. If an actor is lost,
    its run ends as `worker_death`, and the slot's next run gets a new actor."""

    def __init__(self, address: str, settings: PoolSettings) -> None:
        self._address, self._settings = address, settings
        self._ray: Any = None
        self._facts = ActorFacts()
        self._slots = [_RaySlot() for _ in range(max(1, settings.slots))]
        self._free: asyncio.Queue[_RaySlot] = asyncio.Queue()
        self._runs: dict[bytes, asyncio.Task[Execution]] = {}
        self._glimpses: dict[bytes, Glimpse | None] = {}

    @property
    def capabilities(self) -> tuple[str, ...]:
        """Return the capabilities to offer besides the self-tested ones: ON_RAY, and runtimes that every actor has."""
        return (ON_RAY, *sorted(self._facts.runtimes))

    async def start(self) -> None:
        os.environ["RAY_DISABLE_FAILURE_SIGNAL_HANDLER"] = "1"  # the handler reports a normal stop as a crash
        import ray

        self._ray = ray
        try:
            # In the main thread, Ray would take over SIGTERM.
            await asyncio.to_thread(ray.init, self._address, log_to_driver=False, logging_level=logging.ERROR)
            found = await asyncio.gather(*map(self._start_actor, self._slots))
            runtimes = frozenset.intersection(*(facts.runtimes for facts in found))
            self._facts = replace(found[0], version=__version__, runtimes=runtimes)
            for facts in found:
                self._require_as_offered(facts)
        except Exception as error:
            await self.close()
            raise UnsupportedMachine(f"{self._address}: {str(error)[:300]}", field="ray", fix=NEEDS) from None
        for slot in self._slots:
            self._free.put_nowait(slot)

    async def run(self, task: Task) -> Execution:
        if self._ray is None:
            raise WorldError(
                "the job cannot run on the Ray cluster, because the provider's Ray engine is not running", field="ray"
            )
        if task.id in self._runs:
            raise InvalidField("a task with this id is already running", field="id")
        run = self._runs[task.id] = asyncio.create_task(self._run_in_slot(task))
        try:
            await asyncio.wait([run])
        except asyncio.CancelledError:
            await self.cancel(task.id)
            raise
        finally:
            del self._runs[task.id]
        return self._failure(RunStatus.CANCELLED) if run.cancelled() else run.result()

    def is_running(self, task_id: bytes) -> bool:
        return self.glimpse(task_id) is not None

    def glimpse(self, task_id: bytes) -> Glimpse | None:
        return self._glimpses.get(task_id)

    async def cancel(self, task_id: bytes) -> bool:
        run = self._runs.get(task_id)
        if run is None or run.done():
            return False
        if not run.cancelling():
            run.cancel()
        await asyncio.wait([run])
        return True

    async def close(self) -> None:
        await asyncio.gather(*map(self.cancel, self._runs))
        ray, self._ray = self._ray, None
        if ray is not None:
            await asyncio.to_thread(ray.shutdown)  # actors end with their owner, and workers with their actor

    async def _run_in_slot(self, task: Task) -> Execution:
        slot = await self._free.get()
        try:
            if slot.actor is None:
                await self._replace(slot)
            return await self._run_on_actor(slot.actor, task)
        except _Lost as loss:
            log.warning("an actor on Ray is lost: %s", loss)
            self._drop(slot)
            return self._failure(RunStatus.WORKER_DEATH)
        finally:
            self._glimpses.pop(task.id, None)
            self._free.put_nowait(slot)

    async def _run_on_actor(self, actor: Any, task: Task) -> Execution:
        sent = msgpack.encode(
            replace(task, blocks=None, saves=None, compiling=None, workspace=task_frames.without_keys(task.workspace))
        )
        try:
            update = await _call_actor(RunUpdate, actor.begin, sent, isinstance(task, Batch))
            while update.execution is None:
                if update.refused is not None:
                    raise task_frames.refusal(update.refused)
                self._glimpses[task.id] = update.glimpse
                block = await task.blocks(*update.wants) if update.wants and task.blocks else None
                update = await _call_actor(RunUpdate, actor.news, block)
        except _Lost:
            raise
        except (Exception, asyncio.CancelledError):
            await _call_actor(RunUpdate, actor.end)
            raise
        return update.execution

    async def _start_actor(self, slot: _RaySlot) -> ActorFacts:
        memory_bytes = self._settings.memory_bytes_max
        slot.actor = self._ray.remote(num_cpus=1, memory=memory_bytes)(SlotActor).remote()
        return await _call_actor(ActorFacts, slot.actor.start, memory_bytes, self._settings.contract_engine)

    async def _replace(self, slot: _RaySlot) -> None:
        try:
            self._require_as_offered(await self._start_actor(slot))
        except asyncio.CancelledError:
            self._drop(slot)  # the new actor has not been checked yet
            raise

    def _require_as_offered(self, facts: ActorFacts) -> None:
        """Raise _Lost unless the actor matches the provider's offer. Another engine version could count fuel
        differently, and a vote that differs could cost the provider its bond."""
        if facts.unfit or replace(facts, runtimes=facts.runtimes & self._facts.runtimes) != self._facts:
            raise _Lost(facts.unfit or "the machines differ in their Quorate, jail layers or runtimes")

    def _drop(self, slot: _RaySlot) -> None:
        actor, slot.actor = slot.actor, None
        self._ray.kill(actor)

    def _failure(self, status: RunStatus) -> Execution:
        return Execution(status=status, engine_version=self._facts.engine_version, layers=self._facts.layers)


async def _call_actor(kind: type[T], method: Any, *args: object) -> T:
    try:
        async with asyncio.timeout(RESPONSE_TIMEOUT_S):
            # Shielded, because Ray reports an error if the future of a response was cancelled.
            return msgpack.decode(await await_shielded(method.remote(*args)), type=kind)
    except Exception as error:
        raise _Lost(type(error).__name__) from None  # the error's message may quote an input
