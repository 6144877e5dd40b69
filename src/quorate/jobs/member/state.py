"""A provider's state for one assignment (a *lease*), and the events that change it through `lease.step`."""

from __future__ import annotations

from functools import lru_cache
from typing import Literal, TypeAlias

import msgspec

from quorate.cohort.selection import agreed_order, draw_seed, list_members
from quorate.crypto.digests import body_digest
from quorate.jobs.decoded_bodies import agreement_of, create_cached_decoder, find_funding_protocol, job_of
from quorate.jobs.events import Abandoned, Received, Restarted, Settled, TransactionRefused
from quorate.market.crash_bills import bills_crashes_by_use, compute_repeat_ms
from quorate.market.unfinished_runs import is_paid_by_use
from quorate.model.agreement import Agreement, EscrowOpened
from quorate.model.assignment import Assignment, Brief
from quorate.model.claim import ClaimBody, Opening, RoundClose
from quorate.model.effects import Effect
from quorate.model.enclave import MemberEvidence
from quorate.model.history.ledger_events import WindowsOpened
from quorate.model.job import Job
from quorate.model.protocols import rules_among
from quorate.model.runs.run_use import RunUse
from quorate.model.runs.trap import RunStatus
from quorate.model.serialization.codec import decode
from quorate.model.signing.signed_statements import Proven, Signed
from quorate.model.units import Digest, Millis, NodeId

LeaseStage = Literal["new", "fetching", "running", "proving", "stopping", "committed", "opened", "delivered", "done"]
LeaseStep: TypeAlias = "tuple[LeaseState, tuple[Effect, ...]]"


class LeaseState(msgspec.Struct, frozen=True, kw_only=True):
    """A provider's saved record of its work on one assignment.

    `assignment` and `brief` are stored as received. `body` and `nonce` make up the claim, and are saved before its
    commitment is sent. `runs` counts the program's starts: more than one means that the process died in between.
    `forced` is the current step in `forced_rounds`, or empty. `reported` is set once conflicting signed messages of the
    requester's node were reported to the ledger. `use` is the run's resource use, if it was measured.
    """

    agreement_id: Digest
    assignment: Signed
    brief: bytes
    stage: LeaseStage
    since_ms: Millis  # when the current stage or wait began
    refusal: str = ""
    acked: bool = False
    started: bool = False
    runs: int = 0
    body: ClaimBody | None = None
    nonce: bytes = b""
    final: MemberEvidence | None = None  # the enclave's attestation of the result
    commit: Signed | None = None
    close: Signed | None = None  # the requester's RoundClose: its final list of the round's commitments
    openings: tuple[Opening, ...] = ()
    delivery_ack: Signed | None = None
    forced: str = ""
    force_due_ms: Millis = Millis(0)
    reveal_due_ms: Millis = Millis(0)
    close_due_ms: Millis = Millis(0)
    settlement: Proven | None = None
    reported: bool = False
    use: RunUse | msgspec.UnsetType = msgspec.UNSET

    @property
    def order(self) -> Assignment:
        """The decoded assignment, with which the requester's node asked this provider to run the job."""
        return decode_assignment(self.assignment.body)

    @property
    def context(self) -> Brief:
        """What arrived with the assignment: the job, its agreement, the proof of its funding, and the list of candidate
        providers.
        """
        return brief_of(self.brief)

    @property
    def terms(self) -> Agreement:
        """The job's decoded agreement: its prices, timeouts and proof method."""
        return agreement_of(self.context.agreement.body)

    @property
    def job(self) -> Job:
        """The decoded job that this provider was assigned."""
        return job_of(self.context.job.body)

    @property
    def members(self) -> tuple[NodeId, ...]:
        """The providers that may be assigned to the job, in the order of the random draw.

        The provider computes this itself, so that the requester's node cannot choose positions.
        """
        brief = self.context
        terms = self.terms
        beacon = b"" if terms.channel else decode(brief.escrow.event, EscrowOpened).beacon
        order = agreed_order(brief.roster, terms, draw_seed(self.agreement_id, beacon))
        return list_members(order, terms)

    @property
    def is_paid_by_use(self) -> bool:
        """Whether the provider is paid for the resources that the run used, even without a result. Use it only after
        the assignment was checked.
        """
        brief = self.context
        offer = brief.offer if self.terms.channel else None
        protocol = offer.protocol if offer else find_funding_protocol(brief.escrow)
        return rules_among([protocol]).pays_unfinished_runs and is_paid_by_use(self.job.core)

    @property
    def bills_crashes_by_use(self) -> bool:
        """Whether a crashed run is billed for the fuel that it used. Use it only after the assignment was checked."""
        return bills_crashes_by_use(self.job.core, find_funding_protocol(self.context.escrow))

    @property
    def repeat_ms(self) -> int:
        """The extra milliseconds that other members may need to rerun a crashed program; 0 unless this run failed."""
        if self.body is None or self.body.vote.status == RunStatus.SUCCESS:
            return 0
        return compute_repeat_ms(self.job.core, find_funding_protocol(self.context.escrow))

    @property
    def number(self) -> int:
        """This provider's position, counted from 1, if the job has a separate input for each provider, and otherwise 0.

        Use it only after the assignment was checked.
        """
        return self.members.index(self.order.member) + 1 if self.job.parts else 0

    @property
    def node(self) -> NodeId:
        """The requester's node, which signed the assignment."""
        return self.assignment.signer

    @property
    def assignment_id(self) -> Digest:
        """The hash that identifies this provider's assignment to the job."""
        return compute_assignment_id(self.assignment.body)


