"""The input of a sealed script comes with its brief, although it is larger than one inline blob."""

from __future__ import annotations

from typing import Any

import msgspec
import pytest
from tests.support.programs.data_sets import PEEK, noise
from tests.world.jobs.test_limits import offering
from tests.world.simulation.world import LIMITS, World, play

from quorate import Job
from quorate.messaging import envelopes
from quorate.messaging.blob_pieces import PIECE_BYTES, PIECED_BLOB_BYTES_MAX, join_pieces, split_blobs
from quorate.model.runs.workspace import NO_WORKSPACE, RunFile
from quorate.model.signing.signed_statements import INLINE_BLOB_BYTES_MAX
from quorate.model.units import MIB
from quorate.node.transfers.blob_fetcher import Fetcher

pytestmark = pytest.mark.slow


SCRIPT_BYTES = 100_000


@pytest.mark.parametrize("size", [0, INLINE_BLOB_BYTES_MAX, INLINE_BLOB_BYTES_MAX + 1, 3 * PIECE_BYTES, SCRIPT_BYTES])
def test_pieces_fit_into_parcels_and_join_to_the_same_blobs(size: int) -> None:
    blobs = [b"first", noise(size), noise(size), b"last"]
    parcels = list(split_blobs(blobs))
    assert max(map(len, parcels)) <= INLINE_BLOB_BYTES_MAX
    assert list(join_pieces(parcels)) == blobs


@pytest.mark.parametrize("case", ["sealed", "public", "too large", "limited bandwidth", "older providers"])
def test_members_fetch_every_input_but_that_of_a_sealed_script(case: str, monkeypatch: pytest.MonkeyPatch) -> None:
    fetchers, fetch = set[Fetcher](), Fetcher.fetch_from_owner

    async def note_and_fetch(self: Fetcher, *wish: Any) -> Any:
        fetchers.add(self)
        return await fetch(self, *wish)

    monkeypatch.setattr(Fetcher, "fetch_from_owner", note_and_fetch)
    offering(monkeypatch, *[{"bandwidth_bytes_per_s": MIB}] * 3)
    if case == "older providers":
        monkeypatch.setattr(envelopes, "join_pieces", iter)
    file = RunFile("trips.csv", noise(PIECED_BLOB_BYTES_MAX if case == "too large" else SCRIPT_BYTES))
    job = Job.builder().wasm(PEEK).workspace(msgspec.structs.replace(NO_WORKSPACE, files=(file,))).limits(LIMITS)
    job = job.public_input(b"") if case == "public" else job.private_input(b"").with_ownership_proof()
    job = job.resources(bandwidth_bytes_per_s=MIB) if case == "limited bandwidth" else job

    async def story(world: World) -> None:
        client = world.customers[0]
        view = await client.wait_settled(await client.submit(job.replication(3).proof("quorum", threshold=3).build()))
        assert view.agreed == 3

    play(story, providers=3, nodes=1)
    assert len(fetchers) == (0 if case == "sealed" else 3)
