"""The state of one job on the requester's node, and the events that change it. Only `lifecycle.step` creates new
states.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from functools import lru_cache
from typing import Any, Literal, TypeAlias

import msgspec

from quorate.cohort.selection import agreed_order, draw_seed
from quorate.crypto.digests import body_digest, digest, value_digest
from quorate.jobs.decoded_bodies import agreement_of, job_of, settlement_of
from quorate.jobs.events import Abandoned, Received, Restarted, Settled, TransactionRefused
from quorate.model.agreement import Agreement, EscrowOpened, Roster, RosterEntry
from quorate.model.claim import ClaimBody, Opening, RoundAbort, RoundClose, Vote
from quorate.model.contracts.stark import StarkStatement
from quorate.model.effects import Effect
from quorate.model.enclave import MemberEvidence
from quorate.model.job import Job
from quorate.model.market.request_for_offers import Ask
from quorate.model.offer import Offer, Prices
from quorate.model.outcome import Ending, ending_of
from quorate.model.payments.channel import Voucher
from quorate.model.runs.trap import RunStatus
from quorate.model.settlement import Payment, Settlement
from quorate.model.signing.signed_statements import Proven, Signed
from quorate.model.transaction import ProofFiles
from quorate.model.units import Digest, JobId, Millis, NodeId
from quorate.model.verdict import Tally, Verdict
from quorate.privacy.tiers import tier_of
from quorate.verify.check.counting import Verdict as CheckVerdict

# In "wraps" the client encrypts the input key, in "opening" the votes are revealed, and in "collecting" differing
# results are fetched. In "here" the requester's own node runs the job.
Stage = Literal[
    "matching",
    "escrow",
    "wraps",
    "round",
    "opening",
    "delivering",
    "collecting",
    "stopping",
    "settling",
    "here",
    "done",
]
StateWord = Literal["pending", "assigned", "running", "completed", "failed", "timed_out", "cancelled", "rejected"]
"""The state of a job as its owner sees it."""
NOTES_MAX = 64
GOODBYE = "said goodbye"  # This and the following constants are reasons for `Slot.gone`.
LATE = "late, enough others were done"
UNDECIDED = "stopped, because no result could stand any more"
NEVER_STARTED = "timed out waiting for it to start"
GAVE_UP = "gave up waiting for a free slot"
STAYED_AWAY = "did not return in time"
OVERDUE = "timed out waiting for its result"
TOO_FEW_LEFT = "too few others were left for a quorum"


class Slot(msgspec.Struct, frozen=True, kw_only=True):
    """The record of one provider in one round.

    `gone` is the reason why the provider was dropped (such as "silent"), or empty while it holds its position.
    `came_back` is set once it has reconnected and its timeouts have restarted. `reported` is set once its conflicting
    commitments were reported to the ledger. `vouched_ms` is the time of its enclave's last valid attestation, and
    `unanswered` counts the challenges since. `unchecked` holds a reveal until its proof is verified, which sets
    `statement`; an invalid proof sets `refuted` instead. `is_repeating` gives the provider more time while it reruns a
    crashed program to measure the fuel for its bill.
    """

    member: NodeId
    assigned_ms: Millis
    probed_ms: Millis  # when its timer for resending last restarted
    heard_ms: Millis  # its last message about this job, or the last start of its timeouts
    asked_ms: Millis = Millis(0)
    """The time of the first assignment. Unlike `assigned_ms`, it is not reset when the timeouts restart."""
    ack: Signed | None = None
    started_ms: Millis = Millis(0)
    commit: Signed | None = None
    commitment: bytes = b""
    opening: Opening | None = None
    committed_ms: Millis = Millis(0)
    opened_ms: Millis = Millis(0)
    gone: str = ""
    came_back: bool = False
    reported: bool = False
    vouched_ms: Millis = Millis(0)
    challenged_ms: Millis = Millis(0)  # when its enclave was last asked for an attestation
    unanswered: int = 0
    final: MemberEvidence | None = None  # its enclave's attestation of the result
    unchecked: Opening | None = None
    refuted: bool = False
    statement: StarkStatement | None = None
    is_repeating: bool | msgspec.UnsetType = msgspec.UNSET
    away_ms: Millis | msgspec.UnsetType = msgspec.UNSET
    """Since when the provider has been away, in a vote that waits for its return (`absences.py`)."""

    @property
    def may_have_been_busy(self) -> bool:
        """Whether the provider had accepted the job, and lost its position only because it was slower than others."""
        return self.ack is not None and self.gone in (LATE, UNDECIDED, NEVER_STARTED, GAVE_UP)

    @property
    def may_have_been_away(self) -> bool:
        """Whether the provider was offline when it lost its position, or when its round closed."""
        return bool(self.away_ms) or self.gone in ("silent", "unreached", GOODBYE)

    def last_heard(self, heard: Mapping[NodeId, Millis]) -> Millis:
        """Return the time of this provider's latest message.

        `heard` has the time of each peer's last message. Times are Unix milliseconds on the node's clock.
        """
        return max(heard.get(self.member, self.heard_ms), self.heard_ms)


class Round(msgspec.Struct, frozen=True, kw_only=True):
    """One round of a job.

    `width` is its current number of positions: the job's number of replicas or, under the proof method `rerun`, one
    until the result is selected for a rerun and then two. The first `drawn` of `slots` are the original members, and
    substitutes follow. `enough_ms` is the time at which enough members had committed to decide the job.
    """

    number: int
    width: int
    drawn: int
    slots: tuple[Slot, ...]
    enough_ms: Millis = Millis(0)
    close: RoundClose | None = None
    closed_ms: Millis = Millis(0)
    abort: RoundAbort | None = None
    tally: Tally | None = None

    @property
    def live(self) -> tuple[Slot, ...]:
        """The records of the providers in this round of the job that have not been dropped."""
        return tuple([slot for slot in self.slots if not slot.gone])


class Wrap(msgspec.Struct, frozen=True):
    """The job's input key, which the client has encrypted (wrapped) for one provider."""

    member: NodeId
    sealed: bytes


