"""The activated environment decides on a job's Python, and serves the modules that a run has missed."""

import contextlib
import sys
from pathlib import Path

import pytest
from tests.support.programs.scripts import write

from quorate.client.drafting.request_to_job import RunRequest, builder_of
from quorate.client.drafting.unsent_files import RunAgain
from quorate.client.records.run_record_check import RunRecord
from quorate.client.results.array_elements import Element
from quorate.environments.projects.local_pythons import activated_python
from quorate.environments.version_options import UnmetPin
from quorate.errors import UnreadableFile, UnsentFiles
from quorate.execute.native import host_requirements
from quorate.execute.runtimes.published import published
from quorate.model.runs.workspace import RunFile
from quorate.scripts.languages.python import script
from quorate.scripts.languages.shell.commands import programs_named_in
from quorate.scripts.steps.job_step import command_step
from quorate.scripts.steps.named_files import files_named_in
from quorate.scripts.steps.step_files import clean_started_scripts


@pytest.fixture(autouse=True)
def activated(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.delenv(host_requirements.VARIABLE, raising=False)
    monkeypatch.setenv("VIRTUAL_ENV", str(tmp_path / "old"))
    write({"old/pyvenv.cfg": "version = 3.10.4", "old/bin/python": "", "b.py": "print(sum([0.1] * 10))"})
    write({"old/lib/python3.10/site-packages/plugin.py": ""})


def draft_of(**request):
    return builder_of(RunRequest(program="b.py", **request)).build()


def record_of(draft, kind, text):
    return RunRecord(draft.origin, [Element(0, "success", 0, b"", record=f"{kind}\0{text}\0".encode())])


@pytest.mark.parametrize("project", [{}, {"pyproject.toml": '[project]\nname = "quorate"'}])
def test_the_activated_python_prefers_native_and_webassembly_needs_to_be_named(project):
    write(project)
    lanes = draft_of().lanes
    assert lanes.prefers_native
    with pytest.raises(UnmetPin, match=r"the environment old is for Python 3\.10.*--runtime python"):
        lanes.webassembly.pack()
    assert draft_of(runtime="python").input


@pytest.mark.parametrize("is_same", [False, True])
def test_webassembly_is_refused_if_it_lacks_the_installed_version_of_a_package(is_same, monkeypatch):
    ours = published()[-1].packages["numpy"]
    version = ours if is_same else "1.21.0"
    record = f"old/lib/python3.10/site-packages/numpy-{version}.dist-info"
    write({f"{record}/METADATA": f"Name: numpy\nVersion: {version}\n", f"{record}/RECORD": "", "b.py": "import numpy"})
    monkeypatch.setattr(script, "activated_python", lambda is_ignored: None)  # as if it had the Python of WebAssembly
    refusal = pytest.raises(UnmetPin, match=rf"numpy {ours} \(not 1\.21\.0\).*--runtime python")
    with contextlib.nullcontext() if is_same else refusal:
        assert draft_of().lanes.webassembly.pack().choices
    assert draft_of(runtime="python").input


def test_an_environment_counts_even_if_quorate_is_installed_there(monkeypatch):
    monkeypatch.setattr(sys, "prefix", str(Path("old").absolute()))
    assert activated_python() is not None
    assert draft_of().lanes.prefers_native


def test_a_module_that_the_environment_has_makes_the_job_run_again_once(monkeypatch):
    monkeypatch.setattr(script, "activated_python", lambda is_ignored: None)  # as if it had the Python of WebAssembly
    draft = draft_of(readers="")
    record_of(draft, "imports", "unknown").require_complete(draft.on_unsent)
    with pytest.raises(RunAgain) as again:
        record_of(draft, "imports", "plugin").require_complete(draft.on_unsent)
    second = builder_of(again.value.request).build()
    assert ".packages/plugin.py" in [file.path for file in second.lanes.webassembly.pack().files]
    for on_unsent in (second.on_unsent, None):
        with pytest.raises(UnsentFiles, match="tried to import plugin"):
            record_of(second, "imports", "plugin").require_complete(on_unsent)


def test_a_package_is_not_sent_on_the_word_of_the_providers_alone():
    draft = draft_of(needed="send")
    with pytest.raises(UnsentFiles, match="tried to import plugin"):
        record_of(draft, "imports", "plugin").require_complete(draft.on_unsent)


def test_python_is_found_behind_the_words_of_a_tool_and_nothing_of_its_folder_is_sent():
    assert "python3.8" in programs_named_in("conda run -n study --live-stream python3.8 -V")
    text = "V = old\nall:\n\t$(V)/bin/python -V; old/bin/python -V"
    assert {"python", "old/bin/python"} <= programs_named_in(text)
    assert files_named_in(Path("all.sh"), text.encode()) == ([], [], [])


def test_cached_bytecode_is_not_missed():
    write({"__pycache__/tools.cpython-313.pyc": ""})
    assert record_of(draft_of(), "missing", "__pycache__/tools.cpython-313.pyc").unsent() == []


def test_only_the_scripts_that_a_step_starts_lose_their_carriage_returns():
    write({"all.sh": "bash one.sh"})
    files = {path: RunFile(path, b"make\r\n") for path in ("one.sh", "Makefile", "other.sh")}
    cleaned = clean_started_scripts([command_step("shell", "all.sh", ())], files, ())
    assert cleaned == {path: RunFile(path, b"make\n") for path in ("one.sh", "Makefile")}


def test_make_without_a_makefile_says_so():
    with pytest.raises(UnreadableFile, match="there is no Makefile in this directory"):
        builder_of(RunRequest(program="make", arguments=["figures"]))
