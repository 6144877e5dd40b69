"""Builds a job's receipt from its state (message 12 of docs/spec/protocol.md): the signed job, offers, agreement and
settlement, every round, the proofs, the keys, and the list of what a reader still has to trust.

This code signs nothing; the node passes in the signed statements. The verdict is computed as on the ledger. The receipt
has only the offers, batch signatures and key bundles that it needs, so that one state always gives the same receipt.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

import msgspec

from quorate.cohort.selection import list_members
from quorate.crypto.checkpoints import last_era
from quorate.crypto.digests import body_digest, value_digest
from quorate.crypto.signing import node_id
from quorate.errors import NotFinished
from quorate.jobs.requester.state import JobState, Round
from quorate.jobs.requester.statements import collect_reveals
from quorate.model.assignment import Assignment
from quorate.model.claim import RoundAbort, RoundClose
from quorate.model.enclave import MemberEvidence
from quorate.model.network import Genesis
from quorate.model.outcome import Receipt, RoundRecord
from quorate.model.serialization.codec import decode
from quorate.model.signing.identity import KeyBundle
from quorate.model.signing.signature import Stamp
from quorate.model.signing.signed_statements import Proven, Signed
from quorate.model.units import NodeId
from quorate.model.validators import Handover
from quorate.receipt.parsed_receipt import ParsedReceipt, list_signed_parts, map_keys_to_accounts
from quorate.receipt.trust_assumptions import simulated_list, trust_list
from quorate.verify.verdicts import build_verdict


class KeptKeys(NamedTuple):
    """The stored material for verifying a receipt's signatures: the signers' public keys (`bundles`), their batch
    signatures (`stamps`), the changes of the validator set (`handovers`, each of which begins an *era*), and the proof
    that the requester replaced its keys."""

    bundles: Sequence[KeyBundle]
    stamps: Sequence[Stamp]
    handovers: Sequence[Handover] = ()
    replaced: Proven | None = None


def build_receipt(
    state: JobState,
    *,
    genesis: Genesis,
    offers: Sequence[Signed],
    own: Sequence[Signed],
    keys: KeptKeys,
    shown: bytes = b"",
) -> Receipt:
    """Return the receipt of an ended job: signed evidence of how it ran and was paid, which anyone can verify.

    `genesis` defines the network. `offers` contains at least the signed offers of the drawn providers. `own` contains
    this node's signed statements about the job. `keys` has the signers' public keys and batch signatures, possibly more
    than needed. `shown` is the agreed output of a contract call, the plan of a job on secret shares, or a proved
    program. Raise NotFinished if the job has not ended, was never funded, or evidence is missing.
    """
    if state.agreement_signed is None or state.roster is None or state.escrow is None or not state.ended_ms:
        raise NotFinished(
            "a receipt exists only after the job has ended, and only if money was reserved for it",
            field="job",
            fix=f"wait for the job to end: quorate status {state.job_id.hex()[:12]} --watch",
        )
    drawn = state.check.drawn if state.check else None
    draft = Receipt(
        simulated=(),
        trust=(),
        genesis=genesis,
        handovers=tuple(keys.handovers[: last_era((state.escrow, state.settlement, keys.replaced, drawn))]),
        job=state.job,
        offers=_select_offers(state, offers),
        roster=state.roster,
        agreement=state.agreement_signed,
        escrow=state.escrow,
        rounds=tuple(_build_round_record(past, own) for past in state.rounds if past.slots),
        evidence=_collect_enclave_evidence(state),
        deliveries=tuple(signed for signed in own if signed.noun == "delivery_ack"),
        verdict=build_verdict(state.terms, state.agreement_id, (), None, reexecuted=False),
        proved=state.proved.statement if state.proved else None,
        outcome=shown if state.value.core.effective_call else b"",
        program=shown if state.terms.is_joint or state.proved else b"",
        settlement=state.settlement,
        voucher=next((signed for signed in own if signed.noun == "voucher"), None),
        replaced=keys.replaced,
        bundles=(),
        stamps=(),
        confirmers=drawn,
    )
    # Compute the verdict from the receipt's own evidence, as a verifier will, not from this node's state.
    draft = msgspec.structs.replace(draft, verdict=ParsedReceipt(draft).ruling.verdict)
    draft = _attach_keys(draft, keys)
    return msgspec.structs.replace(draft, trust=trust_list(draft), simulated=simulated_list(draft))


def list_drawn_members(state: JobState) -> tuple[NodeId, ...]:
    """Return the providers that may be assigned to the job, in the order of the random draw."""
    return list_members(state.order, state.terms)


def list_shown_members(state: JobState) -> tuple[NodeId, ...]:
    """Return the drawn providers whose offers the receipt shows. A check draws its whole pool, so only those that it
    has asked are shown."""
    asked = {slot.member for past in state.rounds for slot in past.slots}
    return tuple(member for member in list_drawn_members(state) if member in asked or not state.check)


def _select_offers(state: JobState, offers: Sequence[Signed]) -> tuple[Signed, ...]:
    """Return the signed offers of the job's drawn providers, in draw order. Raise NotFinished if `offers` lacks one."""
    assert state.roster is not None
    by_digest = {body_digest("offer", signed.body): signed for signed in offers}
    named = {entry.provider: entry.offer for entry in state.roster.entries}
    found = tuple(by_digest.get(named[member]) for member in list_shown_members(state))
    missing = [member for member, signed in zip(list_shown_members(state), found, strict=True) if signed is None]
    if missing:
        raise NotFinished(
            f"the receipt needs the signed offer of member {missing[0].hex()[:8]}, which this node does not have",
            field="offers",
            fix="fetch the offer by the digest that the job's list of candidate providers (its roster) contains",
        )
    return tuple(signed for signed in found if signed is not None)


