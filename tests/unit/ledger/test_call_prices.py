"""The ledger takes the agreement that an honest node makes for a call, whatever the members of the panel ask."""

from __future__ import annotations

import msgspec
from tests.support.ledger.ledger_calls import PROGRAM, Calls
from tests.support.ledger.ledger_world import World
from tests.support.values import made

from quorate.crypto.digests import value_digest
from quorate.ledger.contract_panels import describe_panel
from quorate.ledger.state import with_account
from quorate.market.matching import Match, MatchRequest, NoMatch, Scores, match
from quorate.market.offer_book import Listing
from quorate.model.offer import Prices, prices_of
from quorate.model.program import Program
from quorate.model.signing.signed_statements import Signed
from quorate.model.units import Digest, Fuel, JobId, Millis

CALLED = made(Program, kind="bytecode", digest=PROGRAM, size_bytes=100, profile="contract", entry="run")


def prices(base: int, per_mega_fuel: int = 0) -> Prices:
    return prices_of(
        base=base,
        mega_fuel=per_mega_fuel,
        attempt=0,
    )


def matched(calls: Calls, contract: Digest, cycles: int = 0, **changes: int) -> tuple[MatchRequest, Match | NoMatch]:
    """What an honest node makes of a call, with the panel that the ledger reports."""
    world = calls.world
    record = world.state.contracts[contract]
    fuel = Fuel(cycles or record.deployment.contract.cycles_by_default)
    limits = msgspec.structs.replace(world.job().core.limits, fuel=fuel, memory_bytes=1 << 16)
    call, proof = calls.call(contract), record.deployment.proof
    job = world.job(program=CALLED, call=call, proof=proof, limits=limits, **changes)
    listings = [
        Listing(value_digest(offer), offer, made(Signed), world.state.accounts[provider].operator)
        for provider, offer in sorted(world.offers.items())
    ]
    asked = MatchRequest(
        job=job,
        job_id=JobId(value_digest(job)),
        genesis=world.genesis,
        network=world.network,
        node=world.node.node_id,
        audit_seed=Digest(b"\7" * 32),
        now_ms=Millis(world.now),
        panel=describe_panel(world.state, world.now, record).prices,
    )
    return asked, match(asked, listings, Scores(dict.fromkeys(world.offers, 5_000), {}))


def status(calls: Calls, contract: Digest, cycles: int = 0) -> str:
    asked, found = matched(calls, contract, cycles)
    assert isinstance(found, Match), found
    return calls.world.status(calls.world.node, calls.world.order(asked.job, found.agreement, None))


def test_prices_may_fall_after_the_draw() -> None:
    """One member asks 950. That was less than ten times the others' price when the panel was drawn."""
    world = World(providers=4)
    for at, who in enumerate(world.providers):
        world.stand(who, prices=prices(100 if at else 950))
    calls = Calls(world)
    contract = calls.deploy()
    assert status(calls, contract) == "ok"
    world.wait(10)
    for who in world.providers[1:]:
        world.stand(who, prices=prices(90))
    assert status(calls, contract) == "ok"


def test_a_caller_may_ask_for_fewer_cycles() -> None:
    """With few cycles, the member with a fixed price is much dearer than those that are paid by the cycle."""
    world = World(providers=4)
    for at, who in enumerate(world.providers):
        world.stand(who, prices=prices(0, 100) if at else prices(1_100))
    calls = Calls(world)
    long = msgspec.structs.replace(calls.deployment().contract, max_cycles=10**7)
    contract = calls.deploy(contract=long)
    assert status(calls, contract) == "ok"
    assert status(calls, contract, cycles=10**6) == "ok"


def test_many_cheap_nodes_of_one_operator_do_not_make_the_others_too_dear() -> None:
    world = World(providers=9)
    for at, who in enumerate(world.providers):
        if at >= 4:
            world.state = with_account(world.state, who.node_id, operator="many")
        world.stand(who, prices=prices(10 if at >= 4 else 1_000))
    calls = Calls(world)
    deployment = calls.deployment()
    assert world.status(world.node, calls.order(deployment)) == "ok"
    contract = value_digest(deployment)
    assert isinstance(matched(calls, contract)[1], Match)  # an estimate, since there is no panel yet
    assert world.status(world.node, calls.drawing(contract)) == "ok"
    assert status(calls, contract) == "ok"


def test_a_budget_below_the_prices_of_the_panel_is_refused_with_the_sum() -> None:
    world = World(providers=4)
    for at, who in enumerate(world.providers):
        world.stand(who, prices=prices(100 if at else 950))
    calls = Calls(world)
    found = matched(calls, calls.deploy(), budget_micro=4 * 950 - 1)[1]
    assert isinstance(found, NoMatch)
    assert (found.error, found.needed_micro) == ("UnaffordableJob", 4 * 950)
