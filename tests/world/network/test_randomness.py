"""A world takes all randomness that reaches its wire from its seed, and leaves the product's as it was."""

from __future__ import annotations

import secrets
from random import Random

import pytest
from tests.world.simulation.randomness import seeded_libraries
from tests.world.simulation.world import World, play

from quorate.crypto.wrapping import SealKey, unwrap, wrap
from quorate.errors import BadSeal

pytestmark = pytest.mark.slow


KEY = SealKey(bytes(32))


def drawn() -> tuple[bytes, bytes]:
    return wrap(KEY.public, b"secret", b"purpose"), secrets.token_bytes(16)


def test_one_seed_sends_the_same_bytes_in_a_private_job() -> None:
    async def story(world: World) -> None:
        assert await world.result(await world.submit(world.draft(b"abc", private=True))) == b"cba"

    first, again, other = (play(story, seed=seed, providers=3).trace() for seed in (1, 1, 2))
    assert first == again
    assert first != other


def test_the_library_opens_seeded_wraps() -> None:
    dice = Random(1)
    keys = [SealKey.generate(dice.randbytes) for _ in range(8)]
    with seeded_libraries(1):
        wraps = [wrap(key.public, b"secret", b"purpose") for key in keys]
    assert [unwrap(key, wrapped, b"purpose") for key, wrapped in zip(keys, wraps, strict=True)] == [b"secret"] * 8


@pytest.mark.parametrize(
    "public",
    [KEY.public[1:], b"\xff" * len(KEY.public), KEY.public[:-32] + bytes(32)],
    ids=["short", "no ML-KEM key", "small order"],
)
def test_a_world_refuses_the_keys_that_the_product_refuses(public: bytes) -> None:
    with seeded_libraries(1), pytest.raises(BadSeal):
        wrap(public, b"secret", b"purpose")


def test_nothing_repeats_after_a_world() -> None:
    inside, after = [], []
    for _ in range(2):
        with seeded_libraries(1):
            inside.append(drawn())
        after.append(drawn())
    assert inside[0] == inside[1]
    assert not set(after[0]) & set(after[1])