class Arrival(msgspec.Struct, frozen=True):
    """A member's delivery, which is stored or being stored."""

    member: NodeId
    result_digest: Digest
    log_digest: Digest
    stored: bool


class Note(msgspec.Struct, frozen=True):
    """One line of the job's history, as `explain` shows it."""

    time_ms: Millis
    text: str


class CheckRecord(msgspec.Struct, frozen=True, kw_only=True):
    """What a job with the proof `confirm` needs beside its one round (`checks.py`).

    The escrow covers `places` runs at their limits, and `highest` has the pool's highest prices. `drawn` proves the
    draw that followed the commitment of the `lead`. `awaited` names the absent operators if no result can stand without
    them. A result `is_held` if it stands, but for an earlier check. `posted_ms` is the time of the last request to the
    ledger that is still unmet.
    """

    highest: Prices
    places: int
    lead: NodeId | None = None
    drawn: Proven | None = None
    distrusted: tuple[str, ...] = ()
    awaited: tuple[str, ...] = ()
    is_held: bool = False
    lacks_credits: bool = False
    posted_ms: Millis = Millis(0)
    reviewed_ms: Millis = Millis(0)


class JobState(msgspec.Struct, frozen=True, kw_only=True):
    """Everything that a restarted node needs to continue a job.

    `stage` selects the handlers in `lifecycle.TABLE`. `ending` is the planned final state, which is definite once
    `ended_ms` is set; the property `state` also considers how the program ended. `begun` is set once a member has
    started the program. `secret` (32 bytes) never leaves the node; salts and the choice of reruns are derived from it.
    `acknowledged` has the digests of the results that count as delivered.

    If a payment channel pays, `escrow` proves that it was opened, `offer` is its provider's offer, and `voucher`
    replaces the settlement. `passed` lists the channels whose providers failed the job, the last one at `moved_ms`.
    """

    job: Signed
    job_id: JobId
    secret: bytes
    stage: Stage
    submitted_ms: Millis
    stage_ms: Millis  # when the current stage, or its latest retry, began
    agreement: bytes = b""
    agreement_signed: Signed | None = None
    roster: Roster | None = None
    ask: Ask | None = None  # the job's request for bids
    answers: tuple[Signed, ...] = ()  # the providers' signed bids, or the last offers of sleepers
    escrow: Proven | None = None
    beacon: bytes = b""
    escrow_ms: Millis = Millis(0)
    wraps: tuple[Wrap, ...] = ()
    evidence: tuple[MemberEvidence, ...] = ()
    rounds: tuple[Round, ...] = ()
    decided_ms: Millis = Millis(0)  # when the vote was decided; in "collecting", the time of the last fetch
    begun: bool = False
    arrivals: tuple[Arrival, ...] = ()
    verdict: Verdict | None = None
    acknowledged: tuple[Digest, ...] = ()
    error: str = ""
    detail: str = ""
    cancel_acks: tuple[Signed, ...] = ()
    stopped: tuple[NodeId, ...] = ()  # the members that have acknowledged the order to stop
    ending: Ending = "completed"
    settlement: Proven | None = None
    ended_ms: Millis = Millis(0)
    settled_ms: Millis = Millis(0)
    notes: tuple[Note, ...] = ()
    name: str = ""
    kept: bytes = b""  # the key of a private job, encrypted for its owner's vault
    offer: Offer | None = None
    voucher: Voucher | None = None
    passed: tuple[bytes, ...] = ()
    moved_ms: Millis = Millis(0)
    check: CheckRecord | msgspec.UnsetType = msgspec.UNSET

    @property
    def state(self) -> StateWord:
        """The job's state as its owner sees it, such as "pending", "running" or "completed"."""
        if self.ended_ms:
            return ending_of(self.accepted) if self.accepted else self.ending
        return "running" if self.begun else "assigned" if self.rounds or self.moved_ms else "pending"

    @property
    def is_checkpoint(self) -> bool:
        """Whether the job is a segment of a chain whose members have agreed that it asks for another."""
        return bool(self.accepted and self.accepted.link and self.accepted.link.next)

    @property
    def accepted(self) -> Vote | None:
        """The accepted outcome of the ended job, or None if it has none.

        A job with an accepted outcome has a result and a log, even if its program failed.
        """
        return self.verdict.vote if self.verdict and self.ended_ms and self.ending == "completed" else None

    @property
    def fault(self) -> tuple[str, str]:
        """The name of the job's error and its reason. Both are empty if nothing went wrong."""
        if self.accepted and self.accepted.status == "stopped":
            return "JobStopped", "the provider stopped the job, which has saved its progress"
        if self.accepted and self.accepted.status == RunStatus.PROOF_TOO_LONG:
            return (
                "ProofTooLong",
                "the run is too long for the largest proof table; you pay for the run, but not for a proof",
            )
        if self.accepted and self.state == "failed":
            return "JobFailed", f"the program ended with {self.accepted.status.replace('_', ' ')}"
        return self.error, self.detail

    @property
    def value(self) -> Job:
        """The decoded job."""
        return job_of(self.job.body)

    @property
    def terms(self) -> Agreement:
        """The job's decoded agreement: its prices, timeouts and proof method."""
        return agreement_of(self.agreement)

    @property
    def agreement_id(self) -> Digest:
        """The hash that identifies the job's agreement with its providers."""
        return compute_agreement_id(self.agreement)

    @property
    def order(self) -> tuple[RosterEntry, ...]:
        """The job's candidate providers, in the order of the random draw."""
        assert self.roster is not None
        return _compute_draw_order(self.roster, self.agreement, self.beacon)

    @property
    def current(self) -> Round:
        """The job's latest round: one attempt to run it with a group of providers."""
        return self.rounds[-1]

    @property
    def former(self) -> frozenset[NodeId]:
        """The providers that took part in the job's rounds before the current one (R7)."""
        return frozenset(slot.member for past in self.rounds[:-1] for slot in past.slots)

    @property
    def settled(self) -> Settlement | None:
        """What was paid for the job, according to the ledger or to this node's voucher for a payment channel. None
        before the payment.
        """
        if self.voucher and self.offer:
            return _convert_voucher(self, self.voucher, self.offer.provider)
        return settlement_of(self.settlement.event) if self.settlement else None

    @property
    def proved(self) -> Slot | None:
        """The record of the provider whose cryptographic proof of the run was valid, once its result is accepted.
        Otherwise None.
        """
        slots = self.current.slots if self.rounds and self.acknowledged else ()
        return next((slot for slot in slots if slot.statement), None)

    def operator_of(self, member: NodeId) -> str:
        """Return the name of the operator that runs the provider `member`, or "" if that is not among the job's
        candidates.
        """
        entries = self.roster.entries if self.roster else ()
        return next((entry.operator for entry in entries if entry.provider == member), "")

    @property
    def only_operator(self) -> str:
        """The name of the operator if a single provider produced the result, and otherwise empty."""
        agreed = self.current.tally.agreed if self.accepted and self.rounds and self.current.tally else ()
        return self.operator_of(agreed[0]) if len(agreed) == 1 else ""

    def cohort_salt(self, number: int) -> Digest:
        """Return the salt that hides which providers were assigned in the job's round `number` until it closes."""
        return derive_cohort_salt(self.secret, number)

    @property
    def wraps_keys(self) -> bool:
        """Whether the client must encrypt the job's input key for each provider before the job can run."""
        return tier_of(self.value.core).wraps_keys

    @property
    def audit_seed(self) -> Digest:
        """The secret seed that decides whether a second provider runs the job again as a spot check."""
        return derive_audit_seed(self.secret, self.job_id)


