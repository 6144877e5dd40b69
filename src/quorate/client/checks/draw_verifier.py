"""Verifies who was drawn, before the client wraps the input key for anyone (protocol messages 3 and 4).

The requester's node must not read the input, so it must not decide who reads it either. The client makes these checks
in order. If one fails, the draw is refused and no key is wrapped:

1. The agreement is for this job, has the job's terms, and is signed by the node that the job names.
2. The agreement's escrow is open, as proven by a ledger event under a checkpoint that this network's ledger signed.
   Neither the requester nor its node holds a signing key of that ledger.
3. The agreement commits to the roster (the list of candidates), and both respect the job's tier and operator choice.
4. The client computes the draw order from the agreement and the beacon. The roster must be large enough for the agreed
   rounds and reserves.
5. Each member's offer is the one in the roster, is signed by that member, has the agreed engine, had not expired when
   the escrow opened, and meets the requester's demands.

If a payment channel pays, there is no draw: the only member is the provider to which the user opened the channel. That
provider's operator is unverified, so a job that requires or excludes operators is refused.

The draws in one response share rosters, offers, keys and signatures. `DrawEvidence` caches the checked offers for that
response only.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import lru_cache
from threading import Lock
from typing import NamedTuple

from quorate.cohort.selection import agreed_order, draw_seed, list_members, reserves_for, rounds_allowed
from quorate.crypto.batch import draw_salts, sign_bodies
from quorate.crypto.checkpoints import ValidatorHistory, trust_of
from quorate.crypto.digests import body_digest, value_digest
from quorate.crypto.signing import Identity, node_id
from quorate.errors import BadCommitment, BadSignature, PolicyRefused
from quorate.execute.kinds import agreed_engine
from quorate.market.channel_dues import check_channel, needs_proven_operator
from quorate.market.offer_fit import broken_terms, compute_usable_until_ms, misfit
from quorate.messaging.batch_signatures import BatchSignatures
from quorate.messaging.evidence_verifier import Directory, EvidenceVerifier
from quorate.model.agreement import Agreement, EscrowOpened, Roster, RosterEntry
from quorate.model.demands import OWN_SEQUENCER, Demands
from quorate.model.enclave import MemberEvidence
from quorate.model.job import Job
from quorate.model.network import Genesis
from quorate.model.offer import Offer
from quorate.model.payments.channel import ChannelOpened, Funding
from quorate.model.payments.ticket import TicketSales, TicketsSold
from quorate.model.serialization.codec import decode
from quorate.model.signing.signature import Stamp
from quorate.model.signing.signed_statements import Signed
from quorate.model.submission import Draw, Draws
from quorate.model.units import Digest, JobId, NodeId
from quorate.verify.methods import method_of


class Drawn(NamedTuple):
    """A verified draw: the agreement's digest, and the offers of the members who may get the job's key, in draw order.
    `needed` is the number of members required for a result. `evidence` holds their enclave attestations, once verified.
    The `operators` are unverified if `is_by_channel` is set."""

    agreement: Digest
    offers: tuple[Offer, ...]
    operators: tuple[str, ...] = ()
    needed: int = 1
    evidence: tuple[MemberEvidence, ...] = ()
    is_by_channel: bool = False


class DrawEvidence(NamedTuple):
    """The rosters and signed offers of one response, by digest. `members` caches the offers that are verified."""

    rosters: dict[Digest, Roster]
    offers: dict[Digest, Signed]
    members: dict[RosterEntry, Offer]


class DrawVerifier:
    """Signs for the client and verifies others' signatures on one network. It is thread-safe, and caches verified
    stamps. A stamp is one signature over a batch of messages."""

    def __init__(self, identity: Identity, genesis: Genesis, draw: Callable[[int], bytes]) -> None:
        self.genesis = genesis
        self.network = value_digest(genesis)
        self.identity = identity
        accounts = [account.bundle for account in genesis.accounts]
        directory = Directory([*genesis.ledger, *accounts, identity.bundle])
        self._validators = ValidatorHistory(genesis)
        self._lock = Lock()
        self._draw = draw
        self._verifier = EvidenceVerifier(self.network, directory, BatchSignatures(_no_stamp))

    def sign_jobs(self, jobs: Sequence[tuple[JobId, bytes]]) -> tuple[list[Signed], Stamp]:
        """Sign all `jobs` with one stamp. Each job is a pair of its id, which is its digest, and its bytes."""
        return self.sign("job", [(Digest(job_id), body) for job_id, body in jobs])

    def sign(self, type_tag: str, bodies: Sequence[tuple[Digest, bytes]]) -> tuple[list[Signed], Stamp]:
        """Sign all `bodies` with one stamp. Each is a pair of its digest under `type_tag` and its bytes."""
        named = [(type_tag, key, body) for key, body in bodies]
        return sign_bodies(self.identity, self.network, named, draw_salts(self._draw, len(bodies)))

    def evidence(self, answer: Draws) -> DrawEvidence:
        """Index the evidence in `answer`. Verify only its changes of validators, and raise PeerError for a bad one."""
        with self._lock:
            for handover in answer.handovers[self._validators.newest.era :]:
                self._validators.add(handover)
            for bundle in answer.bundles:
                if node_id(bundle) not in self._verifier.directory:
                    self._verifier.directory.add(bundle)
            for stamp in answer.stamps:
                self._verifier.stamps.add(stamp)
        return DrawEvidence(
            {value_digest(roster): roster for roster in answer.rosters},
            {body_digest("offer", signed.body): signed for signed in answer.offers},
            {},
        )

    def sales(self, answer: TicketSales) -> list[TicketsSold]:
        """Return the ledger events that list the issuer's ticket keys. Raises PeerError if one is not proven."""
        self.evidence(Draws((), answer.handovers, (), (), (), answer.stamps))
        with self._lock:
            for bundle in self._validators.keys.values():
                self._verifier.directory.add(bundle)
            for proven in answer.events:
                self._verifier.check_proven(proven, self._validators)
        found = [decode(proven.event, TicketsSold) for proven in answer.events]
        if any(one.key.issuer != answer.issuer for one in found):
            raise BadCommitment(
                "the node listed a ticket key that belongs to another node; such keys sign tickets for anonymous "
                "payment",
                field="tickets",
                fix="report this to the operator of your node, which is faulty or dishonest",
            )
        return found

    def check(self, draw: Draw, evidence: DrawEvidence, job: Job, job_id: JobId) -> Drawn:
        """Verify `draw` and return its members. If this raises PeerError or PolicyRefused, do not wrap the key."""
        with self._lock:
            terms = self._check_terms(draw, job, job_id)
            agreement = body_digest("agreement", draw.agreement.body)
            opened = self._check_funding(draw, terms, agreement, job.core.demands)
            jury = opened.panel if job.core.disputes and isinstance(opened, EscrowOpened) else None
            if job.core.disputes and jury is None:
                raise BadCommitment(
                    "the ledger has not drawn the jury that the node reported for this dispute, so the node is faulty "
                    "or dishonest",
                    field="roster",
                )
            roster = jury.roster if jury else evidence.rosters.get(Digest(terms.roster))
            if roster is None:
                raise BadCommitment(
                    "the node sent a roster that is not the one that the agreement commits to, so its list of "
                    "candidate providers for this job cannot be trusted",
                    field="roster",
                )
            if found := broken_terms(job, terms, roster):
                raise PolicyRefused(
                    found.sentence,
                    field=found.field,
                    fix="report to the operator of your node that it broke the job's terms",
                )
            if isinstance(opened, ChannelOpened):
                check_channel(job, terms, roster, opened)
                if needs_proven_operator(job.core):
                    message, fix = (
                        "the job needs proof of who operates its provider, which a payment channel does not give",
                        "tell your node's operator that it must pay this job through an escrow",
                    )
                    raise PolicyRefused(message, field="operators", fix=fix)
            members = _members(roster, terms, agreement, opened)
            offers = tuple(self._check_offer(entry, evidence, (terms, opened, job)) for entry in members)
            operators = tuple(entry.operator for entry in members)
            return Drawn(agreement, offers, operators, method_of(terms.proof).least, (), bool(terms.channel))

    def _check_terms(self, draw: Draw, job: Job, job_id: JobId) -> Agreement:
        signed, core = draw.agreement, job.core
        if signed.noun != "agreement" or signed.signer != core.node:
            raise BadSignature(
                "your node sent an invalid agreement (the terms under which providers run the job): the agreement is "
                "not signed by the node that the job specifies",
                field="agreement",
            )
        self._verifier.verify(signed)
        terms = decode(signed.body, Agreement)
        named = (terms.network, terms.job, terms.requester, terms.node)
        if draw.job != job_id or named != (core.network, job_id, core.requester, core.node):
            raise BadCommitment(
                "your node sent the wrong agreement (the terms under which providers run the job): the agreement is "
                "for another job",
                field="agreement",
            )
        if terms.proof != method_of(core.proof).agreed(self.genesis) or terms.timeouts != core.timeouts:
            raise BadCommitment(
                "your node changed what you ordered: the agreement's terms differ from those of the job",
                field="agreement",
            )
        return terms

    def _check_funding(self, draw: Draw, terms: Agreement, agreement: Digest, demands: Demands) -> Funding:
        trust = trust_of(self.genesis)
        if terms.ledger_trust != trust:
            raise BadSignature(
                "your node sent invalid terms for the job: the agreement trusts a different ledger than its network "
                "does",
                field="ledger_trust",
            )
        if {terms.requester, terms.node} & set(trust.signers) and OWN_SEQUENCER not in demands.allow:
            raise PolicyRefused(
                "the requester or its node also orders the ledger, so it could influence the draw",
                field="ledger_trust",
                fix=f"use an independent sequencer, or allow {OWN_SEQUENCER} by name",
            )
        self._verifier.check_proven(draw.escrow, self._validators)
        if terms.channel:
            return decode(draw.escrow.event, ChannelOpened)
        opened = decode(draw.escrow.event, EscrowOpened)
        if (opened.network, opened.agreement, opened.job) != (self.network, agreement, terms.job):
            raise BadCommitment(
                "your node sent the wrong proof of the credits locked for this job: the escrow belongs to another "
                "agreement",
                field="escrow",
            )
        return opened

    def _check_offer(
        self, entry: RosterEntry, evidence: DrawEvidence, context: tuple[Agreement, Funding, Job]
    ) -> Offer:
        offer = evidence.members.get(entry)
        if offer is None:
            offer = evidence.members[entry] = self._verify_offer(entry, evidence.offers)
        terms, opened, job = context
        engine = agreed_engine(job.core.program.kind, offer.engine_for(job.core.program))
        if engine != terms.engine or compute_usable_until_ms(offer, terms) < opened.time_ms:
            name = entry.provider.hex()[:8]
            raise BadCommitment(
                f"your node chose an unsuitable provider: the offer of member {name} had expired, or is for another "
                "engine than the agreement",
                field="offer",
            )
        self._refuse_by_demands(offer, job)
        return offer

    def _verify_offer(self, entry: RosterEntry, offers: dict[Digest, Signed]) -> Offer:
        """Return the offer of a roster entry, after checking that its member signed it. No job terms are checked."""
        signed, name = offers.get(Digest(entry.offer)), entry.provider.hex()[:8]
        if signed is None or signed.noun != "offer" or signed.signer != entry.provider:
            raise BadSignature(
                f"the node sent no offer signed by member {name}, so that provider's terms for this job cannot be "
                "checked",
                field="offer",
            )
        self._verifier.verify(signed)
        offer = offer_of(signed.body)
        if (offer.network, offer.provider) != (self.network, entry.provider):
            raise BadCommitment(
                f"your node sent inconsistent data: the offer of member {name} does not match the roster, the list of "
                "candidate providers for this job",
                field="offer",
            )
        return offer

    def _refuse_by_demands(self, offer: Offer, job: Job) -> None:
        """Check the requester's demands again, because the client does not trust the node to have done so."""
        demands, name = job.core.demands, offer.provider.hex()[:8]
        if found := misfit(job.core, offer):
            fix = "tell your node's operator that it chose a provider that the job excludes"
            raise PolicyRefused(f"member {name} {found.sentence}", field=found.field, fix=fix)
        bundle = self._verifier.directory[offer.provider]
        if bundle.suite not in self.genesis.suites:
            raise PolicyRefused(
                f"member {name} signs with {bundle.suite}, which is not an allowed signature suite",
                field="suite",
                limit=", ".join(self.genesis.suites),
            )
        if demands.require_post_quantum and not bundle.suite.post_quantum:
            raise PolicyRefused(
                f"member {name} signs with {bundle.suite}, which is not an allowed signature suite",
                field="suite",
                limit="post-quantum suites",
            )


