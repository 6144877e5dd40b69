"""A job for providers of an earlier release has its packages built in their edition."""

import subprocess

import pytest
from msgspec.structs import replace
from tests.e2e.runtimes.test_source_packages import forget, read_lock
from tests.support.commands import quorate
from tests.support.fakes.r_repositories import serve_repositories
from tests.support.networks.sites import answer, homes
from tests.support.older_release import FIFTH, has_commit, python_of
from tests.support.programs.projects import BUNDLE, open_author
from tests.support.programs.scripts import write

from quorate.client.drafting.request_to_job import RunRequest, builder_of
from quorate.environments.edition_builds import rebuild_lock
from quorate.execute.native.editions import EDITIONS
from quorate.execute.native.program import lock_of

pytestmark = pytest.mark.slow

THIRD_EDITION = EDITIONS[2]


@pytest.fixture(autouse=True)
def _project(capfd, monkeypatch, tmp_path):
    with open_author(capfd, monkeypatch, tmp_path), serve_repositories(tmp_path / "served", monkeypatch) as served:
        served.add("twigs", "1.0", files={"R/a.R": "count <- function() 21\n"})
        served.add("eyrie", "1.0", "Imports: twigs", {"R/a.R": "eggs <- function() 2 * twigs::count()\n"})
        write({"a.R": "cat(eyrie::eggs())"})
        yield


@pytest.mark.skipif(not has_commit(FIFTH), reason="needs the whole history: git fetch --unshallow")
def test_providers_of_release_0_5_0_build_the_packages_of_a_job(tmp_path):
    older = python_of(FIFTH, tmp_path / FIFTH)
    with homes() as sites:
        home = sites / "local"
        subprocess.run([older, "-m", "quorate", "--home", home, "localnet", "up", "--nodes", "3"], check=True)
        done = quorate(home, "run", "a.R", timeout_s=800)
        assert (done.returncode, done.stdout) == (0, "42"), done
        answer(home, "receipt", answer(home, "list")["jobs"][0]["job"], "--bundle", BUNDLE)
        assert answer(home, "verify", BUNDLE)["runtime"].endswith(THIRD_EDITION.entry())
        forget(read_lock())  # so far, the providers have found the client's results in the store of this machine
        done = quorate(home, "rerun", BUNDLE, "--network", timeout_s=800)
        assert (done.returncode, "same " in done.stdout) == (0, True), done


def test_each_packing_states_the_results_of_its_own_edition():
    newest = builder_of(RunRequest(program="a.R")).build().lanes.native.pack()
    for packing, edition in zip((newest, *newest.older), reversed(EDITIONS[2:]), strict=True):
        program, description = packing.finish().choices[0]
        lock = lock_of(description)
        assert program.entry == lock.edition == edition.entry()
    other_results = tuple(replace(build, sha256=bytes([place]) * 32) for place, build in enumerate(lock.builds))
    of_another_edition = replace(lock, edition="environment 0", builds=other_results)
    assert rebuild_lock(of_another_edition, THIRD_EDITION, print) == lock
