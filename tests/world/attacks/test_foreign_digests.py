"""A tenant knows digests of another tenant, but not the bytes."""

from __future__ import annotations

import asyncio
from pathlib import Path
from unittest.mock import patch

import pytest
from tests.support.programs.data_sets import noise, sealed_set
from tests.world.jobs.test_data_sets import reading
from tests.world.network.endpoint_rows import CONTRACT
from tests.world.network.tenants import person, raw, restart
from tests.world.network.test_goodbyes import state_of, until
from tests.world.simulation.weather import Weather
from tests.world.simulation.world import World, play

from quorate.api import endpoints
from quorate.api.endpoints import data_sets
from quorate.api.endpoints.blobs import BlobName
from quorate.api.endpoints.data_sets import DataPiece, NamedChunk
from quorate.crypto.data_sealing import chunk_list, use_of
from quorate.crypto.digests import blob_digest, value_digest
from quorate.model.job_parts.dataset import DataOrder
from quorate.model.submission import Await
from quorate.model.units import Digest, NodeId
from quorate.node.transfers.range_requests import PeerRanges

pytestmark = pytest.mark.slow


def test_a_result_is_a_tenants_only_if_a_member_sends_its_bytes() -> None:
    given, fetch = noise(300_000), PeerRanges.fetch
    foreign: list[Digest] = []

    async def withheld(ranges: PeerRanges, peer: NodeId, digest: Digest, offset: int, size: int) -> bytes | None:
        return None if digest in foreign else await fetch(ranges, peer, digest, offset, size)

    async def story(world: World) -> None:
        ann, eve = await person(world, "ann", "research"), await person(world, "eve", "other")
        draft = world.draft(given, private=False)
        hers = await ann.client.wait(await ann.client.submit(draft))
        foreign.append(hers.outcome.delivered[0].result_digest)
        name = BlobName(foreign[0].hex())
        absent = await raw(eve.door, endpoints.get_blob, name)
        assert absent.status == 404
        with patch.object(PeerRanges, "fetch", withheld):
            job = await eve.client.submit(draft)
            await asyncio.sleep(3)
            await restart(world)
            await eve.door.ask(endpoints.wait, Await((bytes.fromhex(job),), 5_000, final=True, results=True))
            assert (await raw(eve.door, endpoints.get_blob, name)).body == absent.body
        job = await eve.client.submit(draft)
        await asyncio.sleep(3)
        await restart(world)
        assert (await eve.client.wait(job)).decrypt() == given[::-1]
        assert (await raw(eve.door, endpoints.get_blob, name)).status == 200

    play(story, providers=3)


def test_a_tenant_gets_only_the_chunks_that_it_has_sent() -> None:
    async def story(world: World) -> None:
        ann, eve = await person(world, "ann", "research"), await person(world, "eve", "other")
        data, (chunk,) = sealed_set({"a": b"secret"})
        order = DataOrder(label=blob_digest(b"label"), chunks=chunk_list(data))
        piece = DataPiece(use_of(order.chunks).digest.hex(), 0)

        async def seen() -> list[bytes]:
            await eve.door.ask(data_sets.hold_data, order)
            answers = [
                await raw(eve.door, data_sets.get_block, piece),
                await raw(eve.door, data_sets.check_chunk, piece),
            ]
            return [answer.body for answer in (*answers, await raw(eve.door, data_sets.held_data, None))]

        absent = await seen()
        await ann.door.ask(data_sets.hold_data, order)
        for sender, is_hidden in ((ann, True), (eve, False)):
            await sender.door.ask(data_sets.put_chunk, NamedChunk(piece.digest, 0, chunk))
            await restart(world)
            assert await sender.door.ask(data_sets.get_block, piece) == chunk
            assert (await seen() == absent) == is_hidden

    play(story, providers=1)


def test_a_peer_gets_from_the_node_only_what_its_own_open_job_needs(tmp_path: Path) -> None:
    async def story(world: World) -> None:
        ann, node, given = await person(world, "ann", "research"), world.nodes[0], noise(300_000)
        (tmp_path / "set").write_bytes(b"rows")
        await ann.client.add_data(tmp_path / "set")
        data, peers = await ann.client.data("set"), [world.nodes[1], *(world.computers[f"p0{n}"] for n in range(5))]

        async def served(digest: Digest) -> set[str]:
            return {one.node_id.hex() for one in peers if await one.node.fetcher.ranges.holds(node.node_id, digest)}

        await ann.client.deploy(CONTRACT)
        assert len(await served(blob_digest(CONTRACT))) == len(peers)
        for draft, digest in (
            (world.draft(given, "trust", private=False), blob_digest(given)),
            (reading(data), value_digest(chunk_list(data))),
        ):
            job = await ann.client.submit(draft)
            await until(lambda: any(state.rounds for state in node.role.jobs.live.values()))
            members = {slot.member.hex() for slot in state_of(world, job).current.slots}
            assert await served(digest) == members
            result = (await ann.client.wait(job)).outcome.delivered[0].result_digest
            await until(lambda: not node.role.jobs.live)
            assert await served(digest) == await served(result) == set()

    play(story, providers=5, nodes=2, weather=Weather(run_ms_min=3_000, run_ms_max=3_000))


def test_a_member_still_gets_its_input_from_a_node_that_has_forgotten_asking_it() -> None:
    async def story(world: World) -> None:
        node, given = world.nodes[0], noise(3_000_000)
        job = await world.submit(world.draft(given, "trust", private=False))
        await until(lambda: state_of(world, job).rounds, 0.0001)
        member = world.computers["p00"].node
        await world.computers["sequencer"].kill()
        await node.kill()
        await node.start()
        await asyncio.sleep(3)
        assert not node.role.jobs.live[bytes.fromhex(job)].rounds
        assert await member.fetcher.ranges.holds(node.node_id, blob_digest(given))
        assert not await world.nodes[1].node.fetcher.ranges.holds(node.node_id, blob_digest(given))
        await world.computers["sequencer"].start()
        assert await world.result(job) == given[::-1]

    play(story, providers=1, nodes=2)
