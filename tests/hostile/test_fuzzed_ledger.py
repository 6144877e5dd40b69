"""The ledger given altered transactions, as if every signature in them were good: it answers each, and its money and
its indexes stay whole.

The transactions are those of a busy world, among them forced rounds, cancellations and slashings; each is altered many
times and applied to the state in which the true one was.
"""

from __future__ import annotations

from collections import Counter
from random import Random
from typing import NamedTuple

import msgspec
import pytest
from tests.hostile.mutations import Mutator
from tests.support.long_mode import seeds
from tests.world.simulation.weather import Weather
from tests.world.simulation.world import Habits, World, play

from quorate.errors import MalformedBytes
from quorate.ledger import invariants
from quorate.ledger.apply import apply
from quorate.ledger.blocks import Block, reapply_block
from quorate.ledger.genesis import genesis_state
from quorate.ledger.rule import BlockContext
from quorate.ledger.state import State
from quorate.ledger.transactions import read_transaction
from quorate.model.network import Genesis
from quorate.model.serialization.codec import Value, decode, encode, type_tag
from quorate.model.signing.signed_statements import Signed

pytestmark = pytest.mark.slow

VARIANTS = 12
"""Of each transaction."""


def believed(signed: Signed) -> None:
    """Whatever it says: behind a good signature there may be anything."""


class Book(NamedTuple):
    """What a sequencer has on its disk."""

    genesis: Genesis
    blocks: list[Block]


@pytest.fixture(scope="module")
def book() -> Book:
    """That of a world in bad weather, with members that keep silent and contradict themselves."""

    async def story(world: World) -> None:
        await world.work(40, Habits(proofs=("quorum of 3", "trust", "rerun 1 in 2"), cancel_per_mille=150))

    weather = Weather(drop_per_mille=50, kills_per_minute=40)
    world = play(story, seed=7, weather=weather, providers=8, members={"silence": 1, "equivocation": 1})
    rows = world.computers["sequencer"].disk.store.scan("block")
    return Book(world.town.genesis, [decode(row, Block) for _, row in rows])


@pytest.mark.parametrize("seed", seeds(5))
def test_altered_transactions_leave_the_ledger_whole(book: Book, seed: int) -> None:
    print(f"seed {seed}")
    dice = Random(seed)
    mutator, answers, state = Mutator(dice), Counter[str](), genesis_state(book.genesis)
    signers = sorted(key for key, _ in state.accounts.items())
    for block in book.blocks:
        for posted in block.transactions:
            true = read_transaction(posted.transaction)
            mutator.see(true.value)
            for _ in range(VARIANTS):
                signer = dice.choice(signers) if dice.random() < 0.1 else true.signer
                place = msgspec.structs.replace(true.signed, signer=signer)
                answers[tried(state, mutator.mutated(true.value), place, block)] += 1
        state, _ = reapply_block(state, block)
    assert answers["ok"] > 50, answers
    assert len(answers) > 20, answers


def tried(state: State, value: Value, place: Signed, block: Block) -> str:
    """The ledger's answer to `value` in the place of a transaction of `block`."""
    try:
        tx = read_transaction(msgspec.structs.replace(place, noun=type_tag(value), body=encode(value)))
    except MalformedBytes:
        return "not read"
    applied = apply(state, tx, BlockContext(block.height, block.time_ms, block.entropy), believed)
    if applied.fresh:
        assert invariants.list_violations(applied.state) == [], value
    else:
        assert applied.state is state
    return str(applied.status)
