"""The requester role, which manages its users' jobs. It stores ciphertext and claims, but never has a user's key.

The state machines in `jobs/`, the market and the ledger make the decisions, and this module executes them. User
requests arrive through `job_handler.py`.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any

from cachetools import TTLCache

from quorate.crypto.digests import EMPTY_BLOB, blob_digest
from quorate.home.trust_store import TrustStore
from quorate.jobs.decoded_bodies import settlement_of
from quorate.jobs.events import Abandoned, Received, Restarted, Settled, TransactionRefused
from quorate.jobs.requester import lifecycle
from quorate.jobs.requester.rounds import postpone_deadlines
from quorate.jobs.requester.state import (
    Extended,
    JobEvent,
    JobState,
    JobStep,
    Opened,
    OrderDrawn,
    Returned,
    Stage,
    Stored,
    Tick,
    find_slot,
    has_no_use_for,
    keeps_statement,
)
from quorate.messaging.envelopes import Message
from quorate.messaging.registry import VALUES, event_type
from quorate.model.agreement import EscrowOpened
from quorate.model.assignment import Ack, Brief, CancelAck, CancelOrder, Started
from quorate.model.checks import ConfirmersDrawn, ExtendEscrow
from quorate.model.claim import Commit, Delivery, ForwardOpening, Opening
from quorate.model.dispute import Refuted
from quorate.model.effects import (
    Bill,
    Cover,
    Effect,
    Fetch,
    FindOffers,
    Keep,
    Post,
    Review,
    Run,
    Send,
    Stop,
    VerifyProof,
)
from quorate.model.enclave import MemberEvidence
from quorate.model.market.preemption import Stopping
from quorate.model.market.slot_queue import QueueNews
from quorate.model.networks.node_departure import Obligations
from quorate.model.nodes.node_problems import NodeProblem
from quorate.model.offer import DeviceClass, Offer
from quorate.model.runs.live_log import LogPart, Pulse
from quorate.model.serialization.codec import Value, decode, type_tag
from quorate.model.settlement import Settlement
from quorate.model.signing.signed_statements import Hello, Proven, Signed
from quorate.model.transaction import Answer, AskContract, Cancel, OpenEscrow, Standing
from quorate.model.units import Digest, JobId, Millis, NodeId
from quorate.node.friends import Friends
from quorate.node.loop.loop_turn import Turn
from quorate.node.node import STALL_MS, Node
from quorate.node.plugins import ContractPlugin
from quorate.node.role import MessageHandler, Role, RoleCondition
from quorate.node.roles.provider.dependencies import ProviderResources
from quorate.node.roles.requester.blob_access import BlobAccess
from quorate.node.roles.requester.buying.asks import Asks
from quorate.node.roles.requester.buying.auctions import Auctions
from quorate.node.roles.requester.buying.channels import PayerChannels
from quorate.node.roles.requester.buying.credentials import Presentations
from quorate.node.roles.requester.buying.local_reputation import LocalReputation
from quorate.node.roles.requester.buying.market_state import MarketState
from quorate.node.roles.requester.buying.offers import Offers
from quorate.node.roles.requester.buying.provider_queues import ProviderQueues
from quorate.node.roles.requester.buying.provider_search import Finder
from quorate.node.roles.requester.buying.reservations import ReservationHandler, sellers
from quorate.node.roles.requester.buying.spot_checks import SpotMarks
from quorate.node.roles.requester.checks import Checks
from quorate.node.roles.requester.credit_shortfalls import Shortfalls
from quorate.node.roles.requester.enclave_challenges import EvidenceHandler
from quorate.node.roles.requester.inline_blobs import InlineBlobs
from quorate.node.roles.requester.job_copies import JobCopies
from quorate.node.roles.requester.job_event_recorder import JobEventRecorder
from quorate.node.roles.requester.job_history import JobHistory, listing
from quorate.node.roles.requester.juries import Juries
from quorate.node.roles.requester.live_logs import LiveJobs
from quorate.node.roles.requester.local_jobs import OwnWorkers
from quorate.node.roles.requester.lost_jobs import LostJobs
from quorate.node.roles.requester.policy_enforcement import PolicyEnforcement
from quorate.node.roles.requester.proof_checks import ProofChecks
from quorate.node.roles.requester.result_fetcher import LargeResults
from quorate.node.roles.requester.retention import delivered, job_retention
from quorate.node.state_machines import MachineKind, Machines
from quorate.node.telemetry.meters import by_stage
from quorate.node.transfers.bandwidth import cap_of_results
from quorate.node.transfers.blob_fetcher import FetchLimits

FORWARD_PAUSE_MS = 1_000
FORWARDED_MAX = 10_000  # how many forwarded openings are remembered, to limit repeats
FROM_MEMBERS: tuple[type[Value], ...] = (Ack, Started, Stopping, Commit, Opening, Delivery, CancelAck)

HALTED_AFTER_MS = 40_000
"""This exceeds the longest interval between requests for offers, so that one lost request raises no alarm."""

Reached = Callable[[JobState], bool]
"""A test of whether a job has reached a stage. Once it is true for a job, it must stay true."""


class Requester(Role):
    """Executes the effects of the state machine in `jobs/requester/lifecycle.py`."""

    name = "requester"
    gives_way = True  # other tasks may run between two messages of a turn

    def __init__(
        self,
        node: Node,
        contracts: ContractPlugin,
        device_class: DeviceClass = "Gateway",
        home: Path | None = None,
        region: str = "",
        own_workers: ProviderResources | None = None,
    ) -> None:
        self.node = node
        self.device_class = device_class
        self.home = home
        """The directory that holds the operator's trust rules for enclaves."""
        self.market = MarketState(
            node.genesis,
            node.network,
            node.node_id,
            node.ports.chain.speaks,
            lambda offer: self.offers.kept(offer),
            node.envelope_codec.directory,
        )
        self.market.absence = node.presence.absence
        self.market.is_withdrawing = node.presence.is_withdrawing
        self.experience = LocalReputation(node)
        self.market.experience = self.experience.load_scores
        self.market.protocol = lambda: node.members.protocol
        self.presentations = Presentations(node, TrustStore(home) if home else None)
        self.market.on_offer = self.presentations.fetch
        self.policy_enforcement = PolicyEnforcement(
            node, self.market, self.presentations, lambda: self.jobs.live.values()
        )
        self.market.refused = self.policy_enforcement.refused
        self.offers = Offers(node, self.market)
        self.finder = Finder(node, self.market, self.offers, region)
        self.auctions = Auctions(node, lambda: self.asks.published(), region)
        self.contracts = contracts
        self.waiting = Waiting()
        self.unsaved_ends: dict[JobId, JobState] = {}
        self.event_recorder = JobEventRecorder(node)
        self.live = LiveJobs()
        self.is_of_tenant: Callable[[bytes], bool] = lambda job: False
        self._proving: set[tuple[JobId, NodeId]] = set()
        self.inline_blobs = InlineBlobs(node.ports.blobs)
        self.paying = PayerChannels(node, self.market, lambda: self.jobs, self.offers.follow)
        self.asks = Asks(node, self._match_again)  # before the jobs, so that it is restored before them
        self.large_results = LargeResults(node, lambda: self.copies.is_enabled)
        self._own_delays = OwnDelays(node)
        self.jobs = Machines(node, self.machine(), self._carry_out, self._changed)
        self.checks = Checks(node, self.jobs, self.market)
        self.copies: JobCopies = JobCopies(node, self.jobs, self.large_results, home)
        self.lost = LostJobs(node, self.jobs.knows, lambda signer: self.copies.name_tenant(signer))
        self._shortfalls = Shortfalls(node, self.jobs.live, self.jobs.step)
        self.here = OwnWorkers(node, self.jobs, device_class, own_workers)
        self.verifying = ProofChecks(node, self.jobs.step, self.jobs.live.__contains__)
        self.marks = SpotMarks(node, self.experience)
        self.reservations = ReservationHandler(node, self.paying, self.market, self.finder, self.offers, self.asks)
        self.paying.is_taken = self.reservations.uses
        self._friends = node.part(Friends)
        self._friends.on_tab = self.offers.follow
        self.challenges = EvidenceHandler(node, self.jobs.live)
        self.queues = ProviderQueues(node, self.jobs.live)
        self.blob_access = BlobAccess(self.jobs.live, node.expiry_index, node.now())
        self.history = JobHistory(self.jobs, node.ports.store, self.lost)
        self.juries = Juries(node, self.history.get)
        self.by_agreement: dict[bytes, JobId] = {}
        self._forwarded = TTLCache[tuple[bytes, NodeId, NodeId], None](FORWARDED_MAX, FORWARD_PAUSE_MS, node.now)
        self._agreements: dict[bytes, Signed] = {}
        node.telemetry.read["quorate_jobs_open"] = lambda: by_stage(Stage, self.jobs.live.values())
        node.data.needs.append(lambda: (use for state in self.jobs.live.values() for use in state.value.core.data))

    def machine(self) -> MachineKind[JobState, JobEvent, Effect]:
        return MachineKind(
            noun="job",
            form=JobState,
            step=self._own_delays.step,
            deadline=lifecycle.deadline,
            must_save=lifecycle.must_save,
            is_over=lambda state: state.stage == "done",
            tick=self._build_tick,
            restarted=Restarted(),
            retention_rule=job_retention(self.market),
            listings=listing,
            abandoned=Abandoned(),
        )

    async def open(self) -> None:
        await self.here.open()

    async def close(self) -> None:
        await self.here.close()

    def restore(self, turn: Turn) -> None:
        self.offers.restore()
        self.juries.restore()
        self.copies.restore(turn)
        self.lost.restore()
        self.large_results.restore(turn)
        self.experience.restore()
        self.finder.search_soon()

    def on_members_changed(self, turn: Turn) -> None:
        self.offers.ask_soon()

    def may_download(self, peer: NodeId, digest: Digest) -> bool:
        return self.blob_access.allows(peer, digest) or self.juries.may_download(peer, digest)

    def on_turn_end(self, turn: Turn) -> None:
        self.paying.on_turn_end(turn)
        self.auctions.show()

    def on_peer_connected(self, peer: NodeId, turn: Turn) -> None:
        self.paying.on_peer_connected(peer, turn)
        # A validator that missed this node's restart does not greet it, so request the offers now.
        if peer == self.node.ports.chain.address or peer in self.node.validator_history.newest.accounts:
            self.offers.ask_soon()
        self.finder.search_soon()
        for job_id in list(self.jobs.live):
            self.node.attempt(job_id, partial(self.jobs.step, job_id, Returned(peer)), turn)

    def on_peer_departed(self, peer: NodeId, turn: Turn) -> None:
        for job_id, state in list(self.jobs.live.items()):
            if state.rounds and find_slot(state.current, peer):
                self.node.attempt(job_id, partial(self.jobs.tick, job_id), turn)

    def condition(self) -> RoleCondition:
        return RoleCondition(
            waits_for="" if self.market.has_heard else "the ledger's list of offers",
            jobs_open=len(self.jobs.live),
            offers=self.market.standing_offers(),
            offers_missing=len(list(self.market.unknown())),
        )

    def list_problems(self) -> Sequence[NodeProblem]:
        """Report a ledger that is connected but unresponsive. Only this role polls the ledger constantly."""
        if self.offers.unanswered_ms < HALTED_AFTER_MS:
            return ()
        cause = f"the ledger has not responded for more than {HALTED_AFTER_MS // 1000} s"
        return (NodeProblem("ledger_halted", cause, "run quorate node status on the machines of the ledger"),)

    def count_active_jobs(self) -> int:
        return len(self.jobs.live)

    def wind_up(self, found: Obligations, turn: Turn) -> None:
        """After a restore, cancel the jobs that began after the backup. Their members can still claim payment."""
        self.paying.wind_up(found, turn)
        for obligation in found.due if self.node.drain.is_recovering else ():
            if obligation.may_cancel and obligation.agreement not in self.by_agreement:
                self.lost.note_cancelled(obligation.agreement)
                cancel = Cancel(network=self.node.network, agreement=obligation.agreement, evidence=())
                self.node.transactions.post(self, obligation.agreement, Post(cancel), turn)

    # Messages

    def message_handlers(self) -> Mapping[type[Value], MessageHandler]:
        return {
            Hello: self.finder.greeted,
            Offer: self.offers.heard,
            Standing: self.offers.standing,
            **self.juries.message_handlers(),
            ForwardOpening: self._forward_opening,
            Pulse: self._on_pulse,
            QueueNews: self.queues.take,
            MemberEvidence: self._on_evidence,
            LogPart: self._on_log_part,
            **self.asks.message_handlers(),
            **dict.fromkeys(FROM_MEMBERS, self._on_member_message),
        }

    def _on_member_message(self, message: Message, turn: Turn) -> None:
        """Pass a member's message to the state machine of its job."""
        value: Any = decode(message.body, VALUES[message.type_tag])
        job_id = self.by_agreement.get(value.agreement)
        if job_id is None:
            return
        self.jobs.step(job_id, Received(message.sender, value, message.signed), turn)
        state = self.jobs.get(job_id)
        if state is not None and message.signed is not None and keeps_statement(state, message.signed):
            self.node.evidence.keep((message.signed,))
        departed = self.node.presence.departed
        if state and state.stage == "opening" and any(slot.member in departed for slot in state.current.live):
            self.jobs.tick(job_id, turn)  # this may be the last opening, since a member has left

    def _forward_opening(self, message: Message, turn: Turn) -> None:
        """Forward the sender's valid opening to another member of its round."""
        request = decode(message.body, ForwardOpening)
        state = self.jobs.live.get(self.by_agreement.get(request.agreement, b""))
        for past in state.rounds if state else ():
            slot = find_slot(past, message.sender)
            if not (slot and slot.opening and past.close and request.receiver in past.close.members):
                continue
            # Limit the rate: a request is much smaller than an opening, so repeats could flood the receiver.
            route = (request.agreement, message.sender, request.receiver)
            if route not in self._forwarded:
                self._forwarded[route] = None
                turn.send(request.receiver, slot.opening, after_save=False)

    def _on_evidence(self, message: Message, turn: Turn) -> None:
        self.challenges.take(message.sender, decode(message.body, MemberEvidence))
        self._on_member_message(message, turn)

    def _on_pulse(self, message: Message, turn: Turn) -> None:
        """Record a member's heartbeat. If the job no longer needs the member, it has missed its order to stop and might
        run for a day, so send the order again."""
        pulse = decode(message.body, Pulse)
        state = self.jobs.live.get(self.by_agreement.get(pulse.agreement, b""))
        if state is None or has_no_use_for(state, message.sender):
            turn.send(
                message.sender, CancelOrder(network=self.node.network, agreement=pulse.agreement), after_save=True
            )
        elif state.stage == "round" and find_slot(state.current, message.sender):
            requests = self.live.pulse(state, message.sender, pulse, self.node.now())
            self._carry_out(state.job_id, tuple(requests), turn)

    def _on_log_part(self, message: Message, turn: Turn) -> None:
        part = decode(message.body, LogPart)
        if job_id := self.by_agreement.get(part.agreement):
            self.live.part(job_id, message.sender, part)

    # State machines

    def _changed(self, key: bytes, state: JobState, turn: Turn) -> None:
        turn.drop(self.by_agreement, self.paying.changed(state, turn))
        if state.stage == "done":
            turn.drop(self._agreements, key)
            self.experience.job_ended(state, turn)
            if state.agreement:
                turn.drop(self.by_agreement, state.agreement_id)
            if state.value.core.effective_call:
                turn.after.append(partial(self.contracts.keep_state, state))
        elif state.agreement:
            turn.put(self.by_agreement, state.agreement_id, state.job_id)
        self.checks.note_state(state, turn)
        self.blob_access.changed(state, turn)
        self._own_delays.note_state(state, turn)
        self.copies.note_state(state, turn)
        self.large_results.note_state(state, turn)
        self.event_recorder.changed(state, turn)
        if state.ended_ms:
            turn.put(self.unsaved_ends, state.job_id, state)
        # Wake the waiting users right after the save, without waiting for the settlement's two signatures.
        (turn.answers if state.stage == "settling" else turn.after).append(partial(self._state_saved, state))

    def _state_saved(self, state: JobState) -> None:
        if self.unsaved_ends.get(state.job_id) is state:
            del self.unsaved_ends[state.job_id]
        self.waiting.changed(state)

    def _carry_out(self, key: bytes, effects: tuple[Effect, ...], turn: Turn) -> None:
        job_id, kept = JobId(key), {EMPTY_BLOB}
        briefs = [effect for effect in effects if isinstance(effect, Send) and isinstance(effect.value, Brief)]
        if briefs:
            self.inline_blobs.send_along(self.jobs.live[key], briefs, turn)
            if not self.node.presence.departed.isdisjoint(brief.to for brief in briefs):
                self.node.put(partial(self.jobs.tick, key))  # a member left after the candidates were chosen
        for effect in effects:
            if isinstance(effect, Send):
                turn.send(effect.to, effect.value, after_save=effect.after_save)
            elif isinstance(effect, Post) and self._is_posted_later(key):
                turn.after.append(partial(self._post_later, job_id, effect))
            elif isinstance(effect, Post):
                self.node.transactions.post(self, key, effect, turn)
            elif isinstance(effect, FindOffers):
                self._match(job_id, turn)
            elif isinstance(effect, Review):
                self.checks.review(self.jobs.live[key], turn)
            elif isinstance(effect, Cover | Bill):
                self.paying.carry_out(self.jobs.live[key], effect, turn)
            elif isinstance(effect, Run | Stop):
                self.here.carry_out(key, effect)
            elif isinstance(effect, VerifyProof):
                self.verifying.begin(self.jobs.live[key], effect)
            elif isinstance(effect, Keep):
                turn.blobs.append(effect.data)
                kept.add(blob_digest(effect.data))
            elif isinstance(effect, Fetch) and kept.issuperset(effect.digests):
                # A turn saves its blobs no later than its rows, so the blobs kept in this turn count as stored.
                self.jobs.step(key, Stored(effect.digests), turn)
            elif isinstance(effect, Fetch) and self.is_of_tenant(key):
                turn.after.append(partial(self._download_for_tenant, job_id, effect, kept))
            elif isinstance(effect, Fetch):
                turn.after.append(partial(self._download, job_id, effect))

    def _is_posted_later(self, job: bytes) -> bool:
        return bool(self.jobs.live[job].value.core.effective_call) or self.copies.delays_payment(job)

    async def _post_later(self, job_id: JobId, effect: Post) -> None:
        await self.copies.await_copy(job_id)
        state = self.jobs.live.get(job_id)
        if state is not None:
            filled = await self.contracts.filled(state, effect) if state.value.core.effective_call else effect
            self.node.put(lambda turn: self.node.transactions.post(self, job_id, filled, turn))

    def _match_again(self, job_id: JobId, turn: Turn) -> None:
        if job_id in self.jobs.live and self.jobs.live[job_id].stage == "matching":
            self._match(job_id, turn)

    def _match(self, job_id: JobId, turn: Turn) -> None:
        state = self.jobs.live[job_id]
        if state.value.core.disputes:
            if found := self.juries.match(state, turn):
                self.jobs.step(job_id, found, turn)
            return
        if channel_match := self.paying.match(state):
            self.jobs.step(job_id, channel_match, turn)
            return
        if self.finder.is_looking(state.value.core):
            return
        if state.value.core.buy:
            effect, listings, scores = self.market.market_for(
                state, self.jobs.live.values(), self.node.ports.clock.now_ms()
            )
            asked = sellers(state.value.core, listings, self.reservations, self._friends.own_debts)
            self.jobs.step(
                job_id, self.asks.match(effect, asked, scores, turn) if isinstance(asked, tuple) else asked, turn
            )
            return
        call = state.value.core.call
        panel = self.contracts.panel_prices(call.contract) if call else ()
        if call and panel is None:
            # Request the contract's prices. They should have arrived when the job retries its match.
            query = AskContract(network=self.node.network, contract=call.contract, accounts=())
            turn.send(self.node.ports.chain.address, query, after_save=False)
            return
        event = self.market.match(state, self.jobs.live.values(), self.node.ports.clock.now_ms(), panel or ())
        self.jobs.step(job_id, event, turn)

    def _build_tick(self) -> Tick:
        """Build a job's timer event. `island` has the reachable peers, but only while the ledger is unreachable."""
        reachable = self.node.peers() | {self.node.node_id}
        island = None if self.node.validator_history.newest.carried_by(reachable) else reachable
        return Tick(self.node.heard, self.node.presence.departed, island, reachable)

    def _list_sources(self, job_id: JobId, effect: Fetch) -> tuple[NodeId, ...]:
        """Return the nodes to download from. If a member forced the settlement, the ledger has its result too."""
        state = self.jobs.live.get(job_id)
        is_forced = state is not None and state.settled is not None and state.settled.cause == "force"
        if not is_forced:
            return effect.sources
        ledger = sorted(self.node.validator_history.newest.accounts)  # a sequencer counts as the only validator
        return tuple(dict.fromkeys((*effect.sources, *ledger)))

    async def _download(self, job_id: JobId, effect: Fetch) -> None:
        wanted = tuple(digest for digest in effect.digests if digest != EMPTY_BLOB)
        allowed = FetchLimits(cap_of_results(self.jobs.live.get(job_id)))
        missing = await self.node.fetcher.fetch(wanted, self._list_sources(job_id, effect), allowed=allowed)
        self._report_stored(job_id, tuple(digest for digest in effect.digests if digest not in missing))

    async def _download_for_tenant(self, job_id: JobId, effect: Fetch, kept: set[Digest]) -> None:
        """Download a tenant's result. The member must send even the blobs that this node already has, because it could
        otherwise expose another tenant's blob by naming its digest."""
        fetcher, (member,) = self.node.fetcher, effect.sources
        wanted = [digest for digest in effect.digests if digest not in kept]
        known = [digest for digest in wanted if digest in fetcher.under_way or await fetcher.store.has(digest)]
        cap = cap_of_results(self.jobs.live.get(job_id))
        if (
            await fetcher.fetch(wanted, self._list_sources(job_id, effect), allowed=FetchLimits(cap))
            or (job_id, member) in self._proving
        ):
            return
        self._proving.add((job_id, member))  # a member resends its delivery while it waits
        try:
            for digest in known:
                state = self.jobs.live.get(job_id)
                if not state or not (digest in delivered(state) or await fetcher.is_sent_by(digest, member)):
                    return
        finally:
            self._proving.discard((job_id, member))
        self._report_stored(job_id, effect.digests)

    def _report_stored(self, job_id: JobId, digests: tuple[Digest, ...]) -> None:
        self.node.put(lambda turn: self.jobs.step(job_id, Stored(digests), turn))

    # The ledger

    def on_statement_signed(self, key: bytes, beside: Signed) -> None:
        self._agreements[key] = beside

    def on_ledger_response(self, key: bytes, transaction: Value, answer: Answer, turn: Turn) -> None:
        if answer.status == "balance_too_low" and isinstance(transaction, OpenEscrow):
            self._shortfalls.refused(key, transaction, answer)
        elif answer.status == "ok" and isinstance(transaction, ExtendEscrow):
            self.jobs.step(key, Extended(transaction.places), turn)
        elif answer.status not in ("ok", "already_settled", "already_open"):
            self.contracts.note_prices(answer)
            self.asks.refused(JobId(key), answer, turn)
            self.offers.ask_soon()
            self.jobs.step(key, TransactionRefused(type_tag(transaction), answer.status, answer.detail), turn)

    def on_ledger_event(self, event: bytes, proven: Proven, turn: Turn) -> None:
        self.paying.on_ledger_event(event, proven, turn)
        kind = event_type(event)
        if kind is EscrowOpened:
            self._escrow_opened(decode(event, EscrowOpened), proven, turn)
        elif kind is ConfirmersDrawn:
            if job_id := self.by_agreement.get(decode(event, ConfirmersDrawn).agreement):
                self.node.evidence.keep(proven.checkpoints)
                self.jobs.step(job_id, OrderDrawn(proven), turn)
        elif kind is Refuted:
            self.juries.refuted(event, turn)
        elif kind is Settlement:
            settlement = settlement_of(event)
            job_id = self.by_agreement.get(settlement.agreement)
            if job_id is not None:
                self.node.evidence.keep(proven.checkpoints)
                self.contracts.settled(self.jobs.live[job_id].value, settlement)
                self.jobs.step(job_id, Settled(settlement, proven), turn)
            else:
                self.lost.note_settlement(settlement, turn)

    def _escrow_opened(self, event: EscrowOpened, proven: Proven, turn: Turn) -> None:
        job_id = self.by_agreement.get(event.agreement)
        state = self.jobs.live.get(job_id) if job_id else None
        if job_id is None or state is None or state.stage != "escrow":
            return
        # After a restart, sign the agreement again. Its body is unchanged, so its id is too.
        signed = turn.drop(self._agreements, job_id) or self.node.envelope_codec.sign([state.terms])[0]
        self.node.evidence.keep((*proven.checkpoints, signed))
        self.offers.follow(entry.provider for entry in (event.panel.roster.entries if event.panel else ()))
        self.offers.keep_for_job(event.panel.roster if event.panel else state.roster)
        self.jobs.step(job_id, Opened(event, proven, signed), turn)


