"""Serves the read-only monitoring requests of a requester's node: streams, timelines, counts and providers."""

from __future__ import annotations

import asyncio
import contextlib
from collections import Counter
from collections.abc import AsyncGenerator, Iterator

import msgspec

from quorate.cohort.selection import list_members
from quorate.crypto.digests import digest
from quorate.errors import InvalidField, NoNetwork
from quorate.jobs.explain import explain
from quorate.jobs.requester.state import JobState
from quorate.jobs.timeline import build_timeline, classify_vote
from quorate.model.agreement import EscrowOpened, RosterEntry
from quorate.model.offer import Offer, prices_of
from quorate.model.responses.monitoring_views import (
    Counts,
    FunctionView,
    JobChange,
    Period,
    PlaceView,
    ProviderList,
    ProviderView,
    Timeline,
)
from quorate.model.responses.views import JobView
from quorate.model.serialization.codec import decode
from quorate.model.units import JobId, MicroCredits, NodeId
from quorate.node.loop.rows import pack
from quorate.node.roles.requester.job_counters import counted
from quorate.node.roles.requester.job_feed import EVERY_JOB, FEED_DAYS
from quorate.node.roles.requester.job_history import Accounts
from quorate.node.roles.requester.role import Requester
from quorate.node.roles.requester.views import view_of
from quorate.node.telemetry.spans import trace_id
from quorate.verify.methods import method_of

QUIET_S = 15
"""The interval between keep-alive events on a stream."""
WAIT_POLL_S = 2
"""How often the stream of one job asks the providers that have not started it how long it will wait."""
GATHER_S = 0.05
"""The time for which a stream of many jobs lets changes accumulate, since it sends only each job's last change."""
_NOTHING = MicroCredits(0)