def _convert_voucher(state: JobState, voucher: Voucher, payee: NodeId) -> Settlement:
    """Return a job's `voucher`, its payment through a channel to the provider `payee`, in the form of a ledger
    settlement.

    This is for display and statistics only. No ledger has signed it.
    """
    terms = state.terms
    accepted = bool(state.acknowledged)
    payment = Payment(
        source=terms.requester,
        account=payee,
        amount_micro=voucher.part_micro,
        reason="price" if accepted else "attempt",
    )
    return Settlement(
        network=terms.network,
        agreement=state.agreement_id,
        job=state.job_id,
        cause="settle" if state.verdict else "cancel",
        verdict=value_digest(state.verdict) if state.verdict else state.agreement_id,
        accepted=accepted,
        call=None,
        payments=(payment,) if voucher.part_micro else (),
        reputation=(),
        height=0,
        time_ms=state.settled_ms,
        note="voucher",
    )


def derive_cohort_salt(secret: bytes, number: int) -> Digest:
    """Return the salt that hides which providers were assigned in a job's round `number` until that round closes.

    `secret` is the job's random secret, which only the requester's node knows.
    """
    return digest("cohort-salt", secret, number.to_bytes(4, "big"))


def derive_audit_seed(secret: bytes, job_id: JobId) -> Digest:
    """Return the seed that decides whether a second provider runs a job again as a spot check (R13).

    `secret` is the job's random secret. Only the requester's node knows it, so a provider cannot predict the check.
    """
    return digest("audit-secret", secret, job_id)


