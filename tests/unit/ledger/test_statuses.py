"""Every status of the ledger, provoked; and of two faults in one transaction the one listed first decides."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, field
from itertools import combinations
from typing import Any

import msgspec
import pytest
from tests.support.ledger.ledger_auctions import Auction
from tests.support.ledger.ledger_calls import Calls
from tests.support.ledger.ledger_channels import Pipe, opened
from tests.support.ledger.ledger_juries import CAPABLE, accusation, case_of, decided, jury_of, settled
from tests.support.ledger.ledger_members import admission, appointment, approval, governed, proposal, removal, take
from tests.support.ledger.ledger_notes import Pool
from tests.support.ledger.ledger_proofs import ProvedDeal
from tests.support.ledger.ledger_services import Hosted, hosts, opening
from tests.support.ledger.ledger_tickets import Booth
from tests.support.ledger.ledger_world import BOND, LIMITS, START_MS, Claim, Deal, Notes, World, seeded
from tests.support.values import made
from tests.support.verification.proved_jobs import too_long
from tests.unit.ledger.test_use_reports import A_MINUTE, reported

from quorate.crypto.digests import digest, value_digest
from quorate.crypto.signing import Identity
from quorate.errors import BadSignature
from quorate.ledger.accounts import OFFER_TERM_MS_MAX, OFFERS_MAX
from quorate.ledger.apply import apply
from quorate.ledger.blocks import build_next_context
from quorate.ledger.genesis import genesis_state
from quorate.ledger.penalties.jury import PRIVATE
from quorate.ledger.rate_limits import REGISTRATIONS, consume_quota
from quorate.ledger.state import Surety, with_account, with_escrow, withdraw_offers
from quorate.ledger.status_codes import NOT_YET, PRECEDENCE, Status
from quorate.model.agreement import LedgerTrust
from quorate.model.assignment import Assignment
from quorate.model.claim import RoundAbort
from quorate.model.demands import Proof
from quorate.model.history.anchor import LOGS_MAX, Anchor
from quorate.model.network import TERM_MS_MAX
from quorate.model.network_membership import UNINVITED
from quorate.model.networks.upgrade import Upgrade
from quorate.model.payments.channel import CHANNELS_MAX
from quorate.model.protocols import NEWEST
from quorate.model.runs.run_use import ReportUse, RunUse
from quorate.model.serialization.codec import Value, decode
from quorate.model.services.service import SERVICES_MAX
from quorate.model.signing.identity import KeyBundle, Suite
from quorate.model.signing.signed_statements import Signed
from quorate.model.transaction import (
    CloseForced,
    DepositStake,
    Equivocation,
    Expire,
    PostOffer,
    Register,
    TransferCredits,
    WithdrawOffer,
)
from quorate.model.units import Digest
from quorate.model.validators import SeatKeys, TakeSeat

Case = Callable[[], tuple[World, Identity, Value]]
CASES: dict[Status, list[Case]] = {}
NONCE = b"\x09" * 32


def case(status: Status) -> Callable[[Case], Case]:
    def add(function: Case) -> Case:
        CASES.setdefault(status, []).append(function)
        return function

    return add


def refuse(signed: Signed) -> None:
    raise BadSignature("in this test nothing verifies", field="signature")


@dataclass
class Order:
    """An OpenEscrow in the making: faults are planted by changing it."""

    world: World = field(default_factory=World)
    job: dict[str, Any] = field(default_factory=dict)
    terms: dict[str, Any] = field(default_factory=dict)
    offers: dict[int, dict[str, Any]] = field(default_factory=dict)
    entry: dict[str, Any] = field(default_factory=dict)
    reverse: bool = False
    given: bool = True
    taken: bool = False
    opened: bool = False
    poor: bool = False
    malformed: bool = False
    poster: Identity | None = None
    wait_ms: int = 0
    unverified: bool = False

    def build(self) -> tuple[World, Identity, Value]:
        world = self.world
        for place, who in enumerate(world.providers):
            world.stand(who, **self.offers.get(place, {}))
        self.job.setdefault("expires_ms", world.now + 10**9)
        job = world.job(**self.job)
        roster = world.roster()
        entries = list(roster.entries)
        entries[0] = msgspec.structs.replace(entries[0], **self.entry)
        roster = msgspec.structs.replace(roster, entries=tuple(reversed(entries) if self.reverse else entries))
        terms = {"rounds": 1, **self.terms}
        agreement = world.agreement(job, roster, **terms)
        if self.taken or self.opened:
            first = msgspec.structs.replace(agreement, rounds=1, reserves=1) if self.taken else agreement
            assert world.status(world.node, world.order(job, first, roster)) == "ok"
        if self.poor:
            drain = transfer(world, world.node, world.balance(world.requester))
            assert world.status(world.requester, drain) == "ok"
        value = world.order(job, agreement, roster if self.given else None)
        if self.malformed:
            value = msgspec.structs.replace(value, job=msgspec.structs.replace(value.job, body=value.job.body + b"\0"))
        world.wait(self.wait_ms)
        return world, self.poster or world.node, value


def plant(order: Order, status: Status) -> None:
    """One fault of an order to open an escrow."""
    world = order.world
    if status is Status.MALFORMED:
        order.malformed = True
    elif status is Status.OTHER_NETWORK:
        order.terms["network"] = b"\x08" * 32
    elif status is Status.NOT_AUTHORISED:
        order.poster = world.providers[0]
    elif status is Status.JOB_MISMATCH:
        order.terms["job"] = b"\x08" * 32
    elif status is Status.REQUESTER_UNREGISTERED:
        order.job["requester"] = world.stranger.node_id
    elif status is Status.JOB_TAKEN:
        order.taken = True
    elif status is Status.JOB_EXPIRED:
        order.job["expires_ms"] = START_MS
    elif status is Status.AGREEMENT_EXPIRED:
        order.terms["settle_by_ms"] = START_MS
    elif status is Status.LEDGER_TRUST_REFUSED:
        order.terms["ledger_trust"] = LedgerTrust(kind="sequencer", signers=(world.requester.node_id,))
    elif status is Status.ABOVE_CAP:
        order.job["limits"] = msgspec.structs.replace(LIMITS, fuel=LIMITS.fuel + 1)
    elif status is Status.TERMS_MISMATCH:
        order.terms["bond_micro"] = BOND + 1
    elif status is Status.ROSTER_UNKNOWN:
        order.given = False
    elif status is Status.ROSTER_MISMATCH:
        order.terms["roster"] = b"\x08" * 32
    elif status is Status.ROSTER_UNSORTED:
        order.reverse = True
    elif status is Status.OFFER_NOT_STANDING:
        order.entry["offer"] = b"\x08" * 32
    elif status is Status.OFFER_EXPIRED:
        order.offers[1] = {"expires_ms": START_MS + 5}
        order.wait_ms = 5
    elif status is Status.OPERATOR_MISMATCH:
        order.entry["operator"] = "somebody else"
    elif status is Status.DEMANDS_UNMET:
        order.terms["results"] = 2
    elif status is Status.ENGINE_MISMATCH:
        order.terms["engine"] = "engine 2"
    elif status is Status.OFFER_TOO_SMALL:
        order.offers[2] = {"fuel_max": LIMITS.fuel - 1}
    elif status is Status.PRICE_BELOW_OFFER:
        order.terms["price_max_micro"] = 199
    elif status is Status.COHORT_TOO_LARGE:
        order.job["proof"] = Proof(method="quorum", replicas=7, threshold=0, one_in=1)
    elif status is Status.ROUNDS_OUT_OF_RANGE:
        order.terms["rounds"] = 3
    elif status is Status.TERM_TOO_SHORT:
        order.terms["settle_by_ms"] = START_MS + 100
    elif status is Status.TERM_TOO_LONG:
        order.terms["settle_by_ms"] = START_MS + TERM_MS_MAX + 100
    elif status is Status.BAD_SIGNATURE:
        order.unverified = True
    elif status is Status.BUDGET_TOO_LOW:
        order.job["budget_micro"] = 1
    elif status is Status.BALANCE_TOO_LOW:
        order.poor = True


ORDER_FAULTS = [
    Status.MALFORMED,
    Status.OTHER_NETWORK,
    Status.NOT_AUTHORISED,
    Status.JOB_MISMATCH,
    Status.REQUESTER_UNREGISTERED,
    Status.JOB_TAKEN,
    Status.JOB_EXPIRED,
    Status.AGREEMENT_EXPIRED,
    Status.LEDGER_TRUST_REFUSED,
    Status.ABOVE_CAP,
    Status.TERMS_MISMATCH,
    Status.ROSTER_UNKNOWN,
    Status.ROSTER_MISMATCH,
    Status.ROSTER_UNSORTED,
    Status.OFFER_NOT_STANDING,
    Status.OFFER_EXPIRED,
    Status.OPERATOR_MISMATCH,
    Status.DEMANDS_UNMET,
    Status.ENGINE_MISMATCH,
    Status.OFFER_TOO_SMALL,
    Status.PRICE_BELOW_OFFER,
    Status.COHORT_TOO_LARGE,
    Status.ROUNDS_OUT_OF_RANGE,
    Status.TERM_TOO_SHORT,
    Status.TERM_TOO_LONG,
    Status.BAD_SIGNATURE,
    Status.BUDGET_TOO_LOW,
    Status.BALANCE_TOO_LOW,
]
TERMS = {Status.AGREEMENT_EXPIRED, Status.TERM_TOO_SHORT, Status.TERM_TOO_LONG}
EXCLUDE_EACH_OTHER = {
    *(frozenset(pair) for pair in combinations(TERMS, 2)),
    # A job that is open was sound once: faults of the job or of what its escrow needs cannot be planted beside it.
    *(
        frozenset({Status.JOB_TAKEN, status})
        for status in ORDER_FAULTS
        if PRECEDENCE[status] > PRECEDENCE[Status.JOB_TAKEN] or status in (Status.MALFORMED, Status.OTHER_NETWORK)
    ),
    frozenset({Status.JOB_TAKEN, Status.JOB_MISMATCH}),
    frozenset({Status.JOB_TAKEN, Status.REQUESTER_UNREGISTERED}),
    # Another operator in the entry, or more members than operators, changes what the other fault is about.
    frozenset({Status.COHORT_TOO_LARGE, Status.ROUNDS_OUT_OF_RANGE}),
}


def answer_of(order: Order) -> Status:
    world, poster, value = order.build()
    reply = world.post(poster, value, verify=refuse if order.unverified else None)
    return Status(reply.answer.status)


def test_a_sound_order_is_accepted() -> None:
    assert answer_of(Order()) is Status.OK


@pytest.mark.slow
@pytest.mark.parametrize("status", ORDER_FAULTS, ids=str)
def test_each_fault_of_an_order_has_its_status(status: Status) -> None:
    order = Order()
    plant(order, status)
    assert answer_of(order) is status


@pytest.mark.parametrize(
    ("first", "second"),
    [pair for pair in combinations(ORDER_FAULTS, 2) if frozenset(pair) not in EXCLUDE_EACH_OTHER],
    ids=lambda status: str(status),
)
@pytest.mark.slow
def test_the_first_of_two_faults_of_an_order_decides(first: Status, second: Status) -> None:
    order = Order()
    plant(order, first)
    plant(order, second)
    assert PRECEDENCE[first] < PRECEDENCE[second]
    assert answer_of(order) is first


# Settle: faults are statements added to sound evidence, so that any two can stand together.


def _settled_world() -> tuple[World, Deal, list[Claim]]:
    world = World(providers=6)
    deal = world.open(k=2, terms={"rounds": 2})
    return world, deal, [deal.claim(member) for member in deal.cohort()]


def _undrawn(deal: Deal) -> Any:
    return next(who.node_id for who in deal.world.providers if who.node_id not in deal.members)


def evidence_fault(status: Status, deal: Deal, claims: list[Claim]) -> tuple[list[Signed], list[Any]]:
    """Statements and openings that carry one fault."""
    member = claims[0].member
    extra: dict[Status, Callable[[], tuple[list[Signed], list[Any]]]] = {
        Status.MALFORMED: lambda: ([msgspec.structs.replace(claims[0].commit, noun="brief")], []),
        Status.WRONG_AGREEMENT: lambda: ([deal.sign(deal.node, _elsewhere(deal))], []),
        Status.ROUND_OUT_OF_RANGE: lambda: ([deal.abort(3)], []),
        Status.WRONG_SIGNER: lambda: ([_signed_by(deal, deal.world.requester)], []),
        Status.NOT_DRAWN: lambda: ([deal.claim(_undrawn(deal)).commit], []),
        Status.FORMER_MEMBER: lambda: ([deal.claim(member, 2).commit], []),
        Status.CLOSE_MALFORMED: lambda: ([deal.close([deal.claim(deal.cohort(2)[0], 2)], 2)], []),
        Status.CLOSE_CONFLICT: lambda: ([deal.close(claims, salt=b"\x06" * 32)], []),
        Status.ASSIGNMENT_MISMATCH: lambda: (_other_assignment(deal), []),
        Status.COMMIT_MISMATCH: lambda: ([deal.claim(member, tag="other").commit], []),
        Status.OPENING_UNLISTED: lambda: ([], [deal.claim(deal.cohort(2)[0]).opening]),
        Status.OPENING_MISMATCH: lambda: ([], [_copied(claims)]),
        Status.BAD_SIGNATURE: lambda: ([msgspec.structs.replace(deal.abort(2), stamp=b"\x06" * 32)], []),
    }
    return extra[status]()


def _elsewhere(deal: Deal) -> Value:
    return RoundAbort(network=deal.world.network, agreement=digest("another"), round=1, reason="")


def _signed_by(deal: Deal, who: Identity) -> Signed:
    return deal.sign(who, RoundAbort(network=deal.world.network, agreement=deal.id, round=2, reason=""))


def _other_assignment(deal: Deal) -> list[Signed]:
    """A commitment in the second round to an assignment other than the one that is shown."""
    claim = deal.claim(deal.cohort(2)[1], 2)
    wrapped = msgspec.structs.replace(decode(claim.assignment.body, Assignment), wrap=b"another wrap")
    return [claim.commit, deal.sign(deal.node, wrapped)]


def _copied(claims: list[Claim]) -> Any:
    """The first member's vote in the second one's name."""
    return msgspec.structs.replace(claims[0].opening, member=claims[1].member, assignment=claims[1].opening.assignment)


EVIDENCE_FAULTS = [
    Status.MALFORMED,
    Status.WRONG_AGREEMENT,
    Status.ROUND_OUT_OF_RANGE,
    Status.WRONG_SIGNER,
    Status.NOT_DRAWN,
    Status.FORMER_MEMBER,
    Status.CLOSE_MALFORMED,
    Status.CLOSE_CONFLICT,
    Status.ASSIGNMENT_MISMATCH,
    Status.COMMIT_MISMATCH,
    Status.OPENING_UNLISTED,
    Status.OPENING_MISMATCH,
    Status.BAD_SIGNATURE,
]


def settle_with(faults: tuple[Status, ...]) -> Status:
    world, deal, claims = _settled_world()
    value = deal.settle(claims)
    for status in faults:
        statements, openings = evidence_fault(status, deal, claims)
        value = msgspec.structs.replace(
            value, evidence=(*statements, *value.evidence), openings=(*value.openings, *openings)
        )
    return Status(world.status(world.node, value))


@pytest.mark.parametrize("status", EVIDENCE_FAULTS, ids=str)
def test_each_fault_of_evidence_has_its_status(status: Status) -> None:
    assert settle_with((status,)) is status


@pytest.mark.parametrize(("first", "second"), list(combinations(EVIDENCE_FAULTS, 2)), ids=lambda status: str(status))
@pytest.mark.slow
def test_the_first_of_two_faults_of_evidence_decides(first: Status, second: Status) -> None:
    assert PRECEDENCE[first] < PRECEDENCE[second]
    assert settle_with((second, first)) is first


# Everything else, one by one.


@case(Status.OK)
def _fine() -> tuple[World, Identity, Value]:
    world = World()
    return (
        world,
        world.stranger,
        made(Register, network=world.network, bundle=world.stranger.bundle, role="node"),
    )


def _of_channel(status: Status, draw: Callable[[Pipe], Value]) -> None:
    @case(status)
    def _drawn() -> tuple[World, Identity, Value]:
        pipe = opened(World())
        assert pipe.world.status(pipe.payee, pipe.draw(10)) == "ok"
        return pipe.world, pipe.world.providers[1], draw(pipe)


_of_channel(Status.UNKNOWN_CHANNEL, lambda pipe: msgspec.structs.replace(pipe.draw(20), channel=digest("none")))
_of_channel(Status.VOUCHER_OLD, lambda pipe: pipe.draw(10))
_of_channel(Status.VOUCHER_FOREIGN, lambda pipe: pipe.draw(pipe.voucher(20, channel=digest("other"))))
_of_channel(Status.VOUCHER_TOO_HIGH, lambda pipe: pipe.draw(pipe.amount + 1))
_of_channel(Status.WRONG_SIGNER, lambda pipe: pipe.draw(pipe.voucher(20, pipe.payee)))
_of_channel(Status.NOT_AUTHORISED, lambda pipe: pipe.draw(20, "close"))


@case(Status.TOO_MANY_LOGS)
def _one_log_more() -> tuple[World, Identity, Value]:
    world = World()
    anchors = [Anchor(world.network, digest("log", bytes([at])), 1, digest("root"), ()) for at in range(LOGS_MAX + 1)]
    assert {world.status(world.requester, anchor) for anchor in anchors[1:]} == {"ok"}
    return world, world.requester, anchors[0]


@case(Status.LOG_FORKED)
def _another_root() -> tuple[World, Identity, Value]:
    world = World()
    anchor = Anchor(world.network, digest("log"), 1, digest("root"), ())
    assert world.status(world.requester, anchor) == "ok"
    return world, world.requester, msgspec.structs.replace(anchor, root=digest("another root"))


@case(Status.TOO_MANY_CHANNELS)
def _one_channel_more() -> tuple[World, Identity, Value]:
    world = World(signatures=Notes)
    pipes = [opened(world) for _ in range(CHANNELS_MAX)]
    return world, world.requester, msgspec.structs.replace(pipes[0].order, nonce=NONCE)


@case(Status.OFFER_CHANGED)
def _answers_for_another_buyer() -> tuple[World, Identity, Value]:
    auction = Auction(requester=NONCE)
    return auction.world, auction.world.node, auction.order()


@case(Status.OFFER_USED)
def _answers_for_one_job() -> tuple[World, Identity, Value]:
    auction = Auction(jobs=1)
    assert auction.status(auction.order()) == "ok"
    return auction.world, auction.world.node, auction.order()


@case(Status.TICKET_KEY_TAKEN)
def _second_key() -> tuple[World, Identity, Value]:
    booth = Booth(World())
    return booth.world, booth.issuer, msgspec.structs.replace(booth.key, sealed_prime=b"another")


def _redeemed(sold: int, **changes: Any) -> tuple[World, Identity, Value]:
    booth = Booth(World())
    holder, ticket = booth.ticket("holder")
    for _ in range(sold):
        booth.sell(booth.world.requester)
        booth.world.post(holder, ticket)
    return booth.world, holder, msgspec.structs.replace(ticket, **changes)


@case(Status.TICKET_EXPIRED)
def _old_ticket() -> tuple[World, Identity, Value]:
    booth = Booth(World())
    return booth.world, booth.issuer, msgspec.structs.replace(booth.key, epoch=booth.key.epoch + 1)


case(Status.TICKET_KEY_UNKNOWN)(lambda: _redeemed(0, key=NONCE))
case(Status.TICKET_FORGED)(lambda: _redeemed(0, prefix=NONCE))
case(Status.TICKET_SPENT)(lambda: _redeemed(1, nonce=b"2" * 32))
case(Status.TICKET_FUND_EMPTY)(lambda: _redeemed(0))


def _result_noted(times: int, **changes: Any) -> tuple[World, Identity, Value]:
    pool = Pool()
    order = pool.order_for(settled(pool.world))
    for _ in range(times):
        pool.add(pool.world.requester, order)
    return pool.world, pool.world.requester, pool.order(**{"job": order.job} | changes)


def _note_spent(times: int, **changes: Any) -> tuple[World, Identity, Value]:
    pool = Pool(1)
    for _ in range(times):
        pool.world.post(pool.member, pool.spend(0))
    return pool.world, pool.member, msgspec.structs.replace(pool.spend(0), **changes)


case(Status.NO_RESULT)(lambda: _result_noted(0, job=b"another"))
case(Status.RESULT_NOTED)(lambda: _result_noted(1))
case(Status.NOTE_ROOT_UNKNOWN)(lambda: _note_spent(0, root=NONCE))
case(Status.NOTE_SPENT)(lambda: _note_spent(1, proof=b""))
case(Status.NOTE_FORGED)(lambda: _note_spent(0, proof=b""))


@case(Status.WRONG_NETWORK)
def _other_network() -> tuple[World, Identity, Value]:
    world = World()
    return world, world.stranger, made(Register, network=NONCE, bundle=world.stranger.bundle, role="node")  # type: ignore[arg-type]


@case(Status.SIGNER_UNREGISTERED)
def _nobody() -> tuple[World, Identity, Value]:
    world = World()
    return (
        world,
        world.stranger,
        DepositStake(network=world.network, amount_micro=0, expires_ms=world.now + 3_600_000, nonce=NONCE),
    )  # type: ignore[arg-type]


@case(Status.BUNDLE_MISMATCH)
def _other_bundle() -> tuple[World, Identity, Value]:
    world = World()
    return world, world.stranger, made(Register, network=world.network, bundle=world.node.bundle, role="cook")


@case(Status.SUITE_REFUSED)
def _other_suite() -> tuple[World, Identity, Value]:
    world = World()
    hybrid = Identity.generate(Suite.ED25519_ML_DSA_65, lambda size: bytes(size))
    return world, hybrid, made(Register, network=world.network, bundle=hybrid.bundle, role="cook")


@case(Status.WEAK_KEY)
def _small_order() -> tuple[World, Identity, Value]:
    world = World()
    weak = KeyBundle(suite=Suite.ED25519, created_ms=0, ed25519=(1).to_bytes(32, "little"), ml_dsa=b"")
    value = made(Register, network=world.network, bundle=weak, role="cook")
    signer = seeded("weak")
    signer.node_id = value_digest(weak)  # type: ignore[assignment]
    return world, signer, value


@case(Status.ROLE_UNKNOWN)
def _cook() -> tuple[World, Identity, Value]:
    world = World()
    return world, world.node, made(Register, network=world.network, bundle=world.node.bundle, role="cook")


@case(Status.ALREADY_REGISTERED)
def _again() -> tuple[World, Identity, Value]:
    world = World()
    return world, world.node, made(Register, network=world.network, bundle=world.node.bundle, role="node")


@case(Status.KEY_SHARED)
def _shared() -> tuple[World, Identity, Value]:
    """A hybrid identity around the Ed25519 key of a registered account."""
    world = World()
    world.genesis = msgspec.structs.replace(world.genesis, suites=(Suite.ED25519, Suite.ED25519_ML_DSA_65))
    world.state = genesis_state(world.genesis)
    hybrid = Identity.generate(Suite.ED25519_ML_DSA_65, lambda size: bytes(size))
    bundle = msgspec.structs.replace(hybrid.bundle, ed25519=world.node.bundle.ed25519)
    hybrid.node_id = value_digest(bundle)  # type: ignore[assignment]
    return world, hybrid, made(Register, network=world.state.network, bundle=bundle, role="node")


def transfer(world: World, to: Identity, amount_micro: int) -> TransferCredits:
    return TransferCredits(
        network=world.network,
        to=to.node_id,
        amount_micro=amount_micro,  # type: ignore[arg-type]
        expires_ms=world.now + 3_600_000,  # type: ignore[arg-type]
        nonce=NONCE,
    )


@case(Status.AMOUNT_ZERO)
def _zero() -> tuple[World, Identity, Value]:
    world = World()
    return world, world.node, transfer(world, world.stranger, 0)


@case(Status.TO_ITSELF)
def _pays_itself() -> tuple[World, Identity, Value]:
    world = World()
    return world, world.node, transfer(world, world.node, 1)


@case(Status.ACCOUNT_UNKNOWN)
def _unknown_payee() -> tuple[World, Identity, Value]:
    world = World()
    return world, world.node, transfer(world, world.stranger, 1 << 60)


@case(Status.BALANCE_TOO_LOW)
def _too_much() -> tuple[World, Identity, Value]:
    world = World()
    value = DepositStake(
        network=world.network, amount_micro=world.balance(world.node) + 1, expires_ms=world.now + 3_600_000, nonce=NONCE
    )  # type: ignore[arg-type]
    return world, world.node, value


@case(Status.UNKNOWN_AGREEMENT)
def _no_agreement() -> tuple[World, Identity, Value]:
    world = World()
    return world, world.node, Expire(network=world.network, agreement=digest("none"))


@case(Status.ALREADY_SETTLED)
def _settled_twice() -> tuple[World, Identity, Value]:
    world, deal, claims = _settled_world()
    assert world.status(world.node, deal.settle(claims)) == "ok"
    return world, world.providers[0], deal.settle(claims)


@case(Status.NOT_AUTHORISED)
def _not_its_side() -> tuple[World, Identity, Value]:
    world = World(nodes=2)
    return world, world.extra[0], world.open().cancel()


@case(Status.ALREADY_OPEN)
def _open_already() -> tuple[World, Identity, Value]:
    order = Order(opened=True)
    world, poster, value = order.build()
    changed = msgspec.structs.replace(value, roster=None)  # other bytes, the same agreement
    return world, poster, changed


@case(Status.NO_WINDOW)
def _no_window() -> tuple[World, Identity, Value]:
    world, deal, _ = _settled_world()
    return world, world.providers[0], CloseForced(network=world.network, agreement=deal.id)


@case(Status.WINDOW_OPEN)
def _window_open() -> tuple[World, Identity, Value]:
    world, deal, claims = _settled_world()
    assert world.status(world.identities[claims[0].member], deal.force(claims[0])) == "ok"
    return world, world.node, deal.cancel()


@case(Status.TOO_EARLY)
def _too_early() -> tuple[World, Identity, Value]:
    world, deal, _ = _settled_world()
    return world, world.node, Expire(network=world.network, agreement=deal.id)


@case(Status.TOO_LATE)
def _too_late() -> tuple[World, Identity, Value]:
    world, deal, claims = _settled_world()
    assert world.status(world.identities[claims[0].member], deal.force(claims[0])) == "ok"
    world.wait(1_000_000)
    return world, world.identities[claims[1].member], deal.force_commit(claims[1])


def _post_offer(world: World, **changes: Any) -> Value:
    offer = world.offer(world.providers[0], **changes)
    return PostOffer(network=world.network, offer=world.signatures.sign(world.providers[0], offer))


@case(Status.TERM_TOO_LONG)
def _endless_offer() -> tuple[World, Identity, Value]:
    world = World()
    return world, world.providers[0], _post_offer(world, expires_ms=world.now + OFFER_TERM_MS_MAX + 1)


@case(Status.NAME_INVALID)
def _steers_terminals() -> tuple[World, Identity, Value]:
    world = World()
    return world, world.node, admission(world, world.stranger, name="a\x1b[2J")


def _joined() -> World:
    world = World()
    assert world.status(world.node, admission(world, world.stranger, "acme", name="first")) == "ok"
    return world


@case(Status.NAME_TAKEN)
def _namesake() -> tuple[World, Identity, Value]:
    world = _joined()
    return world, world.node, admission(world, seeded("second"), name="first")


@case(Status.NEIGHBOURHOOD_MISMATCH)
def _two_neighbourhoods() -> tuple[World, Identity, Value]:
    world = _joined()
    return world, world.node, admission(world, seeded("second"), "acme", neighbourhood="south")


@case(Status.TREASURY_EMPTY)
def _nothing_to_lend() -> tuple[World, Identity, Value]:
    world = World()
    world.post(world.node, transfer(world, world.requester, world.balance(world.node)))
    return world, world.node, admission(world, world.stranger)


@case(Status.IRREMOVABLE)
def _abdicates() -> tuple[World, Identity, Value]:
    world = World()
    return world, world.node, removal(world, world.node)


@case(Status.REMOVED)
def _offers_after_removal() -> tuple[World, Identity, Value]:
    world = World()
    world.post(world.node, removal(world, world.providers[0]))
    return world, world.providers[0], _post_offer(world)


@case(Status.STAKE_LENT)
def _takes_the_loan() -> tuple[World, Identity, Value]:
    world = _joined()
    return world, world.stranger, take(world, 1)


@case(Status.BOND_UNCOVERED)
def _takes_a_surety() -> tuple[World, Identity, Value]:
    world = World()
    who = world.providers[0]
    world.state = with_account(world.state, who.node_id, sureties=(Surety(5_000, world.now + 60_000),))
    return world, who, take(world, world.stake(who) - 5_000)


@case(Status.STAKE_IN_USE)
def _takes_the_bond() -> tuple[World, Identity, Value]:
    world = World()
    world.stand(world.providers[0])
    return world, world.providers[0], take(world, world.stake(world.providers[0]))


@case(Status.OPERATOR_SELF_NAMED)
def _names_itself() -> tuple[World, Identity, Value]:
    world = World()
    return world, world.stranger, admission(world, world.stranger)


@case(Status.BUNDLE_MISMATCH)
def _admitted_by_a_neighbour() -> tuple[World, Identity, Value]:
    world = World()
    return world, world.providers[0], admission(world, world.stranger)


@case(Status.OFFER_WITHDRAWN)
def _offers_what_it_withdrew() -> tuple[World, Identity, Value]:
    world = World()
    value = _post_offer(world)
    withdrawal = WithdrawOffer(network=world.network, issued_ms=world.now)  # type: ignore[arg-type]
    assert world.status(world.providers[0], withdrawal) == "ok"
    return world, world.providers[0], value


@case(Status.NOT_ADMITTED)
def _offers_without_an_operator() -> tuple[World, Identity, Value]:
    world = World()
    itself = msgspec.structs.replace(admission(world, world.stranger), name="", operator="", neighbourhood="")
    assert world.status(world.stranger, itself) == "ok"
    offer = world.offer(world.stranger)
    return world, world.stranger, PostOffer(network=world.network, offer=world.signatures.sign(world.stranger, offer))


@case(Status.STAKE_TOO_LOW)
def _no_stake() -> tuple[World, Identity, Value]:
    world = World()
    assert world.status(world.node, admission(world, world.stranger, UNINVITED)) == "ok"
    offer = world.offer(world.stranger)
    return world, world.stranger, PostOffer(network=world.network, offer=world.signatures.sign(world.stranger, offer))


@case(Status.REPUTATION_TOO_LOW)
def _below_the_gate() -> tuple[World, Identity, Value]:
    world = World(gate=5_001)
    return world, world.providers[0], _post_offer(world)


@case(Status.TOO_MANY_OFFERS)
def _one_offer_more() -> tuple[World, Identity, Value]:
    world = World()
    for region in range(OFFERS_MAX):
        world.stand(world.providers[0], region=str(region))
    return world, world.providers[0], _post_offer(world, region="more")


@case(Status.AUDIT_SEED_WRONG)
def _other_seed() -> tuple[World, Identity, Value]:
    world = World()
    deal = world.open("rerun", one_in=1)
    claims = [deal.claim(member) for member in deal.cohort()]
    close = deal.close(claims, audit_seed=b"\x06" * 32)
    return world, world.node, deal.settle(claims, drop=(deal.close(claims),), add=(close,))


@case(Status.NOT_EQUIVOCATION)
def _same_twice() -> tuple[World, Identity, Value]:
    world, _deal, claims = _settled_world()
    return world, world.node, Equivocation(network=world.network, first=claims[0].commit, second=claims[0].commit)


@case(Status.NOTHING_TO_CHECK)
def _failure_as_proof() -> tuple[World, Identity, Value]:
    deal = ProvedDeal()
    failed = deal.claim(deal.first, status="worker_death")
    return (
        deal.world,
        deal.node,
        msgspec.structs.replace(deal.check(too_long()), commit=failed.commit, opening=failed.opening),
    )


@case(Status.ALREADY_CHECKED)
def _checked_twice() -> tuple[World, Identity, Value]:
    deal = ProvedDeal()
    assert deal.world.status(deal.world.requester, deal.check(too_long())) == "ok"
    return deal.world, deal.node, deal.check(too_long())


@case(Status.FILES_MISMATCH)
def _other_program() -> tuple[World, Identity, Value]:
    deal = ProvedDeal()
    return deal.world, deal.node, deal.check(too_long(), program=b"another")


@case(Status.ALREADY_SLASHED)
def _slashed_twice() -> tuple[World, Identity, Value]:
    world, deal, claims = _settled_world()
    for tag in ("b", "c"):
        other = deal.claim(claims[0].member, tag=tag).commit
        value = Equivocation(network=world.network, first=claims[0].commit, second=other)
        if tag == "b":
            assert world.status(world.node, value) == "ok"
    return world, world.node, value


@case(Status.ALREADY_COMMITTED)
def _committed_twice() -> tuple[World, Identity, Value]:
    world, deal, claims = _settled_world()
    who = world.identities[claims[0].member]
    assert world.status(who, deal.force(claims[0])) == "ok"
    return world, who, deal.force_commit(claims[0])


@case(Status.NOT_COMMITTED)
def _no_assignment_shown() -> tuple[World, Identity, Value]:
    world, deal, claims = _settled_world()
    value = msgspec.structs.replace(deal.force(claims[0]), evidence=(claims[0].commit,))
    return world, world.identities[claims[0].member], value


@case(Status.COMMIT_UNSIGNED)
def _invented_claim() -> tuple[World, Identity, Value]:
    world, deal, claims = _settled_world()
    return world, world.node, deal.settle(claims, drop=(claims[1].commit,))


@case(Status.ROUND_MISSING)
def _second_round_alone() -> tuple[World, Identity, Value]:
    world, deal, _ = _settled_world()
    return world, world.node, deal.settle([deal.claim(member, 2) for member in deal.cohort(2)])


@case(Status.RESULT_MISMATCH)
def _other_result() -> tuple[World, Identity, Value]:
    world, deal, claims = _settled_world()
    who = world.identities[claims[0].member]
    assert world.status(who, deal.force(claims[0], deal.close(claims))) == "ok"
    world.wait(2_001)
    return world, who, deal.reveal(claims[0], b"something else")


@case(Status.OPENING_UNLISTED)
def _opening_of_a_round_not_yet_forced() -> tuple[World, Identity, Value]:
    world, deal, claims = _settled_world()
    assert world.status(world.identities[claims[0].member], deal.force(claims[0])) == "ok"
    world.wait(2_001)
    other = deal.claim(deal.cohort(2)[0], 2)
    return world, world.identities[other.member], deal.reveal(other)


@case(Status.UNDECIDED)
def _too_few_openings() -> tuple[World, Identity, Value]:
    world, deal, claims = _settled_world()
    value = msgspec.structs.replace(deal.settle(claims, ack=False), openings=(claims[0].opening,))
    return world, world.providers[0], value


@case(Status.NOT_DELIVERED)
def _no_ack() -> tuple[World, Identity, Value]:
    world, deal, claims = _settled_world()
    return world, world.node, deal.settle(claims, ack=False)


def _calls() -> tuple[Calls, Digest]:
    calls = Calls(World())
    return calls, calls.deploy()


@case(Status.ALREADY_DEPLOYED)
def _deployed_by_another_node() -> tuple[World, Identity, Value]:
    calls = Calls(World())
    order = calls.order(calls.deployment())
    assert calls.world.status(calls.world.node, order) == "ok"
    return calls.world, calls.world.providers[0], order


@case(Status.ID_TAKEN)
def _an_id_that_begins_like_anothers() -> tuple[World, Identity, Value]:
    calls = Calls(World())
    deployment = calls.deployment()
    key, state = value_digest(deployment), calls.world.state
    calls.world.state = msgspec.structs.replace(state, ids=state.ids.put(key[:16], bytes(32)))
    return calls.world, calls.world.node, calls.order(deployment)


@case(Status.BALANCE_TOO_LOW)
def _a_deployment_that_nobody_can_pay() -> tuple[World, Identity, Value]:
    calls = Calls(World())
    calls.world.state = with_account(calls.world.state, calls.world.requester.node_id, balance_micro=9)
    return calls.world, calls.world.node, calls.order(calls.deployment())


@case(Status.PROOF_TOO_WEAK)
def _a_quorum_of_one() -> tuple[World, Identity, Value]:
    calls = Calls(World())
    proof = Proof(method="quorum", replicas=1, threshold=1, one_in=1)
    return calls.world, calls.world.node, calls.order(calls.deployment(proof=proof))


@case(Status.NOT_AUTHORISED)
def _deployed_in_the_name_of_another() -> tuple[World, Identity, Value]:
    calls = Calls(World())
    return calls.world, calls.world.node, calls.order(calls.deployment(), calls.world.providers[0])


@case(Status.REQUESTER_UNREGISTERED)
def _deployed_by_a_stranger() -> tuple[World, Identity, Value]:
    calls = Calls(World())
    stranger = calls.world.stranger
    return calls.world, calls.world.node, calls.order(calls.deployment(deployer=stranger.node_id), stranger)


@case(Status.UNKNOWN_CONTRACT)
def _a_call_of_nothing() -> tuple[World, Identity, Value]:
    calls, contract = _calls()
    call = calls.call(contract)
    own = msgspec.structs.replace(call.balances[0], account=bytes(16))
    return (
        calls.world,
        calls.world.node,
        calls.opening(msgspec.structs.replace(call, contract=Digest(bytes(32)), balances=(own,))),
    )


@case(Status.CALL_MISMATCH)
def _another_program() -> tuple[World, Identity, Value]:
    calls, contract = _calls()
    return calls.world, calls.world.node, calls.opening(calls.call(contract), digest=Digest(b"\x77" * 32))


@case(Status.CALL_MISMATCH)
def _no_such_function() -> tuple[World, Identity, Value]:
    calls, contract = _calls()
    return calls.world, calls.world.node, calls.opening(calls.call(contract), entry="walk")


@case(Status.CALL_DEMANDS)
def _members_from_one_region() -> tuple[World, Identity, Value]:
    calls, contract = _calls()
    return calls.world, calls.world.node, calls.opening(calls.call(contract), regions=("den",))


@case(Status.PANEL_TOO_SMALL)
def _a_call_before_the_first_panel() -> tuple[World, Identity, Value]:
    calls = Calls(World())
    deployment = calls.deployment()
    assert calls.world.status(calls.world.node, calls.order(deployment)) == "ok"
    return calls.world, calls.world.node, calls.opening(calls.call(value_digest(deployment)))


@case(Status.EPOCH_WRONG)
def _an_epoch_to_come() -> tuple[World, Identity, Value]:
    calls, contract = _calls()
    call = calls.call(contract)
    return calls.world, calls.world.node, calls.opening(msgspec.structs.replace(call, epoch=call.epoch + 1))


@case(Status.STATE_CONFLICT)
def _a_version_that_is_over() -> tuple[World, Identity, Value]:
    calls, contract = _calls()
    return calls.world, calls.world.node, calls.opening(calls.call(contract, version=1))


@case(Status.STATE_CONFLICT)
def _a_balance_that_is_made_up() -> tuple[World, Identity, Value]:
    calls, contract = _calls()
    call = calls.call(contract)
    own = msgspec.structs.replace(call.balances[0], amount_micro=5)
    return calls.world, calls.world.node, calls.opening(msgspec.structs.replace(call, balances=(own,)))


@case(Status.OUTCOME_MISMATCH)
def _no_outcome_shown() -> tuple[World, Identity, Value]:
    calls, contract = _calls()
    deal = calls.open(calls.call(contract))
    return calls.world, calls.world.node, deal.settling(deal.output(b"\x41" * 32), b"")


def _use_report(fuel: int) -> tuple[World, Identity, ReportUse]:
    world = World(caps=A_MINUTE)
    deal, report = reported(world, RunUse(fuel, 1))
    return world, world.identities[deal.members[0]], report


@case(Status.USE_NOT_PAID)
def _use_under_an_escrow_from_before_the_upgrade() -> tuple[World, Identity, Value]:
    world, member, report = _use_report(1)
    older = msgspec.structs.replace(world.state.escrows[report.agreement], uses=msgspec.UNSET)
    world.state = with_escrow(world.state, older)
    return world, member, report


case(Status.USE_IMPOSSIBLE)(lambda: _use_report(10**9))


@case(Status.USE_REPORTED)
def _a_second_report_of_use() -> tuple[World, Identity, Value]:
    world, member, report = _use_report(1)
    assert world.status(member, report) == "ok"
    return world, member, msgspec.structs.replace(report, use=RunUse(2, 1))


@case(Status.NOT_STARTED)
def _a_member_that_does_not_say_that_it_started() -> tuple[World, Identity, Value]:
    world = World()
    deal = world.open()
    assert world.status(world.node, deal.cancel()) == "ok"
    member = deal.cohort()[0]
    return world, world.identities[member], deal.cancel(deal.assignment(member))


@case(Status.QUOTA_USED)
def _one_newcomer_too_many() -> tuple[World, Identity, Value]:
    world = World()
    for _ in range(REGISTRATIONS.most):
        world.state = consume_quota(world.state, REGISTRATIONS, world.network)
    return (
        world,
        world.stranger,
        msgspec.structs.replace(admission(world, world.stranger), name="", operator="", neighbourhood=""),
    )


def _disputed() -> tuple[World, Deal, Value]:
    world = World(providers=4)
    for who in world.providers:
        world.stand(who, capabilities=CAPABLE)
    first = settled(world)
    return world, first, accusation(world, case_of(first))


@case(Status.NEVER_SETTLED)
def _dispute_of_no_job() -> tuple[World, Identity, Value]:
    world, first, _ = _disputed()
    unknown = msgspec.structs.replace(case_of(first).dispute, job=NONCE)
    return world, world.node, accusation(world, case_of(first), disputes=unknown)


@case(Status.NOT_DISPUTABLE)
def _dispute_of_a_private_job() -> tuple[World, Identity, Value]:
    world, first, order = _disputed()
    world.state = with_escrow(
        world.state, msgspec.structs.replace(world.state.escrows[first.id], beyond_juries=PRIVATE)
    )
    return world, world.node, order


@case(Status.ALREADY_REFUTED)
def _second_refutation() -> tuple[World, Identity, Value]:
    world, first, order = _disputed()
    decided(jury_of(first), "right")
    return world, world.node, order


@case(Status.JURY_TOO_SMALL)
def _a_juror_has_left() -> tuple[World, Identity, Value]:
    world, first, order = _disputed()
    world.state = withdraw_offers(world.state, first.members[1], world.now)
    return world, world.node, order


@case(Status.DISPUTE_MISMATCH)
def _dispute_with_other_arguments() -> tuple[World, Identity, Value]:
    world, first, _ = _disputed()
    return world, world.node, accusation(world, case_of(first), arguments=("other",))


@case(Status.NO_SEAT)
def second_seat_of_an_operator() -> tuple[World, Identity, Value]:
    world = World()
    first, second = world.providers[:2]
    council = msgspec.structs.replace(
        world.state.council, keys=((first.node_id, SeatKeys(b"1", bytes(32), bytes(64))),)
    )
    state = msgspec.structs.replace(world.state, council=council)
    world.state = with_account(state, second.node_id, role="validator", operator=state.accounts[first.node_id].operator)
    return world, second, TakeSeat(world.network, SeatKeys(b"2", NONCE, NONCE * 2))


@case(Status.UNKNOWN_SERVICE)
def _change_of_no_service() -> tuple[World, Identity, Value]:
    book = Hosted(hosts(4))
    return book.world, book.owner, msgspec.structs.replace(book.change(), service=NONCE)


@case(Status.NOT_A_GOVERNOR)
def _approval_of_a_provider() -> tuple[World, Identity, Value]:
    world = World()
    return world, world.providers[0], approval(world, 1)


@case(Status.UNKNOWN_PROPOSAL)
def _approval_of_nothing() -> tuple[World, Identity, Value]:
    world = World()
    return world, world.node, approval(world, 1)


@case(Status.GOVERNORS_INVALID)
def _three_of_two() -> tuple[World, Identity, Value]:
    world = World()
    return world, world.node, proposal(world, appoint=appointment(world.providers[:2], 3))


@case(Status.TOO_FEW_APPROVALS)
def _admission_by_one_of_four() -> tuple[World, Identity, Value]:
    world, governors = governed()
    return world, governors[0], admission(world, seeded("alias"))


@case(Status.NOT_READY)
def _protocol_that_the_sequencer_lacks() -> tuple[World, Identity, Value]:
    world = World()
    return world, world.node, Upgrade(world.network, NEWEST + 1, (), ())


@case(Status.NOT_IN_FORCE)
def _later_field_before_its_height() -> tuple[World, Identity, Value]:
    world = World(protocol=9)
    bundle = msgspec.structs.replace(seeded("new").bundle, dateless=True, created_ms=0)
    return world, world.node, made(Register, network=world.network, bundle=bundle, role="requester")


@case(Status.PROTOCOL_TOO_OLD)
def _offer_of_an_older_release() -> tuple[World, Identity, Value]:
    world = World()
    who = world.providers[0]
    return world, who, PostOffer(world.network, world.signatures.sign(who, world.offer(who, protocol=9)))


@case(Status.TERM_OVER)
def _vows_of_the_last_term() -> tuple[World, Identity, Value]:
    book = Hosted(hosts(4))
    naming = book.take_over()
    assert book.status(naming) == "ok"
    return book.world, book.owner, naming


@case(Status.BILL_OLD)
def _bill_of_another_number() -> tuple[World, Identity, Value]:
    book = Hosted(hosts(4))
    return book.world, book.owner, book.posting(book.bill(number=0))


@case(Status.TOO_FEW_HOSTS)
def _three_hosts() -> tuple[World, Identity, Value]:
    world = hosts(3)
    return world, world.requester, opening(world)


@case(Status.SEAT_SHARE_USED)
def _more_than_half_of_the_seats() -> tuple[World, Identity, Value]:
    world = hosts(1)
    for number in range(SERVICES_MAX // 2):
        Hosted(world, name=str(number), members=1, amount_micro=1)
    return world, world.requester, opening(world, members=1)


@case(Status.TOO_MANY_SERVICES)
def _one_service_more() -> tuple[World, Identity, Value]:
    world = hosts(3)
    for number in range(SERVICES_MAX):
        Hosted(world, name=str(number), members=1, amount_micro=1)
    return world, world.requester, opening(world, members=1)


@pytest.mark.parametrize(
    ("status", "build"),
    [(status, build) for status, cases in CASES.items() for build in cases],
)
@pytest.mark.slow
def test_each_other_status_is_provoked(status: Status, build: Case) -> None:
    world, who, value = build()
    before = world.state
    reply = world.post(who, value)
    assert reply.answer.status == status
    if status is not Status.OK:
        assert world.state.accounts is before.accounts
        assert world.state.escrows is before.escrows


def test_no_status_is_left_out() -> None:
    assert {*CASES, *ORDER_FAULTS, *EVIDENCE_FAULTS} == set(Status)


@pytest.mark.slow
@pytest.mark.parametrize("status", sorted(NOT_YET), ids=str)
def test_what_may_come_right_later_is_not_remembered(status: Status) -> None:
    if status in CASES:
        world, who, value = CASES[status][0]()
        verify = None
    else:
        order = Order()
        plant(order, status)
        world, who, value = order.build()
        verify = refuse if order.unverified else None
    before = world.state
    applied = apply(
        before, world.tx(who, value), build_next_context(before, world.now, NONCE), verify or world.signatures.verify
    )
    assert applied.status is status
    assert not applied.fresh
    assert applied.state is before


def test_a_roster_entry_is_needed_at_all() -> None:
    world = World()
    for who in world.providers:
        world.stand(who)
    job, roster = world.job(), world.roster()
    empty = msgspec.structs.replace(roster, entries=())
    agreement = world.agreement(job, roster, roster=value_digest(empty))
    assert world.status(world.node, world.order(job, agreement, empty)) == Status.ROSTER_UNSORTED
