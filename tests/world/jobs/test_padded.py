"""Padded jobs look the same on the wire and on the ledger, whatever their data."""

from __future__ import annotations

import asyncio
from dataclasses import replace as changed

import pytest
from msgspec.structs import replace
from tests.world.network.anonymous import padded
from tests.world.simulation.world import World, play

from quorate import errors
from quorate.model.job import Job
from quorate.model.serialization.codec import decode
from quorate.model.units import MIB
from quorate.privacy.tiers import padded as tier


@pytest.mark.slow
def test_small_and_large_jobs_leave_together_and_have_the_same_sizes_usage_price_and_time() -> None:
    async def story(world: World) -> None:
        client, nouns = world.customers[0], list[bytes]()
        world.wire.taps.append(lambda source, target, envelope: nouns.append(envelope))

        async def shape(after_s: float, given: bytes) -> object:
            await asyncio.sleep(after_s)
            job = await client.submit(padded(world, given))
            found = await client.wait(job)
            assert (found.decrypt(), await client.logs(job)) == (given[::-1], b"")
            receipt = await client.receipt(job)
            sent, blank = decode(receipt.job.body, Job), bytes(32)
            claims = {
                replace(one.body, vote=one.body.vote.fuel_bucket, result_digest=blank, log_digest=blank)
                for part in receipt.rounds
                for one in part.openings
            }
            assert {claim.vote for claim in claims} == {sent.core.limits.fuel}
            took_s = round((await client.status(job)).elapsed_ms / 1000)
            return sent.core.started_ms, sent.input_bytes, claims, found.paid_micro, took_s

        await asyncio.sleep(5 - asyncio.get_running_loop().time() % 5)
        small, large = await asyncio.gather(shape(0.3, b"\x80\0"), shape(3, b"long 3 " + bytes(40_000) + b"aloud"))
        assert small == large
        assert not [said for said in nouns if b"epulse" in said or b"gstarted" in said]

    play(story, providers=3)


def test_what_cannot_be_padded_is_refused_by_name() -> None:
    async def story(world: World) -> None:
        client, draft = world.customers[0], padded(world, b"")
        with pytest.raises(errors.TooLarge, match="16 MiB"):
            await client.submit(changed(draft, input=bytes(16 * MIB)))
        with pytest.raises(errors.ContradictoryOptions, match="array"):
            await client.quote(changed(draft, elements=2))
        with pytest.raises(errors.InvalidField, match="transfer_ms"):
            await client.submit(changed(draft, timeouts=replace(draft.timeouts, transfer_ms=4_000)))

    play(story, providers=0)


@pytest.mark.parametrize("wrong", [b"", bytes(9), b"\x80\x01\0"])
def test_bytes_without_the_mark_do_not_open(wrong: bytes) -> None:
    with pytest.raises(errors.BadSeal):
        tier.unpadded(wrong)
