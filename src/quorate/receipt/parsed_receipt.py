"""Wraps a receipt for verification: decodes each of its parts once, and checks signatures on request.

Reading a property does not verify it. A property only decodes or recomputes, and raises if that fails. The numbered
steps of `receipt/verify.py` define what must be true.
"""

from __future__ import annotations

from collections.abc import Iterable
from functools import cached_property
from typing import TYPE_CHECKING

import msgspec

from quorate.cohort.check_evidence import CheckTerms
from quorate.crypto.batch import Verifier
from quorate.crypto.checkpoints import ValidatorHistory
from quorate.crypto.digests import body_digest, value_digest
from quorate.crypto.signing import node_id
from quorate.errors import BadSignature
from quorate.ledger.ballots import Ballots, JudgedTerms, build_terms, gather_ballots
from quorate.ledger.payouts import Judgement, judge_ballots
from quorate.market.pricing import meter_of, prices_for
from quorate.model.agreement import Agreement, EscrowOpened, PanelMembers
from quorate.model.assignment import Assignment
from quorate.model.checks import ConfirmersDrawn
from quorate.model.claim import RoundClose
from quorate.model.job import Job
from quorate.model.offer import Offer
from quorate.model.outcome import Receipt, RoundRecord
from quorate.model.payments.channel import ChannelOpened, Funding, Voucher
from quorate.model.serialization.codec import V, decode, type_tag
from quorate.model.settlement import Settlement
from quorate.model.signing.identity import KeyBundle
from quorate.model.signing.signature import Stamp
from quorate.model.signing.signed_statements import Proven, Signed
from quorate.model.units import Digest, JobId, NodeId
from quorate.model.users.key_recovery import KeysReplaced
from quorate.privacy.enclave_evidence import verified
from quorate.verify.methods import uses_check

if TYPE_CHECKING:
    from quorate.attestation.policy import Measured


class StepFailed(Exception):
    """Raised when a verification step fails. The message says what is wrong."""


def require(holds: bool, sentence: str) -> None:
    """Fail the current step of verifying a receipt, by raising StepFailed with `sentence`, unless `holds` is true."""
    if not holds:
        raise StepFailed(sentence)


def short(identity: bytes) -> str:
    """Return the first 16 hexadecimal digits of an id, for messages."""
    return identity.hex()[:16]


def body_of(signed: Signed, kind: type[V]) -> V:
    """Decode the value in a signed statement, without checking the signature. Raises StepFailed for another type."""
    if signed.noun != type_tag(kind):
        raise StepFailed(f"a statement has the type {signed.noun[:32]}, but {type_tag(kind)} is expected")
    return decode(signed.body, kind)


