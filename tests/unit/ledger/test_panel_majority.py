"""A minority of the operators cannot choose its offers so that the others are left out of a contract's panel."""

from __future__ import annotations

from typing import Any

import msgspec
import pytest
from tests.support.ledger.ledger_calls import QUORUM, Calls
from tests.support.ledger.ledger_world import World
from tests.support.values import TRUST, made

from quorate.execute.engine import RELEASED_ENGINE
from quorate.ledger.contract_panels import describe_panel
from quorate.model.history.ledger_events import PanelDrawn
from quorate.model.offer import Prices
from quorate.model.serialization.codec import decode
from quorate.model.units import AMOUNT_MAX, Digest, NodeId

FREE = made(Prices)


def town(*engines: str, **changes: Any) -> World:
    """One provider for each of `engines`. All offer both forms of contracts."""
    world = World(providers=len(engines))
    for who, engine in zip(world.providers, engines, strict=True):
        able = ("bytecode:contract", "wasm:contract", "tier:light")
        world.stand(who, engine=engine, capabilities=able, **changes)
    return world


def upgrades(world: World, *places: int, **changes: Any) -> None:
    for place in places:
        who = world.providers[place]
        last = world.offers[who.node_id]
        world.stand(who, **{"engine": "engine 2", "capabilities": last.capabilities, "prices": last.prices} | changes)


def wasm(calls: Calls) -> dict[str, Any]:
    """A deployment whose cycles each engine counts in its own way."""
    contract = calls.deployment().contract
    return {"contract": msgspec.structs.replace(contract, kind="wasm", wasm_tier="light", max_memory_bytes=1 << 20)}


def deployed(calls: Calls, **changes: Any) -> Digest:
    """A contract without a panel."""
    deployment = calls.deployment(**changes)
    reply = calls.world.post(calls.world.node, calls.order(deployment))
    assert reply.answer.status == "ok"
    return next(key for key, record in calls.world.state.contracts.items() if record.deployment == deployment)


def drawn(calls: Calls, contract: Digest) -> PanelDrawn:
    reply = calls.world.post(calls.world.node, calls.drawing(contract))
    assert reply.answer.status == "ok", reply.answer
    return decode(reply.events[0].event, PanelDrawn)


def members(calls: Calls, contract: Digest) -> tuple[NodeId, ...]:
    state = calls.world.state
    return describe_panel(state, calls.world.now, state.contracts[contract]).members


def test_bytecode_is_run_by_all_engines_together() -> None:
    """Bytecode has the same results and cycles on every engine. So an upgrade leaves nobody out."""
    calls = Calls(town(*["a friend's"] * 4, *["engine 1"] * 4, *["engine 2"] * 4))
    contract = deployed(calls)
    event = drawn(calls, contract)
    assert (len(event.candidates), event.engine) == (12, "")
    deal = calls.open(calls.call(contract), engine="")
    assert len({calls.world.offers[member].engine for member in deal.members}) > 1
    deal.settled(deal.output(b"\x31" * 32))
    order = calls.opening(calls.call(contract))
    named = msgspec.structs.replace(order, agreement=msgspec.structs.replace(order.agreement, engine="engine 1"))
    assert calls.world.status(calls.world.node, named) == "engine_mismatch"


def test_a_third_does_not_get_the_panel_while_the_others_upgrade() -> None:
    calls = Calls(town(*["a friend's"] * 4, *["engine 1"] * 4, *["engine 2"] * 4))
    contract = deployed(calls, **wasm(calls))
    answer = calls.world.post(calls.world.node, calls.drawing(contract)).answer
    assert answer.status == "panel_too_small"
    assert "no engine runs at more than half of 12 operators: wait until their upgrade is done" in answer.detail
    upgrades(calls.world, 4, 5)
    assert answer.status == "panel_too_small"
    upgrades(calls.world, 6)
    event = drawn(calls, contract)
    assert event.engine == "engine 2"
    assert set(event.candidates) == {who.node_id for who in (*calls.world.providers[4:7], *calls.world.providers[8:])}


