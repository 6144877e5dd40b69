"""Free service and credit follow from the operator's rules alone."""

from __future__ import annotations

from random import Random

from quorate.market.friends import DUE_MS, Circle, Favour, FriendRule, charged, favour_of, guarantor_of, with_defaults

ANNA, BEN, CARL, DORA = (bytes([number]) * 32 for number in range(4))
CIRCLE = Circle(
    rules={ANNA: FriendRule(True, 0), BEN: FriendRule(False, 1_000)},
    vouched={ANNA: (DORA,), BEN: (CARL,), CARL: (DORA,)},
)


def test_only_a_friend_of_a_friend_with_credit_gets_a_tenth() -> None:
    found = [favour_of(CIRCLE, node, {}) for node in (ANNA, BEN, CARL, DORA)]
    assert found == [Favour(True, 0), Favour(False, 1_000), Favour(False, 100), None]


def test_whoever_vouched_bears_the_default() -> None:
    circle = charged(CIRCLE, CARL, BEN, 80, 5)
    assert [favour_of(circle, node, {}).left_micro for node in (BEN, CARL)] == [920, 20]
    assert with_defaults(circle, DUE_MS) == circle
    after = with_defaults(circle, DUE_MS + 5)
    assert (after.debts[BEN].owed_micro, after.debts[CARL].owed_micro, favour_of(after, CARL, {})) == (80, 0, None)


def test_no_number_of_friends_of_friends_gets_more_than_the_operator_wrote() -> None:
    crowd, dice = tuple(bytes([number]) * 32 for number in range(10, 60)), Random(1)
    circle = Circle(rules=CIRCLE.rules, vouched={BEN: crowd})
    for step in range(1_000):
        node, price = dice.choice((BEN, *crowd)), dice.randint(1, 60)
        if (favour := favour_of(circle, node, {})) and price <= favour.left_micro:
            circle = charged(circle, node, guarantor_of(circle, node), price, step * DUE_MS // 100)
        circle = with_defaults(circle, step * DUE_MS // 100)
    assert 990 < sum(debt.owed_micro for debt in circle.debts.values()) <= 1_000