class _Waiter:
    """A waiting caller, with those of its jobs that have not yet reached the stage."""

    def __init__(self, reached: Reached, jobs: Iterable[JobId], missing: int) -> None:
        self.reached = reached
        self.jobs = set(jobs)
        self.missing = missing
        self.enough: asyncio.Future[None] = asyncio.get_running_loop().create_future()


class Waiting:
    """Lets callers wait until jobs reach a stage. Each caller is woken only once, when enough jobs have."""

    def __init__(self) -> None:
        self._by_job: dict[JobId, set[_Waiter]] = {}

    def changed(self, state: JobState) -> None:
        for waiter in tuple(self._by_job.get(state.job_id, ())):
            if waiter.reached(state):
                self._leave(waiter, state.job_id)
                waiter.jobs.discard(state.job_id)
                waiter.missing -= 1
                if waiter.missing <= 0 and not waiter.enough.done():
                    waiter.enough.set_result(None)

    async def until(self, reached: Reached, jobs: Iterable[JobId], *, least: int, timeout_ms: int) -> None:
        """Wait until `least` of `jobs` reach the stage, or until the timeout. Pass no job that is already there."""
        waiter = _Waiter(reached, jobs, least)
        if waiter.missing <= 0 or timeout_ms <= 0:
            return
        for job in waiter.jobs:
            self._by_job.setdefault(job, set()).add(waiter)
        try:
            await asyncio.wait([waiter.enough], timeout=timeout_ms / 1000)
        finally:
            for job in waiter.jobs:
                self._leave(waiter, job)

    def _leave(self, waiter: _Waiter, job: JobId) -> None:
        waiters = self._by_job[job]
        waiters.discard(waiter)
        if not waiters:
            del self._by_job[job]


