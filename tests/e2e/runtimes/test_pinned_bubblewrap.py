"""A machine without a usable bubblewrap runs native scripts with the pinned build of conda-forge."""

import asyncio
import errno
import os
import shutil
import subprocess
import tempfile
from pathlib import Path

import pytest
from tests.support.fakes.loopback_index import loopback_index
from tests.support.programs.native import STORE, native_task, native_visible
from tests.support.transport.meshes import until

from quorate.errors import WorldError
from quorate.execute.limits.cpu_share import WHOLE_CORE
from quorate.execute.native.engine import NativeScripts, OfferedScripts
from quorate.execute.native.install import add_native, install_root
from quorate.execute.native.selftest import self_test
from quorate.execute.native.store import NativeStore
from quorate.execute.packages.file_store import PackageFiles
from quorate.execute.sandbox.bubblewrap_program import PINNED_ENTRY, PINNED_PACKAGES, PINNED_PROGRAM
from quorate.execute.sandbox.supervisors import JailSupervisors
from quorate.node.package_transfer import lend_runtime_package

pytestmark = pytest.mark.slow

MISSING = "bubblewrap is not installed; fix: quorate runtime add native"
RAISES_CAPABILITIES = """
import ctypes, os, struct
libc = ctypes.CDLL(None)
header = struct.pack("=Ii", 0x20080522, 0)
for capability in range(32, 41):
    for position in range(3):  # effective, permitted, inheritable
        sets = [0] * 6
        sets[3 + position] = 1 << (capability - 32)
        assert libc.capset(header, struct.pack("=6I", *sets)) == -1
os.execv("/usr/bin/grep", ["grep", "-E", "Cap(Inh|Prm|Eff|Amb)", "/proc/self/status"])
"""


@pytest.fixture(scope="module")
def packages():
    """The real files, which are downloaded once for each machine."""
    with native_visible():
        files = PackageFiles(STORE.folder, is_permanent=True)
        return {one.file_name: asyncio.run(files.fetch(one)).read_bytes() for one in PINNED_PACKAGES}


@pytest.fixture
def index(packages):
    with loopback_index() as index:
        index.files |= packages
        yield index


@pytest.fixture
def store(tmp_path, index, monkeypatch):
    """A store with the root, on a machine whose PATH has no bubblewrap. Only its owner can reach the folder."""
    with native_visible():
        store = NativeStore(tmp_path / "native")
        store.folder.mkdir()
        can_link = store.folder.stat().st_dev == STORE.root.stat().st_dev
        subprocess.run(["cp", "-al" if can_link else "-a", STORE.root, store.folder], check=True)
        (tmp_path / "bin").mkdir()
        (tmp_path / "bin" / "ldd").symlink_to(shutil.which("ldd"))
        monkeypatch.setenv("PATH", str(tmp_path / "bin"))
        yield store
        shutil.rmtree(store.folder)


async def fault_of(store):
    with JailSupervisors() as supervisors:
        return await self_test(store, supervisors)


async def test_it_is_downloaded_once_and_passes_the_self_test(store, index):
    assert MISSING in await fault_of(store)
    notes = []
    await install_root(store, notes.append)
    await install_root(store, notes.append)
    assert notes == ["bubblewrap is not installed, so Quorate takes the build of conda-forge"]
    assert sorted(index.downloads) == sorted(index.files)
    assert await fault_of(store) == ""


async def test_what_stays_in_its_bounding_set_grants_nothing(store):
    await install_root(store, print)
    engine = NativeScripts(store, 1)
    await engine.start()
    try:
        done = await engine.run(native_task(RAISES_CAPABILITIES))
    finally:
        await engine.close()
    assert done.output.split()[1::2] == [b"0" * 16] * 4, done.log


async def test_a_half_finished_download_and_a_damaged_copy_are_repaired(store, index):
    index.halved.add(PINNED_PACKAGES[0].file_name)
    with pytest.raises(WorldError, match=r"bubblewrap-.* was not fetched: the download was cut off; fix: try again"):
        await add_native(store, print, None)
    index.halved.clear()
    await install_root(store, print)
    (store.folder / PINNED_PROGRAM).write_bytes(b"\x7fELF")
    assert "repairs a damaged copy" in await fault_of(store)
    await add_native(store, print, None)
    assert store.is_turned_on()
    (store.folder / PINNED_PROGRAM).unlink()
    assert not store.is_installed()
    await install_root(store, print)
    assert store.is_installed()


async def test_a_cache_that_cannot_be_written_is_one_line_and_the_next_try_succeeds(store, monkeypatch):
    def refuse(*arguments, **options):
        raise OSError(errno.EROFS, os.strerror(errno.EROFS))

    with monkeypatch.context() as patch:
        patch.setattr(os, "mkdir", refuse)  # root writes to a folder whatever its mode
        with pytest.raises(WorldError, match=r"Read-only file system; fix: .*QUORATE_RUNTIMES"):
            await install_root(store, print)
    await install_root(store, print)
    assert store.is_installed()


async def test_without_an_index_a_peer_lends_it(store, index):
    async def peer(sha256, size_bytes, target):
        content = await lend_runtime_package(STORE.files, bytes(32), sha256, 0, size_bytes)
        return bool(content and target.write_bytes(content))

    index.files.clear()
    await install_root(store, print, peer)
    assert store.is_installed()


async def test_a_running_provider_offers_scripts_only_while_it_has_bubblewrap(store):
    provider = OfferedScripts(store, 1, WHOLE_CORE, is_local=True)
    await provider.start()
    try:
        assert (provider.capabilities, provider.lack) == ((), MISSING)
        await install_root(store, print)
        await until(lambda: provider.capabilities, 120)
        aside = (store.folder / PINNED_ENTRY).rename(store.folder / "aside")
        await until(lambda: not provider.capabilities, 120)
        aside.rename(store.folder / PINNED_ENTRY)
        await until(lambda: provider.capabilities, 120)
        (store.folder / PINNED_PROGRAM).write_bytes(b"\x7fELF")
        assert (await provider.run(native_task("print(1)"))).status == "worker_death"
        await until(lambda: not provider.capabilities, 120)
        assert "repairs a damaged copy" in provider.lack
    finally:
        await provider.close()


@pytest.mark.parametrize("capability", ["CAP_SYS_ADMIN", "CAP_BPF"])
async def test_the_self_test_notices_a_capability_that_the_jail_really_has(capability, monkeypatch):
    real = shutil.which("bwrap") or pytest.skip("needs the package bubblewrap")
    with native_visible(), tempfile.TemporaryDirectory(dir="/var/tmp") as folder:
        wrapper = Path(folder, "bwrap")
        wrapper.write_text(f'#!/bin/sh\na="$1 $2"; shift 2; exec {real} $a --cap-add {capability} "$@"')
        for path in (wrapper, wrapper.parent):
            path.chmod(0o755)
        monkeypatch.setenv("PATH", folder, prepend=os.pathsep)
        assert await fault_of(STORE) == "the self-test did not find these layers of protection: unprivileged"