@lru_cache(maxsize=1024)
def compute_agreement_id(body: bytes) -> Digest:
    """Return the hash that identifies `body`, the encoded agreement between a job's requester and its providers."""
    return body_digest("agreement", body)


@lru_cache(maxsize=256)
def _compute_draw_order(roster: Roster, agreement: bytes, beacon: bytes) -> tuple[RosterEntry, ...]:
    """Return a job's candidate providers (`roster`) in the order of the random draw.

    The encoded `agreement` and the ledger's random value `beacon` seed the draw.
    """
    return agreed_order(roster, agreement_of(agreement), draw_seed(compute_agreement_id(agreement), beacon))


class Matched(msgspec.Struct, frozen=True):
    """Enough offers fit the job. `roster` lists the candidates, and is None for a contract call, whose members the
    ledger picks. `removed` has a history line for each excluded node. If the job requested bids (`ask`), `answers` has
    the signed bids, which the ledger must verify. If a payment channel pays, `offer` is its provider's offer. For
    a check, `answers` has the last offers of sleepers, and `highest` the pool's highest prices."""

    agreement: Agreement
    roster: Roster | None
    removed: tuple[Note, ...] = ()
    ask: Ask | None = None
    answers: tuple[Signed, ...] = ()
    offer: Offer | None = None
    highest: Prices | None = None