@pytest.mark.parametrize(("version", "status"), [(9, "panel_too_small"), (10, "ok")])
def test_from_protocol_10_the_released_engine_wins_a_tie(version: int, status: str) -> None:
    world = World(providers=6, protocol=version)
    for who, engine in zip(world.providers, [RELEASED_ENGINE, "unreleased-1"] * 3, strict=True):
        world.stand(who, engine=engine, capabilities=("wasm:contract", "tier:light"))
    calls = Calls(world)
    contract = deployed(calls, **wasm(calls))
    assert world.status(world.node, calls.drawing(contract)) == status
    assert set(members(calls, contract)) == {who.node_id for who in world.providers[::2] if status == "ok"}


def test_a_third_cannot_hold_up_the_others() -> None:
    calls = Calls(town(*["a", "b", "c", "d"], *["engine 1"] * 8))
    assert len(drawn(calls, deployed(calls, **wasm(calls))).candidates) == 8


@pytest.mark.parametrize(
    ("engines", "proof", "candidates"),
    [
        ("1", TRUST, 1),
        ("12", TRUST, 0),
        ("112", TRUST, 2),
        ("1122", TRUST, 0),
        ("1112", QUORUM, 3),
        ("1122", QUORUM, 0),
    ],
)
def test_small_networks(engines: str, proof: Any, candidates: int) -> None:
    calls = Calls(town(*engines))
    contract = deployed(calls, **wasm(calls), proof=proof)
    if candidates:
        assert len(drawn(calls, contract).candidates) == candidates
    else:
        assert calls.world.status(calls.world.node, calls.drawing(contract)) == "panel_too_small"


def test_who_upgrades_leaves_its_place_to_nobody() -> None:
    """Otherwise those who do not upgrade would get the whole panel in the end."""
    calls = Calls(town(*["engine 1"] * 12))
    contract = deployed(calls, **wasm(calls))
    drawn(calls, contract)
    before = members(calls, contract)
    places = [place for place, who in enumerate(calls.world.providers) if who.node_id in before]
    upgrades(calls.world, places[0])
    assert set(members(calls, contract)) == set(before) - {calls.world.providers[places[0]].node_id}
    assert calls.world.status(calls.world.node, calls.drawing(contract)) == "too_early"
    upgrades(calls.world, places[1])
    calls.world.now += 1
    assert len(drawn(calls, contract).candidates) == 10


def test_half_of_the_operators_cannot_underbid_the_others_away() -> None:
    calls = Calls(town(*["engine 1"] * 12))
    upgrades(calls.world, *range(6), engine="engine 1", prices=FREE)
    assert len(drawn(calls, deployed(calls)).candidates) == 12
    upgrades(calls.world, 6, engine="engine 1", prices=FREE)
    assert len(drawn(calls, deployed(calls)).candidates) == 7


def test_a_panel_with_an_absurd_price_fits_into_a_snapshot() -> None:
    calls = Calls(town("engine 1", "engine 1"))
    upgrades(calls.world, 0, prices=msgspec.structs.replace(FREE, base_micro=AMOUNT_MAX))
    drawn(calls, deployed(calls, proof=TRUST))
    calls.world.crash()


def test_price_and_engine_together_leave_out_no_half() -> None:
    """Four friends ask for nothing. With three others they are the majority on one engine, and among these seven they
    would be the majority that is cheap."""
    calls = Calls(town(*["engine 1"] * 7, *["engine 2"] * 5))
    upgrades(calls.world, *range(4), engine="engine 1", prices=FREE)
    assert len(drawn(calls, deployed(calls, **wasm(calls))).candidates) == 7
    dear = msgspec.structs.replace(FREE, base_micro=10**9)
    upgrades(calls.world, 4, engine="engine 1", prices=dear)
    answer = calls.world.post(calls.world.node, calls.drawing(deployed(calls, **wasm(calls)))).answer
    assert answer.status == "panel_too_small"
