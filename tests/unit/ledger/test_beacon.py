"""The coin of validators: whoever proposes and whoever is silent, a block has one draw."""

from __future__ import annotations

from functools import reduce
from itertools import combinations
from random import Random

import pytest
from tests.world.simulation.genesis import draw_seed, seat_keys

from quorate.crypto import ristretto
from quorate.crypto.threshold_coin import GENERATOR, PROOF_BYTES, Coin, Complaint, Holders
from quorate.errors import BadSignature, PeerError
from quorate.ledger.beacon import COMPLAINT, DealtCoin, Tossed, VotedBlock, allocate_shares
from quorate.ledger.validator_set import Council, vote_address
from quorate.model.nodes.consensus_port_types import Extension
from quorate.model.serialization.codec import encode
from quorate.model.units import Digest, Millis, NodeId
from quorate.model.validators import DrawShares, ValidatorSeat, ValidatorSet

pytestmark = pytest.mark.slow


EQUAL, NO_COIN = (1, 1, 1, 1), DealtCoin()
SEEDS = [draw_seed(f"v{seat}") for seat in range(9)]


def voted(powers: tuple[int, ...], coin: DealtCoin = NO_COIN, block: bytes = b"hash") -> VotedBlock:
    seats = tuple(
        ValidatorSeat(NodeId(bytes([at]) * 32), f"v{at}", power, bytes(64)) for at, power in enumerate(powers)
    )
    keys = tuple((seat.account, seat_keys(seat.operator)) for seat in seats)
    return VotedBlock(Digest(bytes(32)), Council(ValidatorSet(0, seats, Millis(0)), keys), 0, coin, (7, block))


def shares(block: VotedBlock) -> list[bytes]:
    return [block.share(seed) for seed in SEEDS[: len(block.holders.keys)]]


def shown(block: VotedBlock, votes: list[bytes], without: tuple[int, ...] = ()) -> Tossed:
    return block.toss_coin(encode(DrawShares(tuple(b"" if at in without else one for at, one in enumerate(votes)))))


def dealt(powers: tuple[int, ...]) -> DealtCoin:
    return shown(voted(powers), shares(voted(powers))).coin


def groups(count: int) -> list[tuple[int, ...]]:
    return [group for size in range(count + 1) for group in combinations(range(count), size)]


def crooked(holders: Holders, seed: bytes, dealing: bytes, *victims: int) -> bytes:
    """The dealing with wrong shares for `victims`, well signed."""
    body = bytearray(dealing[: -3 * PROOF_BYTES])
    for victim in victims:
        body[32 * (holders.threshold + holders.indexes_of(victim)[0])] ^= 1
    return holders.signed(seed, bytes(body))


def accepts(block: VotedBlock, seat: int, data: bytes) -> bool:
    return block.accepts(Extension(vote_address(seat_keys(f"v{seat}").vote), data))


@pytest.mark.parametrize("powers", [(1,), (2, 3), EQUAL, (1,) * 7, (30, 30, 30, 2, 2, 1, 1)])
def test_a_proposer_has_one_draw_whichever_votes_it_shows(powers: tuple[int, ...]) -> None:
    block, other = (voted(powers, dealt(powers), name) for name in (b"hash", b"other"))
    votes, draws = shares(block), set()
    for silent in groups(len(powers)):
        if 3 * sum(powers[seat] for seat in silent) < sum(powers):
            draws.add(shown(block, votes, silent).entropy)
        else:
            with pytest.raises(BadSignature, match="two thirds"):
                shown(block, votes, silent)
    (draw,) = draws
    assert draw not in (None, shown(other, shares(other)).entropy)
    with pytest.raises(BadSignature, match="only 0 validator"):
        shown(other, votes)


