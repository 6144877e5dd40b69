"""A pinned container sees the same files in memory, on a disk and in an overlay, and keeps the results of version 2."""

from __future__ import annotations

import asyncio
import shutil
import tarfile
import tempfile
from collections.abc import Callable, Iterator
from pathlib import Path

import msgspec
import pytest
from tests.support.programs.images import entry, layer, require_containers

from quorate.crypto.digests import blob_digest
from quorate.execute.containers.engine import Containers
from quorate.execute.containers.layers import WORK
from quorate.execute.containers.packing import layer_of_programs, oci_archive
from quorate.execute.containers.task import ContainerTask, container_entry
from quorate.execute.engine import Limits
from quorate.model.program import CONTAINER_DISK
from quorate.model.runs.workspace import NO_WORKSPACE, RunFile
from quorate.model.units import MIB

pytestmark = pytest.mark.slow
TOOLS = ("bash", "cp", "date", "ln", "ls", "make", "mkdir", "mktemp", "rm", "stat", "tar", "touch")
PLACES = ("/work", "/tmp", "/var/tmp", "/dev/shm", "/opt")
MAKEFILE = b"SHELL = /bin/bash\nout: source\n\t@echo made; echo > out\n"
SENT_MAKEFILE = f"/{WORK}/Makefile"
DATES = """
makefile={makefile}; cd {place}; mkdir -p d/e x
echo > d/a; touch -d @1500000000 d/a d/e; touch -d @1500000000.25 d/b; cp -p d/a d/c; cp -p /opt/old d/old
tar -cf t.tar d; tar -xf t.tar -C x
touch -d @9000000000 late; touch -d @-9000000000 early; ln d/a linked
echo $(stat -c %.2Y d/b) $(stat -c %Y d/c d/old x/d/a x/d/e x/d/old late early) $(stat -c '%h %s' d/a)
build() {{ make -s -f $makefile; echo -n .; }}
echo > source; build; build; touch source; build; touch -d @1500000000 source; build; cp -p /opt/old out; build; echo
"""
READ_BACK = "1500000000.25 1500000000 1400000000 1500000000 1500000000 1400000000 4294967296 -4294967295 2 1\n"
STATUS = """
mkdir -p f/g f/h many; for n in {1..300}; do : > many/$n; done; echo > gone; rm gone; : > new; ln new f/new
stat -c '%n %h %s %b %.9Y %.9Z' . f f/g new MAKEFILE /opt/old
""".replace("MAKEFILE", SENT_MAKEFILE)
Run = Callable[..., str]


@pytest.fixture(scope="module")
def run(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Run]:
    require_containers()
    if not all(map(shutil.which, TOOLS)):
        pytest.skip(f"not installed: one of {TOOLS}")
    dated = layer(
        entry("opt/kept", type=tarfile.DIRTYPE, mtime=1_300_000_000),
        entry("opt/old", b"old", mtime=1_400_000_000),
        entry("srv/tool"),
    )
    image = oci_archive([layer_of_programs(*TOOLS), dated], {"config": {"WorkingDir": "/srv"}})
    with asyncio.Runner() as runner, tempfile.TemporaryDirectory(dir="/var/tmp") as disk:
        containers = Containers(tmp_path_factory.mktemp("dates") / "roots", 1)
        containers.result_root = Path(disk)
        runner.run(containers.start())
        if CONTAINER_DISK not in containers.capabilities:
            pytest.skip("/var/tmp cannot hold the files of a container")

        def run_script(script: str, *, version: int = 3, is_on_disk: bool = False, start: str = "/work") -> str:
            files, environment = (RunFile("Makefile", MAKEFILE),), ("PATH=/bin", f"PWD={start}")
            task = ContainerTask(
                id=b"job",
                module=image,
                digest=blob_digest(image),
                entry=container_entry("amd64", version=version),
                args=("-ec", script),
                limits=Limits(fuel=10**12, memory_bytes=64 * MIB, scratch_bytes=64 * MIB * is_on_disk),
                workspace=msgspec.structs.replace(NO_WORKSPACE, name="bash", environment=environment, files=files),
                started_ms=1_600_000_000_500,
                is_pinned=True,
                result_folder=tempfile.mkdtemp(dir=disk) if is_on_disk else "",
            )
            done = runner.run(containers.run(task))
            assert done.status == "success", done.log
            return done.output.decode()

        yield run_script
        runner.run(containers.close())


@pytest.mark.parametrize("start", ["/work", "/srv"])  # in the image's WORKDIR, the working directory is an overlay
@pytest.mark.parametrize("is_on_disk", [False, True])
def test_dates_are_read_back_in_every_writable_place(run: Run, is_on_disk: bool, start: str) -> None:
    script = (
        "".join(DATES.format(makefile=SENT_MAKEFILE, place=place) for place in PLACES) + "stat -c %Y /opt/kept /opt/old"
    )
    expected = f"{READ_BACK}made\n..made\n..made\n.\n" * len(PLACES) + "1300000000\n1400000000\n"
    assert run(script, is_on_disk=is_on_disk, start=start) == expected


@pytest.mark.parametrize("start", ["/work", "/srv"])
def test_memory_and_disk_show_the_same_status(run: Run, start: str) -> None:
    script = "".join(f"cd {place}{STATUS}ls -ai . f; stat -c '%i %h %s %.9Y' new many\n" for place in PLACES)
    script += "echo >> /opt/old; stat -c '%i %h %.9Y' /opt/old /opt/kept /; stat -f /work"
    assert run(script, start=start) == run(script, start=start, is_on_disk=True)


def test_the_file_systems_of_the_providers_kernel_are_hidden(run: Run) -> None:
    assert run("echo $(< /proc/filesystems)") == "nodev tmpfs\n"


def test_the_newer_shim_keeps_the_clock_the_seeds_and_the_status_of_version_2(run: Run) -> None:
    script = f"echo $RANDOM $SRANDOM; date +%s.%N; : > $(date +%s); touch -d @1 a; date +%s.%N; mktemp -u{STATUS}"
    assert run(script, version=2) == run(script) == run(script, is_on_disk=True)
