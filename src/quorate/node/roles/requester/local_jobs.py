"""Runs the node owner's jobs on the node's own workers (`market/placement.py`, `jobs/requester/local_jobs.py`). A node
with the provider role shares that role's workers. Any other node has workers only with `--runs-jobs`."""

from __future__ import annotations

from collections.abc import Mapping
from functools import cached_property, partial

import msgspec

from quorate.crypto.digests import digest
from quorate.crypto.wrapping import SealKey
from quorate.errors import MalformedBytes, UnknownBlob
from quorate.execute.arrays import Arrays
from quorate.execute.engine import Glimpse
from quorate.execute.kind import Guest, guest_of
from quorate.execute.kinds import kind_of
from quorate.execute.runtimes.published import fit_capabilities
from quorate.jobs.member.lease import is_at_work
from quorate.jobs.requester.state import JobEvent, JobState, OwnRunEnded
from quorate.model.effects import Effect, Run
from quorate.model.offer import DeviceClass, Offer
from quorate.model.protocols import NEWEST, OLDEST, RULES
from quorate.model.responses.views import LivePart, LiveView, MemberPulse, OwnMachine
from quorate.model.runs.live_log import STREAMS, StreamName
from quorate.model.units import HOUR_MS, Digest
from quorate.node.loop.error_log import ends_node
from quorate.node.node import Node
from quorate.node.roles.provider.data_sets import DataUnavailable, MemberData, wanted_set
from quorate.node.roles.provider.dependencies import ProviderResources
from quorate.node.roles.provider.result_sealing import ResultSealer, add_link
from quorate.node.roles.provider.role import Provider
from quorate.node.roles.provider.runs import named
from quorate.node.roles.provider.selling.slot_scheduler import NoSlot
from quorate.node.roles.requester.result_fetcher import compute_keep_until_ms
from quorate.node.state_machines import Machines
from quorate.node.transfers.data_set_store import KeepTerms
from quorate.privacy.sealed_programs import open_modules
from quorate.privacy.tier import OpenedInput, Place, Sealed
from quorate.privacy.tiers import tier_of

FIRST_USUAL_MS = 500
"""The assumed duration of a job until this node has run one."""


