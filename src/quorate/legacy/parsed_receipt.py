"""Decodes the parts of a receipt of release 0.1.0. Decoding verifies nothing: the steps in `receipts.py` do that."""

from __future__ import annotations

from functools import cached_property

from quorate.crypto.batch import Verifier
from quorate.crypto.digests import body_digest, value_digest
from quorate.errors import BadSignature
from quorate.legacy.rules import Fault
from quorate.legacy.settle import Ballots, Judgement, Terms, gathered, judged, short, terms_of
from quorate.legacy.values import (
    Agreement,
    Assignment,
    EscrowOpened,
    Job,
    Offer,
    Receipt,
    RoundClose,
    RoundRecord,
    Settlement,
    Signed,
    node_id,
)
from quorate.model.serialization.codec import V, decode, type_tag
from quorate.model.signing.signature import Signature, Stamp
from quorate.model.units import Digest, JobId, NodeId


def body_of(signed: Signed, kind: type[V]) -> V:
    """Decode the body of a signed statement. Raises Fault if it is not of this `kind`."""
    if signed.noun != type_tag(kind):
        raise Fault(f"noun {signed.noun[:32]} stands where {type_tag(kind)} belongs")
    return decode(signed.body, kind)


class Case:
    """A receipt that is being checked, with its parts decoded on first use."""

    def __init__(self, receipt: Receipt) -> None:
        self.receipt = receipt

    @cached_property
    def network(self) -> Digest:
        return value_digest(self.receipt.genesis)

    @cached_property
    def ledger(self) -> frozenset[NodeId]:
        """The ids of the nodes that may sign the ledger's checkpoints."""
        return frozenset(node_id(bundle) for bundle in self.receipt.genesis.ledger)

    @cached_property
    def signed(self) -> tuple[Signed, ...]:
        return signed_parts(self.receipt)

    @cached_property
    def job(self) -> Job:
        return body_of(self.receipt.job, Job)

    @cached_property
    def job_id(self) -> JobId:
        return JobId(body_digest("job", self.receipt.job.body))

    @cached_property
    def agreement(self) -> Agreement:
        return body_of(self.receipt.agreement, Agreement)

    @cached_property
    def agreement_id(self) -> Digest:
        return body_digest("agreement", self.receipt.agreement.body)

    @cached_property
    def offers(self) -> dict[NodeId, Offer]:
        """The offers by provider, in the order of the receipt."""
        offers = [body_of(signed, Offer) for signed in self.receipt.offers]
        return {offer.provider: offer for offer in offers}

    @cached_property
    def opened(self) -> EscrowOpened:
        return decode(self.receipt.escrow.event, EscrowOpened)

    @cached_property
    def terms(self) -> Terms:
        """The agreement together with the drawn members, as the ledger's rules need it."""
        prices = {provider: offer.prices for provider, offer in self.offers.items()}
        try:
            return terms_of(self.agreement, self.agreement_id, self.receipt.roster, prices, self.opened.beacon)
        except KeyError as missing:
            raise Fault(f"the offer of drawn member {short(missing.args[0])} is not in the receipt") from None

    @cached_property
    def assignments(self) -> tuple[tuple[Assignment, ...], ...]:
        return tuple(
            tuple(body_of(signed, Assignment) for signed in record.assignments) for record in self.receipt.rounds
        )

    @cached_property
    def closes(self) -> tuple[RoundClose | None, ...]:
        return tuple(body_of(record.close, RoundClose) if record.close else None for record in self.receipt.rounds)

    @property
    def asked(self) -> tuple[NodeId, ...]:
        """The members that were assigned the job, in order."""
        return tuple(item.member for members in self.assignments for item in members)

    @cached_property
    def ballots(self) -> Ballots:
        """The evidence of all rounds, collected by the ledger's rules. Signatures are checked in a separate step."""
        delivery = (self.receipt.delivery,) if self.receipt.delivery else ()
        evidence = tuple(signed for record in self.receipt.rounds for signed in statements(record))
        openings = tuple(opening for record in self.receipt.rounds for opening in record.openings)
        return gathered(self.terms, (*evidence, *delivery), openings)

    @cached_property
    def ruling(self) -> Judgement:
        """The verdict and the amounts owed, recomputed from the openings."""
        return judged(self.terms, self.ballots)

    @cached_property
    def settlement(self) -> Settlement | None:
        proven = self.receipt.settlement
        return decode(proven.event, Settlement) if proven else None

    def verify(self, signed: Signed) -> None:
        """Verify a statement's signature with this receipt's stamps (batch signatures) and keys. Raises PeerError."""
        stamp = self._stamps.get(signed.stamp)
        if stamp is None:
            raise BadSignature("its stamp is missing", field="stamp")
        if stamp.signer != signed.signer:
            raise BadSignature("the stamp is another signer's", field="signer")
        if signed.index >= stamp.size:
            raise BadSignature(f"leaf {signed.index} of {stamp.size}", field="index")
        signature = Signature(stamp=stamp, index=signed.index, salt=signed.salt, path=signed.path)
        self._verifier.check(signature, signed.noun, body_digest(signed.noun, signed.body))

    @cached_property
    def _stamps(self) -> dict[Digest, Stamp]:
        return {value_digest(stamp): stamp for stamp in self.receipt.stamps}

    @cached_property
    def _verifier(self) -> Verifier:
        bundles = {node_id(bundle): bundle.today() for bundle in self.receipt.bundles}
        return Verifier(bundles, self.network)


def signed_parts(receipt: Receipt) -> tuple[Signed, ...]:
    """Return every signed statement of the receipt. A statement that is missing here would never be verified."""
    of_rounds = (signed for record in receipt.rounds for signed in (*statements(record), *record.acks))
    maybe = (receipt.delivery, receipt.settlement.checkpoint if receipt.settlement else None)
    once = (receipt.job, receipt.agreement, receipt.escrow.checkpoint, *(signed for signed in maybe if signed))
    return (*once, *receipt.offers, *of_rounds)


def statements(record: RoundRecord) -> tuple[Signed, ...]:
    """Return the signed statements that the ledger accepts as evidence of a round."""
    ends = tuple(signed for signed in (record.close, record.abort) if signed)
    return (*record.assignments, *record.commits, *ends)