@lru_cache(maxsize=1024)
def decode_assignment(body: bytes) -> Assignment:
    """Decode an assignment, the request that one provider runs a job. Recent results are cached."""
    return decode(body, Assignment)


@lru_cache(maxsize=1024)
def compute_assignment_id(body: bytes) -> Digest:
    """Return the hash that identifies the encoded assignment `body`, the request that one provider runs a job."""
    return body_digest("assignment", body)


brief_of = create_cached_decoder(Brief)


@lru_cache(maxsize=512)
def decode_round_close(body: bytes) -> RoundClose:
    """Decode the requester's final list of the providers' commitments in one round of a job, with a cache."""
    return decode(body, RoundClose)


class Checked(msgspec.Struct, frozen=True):
    """The assignment was checked. `refusal` names the check that failed, or is empty."""

    refusal: str


class Fetched(msgspec.Struct, frozen=True):
    """The blobs are in the local store, except those in `missing`, which no source had."""

    missing: tuple[Digest, ...]


class Lingering(msgspec.Struct, frozen=True):
    """The commitment will take a while: blobs must be fetched, or the run waits for a free worker."""


class Running(msgspec.Struct, frozen=True):
    """The input was decrypted and matches its commitments, and the program has started."""


class Repeating(msgspec.Struct, frozen=True):
    """The program has crashed, and the reruns that measure its fuel for billing have passed the job's time limit."""


class Ran(msgspec.Struct, frozen=True):
    """The program has ended, and its sealed result and log are saved. `nonce` is 32 new random bytes. `final` is the
    enclave's attestation, if the program ran in an enclave."""

    body: ClaimBody
    nonce: bytes
    final: MemberEvidence | None = None
    use: RunUse | None = None


class ProofMade(msgspec.Struct, frozen=True):
    """The prover has finished, and its proof and the result are saved. `body` names the proof, or marks the run as too
    long to prove."""

    body: ClaimBody
    nonce: bytes


class ProofFailed(msgspec.Struct, frozen=True):
    """The prover has ended without a proof."""

    reason: str


class Unopenable(msgspec.Struct, frozen=True):
    """The input does not match its commitments (protocol rule R3). Nobody can prove which party caused this."""

    reason: str


class Stopped(msgspec.Struct, frozen=True):
    """All processes that ran this assignment have exited."""

    use: RunUse | None = None


class OwnCommit(msgspec.Struct, frozen=True):
    """The node has signed this provider's commitment, so that it can be posted to the ledger."""

    signed: Signed


class Vouchered(msgspec.Struct, frozen=True):
    """The requester's node has sent the voucher for this agreement."""


class WindowsDuringRelay(msgspec.Struct, frozen=True):
    """The ledger calls for evidence while this member depends on the requester's node for the others' reveals."""

    windows: WindowsOpened


class LeaseTick(msgspec.Struct, frozen=True):
    """The timer that `lease.deadline` requested has fired."""


LeaseEvent: TypeAlias = (
    Checked
    | Fetched
    | Lingering
    | Running
    | Repeating
    | Ran
    | ProofMade
    | ProofFailed
    | Unopenable
    | Stopped
    | Received
    | OwnCommit
    | Settled
    | Vouchered
    | WindowsOpened
    | WindowsDuringRelay
    | TransactionRefused
    | LeaseTick
    | Restarted
    | Abandoned
)
