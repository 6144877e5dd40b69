"""Who has which secret. A job gives the right answer with a public key too, so no other test would notice one."""

from __future__ import annotations

from collections import Counter

import pytest

pytest.importorskip("numpy", reason="shares need the extra [shares]")

from tests.support.shares.sessions import PRODUCT, X, Y, plan_of

from quorate.model.shares.mpc_session import PLACES
from quorate.mpc.dealer import deal, join
from quorate.mpc.failures import NoHonestPair
from quorate.mpc.frames import Trio
from quorate.mpc.local_parties import run_three
from quorate.privacy.tiers.shares import input_parts

ONE, OTHER = b"1" * 32, b"2" * 32


def held(content_key: bytes) -> Counter[bytes]:
    """How many members have each secret."""
    wraps = [input_parts.member_secret(content_key, place) for place in PLACES]
    return Counter(wrap[at : at + 32] for wrap in wraps for at in range(0, len(wrap), 32))


def test_a_member_has_neither_the_seed_of_the_other_pair_nor_that_of_the_deal() -> None:
    assert sorted(held(ONE).values()) == [1] * 6 + [2] * 3 + [3]
    assert not {ONE, input_parts.deal_seed(ONE), *held(OTHER)} & set(held(ONE))
    assert input_parts.deal_seed(ONE) != input_parts.deal_seed(OTHER)


def test_no_part_tells_the_key_of_the_result() -> None:
    plan = plan_of(PRODUCT)
    dealt = deal(plan, [X, Y], ONE)
    ends = run_three(plan, dealt, {pair: bytes(pair) * 16 for pair in ((1, 2), (1, 3), (2, 3))})
    results = {place: end.result for place, end in ends.items()}
    assert join(plan, ONE, results).outputs[0].tolist() == (X * Y).tolist()
    with pytest.raises(NoHonestPair):
        join(plan, dealt[0], results)


def test_masks_and_greetings_need_the_pair_seed() -> None:
    one, other = (Trio(bytes(32), (bytes(32),) * 3, 1, {2: seed}) for seed in (ONE, OTHER))
    assert one.masks([bytes(32)] * 3) != other.masks([bytes(32)] * 3)
    assert one._tag(2, 1, b"said") != other._tag(2, 1, b"said")


def test_the_proof_of_a_share_needs_the_key_and_covers_status_and_share() -> None:
    given = (ONE, "success", b"a"), (OTHER, "success", b"a"), (ONE, "session_failed", b"a"), (ONE, "success", b"b")
    assert len({input_parts.share_proof(*each) for each in given}) == len(given)