def _members(roster: Roster, terms: Agreement, agreement: Digest, opened: Funding) -> tuple[RosterEntry, ...]:
    """Return the roster entries of the members who get the key. Refuse more rounds or reserves (substitutes for
    members) than the roster allows, because more providers could then read the input."""
    size = method_of(terms.proof).places
    providers = [entry.provider for entry in roster.entries]
    if providers != sorted(set(providers)):
        raise BadCommitment(
            "your node sent an invalid list of candidate providers for this job: the roster is not sorted, or lists a "
            "provider twice",
            field="roster",
        )
    if terms.rounds > rounds_allowed(roster, size) or terms.reserves > reserves_for(roster, size, terms.rounds):
        raise BadCommitment(
            f"the agreement has {terms.rounds} rounds and {terms.reserves} reserves, which is more than its roster "
            "allows: your node listed too few candidate providers for this job",
            field="rounds",
            limit="what the roster allows",
        )
    beacon = opened.beacon if isinstance(opened, EscrowOpened) else b""
    order = agreed_order(roster, terms, draw_seed(agreement, beacon))
    entries = {entry.provider: entry for entry in order}
    return tuple(entries[NodeId(member)] for member in list_members(order, terms))


@lru_cache(maxsize=1024)
def offer_of(body: bytes) -> Offer:
    return decode(body, Offer)


def _no_stamp(key: Digest) -> Stamp | None:
    """Return None: stamps are never looked up elsewhere, because a response must include all that it uses."""
    return None
