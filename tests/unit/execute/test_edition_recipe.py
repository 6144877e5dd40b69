"""The command of a released native edition never changes. Its entry cannot show that, because code builds it."""

import hashlib

import msgspec
import pytest

from quorate.execute.engine import Limits, Task
from quorate.execute.native import edition_starter
from quorate.execute.native.command import script_command
from quorate.execute.native.editions import EDITIONS
from quorate.execute.native.program import NO_PACKAGES, native_program
from quorate.execute.pins.pinning import SHIM
from quorate.execute.starter_packing import StarterSources
from quorate.model.codec import encode
from quorate.model.run_settings import SETTINGS_FILE, FileTime, RunSettings, Step
from quorate.model.workspace import RunFile, Workspace

COMMANDS = {2: "945d118a839e599f"}
"""The digest of the command, by the first edition that has it. Add or change only the row of the open edition."""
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


@pytest.mark.parametrize("edition", EDITIONS[1:], ids=lambda edition: str(edition.number))
def test_the_same_settings_give_the_command_of_this_edition(edition, monkeypatch):
    """The starter's sources and the shim are left out, because the entry has their digests."""
    starter = msgspec.structs.replace(edition_starter.load_starter(edition), sources=StarterSources("", {}, []))
    monkeypatch.setattr(edition_starter, "load_starter", lambda _: starter)
    program, lock = native_program(NO_PACKAGES, edition=edition)
    workspace = Workspace(SETTINGS_FILE, ("A=1",), (RunFile(SETTINGS_FILE, encode(SETTINGS)), RunFile("a.py", b"")), ())
    limits = Limits(memory_bytes=2**30, fuel=10**12)
    task = Task(id=b"", module=lock, digest=program.digest, entry=program.entry, workspace=workspace, limits=limits)
    command = script_command(msgspec.structs.replace(task, args=("x",), stdin=b"y"), ())
    files = {path: content for path, content in command.system_files.items() if path != SHIM}
    facts = (command.argv, command.environment, command.files, command.links, command.started_ms, files)
    expected = COMMANDS[max(number for number in COMMANDS if number <= edition.number)]
    assert hashlib.sha256(msgspec.msgpack.encode(facts)).hexdigest()[:16] == expected
