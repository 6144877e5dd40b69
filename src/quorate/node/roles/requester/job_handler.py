"""Handles user requests at a requester's node. The endpoints in `api/endpoints/` authorize the caller first."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Callable, Generator, Iterable, Mapping, Sequence
from functools import partial

import msgspec
from msgspec.structs import replace

from quorate.access.caller import Caller
from quorate.cohort.selection import list_members
from quorate.crypto.digests import blob_digest, body_digest, value_digest
from quorate.errors import ClockSkew, IdempotencyConflict, InvalidField, NoNetwork, UnknownJob
from quorate.execute.kinds import blobs_of
from quorate.home.enclave_rules import require_family
from quorate.jobs.admission import admit, require_device_class
from quorate.jobs.decoded_bodies import job_of
from quorate.jobs.explain import explain
from quorate.jobs.quote import build_local_quote, list_purchase_modes
from quorate.jobs.requester import lifecycle, local_jobs
from quorate.jobs.requester.enclave_challenges import require_evidence
from quorate.jobs.requester.state import CancelAsked, JobState, Wrap, Wrapped, note
from quorate.jobs.requester.unfinished_cost import estimate_cancelled_cost, estimate_failed_cost
from quorate.market.placement import require_here
from quorate.model.enclave import EvidenceOrder, GatheredEvidence
from quorate.model.job import Job, JobCore
from quorate.model.job_listing import JobFilter, checked_name
from quorate.model.outcome import Outcome, Receipt
from quorate.model.protocols import require_upgraded
from quorate.model.responses.market_views import MarketFilter, MarketOrder, MarketView
from quorate.model.responses.views import (
    Explanation,
    JobList,
    JobView,
    LiveView,
    NetworkView,
    OwnMachine,
    Quote,
    ResultData,
)
from quorate.model.runs.live_log import StreamName
from quorate.model.submission import Accepted, Await, Draws, JobIds, Order, QuoteRequest, Submission, Wraps
from quorate.model.units import CLOCK_SKEW_MS_MAX, Digest, JobId
from quorate.node.ledger_queries.key_handler import KeyHandler
from quorate.node.loop.loop_turn import Turn, in_steps, in_turn
from quorate.node.retention.expiry_index import YEAR_DAYS
from quorate.node.roles.requester import views
from quorate.node.roles.requester.data_sets import DataHandler, GrantedSpaces
from quorate.node.roles.requester.evm_handler import EvmHandler
from quorate.node.roles.requester.job_history import Accounts
from quorate.node.roles.requester.market import market, ranking
from quorate.node.roles.requester.monitoring import MonitoringHandler
from quorate.node.roles.requester.result_fetcher import LargeResults
from quorate.node.roles.requester.retention import RESULT_DAYS, outputs_of
from quorate.node.roles.requester.role import Requester
from quorate.node.transfers.blob_fetcher import BlobStore
from quorate.privacy.tiers import tier_of
from quorate.verify.methods import method_of

CANCEL_MS = 60_000
"""The longest time that a cancellation waits for the job's guests to end."""
CHECKED_AT_ONCE = 32
"""How many jobs are validated between yields. A private job takes 2 ms, and a submission may have thousands."""


