"""Environments with hand-made conda packages, prepared in real jails in a copy of this machine's store."""

import asyncio
import os
import shutil
import subprocess
import time

import pytest
from msgspec.structs import replace
from tests.support.fakes.loopback_index import built, loopback_index
from tests.support.programs.conda_archives import Member, build_conda, make_json, make_link
from tests.support.programs.native import STORE, native_visible

from quorate.errors import InvalidField, QuotaReached
from quorate.execute.determinism.pinning import pinned
from quorate.execute.engine import Limits
from quorate.execute.limits.allowance import Allowance, Cap
from quorate.execute.native.command import LINKS
from quorate.execute.native.job_packages import RECIPE
from quorate.execute.native.local_tools import ZSTD_WHEEL
from quorate.execute.native.store import NativeStore
from quorate.execute.packages.integrity import tree_digest
from quorate.execute.sandbox.command import JailCommand
from quorate.execute.sandbox.supervisors import JailSupervisors
from quorate.model.locks.environment_lock import EnvironmentLock
from quorate.model.units import MIB

pytestmark = pytest.mark.slow

SITE = "lib/python3.13/site-packages"
ROOT_PYTHON = f'unset PYTHONHOME; PYTHONPATH=/usr/local/{SITE} exec /usr/bin/python3 "$@"'


@pytest.fixture(scope="module")
def shared_store(tmp_path_factory):
    with native_visible():
        decompressor = asyncio.run(STORE.files.fetch(ZSTD_WHEEL))
        store = NativeStore(tmp_path_factory.mktemp("conda") / "native")
        store.folder.mkdir()
        can_link = store.folder.stat().st_dev == STORE.root.stat().st_dev
        subprocess.run(["cp", "-al" if can_link else "-a", STORE.root, decompressor.parent, store.folder], check=True)
        with JailSupervisors() as supervisors:
            yield store, supervisors
        shutil.rmtree(store.folder)


class Provider:
    def __init__(self, store, supervisors, index):
        self.store = store
        self.supervisors = supervisors
        self.index = index

    def publish(self, stem, *members, suffix=".conda"):
        package, self.index.files[stem + suffix] = build_conda(stem, members, suffix)
        return package

    def publish_python(self, script=ROOT_PYTHON):
        """A package `python` whose interpreter is a shell script."""
        program = Member("bin/python3.13", f"#!/usr/bin/bash\n{script}\n".encode(), mode=0o755)
        return self.publish("python-3.13.0-0", program, make_link("bin/python3", "python3.13"))

    async def prepare(self, *conda, wheels=(), allowance=None):
        lock = EnvironmentLock(conda=conda, wheels=wheels)
        async with self.store.environment(lock, self.supervisors, allowance=allowance) as [mount]:
            return mount

    async def run(self, mount, script):
        limits = Limits(memory_bytes=512 * MIB, fuel=10**12)
        command = JailCommand(argv=("/usr/bin/bash", "-ec", script), limits=limits, mounts=(mount,), links=LINKS)
        ended = await self.supervisors.run(self.store.folder, pinned(command, b"", edition=2))
        assert (ended.exit_code, ended.log) == (0, b"")
        return ended.output.decode().split()

    def list_entries(self, kind):
        return set(self.store.folder.glob(f"{kind}-*"))


@pytest.fixture
def provider(shared_store):
    with loopback_index() as index:
        yield Provider(*shared_store, index)


async def test_programs_of_both_formats_run_from_usr_local_and_no_install_script_does(provider):
    prefix = {"_path": "bin/greet", "prefix_placeholder": "/the/build/prefix", "file_mode": "text"}
    first = provider.publish(
        "first-1-0",
        Member("bin/greet", b"#!/bin/sh\ncat /the/build/prefix/share/link\n", mode=0o755),
        Member("bin/cat", b"#!/bin/sh\necho shadowed\n", mode=0o755),
        Member("bin/.first-post-link.sh", b"touch $PREFIX/ran", mode=0o755),
        make_link("share/link", "../etc/words"),
        make_json("info/paths.json", paths=[prefix]),
    )
    second = provider.publish("second-1-0", Member("etc/words", b"hello\n"), suffix=".tar.bz2")
    mount = await provider.prepare(first, second)
    assert await provider.run(mount, "PATH=/usr/bin greet; ls /usr/local") == ["hello", "bin", "etc", "share"]


async def test_a_link_of_one_package_does_not_carry_the_files_of_another_outside(provider, tmp_path):
    first = provider.publish("first-2-0", make_link("lib", str(tmp_path)), make_link("bin", str(tmp_path)))
    second = provider.publish("second-2-0", Member("lib/outside"), Member("bin/outside"))
    before = tmp_path.stat()
    await provider.prepare(first, second)
    assert (os.listdir(tmp_path), tmp_path.stat().st_ctime_ns) == ([], before.st_ctime_ns)


async def test_cpuid_is_rewritten_as_in_the_root(provider):
    name = "lib/libgcc_s.so.1"
    original, rewritten = ((STORE.root / tree / name).read_bytes() for tree in ("plain", "usr"))
    mount = await provider.prepare(provider.publish("libgcc-1-0", Member(name, original)))
    assert (provider.store.folder / mount.source / "local" / name).read_bytes() == rewritten != original


async def test_a_package_larger_than_the_first_guess_is_unpacked_again(provider):
    mount = await provider.prepare(provider.publish("large-1-0", Member("zeros", bytes(40 * MIB))))
    assert (provider.store.folder / mount.source / "local/zeros").stat().st_size == 40 * MIB


