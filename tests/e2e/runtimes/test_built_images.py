"""Images as a real builder writes them, from the request to the run."""

from __future__ import annotations

import asyncio
import shutil
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

import pytest
from tests.support.programs.images import require_containers

from quorate.client.drafting.containers import container_start
from quorate.client.drafting.request_to_job import RunRequest
from quorate.execute.containers.engine import Containers
from quorate.execute.containers.packing import layer_of_programs
from quorate.execute.containers.task import ContainerTask
from quorate.execute.engine import Execution, Limits
from quorate.model.program import PINNED_CONTAINER
from quorate.model.runs.workspace import RunFile, Workspace

pytestmark = pytest.mark.slow
SOURCES = {
    "Dockerfile": """
FROM scratch
ADD programs.tar /
COPY --chmod=4755 run /bin/su
WORKDIR /srv/my,app:1
COPY --chmod=755 run old ./
CMD ["./run"]
""",
    "run": "pwd; cat old sent > new; rm old; cd /work; echo > too; [ ! -u /bin/su ]",
    "old": "image ",
    "draws.c": """
#include <stdio.h>
#include <sys/random.h>
#include <time.h>
int main(void) {
    long drawn;
    getrandom(&drawn, sizeof drawn, 0);
    printf("%ld %ld %p", time(0), drawn, &drawn);
}
""",
}


class Built(NamedTuple):
    folder: Path
    runner: asyncio.Runner
    containers: Containers

    def run(self, *command: str, form: str = "oci", repeatable: bool = False) -> tuple[Execution, list[str]]:
        notes: list[str] = []
        saved = self.folder / f"{form}.tar"
        start = container_start(RunRequest(program=saved, arguments=command, repeatable=repeatable, note=notes.append))
        name, *arguments = start.request.arguments
        variables = tuple(f"{variable}={value}" for variable, value in start.request.environment.items())
        program, image = start.choices[0]
        assert program.capabilities[0] in self.containers.capabilities
        task = ContainerTask(
            id=b"job",
            module=image,
            digest=program.digest,
            entry=program.entry,
            args=tuple(arguments),
            limits=Limits(fuel=10**12),
            workspace=Workspace(name=name, environment=variables, files=(RunFile("sent", b"job"),), data=()),
            started_ms=1_600_000_000_000,
            is_pinned=program.kind == PINNED_CONTAINER,
        )
        return self.runner.run(self.containers.run(task)), notes


@pytest.fixture(scope="module")
def built(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Built]:
    require_containers()
    if not (shutil.which("buildah") and shutil.which("gcc")):
        pytest.skip("not installed: buildah and gcc")
    folder = tmp_path_factory.mktemp("built")
    for name, text in SOURCES.items():
        (folder / name).write_text(text)
    for options in (["-o", "draws"], ["-o", "alone", "-static"]):
        subprocess.run(["gcc", "draws.c", *options], cwd=folder, check=True)
    (folder / "programs.tar").write_bytes(layer_of_programs("sh", "cat", "rm", f"{folder}/draws", f"{folder}/alone"))
    store = tmp_path_factory.mktemp("s")
    for words in (
        "build --isolation chroot --layers -t tool .",
        "push --compression-format zstd tool oci-archive:oci.tar",
        "push tool docker-archive:docker.tar",
    ):
        buildah = ["buildah", "--root", store / "a", "--runroot", store / "b", "--storage-driver", "vfs"]
        subprocess.run([*buildah, *words.split()], cwd=folder, check=True)
    assert b"tar+zstd" in (folder / "oci.tar").read_bytes()
    with asyncio.Runner() as runner:
        containers = Containers(folder / "roots", 1)
        runner.run(containers.start())
        yield Built(folder, runner, containers)
        runner.run(containers.close())


@pytest.mark.parametrize("form", ["oci", "docker"])
def test_the_own_command_starts_in_its_folder_among_the_files_of_the_job(built: Built, form: str) -> None:
    for command in ((), ("sh", "run")):  # the second run finds what the first has removed
        done, notes = built.run(*command, form=form)
        assert (done.status, done.output, done.log, notes) == ("success", b"/srv/my,app:1\n", b"", [])
        assert done.files == (RunFile("new", b"image job"), RunFile("too", b"\n"))


def test_another_command_sees_only_the_files_of_the_job(built: Built) -> None:
    done, [note] = built.run("sh", "-c", "echo $PWD *")
    assert done.output == b"/work sent\n"
    assert "starts in /work, not in the image's WORKDIR" in note


def test_clock_and_random_numbers_are_pinned_only_for_a_vote(built: Built) -> None:
    first, second, real = (built.run("draws", repeatable=votes)[0].output.split() for votes in (True, True, False))
    assert first == second
    assert first[0] == b"1600000000"
    assert len({*first, *real}) == 6


def test_a_static_program_runs_and_is_named(built: Built) -> None:
    done, notes = built.run("alone", repeatable=True)
    assert int(done.output.split()[0]) > 1_700_000_000
    assert "'/bin/alone' is linked statically, so it sees the real clock" in notes[-1]
