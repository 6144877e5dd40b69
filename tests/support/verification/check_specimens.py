"""The published receipts of jobs with the proof `confirm`: each way in which a check ends, and its forgeries."""

from __future__ import annotations

import asyncio
import dataclasses
from collections.abc import Awaitable, Callable, Iterator, Sequence
from itertools import count
from random import Random
from typing import Any

from msgspec.structs import replace
from tests.support.values import made
from tests.support.verification.published_receipts import Specimen
from tests.support.verification.receipt_forge import Forge
from tests.support.verification.receipt_specimens import STEP, Signers
from tests.unit.receipt.test_forgeries import payments_of, with_settlement
from tests.world.check.test_checked_jobs import draft_of, play_told, put_to_sleep, state_of
from tests.world.simulation.genesis import FOUNDER
from tests.world.simulation.guests import FUEL_USED
from tests.world.simulation.world import World

from quorate.client.draft import Draft
from quorate.cohort.check_evidence import order_confirmers
from quorate.crypto.digests import body_digest, value_digest
from quorate.ledger.payouts import build_settlement, compute_payments
from quorate.ledger.rule import BlockContext
from quorate.market.pricing import place_micro, spend_at_most
from quorate.model.agreement import NO_OFFER, Agreement, RosterEntry
from quorate.model.assignment import Assignment
from quorate.model.checks import ConfirmersDrawn
from quorate.model.claim import BY_PROCESSOR_TIME, ClaimBody, Commit, RoundAbort
from quorate.model.demands import THIN_POOL
from quorate.model.offer import Offer
from quorate.model.outcome import Receipt
from quorate.model.protocols import CHECK_PROTOCOL
from quorate.model.responses.upgrade_views import UpgradeOrder
from quorate.model.runs.trap import RunStatus
from quorate.model.sentences.sentence_wording import CARRIED
from quorate.model.serialization.codec import decode, encode
from quorate.model.signing.signed_statements import Signed
from quorate.model.units import DAY_MS
from quorate.node.handlers.peer_versions import Releases
from quorate.receipt.parsed_receipt import ParsedReceipt
from quorate.receipt.trust_assumptions import trust_list
from quorate.verify.claims import commit_digest

Lies = dict[str, Callable[[bytes], bytes | None]]


def of_checks() -> Iterator[Specimen]:
    for some in (_of_the_order, _of_small_pools, _of_sleepers, _of_disputes):
        yield from some()


def _played(story: Callable[[World, Lies], Awaitable[Sequence[Receipt]]], **cast: Any) -> tuple[Any, ...]:
    """Return a forge for the first receipt of the story, and all its receipts."""
    found: list[Any] = []
    lies: Lies = {}

    async def told(world: World) -> None:
        receipts = await story(world, lies)
        forge = Forge(Signers(world, receipts[0]))
        forge.town.stamps |= {value_digest(stamp): stamp for receipt in receipts for stamp in receipt.stamps}
        found.extend((forge, *receipts))

    play_told(told, lies, **cast)
    return tuple(found)


async def _settled(world: World, draft: Draft, place: int = 0) -> Receipt:
    client = world.customers[place]
    return await client.receipt((await client.wait_settled(await world.submit(draft, place))).job)


async def _with_agreeing(world: World, draft: Draft, agreeing: int, place: int = 0) -> Receipt:
    """Repeat a job until the drawn order makes it need so many runs."""
    while len((receipt := await _settled(world, draft, place)).verdict.rounds[0].agreed) != agreeing:
        pass
    return receipt


def _lie_once(world: World, lies: Lies) -> None:
    left = [b"lie"]
    lies.update(dict.fromkeys(world.town.providers, lambda given: left.pop() if left else None))


def _redrawn(forge: Forge, receipt: Receipt, **changes: Any) -> Receipt:
    drawn = replace(decode(receipt.confirmers.event, ConfirmersDrawn), **changes)
    return forge.put(receipt, confirmers=forge.proven(drawn, receipt.confirmers))


def _with_confirmers_at(forge: Forge, receipt: Receipt, places: set[int]) -> Receipt:
    """Return the receipt under another beacon, which puts those that agree with the lead at these places."""
    check = ParsedReceipt(receipt).check
    lead, agreed = check.operators[check.drawn.lead], {check.operators[one] for one in receipt.verdict.rounds[0].agreed}
    for beacon in (number.to_bytes(32) for number in count()):
        order = order_confirmers(check.roster, lead, replace(check.drawn, beacon=beacon))
        if {place for place, operator in enumerate(order) if operator in agreed} == places:
            return _redrawn(forge, receipt, beacon=beacon)
    raise AssertionError


