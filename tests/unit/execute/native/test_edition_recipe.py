"""The command of a released native edition never changes. Its entry cannot show that, because code builds it."""

import hashlib

import msgspec
import pytest

from quorate.execute.determinism.pinning import SHIM
from quorate.execute.engine import Limits, Task
from quorate.execute.native import edition_starter
from quorate.execute.native.command import script_command
from quorate.execute.native.editions import EDITIONS
from quorate.execute.native.program import NO_PACKAGES, native_program
from quorate.execute.starter_packing import StarterSources
from quorate.model.runs.large_files import LocalFile
from quorate.model.runs.run_settings import SETTINGS_FILE, FileTime, RunSettings, Step
from quorate.model.runs.workspace import RunFile, Workspace
from quorate.model.serialization.codec import encode

COMMANDS = {2: "9e97f09055b18f37"}
"""The digest of the command, by the first edition that has it. Add or change only the row of the open edition."""
FIELDS = (
    *("argv", "environment", "stdin", "files", "folder", "links", "started_ms", "limits"),
    *("inputs_target", "disk_folder", "returns_rewritten", "is_pinned"),
)
SETTINGS = RunSettings(
    steps=(
        Step("module", "a.py", "a", ("1",), ("",)),
        Step("notebook", "b.ipynb", "", (), ("src",)),
        *(Step(kind, "c", "", (), ()) for kind in ("python", "r", "r_notebook", "shell", "function")),
    ),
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
    starter = msgspec.structs.replace(edition.load_starter(), sources=StarterSources("", {}, []))
    monkeypatch.setattr(edition_starter, "read_starter", lambda _: starter)
    program, lock = native_program(NO_PACKAGES, edition=edition)
    expected = COMMANDS[max(number for number in COMMANDS if number <= edition.number)]
    assert digest_commands(program, lock) == expected


def digest_commands(program, lock):
    """Return a digest of the commands of a plain task and of one with a large input and a result folder."""
    workspace = Workspace(SETTINGS_FILE, ("A=1",), (RunFile(SETTINGS_FILE, encode(SETTINGS)), RunFile("a.py", b"")), ())
    limits = Limits(memory_bytes=2**30, fuel=10**12, output_bytes=2**31, allows_large=True)
    task = Task(id=b"", module=lock, digest=program.digest, entry=program.entry, workspace=workspace, limits=limits)
    plain = msgspec.structs.replace(task, args=("x",), stdin=b"y")
    large = msgspec.structs.replace(task, local_files=(LocalFile("big", "/big", 2**27, 5),), result_folder="/results")
    facts = []
    for one in (plain, large, msgspec.structs.replace(large, keeps_files_on_disk=True)):
        command = script_command(one, ())
        files = {path: content for path, content in command.system_files.items() if path != SHIM}
        values = {name: getattr(command, name) for name in FIELDS}
        values["limits"] = msgspec.structs.asdict(command.limits)
        for name in ("bills_crashes_by_use", "engine"):  # only the WebAssembly engine reads them
            del values["limits"][name]
        for name in ("scratch_bytes", "reserve_bytes", "returns_files_at_limit"):  # no earlier job can set them
            assert values["limits"].pop(name) == 0
        facts.append([files, *values.values()])
    return hashlib.sha256(msgspec.msgpack.encode(facts)).hexdigest()[:16]
