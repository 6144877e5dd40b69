"""The root, wheels and environments of the native runtime, in a copy of this machine's store."""

import asyncio
import json
import os
import shutil
import stat
import subprocess
import sys
import time
import zipfile
from unittest.mock import AsyncMock

import pytest
from tests.support.fakes.loopback_index import built, loopback_index
from tests.support.programs.native import STORE, native_task, native_visible

from quorate.errors import DiskFull, InvalidField, QuotaReached, UnsupportedMachine
from quorate.execute.limits.allowance import Allowance, Cap
from quorate.execute.native import install
from quorate.execute.native.command import script_command
from quorate.execute.native.install import add_native, remove_native
from quorate.execute.native.store import NativeStore
from quorate.execute.packages.cache import LIMIT_VARIABLE, counted_bytes
from quorate.execute.packages.integrity import tree_digest
from quorate.execute.sandbox.supervisors import JailSupervisors
from quorate.model.locks.wheel_lock import WheelLock
from quorate.model.units import MIB

pytestmark = pytest.mark.slow

ROOT_TREE = "09a8ba2a1fd0b4ed37299a856d19a904dfd396a273547a7b03c6658b7331fc56"
"""If it changes while `root_digest()` stays, raise RECIPE in execute/native/rootfs.py."""
LINK = zipfile.ZipInfo("link")
LINK.external_attr = (stat.S_IFLNK | 0o777) << 16


@pytest.fixture
def index():
    with loopback_index() as index:
        yield index


@pytest.fixture
def store(tmp_path, index):
    """Its root may be hard links: replace files, and never write to one."""
    with native_visible():
        store = NativeStore(tmp_path / "native")
        store.folder.mkdir()
        can_link = store.folder.stat().st_dev == STORE.root.stat().st_dev
        subprocess.run(["cp", "-al" if can_link else "-a", STORE.root, store.folder], check=True)
        yield store
        shutil.rmtree(store.folder)


@pytest.fixture(scope="module")
def supervisors():
    with JailSupervisors() as supervisors:
        yield supervisors


async def local(store, name, members=None, **options) -> WheelLock:
    wheel, data = built(name, members, **options)
    path = store.folder.parent / wheel.file_name
    path.write_bytes(data)
    await store.files.add(wheel, path)
    return WheelLock((wheel,))


async def tree_of(store, supervisors, lock):
    async with store.environment(lock, supervisors) as [mount]:
        return store.folder / mount.source


async def printed(store, supervisors, lock, source) -> list[str]:
    async with store.environment(lock, supervisors) as mounts:
        ended = await supervisors.run(store.folder, script_command(native_task(source, lock), mounts))
    assert (ended.exit_code, ended.log) == (0, b"")
    return ended.output.decode().split()


async def test_the_root_has_what_wheels_and_scripts_assume(store, supervisors):
    source = """if True:
        import ctypes.util, os, sqlite3, ssl, sysconfig, tkinter, zoneinfo
        for name in "GL.1 glib-2.0.0 gthread-2.0.0 X11.6 Xext.6 Xrender.1 SM.6 xcb.1 stdc++.6 gomp.1 z.1".split():
            ctypes.CDLL("lib%s.so.%s" % tuple(name.rsplit(".", 1)))
        assert ctypes.util.find_library("m")
        os.system("TZ=Asia/Tokyo date -d @0 +%H | grep 9 | sed s/0/at/")
        print(zoneinfo.ZoneInfo("Asia/Tokyo"), sysconfig.get_config_var("LIBDIR"))"""
    assert await printed(store, supervisors, WheelLock(()), source) == ["at9", "Asia/Tokyo", "/usr/lib"]


