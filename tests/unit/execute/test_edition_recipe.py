"""The command of the second native edition changes only together with its recipe number."""

import hashlib

import msgspec

from quorate.execute.engine import Limits, Task
from quorate.execute.native import edition_starter
from quorate.execute.native.command import script_command
from quorate.execute.native.program import NO_PACKAGES, RECIPE, native_program
from quorate.execute.pins.pinning import SHIM
from quorate.execute.starter_packing import StarterSources
from quorate.model.codec import encode
from quorate.model.run_settings import SETTINGS_FILE, FileTime, RunSettings, Step
from quorate.model.workspace import RunFile, Workspace

SETTINGS = RunSettings(
    steps=(Step("module", "a.py", "a", ("1",), ("",)), Step("notebook", "b.ipynb", "", (), ("src",))),
    seed=bytes(32),
    clock_ms=10**12,
    folder="/_/_",
    home="/_home",
    empty_folders=("out",),
    root_names=("data",),
    import_folders=("lib",),
    preloaded_modules=("json",),
    patterns=("*.csv",),
    zone_name="UTC",
    zone=b"TZif",
    file_times=(FileTime("a.py", 5),),
    observers=("variables",),
    findings=("zone",),
    skips_missing=False,
)


def test_the_same_settings_give_the_command_of_this_recipe(monkeypatch):
    """If this fails on purpose, raise `RECIPE`. The starter and the shim are left out: the entry has their digests."""
    monkeypatch.setattr(edition_starter, "edition_sources", lambda: StarterSources("", {}, []))
    program, lock = native_program(NO_PACKAGES)
    workspace = Workspace(SETTINGS_FILE, ("A=1",), (RunFile(SETTINGS_FILE, encode(SETTINGS)), RunFile("a.py", b"")), ())
    limits = Limits(memory_bytes=2**30, fuel=10**12)
    task = Task(id=b"", module=lock, digest=program.digest, entry=program.entry, workspace=workspace, limits=limits)
    command = script_command(msgspec.structs.replace(task, args=("x",), stdin=b"y"), ())
    files = {path: content for path, content in command.system_files.items() if path != SHIM}
    facts = (command.argv, command.environment, command.files, command.links, command.started_ms, files)
    assert (RECIPE, hashlib.sha256(msgspec.msgpack.encode(facts)).hexdigest()[:16]) == (1, "945d118a839e599f")