def _with_offer(forge: Forge, receipt: Receipt, offer: Signed) -> Receipt:
    members = ParsedReceipt(receipt).terms.members
    offers = sorted((*receipt.offers, forge.said(offer, Offer)), key=lambda signed: members.index(signed.signer))
    return forge.put(receipt, offers=tuple(offers))


def _with_commitment(forge: Forge, receipt: Receipt, offer: Signed) -> Receipt:
    """Return the receipt with one more provider that was asked, and has committed."""
    (record,), member = receipt.rounds, offer.signer
    order = forge.said(record.assignments[0], Assignment, member=member)
    named = {"member": member, "assignment": body_digest("assignment", order.body)}
    commit = forge.said(record.commits[0], Commit, forge.town.identities[member], **named)
    more = {"assignments": (*record.assignments, order), "commits": (*record.commits, commit)}
    return forge.put_round(_with_offer(forge, receipt, offer), 1, **more)


def _with_claims(forge: Forge, receipt: Receipt, bodies: Sequence[ClaimBody | None]) -> Receipt:
    """Return the receipt that would exist if the members had claimed this. None is a claim that was never opened."""
    (record,), commits, openings = receipt.rounds, [], []
    for signed, opening, body in zip(record.commits, record.openings, bodies, strict=True):
        commit = commit_digest(opening.network, opening.assignment, opening.member, body or opening.body, opening.nonce)
        commits.append(forge.said(signed, Commit, commit=commit))
        openings += [replace(opening, body=body)] if body else []
        if opening.member == ParsedReceipt(receipt).check.drawn.lead:
            receipt = _redrawn(forge, receipt, commitment=commit)
    receipt = forge.put_round(receipt, 1, commits=tuple(commits), openings=tuple(openings))
    if not ParsedReceipt(receipt).ruling.paid:
        receipt = replace(receipt, deliveries=())
    parsed = ParsedReceipt(receipt)
    terms, was = parsed.agreement, parsed.settlement
    paid = compute_payments(parsed.terms, parsed.ruling.dues, spend_at_most(terms), terms.bond_micro)
    settled = build_settlement(parsed.terms, parsed.ruling, paid, was.cause, BlockContext(was.height, was.time_ms, b""))
    receipt = forge.put(receipt, verdict=parsed.ruling.verdict, settlement=forge.proven(settled, receipt.settlement))
    return replace(receipt, trust=trust_list(receipt))