class OwnWorkers:
    """Runs local jobs. `resources` is needed only if the node runs jobs without being a provider."""

    def __init__(
        self,
        node: Node,
        jobs: Machines[JobState, JobEvent, Effect],
        device_class: DeviceClass,
        resources: ProviderResources | None,
    ) -> None:
        self._resources = resources
        self._node = node
        self._jobs = jobs
        self._device_class = device_class
        self._own: tuple[Offer, Arrays] | None = None  # its own offer and workers, if not a provider
        self._own_sealer = ResultSealer(node.data, None)
        self._usual_ms = FIRST_USUAL_MS

    async def open(self) -> None:
        if self._resources is not None:
            await self._resources.engine.start()
            offer = await self._resources.measure(self._resources.engine)
            if self._resources.functions is not None:
                offer = msgspec.structs.replace(offer, functions=await self._resources.functions.survey())
            self._own_sealer = ResultSealer(self._node.data, self._resources.result_root)
            self._own = offer, Arrays(self._resources.engine, offer.slots)
            if self._resources.functions is not None:
                await self._resources.functions.survey()
                self._node.spawn(self._resources.functions.watch(lambda sold: None))

    async def close(self) -> None:
        if self._resources is not None:
            await self._resources.engine.close()

    @cached_property
    def _provider(self) -> Provider | None:
        return self._node.role(Provider)

    @cached_property
    def _key(self) -> SealKey:
        """Return the seal key for local jobs. It is derived from the node's identity, so it need not be stored."""
        return SealKey(digest("seal key for own jobs", self._node.identity.to_bytes()))

    @property
    def _arrays(self) -> Arrays | None:
        return self._provider.runs.arrays if self._provider else self._own[1] if self._own else None

    @property
    def has_workers(self) -> bool:
        return self._provider is not None or self._own is not None

    def machine(self, *, is_for_owner: bool) -> OwnMachine:
        """Describe the local workers. A tenant gets no offer, because the node would read its input and work unpaid."""
        offer = self._offer() if is_for_owner else None
        if offer is None:
            return OwnMachine(self._device_class, None, 0, 0)
        since = [state.stage_ms for state in self._jobs.live.values() if state.stage == "here"]
        leases = self._provider.leases.live.values() if self._provider else ()
        since += [state.since_ms for state in leases if is_at_work(state)]
        # A job that has already run for a long time is likely to run as long again.
        usual_ms = max(self._usual_ms, self._node.now() - min(since, default=self._node.now()))
        if self._provider and self._provider.runs.holds.kept():  # others have reserved slots, possibly for hours
            return OwnMachine(self._device_class, self._add_seal_key(offer), len(since) + offer.slots, HOUR_MS)
        return OwnMachine(self._device_class, self._add_seal_key(offer), len(since), usual_ms)

    def _add_seal_key(self, offer: Offer) -> Offer:
        return msgspec.structs.replace(offer, seal_key=self._key.public)

    def _offer(self) -> Offer | None:
        if self._provider:
            return self._provider.publisher.offer
        if self._own is None or self._resources is None:
            return None
        offer = self._own[0]
        installed = self._resources.installed(offer.memory_bytes_max)
        functions = self._resources.functions.offered if self._resources.functions else ()
        installed += tuple(function.capability for function in functions)
        capabilities = fit_capabilities(offer.capabilities + installed)
        names_protocol = RULES.get(self._node.members.protocol, RULES[OLDEST]).offers_name_protocol
        protocol = NEWEST if names_protocol else OLDEST
        return msgspec.structs.replace(offer, capabilities=capabilities, functions=functions, protocol=protocol)

    # Runs

    def carry_out(self, key: bytes, effect: Effect) -> None:
        """Start or stop a run. This need not wait for the state to be saved, because no other node is involved."""
        self._node.spawn_contained(key, self._run(key) if isinstance(effect, Run) else self._stop(key))

    def _is_wanted(self, key: bytes) -> bool:
        state = self._jobs.live.get(key)
        return state is not None and state.ending != "cancelled"

    async def _stop(self, key: bytes) -> None:
        if self._provider:
            self._provider.runs.holds.cancel(key)
        if self._arrays:
            await self._arrays.cancel(key)
        self._node.put(partial(self._jobs.step, key, OwnRunEnded()))

    async def _run(self, key: bytes) -> None:
        event = OwnRunEnded(refusal="it has no workers any more")
        try:
            if self._is_wanted(key) and (sealed := await self._execute_and_seal(self._jobs.live[key])):
                # Store the blobs first, because a client may see the job's end before the turn is saved.
                await self._node.ports.blobs.put_many([blob for blob in (sealed.result, sealed.log) if blob])
                event = OwnRunEnded(sealed.body)
        except Exception as error:
            if ends_node(error):
                raise
            event = OwnRunEnded(refusal=str(error) if isinstance(error, DataUnavailable | NoSlot) else named(error))
        self._node.put(partial(self._jobs.step, key, event))

    async def _execute_and_seal(self, state: JobState) -> Sealed | None:
        job, key, tier = state.value, state.job_id, tier_of(state.value.core).member
        place = Place(self._node.node_id, state.agreement_id, self._key)
        blob = await self._load_blob(job.input_digest)
        opened = tier.open(job, place, state.wraps[0].sealed, blob)
        guest = await self._build_guest(state, opened)
        if self._arrays is None or not self._is_wanted(key):
            return None
        sealer = self._provider.runs.sealer if self._provider else self._own_sealer
        async with sealer.open_folder(key, job.core, partial(self._is_wanted, key)) as folder:
            task = kind_of(job.core.program).task(key, job.core, guest)
            task = msgspec.structs.replace(task, result_folder=folder.path)
            if self._provider:
                execution = await self._provider.runs.holds.run_job(task, job.core)
            else:
                execution = await self._arrays.run(task, job.core.run_ms_most)
            self._usual_ms = (3 * self._usual_ms + execution.wall_ms) // 4
            execution = await sealer.complete_result(folder, execution, guest, job)
            sealed = tier.seal(job, place, opened, execution, self._node.ports.entropy.draw)
            terms = KeepTerms(compute_keep_until_ms(self._node), is_confirmed=True)  # no other party has sealed them
            sealed, large = await sealer.store_large_files(folder, opened, execution, sealed, terms)
            return await add_link(sealed, guest, execution, large)

    async def _build_guest(self, state: JobState, opened: OpenedInput) -> Guest:
        core = state.value.core
        modules = open_modules(state.value, opened.secret, [await self._load_blob(one) for one in core.module_blobs])
        further = {name: await self._load_blob(one) for name, one in kind_of(core.program).blobs(core).items()}
        guest = guest_of(core, opened.plaintext, modules, further)._replace(is_single_run=True)
        # This node is the only source of the data, so it does not wait for a damaged chunk to be replaced.
        sets = tuple(wanted_set(data, self._node.node_id, lambda: False) for data in guest.workspace.data)
        if tuple(wanted.use for wanted in sets) != core.data:
            raise MalformedBytes("the input contains different data sets than the job lists", field="data")
        return guest._replace(blocks=partial(MemberData(self._node).block, sets)) if sets else guest

    async def _load_blob(self, name: Digest) -> bytes:
        if (data := await self._node.ports.blobs.get(name)) is None:
            raise UnknownBlob(f"the blob {name.hex()[:16]} is not on the node's disk", field="blob")
        return data

    def live(self, state: JobState, after: Mapping[StreamName, int]) -> LiveView:
        """Return the job's progress and live log, sealed like a member's so that the same client code reads both."""
        node, member = self._node, tier_of(state.value.core).member
        glimpse = self._arrays.glimpse(state.job_id) if self._arrays else None
        seen, name = glimpse or Glimpse(), node.node_id.hex()

        def sealed(data: bytes) -> bytes:
            return member.seal_live(state.value, state.agreement_id, node.node_id, data, node.ports.entropy.draw)

        tails = {stream: seen.stdout if stream == "stdout" else seen.stderr for stream in STREAMS}
        parts = (
            LivePart(name, stream, tail.end, sealed(tail.between(after[stream], tail.end)))
            for stream, tail in tails.items()
            if tail.end > after[stream]
        )
        progress = b"" if seen.progress is None else sealed(seen.progress.to_bytes(2))
        pulse = MemberPulse(name, "running" if glimpse else "preparing", seen.cpu_ms, progress)
        return LiveView(state.agreement_id.hex(), ended=False, members=(pulse,), parts=tuple(parts))
