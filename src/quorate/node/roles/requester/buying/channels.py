"""The payer's side of channels: picks one for a single-provider job, and signs vouchers (docs/adr/market.md)."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from functools import partial

import msgspec

from quorate.crypto.digests import remembered_digest
from quorate.errors import DiskFull, LedgerHalted
from quorate.jobs.requester.state import Covered, JobEvent, JobState, Matched, Paid, Unmatched
from quorate.jobs.requester.timeouts import LEDGER_FIX
from quorate.market.channel import ChannelState, Pay, Proved, voucher_of
from quorate.market.channel_dues import needs_proven_operator
from quorate.market.local_reputation import GATE
from quorate.market.matching import Match, MatchRequest, Scores, match
from quorate.market.offer_book import Listing
from quorate.market.offer_fit import misfit
from quorate.market.price_weights import DEAR_BELOW_PPM, FULL_PPM, compute_price_factors
from quorate.market.pricing import priced, spend_at_most
from quorate.messaging.envelopes import Message
from quorate.model.effects import Bill, Cover, Effect
from quorate.model.job import Job, JobCore
from quorate.model.payments.channel import AskVoucher
from quorate.model.serialization.codec import decode
from quorate.model.signing.signed_statements import Signed
from quorate.model.units import NodeId
from quorate.node.channels import ChannelSide
from quorate.node.loop.loop_turn import Turn
from quorate.node.node import Node
from quorate.node.roles.requester.buying.market_state import MarketState
from quorate.node.state_machines import Machines
from quorate.verify.methods import method_of

PAUSE_MS = 60_000
"""How long a channel gets no jobs after its payee has refused a job or stopped responding."""
EXPERIENCE_STEP = 1_000
"""Payees' scores are rounded to this step, so that payees with similar scores share the work."""


def may_use_channel(core: JobCore) -> bool:
    """Return whether a channel may pay for the job. Votes and proofs need the ledger, for its draw and its bonds."""
    is_alone = method_of(core.proof).places == 1 and core.call is None and not method_of(core.proof).is_proved
    return is_alone and core.buy is None and not core.demands.bond_micro and not needs_proven_operator(core)


