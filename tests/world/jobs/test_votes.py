"""What a running validator makes of the votes of its engine, and which voters it names to CometBFT."""

from __future__ import annotations

import asyncio
from pathlib import Path

import pytest
from tests.unit.ledger.test_beacon import crooked
from tests.world.ledger.test_validators import FOUR, private_job, seated, until
from tests.world.simulation.genesis import STAKE_MICRO, seat_keys
from tests.world.simulation.world import World, play

from quorate.adapters.consensus.cometbft.abci import _REQUEST, AbciServer
from quorate.adapters.consensus.cometbft.files import EngineFiles
from quorate.crypto.digests import digest
from quorate.crypto.threshold_coin import Holders, public_key
from quorate.ledger.beacon import VotedBlock
from quorate.ledger.validator_set import vote_address
from quorate.model.nodes.consensus_port_types import Extension, Proposal

pytestmark = pytest.mark.slow


def test_the_beacon_of_a_job_comes_from_the_shares_in_the_votes() -> None:
    async def story(world: World) -> None:
        await private_job(world)
        state, blocks = world.money.state, world.town.engines.blocks
        (agreement,) = world.money.settlements
        opened = state.escrows[agreement].opened
        (drawing,) = (block for block in blocks if block.time_ms == opened.time_ms)
        before = blocks[blocks.index(drawing) - 1]
        coin = world.computers["v0"].role.application._state.coin
        voted = VotedBlock(state.network, state.council, 0, coin, (before.height, before.hash))
        assert opened.beacon == digest("beacon", voted.toss_coin(drawing.entries[0]).entropy or b"", agreement)

    play(story, **FOUR)


def test_a_vote_counts_only_with_the_voters_own_share_for_that_block() -> None:
    async def story(world: World) -> None:
        judge, voter = (world.computers[name].role.application for name in ("v0", "v1"))
        await until(lambda: judge._state.coin.dealings and voter._state.coin.dealings)
        height, address = judge.height + 1, vote_address(seat_keys("v1").vote)
        share = await voter.extend_vote(height, b"block")
        assert await judge.verify_vote(height, b"block", Extension(address, share))
        for bad in (
            Extension(address, b""),
            Extension(address, await voter.extend_vote(height, b"other")),
            Extension(address, await voter.extend_vote(height + 1, b"block")),
            Extension(address, await judge.extend_vote(height, b"block")),
            Extension(bytes(20), share),
        ):
            assert not await judge.verify_vote(height, b"block", bad)

    play(story, **FOUR)


def test_cometbft_is_told_the_power_of_each_changed_seat(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    async def story(world: World) -> None:
        application, told = world.computers["v0"].role.application, {}
        server, commit = AbciServer(application, EngineFiles(tmp_path), lambda peer: True), application.commit

        async def ask_and_commit() -> int:
            """Until the commit, the application repeats its answer to the decided block."""
            answer = await server._finalize(_REQUEST().finalize_block)
            told.update({update["pub_key"]["ed25519"]: update["power"] for update in answer["validator_updates"]})
            return await commit()

        monkeypatch.setattr(application, "commit", ask_and_commit)
        await world.join("v4")
        await seated(world, "v0", "v1", "v2", "v3", "v4")
        await world.remove("v2")
        await seated(world, "v0", "v1", "v3", "v4")
        assert told == {seat_keys("v4").vote: 1_000, seat_keys("v2").vote: 0}

    play(story, **FOUR)


def test_a_dealer_of_wrong_shares_loses_its_stake_and_the_draw_waits(monkeypatch: pytest.MonkeyPatch) -> None:
    honest = Holders.deal

    def deal(holders: Holders, seed: bytes) -> bytes:
        """The first of four seats runs its own software."""
        cheats = len(holders.keys) == 4 and public_key(seed) == holders.keys[0]
        return crooked(holders, seed, honest(holders, seed), 2, 3) if cheats else honest(holders, seed)

    async def story(world: World) -> None:
        cheat, *others = world.money.state.council.first.seats
        application = world.computers[others[0].operator].role.application
        job = asyncio.ensure_future(private_job(world))
        await until(lambda: application._state.accused)
        assert await application.prepare([b"entry"], [], 1 << 20) == []
        assert not await application.process(Proposal(0, 0, b"", (b"entry",))), "the entry would be lost"
        await job
        await seated(world, *(seat.operator for seat in others))
        council = world.money.state.council
        assert (council.banned, council.burnt_micro) == ((cheat.account,), STAKE_MICRO)
        await private_job(world)

    monkeypatch.setattr(Holders, "deal", deal)
    play(story, **FOUR)
