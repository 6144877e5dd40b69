"""The outcome, which reports to the requester how a job ended, and the receipt, which is the evidence for it and can be
verified offline (protocol message 12, R11)."""

from __future__ import annotations

from typing import Annotated, Literal, get_args

import msgspec

from quorate.errors import NotFinished
from quorate.model.agreement import Roster
from quorate.model.claim import Opening, Vote
from quorate.model.contracts.stark import StarkStatement
from quorate.model.enclave import MemberEvidence
from quorate.model.network import Genesis
from quorate.model.program import ShownProgram
from quorate.model.protocols import Since
from quorate.model.runs.trap import RunStatus
from quorate.model.serialization.codec import Part, Value
from quorate.model.signing.identity import KeyBundle
from quorate.model.signing.signature import Stamp
from quorate.model.signing.signed_statements import Proven, Signed
from quorate.model.transaction import POSTED_RESULT_BYTES_MAX
from quorate.model.units import DIGEST_BYTES, MIB, Count, Hash, Job32, Micro, Node, Word
from quorate.model.validators import Handovers
from quorate.model.verdict import Verdict

Many = msgspec.Meta(max_length=4096)
Ending = Literal["completed", "failed", "timed_out", "cancelled", "rejected"]
ENDINGS: frozenset[str] = frozenset(get_args(Ending))


def ending_of(vote: Vote) -> Ending:
    """Return the job's final state if its members agree on `vote`. A failed program fails the job, but is paid for."""
    return "completed" if vote.status == RunStatus.SUCCESS else "failed"


class Delivered(Part, frozen=True):
    """The digests of one member's sealed result and log. The requester's node has the bytes."""

    member: Node
    result_digest: Hash
    log_digest: Hash


class Outcome(Value, frozen=True, tag="outcome"):
    """How the job ended, the accepted vote, each agreeing member's copy of the result, and the sum that the members
    were paid. `settlement` is the digest of the ledger's settlement, which the receipt proves. It is empty until the
    job is settled. The outcome does not name the receipt, because a receipt is signed again for each request and so has
    no fixed digest. `evidence` has the final evidence of the agreeing members, if they ran in enclaves."""

    job: Job32
    agreement: Hash
    ending: Ending
    vote: Vote | None
    delivered: Annotated[tuple[Delivered, ...], Many]
    evidence: Annotated[tuple[MemberEvidence, ...], Many]
    paid_micro: Micro
    settlement: Annotated[bytes, msgspec.Meta(max_length=DIGEST_BYTES)]
    cpu_ms: Annotated[Count, Since(16)] = 0
    """The median of the agreeing members' processor time, rounded up."""

    @property
    def accepted(self) -> Vote:
        """The accepted vote. Raises NotFinished if the job has no result."""
        if self.vote is None:
            raise NotFinished(f"the job is {self.ending} and has no result", field="job", fix="read its receipt")
        return self.vote


class RoundRecord(Part, frozen=True):
    """The record of one round: all of its signed messages, and the openings that arrived."""

    round: Count
    assignments: Annotated[tuple[Signed, ...], Many]
    acks: Annotated[tuple[Signed, ...], Many]
    commits: Annotated[tuple[Signed, ...], Many]
    close: Signed | None
    abort: Signed | None
    openings: Annotated[tuple[Opening, ...], Many]


class Receipt(Value, frozen=True, tag="receipt"):
    """The signed evidence of a job, from the offers to the payment. Anyone can verify it offline.

    Attributes:
        simulated: The simulated components that took part. They come first, so that no reader misses them.
        trust: Every assumption that a reader has to make in order to trust the result.
        genesis: The founding parameters of the network.
        handovers: The changes of validators from the genesis to those that signed the receipt's checkpoints.
        job: The job, signed by its requester.
        program: The plan of a job on secret shares, or the bytecode of a proved run. Empty for other jobs.
        offers: The signed offers of the providers.
        roster: The providers that could be drawn, with their weights.
        agreement: The signed terms of the job.
        escrow: The ledger's proof that the escrow was opened or, if a channel paid, that the channel was.
        rounds: The record of each round of voting.
        evidence: For a job in enclaves, the attestation for each assignment's key, and then that for each revealed
            result.
        deliveries: The signed deliveries of the result.
        verdict: The accepted vote, or the reason why there is none.
        proved: The statement of the accepted result's proof. The proof itself is a separate file, whose digest is the
            `evidence` of the accepted claim.
        outcome: The agreed output of a contract call. Empty for other jobs, or if the node has no copy.
        settlement: The ledger's proof of the payments.
        voucher: The signed payment that replaces `settlement` if a channel paid.
        replaced: If the requester signed with newer keys, the ledger's proof that these keys belong to it.
        bundles: The public keys that are needed to verify the signatures.
        stamps: The batch signatures that cover the signed parts.
        confirmers: With the proof `confirm`, the ledger's proof of the draw that followed the first commitment.
    """

    size_max = 16 * MIB
    simulated: Annotated[tuple[Word, ...], Many]
    trust: Annotated[tuple[Annotated[str, msgspec.Meta(max_length=512)], ...], Many]
    genesis: Genesis
    handovers: Handovers
    job: Signed
    program: ShownProgram
    offers: Annotated[tuple[Signed, ...], Many]
    roster: Roster
    agreement: Signed
    escrow: Proven
    rounds: Annotated[tuple[RoundRecord, ...], Many]
    evidence: Annotated[tuple[MemberEvidence, ...], Many]
    deliveries: Annotated[tuple[Signed, ...], Many]
    verdict: Verdict
    proved: StarkStatement | None
    outcome: Annotated[bytes, msgspec.Meta(max_length=POSTED_RESULT_BYTES_MAX)]
    settlement: Proven | None
    voucher: Signed | None
    replaced: Proven | None
    bundles: Annotated[tuple[KeyBundle, ...], Many]
    stamps: Annotated[tuple[Stamp, ...], Many]
    confirmers: Annotated[Proven | None, Since(16)] = None

    @property
    def delivery(self) -> Signed | None:
        """The requester's first signed acknowledgement that the result has arrived, or None.

        Only a job on secret shares has several in `deliveries`.
        """
        return self.deliveries[0] if self.deliveries else None