class PayerChannels(ChannelSide):
    """The channels through which this node pays. `follow` fetches providers' offers and keeps them up to date. Create
    this object before the job state machines, so that it is restored before them."""

    def __init__(
        self,
        node: Node,
        market: MarketState,
        jobs: Callable[[], Machines[JobState, JobEvent, Effect]],
        follow: Callable[[Iterable[NodeId]], None],
    ) -> None:
        super().__init__(node, "payer")
        self._market = market
        self._jobs = jobs
        self._follow = follow
        self._unsigned: dict[bytes, bool] = {}
        self._terms: dict[bytes, tuple[bytes, bytes]] = {}
        """The channel id and agreement id of each running job."""
        self._paused_until: dict[bytes, int] = {}
        self.is_taken: Callable[[bytes], bool] = lambda channel: False
        """Tests whether a channel pays for a reservation, in which case jobs cannot use it."""
        node.read(AskVoucher, self._on_voucher_request)

    def of(self, core: JobCore) -> list[ChannelState]:
        """Return the open channels that could pay for this job. Only those of its own requester qualify."""
        if not self.machines.live or not may_use_channel(core):
            return []
        usable = (one for key, one in self.machines.live.items() if one.stage == "open" and not self.is_taken(key))
        return [one for one in usable if one.opened.payer == core.requester]

    def learn(self, event: Proved, turn: Turn) -> None:
        super().learn(event, turn)
        if event.opened.channel in self.machines.live:
            self._follow((event.opened.payee,))

    # Ledger outages

    def halt(self) -> LedgerHalted | None:
        """Return an error that explains why the ledger is unreachable, or None if it is reachable."""
        node = self.node
        try:
            node.quorum_reads.require_quorum()
        except LedgerHalted as halt:
            return halt
        absence = "" if node.validator_history.has_validators else node.presence.absence(node.ports.chain.address)
        fix = "start the sequencer, or wait until it is back"
        return LedgerHalted(f"the sequencer {absence}", field="ledger", fix=fix) if absence else None

    def require_ledger(self, cores: Iterable[JobCore]) -> None:
        """Raise LedgerHalted or DiskFull if one of these new jobs needs the ledger and the ledger cannot serve it. A
        single-provider job is allowed to wait for an absent sequencer until its match timeout."""
        try:
            self.node.transactions.require_room()
        except DiskFull:
            if not all(map(self.of, cores)):
                raise
            return
        halt = self.halt()
        needy = [core for core in cores if not self.of(core)] if halt else []
        if halt and any(method_of(core.proof).places > 1 for core in needy):
            fix = f"{halt.fix}; only a job of one provider can go through a channel meanwhile"
            message = f"a quorum needs the ledger to draw its providers, but {halt.message}"
            raise LedgerHalted(message, field=halt.field, limit=halt.limit, fix=fix)
        if halt and needy and self.node.validator_history.has_validators:
            raise halt

    # Choosing a channel

    def match(self, state: JobState) -> Matched | Unmatched | None:
        """Match a job with a channel. Return Unmatched if it should wait for one, or None if it needs an escrow."""
        now = self.node.now()
        usable = (one for one in self.of(state.value.core) if one.opened.channel not in state.passed)
        is_full = False
        for own, listing in self._rank_channels(state, usable):
            found = self._match_payee(state, listing)
            if found is None or (max_micro := spend_at_most(found.agreement)) > own.left_micro:
                continue
            if max_micro <= own.left_micro - sum(self.jobs.get(own.opened.channel, {}).values()):
                terms = msgspec.structs.replace(found.agreement, channel=own.opened.channel)
                return Matched(terms, found.roster, offer=listing.offer)
            is_full = True
        # Jobs seldom cost all the money that is held for them, so the channel will probably have room again.
        may_wait = now < (state.moved_ms or state.submitted_ms) + state.value.core.timeouts.match_ms // 2
        if is_full and (may_wait or self.halt()):
            return Unmatched("MatchTimeout", "what is left in the channel is held for other jobs")
        if self.of(state.value.core) and self.halt():
            left = max(one.left_micro for one in self.of(state.value.core))
            message = f"no open channel can pay for this job (the largest has {left:,} left; a lower budget may fit)"
            return Unmatched("MatchTimeout", f"{message}, and the ledger cannot be reached; fix: {LEDGER_FIX}")
        return None

    def _rank_channels(self, state: JobState, usable: Iterable[ChannelState]) -> list[tuple[ChannelState, Listing]]:
        """Rank the channels: payees that are not overpriced first, then by local reputation, then by jobs per slot."""
        experience = self._market.experience(state.value.core)
        now = self.node.now()

        def rank(pair: tuple[ChannelState, Listing]) -> tuple[int, int, float, bytes]:
            key, listing = pair[0].opened.channel, pair[1]
            score = (experience(listing.operator) + EXPERIENCE_STEP // 2) // EXPERIENCE_STEP
            factor = min(factors.get(listing.offer.provider, FULL_PPM), DEAR_BELOW_PPM)
            return -factor, -score, len(self.jobs.get(key, ())) / max(1, listing.offer.slots), key

        rested = (one for one in usable if now >= self._paused_until.get(one.opened.channel, 0) or self.halt())
        listed = ((one, listing) for one in rested if (listing := self._listing(one.opened.payee)))
        pairs = [pair for pair in listed if experience(pair[1].operator) >= GATE]
        factors = self._compare_prices(state.value, [listing for _, listing in pairs]) if len(pairs) > 1 else {}
        return sorted(pairs, key=rank)

    def _compare_prices(self, job: Job, payees: list[Listing]) -> dict[NodeId, int]:
        """Return the price factors of the payees in the whole market, because two payees have no useful median."""
        known = (*self._market.reachable(self.node.ports.clock.now_ms()), *payees)
        fitting = [one._replace(offer=priced(job.core, one.offer)) for one in known if not misfit(job.core, one.offer)]
        return compute_price_factors(job, fitting)

    def _listing(self, payee: NodeId) -> Listing | None:
        """Return the payee's newest usable offer. While the ledger is unreachable, it need not be confirmed."""
        self._follow((payee,))
        offer, member = self._market.about(payee)[0], self.node.members.get(payee)
        if offer is None or member is None or member.removed_ms or self.node.presence.is_withdrawing(payee):
            return None
        key = remembered_digest(offer)
        if not self._market.is_usable(key) and not self.halt():
            return None
        return Listing(key, offer, self._market.signed_offer(key), member.operator, member.neighbourhood)

    def _match_payee(self, state: JobState, listing: Listing) -> Match | None:
        node, payee = self.node, listing.offer.provider
        published, keys = self._market.about(payee)[1], node.envelope_codec.directory.get(payee)
        reputation = {payee: node.genesis.reputation_gate if published is None else published}
        scores = Scores(reputation, {}, {payee: keys.suite} if keys else {}, node.presence.absence)
        now_ms = node.ports.clock.now_ms()
        request = MatchRequest(
            state.value, state.job_id, node.genesis, node.network, node.node_id, state.audit_seed, now_ms
        )
        # Check the policies as if the operator were unknown. A channel does not prove it, so a client whose policy
        # relies on it would withhold the input key.
        if self._market.refused(state.value.core, [listing._replace(operator="")]):
            return None
        found = match(request, [listing], scores)
        return found if isinstance(found, Match) else None

    # Jobs

    def changed(self, state: JobState, turn: Turn) -> bytes:
        """Hold or release a job's money in its channel. Return the id of the released agreement, or b"" if none."""
        before = self._terms.get(state.job_id)
        is_active = state.offer is not None and state.stage != "done"
        if is_active and before is None:
            turn.put(self._terms, state.job_id, (state.terms.channel, state.agreement_id))
            self.hold(state.terms.channel, state.agreement_id, spend_at_most(state.terms), turn)
        if is_active or before is None:
            return b""
        turn.drop(self._terms, state.job_id)
        self.release(*before, turn)
        if state.stage == "matching" or (state.rounds and state.current.slots[0].gone):
            now = self.node.now()
            self._paused_until = {key: until for key, until in self._paused_until.items() if until > now}
            self._paused_until[before[0]] = now + PAUSE_MS
        return before[1]

    def carry_out(self, state: JobState, effect: Cover | Bill, turn: Turn) -> None:
        if isinstance(effect, Bill):
            self._pay(state, effect.amount_micro, turn)
        else:
            turn.put(self._unsigned, state.job_id, True)

    def on_turn_end(self, turn: Turn) -> None:
        """Sign all agreements of this turn with one signature."""
        if not self._unsigned:
            return
        waiting = (self._jobs().live.get(job) for job in self._unsigned)
        states = [state for state in waiting if state and state.stage == "escrow"]
        self._unsigned = {}
        for state, signed in zip(states, self.node.envelope_codec.sign([state.terms for state in states]), strict=True):
            self.node.attempt(state.job_id, partial(self._report_covered, state, signed), turn)

    def _report_covered(self, state: JobState, signed: Signed, turn: Turn) -> None:
        own = self.machines.get(state.terms.channel)
        assert own is not None
        assert own.proof is not None
        self.node.evidence.keep((signed,))
        self._jobs().step(state.job_id, Covered(own.proof, signed), turn)

    def _pay(self, state: JobState, amount_micro: int, turn: Turn) -> None:
        """Pay for a job. The channel's total and the job's end are saved together, so no job is paid twice."""
        key = state.terms.channel
        before = self.machines.get(key)
        self.machines.step(key, Pay(state.agreement_id, amount_micro), turn)
        after = self.machines.get(key)
        assert before is not None
        assert after is not None
        self._jobs().step(
            state.job_id, Paid(voucher_of(after, state.agreement_id, after.paid_micro - before.paid_micro)), turn
        )

    def _on_voucher_request(self, message: Message, turn: Turn) -> None:
        request = decode(message.body, AskVoucher)
        if (own := self.machines.live.get(request.channel)) and own.opened.payee == message.sender:
            self.machines.step(request.channel, request, turn)
