"""Shares of one key: enough of them give it, and fewer fit every key."""

from __future__ import annotations

from itertools import combinations
from random import Random

import pytest

from quorate.crypto.shamir import PRIME, SHARE_BYTES, join, split

KEY, OTHER = bytes(range(32)), b"\xff" * 32


@pytest.mark.parametrize(("holders", "needed"), [(2, 2), (3, 2), (5, 3), (8, 8)])
def test_enough_shares_give_the_key_and_one_fewer_does_not(holders: int, needed: int) -> None:
    shares = list(enumerate(split(KEY, holders, needed, Random(1).randbytes), 1))
    for count in range(1, holders + 1):
        assert {join(dict(some)) == KEY for some in combinations(shares, count)} == {count >= needed}


@pytest.mark.parametrize("place", [1, 2, 3])
def test_one_holder_alone_learns_nothing(place: int) -> None:
    """Each draw that gives a share for one key has exactly one twin that gives the same share for any other key."""
    drawn = int.from_bytes(Random(place).randbytes(SHARE_BYTES))
    twin = (drawn + (int.from_bytes(KEY) - int.from_bytes(OTHER)) * pow(place, -1, PRIME)) % PRIME
    ours, theirs = split(KEY, 3, 2, drawn.to_bytes), split(OTHER, 3, 2, twin.to_bytes)
    assert [one == other for one, other in zip(ours, theirs, strict=True)] == [at == place for at in (1, 2, 3)]
