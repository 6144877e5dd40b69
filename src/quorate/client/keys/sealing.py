"""Seals a draft into a job, and wraps (encrypts) the input key for the members of a verified draw.

These are messages 2 and 4 of docs/spec/protocol.md (rules R2, R3). The job's privacy tier does the encryption. `seal`
takes its random bytes from its argument `draw`, and neither sends nor saves anything.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING, NamedTuple

import msgspec

from quorate.client.draft import Draft
from quorate.client.keys.sealed_arguments import with_sealed_arguments, with_seed
from quorate.crypto.digests import KEY_BYTES
from quorate.crypto.signing import RandomBytes
from quorate.crypto.vault import Vault
from quorate.errors import InvalidField
from quorate.model.demands import RAY, Demands, without_client_words
from quorate.model.job import NO_PRIORITY, Job, JobCore
from quorate.model.serialization.codec import encode
from quorate.model.submission import JobWraps, MemberWrap
from quorate.model.units import AMOUNT_MAX, DIGEST_BYTES, Digest, MicroCredits, Millis, NodeId
from quorate.privacy.sealed_programs import seal_module_keys
from quorate.privacy.tier import CoreKeys, JobKeys, SealedJob
from quorate.privacy.tiers import tier_of

if TYPE_CHECKING:
    from quorate.client.checks.draw_verifier import Drawn


class Parties(NamedTuple):
    """The network, the requester who signs and pays, and the node that runs the job's life cycle."""

    network: Digest
    requester: NodeId
    node: NodeId


class SealedModule(NamedTuple):
    """The digest of a module's ciphertext, and the key that opens it."""

    blob: Digest
    key: bytes

    def __repr__(self) -> str:
        return f"SealedModule({self.blob.hex()[:16]})"


def seal(
    draft: Draft,
    parties: Parties,
    now_ms: Millis,
    draw: RandomBytes,
    vault: Vault | None = None,
    modules: Sequence[SealedModule] = (),
) -> SealedJob:
    """Seal `draft` with new keys. `modules` are the program's modules that are sent encrypted.

    Without a `vault`, only the returned keys can open the job. Raises InvalidField if the draft still has
    `local_files`, or is private but lacks the input commitment, encryption or the ownership proof.
    """
    draft.require_protections()
    if draft.local_files:
        message = f"{draft.local_files[0].path} is too large to be sealed with the job, and is in no data set yet"
        raise InvalidField(message, field="files", fix="submit the draft with a client, which sends such files first")
    draft = with_sealed_arguments(draft)
    draft = with_seed(draft, draw)
    nonce = draw(KEY_BYTES)
    vault = vault or Vault.generate(draw)
    blobs = tuple(module.blob for module in modules)
    made = draft.tier.owner.seal(
        lambda keys: _core(draft, parties, now_ms, keys, nonce, blobs), draft.input, vault.seeds(nonce), draw
    )
    if modules:
        made = _add_module_keys(made, modules)
    return made._replace(kept=vault.keep(made.job_id, made.keys.input_secret)) if made.keys else made


def _add_module_keys(made: SealedJob, modules: Sequence[SealedModule]) -> SealedJob:
    assert made.keys is not None
    module_keys = seal_module_keys(made.keys.secret, [module.key for module in modules])
    job = msgspec.structs.replace(made.job, module_keys=module_keys)
    keys = made.keys._replace(body=encode(job))
    return made._replace(job=job, job_id=keys.job_id, body=keys.body, keys=keys)


def quoted_core(draft: Draft, parties: Parties, now_ms: Millis, sealed_modules: int = 0) -> JobCore:
    """Return the job's core (its terms) with zeros for keys, nonce and ciphertexts. That suffices for a quote."""
    blobs = (Digest(bytes(DIGEST_BYTES)),) * sealed_modules
    return _core(draft, parties, now_ms, draft.tier.owner.blank_keys, bytes(KEY_BYTES), blobs)


def _core(
    draft: Draft, parties: Parties, now_ms: Millis, keys: CoreKeys, nonce: bytes, sealed_modules: tuple[Digest, ...]
) -> JobCore:
    tier = draft.tier
    return JobCore(
        network=parties.network,
        requester=parties.requester,
        node=parties.node,
        program=draft.program,
        call=draft.call,
        disputes=None,
        cause=draft.cause,
        labels=draft.labels,
        arguments=draft.arguments,
        input_media=draft.input_media,
        output_media=draft.output_media,
        data=draft.data,
        limits=draft.limits,
        resources=draft.resources,
        elements=draft.elements,
        result_key=keys.result_key,
        ownership_key=keys.ownership_key,
        privacy=tier.privacy,
        privacy_level=tier.level,
        split=draft.split.terms if draft.split else None,
        proof=draft.proof,
        budget_micro=MicroCredits(min(AMOUNT_MAX, draft.budget_micro + draft.spare_micro)),
        buy=draft.buy,
        timeouts=draft.timeouts,
        started_ms=draft.started_ms or now_ms,
        expires_ms=Millis(now_ms + draft.expires_in_ms),
        regions=draft.regions,
        priority=NO_PRIORITY,
        demands=_demands(draft),
        wrap_authority="client",
        dispute_disclosure="none",
        nonce=nonce,
        sealed_modules=sealed_modules,
        votes_on_files=draft.votes_on_files,
        scratch_bytes=draft.scratch_bytes if draft.can_use_disk else 0,
        segment=draft.segment,
    )


def _demands(draft: Draft) -> Demands:
    """Return the job's demands. By default, a sealed job stays off Ray, and a simulated enclave must run the same code
    as this client. The draft has neither default, because stored keys and batches have its fingerprint."""
    demands = without_client_words(draft.demands)
    # On shares, a cluster sees only the noise that its operator sees.
    if draft.private and not draft.tier.is_joint and RAY not in draft.demands.allow:
        demands = msgspec.structs.replace(demands, no_ray=True)
    if not draft.tier.simulated or demands.enclave_code:
        return demands
    from quorate.enclave.measurement import own_code

    return msgspec.structs.replace(demands, enclave_code=own_code())


def wraps_of(job: Job, keys: JobKeys, drawn: Drawn) -> JobWraps:
    """Wrap the input key and salt of `job` for each member of a verified draw. In an enclave tier, they are wrapped for
    the key in the member's attestation evidence, and a member without evidence gets nothing."""
    tier = tier_of(job.core)
    offers = drawn.offers
    if tier.enclave:
        attested = {found.member: found.key for found in drawn.evidence}
        offers = tuple(msgspec.structs.replace(offer, seal_key=attested.get(offer.provider, b"")) for offer in offers)
    wraps = tuple(
        MemberWrap(member=offer.provider, sealed=tier.owner.wrap(job, keys, drawn.agreement, offer, number))
        for number, offer in enumerate(offers, 1)
    )
    wrapped = {wrap.member for wrap in wraps if wrap.sealed}
    return JobWraps(keys.job_id, wraps, tuple(found for found in drawn.evidence if found.member in wrapped))
