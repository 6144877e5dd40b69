"""Shamir shares of a key, and the shares and value of the threshold coin, against the interpolation of MPyC."""

from __future__ import annotations

import json
import subprocess
import sys
from importlib.util import find_spec
from random import Random

import pytest
from tests.support.long_mode import FRESH, sample

from quorate.crypto import ristretto, shamir
from quorate.crypto.threshold_coin import Coin, Holders, public_key

pytestmark = [pytest.mark.slow, pytest.mark.skipif(not find_spec("mpyc"), reason="needs make guests")]
RECOMBINE = """
import json, sys
from mpyc import finfields, thresha
prime, cases = json.load(sys.stdin)
field = finfields.GF(prime)
print([thresha.recombine(field, [(x, [field(y)]) for x, y in case])[0].value for case in cases])
"""


def recombined(prime: int, cases: list[list[tuple[int, int]]]) -> list[int]:
    """In a process of its own, because an import of MPyC reads the command line and replaces the event loop."""
    command = [sys.executable, "-c", RECOMBINE, "--no-log", "--no-numpy", "--no-gmpy2", "--no-uvloop"]
    return json.loads(subprocess.check_output(command, input=json.dumps([prime, cases]), text=True, timeout=60))


def test_mpyc_joins_our_shares_to_the_same_key() -> None:
    dice = Random(FRESH)
    keys, cases = [bytes(32), b"\xff" * 32, *(dice.randbytes(32) for _ in range(sample(20, large=500)))], []
    for key in keys:
        needed, holders = sorted(dice.choices(range(1, 17), k=2))
        shares = dice.sample(list(enumerate(shamir.split(key, holders, needed, dice.randbytes), 1)), needed)
        assert shamir.join(dict(shares)) == key
        cases.append([(place, int.from_bytes(share)) for place, share in shares])
    assert recombined(shamir.PRIME, cases) == [int.from_bytes(key) for key in keys]


def test_the_coin_is_its_name_times_the_key_that_mpyc_joins() -> None:
    dice = Random(FRESH)
    seeds = [dice.randbytes(32) for _ in range(4)]
    holders = Holders(b"context", tuple(map(public_key, seeds)), (2, 1, 3, 2), 5)
    coin = Coin(holders, enumerate(map(holders.deal, seeds)))
    shares = [int.from_bytes(share, "little") for seed in seeds for share in coin._received(seed)]
    (key,) = recombined(ristretto.ORDER, [dice.sample(list(enumerate(shares, 1)), holders.threshold)])
    tosses = {at: coin.toss(seeds[at], b"name") for at in dice.sample(range(4), 3)}
    assert coin.value(tosses) == ristretto.times(ristretto.scalar(key), coin._base(b"name"))
