"""What a native service takes of a member's memory and disk, and how its members keep its packages."""

from __future__ import annotations

import asyncio
from pathlib import Path
from typing import Any

import pytest
from msgspec.structs import replace
from tests.support.fakes.scripted_apps import NATIVE, AppScript
from tests.world.products.apps import WorldApp
from tests.world.products.hosts import opened
from tests.world.simulation.world import World, play

from quorate.errors import DiskFull
from quorate.execute.packages.file_store import PackageFiles
from quorate.hosting.chunked_bodies import put_body
from quorate.hosting.merkle_dag import HeldPieces
from quorate.model.locks.environment_lock import EnvironmentLock
from quorate.model.locks.wheel_lock import Wheel
from quorate.model.services.service_slot import SeatSignature, SignedDraftResult
from quorate.model.units import MIB, NodeId
from quorate.node.roles.provider import wheels
from quorate.products.services.node.host import hosted_service, replica, service_host
from quorate.products.services.node.host.chunk_store import DraftChunks
from quorate.products.services.rules import draft_rules

pytestmark = pytest.mark.slow


def test_a_draft_ends_at_its_budget_and_the_other_messages_run_later(monkeypatch: pytest.MonkeyPatch) -> None:
    script = AppScript.install(monkeypatch)
    monkeypatch.setattr(replica, "DRAFT_BYTES", 1)

    async def story(world: World) -> None:
        service = await opened(world, **NATIVE)
        script.seat(service)
        bodies = [b"%d" % number for number in range(6)]
        answers = await asyncio.gather(*(service.send(body, body) for body in bodies))
        assert [reply.status for _, reply in answers] == [200] * 6
        assert (await service.check(), service.record.term) == (6, 1)
        assert [script.runs[0, body] for body in bodies] == [1] * 6
        kept = service.kept(service.leader)
        slots = [kept.history.entry_of(number).slot for number in range(1, 7)]
        assert [len(slot.messages) for slot in slots] == [1] * 6

        draft = draft_rules.describe_draft(1, slots[0])
        result = replace(draft, ends=(draft_rules.NOT_RUN,))
        signed = [SignedDraftResult(result, SeatSignature(one, bytes(64))) for one in service.record.members]
        for ends in ((), result.ends):
            block = draft_rules.build_block(slots[0], ends, [b""])
            assert draft_rules.judge_block(service.record, block, draft, signed) == "false"

        chunks = kept.replica.chunks
        needed = chunks.put(b"before")
        made = [DraftChunks(chunks).put(b"undone"), DraftChunks(chunks).put(b"before")]
        assert [chunks.has(one) for one in made] == [False, True]
        assert DraftChunks(chunks).has(needed)

    play(story, providers=4, hosts=True)


def test_a_member_keeps_and_lends_packages_and_spares_a_low_disk(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    AppScript.install(monkeypatch)
    tried: list[WorldApp] = []
    asked: list[NodeId] = []
    wheel = Wheel("a-1-py3-none-any.whl", bytes(32), 5)

    async def trial(app: WorldApp, *_: object) -> str:
        tried.append(app)
        return ""

    async def download(*_: object, sources: Any, others: list[NodeId]) -> bool:
        asked.extend(others)
        return False

    async def read_range(*_: object) -> bytes:
        return b"wheel"

    monkeypatch.setattr(WorldApp, "trial", trial)
    monkeypatch.setattr(hosted_service, "ASLEEP_MS", 1_000)
    monkeypatch.setattr(wheels, "download", download)
    monkeypatch.setattr(wheels, "PEERS_ASKED_MAX", 3)
    monkeypatch.setattr(service_host, "file_range", read_range)
    monkeypatch.setattr(service_host, "read_lock", lambda *_: EnvironmentLock(conda=(), wheels=(wheel,)))

    async def story(world: World) -> None:
        service = await opened(world, **NATIVE)
        await service.send(b"a")
        member, other = service.followers[:2]
        await member.kill()
        await member.start()
        await asyncio.sleep(12)
        kept = service.kept(member)
        assert kept.program.runner in tried
        assert service.kept(other).program.runner.closings == 0

        await service_host.build_supply(member.node, lambda: kept.record).elsewhere(bytes(32), 5, tmp_path / "a")
        assert set(asked) == set(kept.record.members) - {member.node_id}
        services, files = {kept.record.service: kept}, PackageFiles(tmp_path)
        asks = ((other.node_id, wheel.sha256), (other.node_id, b"x" * 32), (bytes(32), wheel.sha256))
        lent = [await service_host.lend_to_member(services, files, *ask, 0, 5) for ask in asks]
        assert lent == [b"wheel", None, None]

        member.node.disk.lack = "the disk is nearly full"
        with pytest.raises(DiskFull):
            await kept.replica.others.fetch_body(put_body(HeldPieces(), bytes(2 * MIB)))

    play(story, providers=4, hosts=True)
