"""Validates a job on secret shares that has several data owners, and decrypts a member's part of its input.

The *proposer* submits the job, whose program is a `Gathering`: the proposal and the owners' consents. A member's input
blob has the encrypted part of each owner that joined, followed by the proposer's part, which contains only the key that
authenticates the result. Each owner encrypts its own keys for the members. The seed that two members share is the
digest of one seed from each owner. So no owner knows it, and two members that received keys from different sets of
owners cannot communicate.
"""

from __future__ import annotations

import contextlib
from collections.abc import Sequence
from io import BytesIO
from itertools import islice
from math import prod

from quorate.crypto.digests import digest, remembered_digest, value_digest
from quorate.crypto.sealing import sealed_bytes
from quorate.crypto.signing import node_id, verify
from quorate.crypto.wrapping import WrapInfo, seal_key_digest, unwrap, wrap, wrap_info
from quorate.errors import BadCommitment, BadPlan, BadSeal, BadSignature, MalformedBytes, OwnerShape
from quorate.model.job import Job, JobCore
from quorate.model.job_parts.mpc_plan import Plan
from quorate.model.offer import Offer
from quorate.model.sentences.sentence_wording import Wording
from quorate.model.serialization.codec import decode
from quorate.model.shares.mpc_owners import CONSENT_DOMAIN, Gathering, OwnerKeys, OwnersProposal, SignedConsent
from quorate.model.units import Digest, NodeId
from quorate.mpc.plans.checker import check
from quorate.mpc.plans.schedule import ELEMENT_BYTES
from quorate.mpc.plans.several_owners import PRESENT, require_closed
from quorate.privacy.tier import OpenedInput, Place
from quorate.privacy.tiers.sealed import input_info
from quorate.privacy.tiers.shares import input_parts


class OwnedInputs:
    """Which inputs of a proposal's plan each owner provides, and the size of each owner's shares. Raises BadPlan."""

    def __init__(self, proposal: OwnersProposal) -> None:
        self.proposal = proposal
        self.id = value_digest(proposal)
        self.plan = plan = decode(proposal.plan, Plan)
        self.circuit = check(plan)
        require_closed(self.circuit)
        numbers = iter(range(len(plan.inputs)))
        self.numbers = [tuple(islice(numbers, owner.inputs)) for owner in proposal.owners]
        counted = sum(owner.inputs for owner in proposal.owners) == len(plan.inputs)
        if not counted or any(plan.inputs[own[-1]] != PRESENT for own in self.numbers):
            raise BadPlan(
                "in this joint computation on secret shares, the inputs of the plan do not match the owners in the "
                "proposal",
                field="plan",
                fix="create the proposal again",
            )
        elements = (sum(prod(plan.inputs[at].shape) for at in own) for own in self.numbers)
        self.plain_bytes = [ELEMENT_BYTES * self.circuit.primes * count for count in elements]

    def require_consent(self, signed: SignedConsent) -> None:
        """Raise a PeerError for an invalid consent, or OwnerShape if the size of its parts does not match the plan."""
        consent, owners = signed.consent, self.proposal.owners
        if consent.proposal != self.id or consent.owner >= len(owners):
            raise BadCommitment(
                "a data owner's consent is for another proposal than this joint computation on secret shares",
                field="consent",
            )
        owner = owners[consent.owner]
        if node_id(signed.bundle) != owner.account:
            raise BadSignature(
                f"the consent is not signed by {owner.name}, the data owner for whom it joins this computation on "
                "secret shares",
                field="consent",
            )
        named = CONSENT_DOMAIN, self.proposal.network, value_digest(consent)
        verify(owner.account, signed.bundle, *named, signed.signature)
        expected = sealed_bytes(self.plain_bytes[consent.owner])
        for size in sorted({part.size_bytes for part in consent.parts} - {expected}):
            message = f"this owner's shares have {size:,} bytes, which does not match the proposal"
            fix = "have the owner join with the rows and columns of the proposal"
            raise OwnerShape(message, field=f"owner {owner.name}", limit=f"{expected:,} bytes", fix=fix)


def checked_gathering(core: JobCore, program: bytes) -> Gathering:
    """Return the proposal and consents in `program`. Raises a QuorateError unless the job has the signed terms."""
    gathering = decode(program, Gathering)
    proposal, inputs = gathering.proposal, OwnedInputs(gathering.proposal)
    for field, stated, proposed in (
        ("network", core.network, proposal.network),
        ("requester", core.requester, proposal.proposer),
        ("operators", core.demands.operators, proposal.operators),
        ("allow", core.demands.allow, ()),
        ("dispute_disclosure", core.dispute_disclosure, "none"),
    ):
        if stated != proposed:
            raise BadCommitment(
                "the job differs from its proposal in this field, so it is not the joint computation that the data "
                "owners agreed to",
                field=field,
            )
    positions = [signed.consent.owner for signed in gathering.consents]
    if positions != sorted(set(positions)):
        raise BadCommitment(
            "in the joint computation, the data owners' consents are not in order, or one comes twice", field="consents"
        )
    for signed in gathering.consents:
        inputs.require_consent(signed)
    return gathering


