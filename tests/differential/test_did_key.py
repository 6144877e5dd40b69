"""Our did:key, against the multibase and multicodec of `openvc-core`."""

from __future__ import annotations

from random import Random

import pytest
from openvc import multibase
from tests.support.long_mode import FRESH, sample

from quorate.crypto import did

pytestmark = pytest.mark.slow


def test_base58_and_the_code_of_a_key_are_those_of_openvc() -> None:
    dice = Random(FRESH)
    for _ in range(sample(100, large=5000)):
        data = bytes(dice.randrange(3)) + dice.randbytes(dice.randrange(70))
        text = multibase.b58btc_encode(data)
        assert (did._base58(data), did._unbase58(text)) == (text, data)
    for code in (0, 127, 128, did.BUNDLE_CODE, *did._CODES.values()):
        assert multibase.read_varint(did._varint(code)) == (code, len(did._varint(code)))
