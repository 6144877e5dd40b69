"""Rewards from the network fee (S-C84)."""

from __future__ import annotations

from itertools import permutations

import msgspec
import pytest
from tests.support.ledger.ledger_juries import settled
from tests.support.ledger.ledger_world import Notes, World

from quorate.cli.machines.localnet import rules_of
from quorate.errors import InvalidField
from quorate.ledger.expiry import advance_state
from quorate.ledger.invariants import check
from quorate.ledger.rewards import collect_fee, distribute_rewards
from quorate.model.offer import prices_of
from quorate.model.units import HOUR_MS


def test_the_pot_is_shared_by_earnings_times_score_in_any_order_and_the_rest_stays() -> None:
    world = World(providers=3, signatures=Notes, fee_per_mille=100)
    keys = [who.node_id for who in world.providers]
    scores = world.state.scores.put(world.state.accounts[keys[0]].operator, 1_500)
    for order in permutations(zip(keys, (1_000, 1_000, 3_009), strict=True)):
        state = msgspec.structs.replace(world.state, scores=scores)
        for key, earned in order:
            state = collect_fee(state, key, earned)
        assert (state.pot_micro, distribute_rewards(state)) == (500, state)
        state = distribute_rewards(advance_state(state, 1, world.now + HOUR_MS))
        assert [state.accounts[key].movements[0].amount_micro for key in keys] == [214, 71, 214]
        assert state.pot_micro == 1
        check(state)


@pytest.mark.parametrize(("fee_per_mille", "whys"), [(0, ["price"]), (10, ["reward", "fee", "price"])])
def test_the_buyer_pays_the_same_with_and_without_a_fee(fee_per_mille: int, whys: list[str]) -> None:
    world = World(providers=1, signatures=Notes, fee_per_mille=fee_per_mille, archived=True)
    (who,), had = world.providers, world.balance(world.requester)
    world.stand(who, prices=prices_of(base=5_000))
    settled(world)
    assert (had - world.balance(world.requester), world.state.pot_micro) == (5_000, 5 * fee_per_mille)
    world.wait(HOUR_MS)
    world.stand(who)
    assert [one.why for one in world.state.accounts[who.node_id].movements] == whys
    assert (world.balance(who), world.state.pot_micro) == (6_000, 0)
    world.crash()


def test_a_founder_cannot_name_a_fee_above_a_tenth() -> None:
    assert rules_of(None, None, None, 10).fee_per_mille == 10
    with pytest.raises(InvalidField, match="fee_per_mille"):
        rules_of(None, None, None, 101)
