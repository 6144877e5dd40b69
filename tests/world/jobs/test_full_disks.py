"""Jobs whose files are on the providers' disks: who is matched, and what a run at the limit costs its provider."""

from __future__ import annotations

import contextlib
from typing import Any

import pytest
from msgspec.structs import replace
from tests.world.jobs.test_named_votes import timed, voting_on
from tests.world.jobs.test_split_votes import INPUT, draft_in, only_job, paid, play_scripts
from tests.world.simulation import genesis
from tests.world.simulation.guests import output
from tests.world.simulation.world import World

from quorate.errors import JobFailed, JobRejected
from quorate.execute.native.editions import NEWEST_EDITION
from quorate.execute.native.program import NO_PACKAGES, native_program
from quorate.market.local_reputation import STRANGER
from quorate.model.program import NATIVE_DISK
from quorate.model.units import MIB, JobId

pytestmark = pytest.mark.slow

SCRIPT, LOCK = native_program(NO_PACKAGES, edition=NEWEST_EDITION)


def play_disks(story: Any, full: range, providers: int, without_disk: int = 0, **usual: Any) -> World:
    """The runs of the providers with the numbers `full` exceed the limit. The last `without_disk` offer no disk."""

    def offers(number: int, offer: Any) -> Any:
        disk = (NATIVE_DISK,) if number < providers - without_disk else ()
        return replace(offer, capabilities=(*offer.capabilities, *SCRIPT.capabilities, *disk))

    def differs(number: int) -> dict[str, Any]:
        return {"status": "scratch_limit", "output": b""} if number in full else usual

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(genesis, "LIMITS", replace(genesis.LIMITS, output_bytes=65 * MIB))
        return play_scripts(story, differs, providers=providers, offers=offers)


async def run_on_disk(world: World) -> bytes:
    limits = replace(draft_in(world).limits, output_bytes=65 * MIB)
    draft = draft_in(world, program=SCRIPT, module=LOCK, limits=limits, scratch_bytes=100 * MIB)
    return await world.result(await world.submit(draft))


def test_a_provider_that_alone_sees_the_limit_does_not_dissent_and_one_without_a_disk_is_not_drawn() -> None:
    async def story(world: World) -> None:
        assert await run_on_disk(world) == output(INPUT)

    state = only_job(play_disks(story, range(1), providers=8, without_disk=4))
    (tally,) = state.verdict.rounds
    assert (len(state.order), len(tally.agreed), len(tally.failed), tally.dissented) == (4, 3, 1, ())


def test_a_job_above_its_limit_ends_after_one_round_and_names_the_option() -> None:
    async def story(world: World) -> None:
        with pytest.raises(JobFailed, match=r"limit of 100 MiB, 262,144 files .* 200 levels.*--storage-mib"):
            await run_on_disk(world)

    world = play_disks(story, range(8), providers=8)
    assert len(only_job(world).rounds) == 1
    assert paid(world).total() == 4


def test_a_provider_that_alone_misses_the_limit_is_not_outvoted() -> None:
    async def story(world: World) -> None:
        with pytest.raises(JobRejected, match=r"limit of 100 MiB.*--storage-mib"):
            await run_on_disk(world)

    world = play_disks(story, range(3), providers=4)
    assert not only_job(world).verdict.accepted
    assert paid(world).total() == 4


@pytest.mark.parametrize(("full", "lowered"), [(1, 1), (3, 0), (4, 0)])
def test_the_limit_lowers_a_local_score_only_if_others_finish_the_job(full: int, lowered: int) -> None:
    async def story(world: World) -> None:
        with contextlib.suppress(JobFailed, JobRejected):
            await run_on_disk(world)
        await world.customers[0].wait_settled(only_job(world).job_id.hex())
        score = world.nodes[0].role.experience.load_scores(only_job(world).value.core)
        assert sum(score(f"operator-{number}") < STRANGER for number in range(4)) == lowered

    play_disks(story, range(full), providers=4)


def test_a_spot_check_repeats_a_job_with_its_disk_and_the_scope_of_its_vote() -> None:
    async def story(world: World) -> None:
        limits = replace(draft_in(world).limits, output_bytes=65 * MIB)
        changes = {"limits": limits, "scratch_bytes": 100 * MIB} | voting_on("out")
        job = await world.submit(draft_in(world, program=SCRIPT, module=LOCK, **changes))
        await world.customers[0].wait(job)
        checks = world.customers[0]._spot
        job_id = JobId(bytes.fromhex(job))
        draft = await checks._draft_of(job_id, await checks._job(job_id))
        assert (draft.votes_on_files, draft.scratch_bytes) == (True, 100 * MIB)

    play_disks(story, range(0), providers=4, **timed(0))