class ParsedReceipt:
    """A receipt with its decoded parts. Each property is computed when it is first used."""

    def __init__(self, receipt: Receipt) -> None:
        self.receipt = receipt

    @cached_property
    def network(self) -> Digest:
        """The network id, which is the digest of the genesis in the receipt."""
        return value_digest(self.receipt.genesis)

    @cached_property
    def history(self) -> ValidatorHistory:
        """The validator sets that may sign checkpoints. Raises PeerError for an invalid handover between two sets."""
        return ValidatorHistory(self.receipt.genesis, self.receipt.handovers)

    @cached_property
    def ledger(self) -> frozenset[NodeId]:
        """The ids of the sequencer or the first validators, who sign the ledger according to the network's genesis."""
        return frozenset(node_id(bundle) for bundle in self.receipt.genesis.ledger)

    @cached_property
    def signed(self) -> tuple[Signed, ...]:
        """Every signed statement in the receipt."""
        return list_signed_parts(self.receipt)

    @cached_property
    def job(self) -> Job:
        """The job that the receipt is about, decoded but not verified."""
        return body_of(self.receipt.job, Job)

    @cached_property
    def job_id(self) -> JobId:
        """The id of the receipt's job, which is the digest of its encoding."""
        return JobId(body_digest("job", self.receipt.job.body))

    @cached_property
    def agreement(self) -> Agreement:
        """The terms on which the receipt's job was bought, decoded but not verified."""
        return body_of(self.receipt.agreement, Agreement)

    @cached_property
    def agreement_id(self) -> Digest:
        """The id of the receipt's agreement, which is the digest of its encoding."""
        return body_digest("agreement", self.receipt.agreement.body)

    @cached_property
    def offers(self) -> dict[NodeId, Offer]:
        """The offers by provider, in the order of the receipt."""
        offers = [body_of(signed, Offer) for signed in self.receipt.offers]
        return {offer.provider: offer for offer in offers}

    @cached_property
    def opened(self) -> Funding:
        """The ledger event that funded the job: the opening of its escrow, or of its channel."""
        event = self.receipt.escrow.event
        return decode(event, ChannelOpened) if self.agreement.channel else decode(event, EscrowOpened)

    @property
    def panel(self) -> PanelMembers | None:
        """The members that the ledger itself drew for a contract call or a jury, or None for other jobs."""
        return self.opened.panel if isinstance(self.opened, EscrowOpened) else None

    @property
    def beacon(self) -> bytes:
        """The ledger's random seed for drawing the job's providers. It is empty if a payment channel pays."""
        return self.opened.beacon if isinstance(self.opened, EscrowOpened) else b""

    @cached_property
    def voucher(self) -> Voucher | None:
        """The signed payment for the job on a payment channel, or None if the receipt has none."""
        return body_of(self.receipt.voucher, Voucher) if self.receipt.voucher else None

    @cached_property
    def check(self) -> CheckTerms | msgspec.UnsetType:
        """The pool and the second draw of a job with the proof `confirm`."""
        if not uses_check(self.agreement.proof):
            return msgspec.UNSET
        proven = self.receipt.confirmers
        return CheckTerms.of(
            self.job.core, self.receipt.roster, decode(proven.event, ConfirmersDrawn) if proven else None
        )

    @cached_property
    def terms(self) -> JudgedTerms:
        """The agreement with its drawn providers and their prices, from which the ledger computes verdict and payments.

        Raises StepFailed if the offer of a drawn provider is missing.
        """
        prices = {provider: prices_for(self.job.core, offer) for provider, offer in self.offers.items()}
        try:
            return build_terms(
                self.agreement,
                self.agreement_id,
                self.check or self.receipt.roster,
                prices,
                self.beacon,
                meter_of(self.job),
            )
        except KeyError as missing:
            raise StepFailed(f"the offer of drawn member {short(missing.args[0])} is not in the receipt") from None

    @cached_property
    def operators(self) -> dict[NodeId, str]:
        """The name of the operator of each provider that was drawn for the job, in the order of the draw."""
        names = {entry.provider: entry.operator for entry in self.receipt.roster.entries}
        return {member: names[member] for member in self.terms.members}

    @cached_property
    def assignments(self) -> tuple[tuple[Assignment, ...], ...]:
        """For each round of the job, the messages by which the requester's node assigned it to providers."""
        return tuple(
            tuple(body_of(signed, Assignment) for signed in record.assignments) for record in self.receipt.rounds
        )

    @cached_property
    def closes(self) -> tuple[RoundClose | None, ...]:
        """For each round of the job, the list of who committed to a result, or None if it was not closed."""
        return tuple(body_of(record.close, RoundClose) if record.close else None for record in self.receipt.rounds)

    @property
    def asked(self) -> tuple[NodeId, ...]:
        """The ids of the providers that were assigned the job, over all rounds and in order."""
        return tuple(item.member for members in self.assignments for item in members)

    @cached_property
    def ballots(self) -> Ballots:
        """The votes of all rounds, read by the ledger's rules. Raises the ledger's `Refusal` if they break one."""
        evidence = tuple(signed for record in self.receipt.rounds for signed in list_round_evidence(record))
        openings = tuple(opening for record in self.receipt.rounds for opening in record.openings)
        # The callback skips the signatures, because step 3 has verified them all.
        return gather_ballots(self.terms, (*evidence, *self.receipt.deliveries), openings, lambda signed: None)

    @cached_property
    def ruling(self) -> Judgement:
        """The job's verdict and each provider's pay, recomputed from the revealed results by the ledger's rules."""
        return judge_ballots(self.terms, self.ballots)

    @cached_property
    def settlement(self) -> Settlement | None:
        """The ledger's settlement, or None if the receipt has none."""
        proven = self.receipt.settlement
        return decode(proven.event, Settlement) if proven else None

    @cached_property
    def measured(self) -> tuple[Measured, ...]:
        """The verified content of each enclave report. Raises EvidenceRefused."""
        return tuple(verified(self.job.core, self.agreement_id, one.member, one) for one in self.receipt.evidence)

    def verify(self, signed: Signed) -> None:
        """Verify the signature of a statement with the batch signatures and keys of this receipt. Raises PeerError."""
        stamp = self._stamps.get(signed.stamp)
        if stamp is None:
            raise BadSignature("the batch signature (stamp) of a statement is missing", field="stamp")
        self._verifier.check_signed(signed, stamp)

    @cached_property
    def _stamps(self) -> dict[Digest, Stamp]:
        """The receipt's batch signatures, each of which covers several statements, by digest."""
        return {value_digest(stamp): stamp for stamp in self.receipt.stamps}

    @cached_property
    def keys(self) -> dict[NodeId, KeyBundle]:
        """The key bundle of each signer. Every signature of the receipt is checked with these."""
        return map_keys_to_accounts(self.receipt.bundles, self.receipt.replaced)

    @cached_property
    def _verifier(self) -> Verifier:
        """The object that verifies signatures with the receipt's public keys, for its network."""
        return Verifier(self.keys, self.network)


def map_keys_to_accounts(bundles: Iterable[KeyBundle], replaced: Proven | None) -> dict[NodeId, KeyBundle]:
    """Return the bundles of public keys in a receipt by the id of their account.

    The id is the digest of the bundle, unless the key replacement in `replaced` assigns the bundle to another account.
    """
    event = decode(replaced.event, KeysReplaced) if replaced else None
    return {event.account if event and event.bundle == bundle else node_id(bundle): bundle for bundle in bundles}


def list_signed_parts(receipt: Receipt) -> tuple[Signed, ...]:
    """Return every signed statement of the receipt.

    Add new fields here: a statement that is not in this list is never verified.
    """
    of_rounds = (signed for record in receipt.rounds for signed in (*list_round_evidence(record), *record.acks))
    settled = receipt.settlement.checkpoints if receipt.settlement else ()
    replaced = receipt.replaced.checkpoints if receipt.replaced else ()
    drawn = receipt.confirmers.checkpoints if receipt.confirmers else ()
    once = (receipt.job, receipt.agreement, *receipt.escrow.checkpoints, *receipt.deliveries, *settled, *replaced)
    return (*once, *drawn, *receipt.offers, *of_rounds, *filter(None, (receipt.voucher,)))


def list_round_evidence(record: RoundRecord) -> tuple[Signed, ...]:
    """Return the signed statements of a job's round that the ledger judges, such as its commitments."""
    ends = tuple(signed for signed in (record.close, record.abort) if signed)
    return (*record.assignments, *record.commits, *ends)