async def test_all_of_the_wheel_format_is_installed_once_for_all_providers(store, supervisors, index):
    first = {
        "both.py": "def main(): print('first')",
        "old.py": "print 'Python 2'",
        "a.pth": "inner",
        "a-1.data/platlib/inner/deep.py": "print('deep')",
        "a-1.data/data/share/a.txt": "data",
        "a-1.data/data/bin/cat": "the root wins",
        "a-1.data/data/lib64/through_a_link": "",
        "a-1.dist-info/entry_points.txt": "[console_scripts]\ngreet = both:main",
    }
    lock = WheelLock((index.publish("a", first), index.publish("b", {"both.py": "", "old.py": ""})))
    [tree] = set(await asyncio.gather(*(tree_of(NativeStore(store.folder), supervisors, lock) for _ in range(3))))
    assert sorted(index.downloads) == [wheel.file_name for wheel in lock.wheels]
    assert not (tree / "lib/through_a_link").exists()
    source = """if True:
        import os
        os.system("greet; cat /usr/share/a.txt; echo")
        import deep
        print(os.path.getsize(deep.__cached__) > 0)
        try: import old
        except SyntaxError: print("old")"""
    assert await printed(store, supervisors, lock, source) == ["first", "data", "deep", "True", "old"]


async def test_no_code_of_a_wheel_runs_while_it_is_prepared(store, supervisors):
    names = ("a.pth", "sitecustomize.py", "cpuid.py", "installer/__init__.py")
    lock = await local(store, "a", dict.fromkeys(names, "import os; os._exit(9)") | {"a.so": b"\x7fELF"})
    assert (await tree_of(store, supervisors, lock) / "lib/python3.13/site-packages/a.pth").exists()


async def test_a_bad_wheel_is_one_line_and_leaves_no_tree(store, supervisors):
    for members, why in (
        ({"../../outside": ""}, "lies outside"),
        ({"/tmp/outside": ""}, "lies outside"),
        ({"a-1.dist-info/entry_points.txt": "[console_scripts]\n../x = a:b"}, "lies outside"),
        ({LINK: "../.."}, "'link' is a link"),
        ({"deep/" * 60 + "file": ""}, "too long"),
        ({"zeros": bytes(80 * MIB)}, "unpacks to 80 MiB"),
        ({"b-1.dist-info/WHEEL": ""}, "2 .dist-info folders"),
        ({"a-1.dist-info/WHEEL": "Wheel-Version: 2.0"}, "Wheel-Version 2.0"),
    ):
        with pytest.raises(InvalidField, match=f"a-1-py3-none-any.whl is refused: .*{why}.*; fix: choose"):
            await tree_of(store, supervisors, await local(store, "a", members))
    for tag in ("cp313-cp313-win_amd64", "cp312-cp312-manylinux2014_x86_64", "py3-none-manylinux_2_39_x86_64"):
        with pytest.raises(InvalidField, match="for another platform or Python version than the job uses; fix: lock"):
            await tree_of(store, supervisors, WheelLock((built("a", tag=tag)[0],)))
    assert {name.partition("-")[0] for name in os.listdir(store.folder)} == {"root", "file"}


async def test_the_least_recently_used_goes_and_never_what_is_in_use(store, supervisors, monkeypatch):
    monkeypatch.setenv(LIMIT_VARIABLE, "25")

    async def large(name):
        return await local(store, name, {name: bytes(10 * MIB)})

    a = await large("a")
    tree_a = await tree_of(store, supervisors, a)
    tree_b = await tree_of(store, supervisors, await large("b"))
    await tree_of(store, supervisors, a)
    async with store.environment(await large("c"), supervisors):
        assert (tree_a.exists(), tree_b.exists()) == (True, False)
        async with store.environment(a, supervisors):
            with pytest.raises(DiskFull, match=LIMIT_VARIABLE):
                await tree_of(store, supervisors, await large("d"))
            assert tree_a.exists()
    assert 20 * MIB < counted_bytes(store.cache.records().values()) <= 25 * MIB