@dataclass
class _Close:
    """The time at which a RoundClose message was sent. It is None until the message has been saved."""

    sent_ms: Millis | None = None


class OwnDelays:
    """Extends the members' deadlines to reveal and deliver when this node's own disk or process stalls."""

    def __init__(self, node: Node) -> None:
        self._node = node
        self._closes: dict[bytes, _Close] = {}

    def note_state(self, state: JobState, turn: Turn) -> None:
        if state.stage != "opening":
            turn.drop(self._closes, state.job_id)
        elif state.job_id not in self._closes:
            close = _Close()
            turn.put(self._closes, state.job_id, close)
            turn.after.append(partial(self._note_sent, close))

    def _note_sent(self, close: _Close) -> None:
        close.sent_ms = self._node.now()

    def step(self, state: JobState, event: JobEvent, now: Millis) -> JobStep:
        """Advance the job. Before a timer fires, postpone the deadlines by the time for which this node stalled."""
        if isinstance(event, Tick) and state.stage in ("opening", "delivering"):
            late_ms = now - (lifecycle.deadline(state) or now)
            # After a stall, the node also needs time to read the messages that arrived meanwhile.
            lost_ms = late_ms + STALL_MS if late_ms > STALL_MS else 0
            if close := self._closes.get(state.job_id):
                lost_ms = max(lost_ms, (close.sent_ms or now) - state.current.closed_ms)
            if lost_ms:
                state = postpone_deadlines(state, lost_ms, now)
        return lifecycle.step(state, event, now)
