"""Promises of uptime (S-C12, S-F4), and the one score of an operator (S-C46)."""

from __future__ import annotations

import pytest
from tests.support.ledger.ledger_juries import CAPABLE, decided, jury_of, settled
from tests.support.ledger.ledger_world import BOND, Notes, World

from quorate.ledger.accounts import get_holdings
from quorate.ledger.invariants import check
from quorate.ledger.state import with_account
from quorate.model.network_membership import UNINVITED
from quorate.model.payments.money import Uptime
from quorate.model.serialization.codec import Value
from quorate.model.transaction import PostOffer, Remove, TakeStake, WithdrawOffer
from quorate.model.units import HOUR_MS


class Shift:
    """One provider makes a promise. Another one posts each hour, so that the ledger has blocks."""

    def __init__(self, per_mille: int) -> None:
        self.world = World(providers=2, gate=200, signatures=Notes)
        self.who, self.per_mille = self.world.providers[0], per_mille
        self.post()

    def post(self) -> None:
        self.world.stand(self.who, uptime_per_mille=self.per_mille, expires_ms=self.world.now + 2 * HOUR_MS)

    def hours(self, count: int, *, there: bool = False) -> Shift:
        for _ in range(count):
            self.world.wait(HOUR_MS)
            self.world.stand(self.world.providers[1])
            if there:
                self.post()
        return self

    def lost(self) -> tuple[int, int]:
        """The stake that it has lost, and its score."""
        check(self.world.state)
        account = self.world.state.accounts[self.who.node_id]
        return 20_000 - account.stake_micro - account.leaving_micro, self.world.score(self.who.node_id)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("per_mille", "there", "away", "charged", "score"),
    [
        (1000, 3, 2, 0, 500),  # an offer covers two hours
        (1000, 3, 3, 1, 468),
        (1000, 0, 5, 3, 410),
        (900, 18, 4, 0, 500),  # 22 hours allow two
        (900, 18, 5, 1, 468),
        (1000, 0, 60, 24, 200),  # one bond at most, and never below the gate
        (0, 0, 60, 0, 500),
    ],
)
def test_missed_hours_cost_by_the_rule(per_mille: int, there: int, away: int, charged: int, score: int) -> None:
    shift = Shift(per_mille).hours(there, there=True).hours(away)
    shift.post()
    assert shift.lost() == (charged * BOND // 24, score)
    assert shift.hours(2, there=True).lost() == (charged * BOND // 24, score), "nothing is charged twice"
    shift.world.crash()


def test_the_ledger_shows_the_observed_uptime_of_one_who_is_still_away() -> None:
    shift = Shift(990).hours(6, there=True).hours(4)
    holdings = get_holdings(shift.world.state, shift.who.node_id, shift.world.now)
    assert holdings
    assert holdings.uptime == Uptime(promised_per_mille=990, hours=10, missed_hours=2)


def test_hours_without_a_block_do_not_count() -> None:
    shift = Shift(1000)
    shift.world.wait(100 * HOUR_MS)
    shift.post()
    assert shift.lost() == (0, 500)


def test_a_withdrawal_stops_the_clock() -> None:
    shift = Shift(1000)
    assert shift.world.status(shift.who, WithdrawOffer(shift.world.network, shift.world.now)) == "ok"
    shift.hours(10).post()
    assert shift.lost() == (0, 500)


@pytest.mark.parametrize("way", ["withdraws", "takes its stake", "leaves", "promises less"])
def test_nobody_gets_away_without_paying(way: str) -> None:
    shift = Shift(1000).hours(5)
    world = shift.world
    ways: dict[str, Value] = {
        "withdraws": WithdrawOffer(world.network, world.now),
        "takes its stake": TakeStake(world.network, 20_000, world.now + 1_000, bytes(32)),
        "leaves": Remove(world.network, shift.who.node_id),
        "promises less": PostOffer(world.network, world.signatures.sign(shift.who, world.offer(shift.who))),
    }
    assert world.status(shift.who, ways[way]) == "ok"
    assert shift.lost() == (3 * BOND // 24, 410)


@pytest.mark.parametrize(("operator", "status"), [("acme", "reputation_too_low"), (UNINVITED, "ok")])
def test_a_new_key_gains_nothing_but_strangers_do_not_answer_for_each_other(operator: str, status: str) -> None:
    world = World(providers=5, gate=200, signatures=Notes)
    old, *others, new = world.providers
    for who in (old, new):
        world.state = with_account(world.state, who.node_id, operator=operator)
    world.stand(old)
    first = settled(world)
    assert world.score(new.node_id) == (500 if operator == UNINVITED else 649)
    for who in others:
        world.stand(who, capabilities=CAPABLE)
    decided(jury_of(first), "right")
    assert world.status(new, PostOffer(world.network, world.signatures.sign(new, world.offer(new)))) == status
