"""What must hold in every world, whatever goes wrong. A broken rule ends the run at the moment it breaks.

The rules are written down once more here, without the code they check. They see what every node has made durable and
what it says on the wire, nothing of its memory.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable
from typing import Any

import msgspec
from tests.world.simulation.callees import applied_tag
from tests.world.simulation.guests import honest_tag

from quorate.crypto.digests import value_digest
from quorate.jobs.requester.state import JobState
from quorate.ledger.blocks import Block, reapply_block
from quorate.ledger.genesis import genesis_state
from quorate.ledger.invariants import list_violations
from quorate.ledger.state import RETAIN_MS
from quorate.messaging.registry import VALUES, event_type
from quorate.model.agreement import EscrowOpened
from quorate.model.demands import Proof
from quorate.model.history.ledger_events import Slashed
from quorate.model.network import Genesis
from quorate.model.serialization.codec import decode, type_tag_in
from quorate.model.settlement import Settlement
from quorate.model.signing.signed_statements import Envelope
from quorate.model.transaction import OpenEscrow
from quorate.model.units import Digest, JobId, NodeId
from quorate.ports import Row

RANK = {"pending": 0, "assigned": 1, "running": 2}
TERMINAL_RANK = 3
WALK_EVERY_BLOCKS = 100
FAILURES = {
    "wall_clock", "cpu_share", "compile_clock", "native_stack_overflow", "worker_death", "cancelled", "session_failed",
    "scratch_limit",
}  # fmt: skip


class Violation(AssertionError):
    """A rule was broken. The message names the rule."""


def must(holds: bool, rule: str, detail: str = "") -> None:
    if not holds:
        raise Violation(f"{rule}: {detail}" if detail else rule)


def needed(proof: Proof, width: int) -> int:
    """T, written down once more: the agreement names it for a quorum; a re-run needs all of its one or two."""
    if proof.method != "quorum":
        return width
    return proof.threshold


class Money:
    """Every durable block is applied again: that leads to the same ledger, nothing is made or lost, nobody is paid
    twice, nobody honest loses a bond, each agreement has one end."""

    def __init__(self, genesis: Genesis, liars: frozenset[NodeId], payers: frozenset[NodeId]) -> None:
        self.state = genesis_state(genesis)
        self.settlements: dict[Digest, Settlement] = {}
        self.slashed: set[tuple[Digest, NodeId]] = set()
        self._liars = liars
        self._payers = payers
        self.open: set[Digest] = set()
        self._escrow: dict[Digest, int] = {}
        self._jobs: set[Digest] = set()

    def durable(self, row: Row) -> None:
        if row.kind == "block" and row.value is not None:
            self._block(decode(row.value, Block))

    def replicated(self, row: Row) -> None:
        """Each validator saves each block. Their engines compare them."""
        if row.kind == "block" and int.from_bytes(row.key, "big") > self.state.height:
            self.durable(row)

    def _block(self, block: Block) -> None:
        must(block.height == self.state.height + 1, "blocks follow one another", f"{block.height}")
        self.state, results = reapply_block(self.state, block)
        must(self.state.digest == block.state, "a replay leads to the same ledger")
        for applied in results:
            for event in applied.events:
                self._event(event)
        if block.height % WALK_EVERY_BLOCKS == 0:
            self.audit()

    def audit(self) -> None:
        found = list_violations(self.state)
        must(not found, "the ledger's invariants", "; ".join(found[:3]))

    def finish(self) -> None:
        self.audit()
        left = [key.hex()[:8] for key, escrow in self.state.escrows.items() if escrow.settlement is None]
        must(not left, "every escrow is settled", ", ".join(left[:4]))
        must(not self.state.awaits_block, "nothing waits for its draw")

    def _event(self, body: bytes) -> None:
        kind = event_type(body)
        if kind is EscrowOpened:
            event: Any = decode(body, EscrowOpened)
            must(event.agreement not in self._escrow, "one escrow for each agreement")
            must(event.job not in self._jobs, "one escrow for each job")
            self._escrow[event.agreement] = event.escrow_micro
            self._jobs.add(event.job)
            self.open.add(event.agreement)
        elif kind is Settlement:
            self._settled(decode(body, Settlement))
        elif type_tag_in(body) == "slashed":
            self._slashed(decode(body, Slashed))

    def _settled(self, event: Settlement) -> None:
        must(event.agreement not in self.settlements, "one terminal transaction for each agreement")
        self.settlements[event.agreement] = event
        self.open.discard(event.agreement)
        earned = [item.account for item in event.payments if item.reason in ("price", "attempt")]
        must(len(earned) == len(set(earned)), "nobody is paid twice")
        out = sum(item.amount_micro for item in event.payments if item.reason not in ("slash", "transfer"))
        added = self.state.escrows[event.agreement].added_micro or 0
        must(out == self._escrow[event.agreement] + added, "an escrow pays out what it holds", f"{out}")
        for item in event.payments:
            if item.reason == "slash":
                self._lost(event.agreement, item.source)

    def _slashed(self, event: Slashed) -> None:
        self._lost(event.agreement, event.offender)
        if event.offender in self._payers and event.agreement not in self.settlements:
            lost = sum(item.amount_micro for item in event.payments if item.source == event.offender)
            self._escrow[event.agreement] -= lost

    def _lost(self, agreement: Digest, offender: NodeId) -> None:
        self.slashed.add((agreement, offender))
        must(offender in self._liars, "no honest party is slashed", offender.hex()[:8])


class Jobs:
    """What requesters' nodes keep of their jobs. Of honest ones states move along the allowed graph, a result has the
    votes it needs and is right unless liars alone agreed, and the ledger counted the same."""

    def __init__(self, liars: frozenset[NodeId]) -> None:
        self.states: dict[JobId, JobState] = {}
        self.wrong: set[JobId] = set()
        """Completed with a wrong result, by liars alone."""
        self._liars = liars
        self._inputs: dict[bytes, bytes] = {}
        self._decoder = msgspec.msgpack.Decoder(JobState)

    def durable(self, row: Row) -> None:
        if row.kind == "blob" and row.value is not None:
            self._inputs[row.key] = row.value
        if row.kind not in ("job", "ended_job") or row.value is None:
            return
        state = self._decoder.decode(row.value)
        before = self.states.get(state.job_id)
        self.states[state.job_id] = state
        if state.value.core.node in self._liars:
            return
        if before is not None and before.state != state.state:
            ranks = RANK.get(before.state, TERMINAL_RANK), RANK.get(state.state, TERMINAL_RANK)
            moved = f"{before.state} to {state.state}"
            must(ranks[0] < ranks[1], "states move along the allowed graph", moved)
        if state.accepted:
            self._accepted(state)
        if state.stage == "done" and state.escrow is not None:
            self._settled(state)

    def _accepted(self, state: JobState) -> None:
        verdict = state.verdict
        must(verdict is not None and verdict.accepted, "a completed job has an accepted verdict")
        assert verdict is not None
        assert verdict.vote is not None
        if not state.agreement:
            must(state.value.core.proof.method == "own", "only a job for its own node ends without an agreement")
            return
        proof, last = state.terms.proof, verdict.rounds[-1]
        twice = proof.method == "rerun" and (verdict.reexecuted or last.round > 1)
        width = 2 if twice else proof.replicas
        agreed = set(last.agreed)
        must(verdict.vote.status not in FAILURES, "a failure is no vote", verdict.vote.status)
        must(len(agreed) == len(last.agreed) >= needed(proof, width), "the threshold is met", f"{len(agreed)}/{width}")
        opened = {slot.member: slot.opening for slot in state.current.slots if slot.opening}
        for member in agreed:
            opening = opened.get(member)
            must(opening is not None and opening.body.vote == verdict.vote, "agreement is an equal opening")
        given = self._inputs.get(state.value.input_digest)
        called = state.value.core.call is not None  # whose outcome depends on more than the input
        if state.value.core.buy and verdict.vote.status == "stopped":
            return
        if state.value.core.votes_on_files:
            return  # `World._open` reads its files
        if given is not None and proof.method == "stark":
            is_right = verdict.vote.status == "proof_too_long" or verdict.vote.tag == applied_tag(state.value, given)
            must(is_right, "a proved result is right, whoever proves it")
        elif not (state.value.private or called) and given is not None and verdict.vote.tag != honest_tag(given):
            self.found_wrong(state)

    def found_wrong(self, state: JobState) -> None:
        """A result that no honest guest wrote."""
        self.wrong.add(state.job_id)
        assert state.verdict is not None
        agreed = state.verdict.rounds[-1].agreed
        must(set(agreed) <= self._liars, "no wrong result without enough colluders", f"{len(agreed)} agreed")

    def _settled(self, state: JobState) -> None:
        settled, verdict = state.settled, state.verdict
        if settled is None and state.notes[-1].time_ms > state.notes[0].time_ms + RETAIN_MS:
            return  # its node was away for longer than the ledger remembers a settlement
        must(settled is not None, "an opened escrow is settled")
        assert settled is not None
        if verdict is None or settled.cause != "settle":
            return
        # Where nothing is accepted, a member that the node has not heard may open in the ledger's window.
        # After a failed run, the price of its reported use replaces its fee (`pay_reported_use`).
        has_price = state.terms.pays_split_vote or any(tally.failed for tally in verdict.rounds)
        earned = ("attempt", "price") if has_price else ("attempt",)
        heard_later = {item.account for item in settled.payments if item.reason in earned}.intersection(
            member for tally in verdict.rounds for member in tally.silent
        )
        # The members of an aborted round never open at the node, but can in a round that one of them has forced.
        aborted = {slot.member for past in state.rounds if past.abort for slot in past.slots}
        heard_later |= aborted.intersection(item.account for item in settled.payments)
        may_differ = bool(heard_later) and not (verdict.accepted or settled.accepted)
        must(may_differ or settled.verdict == value_digest(verdict), "ledger and node count the same", state.state)
        if verdict.accepted:
            paid = {item.account for item in settled.payments if item.reason == "price"}
            due = set(verdict.rounds[-1].agreed if state.terms.price_max_micro else ())
            must(paid == due, "exactly the agreeing members earn the price")


PLACES: dict[str, Callable[[Any], tuple[Any, ...]]] = {
    "commit": lambda value: (value.agreement,),
    "round_close": lambda value: (value.agreement, value.round),
    "round_abort": lambda value: (value.agreement, value.round),
    "delivery_ack": lambda value: (value.agreement, value.round),
}
"""What an honest party says once only, with the place it speaks of."""


class Statements:
    """An honest party says one thing in one place, whatever it forgets in between (R4, R8)."""

    def __init__(self, liars: frozenset[NodeId]) -> None:
        self._liars = liars
        self._said: dict[tuple[Any, ...], bytes] = {}
        self._joint: set[Digest] = set()
        self.counts: Counter[str] = Counter()
        self.closings: dict[Digest, set[bytes]] = {}
        """Different closings of the first round that were shown, by agreement."""

    def heard(self, source: NodeId, envelope: bytes) -> list[tuple[str, Any]]:
        """Checks what is said; answers it, decoded, as far as members or their rounds are spoken of."""
        opened, found = decode(envelope, Envelope), []
        for said in (*opened.plain, *opened.leaves):
            self.counts[said.noun] += 1
            if said.noun == "open_escrow" and source not in self._liars:
                terms = decode(said.body, OpenEscrow).agreement
                self._joint |= {value_digest(terms)} if terms.is_joint else set()
            if said.noun not in PLACES and said.noun != "opening":
                continue
            value = decode(said.body, VALUES[said.noun])
            found.append((said.noun, value))
            if said.noun == "round_close" and value.round == 1:
                self.closings.setdefault(value.agreement, set()).add(said.body)
            if said.noun in PLACES and source not in self._liars:
                noun = "round end" if said.noun.startswith("round") else said.noun
                whose = value.result_digest if noun == "delivery_ack" and value.agreement in self._joint else b""
                first = self._said.setdefault((source, noun, whose, *PLACES[said.noun](value)), said.body)
                must(first == said.body, "one statement for one place", noun)
        return found
