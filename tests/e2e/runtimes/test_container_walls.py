"""Real containers under bubblewrap, without a network of nodes: what they can do, and where they are stopped."""

from __future__ import annotations

import asyncio
import os
import re
import shutil
import subprocess
import tempfile
import uuid
from collections.abc import Iterator
from pathlib import Path
from types import SimpleNamespace
from typing import NamedTuple

import msgspec
import pytest
from tests.support.programs.images import busybox_image, entry, layer, processes_with, require_containers
from tests.support.repository import ROOT

from quorate.client.formatting.run_endings import find_run_error
from quorate.client.local.local_run import describe_execution
from quorate.crypto.digests import blob_digest
from quorate.errors import InvalidField, QuotaReached, TooLarge
from quorate.execute import landlock
from quorate.execute.containers import roots as image_roots
from quorate.execute.containers.engine import Containers, diagnose_containers
from quorate.execute.containers.packing import oci_archive
from quorate.execute.containers.task import IMAGE_PATH, ContainerTask, LargeImage, container_entry
from quorate.execute.engine import Execution, Limits
from quorate.execute.named_votes import divide_execution
from quorate.execute.packages.cache import LIMIT_VARIABLE
from quorate.execute.sandbox.command import LAYERS, PROCESSES_MAX
from quorate.execute.sandbox.selftest import probe_isolation
from quorate.execute.sandbox.supervisors import JailSupervisors
from quorate.execute.worker_jail import machine_name
from quorate.model.job_parts.dataset import BLOCK_BYTES, DataFile, DataSet, chunk_count
from quorate.model.network import LIMITS_MAX
from quorate.model.program import REPEATABLE
from quorate.model.runs.large_files import LocalFile
from quorate.model.runs.output import STRAY_REMARK
from quorate.model.runs.workspace import NO_WORKSPACE, RunFile
from quorate.model.units import MIB

pytestmark = pytest.mark.slow
SENT = (RunFile("in/a.txt", b"b\na\n"), RunFile("notes", b"old"))


class Machine(NamedTuple):
    runner: asyncio.Runner
    containers: Containers
    image: bytes
    version: int = 1

    def task(self, script: str, name: str = "sh", **limits: int) -> ContainerTask:
        return ContainerTask(
            id=b"job",
            module=self.image,
            digest=blob_digest(self.image),
            entry=container_entry("amd64", version=self.version),
            args=("-c", script),
            stdin=b"typed",
            limits=Limits(**{"fuel": 10**12, "memory_bytes": 32 * MIB, "output_bytes": 10_000, **limits}),
            workspace=msgspec.structs.replace(NO_WORKSPACE, name=name, environment=("A=b=c",), files=SENT),
        )

    def run(self, script: str, name: str = "sh", **limits: int) -> Execution:
        return self.runner.run(self.containers.run(self.task(script, name, **limits)))


@pytest.fixture(scope="module")
def machine(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Machine]:
    require_containers()
    if shutil.which("gcc") is None:
        pytest.skip("not installed: gcc")
    folder = tmp_path_factory.mktemp("containers")
    subprocess.run(["gcc", "-pthread", ROOT / "tests/hostile/container_probe.c", "-o", folder / "probe"], check=True)
    with asyncio.Runner() as runner:
        containers = Containers(folder / "roots", 1)
        runner.run(containers.start())
        yield Machine(runner, containers, busybox_image(str(folder / "probe")))
        runner.run(containers.close())


@pytest.fixture(params=[1, 3])
def jail(machine: Machine, request: pytest.FixtureRequest) -> Machine:
    """The machine with a read-only root, and with a writable one."""
    return machine._replace(version=request.param)


@pytest.fixture
def writable(machine: Machine) -> Machine:
    return machine._replace(version=3)


def test_new_and_changed_files_come_back_and_the_next_guest_finds_none(jail: Machine) -> None:
    done = jail.run("cat; echo $A > /dev/stderr; sort in/a.txt > in/b; echo > notes; : >/tmp/x >/dev/shm/x; exit 3")
    assert (done.status, done.exit_code, done.output, done.log) == ("nonzero_exit", 3, b"typed", b"b=c\n")
    assert done.files == (RunFile("in/b", b"a\nb\n"), RunFile("notes", b"\n"))
    assert jail.run("ls /tmp; ls /dev/shm; ls in; cat notes").output == b"a.txt\nold"


def test_no_link_or_pipe_is_followed_to_a_result(jail: Machine) -> None:
    done = jail.run("ln -s /etc/passwd a; ln -s /etc b; mkfifo c; : > $'\\xff'; mkdir d; echo > d/e; chmod 0 d/e d")
    assert done.files == (RunFile("d/e", b"\n"),)
    assert b"left out of the result: 4 links" in done.log


