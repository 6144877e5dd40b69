"""Runs the setup.py of a source archive in a jail, with the root's Python. The jail has no network and no compiler."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Mapping
from concurrent.futures import ThreadPoolExecutor

from quorate.execute.engine import FUEL_MAX, Limits
from quorate.execute.native.install import install_root
from quorate.execute.native.store import NativeStore
from quorate.execute.native.wheel_trees import PLAIN
from quorate.execute.sandbox.command import JailCommand, JailMount
from quorate.execute.sandbox.supervisors import JailSupervisors
from quorate.model.runs.trap import RunStatus
from quorate.model.runs.workspace import RunFile
from quorate.model.units import MIB

LIMITS = Limits(memory_bytes=1024 * MIB, fuel=FUEL_MAX, run_ms=120_000, output_bytes=64 * MIB)
_BUILD = b"""
import builtins, collections, os, re, sys, types, zipfile

output = os.fdopen(os.dup(1), "wb")
os.dup2(2, 1)
zipfile.ZipFile("setuptools.whl").extractall("/tmp/tools")
zipfile.ZipFile("source.zip").extractall("/tmp/source")
sys.path.insert(0, "/tmp/tools")
os.chdir("/tmp/source")
import setuptools.build_meta

# Old scripts use what setuptools and Python have dropped since: flags at the end of a pattern, Feature, and imp.
compile_pattern = re._compile
def move_flags(pattern, flags):
    if isinstance(pattern, str):
        pattern = flags_to_front(r"\\2\\1", pattern)
    return compile_pattern(pattern, flags)
flags_to_front = re.compile(r"(?s)\\A(.+)(\\(\\?[imsx]+\\))\\Z").sub
re._compile = move_flags
setuptools.Feature = lambda *arguments, **options: None
def load_source(name, path):
    module = sys.modules[name] = types.ModuleType(name)
    module.__file__ = path
    exec(compile(open(path, "rb").read(), path, "exec"), vars(module))
    return module
sys.modules["imp"] = types.ModuleType("imp")
sys.modules["imp"].load_source = load_source

# The package's own code sees the job's version of Python, because its needs may depend on that.
major, minor, micro = map(int, (sys.argv.pop() + ".0").split(".")[:3])
class JobSys:
    version_info = collections.namedtuple("version_info", "major minor micro releaselevel serial")(
        major, minor, micro, "final", 0
    )
    version = f"{major}.{minor}.{micro} " + sys.version.partition(" ")[2]
    hexversion = major << 24 | minor << 16 | micro << 8 | 0xF0
    def __getattr__(self, name):
        return getattr(sys, name)
    def __setattr__(self, name, value):
        setattr(sys, name, value)
plain_import = builtins.__import__
def import_for_job(name, globals=None, locals=None, fromlist=(), level=0):
    if name == "sys" and not level and (file := (globals or {}).get("__file__")):
        if os.path.abspath(file).startswith("/tmp/source/"):
            return JobSys()
    return plain_import(name, globals, locals, fromlist, level)
builtins.__import__ = import_for_job

backend = setuptools.build_meta.__legacy__
name = backend.build_wheel("/tmp/built")
output.write(open(os.path.join("/tmp/built", name), "rb").read())
output.close()
"""


def build_in_jail(archives: Mapping[str, bytes], python: str, note: Callable[[str], None]) -> bytes | None:
    """Build a wheel in a jail, and return its untrusted bytes, or None if the build fails.

    `archives` has source.zip and setuptools.whl, and `python` is the job's version. Raises WorldError.
    """
    with ThreadPoolExecutor(1) as thread:  # this one may run a loop already
        return thread.submit(asyncio.run, _build(archives, python, note)).result()


async def _build(archives: Mapping[str, bytes], python: str, note: Callable[[str], None]) -> bytes | None:
    store = NativeStore()
    await install_root(store, note)
    files = {**archives, "build.py": _BUILD}
    command = JailCommand(
        argv=("/usr/bin/python3", "-B", "-Wignore", "-Xutf8", "-P", "build.py", python),
        limits=LIMITS,
        environment=("PYTHONHASHSEED=0", "PATH=/usr/bin", "HOME=/tmp"),
        files=tuple(RunFile(path, files[path]) for path in sorted(files)),
        mounts=(JailMount(f"{store.root.name}/{PLAIN}", "/usr"),),
        links={"/lib64": "usr/lib64"},
    )
    with JailSupervisors(is_own=True) as supervisors:
        ended = await supervisors.run(store.folder, command)
    return ended.output if ended.status is RunStatus.SUCCESS and ended.output else None
