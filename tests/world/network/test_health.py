"""The status, the probe, the metric, the list of members and the dashboard report the same problems."""

from __future__ import annotations

import asyncio
from pathlib import Path
from unittest.mock import Mock

import pytest
from tests.world.ledger.test_validators import FOUR
from tests.world.simulation.computers import Computer
from tests.world.simulation.world import World, play

from quorate.api.endpoints import OWNER, operations
from quorate.api.error_codes import exit_code
from quorate.cli.machines.admission import summarize_offer
from quorate.dashboard.pages import network
from quorate.errors import NotServing
from quorate.node.deployment.control import diagnose_deployment
from quorate.node.handlers.health import condition_of, ledger_of, metrics_of
from quorate.node.handlers.peer_versions import Releases
from quorate.node.handlers.problem_reports import CHECK_EVERY_S, publish_problems


async def require_problem(computer: Computer, code: str, status: int, public: str) -> str:
    """Check every report of the one problem of `computer`. Return the error line of `quorate node status`."""
    view = condition_of(computer.node)
    assert [problem.code for problem in view.problems] == [code]
    with pytest.raises(NotServing) as refusal:
        await operations.readiness.call(computer.handlers, OWNER, None)
    assert refusal.value.message == public
    assert "quorate_ready 0\n" in metrics_of(computer.node)
    assert network._find_problem(view, ledger_of(computer.node)).sentence.lower() == public
    error = diagnose_deployment(Path("/no-home"), view)
    assert exit_code(error) == status
    return str(error)


@pytest.mark.slow
def test_a_halted_ledger_is_a_problem_of_every_member_until_it_continues() -> None:
    async def story(world: World) -> None:
        members = world.nodes[0], world.computers["p00"]
        for name in ("v2", "v3"):
            await world.computers[name].kill()
        await asyncio.sleep(45)
        for member in members:
            line = await require_problem(member, "ledger_halted", 75, "the ledger has halted")
            assert all(word in line for word in ("v2", "v3", "quorate node start"))
        for name in ("v2", "v3"):
            await world.computers[name].start()
        await asyncio.sleep(15)
        assert [condition_of(member.node).problems for member in members] == [(), ()]

    play(story, **FOUR)


@pytest.mark.slow
def test_a_sequencer_that_hangs_or_is_gone_is_a_problem() -> None:
    async def story(world: World) -> None:
        requester, sequencer = world.nodes[0], world.computers["sequencer"]
        await asyncio.sleep(1)
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(sequencer.node, "dispatch", Mock())
            await asyncio.sleep(45)
            await require_problem(requester, "ledger_halted", 75, "the ledger has halted")
        await asyncio.sleep(3)
        assert condition_of(requester.node).problems == ()
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(type(requester.node.transactions), "lack", "0 MiB are free")
            await require_problem(requester, "ledger_disk_full", 65, "the ledger's disk is full")
        await sequencer.kill()
        await asyncio.sleep(45)
        assert [problem.code for problem in condition_of(requester.node).problems] == ["ledger_unreachable"]
        await sequencer.start()

    play(story, providers=1)


def test_members_see_the_problems_and_the_offers_of_providers() -> None:
    async def story(world: World) -> None:
        provider = world.computers["p00"]
        provider.node.spawn(publish_problems(provider.node))

        async def list_reported() -> dict[str, tuple[str, ...]]:
            await asyncio.sleep(CHECK_EVERY_S + 1)
            members = (await world.nodes[0].node.part(Releases).view()).members
            return {member.id: member.problems for member in members if member.problems}

        provider.node.ports.transport.sees_second_copy = True
        assert await list_reported() == {provider.node_id.hex(): ("second_copy",)}
        await require_problem(provider, "second_copy", 62, "a second copy of the node is running with the same keys")
        provider.node.ports.transport.sees_second_copy = False
        assert await list_reported() == {}
        (listed,) = (await world.customers[0].providers()).providers
        offer = provider.role.publisher.offer
        assert (listed.is_listed, *summarize_offer(listed)[1:]) == (True, offer.memory_bytes_max, offer.slots)

    play(story, providers=1)