class Unmatched(msgspec.Struct, frozen=True):
    """Too few offers fit the job. `error` names the error class, and `removed` has a history line for each excluded
    node. `is_final` means that waiting will not help."""

    error: str
    detail: str
    removed: tuple[Note, ...] = ()
    is_final: bool = False


class Opened(msgspec.Struct, frozen=True):
    """The ledger opened the escrow. `agreement` is the job's agreement with this node's signature."""

    event: EscrowOpened
    proof: Proven
    agreement: Signed


class Covered(msgspec.Struct, frozen=True):
    """A payment channel has reserved the job's money. `proof` shows that the channel was opened on the ledger."""

    proof: Proven
    agreement: Signed


class Paid(msgspec.Struct, frozen=True):
    """This node has issued the voucher that pays for the job through its payment channel."""

    voucher: Voucher


class Wrapped(msgspec.Struct, frozen=True):
    """The client has encrypted the input key for each provider that may be assigned, or for each attested enclave."""

    wraps: tuple[Wrap, ...]
    evidence: tuple[MemberEvidence, ...] = ()


class Stored(msgspec.Struct, frozen=True):
    """These blobs are in the local store and survive a crash."""

    digests: tuple[Digest, ...]


class ProofHeld(msgspec.Struct, frozen=True):
    """A provider's proof is valid, and yields this result and log. `statement` is None if the run is too long to
    prove."""

    opening: Opening
    statement: StarkStatement | None
    result: bytes
    log: bytes


class ProofRefuted(msgspec.Struct, frozen=True):
    """The proof of the claim is invalid, as anybody can verify from the `files`."""

    opening: Opening
    files: ProofFiles
    reason: str


class OwnRunEnded(msgspec.Struct, frozen=True):
    """The node's own run has ended. `body` is None if it was stopped or could not start; `refusal` explains the
    latter."""

    body: ClaimBody | None = None
    refusal: str = ""


class OrderDrawn(msgspec.Struct, frozen=True):
    """The ledger has drawn the order of a check's confirmers."""

    proof: Proven


class Extended(msgspec.Struct, frozen=True):
    """The escrow of a check now covers this many runs."""

    places: int


class Decided(msgspec.Struct, frozen=True):
    """The verdict of a check is final: no earlier check of its user holds it back."""

    verdict: CheckVerdict


class Reviewed(msgspec.Struct, frozen=True, kw_only=True):
    """What the node knows beyond one undecided check.

    `loads` counts its unfinished assignments at each provider, and `running` those that have started. If the job's
    batch `has_other_work` that is running or must wait for sleepers, a wait of this job probably delays nothing.
    """

    distrusted: frozenset[str]
    heard: Mapping[NodeId, Millis]
    is_absent: Callable[[NodeId], bool]
    loads: Mapping[NodeId, int]
    running: Mapping[NodeId, int]
    count_slots: Callable[[NodeId], int]
    has_other_work: bool