def _of_the_order() -> Iterator[Specimen]:
    offers: dict[RosterEntry, Signed] = {}

    def find_twin(receipt: Receipt) -> RosterEntry | None:
        parsed = ParsedReceipt(receipt)
        asked = {parsed.check.operators[member] for member in parsed.asked}
        twins = (one for one in receipt.roster.entries if one.operator in asked and one.provider not in parsed.asked)
        return next(twins, None)

    async def story(world: World, lies: Lies) -> list[Receipt]:
        draft = draft_of(world, expires_in_ms=DAY_MS)
        draft = _with_fuel(draft, 10 * draft.limits.fuel)
        while not find_twin(receipt := await _settled(world, draft)):
            pass
        offers.update({one: world.nodes[0].role.market.signed_offer(one.offer) for one in receipt.roster.entries})
        return [receipt, await _settled(world, draft), await _settled(world, world.draft(b"abc"))]

    forge, receipt, other, vote = _played(story, providers=10, shared=3)
    yield Specimen("check", receipt)
    parsed, (record,) = ParsedReceipt(receipt), receipt.rounds
    asked = {parsed.check.operators[member] for member in parsed.asked}
    idle = next(offer for entry, offer in offers.items() if entry.operator not in asked)
    first = record.openings[0].body
    by_time = replace(first, vote=replace(first.vote, fuel_bucket=BY_PROCESSOR_TIME))
    failure = replace(first, vote=replace(first.vote, status=RunStatus.WALL_CLOCK))
    unproven = replace(receipt.confirmers, event=encode(replace(parsed.check.drawn, height=0)))
    late_ms = max(offer.expires_ms for offer in parsed.offers.values()) + 1
    late = forge.proven(replace(parsed.opened, time_ms=late_ms), receipt.escrow, time_ms=late_ms)
    reserve = forge.said(receipt.agreement, Agreement, reserves=1)
    (abort,) = forge.town.sign(forge.town.identities[parsed.agreement.node], _abort_of(parsed))
    better_odds = tuple(line.replace("in at most ", "in at most 0.") for line in receipt.trust)
    for name, expected, changed in (
        ("another_beacon_that_confirms_it", "valid", _with_confirmers_at(forge, receipt, {0, 1})),
        ("offers_of_sleepers", "unauthenticated", forge.put(receipt, escrow=late, settlement=None)),
        ("padded_time", "valid", _with_claims(forge, receipt, _timed(by_time, 1024, 8192, 8192))),
        ("time_below_the_floor", "valid", _with_claims(forge, receipt, _timed(by_time, 1, 4096, 4096))),
        ("a_confirmer_that_timed_out", "valid", _with_claims(forge, receipt, (first, first, failure))),
        ("a_reserve", STEP["roster"], forge.put(receipt, agreement=reserve)),
        ("the_draw_of_another_job", STEP["escrow"], forge.put(receipt, confirmers=other.confirmers)),
        ("a_draw_that_is_not_in_the_log", STEP["escrow"], forge.put(receipt, confirmers=unproven)),
        ("the_offer_of_one_not_asked", STEP["members"], _with_offer(forge, receipt, idle)),
        ("one_asked_twice", STEP["members"], forge.put_round(receipt, 1, assignments=record.assignments * 2)),
        ("an_abort", STEP["ballots"], forge.put_round(receipt, 1, abort=abort)),
        ("commitments_out_of_order", STEP["ballots"], forge.put_round(receipt, 1, commits=record.commits[::-1])),
        ("openings_out_of_order", STEP["ballots"], forge.put_round(receipt, 1, openings=record.openings[::-1])),
        ("two_machines_of_one_operator", STEP["ballots"], _with_commitment(forge, receipt, offers[find_twin(receipt)])),
        ("an_uncounted_commitment", STEP["verdict"], _with_commitment(forge, receipt, idle)),
        ("no_draw", STEP["verdict"], forge.put(receipt, confirmers=None)),
        ("a_draw_after_another_commitment", STEP["verdict"], _redrawn(forge, receipt, commitment=bytes(32))),
        ("a_gap_in_the_order", STEP["verdict"], _with_confirmers_at(forge, receipt, {0, 2})),
        ("the_first_in_the_order_silent", STEP["verdict"], _with_confirmers_at(forge, receipt, {1, 2})),
        ("no_acknowledgement", STEP["verdict"], forge.put(receipt, deliveries=())),
        ("better_odds", STEP["trust"], replace(receipt, trust=better_odds)),
    ):
        yield Specimen(f"check_with_{name}", changed, expected, "check")
    yield Specimen("vote_among_checks", vote)
    drawn = replace(parsed.check.drawn, agreement=ParsedReceipt(vote).agreement_id)
    with_draw = forge.put(vote, confirmers=forge.proven(drawn, receipt.confirmers))
    yield Specimen("vote_with_a_draw_of_confirmers", with_draw, STEP["escrow"], "vote_among_checks")
    shown = ParsedReceipt(vote).offers
    entries = tuple(one if one.provider in shown else replace(one, offer=NO_OFFER) for one in vote.roster.entries)
    roster = replace(vote.roster, entries=entries)
    agreement = forge.said(vote.agreement, Agreement, roster=value_digest(roster))
    with_silent = forge.put(vote, roster=roster, agreement=agreement)
    yield Specimen("vote_with_a_silent_entry", with_silent, STEP["roster"], "vote_among_checks")


def _abort_of(parsed: ParsedReceipt) -> RoundAbort:
    return made(RoundAbort, network=parsed.network, agreement=parsed.agreement_id, round=1)


def _timed(body: ClaimBody, *times_ms: int) -> list[ClaimBody]:
    return [replace(body, cpu_bucket_ms=time_ms) for time_ms in times_ms]


def _with_fuel(draft: Draft, fuel: int, **changes: Any) -> Draft:
    return dataclasses.replace(draft, limits=replace(draft.limits, fuel=fuel), **changes)


def _of_small_pools() -> Iterator[Specimen]:
    async def story(world: World, lies: Lies) -> list[Receipt]:
        await world.computers[FOUNDER].node.part(Releases).upgrade(UpgradeOrder())
        await asyncio.sleep(30)  # the providers post offers that name their protocol
        client, job = world.customers[0], await world.submit(draft_of(world, b"long 3"))
        while not any(slot.started_ms for past in state_of(world, job).rounds for slot in past.slots):
            await asyncio.sleep(0.1)
        await client.cancel(job)
        cancelled = await client.receipt((await client.wait_settled(job)).job)
        return [cancelled, await _settled(world, draft_of(world))]

    forge, cancelled, small = _played(story, providers=4, protocol=CHECK_PROTOCOL - 1)
    yield Specimen("check_cancelled", cancelled)
    yield Specimen("check_in_a_small_pool", small)
    earlier = forge.put(small, escrow=forge.proven(small.escrow.event, small.escrow, protocol=CHECK_PROTOCOL - 1))
    yield Specimen("a_check_before_its_protocol", earlier, STEP["escrow"], "check_in_a_small_pool")