async def test_what_a_killed_provider_left_is_made_again_with_equal_bytes(store, supervisors):
    lock = await local(store, "a", {"a/__init__.py": "def f(x): return x in {'a', 'b', 'c', None, 2.0**0.5}"})
    site = await tree_of(store, supervisors, lock) / "lib/python3.13/site-packages"
    before = tree_digest(site)
    for entry in [*store.folder.glob("wheel-*"), *store.folder.glob("env-*")]:
        (entry / "usr/lib/python3.13/site-packages/half").touch()
        entry.rename(f"{entry}.draft")
    await tree_of(store, supervisors, lock)
    assert tree_digest(site) == before
    assert not list(store.folder.glob("*.draft"))


async def test_removing_spares_the_files_of_a_running_script(store, supervisors):
    lock = await local(store, "a")
    async with store.environment(lock, supervisors):
        assert remove_native(store)
        assert list(store.folder.glob("*/usr/lib/python3.13/site-packages/a.py"))
    with pytest.raises(UnsupportedMachine, match="fix: quorate runtime add native"):
        await tree_of(store, supervisors, lock)


def test_the_command_mends_a_root_from_a_folder_to_equal_bytes_whatever_the_umask(store, index, tmp_path):
    def runtime(*words):
        variables = os.environ | {"QUORATE_RUNTIMES": str(tmp_path), "QUORATE_HOME": str(tmp_path / "home")}
        command = [sys.executable, "-m", "quorate", "runtime", *words, "--json"]
        return json.loads(subprocess.check_output(command, env=variables, umask=0o077))

    store.switch.unlink(missing_ok=True)
    (store.root / "usr/lib/python3.13/this.py").unlink()
    assert runtime("list")["runtimes"][-1]["state"] == "cannot run here"
    assert runtime("add", "native", "--from", STORE.folder)["state"] == "ready"
    assert tree_digest(store.root / "usr") == ROOT_TREE
    assert not index.downloads
    assert runtime("remove", "native")["removed"]
    assert not os.listdir(store.folder)


async def test_without_allowance_nothing_new_is_prepared(store, supervisors):
    allowance = Allowance(Cap("preparing", most=1, hourly=1), lambda: time.monotonic_ns() // 10**6)
    lock = await local(store, "a")
    with pytest.raises(QuotaReached, match="share of preparing"):  # the wheel uses it up
        await store.environment(lock, supervisors, allowance=allowance).__aenter__()
    tree = await tree_of(store, supervisors, lock)
    async with store.environment(lock, supervisors, allowance=allowance) as [mount]:
        assert store.folder / mount.source == tree


def delete_old_files(*folders):
    subprocess.run(["find", *folders, "-type", "f", "-mtime", "+365", "-delete"], check=True)


async def test_a_job_after_a_cleaning_by_age_gets_the_whole_root_and_wheel(store, supervisors, monkeypatch):
    async def link_root(store, draft):  # the test of the command unpacks one, which takes much longer
        can_link = draft.stat().st_dev == STORE.root.stat().st_dev
        subprocess.run(["cp", "-al" if can_link else "-a", STORE.root / "usr", STORE.root / "plain", draft], check=True)
        return install.ROOT_RECORD

    monkeypatch.setattr(install, "_fill", link_root)
    monkeypatch.setattr(install, "_download_root", AsyncMock())
    lock = await local(store, "a", {"a/__init__.py": "V = 7"})
    await tree_of(store, supervisors, lock)
    store.switch.unlink(missing_ok=True)
    store.switch.touch()
    delete_old_files(store.folder)
    await install.repair_runtime(store)
    assert await printed(store, supervisors, lock, "import a; print(a.V)") == ["7"]
    assert (store.root / "usr/lib/python3.13/this.py").exists()
    assert store.is_turned_on()


async def test_adding_the_runtime_again_discards_only_damaged_packages(store, supervisors):
    damaged = await tree_of(store, supervisors, await local(store, "a"))
    intact = await tree_of(store, supervisors, await local(store, "b"))
    delete_old_files(damaged)
    store.switch.unlink(missing_ok=True)
    await add_native(store, print, None)
    assert (damaged.exists(), intact.exists()) == (False, True)