class CancelAsked(msgspec.Struct, frozen=True):
    """The user has asked to cancel the job."""


class Tick(msgspec.Struct, frozen=True):
    """The job's timer has fired. `heard` has the time of each peer's last message of any kind. The `departed` peers
    have announced their shutdown. `peers` are the reachable peers, if known. `island` has the same peers, but is set
    only while the ledger is unreachable."""

    heard: dict[NodeId, Millis]
    departed: frozenset[NodeId] = frozenset()
    island: frozenset[NodeId] | None = None
    peers: frozenset[NodeId] | None = None


class Returned(msgspec.Struct, frozen=True):
    """A peer is online again. If it crashed, it has lost all work to which it had not yet committed."""

    peer: NodeId


JobEvent: TypeAlias = (
    Matched
    | Unmatched
    | Opened
    | Covered
    | Paid
    | TransactionRefused
    | Settled
    | Wrapped
    | Received
    | Stored
    | ProofHeld
    | ProofRefuted
    | OwnRunEnded
    | OrderDrawn
    | Extended
    | Decided
    | Reviewed
    | CancelAsked
    | Tick
    | Returned
    | Restarted
    | Abandoned
)


def keeps_statement(state: JobState, statement: Signed) -> bool:
    """Return whether the job's state contains `statement`, a provider's signed acknowledgement or commitment, as
    evidence.

    The batch signature that covers it must then be stored too.
    """
    slots = (slot for past in state.rounds for slot in past.slots)
    return any(statement in (slot.ack, slot.commit) for slot in slots) or statement in state.cancel_acks


def has_no_use_for(state: JobState, member: NodeId) -> bool:
    """Return whether the provider `member` need not work on this job any more: the job has ended or has dropped it."""
    slots = (slot for past in state.rounds for slot in past.slots)
    return bool(state.ended_ms) or any(slot.member == member and slot.gone for slot in slots)


# Helpers with which the handlers update the state

JobStep: TypeAlias = tuple[JobState, tuple[Effect, ...]]


def replace(state: JobState, **changes: Any) -> JobState:
    return msgspec.structs.replace(state, **changes)


def note(state: JobState, now: Millis, text: str) -> JobState:
    """Return the job's state with the line `text` added to its history. If there are too many lines, keep the first and
    the newest ones.

    `now` is the node's time in Unix milliseconds.
    """
    notes = (*state.notes, Note(now, text))
    if len(notes) > NOTES_MAX:
        notes = (*notes[: NOTES_MAX // 2], *notes[-NOTES_MAX // 2 :])
    return msgspec.structs.replace(state, notes=notes)


def with_round(state: JobState, current: Round) -> JobState:
    """Return the job's state with its latest round (attempt) replaced by `current`."""
    return msgspec.structs.replace(state, rounds=(*state.rounds[:-1], current))


def with_check(state: JobState, **changes: Any) -> JobState:
    assert state.check
    return msgspec.structs.replace(state, check=msgspec.structs.replace(state.check, **changes))


def with_slot(current: Round, changed: Slot) -> Round:
    """Return the job's round `current` with one provider's record updated to `changed`."""
    slots = tuple(changed if slot.member == changed.member else slot for slot in current.slots)
    return msgspec.structs.replace(current, slots=slots)


def restart_retry_timers(state: JobState, now: Millis) -> JobState:
    """Return the job's state with the wait before each resend restarted, because every provider of the round has just
    been sent a message.

    `now` is the node's time in Unix milliseconds.
    """
    slots = tuple(msgspec.structs.replace(slot, probed_ms=now) for slot in state.current.slots)
    return with_round(state, msgspec.structs.replace(state.current, slots=slots))


def find_slot(current: Round, member: NodeId) -> Slot | None:
    """Return the record of the provider `member` in a job's round `current`, even if it was dropped, or None."""
    return next((slot for slot in current.slots if slot.member == member), None)
