"""Makes the receipt of a job from its state: the chain of values, every round, the proofs, the keys and the trust list
(protocol message 12).

This code signs nothing; the node passes in the signed statements. The verdict is computed as on the ledger. The
receipt has only the offers, stamps and key bundles that it needs, so that one state always gives the same receipt.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

import msgspec

from quorate.cohort.selection import wrapped_members
from quorate.crypto.checkpoints import last_era
from quorate.crypto.digests import body_digest, value_digest
from quorate.crypto.signing import node_id
from quorate.errors import NotFinished
from quorate.jobs.requester.state import JobState, Round
from quorate.jobs.requester.statements import openings
from quorate.model.assignment import Assignment
from quorate.model.claim import RoundAbort, RoundClose
from quorate.model.codec import decode
from quorate.model.enclave import MemberEvidence
from quorate.model.identity import KeyBundle
from quorate.model.network import Genesis
from quorate.model.outcome import Receipt, RoundRecord
from quorate.model.signature import Stamp
from quorate.model.signed_statements import Proven, Signed
from quorate.model.units import NodeId
from quorate.model.validators import Handover
from quorate.receipt.parsed_receipt import ParsedReceipt, keys_by_account, signed_parts
from quorate.receipt.trust_assumptions import simulated_list, trust_list
from quorate.verify.methods import method_of
from quorate.verify.verdicts import verdict_of


class KeptKeys(NamedTuple):
    """The keys of signers, their stamps, the handovers of validators, and the proof of a requester's later keys."""

    bundles: Sequence[KeyBundle]
    stamps: Sequence[Stamp]
    handovers: Sequence[Handover] = ()
    replaced: Proven | None = None


def receipt(
    state: JobState,
    *,
    genesis: Genesis,
    offers: Sequence[Signed],
    own: Sequence[Signed],
    keys: KeptKeys,
    shown: bytes = b"",
) -> Receipt:
    """`offers` has the signed offers of the drawn members at least. `own` has the signed `own_statements(state)`.
    `shown` is the agreed output of a call, the plan of a session, or a proved program. `keys` may have more than
    needed. Raises NotFinished if there is nothing to show yet."""
    if state.agreement_signed is None or state.roster is None or state.escrow is None or not state.ended_ms:
        raise NotFinished(
            "a receipt exists only after the job has ended, and only if money was reserved for it",
            field="job",
            fix=f"quorate status {state.job_id.hex()[:12]} --watch",
        )
    draft = Receipt(
        simulated=(),
        trust=(),
        genesis=genesis,
        handovers=tuple(keys.handovers[: last_era((state.escrow, state.settlement, keys.replaced))]),
        job=state.job,
        offers=_offers(state, offers),
        roster=state.roster,
        agreement=state.agreement_signed,
        escrow=state.escrow,
        rounds=tuple(_record(past, own) for past in state.rounds),
        evidence=_evidence(state),
        deliveries=tuple(signed for signed in own if signed.noun == "delivery_ack"),
        verdict=verdict_of(state.terms, state.agreement_id, (), None, reexecuted=False),
        proved=state.proved.statement if state.proved else None,
        outcome=shown if state.value.core.effective_call else b"",
        program=shown if state.terms.is_joint or state.proved else b"",
        settlement=state.settlement,
        voucher=next((signed for signed in own if signed.noun == "voucher"), None),
        replaced=keys.replaced,
        bundles=(),
        stamps=(),
    )
    draft = msgspec.structs.replace(draft, verdict=ParsedReceipt(draft).ruling.verdict)
    draft = _with_keys(draft, keys)
    return msgspec.structs.replace(draft, trust=trust_list(draft), simulated=simulated_list(draft))


def drawn_members(state: JobState) -> tuple[NodeId, ...]:
    """The members that may be asked, in draw order. The receipt shows their offers."""
    terms = state.terms
    return wrapped_members(state.order, method_of(terms.proof).places, terms.rounds, terms.reserves)


def _offers(state: JobState, offers: Sequence[Signed]) -> tuple[Signed, ...]:
    assert state.roster is not None
    by_digest = {body_digest("offer", signed.body): signed for signed in offers}
    named = {entry.provider: entry.offer for entry in state.roster.entries}
    found = tuple(by_digest.get(named[member]) for member in drawn_members(state))
    missing = [member for member, signed in zip(drawn_members(state), found, strict=True) if signed is None]
    if missing:
        raise NotFinished(
            f"the offer of member {missing[0].hex()[:8]} that the agreement names is not here",
            field="offers",
            fix="fetch it by its digest from the roster",
        )
    return tuple(signed for signed in found if signed is not None)


def _record(past: Round, own: Sequence[Signed]) -> RoundRecord:
    """The record of one round. Its members are in the order in which they were asked; commitments and openings are in
    the order of the closing."""
    asked = {_assigned(signed): signed for signed in own if signed.noun == "assignment"}
    closes = {decode(signed.body, RoundClose).round: signed for signed in own if signed.noun == "round_close"}
    aborts = {decode(signed.body, RoundAbort).round: signed for signed in own if signed.noun == "round_abort"}
    return RoundRecord(
        round=past.number,
        assignments=tuple(asked[past.number, slot.member] for slot in past.slots),
        acks=tuple(slot.ack for slot in past.slots if slot.ack),
        commits=tuple(slot.commit for slot in past.slots if slot.commit),
        close=closes.get(past.number),
        abort=aborts.get(past.number),
        openings=tuple(openings(past).values()),
    )


def _evidence(state: JobState) -> tuple[MemberEvidence, ...]:
    first = {found.member: found for found in state.evidence}
    slots = {slot.member: slot for past in state.rounds for slot in past.slots}
    final = (slots[member].final for past in state.rounds for member in openings(past))
    return tuple(filter(None, (*map(first.get, slots), *final)))


def _assigned(signed: Signed) -> tuple[int, NodeId]:
    value = decode(signed.body, Assignment)
    return value.round, value.member


def _with_keys(draft: Receipt, keys: KeptKeys) -> Receipt:
    """Adds exactly the keys and stamps that the receipt needs, sorted."""
    signed = signed_parts(draft)
    by_node = keys_by_account(keys.bundles, keys.replaced)
    by_digest = {value_digest(stamp): stamp for stamp in keys.stamps}
    try:
        used = tuple(sorted((by_node[signer] for signer in sorted({item.signer for item in signed})), key=node_id))
        under = tuple(by_digest[key] for key in sorted({item.stamp for item in signed}))
    except KeyError as missing:
        raise NotFinished(
            f"key bundle or stamp {missing.args[0].hex()[:16]} is not here",
            field="stamps",
            fix="keep the stamps of what is kept",
        ) from None
    return msgspec.structs.replace(draft, bundles=used, stamps=under)