def _of_sleepers() -> Iterator[Specimen]:
    async def story(world: World, lies: Lies) -> list[Receipt]:
        """The second node has never seen the offers of three sleepers."""
        await put_to_sleep(world, world.town.providers[9:])
        await world.join("node1")
        await asyncio.sleep(20)
        await put_to_sleep(world, ["p08"])
        passed_over = await _with_agreeing(world, draft_of(world), 4, place=1)
        await put_to_sleep(world, world.town.providers[5:8])
        return [passed_over, await _with_agreeing(world, draft_of(world, allow=(THIN_POOL,)), 5)]

    _, passed_over, thin = _played(story, providers=12)
    assert sum(not entry.can_be_asked for entry in passed_over.roster.entries) == 3
    yield Specimen("check_past_sleepers", passed_over)
    yield Specimen("check_in_a_thin_pool", thin)
    silent = tuple(line for line in thin.trust if line != CARRIED["thin_pool"])
    yield Specimen("a_thin_pool_is_hidden", replace(thin, trust=silent), STEP["trust"], "check_in_a_thin_pool")


async def _disputes(world: World, lies: Lies) -> list[Receipt]:
    """A majority outvotes a lead. Then the budget is too small for that, and then all results differ."""
    _lie_once(world, lies)
    outvoted = await _settled(world, _with_fuel(draft_of(world), FUEL_USED))
    _lie_once(world, lies)
    budget_micro = 4 * place_micro(ParsedReceipt(outvoted).agreement)
    undecided = await _settled(world, _with_fuel(draft_of(world), FUEL_USED, budget_micro=budget_micro))
    lies.update({name: lambda given, name=name: name.encode() for name in world.town.providers})
    return [outvoted, undecided, await _settled(world, draft_of(world))]


def _of_disputes() -> Iterator[Specimen]:
    forge, outvoted, undecided, scattered = _played(_disputes, providers=8)
    assert ParsedReceipt(outvoted).settlement.paid_micro > spend_at_most(ParsedReceipt(outvoted).agreement)
    yield Specimen("check_by_a_majority", outvoted)
    yield Specimen("check_undecided", undecided)
    yield Specimen("check_scattered", scattered)
    place = place_micro(ParsedReceipt(outvoted).agreement)
    for name, base, receipt, more_micro, expected in (
        ("by_one_more_place", "check_by_a_majority", outvoted, place, "valid"),
        ("by_part_of_a_place", "check_by_a_majority", outvoted, 1, STEP["settlement"]),
        ("beyond_the_budget", "check_undecided", undecided, 2 * place, STEP["settlement"]),
    ):
        *paid, refund = payments_of(receipt)
        payments = (*paid, replace(refund, amount_micro=refund.amount_micro + more_micro))
        yield Specimen(f"check_extended_{name}", with_settlement(forge, receipt, payments=payments), expected, base)


def checks_at_random(dice: Random, number: int) -> Iterator[Specimen]:
    """Checks with other claims and beacons, each with the verdict and the payments that Python finds for them."""

    async def story(world: World, lies: Lies) -> list[Receipt]:
        plain = await _settled(world, draft_of(world))
        _lie_once(world, lies)
        return [plain, await _settled(world, draft_of(world, allow=(THIN_POOL,)))]

    forge, *receipts = _played(story, providers=12)
    for place, receipt in enumerate(receipts):
        yield Specimen(f"check-{place}", receipt)
        (record,), agreed = receipt.rounds, receipt.verdict.rounds[0].agreed
        right = next(opening.body for opening in record.openings if opening.member in agreed)
        others = [replace(right.vote, tag=bytes(32)), replace(right.vote, status=RunStatus.WALL_CLOCK)]
        choices = [right, None, *(replace(right, vote=vote) for vote in others)]
        for turn in range(number):
            bodies = dice.choices(choices, (12, 3, 1, 2), k=len(record.openings))
            changed = _with_claims(forge, _redrawn(forge, receipt, beacon=dice.randbytes(32)), bodies)
            yield Specimen(f"claims-{place}-{turn}", changed, "valid", f"check-{place}")