@pytest.mark.parametrize(
    ("version", "changes", "names"), [(2, {}, b""), (3, {"profile": REPEATABLE}, b""), (3, {}, b"left out: link\n")]
)
def test_only_a_new_log_without_a_vote_names_what_was_left_out(
    machine: Machine, version: int, changes: dict[str, str], names: bytes
) -> None:
    task = msgspec.structs.replace(machine._replace(version=version).task("ln -s /tmp/b link"), **changes)
    done = machine.runner.run(machine.containers.run(task))
    assert done.log == b"left out of the result: 1 links, pipes, or names that a result cannot have\n" + names


def test_a_vote_on_files_covers_an_input_that_is_rewritten_with_the_same_bytes(writable: Machine) -> None:
    task = writable.task("echo same > sorted.txt; : >> kept.txt")
    files = (RunFile("kept.txt", b"same\n"), RunFile("sorted.txt", b"same\n"))
    workspace = msgspec.structs.replace(task.workspace, files=files, vote_on=("*.txt",))
    done = writable.runner.run(writable.containers.run(msgspec.structs.replace(task, workspace=workspace)))
    assert done.files == files[1:]


def test_a_vote_on_files_fails_if_a_pattern_names_what_was_left_out(writable: Machine) -> None:
    task = writable.task("mkdir out tmp; : > out/a.bam; : > tmp/c.bam; ln -s /tmp/b out/b.bam; ln -s /tmp/b other")
    vote_on = ("out/*.bam", "out/a.bam", "tmp/*.bam")
    task = msgspec.structs.replace(task, workspace=msgspec.structs.replace(task.workspace, vote_on=vote_on))
    divided = divide_execution(writable.runner.run(writable.containers.run(task)), vote_on, "")
    assert (divided.status, divided.unmatched) == ("aborted", ("out/*.bam", "tmp/*.bam"))
    error = find_run_error(SimpleNamespace(), LIMITS_MAX, describe_execution(divided, 1, None).elements, b"", None)
    assert "a result cannot contain: out/b.bam, tmp; fix: copy the file" in str(error)


def test_every_way_out_is_closed(jail: Machine) -> None:
    done = jail.run("probe; probe forks", memory_bytes=256 * MIB)
    *allowed, forks = done.output.splitlines()
    in_own_root = [b'creat("/bin/x", 0600)'] if jail.version == 3 else []
    assert allowed == [b"socket(AF_UNIX, SOCK_STREAM, 0)", *in_own_root]
    assert PROCESSES_MAX - 10 < int(forks) < PROCESSES_MAX


@pytest.mark.parametrize(
    ("script", "limits", "status"),
    [
        ("probe spreads", {}, "memory_limit"),
        ("probe hides", {}, "memory_limit"),
        ("probe sockets", {}, "memory_limit"),
        ("cat /dev/zero > /tmp/x", {}, "memory_limit"),
        ("cat /dev/zero > /tmp/x", {"disk_bytes": MIB}, "disk_limit"),
        ("yes", {}, "output_limit"),
        ("truncate -s 4000000000 hole", {}, "output_limit"),
        ("while :; do (echo >&2); done", {"fuel": 5 * 10**8}, "out_of_fuel"),
        ("sleep 100", {"run_ms": 300}, "wall_clock"),
    ],
)
def test_each_limit_holds(jail: Machine, script: str, limits: dict[str, int], status: str) -> None:
    done = jail.run(script, **limits)
    assert (done.status, done.output, done.log, done.files) == (status, b"", b"", ())


def test_the_memory_that_a_child_of_vfork_borrows_counts_once(jail: Machine) -> None:
    assert jail.run("probe borrows").status == "success"


@pytest.mark.parametrize("script", ["probe spins & probe spins", "probe wakes"])
def test_all_processes_together_keep_to_their_share(machine: Machine, tmp_path: Path, script: str) -> None:
    """The second program wakes itself whenever it is stopped. It is ended long before its time limit."""
    # A busy machine gives a guest hardly a twentieth of a core. The second program can defy only a smaller share.
    containers, seen_ms = Containers(tmp_path / "roots", 1, cpu_per_mille=50 if "&" in script else 10), [0]

    async def story() -> Execution:
        await containers.start()
        running = asyncio.create_task(containers.run(machine.task(script, run_ms=4_000 if "&" in script else 60_000)))
        while not running.done():
            seen_ms.extend(seen.cpu_ms for seen in containers.glimpses.values())
            await asyncio.sleep(0.1)
        await containers.close()
        return running.result()

    assert machine.runner.run(story()).status == "cpu_share"
    assert 0 < max(seen_ms) < (700 if "&" in script else 2_000)