def test_the_coin_needs_the_secret_of_each_dealer_and_all_lots_of_the_threshold() -> None:
    holders, dealings = voted(EQUAL).holders, dealt(EQUAL).dealings
    assert [len(dealt((1,) * count).dealings) for count in (1, 2, 4, 7)] == [1, 2, 2, 3]
    coin = Coin(holders, dealings)
    tosses = {seat: toss for seat in range(3) if isinstance(toss := coin.toss(SEEDS[seat], b"name"), bytes)}
    key = reduce(ristretto.scalar_add, (holders._dealt(SEEDS[seat])[1] for seat, _ in dealings))
    value = ristretto.times(key, coin._base(b"name"))
    assert coin.value(tosses) == value
    coin._holders = holders._replace(threshold=2)
    assert coin.value(tosses) != value
    assert ristretto.base_times(ristretto.scalar(1)) == GENERATOR


def test_over_two_thirds_of_the_power_have_enough_lots_and_a_third_never_has() -> None:
    dice = Random(1)
    for _ in range(150):
        powers = tuple(dice.randint(1, dice.choice((3, 100, 10**9))) for _ in range(dice.randint(1, 8)))
        lots, threshold = allocate_shares(powers)
        assert sum(lots) <= 4 * len(powers)
        for group in groups(len(powers)):
            thrice = 3 * sum(powers[seat] for seat in group)
            reaches = sum(lots[seat] for seat in group) >= threshold
            assert thrice > sum(powers) if reaches else thrice <= 2 * sum(powers)
    assert allocate_shares((5,) * 64) == ((1,) * 64, 43)


def test_a_wrong_share_convicts_its_dealer_and_nobody_can_frame_an_honest_one() -> None:
    dealings, holders = shares(voted(EQUAL)), voted(EQUAL).holders
    dealings[0] = crooked(holders, SEEDS[0], dealings[0], 2)
    block = voted(EQUAL, shown(voted(EQUAL), dealings).coin)
    votes, rest = shares(block), DealtCoin(0, ((1, dealings[1]),))
    assert shown(block, votes) == (rest, shown(block, votes, (2,)).entropy, (bytes(32),))
    assert shown(block, votes, (0,)) == (rest, None, (bytes(32),))
    assert shown(voted(EQUAL, rest), shares(voted(EQUAL, rest)), (0,)).entropy
    with pytest.raises(BadSignature, match="the shares are right"):
        Coin(holders, dealt(EQUAL).dealings).check_complaint(2, Complaint(0, votes[2][2:]))
    assert not any(accepts(block, 2, COMPLAINT + bytes([dealer]) + votes[2][2:]) for dealer in (1, 3, 200))
    assert not accepts(block, 3, votes[2])


def test_a_point_has_one_form() -> None:
    """With a second form of the common secret, a holder would unmask nonsense, and so convict an honest dealer."""
    with pytest.raises(PeerError):
        ristretto.check_point(GENERATOR[:-1] + bytes([GENERATOR[-1] | 128]), "point")


@pytest.mark.parametrize("word", [0, 1])
def test_a_dealer_cannot_use_a_point_of_another(word: int) -> None:
    holders, (own, other, *_) = voted(EQUAL).holders, shares(voted(EQUAL))
    body, place = bytearray(own[: -3 * PROOF_BYTES]), slice(32 * word, 32 * word + 32)
    body[place] = other[place]
    with pytest.raises(PeerError):
        holders.check_dealing(0, holders.signed(SEEDS[0], bytes(body)))


def test_no_altered_or_borrowed_vote_counts() -> None:
    for block in (voted(EQUAL), voted(EQUAL, dealt(EQUAL))):
        good, borrowed, *_ = shares(block)
        flipped = (good[:at] + bytes([good[at] ^ 128]) + good[at + 1 :] for at in range(len(good)))
        assert accepts(block, 0, good)
        for bad in (b"", COMPLAINT, COMPLAINT + b"\0", good[:-1], good + b"\0", bytes(len(good)), borrowed, *flipped):
            assert not accepts(block, 0, bad)
    assert not accepts(voted((2, 2, 2, 2)), 0, shares(voted(EQUAL))[0]), "a dealing for other validators"
    assert voted(EQUAL).share(SEEDS[8]) == b""
