"""Credits and stake, through the APIs of users and providers."""

from __future__ import annotations

import asyncio
from pathlib import Path
from random import Random

import msgspec
import pytest
from tests.support.values import made
from tests.world.simulation.customers import InnerDoor, customer
from tests.world.simulation.genesis import BALANCE_MICRO, FOUNDER, STAKE_MICRO
from tests.world.simulation.weather import Weather
from tests.world.simulation.world import World, play

from quorate import errors
from quorate.api import endpoints
from quorate.client.client import Client
from quorate.client.payments.money import order_of
from quorate.crypto.signing import Identity
from quorate.model.serialization.codec import encode
from quorate.model.transaction import DepositStake, Register, Remove, WithdrawOffer
from quorate.model.units import DAY_MS, HOUR_MS

pytestmark = pytest.mark.slow


def owner(world: World, name: str, folder: Path, door: str = "") -> Client:
    town = world.town
    return customer(world.computers[door or name], town.identities[name], town.genesis, folder, town.dice(name + door))


@pytest.mark.parametrize("validators", [0, 4])
def test_money_moves_once_although_letters_are_lost_and_doubled(tmp_path: Path, validators: int) -> None:
    async def story(world: World) -> None:
        await world.join("p01")
        user, provider = world.customers[0], owner(world, "p01", tmp_path)
        await asyncio.sleep(10)
        for _ in range(10):
            left = await user.send(100, "p01")
        assert left.balance_micro == BALANCE_MICRO - 1_000
        await provider.add_stake(900)
        view = await provider.take_stake(400)
        assert (view.balance_micro, view.stake_micro, view.leaving[0].amount_micro) == (100, STAKE_MICRO + 500, 400)
        with pytest.raises(errors.StakeLocked, match=r"lent.*500 micro"):
            await provider.take_stake(501)
        with pytest.raises(errors.TooFewCredits, match="withdrawn stake"):
            await provider.send(101, "customer0")

    play(story, validators=validators, providers=1, weather=Weather(drop_per_mille=150, duplicate_per_mille=300))


def test_a_removed_member_gets_its_stake_through_another_door(tmp_path: Path) -> None:
    async def story(world: World) -> None:
        await world.remove("p00")
        await asyncio.sleep(1)
        with pytest.raises(errors.NotAMember, match="--of"):
            await owner(world, "p00", tmp_path).account()
        asyncio.get_running_loop().leap((8 * DAY_MS + 2 * HOUR_MS) / 1000)
        await owner(world, "p00", tmp_path, door="node0").send(STAKE_MICRO, "customer0")
        assert (await world.customers[0].account()).balance_micro == BALANCE_MICRO + STAKE_MICRO

    play(story, providers=1, longest_s=10**6)


def test_a_provider_without_a_stake_offers_as_soon_as_it_has_one(tmp_path: Path) -> None:
    async def story(world: World) -> None:
        provider, trade = owner(world, "p00", tmp_path), world.nodes[0].role.market
        with pytest.raises(errors.StakeLocked, match="node drain"):
            await provider.take_stake(STAKE_MICRO)
        await world.post("p00", WithdrawOffer(network=world.town.network, issued_ms=world.nodes[0].clock.now_ms()))
        await provider.take_stake(STAKE_MICRO)
        await world.customers[0].send(5_000, "p00")
        await asyncio.sleep(5)
        assert trade.standing_offers() == 0
        await provider.add_stake(5_000)
        await asyncio.sleep(5)
        assert trade.standing_offers() == 1

    play(story, providers=1)


def test_a_newcomer_gets_no_money_by_calling_itself_like_another() -> None:
    async def story(world: World) -> None:
        await world.remove("p00")
        for name in ("p00", world.computers["p01"].node_id.hex()[:8]):
            bundle = Identity.generate(
                world.computers["p01"].node.identity.bundle.suite, Random(f"thief {name}").randbytes
            ).bundle
            words = {"role": "provider", "name": name, "operator": "thief", "neighbourhood": "thief"}
            assert (
                await world.post(FOUNDER, Register(network=world.town.network, bundle=bundle, user=None, **words))
                == "ok"
            )
            await asyncio.sleep(5)
            with pytest.raises(errors.UnknownAccount, match="also matches another current or former member"):
                await world.customers[0].send(1, name)

    play(story, providers=2)


def test_wrong_orders_are_refused_by_name_and_move_nothing() -> None:
    async def story(world: World) -> None:
        user, door, network = world.customers[0], InnerDoor(world.nodes[0]), world.town.network
        for kind, amount, to in (
            (errors.UnknownAccount, 1, "nobody"),
            (errors.UnknownAccount, 1, "0" * 64),
            (errors.InvalidField, 1, "../jobs"),
            (errors.InvalidField, 1, "customer0"),
            (errors.InvalidField, 0, "p00"),
            (errors.TooFewCredits, BALANCE_MICRO + 1, "p00"),
        ):
            with pytest.raises(kind):
                await user.send(amount, to)
        old = order_of(user._draw_verifier, made(DepositStake, network=network, amount_micro=1))
        altered = msgspec.structs.replace(old.transaction, body=encode(made(DepositStake, network=network)))
        for kind, order in (
            (errors.ClockSkew, old),
            (errors.BadSignature, msgspec.structs.replace(old, transaction=altered)),
            (errors.InvalidField, order_of(user._draw_verifier, made(Remove, network=network))),
        ):
            with pytest.raises(kind):
                await door.ask(endpoints.move, order)
        await world.computers["sequencer"].kill()
        with pytest.raises(errors.NoNetwork):
            await user.send(1, "p00")
        await world.computers["sequencer"].start()
        await asyncio.sleep(5)
        assert (await user.account()).balance_micro == BALANCE_MICRO

    play(story, providers=1)
