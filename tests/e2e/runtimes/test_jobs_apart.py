"""Two jobs on one machine do not meet each other's locks, although they use the same files."""

import asyncio

import msgspec
import pytest
from tests.support.programs.native import STORE, native_task, native_visible
from tests.support.transport.meshes import until

from quorate.crypto.digests import blob_digest
from quorate.execute.containers.archive import PROCESSORS
from quorate.execute.containers.engine import Containers
from quorate.execute.containers.packing import layer_of_programs, oci_archive
from quorate.execute.containers.task import ContainerTask, container_entry
from quorate.execute.engine import Glimpse, Limits
from quorate.execute.native.engine import NativeScripts
from quorate.execute.worker_jail import machine_name
from quorate.model.job_parts.dataset import DataFile, DataSet
from quorate.model.runs.workspace import NO_WORKSPACE
from quorate.model.units import MIB

pytestmark = pytest.mark.slow

PREAMBLE = """
import fcntl, json, os, signal, struct
PATHS = (json.__file__, os.path.dirname(json.__file__), "table.csv")
def look():
    for path in PATHS:
        file = os.open(path, os.O_RDONLY)
        try:
            fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
            print("free")
        except BlockingIOError:
            print("locked")
        for start in (0, 1):
            asked = struct.pack("hhqqi4x", fcntl.F_WRLCK, 0, start, 1, 0)
            print("free" if fcntl.fcntl(file, fcntl.F_GETLK, asked)[0] == fcntl.F_UNLCK else "locked")
"""
HOLDER = """
for path in PATHS:
    file = os.open(path, os.O_RDONLY)
    fcntl.flock(file, fcntl.LOCK_EX)
    for start, command in enumerate((fcntl.F_SETLK, fcntl.F_OFD_SETLK)):
        fcntl.fcntl(file, command, struct.pack("hhqqi4x", fcntl.F_RDLCK, 0, start, 1, 0))
if not os.fork():
    look()
    raise SystemExit
os.wait()
fcntl.fcntl(os.open("/usr/lib/python3.13/this.py", os.O_RDONLY), fcntl.F_SETLEASE, fcntl.F_WRLCK)
print("ready", flush=True)
signal.pause()
"""
VISITOR = """
look()
os.open("/usr/lib/python3.13/this.py", os.O_RDONLY | os.O_NONBLOCK)  # a lease would refuse this
print(open("/proc/locks").read())
"""
LOCK_COUNT = 3 * 3
"""Three kinds of lock on each of three paths."""


def task_with_table(name, source):
    async def block(place, number):
        return b"1\n"

    task = native_task(PREAMBLE + source)
    data = DataSet(bytes(32), (DataFile("table.csv", 2),), (bytes(32),))
    workspace = msgspec.structs.replace(task.workspace, data=(data,))
    return msgspec.structs.replace(task, id=name, workspace=workspace, blocks=block)


async def test_locks_hold_within_a_job_and_no_other_job_meets_them():
    def printed():
        seen = engine.glimpse(b"holder")
        return seen.stdout.data.decode().split() if seen else []

    with native_visible():
        engine = NativeScripts(STORE, 2)
        await engine.start()
        holder = asyncio.create_task(engine.run(task_with_table(b"holder", HOLDER)))
        try:
            await until(lambda: "ready" in printed() or holder.done(), 120)
            assert not holder.done(), holder.result().log
            assert printed() == ["locked"] * LOCK_COUNT + ["ready"]
            visitor = await engine.run(task_with_table(b"visitor", VISITOR))
        finally:
            await engine.close()
            await holder
    assert (visitor.output.decode().split(), visitor.log) == (["free"] * LOCK_COUNT, b"")


async def test_a_container_does_not_meet_the_lock_of_another_on_their_image(tmp_path):
    image = oci_archive([layer_of_programs("/bin/sh", "flock", "sleep")], {"config": {}})

    def task_of(name, script):
        return ContainerTask(
            id=name,
            module=image,
            digest=blob_digest(image),
            entry=container_entry(PROCESSORS[machine_name()], in_workdir=False, pins=b""),
            args=("-c", f"exec 3< /bin/sh; /bin/flock -n 3 && echo taken && {script}"),
            limits=Limits(fuel=10**11, memory_bytes=64 * MIB, run_ms=600_000),
            workspace=msgspec.structs.replace(NO_WORKSPACE, name="/bin/sh"),
        )

    engine = Containers(tmp_path / "containers", 2)
    await engine.start()
    if engine.lack:
        pytest.skip(engine.lack)
    holder = asyncio.create_task(engine.run(task_of(b"holder", "/bin/sleep 600")))
    try:
        await until(lambda: (engine.glimpse(b"holder") or Glimpse()).stdout.data or holder.done(), 120)
        assert not holder.done(), holder.result().log
        assert engine.glimpse(b"holder").stdout.data == b"taken\n"
        visitor = await engine.run(task_of(b"visitor", "/bin/flock -n 4 4< /bin/sh || echo refused"))
    finally:
        await engine.close()
        await holder
    assert visitor.output.split() == [b"taken", b"refused"]