async def test_noarch_packages_and_wheels_belong_to_the_python_of_the_lock(provider):
    python = provider.publish_python()
    noarch = provider.publish(
        "pure-1-0",
        Member("site-packages/pure.py", b"import os\ndef main(): print(os.path.exists(__cached__))"),
        Member("site-packages/both.py", b"NAME = 'conda'"),
        Member("python-scripts/plain", b"#!/bin/sh\necho plain", mode=0o755),
        make_json("info/link.json", noarch={"type": "python", "entry_points": ["pure = pure:main"]}),
    )
    replaced = provider.publish("tool-0-0", Member(f"{SITE}/tool-0.dist-info/METADATA"), Member(f"{SITE}/obsolete.py"))
    scripts = "[console_scripts]\ntool = both:main"
    source = "NAME = 'wheel'\ndef main(): print(NAME)"
    wheel = provider.index.publish("tool", {"both.py": source, "tool-1.dist-info/entry_points.txt": scripts})
    mount = await provider.prepare(noarch, python, replaced, wheels=(wheel,))
    printed = await provider.run(mount, f"pure; plain; tool; head -1 /usr/bin/tool; ls /usr/local/{SITE}")
    assert printed[:4] == ["True", "plain", "wheel", "#!/usr/local/bin/python3"]
    assert set(printed[4:]) == {"__pycache__", "both.py", "pure.py", "tool-1.dist-info"}
    with pytest.raises(InvalidField, match=r"pure-1-0\.conda is a package for Python.*; fix: add python"):
        await provider.prepare(noarch)
    with pytest.raises(InvalidField, match=r"another platform or Python .*; fix: lock the packages for Python 3\.13"):
        await provider.prepare(python, wheels=(built("old", tag="cp36-cp36m-manylinux1_x86_64")[0],))


async def test_bytecode_is_shared_between_locks_and_equal_when_made_again(provider):
    python = provider.publish_python()
    wheel = provider.index.publish("sets", {"sets.py": "def f(x): return x in {'a', 'b', None, 2.5}"})
    before = provider.list_entries("bytecode")
    local = provider.store.folder / (await provider.prepare(python, wheels=(wheel,))).source / "local"
    await provider.prepare(provider.publish("extra-1-0", Member("extra")), python, wheels=(wheel,))
    [compiled] = provider.list_entries("bytecode") - before
    digest = tree_digest(local)
    for entry in (compiled, local.parent.parent):
        provider.store.cache.discard(entry.name)
    await provider.prepare(python, wheels=(wheel,))
    assert (local / SITE / "__pycache__/sets.cpython-313.pyc").exists()
    assert tree_digest(local) == digest


@pytest.mark.parametrize(
    ("script", "cause"),
    [
        (f"echo > /in/{SITE}/victim.py", "Read-only file system"),
        ("yes", "ended as output_limit"),
        ("echo nonsense", "something other than bytecode"),
    ],
)
async def test_a_hostile_python_is_refused_and_changes_no_package(provider, script, cause):
    wheel = provider.index.publish("victim", {"victim.py": "x = 1"})
    with pytest.raises(InvalidField, match=rf"python-3\.13\.0-0\.conda is refused: .*{cause}.* compiled victim"):
        await provider.prepare(provider.publish_python(script), wheels=(wheel,))
    assert [path.read_text() for path in provider.store.folder.glob(f"wheel-*/usr/{SITE}/victim.py")] == ["x = 1"]


async def test_a_refusal_names_the_package_and_leaves_no_tree(provider):
    honest = provider.publish("honest-1-0", Member("a"))
    await provider.prepare(honest)
    before = provider.list_entries("conda")
    for package, cause in (
        (provider.publish("up-1-0", Member("../up")), "lies outside its folder"),
        (provider.publish("bomb-1-0", Member("zeros", bytes(80 * MIB))), "unpacks to more than 64 MiB"),
        (replace(honest, file_name="other-1-0.conda"), "contains the package honest-1-0"),
    ):
        with pytest.raises(InvalidField, match=f"{package.file_name} is refused: .*{cause}; fix: choose"):
            await provider.prepare(package)
    assert provider.list_entries("conda") == before
    assert not list(provider.store.folder.glob("*.draft"))


async def test_unpacking_uses_up_the_allowance(provider):
    allowance = Allowance(Cap("preparing", most=1, hourly=1), lambda: time.monotonic_ns() // 10**6)
    with pytest.raises(QuotaReached, match="share of preparing"):
        await provider.prepare(provider.publish("charged-1-0", Member("a")), allowance=allowance)


async def test_the_same_lock_gives_the_tree_of_this_recipe(provider):
    """Released editions run in this tree, so it must stay as it is. Another layout is for the open edition alone."""
    prefix = {"_path": "etc/settings", "prefix_placeholder": "/the/build/prefix", "file_mode": "text"}
    package = provider.publish(
        "fixed-1-0",
        Member("etc/settings", b"/the/build/prefix/lib"),
        Member("site-packages/fixed.py", b"def main(): return {'a', 'b'}"),
        *(Member(name) for name in ("include/a.h", "lib/liba.a", "man/a.1", "share/fonts/a.ttf")),
        make_link("bin/link", "../etc/settings"),
        make_json("info/paths.json", paths=[prefix]),
        make_json("info/link.json", noarch={"type": "python", "entry_points": ["fixed = fixed:main"]}),
    )
    wheel = provider.index.publish("steady", {"steady.py": "x = 1"})
    mount = await provider.prepare(package, provider.publish_python(), wheels=(wheel,))
    assert (RECIPE, tree_digest(provider.store.folder / mount.source / "local")[:16]) == (1, "52774f5fce182132")
