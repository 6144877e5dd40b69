"""What a minority of the providers gets by the words and prices in its offers, with production nodes."""

from __future__ import annotations

import asyncio
import dataclasses
from typing import Any

import msgspec
import pytest
from tests.products.contracts.world.test_contract_calls import KEEPER, deposit
from tests.support.bytecode import wasm_contracts
from tests.support.values import made
from tests.world.simulation.guests import PROGRAM
from tests.world.simulation.world import World, play

from quorate import Job
from quorate.client.draft import Draft
from quorate.client.drafting.defaults import BUDGET_DEFAULT_MICRO, PAIR, QUORUM
from quorate.errors import CohortTooLarge
from quorate.execute.contract_declaration import contract_of
from quorate.execute.engine import RELEASED_ENGINE
from quorate.market.amount_formatting import in_credits
from quorate.model.offer import Prices

pytestmark = pytest.mark.slow


POOL, FRIENDS = 12, 4


async def offer(world: World, place: int, **changes: Any) -> None:
    """The provider has a new offer."""
    promise = world.computers[f"p{place:02}"].role.publisher
    promise.offer = msgspec.structs.replace(promise.offer, **changes)
    promise.renewal.set(world.computers[f"p{place:02}"].node.now())


async def known(world: World) -> None:
    """Waits until the customers' node knows the new offers."""
    await asyncio.sleep(30)
    assert world.nodes[0].role.market.standing_offers() >= len(world.town.providers)


def test_a_third_does_not_decide_every_job_while_the_others_upgrade() -> None:
    """Four providers that lie together call their engine by a name of their own."""

    async def story(world: World) -> None:
        for place in range(POOL):
            await offer(world, place, engine="a" if place < FRIENDS else f"engine {place % 2}")
        await known(world)
        job = await world.submit(world.draft(b"half way"))
        with pytest.raises(CohortTooLarge, match="wait until their upgrade is done"):
            await world.result(job)
        for place in range(FRIENDS, POOL):
            await offer(world, place, engine="engine 1")
        await known(world)
        assert await world.result(await world.submit(world.draft(b"done"))) == b"enod"

    world = play(story, providers=POOL, members={"colluder": FRIENDS})
    assert not world.jobs.wrong


def left_open(world: World) -> Draft:
    return dataclasses.replace(world.draft(b"half"), proof=QUORUM, left_open=frozenset({"proof"}))


@pytest.mark.parametrize("able", [{}, {"capabilities": ("tier:light",)}], ids=["same wares", "no runtime yet"])
def test_another_engine_at_half_of_the_providers_stops_no_job(able: dict[str, Any]) -> None:
    """The default proof shrinks to the two on the released engine. One that the user has demanded does not."""

    async def story(world: World) -> None:
        for place in range(2):
            await offer(world, place, engine=RELEASED_ENGINE)
            await offer(world, 2 + place, engine="unreleased-1", **able)
        await known(world)
        draft, quote = await world.customers[0].fit(left_open(world))
        assert (draft.proof, quote.engine) == (PAIR, RELEASED_ENGINE)
        assert await world.result(await world.submit(draft)) == b"flah"
        demanded, quote = await world.customers[0].fit(dataclasses.replace(world.draft(b"all"), proof=QUORUM))
        assert (demanded.proof, quote.error) == (QUORUM, "CohortTooLarge")
        assert "(rule engine removed 2); fix: request fewer replicas" in quote.detail

    play(story, providers=4)


@pytest.mark.parametrize("others", [1, 2])
def test_two_with_an_engine_of_their_own_get_no_job_for_themselves(others: int) -> None:
    async def story(world: World) -> None:
        for place in range(2 + others):
            await offer(world, place, engine="unreleased-1" if place < 2 else RELEASED_ENGINE)
        await known(world)
        if others == 1:
            with pytest.raises(CohortTooLarge, match="a quorum needs 3"):
                await world.customers[0].fit(left_open(world))
        else:
            assert (await world.customers[0].fit(left_open(world))).quote.engine == RELEASED_ENGINE

    play(story, providers=2 + others)


def test_bytecode_is_called_while_its_members_upgrade() -> None:
    """Its result is the same on every engine, so the members vote alike and the receipt holds. A WebAssembly contract
    has to wait."""

    async def story(world: World) -> None:
        for place in range(4):
            able = ("bytecode:contract", "wasm:contract", "tier:light")
            await offer(world, place, engine=f"engine {place % 2}", capabilities=able)
        await known(world)
        await deposit(world, await world.customers[0].deploy(KEEPER))
        with pytest.raises(CohortTooLarge, match="wait until their upgrade is done"):
            await world.customers[0].usual_proof(contract_of(wasm_contracts.one("i64.const 1", "i64")))

    play(story, providers=4)


def test_a_provider_that_asks_for_the_whole_budget_gets_no_job() -> None:
    def job(number: int) -> Draft:
        return Job.builder().wasm(PROGRAM).public_input(b"%d" % number).replication(3).build()

    async def story(world: World) -> None:
        dear = int(BUDGET_DEFAULT_MICRO / 3.1)
        await offer(world, 0, prices=made(Prices, base_micro=dear))
        await known(world)
        quote = await world.customers[0].quote(job(0))
        (line,) = quote.removed
        assert line.startswith(f"rule price removed {world.computers['p00'].node_id.hex()[:8]}: ")
        assert f"may cost {in_credits(dear)}, more than 10 times the median price" in line
        for number in range(6):
            await world.result(await world.submit(job(number)))

    world = play(story, providers=6)
    payments = (pay for ended in world.money.settlements.values() for pay in ended.payments)
    assert 0 < max(pay.amount_micro for pay in payments if pay.reason == "price") < 1_000