def test_a_long_log_keeps_its_beginning_and_its_end(machine: Machine) -> None:
    assert machine.run("(echo first; yes | head -c 200000; echo error) >&2", log_bytes=12).log == b"first\nerror\n"


def test_a_command_that_cannot_start_is_the_job_s_fault(jail: Machine) -> None:
    assert jail.run("", name="--version").exit_code == 127


def test_a_running_container_is_not_root_shows_its_log_and_is_cancelled(jail: Machine) -> None:
    word, containers = uuid.uuid4().hex, jail.containers

    async def story() -> None:
        script = f"trap '' TERM; (sleep 99; : {word}) & echo here >&2; wait"
        running = asyncio.create_task(containers.run(jail.task(script)))
        while not ((seen := containers.glimpses.get(b"job")) and seen.stderr.data == b"here\n"):
            assert not running.done()
            await asyncio.sleep(0.02)
        users = set(re.findall(r"Uid:\t(\d+)", "".join(processes_with(word).values())))
        assert users == {str(os.geteuid() or 65_534)}
        assert await asyncio.wait_for(containers.cancel(b"job"), 60)  # before the script ends by itself
        assert processes_with(word) == {}
        assert (await running).status == "cancelled"

    jail.runner.run(story())


def test_the_provider_checks_an_image_itself(machine: Machine) -> None:
    with pytest.raises(InvalidField, match="outside the image"):
        machine._replace(image=oci_archive([layer(entry("../x"))], {})).run("")