def owners_lines(gathering: Gathering, wraps: Sequence[bytes], wording: Wording) -> tuple[str, ...]:
    """Return the lines of a quote or receipt that list the data owners and whether each took part.

    `wraps` has the encrypted keys that each member received. An owner counts as having given its data only if every
    member received its key, because the members compute only with the same set of owners.
    """
    proposal, joined = gathering.proposal, [signed.consent.owner for signed in gathering.consents]
    states = dict.fromkeys(joined, "owner_signed")
    with contextlib.suppress(MalformedBytes):  # a member that received malformed keys computed nothing
        keys = zip(joined, *(decode(one, OwnerKeys).owners for one in wraps), strict=False)
        states |= {at: "owner_gave" for at, *given in keys if given and all(given)}
    proposer = next((f"{one.name}, " for one in proposal.owners if one.account == proposal.proposer), "")
    key = proposal.proposer.hex()[:16]
    return (
        wording.say("owners", count=len(proposal.owners), least=proposal.least, name=proposer, key=key),
        *(
            wording.say(states.get(at, "owner_absent"), name=one.name, key=one.account.hex()[:16])
            for at, one in enumerate(proposal.owners)
        ),
        wording["owners_named"],
    )


def _wrap_context(job: Job, agreement: Digest, owner: NodeId, member: NodeId, public: bytes) -> bytes:
    named = job.core.network, remembered_digest(job), agreement
    return wrap_info(WrapInfo(*named, sender=owner, recipient=member, key=seal_key_digest(public), role="input"))


def owner_wraps(job: Job, agreement: Digest, owner: NodeId, key: bytes, offers: Sequence[Offer]) -> tuple[bytes, ...]:
    """Encrypt one owner's secrets for each of the three members, bound to this job and agreement."""
    return tuple(
        wrap(
            one.seal_key,
            input_parts.member_secret(key, at),
            _wrap_context(job, agreement, owner, one.provider, one.seal_key),
        )
        for at, one in enumerate(offers, 1)
    )


def open_parts(job: Job, place: Place, wrapped: bytes, blob: bytes) -> OpenedInput:
    """Decrypt and merge all owners' shares, with zeros for owners who sent no keys. Raises a PeerError."""
    gathering = decode(place.program, Gathering)
    keys = decode(wrapped, OwnerKeys)
    stream = BytesIO(blob)
    proposal = gathering.proposal
    try:
        inputs = OwnedInputs(proposal)
    except BadPlan as error:
        raise BadCommitment(str(error), field="plan") from None
    if len(keys.owners) != len(gathering.consents):
        raise BadSeal(
            "in the joint computation on secret shares, the owners' keys do not match the owners who consented",
            field="wrap",
        )
    found: dict[int, OpenedInput] = {}
    for signed, sealed in zip(gathering.consents, keys.owners, strict=True):
        at, part = signed.consent.owner, signed.consent.parts[place.number - 1]
        piece = stream.read(part.size_bytes)
        if sealed and at < len(proposal.owners):
            info = _wrap_context(job, place.agreement, proposal.owners[at].account, place.member, place.seal_key.public)
            found[at] = input_parts.opened_part(
                part, inputs.id, place.number, unwrap(place.seal_key, sealed, info), piece
            )
    if len(found) < proposal.least:
        raise BadSeal(
            f"the job has the keys of {len(found)} owners, which is too few for this joint computation on secret "
            "shares",
            field="wrap",
            limit=f"at least {proposal.least}",
        )
    secrets = unwrap(
        place.seal_key, keys.proposer, input_info(job, place.agreement, place.member, place.seal_key.public)
    )
    own = input_parts.opened_with(job, place.number, secrets, stream.read())
    if any(len(one.plaintext) != inputs.plain_bytes[at] for at, one in found.items()):
        raise BadSeal(
            "in the joint computation, an owner's shares have another size than the plan takes as input", field="parts"
        )
    if sum(inputs.plain_bytes) > job.core.limits.memory_bytes:  # the zeros could exhaust this process's memory
        raise BadSeal("the shares do not fit into the memory of the job", field="parts")
    pieces = [found[at].plaintext if at in found else bytes(size) for at, size in enumerate(inputs.plain_bytes)]
    seeds = {
        peer: digest("owners pair seed", seed, *(bytes([at]) + one.seeds[peer] for at, one in found.items()))
        for peer, seed in own.seeds.items()
    }
    return own._replace(plaintext=_merge_by_prime([*pieces, own.plaintext], inputs.circuit.primes), seeds=seeds)


def _merge_by_prime(pieces: Sequence[bytes], primes: int) -> bytes:
    """Merge `pieces` that each have one equal block per prime modulus, so that a prime's blocks are adjacent."""
    views = [(memoryview(piece), len(piece) // primes) for piece in pieces]
    return b"".join(view[prime * size : (prime + 1) * size] for prime in range(primes) for view, size in views)