def _build_round_record(past: Round, own: Sequence[Signed]) -> RoundRecord:
    """Return the receipt's record of the round `past`. `own` has this node's signed statements about the job.

    Providers are listed in the order of their assignment, and reveals in the order of the RoundClose.
    """
    assignments = {_read_round_and_member(signed): signed for signed in own if signed.noun == "assignment"}
    closes = {decode(signed.body, RoundClose).round: signed for signed in own if signed.noun == "round_close"}
    aborts = {decode(signed.body, RoundAbort).round: signed for signed in own if signed.noun == "round_abort"}
    return RoundRecord(
        round=past.number,
        assignments=tuple(assignments[past.number, slot.member] for slot in past.slots),
        acks=tuple(slot.ack for slot in past.slots if slot.ack),
        commits=tuple(slot.commit for slot in past.slots if slot.commit),
        close=closes.get(past.number),
        abort=aborts.get(past.number),
        openings=tuple(collect_reveals(past).values()),
    )


def _collect_enclave_evidence(state: JobState) -> tuple[MemberEvidence, ...]:
    """Return the enclave attestations for the job's receipt: the first one of each assigned provider, followed by the
    final one for each revealed result.
    """
    first = {found.member: found for found in state.evidence}
    slots = {slot.member: slot for past in state.rounds for slot in past.slots}
    final = (slots[member].final for past in state.rounds for member in collect_reveals(past))
    return tuple(filter(None, (*map(first.get, slots), *final)))


def _read_round_and_member(signed: Signed) -> tuple[int, NodeId]:
    """Return the round number and the provider's id from a signed assignment of a job."""
    value = decode(signed.body, Assignment)
    return value.round, value.member


def _attach_keys(draft: Receipt, keys: KeptKeys) -> Receipt:
    """Return the receipt `draft` with exactly those public keys and batch signatures from `keys` that are needed to
    verify it, sorted.

    Raise NotFinished if one is missing.
    """
    signed = list_signed_parts(draft)
    by_node = map_keys_to_accounts(keys.bundles, keys.replaced)
    by_digest = {value_digest(stamp): stamp for stamp in keys.stamps}
    try:
        bundles = tuple(sorted((by_node[signer] for signer in sorted({item.signer for item in signed})), key=node_id))
        stamps = tuple(by_digest[key] for key in sorted({item.stamp for item in signed}))
    except KeyError as missing:
        raise NotFinished(
            f"the receipt needs the key bundle or batch signature {missing.args[0].hex()[:16]}, which this node does "
            "not have",
            field="stamps",
            fix="store the batch signature of every signed statement that is kept",
        ) from None
    return msgspec.structs.replace(draft, bundles=bundles, stamps=stamps)