class MonitoringHandler:
    def __init__(self, requester: Requester) -> None:
        self._requester = requester
        self._node = requester.node
        self._feed = requester.event_recorder.feed
        self._now_ms = self._node.ports.clock.now_ms

    # Streams

    async def events(self, job: JobId, seen: str) -> AsyncGenerator[JobChange]:
        """Yield the job's view whenever it differs from the version `seen`, until the job is settled."""
        last = None
        queues = self._requester.queues
        with self._streaming():
            while (last is None or last.stage != "done") and (state := self._get_saved_state(job)):
                if state is not last:
                    last = state
                    if self._node.now() >= state.stage_ms + 1000 * WAIT_POLL_S:  # most jobs have started by then
                        await queues.refresh((state,))
                    view = self._build_view(state)
                    if (version := version_of(view)) != seen:
                        yield JobChange(seen := version, view)
                elif not await self._feed.next_change((job,), WAIT_POLL_S if queues.may_be_queued(state) else QUIET_S):
                    last = None  # its wait may have changed, which is no part of the state
                    yield JobChange(seen)

    def _build_view(self, state: JobState, *, notes: bool = True) -> JobView:
        return view_of(state, self._now_ms(), notes=notes, wait=self._requester.queues.describe_wait(state))

    def changes(self, accounts: Accounts, after: int | None) -> AsyncGenerator[JobChange]:
        """Return a stream of the newest view of each job that changes after the cursor `after`, or from now on. An
        invalid cursor raises InvalidField before the stream starts."""
        cursor = self._feed.present() if after is None else after
        if not self._feed.knows(cursor):
            fix = "start the stream without a cursor, then list the jobs"
            raise InvalidField(
                "the event cursor is too old, or is in the future (it is the position from which to resume the feed "
                "of job events)",
                field="after",
                limit=f"{FEED_DAYS} days",
                fix=fix,
            )
        return self._changes(accounts, cursor)

    async def _changes(self, accounts: Accounts, cursor: int) -> AsyncGenerator[JobChange]:
        keepalive_ms = 0
        with self._streaming():
            while True:
                if self._node.now() >= keepalive_ms:
                    yield JobChange(f"{cursor:016x}")
                    keepalive_ms = self._node.now() + 1000 * QUIET_S
                if not self._feed.knows(cursor):
                    return
                batch, cursor = self._feed.after(cursor, accounts)
                for mark, job in batch:
                    if state := self._get_saved_state(job):
                        yield JobChange(f"{mark:016x}", self._build_view(state, notes=False))
                    await asyncio.sleep(0)
                if not self._feed.is_beyond(cursor):
                    topics = (EVERY_JOB,) if accounts is None else tuple(accounts)
                    await self._feed.next_change(topics, (keepalive_ms - self._node.now()) / 1000)
                await asyncio.sleep(GATHER_S)

    def _get_saved_state(self, job: JobId) -> JobState | None:
        return self._feed.open_state(job) or self._requester.history.get(job)

    @contextlib.contextmanager
    def _streaming(self) -> Iterator[None]:
        self._node.telemetry.count("quorate_streams")
        try:
            yield
        finally:
            self._node.telemetry.count("quorate_streams", by=-1)

    # One job

    def timeline(self, state: JobState) -> Timeline:
        now_ms, settled = self._now_ms(), state.settled
        refunds = (paid.amount_micro for paid in (settled.payments if settled else ()) if paid.reason == "refund")
        left_ms = explain(state, now_ms).clock_left_ms
        method = method_of(state.terms.proof) if state.agreement else None
        return Timeline(
            job=self._requester.juries.shown(self._build_view(state)),
            now_ms=now_ms,
            deadline_ms=now_ms + left_ms if left_ms else 0,
            trace=trace_id(state.job_id).hex(),
            needed=0 if method is None else method.needed(state.current.width) if state.rounds else method.least,
            steps=build_timeline(state),
            places=tuple(self._places(state)) if state.escrow and state.roster else (),
            escrow_micro=_escrow_micro(state),
            refunded_micro=MicroCredits(sum(refunds)),
        )

    def _places(self, state: JobState) -> Iterator[PlaceView]:
        terms = state.terms
        settled = state.settled
        entries = {entry.provider: entry for entry in state.order}
        earned = [paid for paid in (settled.payments if settled else ()) if paid.reason in ("price", "attempt")]
        slots = [(past, slot) for past in state.rounds for slot in past.slots]
        for past, slot in slots:
            yield msgspec.structs.replace(
                self._build_place_view(entries[slot.member]),
                round=past.number,
                asked_ms=slot.assigned_ms,
                started_ms=slot.started_ms,
                committed_ms=slot.committed_ms,
                opened_ms=slot.opened_ms,
                vote=classify_vote(state, past, slot),
                vote_digest=digest("shown vote", pack(slot.opening.body.vote)).hex()[:16] if slot.opening else "",
                gone=slot.gone,
                has_key=state.wraps_keys,
                paid_micro=sum(paid.amount_micro for paid in earned if paid.account == slot.member),
            )
        asked = {slot.member for _, slot in slots}
        drawn = list_members(state.order, terms)
        yield from (
            self._build_place_view(entries[member]) for member in drawn if member not in asked and not state.check
        )

    def _build_place_view(self, entry: RosterEntry) -> PlaceView:
        member, offer = self._node.members.get(entry.provider), None
        with contextlib.suppress(NoNetwork):  # for a contract call the ledger picks the offers, so one may be missing
            offer = decode(self._requester.market.signed_offer(entry.offer).body, Offer)
        return PlaceView(
            node=entry.provider.hex(),
            name=member.name if member else "",
            operator=entry.operator,
            region=offer.region if offer else "",
            simulated=offer.simulated if offer else (),
            paid_micro=_NOTHING,
        )

    # All jobs

    async def counts(self, accounts: Accounts, per: Period, last: int) -> Counts:
        lost = self._requester.lost.list_jobs(accounts)
        periods, total = await counted(self._node.expiry_index, accounts, per, last, self._now_ms(), lost)
        unsettled = self._requester.history.unsettled(accounts)
        return Counts(
            per=per,
            periods=periods,
            total=total,
            open=sum(not state.ended_ms for state in unsettled),
            need_wraps=sum(state.stage == "wraps" and state.wraps_keys and not state.wraps for state in unsettled),
            escrow_micro=MicroCredits(sum(_escrow_micro(state) for state in unsettled if not state.settlement)),
        )

    def providers(self, accounts: Accounts) -> ProviderList:
        rounds = (state.current for state in self._requester.history.unsettled(accounts) if state.stage == "round")
        busy = Counter(slot.member for current in rounds for slot in current.live if slot.commit is None)
        found = (
            self._provider(one.account, one.name, one.operator, busy[one.account])
            for one in self._node.members.all()
            if not self._node.contacts.is_large or self._requester.offers.follows(one.account)
            if not one.removed_ms and (one.role == "provider" or self._requester.market.about(one.account)[0])
        )
        return ProviderList(self._now_ms(), tuple(sorted(found, key=lambda view: (view.name, view.node))))

    def _provider(self, node: NodeId, name: str, operator: str, busy: int) -> ProviderView:
        presence, (offer, reputation) = self._node.presence, self._requester.market.about(node)
        absence, service = presence.absence(node), presence.service_of(node)
        has_offer = offer is not None and reputation is not None and not presence.is_withdrawing(node)
        is_away = node in presence.departed or (service != "serving" and not has_offer)
        prices = offer.prices if offer else prices_of()
        return ProviderView(
            node=node.hex(),
            name=name,
            operator=operator,
            state="away" if is_away else "silent" if absence else "ready" if has_offer else "no_offer",
            why=absence or ("takes no new jobs" if is_away else "" if has_offer else "has no valid offer"),
            absent_since_ms=presence.missed_since(node) if absence else 0,
            busy=busy,
            reputation=reputation or 0,
            region=offer.region if offer else "",
            slots=offer.slots if offer else 0,
            device_profile=offer.device_profile if offer else "",
            cpu_cores=offer.cpu_cores if offer else 0,
            storage_bytes=offer.storage_bytes if offer else 0,
            bandwidth_bytes_per_s=offer.bandwidth_bytes_per_s if offer else 0,
            fuel_per_s=offer.fuel_per_s if offer else 0,
            base_micro=prices.base_micro,
            per_mega_fuel_micro=prices.per_mega_fuel_micro,
            attempt_micro=prices.attempt_micro,
            functions=tuple(
                FunctionView(one.name, one.id.hex(), one.build.hex(), one.exact, one.prices)
                for one in (offer.functions if offer else ())
            ),
            privacy=("sealed", *(tier.name for tier in offer.tiers)) if offer else (),
            capabilities=offer.capabilities if offer else (),
            simulated=offer.simulated_parts if offer else (),
            memory_bytes=offer.memory_bytes_max if offer else None,
            is_listed=has_offer,
            protocol=offer.protocol if offer else 0,
        )


def version_of(view: JobView) -> str:
    """Return a version string that changes whenever the view does, ignoring the elapsed time. A wait counts only
    with its rounded times."""
    shown = pack(msgspec.structs.replace(view, elapsed_ms=0, wait=None))
    return digest("job view", shown + view.line.encode()).hex()[:16]


def _escrow_micro(state: JobState) -> MicroCredits:
    if state.escrow is None or state.terms.channel:
        return _NOTHING
    return decode(state.escrow.event, EscrowOpened).escrow_micro
