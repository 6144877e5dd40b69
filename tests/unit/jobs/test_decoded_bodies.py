"""A remembering decoder gives the right values, and keeps a bounded number of them."""

from __future__ import annotations

import pytest
from tests.support.values import made

from quorate.jobs.decoded_bodies import LARGE_BODIES_MAX, SMALL_BODIES_MAX, SMALL_BYTES_MAX, create_cached_decoder
from quorate.model.serialization.codec import encode
from quorate.model.signing.signed_statements import Proven

pytestmark = pytest.mark.slow


@pytest.mark.parametrize(("size", "kept"), [(1, SMALL_BODIES_MAX), (SMALL_BYTES_MAX, LARGE_BODIES_MAX)])
def test_only_the_newest_bodies_stay_decoded(size: int, kept: int) -> None:
    proven_of = create_cached_decoder(Proven)
    values = [made(Proven, event=bytes(size), index=index) for index in range(kept + 1)]
    decoded = [proven_of(encode(value)) for value in values]
    assert decoded == values
    assert proven_of(encode(values[1])) is decoded[1]
    assert proven_of(encode(values[0])) is not decoded[0]