def test_unused_images_make_room_and_used_ones_stay(
    machine: Machine, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv(LIMIT_VARIABLE, "3")
    monkeypatch.setattr(image_roots, "INLINE_UNPACKED_BYTES_MAX", MIB)
    roots = image_roots.ImageRoots(tmp_path, machine.containers.supervisors)
    images = (oci_archive([layer(entry(name, bytes(900_000)))], {}) for name in "abcd")
    first, *others = (machine._replace(image=image).task("") for image in images)

    async def story() -> None:
        async with roots.root_of(first):
            for task in others:
                async with roots.root_of(task):
                    pass

    machine.runner.run(story())
    assert {path.name for path in tmp_path.glob(f"roots/*/{image_roots.ROOT}/?")} == {"a", "c", "d"}


def revised(task: ContainerTask) -> ContainerTask:
    return msgspec.structs.replace(task, entry=container_entry("amd64", version=2))


def test_only_a_revised_run_has_a_name_a_scratch_folder_and_advice(machine: Machine) -> None:
    task = machine.task("busybox whoami; echo kept > /var/tmp/a; cat /var/tmp/a; echo > /outputs")
    done = machine.runner.run(machine.containers.run(revised(task)))
    assert (done.output, done.files) == (b"quorate\nkept\n", ())
    assert b"write results to /work" in done.log.splitlines()[-1]
    assert machine.runner.run(machine.containers.run(revised(machine.task("ls /var/tmp")))).output == b""
    released = machine.runner.run(machine.containers.run(task))  # it may vote beside a provider of release 0.5.0
    assert released.output == b""
    assert b"/work" not in released.log


def large_task(machine: Machine, sent: bytes, key: bytes, disk_bytes: int = 16 * MIB) -> ContainerTask:
    """Return a task that names the machine's image, and has `sent` as its data set."""

    async def read_block(place: int, number: int) -> bytes:
        return sent[number * BLOCK_BYTES : (number + 1) * BLOCK_BYTES]

    task = revised(machine.task("echo ran"))
    module = msgspec.json.encode(LargeImage(blob_digest(machine.image), disk_bytes))
    data = DataSet(key * 32, (DataFile("image", len(sent)),), (bytes(32),) * chunk_count(len(sent)))
    workspace = msgspec.structs.replace(task.workspace, data=(data,))
    return msgspec.structs.replace(
        task, module=module, digest=blob_digest(module), workspace=workspace, blocks=read_block
    )


def test_naming_a_large_image_does_not_give_the_root_of_another_job(machine: Machine) -> None:
    assert machine.runner.run(machine.containers.run(large_task(machine, machine.image, b"a"))).output == b"ran\n"
    with pytest.raises(InvalidField, match="not the one that the job names"):
        machine.runner.run(machine.containers.run(large_task(machine, busybox_image(), b"b")))
    named = large_task(machine, machine.image, b"a")
    without_data = msgspec.structs.replace(named, workspace=msgspec.structs.replace(named.workspace, data=()))
    with pytest.raises(InvalidField, match="not a saved image"):
        machine.runner.run(machine.containers.run(without_data))


def test_a_large_image_gets_no_more_room_than_it_states(machine: Machine) -> None:
    done = machine.runner.run(machine.containers.run(large_task(machine, machine.image, b"c", disk_bytes=1000)))
    assert "bytes when unpacked" in done.failure
    with pytest.raises(TooLarge):
        machine.runner.run(machine.containers.run(large_task(machine, machine.image, b"c", disk_bytes=1 << 35)))


def test_a_provider_without_room_refuses_a_large_image(machine: Machine, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv(LIMIT_VARIABLE, "1")
    with pytest.raises(QuotaReached, match="disk full"):
        machine.runner.run(machine.containers.run(large_task(machine, machine.image, b"d", disk_bytes=17 * MIB)))


def test_a_writable_root_opens_no_way_out(writable: Machine) -> None:
    setuid = "busybox cp /bin/busybox /id; chmod 6755 /id; /id -u; busybox grep ' / / ' /proc/self/mountinfo"
    user, mount = writable.run(f"probe root; {setuid}").output.splitlines()
    assert user == b"1000"
    assert b"rw,nosuid,nodev" in mount


def test_a_run_reports_a_read_only_root_only_if_it_has_one(jail: Machine) -> None:
    done = jail.run(": > /written")
    assert (done.status == "success") == (jail.version == 3)
    assert set(LAYERS) - set(done.layers) == ({"read_only_root"} if jail.version == 3 else set())


def test_no_change_of_the_root_reaches_the_next_job(writable: Machine) -> None:
    look = "cat /etc/ld.so.preload /etc/passwd; ls -l /bin /etc /var/tmp | busybox cut -c 1-10,57-"
    before = writable.run(look)
    changes = "echo /x.so > /etc/ld.so.preload; echo >> /etc/passwd; : > /var/tmp/x; chmod 0 /bin/probe; rm /bin/cat"
    assert writable.run(f"set -e; rm() {{ busybox rm $1; }}; {changes}").status == "success"
    after = writable.run(look)
    assert (after.status, after.output, after.log) == ("success", before.output, b"")


@pytest.mark.parametrize("target", ["/outputs/x", "/var/tmp/x"])
def test_files_in_the_root_count_towards_the_limits(writable: Machine, target: str) -> None:
    assert writable.run(f"mkdir /outputs; cat /dev/zero > {target}").status == "memory_limit"


def test_files_on_disk_do_not_count_as_memory_and_have_their_own_limit(writable: Machine) -> None:
    def run(script: str) -> Execution:
        task = writable.task(script, scratch_bytes=60 * MIB)
        with tempfile.TemporaryDirectory(dir="/var/tmp") as folder:  # /tmp may lie in memory
            done = writable.runner.run(writable.containers.run(msgspec.structs.replace(task, result_folder=folder)))
            assert os.listdir(folder) == []
        return done

    fill = "busybox dd if=/dev/zero bs=1M count=20"
    done = run(f"{fill} of=/var/tmp/a && {fill} of=/tmp/a && echo new > notes")
    assert (done.status, done.files) == ("success", (RunFile("notes", b"new\n"),))
    hidden = f"mkdir /d; exec 3> /d/a; busybox rm /d/a; {fill} count=70 >&3; while :; do :; done"
    assert run(hidden).status == "scratch_limit"
    assert run(f"mkdir /d; {fill} count=70 of=/d/a; chmod 0 /d").status == "scratch_limit"


def test_a_provider_offers_its_disk_for_containers(machine: Machine, tmp_path: Path) -> None:
    containers = Containers(tmp_path / "roots", 1)
    with tempfile.TemporaryDirectory(dir="/var/tmp") as folder:
        containers.result_root = Path(folder)
        machine.runner.run(containers.start())
        machine.runner.run(containers.close())
    assert set(containers.capabilities) - set(machine.containers.capabilities) == {"disk:container"}


def list_stray_files(machine: Machine, script: str, profile: str = "command") -> str:
    task = msgspec.structs.replace(machine.task(script), profile=profile)
    done = machine.runner.run(machine.containers.run(task))
    assert (done.status, done.files) == ("success", ())
    return done.log.removeprefix(STRAY_REMARK).decode().strip()


def test_files_outside_the_working_folder_are_named(writable: Machine) -> None:
    quiet = "mkdir -p /run /srv/.cache /lib/__pycache__; : >/run/a >/tmp/a >/srv/.cache/a >/lib/__pycache__/a"
    links = "ln -s / /top; ln -s /etc/passwd /secret; mkfifo /pipe"
    assert list_stray_files(writable, f"{quiet}; {links}") == ""
    many = "mkdir -p /a/b /outputs; for n in 1 2 3 4 5 6 7 8; do : > /a/b/$n; done; : > /outputs/x > $'/\\x1b\\xff'"
    assert list_stray_files(writable, many) == "'/\\x1b\\udcff', '/a/b/*', '/outputs/x'"
    deep = "for n in $(busybox seq 300); do mkdir -p folder-with-a-long-name && cd -P folder*; done 2> /dev/null"
    assert list_stray_files(writable, f"cd /; {deep}; :").startswith("'/folder-with-a-long-name/folder")


def test_a_voted_log_has_no_random_name(writable: Machine) -> None:
    script = "mkdir /outputs; : > /outputs/x; busybox mktemp -p /outputs; busybox mktemp -p /etc"
    assert list_stray_files(writable, script, REPEATABLE) == "'/etc/*', '/outputs/*', '/outputs/x'"


def test_large_inputs_are_plain_files_that_a_job_changes_only_for_itself(writable: Machine, tmp_path: Path) -> None:
    """The large input exceeds the job's memory, so reading it cannot have copied it."""
    (large := tmp_path / "large").write_bytes(bytes(40 * MIB))

    async def read_block(place: int, number: int) -> bytes:
        return (b"ACGT", writable.image)[place][number * BLOCK_BYTES : (number + 1) * BLOCK_BYTES]

    def run(script: str) -> Execution:
        task = large_task(writable, writable.image, b"e")
        image = msgspec.structs.replace(task.workspace.data[0], files=(DataFile(IMAGE_PATH, len(writable.image)),))
        data = (DataSet(bytes(32), (DataFile("ref/a", 2), DataFile("ref/b", 2)), (bytes(32),)), image)
        task = msgspec.structs.replace(
            task,
            entry=container_entry("amd64", version=3),
            args=("-c", script),
            workspace=msgspec.structs.replace(task.workspace, data=data),
            local_files=(LocalFile("in/large", str(large), 40 * MIB, large.stat().st_mtime_ns),),
            blocks=read_block,
        )
        return writable.runner.run(writable.containers.run(task))

    done = run("[ ! -L in/large ] && cat in/large | busybox wc -c; echo >> ref/a; : >> ref/b; busybox rm in/large")
    assert (done.output, done.log, done.files) == (b"%d\n" % (40 * MIB), b"", (RunFile("ref/a", b"AC\n"),))
    assert run("cat ref/a; ls -A . in").output == b"AC.:\nin\nnotes\nref\n\nin:\na.txt\nlarge\n"


def test_the_self_test_notices_walls_that_do_not_stand(machine: Machine, monkeypatch: pytest.MonkeyPatch) -> None:
    with tempfile.TemporaryDirectory(dir="/var/tmp") as folder:  # a warden does not see /tmp
        careless = Path(folder, "bwrap")
        careless.write_text(f'#!/bin/sh\nfirst="$1 $2"; shift 2; exec {shutil.which("bwrap")} $first --share-net "$@"')
        for path in (careless, careless.parent):
            path.chmod(0o755)
        monkeypatch.setenv("PATH", folder, prepend=os.pathsep)
        assert machine.runner.run(diagnose_containers()).endswith("these layers of protection: no_network")


def test_landlock_is_listed_only_where_the_probe_has_seen_it(machine: Machine, monkeypatch: pytest.MonkeyPatch) -> None:
    assert ("landlock" in machine.run(":").layers) == (landlock.abi() >= 2 and machine_name() == "x86_64")
    with tempfile.TemporaryDirectory(dir="/var/tmp") as folder, JailSupervisors() as supervisors:
        direct = Path(folder, "bwrap")
        direct.write_text(f'#!/bin/sh\nfirst="$1 $2"; shift $(($# - 3)); exec {shutil.which("bwrap")} $first "$@"')
        for path in (direct, direct.parent):
            path.chmod(0o755)
        monkeypatch.setenv("PATH", folder, prepend=os.pathsep)
        assert machine.runner.run(probe_isolation(supervisors, Path(folder))) == ""
        assert supervisors.layers == LAYERS


def test_the_self_test_says_what_is_missing(machine: Machine, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("PATH", str(tmp_path))
    assert "apt install bubblewrap" in machine.runner.run(diagnose_containers())
