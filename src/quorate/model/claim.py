"""A claim is a member's commitment to an outcome, and later its opening. This module also has the closing of the round,
which comes between the two, and the delivery of the result (protocol messages 6 to 10, R1, R4)."""

from typing import Annotated

import msgspec

from quorate.errors import InvalidField
from quorate.model.protocols import Since
from quorate.model.serialization.codec import Part, Value
from quorate.model.units import (
    COHORT_MAX,
    DIGEST_BYTES,
    MIB,
    Bytes32,
    Count,
    Fuel,
    FuelAmount,
    Hash,
    Members,
    Node,
    Word,
)

INLINE_BYTES_MAX = 64 << 10
"""A result up to this size is part of the delivery. A larger one is fetched by its digest."""
BY_PROCESSOR_TIME = Fuel(1)
"""The `fuel_bucket` of a run that counts no fuel. No amount of fuel is rounded to it."""
FUEL_PER_CPU_MS = 5 * 10**6
"""Roughly the fuel that WebAssembly uses per millisecond, so that a processor second costs the same either way."""


class SegmentLink(Part, frozen=True):
    """What links a segment to its neighbours in a chain. `start` is the tag of its input, and `next` the tag of the
    input that follows from its result. `next` is empty if the chain cannot go on."""

    start: Bytes32
    next: Annotated[bytes, msgspec.Meta(max_length=DIGEST_BYTES)]


class Vote(Part, frozen=True):
    """The part of a claim that is compared: two claims agree if their votes are equal. `tag` is a hash of the output,
    keyed for a private job (R1). `fuel_bucket` is the fuel, rounded up (R15), or 1 if processor time is billed.
    Only the vote on a segment of a chain has a `link`."""

    status: Word
    tag: Bytes32
    log_tag: Bytes32  # like `tag`, for the log
    fuel_bucket: FuelAmount
    link: Annotated[SegmentLink | None, Since(14)] = None


class ClaimBody(Value, frozen=True, tag="claim_body"):
    """The content of a claim: the vote, the digests of the member's sealed result and log, the usage rounded to buckets
    (memory, processor time, input and output), and the active jail layers. `evidence` is the digest of an enclave's
    final attestation or of a proof of the run, and is empty if there is neither. `seconds` is the duration of a
    function call by the member's clock, rounded up, and 0 for other runs."""

    vote: Vote
    result_digest: Hash
    result_bytes: Count
    log_digest: Hash
    log_bytes: Count
    memory_bucket_bytes: Count
    cpu_bucket_ms: Count
    seconds: Count
    in_bucket_bytes: Count
    out_bucket_bytes: Count
    isolation: Annotated[tuple[Word, ...], msgspec.Meta(max_length=16)]
    evidence: Annotated[bytes, msgspec.Meta(max_length=DIGEST_BYTES)]

    def __post_init__(self) -> None:
        """`evidence` has 0 or 32 bytes."""
        if len(self.evidence) not in (0, DIGEST_BYTES):
            raise InvalidField(
                f"the digest of the evidence has {len(self.evidence)} bytes, which is the wrong size in a provider's "
                "result claim",
                field="evidence",
                limit=f"0 or {DIGEST_BYTES} bytes",
            )


class Commit(Value, frozen=True, tag="commit"):
    """A member's signed commitment, which is the only signed part of a claim. `commit` = BLAKE3(network, assignment,
    member, ClaimBody, nonce)."""

    network: Hash
    agreement: Hash
    round: Count
    assignment: Hash
    member: Node
    commit: Hash


class RoundClose(Value, frozen=True, tag="round_close"):
    """The closing of a round. The requester's node signs it once the number of commitments reaches the threshold. It
    lists the members and their commitments in the order of the draw. `salt` reveals which members were drawn for the
    round. `audit_seed` reveals whether the job is rerun, and is empty while another commitment is awaited."""

    network: Hash
    agreement: Hash
    round: Count
    members: Members
    commits: Annotated[tuple[Hash, ...], msgspec.Meta(max_length=COHORT_MAX)]
    salt: Bytes32
    audit_seed: Bytes32


class RoundAbort(Value, frozen=True, tag="round_abort"):
    """Signed by the requester's node: the round ended with too few commitments."""

    network: Hash
    agreement: Hash
    round: Count
    reason: Word


class Opening(Value, frozen=True, tag="opening"):
    """Opens a commitment. It needs no signature, because it must match the signed commitment. A member sends it only if
    the RoundClose lists its commitment."""

    network: Hash
    agreement: Hash
    round: Count
    assignment: Hash
    member: Node
    body: ClaimBody
    nonce: Bytes32


class Claim(Part, frozen=True):
    """A member's statement about its run. The member first signs the commitment, and shows the opening once the round
    is closed."""

    commit: Commit
    opening: Opening


class ForwardOpening(Value, frozen=True, tag="forward_opening"):
    """A member asks the requester's node to pass its opening on to `receiver`, a member of the same round."""

    first_protocol = 13

    agreement: Hash
    receiver: Node


class Delivery(Value, frozen=True, tag="delivery"):
    """The sealed result and log of an agreeing member, or the plain bytes for a public job. Small contents are
    included, and larger contents are named by their digest."""

    network: Hash
    agreement: Hash
    round: Count
    member: Node
    result_digest: Hash
    log_digest: Hash
    result: Annotated[bytes, msgspec.Meta(max_length=MIB)]
    log: Annotated[bytes, msgspec.Meta(max_length=MIB)]


class DeliveryAck(Value, frozen=True, tag="delivery_ack"):
    """The signed confirmation by the requester's node that it has received the result with this digest. It allows the
    agreeing members to be paid."""

    network: Hash
    agreement: Hash
    round: Count
    result_digest: Hash