class JobHandler:
    """The request handler of the requester role. It acknowledges a change only after the change is on disk."""

    def __init__(
        self, requester: Requester, granted: Callable[[Caller, bytes], tuple[bytes, ...]], granted_data: GrantedSpaces
    ) -> None:
        self.granted = granted
        self._node = requester.node
        self._requester = requester
        self._jobs = requester.jobs
        self._unsaved_keys: dict[bytes, bytes] = {}
        self._unsaved_jobs: dict[JobId, bool] = {}
        self.data = DataHandler(self._node.data, granted_data)
        self.watch = MonitoringHandler(requester)
        self.juries = requester.juries
        self.evm = EvmHandler(self._node)
        self.policy_enforcement = requester.policy_enforcement
        self.genesis = self._node.genesis
        self.node_id = self._node.node_id

    @property
    def blobs(self) -> BlobStore:
        return self._node.ports.blobs

    def require_room(self) -> None:
        """Raise a WorldError if the node accepts no new work, or if the ledger does not and no channel is open."""
        require_upgraded(self._node.members.protocol)
        self._node.require_room(ledger=not self._requester.paying.machines.live)

    # Submission

    async def submit(self, submission: Submission) -> Accepted:
        """Validate, save and start all jobs, or none. A repeated idempotency key and job return the first job (R14)."""
        if submission.orders and all(_is_local(job_of(order.job.body).core) for order in submission.orders):
            self._node.disk.require_room()  # jobs that run on this node need no ledger
        else:
            self._require_synced_clock()
            self._node.require_room(ledger=False)
        for bundle in submission.bundles:
            self._node.envelope_codec.directory.add_from_client(bundle)
        jobs = await self._admit_all(submission)
        for core in self._list_new_remote_jobs(submission.orders):
            self._require_upgraded(core)
        self._requester.paying.require_ledger(self._list_new_remote_jobs(submission.orders))
        self.data.require_whole(use for job in jobs for use in job.core.data)
        if submission.blobs:
            await self.blobs.put_many(submission.blobs)
        submitted = {blob_digest(data): data for data in submission.blobs}
        await self._require_blobs(jobs, set(submitted))
        if len(jobs) == 1:  # the inputs of a batch would delay the messages behind them
            self._requester.inline_blobs.keep_script(jobs[0], submitted)
        begun = await in_steps(self._node.put, partial(self._begin_all, submission.orders))
        return Accepted(jobs=tuple(begun), draws=views.NO_DRAWS)

    async def _admit_all(self, submission: Submission) -> list[Job]:
        """Validate all orders in batches, and return their jobs. Other tasks run in between and may evict the
        submission's stamps (batch signatures) from the cache, so each job's stamp is added again if needed."""
        stamps, jobs = {value_digest(stamp): stamp for stamp in submission.stamps}, list[Job]()

        def admitted(order: Order) -> Job:
            if (stamp := stamps.get(Digest(order.job.stamp))) and self._node.stamps.find(
                Digest(order.job.stamp)
            ) is None:
                self._node.stamps.add_unverified((stamp,), self.node_id)
            return self._admitted(order)

        for start in range(0, len(submission.orders), CHECKED_AT_ONCE):
            if start:
                await asyncio.sleep(0)
            part = submission.orders[start : start + CHECKED_AT_ONCE]
            jobs += await self._node.pacing.each(map(admitted, part))
        self._node.stamps.add_unverified(submission.stamps, self.node_id)
        self._node.evidence.keep(order.job for order in submission.orders)
        return jobs

    def _list_new_remote_jobs(self, orders: Iterable[Order]) -> Iterable[JobCore]:
        unknown = (order.job.body for order in orders if not self._jobs.knows(body_digest("job", order.job.body)))
        return (core for body in unknown if not _is_local(core := job_of(body).core))

    def _require_upgraded(self, core: JobCore) -> None:
        """A jury need not wait for the upgrade: it belongs to a stored job, which can be disputed only for a while."""
        if core.disputes is None:
            require_upgraded(self._node.members.protocol)

    def _require_synced_clock(self) -> None:
        """Raise ClockSkew if this clock differs too much from the ledger's, which would reject or expire jobs."""
        skew_ms = self._node.skewed.get(self._node.ports.chain.address)
        if skew_ms is not None:
            raise ClockSkew(
                f"the clocks of this node and the ledger differ by {abs(skew_ms)} ms",
                field="clock",
                limit=f"{CLOCK_SKEW_MS_MAX} ms",
                fix="set the clocks, then restart the network",
            )

    def _admitted(self, order: Order) -> Job:
        checked_name(order.name)
        self._node.envelope_codec.verify(order.job)
        job = job_of(order.job.body)
        if order.job.noun != "job" or order.job.signer != job.core.requester:
            raise InvalidField("the job is not signed by the requester that it names", field="requester")
        if job.core.node != self.node_id:
            raise InvalidField("the job was created for another node", field="node", limit=self.node_id.hex()[:16])
        admit(job, self.genesis, self._node.ports.clock.now_ms())
        self._require_supported(job.core)
        return job

    def _require_supported(self, core: JobCore) -> None:
        """Raise an error if the job conflicts with this node's configuration, which applies to all of its users."""
        require_device_class(core, self._requester.device_class)
        if _is_local(core):
            require_here(core, self._requester.here.machine(is_for_owner=True))
        if self._requester.home and (family := tier_of(core).enclave):
            require_family(family, self._requester.home)

    async def _require_blobs(self, jobs: Iterable[Job], uploaded: set[Digest]) -> None:
        for job in jobs:
            for field, digest in blobs_of(job):
                if digest not in uploaded and not await self.blobs.has(digest):
                    raise _missing_blob_error(field)
            if (tier := tier_of(job.core)).is_joint:
                await asyncio.to_thread(tier.public.session, job.core, await self._load_joint_program(job.core))

    def require_named(self, job: Job, caller: Caller, has: Callable[[Digest], bool]) -> None:
        """Raise an error if the job uses a data set or blob that the calling tenant lacks, as if the node lacked it."""
        self.require_bought(job.core, caller)
        self.data.require_whole(job.core.data, caller)
        for field, digest in blobs_of(job):
            if not has(digest):
                raise _missing_blob_error(field)

    def require_bought(self, core: JobCore, caller: Caller) -> None:
        """Raise CannotRunHere if the job should run on this node and cannot, as is the case for every tenant's job."""
        if _is_local(core):
            require_here(core, self.own_machine(caller))

    def _begin_all(self, orders: Sequence[Order], turn: Turn) -> Generator[None, None, list[JobId]]:
        self._node.drain.require_serving()  # a drain may have begun while the orders were validated
        check_policy, decisions = self.policy_enforcement.batch(), dict[bytes, tuple[str, ...]]()
        for order in orders:  # check all orders first, so that a conflict or a refusal starts no job
            if (
                (order.key or check_policy)
                and not self._find_existing(order)
                and check_policy
                and order.job.body not in decisions
            ):
                decisions[order.job.body] = check_policy(
                    job_of(order.job.body).core, body_digest("job", order.job.body)
                )
            yield
        begun = []
        for order in orders:
            begun.append(self._find_existing(order) or self._begin(order, decisions.get(order.job.body, ()), turn))
            yield
        return begun

    def _find_existing(self, order: Order) -> JobId | None:
        job_id = JobId(body_digest("job", order.job.body))
        if order.key:
            key = _client_key(order)
            row = self._unsaved_keys.get(key) or self._node.ports.store.load("client_key", key)
            if row is not None and row != job_id:
                raise IdempotencyConflict(
                    "this idempotency key was already used for another job", field="key", fix="choose another key"
                )
            if row is not None:
                return job_id
        return job_id if self._jobs.knows(job_id) else None

    def _begin(self, order: Order, decisions: Sequence[str], turn: Turn) -> JobId:
        job_id = JobId(body_digest("job", order.job.body))
        if order.key:
            self._save_key(_client_key(order), job_id, turn)
            self._requester.copies.note_key(job_id, order.key, turn)
        secret = self._node.ports.entropy.draw(32)
        begun = lifecycle.begin(order.job, job_id, secret, self._node.now(), order.kept, order.name)
        if _is_local(begun[0].value.core):
            begun = local_jobs.begin(begun[0], order.wrap, self._node.now())
        state, effects = begun
        for line in decisions:
            state = note(state, self._node.now(), line)
        self._jobs.begin(job_id, state, effects, turn)
        turn.put(self._unsaved_jobs, job_id, True)
        turn.after.append(lambda: self._unsaved_jobs.__delitem__(job_id))
        return job_id

    async def once_saved(self, state: JobState) -> JobState:
        """Return the job's state, after waiting for the save if the job has only just begun or ended. A client takes a
        status as confirmation of a retried submission, and fetches the result when it sees an end."""
        if state.job_id not in self._unsaved_jobs and state.job_id not in self._requester.unsaved_ends:
            return state
        await in_turn(self._node.put, lambda turn: None)
        return self.state(state.job_id)

    def _save_key(self, key: bytes, job_id: JobId, turn: Turn) -> None:
        def saved() -> None:
            del self._unsaved_keys[key]

        turn.save("client_key", key, job_id)
        turn.put(self._unsaved_keys, key, job_id)
        turn.after.append(saved)
        self._node.expiry_index.use([("client_key", key)], YEAR_DAYS)

    async def draws(self, request: JobIds) -> Draws:
        """Return the draws of the jobs whose input key must be *wrapped* (encrypted) for each drawn provider. If no job
        has been drawn yet, wait for the first."""
        live = self._jobs.live
        early = [job for job in request.jobs if job in live and not _past_draw(live[job])]
        if len(early) == len(request.jobs):
            await self._requester.waiting.until(_past_draw, early, least=1, timeout_ms=request.wait_ms)
        found = [live[job] for job in request.jobs if job in live and live[job].stage == "wraps"]
        return views.draws(found, self._node, self._requester.market)

    async def evidence(self, order: EvidenceOrder) -> GatheredEvidence:
        return await self._requester.challenges.gather(order)

    async def wrap(self, wraps: Wraps) -> None:
        """Accept the client's wrapped keys. They must be for exactly the providers that the job may be assigned to."""
        for entry in wraps.jobs:
            state = self.state(JobId(entry.job))
            if state.stage != "wraps" and not state.wraps:
                raise InvalidField(
                    "this job does not need wrapped keys now (its input key, encrypted for each selected provider)",
                    field="wraps",
                    fix="request the job's draw first, which lists the selected providers",
                )
            if state.stage == "wraps":
                terms = state.terms
                expected = list_members(state.order, terms)
                if {wrap.member for wrap in entry.wraps} != set(expected):
                    raise InvalidField(
                        "the wrapped keys do not match the providers that were drawn for the job: the client must "
                        "encrypt the input key for exactly those",
                        field="wraps",
                    )
                require_evidence(state, entry)
                if entry.evidence:
                    await asyncio.sleep(0)  # verifying takes milliseconds

        def inside(turn: Turn) -> Generator[None]:
            for entry in wraps.jobs:
                given = tuple(Wrap(wrap.member, wrap.sealed) for wrap in entry.wraps)
                self._jobs.step(entry.job, Wrapped(given, entry.evidence), turn)
                yield

        await in_steps(self._node.put, inside)

    # Jobs

    def state(self, job: JobId) -> JobState:
        state = self._requester.history.get(job)
        if state is None:
            self.raise_if_lost(job.hex(), None)
            kept = f"kept for {max(YEAR_DAYS, self._node.sweeper.keep_days)} days"
            raise UnknownJob(
                f"this node has no job {job.hex()[:16]}", field="job", limit=kept, fix="use an id from quorate list"
            )
        return state

    def raise_if_lost(self, text: str, accounts: Accounts) -> None:
        """Raise UnknownJob with the job's price if `text` names a job of `accounts` that was lost in a restore."""
        self._requester.lost.raise_if_lost(text, accounts)

    def beginning(self, text: str) -> Iterable[JobState]:
        """Lazily yield the jobs of all accounts whose ids start with `text`."""
        return self._requester.history.beginning(text)

    async def page(self, accounts: Accounts, wanted: JobFilter, after: bytes, limit: int) -> JobList:
        await self.refresh_waits(self._requester.history.unsettled(accounts))
        return await self._requester.history.page(accounts, wanted, after, limit, partial(self.view, notes=False))

    async def refresh_waits(self, states: Iterable[JobState]) -> None:
        """Ask the providers how long these jobs will still wait for slots, so that the next views can say it."""
        await self._requester.queues.refresh(states)

    def view(self, state: JobState, *, notes: bool = True) -> JobView:
        wait = self._requester.queues.describe_wait(state)
        view = views.view_of(state, self._node.ports.clock.now_ms(), notes=notes, wait=wait)
        if state.stage == "settling" and state.ending in ("cancelled", "failed", "timed_out"):
            estimate = estimate_cancelled_cost if state.ending == "cancelled" else estimate_failed_cost
            with contextlib.suppress(NoNetwork):  # a restored node may lack the offers
                cost_micro = estimate(state, self._requester.market.signed_offer)
                view = msgspec.structs.replace(view, due_micro=cost_micro)
        return views.marked(self.juries.shown(view), self._requester.marks.of(state))

    def own_machine(self, caller: Caller) -> OwnMachine:
        return self._requester.here.machine(is_for_owner=caller.identities is None)

    async def spot_checked(self, state: JobState, is_right: bool, refuters: Sequence[str], caller: Caller) -> None:
        note = self._requester.marks.note
        await in_turn(self._node.put, partial(note, state, is_right, refuters, caller.identities is None))

    async def views(self, states: Iterable[JobState]) -> tuple[JobView, ...]:
        return tuple(await self._node.pacing.each(self.view(state, notes=False) for state in states))

    def live(self, state: JobState, after: Mapping[StreamName, int]) -> LiveView:
        if state.stage == "here":
            return self._requester.here.live(state, after)
        view = self._requester.live.view(state, after, self._node.heard, self._node.now())
        fetching = [bytes.fromhex(member.node) for member in view.members if member.stage == "fetching"]
        uses, sent_until = state.value.core.data, self._node.data.sent_until
        sent = [min(use.size_bytes, sent_until.get((peer, use.digest), 0)) for peer in fetching for use in uses]
        return replace(
            view, fetched_bytes=sum(sent), fetching_bytes=len(fetching) * sum(use.size_bytes for use in uses)
        )

    def explain(self, state: JobState) -> Explanation:
        return replace(explain(state, self._node.ports.clock.now_ms()), ranking=ranking(self._requester, state))

    async def market(self, only: MarketFilter, by: MarketOrder) -> MarketView:
        return await market(self._requester, only, by)

    async def wait(self, request: Await) -> list[JobState]:
        reached = _settled if request.final else _ended
        pending = {job for job in request.jobs if not reached(self.state(job))}
        await self._requester.waiting.until(reached, pending, least=len(pending), timeout_ms=request.wait_ms)
        states = [self.state(job) for job in request.jobs]
        if any(reached(state) and state.job_id in self._requester.unsaved_ends for state in states):
            await in_turn(self._node.put, lambda turn: None)
        return states

    async def cancel(self, job: JobId) -> JobState:
        """Cancel the job, and wait up to `CANCEL_MS` until it has ended and its guests have stopped."""

        def inside(turn: Turn) -> None:
            if not self.state(job).ended_ms:
                self._jobs.step(job, CancelAsked(), turn)

        self.state(job)  # raises for an unknown job, before any work is queued
        await in_turn(self._node.put, inside)  # even if the job has ended, because its end may not be saved yet
        if not self.state(job).ended_ms:
            await self._requester.waiting.until(_ended, (job,), least=1, timeout_ms=CANCEL_MS)
        return self.state(job)

    async def receipt(self, job: JobId) -> Receipt:
        state = self.state(job)
        core = state.value.core
        if _is_local(core):
            return views.receipt_here(state, self._node)
        shown = await (
            self._requester.contracts.agreed_output(state) if core.effective_call else self._load_joint_program(core)
        )
        if state.proved:
            shown = await self.blobs.get(core.program.digest) or b""
        keys = await self._node.part(KeyHandler).signers_keys(state.job)
        return views.receipt(state, self._node, self._requester.market, shown, keys)

    async def _load_joint_program(self, core: JobCore) -> bytes:
        """Return the program of a multi-party job, which the node and readers of the receipt check, or else b""."""
        return (await self.blobs.get(core.program.digest) or b"") if tier_of(core).is_joint else b""

    def result(self, job: JobId) -> Outcome:
        outcome = views.result(self.state(job))
        if self._jobs.get(job) is None and (remains := self._jobs.old.get(job)):
            raise views.gone(job, remains.since_ms, max(RESULT_DAYS, self._node.sweeper.keep_days))
        return outcome

    async def read_result_chunk(self, job: JobId, number: int) -> bytes:
        """Return one sealed chunk of a result's large files. Raise the same errors as `result`."""
        return await (await self._fetch_large_files(job)).read_chunk(job, number)

    async def share_result_data(self, job: JobId, space: bytes) -> ResultData:
        """Describe a result's large files as a data set for the tenant `space`. Raise the same errors as `result`."""
        return await (await self._fetch_large_files(job)).share_set(job, space)

    async def remove_large_files(self, job: JobId) -> None:
        views.result(self.state(job))  # raises an error for a job without a result
        await self._requester.large_results.remove(self.state(job))

    async def _fetch_large_files(self, job: JobId) -> LargeResults:
        self.result(job)
        large_results = self._requester.large_results
        if not large_results.knows(job):  # It has ended under a release that did not fetch them at once.
            await in_turn(self._node.put, partial(large_results.start_download, self.state(job)))
        return large_results

    def outputs(self, job: JobId) -> tuple[Digest, ...]:
        return outputs_of(self.state(job))

    async def quote(self, request: QuoteRequest) -> Quote:
        self._require_supported(request.core)
        self.policy_enforcement.require_quotable(request.core)
        if _is_local(request.core):
            return build_local_quote(request.core)
        self._require_upgraded(request.core)
        await self._requester.finder.find(request.core)
        call = request.core.call
        panel = self._requester.contracts.panel_prices(call.contract) if call else None
        now_ms = self._node.ports.clock.now_ms()
        found = self._requester.market.quote(request, self._jobs.live.values(), now_ms, panel or ())
        ways = list_purchase_modes(request.core, found, self._requester.asks.won_per_mille)
        return replace(found, ways=ways, wait=await self._requester.queues.quote_wait(request.core, found))

    def overview(self) -> NetworkView:
        found = views.overview(self._node, self._requester.market, len(self._jobs.live))
        return replace(found, runs_jobs=self._requester.here.has_workers)


def _is_local(core: JobCore) -> bool:
    return not method_of(core.proof).is_bought


def _missing_blob_error(field: str) -> InvalidField:
    return InvalidField(
        "the job refers to a blob that was not uploaded to this node", field=field, fix="upload the blob first"
    )


def _client_key(order: Order) -> bytes:
    return order.job.signer + order.key.encode()


def _past_draw(state: JobState) -> bool:
    return state.stage not in ("matching", "escrow")


def _ended(state: JobState) -> bool:
    return bool(state.ended_ms)


def _settled(state: JobState) -> bool:
    return state.stage == "done"
