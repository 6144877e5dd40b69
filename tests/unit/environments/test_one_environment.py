"""Every program of a job gets the versions that its project names, in either lane, or the command stops."""

from __future__ import annotations

import json
from pathlib import Path

import pytest
from tests.support.programs.locking import isolated_project  # noqa: F401
from tests.support.programs.scripts import write
from tests.support.programs.wheels import install, needing

from quorate.client.drafting.defaults import AskedLimits
from quorate.client.drafting.request_to_job import RunRequest, builder_of
from quorate.client.drafting.runtime_choice import RuntimeChoice, RuntimeSupport
from quorate.environments.conda import locking
from quorate.environments.version_options import UnmetPin, VersionOptions
from quorate.execute.native import host_requirements
from quorate.execute.starter_packing import STARTER
from quorate.files.user_notes import ImportantNote
from quorate.scripts.languages.python.script import packed_script, script_at

pytestmark = [pytest.mark.slow, pytest.mark.usefixtures("isolated_project")]
RENV = '{"R": {"Version": "4.1.3"}, "Packages": {}}'
DRIVER = "import subprocess; subprocess.run(['python', 'sub/b.py'])"


@pytest.fixture(autouse=True)
def _native_is_known(monkeypatch) -> None:
    monkeypatch.delenv(host_requirements.VARIABLE, raising=False)


def draft_of(program, **request):
    return builder_of(RunRequest(program=program, needed="send", **request)).build()


def native(program, **request):
    return draft_of(program, **request).lanes.native.pack()


async def best_lane(program, **request):
    async def operators(draft):
        return {"one"}

    async def prepare():
        return ""

    draft = draft_of(program, **request)
    return await RuntimeChoice(draft, draft.lanes, RuntimeSupport(operators, prepare)).packing()


def in_webassembly(runtime="", path="job.py", **options):
    """Return the packed script and its important notes."""
    notes: list[str] = []
    packed = packed_script(script_at(path)._replace(versions=VersionOptions(**options)), runtime, (), notes.append)
    return packed, "\n".join(note for note in notes if isinstance(note, ImportantNote))


STARTS = pytest.mark.parametrize(
    ("name", "text", "then"),
    [("a.py", "", ["sub/b.py"]), ("a.py", DRIVER, []), ("a.sh", "python sub/b.py", [])],
)


@STARTS
def test_a_later_program_gets_its_own_project_unless_the_first_has_another(name, text, then) -> None:
    write({name: text, "sub/b.py": "", "sub/.python-version": "3.8"})
    assert native(name, folders=["sub"], then=then).packages["python"] == "3.8.9"
    write({".python-version": "3.9"})
    with pytest.raises(UnmetPin, match=rf"{name} has \.python-version, but sub/b\.py has sub/\.py.*--packages-from"):
        native(name, folders=["sub"], then=then)
    chosen = VersionOptions(packages_from=Path(".python-version").absolute())
    assert native(name, folders=["sub"], then=then, versions=chosen).packages["python"] == "3.9.9"


def test_python_and_r_may_have_different_projects_but_r_has_only_one(monkeypatch) -> None:
    projects, stand_in = [], locking.lock_conda
    monkeypatch.setattr(locking, "lock_conda", lambda one, *rest: projects.append(one) or stand_in(one, *rest))
    write({"py/a.py": "", "py/.python-version": "3.8", "r/b.R": "1", "r/renv.lock": RENV, "c.R": "1"})
    assert native("py/a.py", then=["r/b.R"]).packages["python"] == "3.8.9"
    native("c.R", then=["r/b.R"])
    assert {project.language_files["R"] for project in projects} == {(Path("r/renv.lock").resolve(),)}
    write({"renv.lock": RENV})
    with pytest.raises(UnmetPin, match=r"c\.R has renv\.lock, but r/b\.R has r/renv\.lock"):
        native("c.R", then=["r/b.R"])


@pytest.mark.parametrize(("name", "text"), [("a.py", DRIVER), ("a.sh", "python sub/b.py")])
def test_the_block_of_a_started_script_holds(name, text) -> None:
    write({name: text, "sub/b.py": needing("fast==1.0") + "import fast", "requirements.txt": "fast"})
    assert native(name, folders=["sub"]).packages["fast"] == "1.0"
    write({"sub/b.py": '# /// script\n# requires-python = "==3.8.*"\n# ///\n', "requirements.txt": ""})
    assert native(name, folders=["sub"]).packages["python"] == "3.8.9"


def test_only_a_job_with_one_step_may_go_to_providers_of_the_first_edition() -> None:
    write({"a.py": "", "b.py": ""})
    assert native("a.py").older[-1].name == STARTER
    assert native("a.py", then=["b.py"]).older[-1].name != STARTER


def test_webassembly_has_all_that_the_project_requires_or_stops() -> None:
    for name in ("core", "exact"):
        install(name, {f"{name}.py": ""})
    write({"job.py": "import core", "requirements.txt": "core\nexact\nelsewhere; sys_platform == 'win32'"})
    assert ".packages/exact.py" in in_webassembly()[0].files
    write({"requirements.txt": "core\nscipy"})
    assert [each.name for each in in_webassembly()[0].runtimes] == ["python"]
    write({"requirements.txt": "core\nfast"})
    with pytest.raises(UnmetPin, match="the project requires fast"):
        in_webassembly()
    write({"job.py": "import csv"})
    assert list(in_webassembly()[0].files) == ["job.py"]


def test_a_notebook_gets_its_recorded_python_or_a_note() -> None:
    metadata = {"language_info": {"name": "python", "version": "3.8.5"}}
    write({"n.ipynb": json.dumps({"nbformat": 4, "nbformat_minor": 2, "metadata": metadata, "cells": []})})
    notes: list[str] = []
    assert draft_of("n.ipynb").lanes.prefers_native
    draft_of("n.ipynb", runtime="python", note=notes.append)
    assert [note for note in notes if isinstance(note, ImportantNote) and "not on 3.8 as n.ipynb records" in note]


def test_a_named_runtime_decides_on_python_but_not_on_packages() -> None:
    write({"job.py": "import pandas", ".python-version": "3.13"})
    assert "--runtime python, the job runs although .python-version asks for Python 3.13" in in_webassembly("python")[1]
    write({"requirements.txt": "pandas==1.0.3"})
    with pytest.raises(UnmetPin, match=r"pandas==1\.0\.3"):
        in_webassembly("python")


@pytest.mark.parametrize(
    ("text", "limits"),
    [
        ("print(1)", AskedLimits(fuel=10**10)),
        ("import quorate\nquorate.save(b'x')", AskedLimits()),
        ("import time\nend = time.time() + 1\nwhile time.time() < end: pass", AskedLimits()),
    ],
)
async def test_a_job_that_needs_webassembly_stops_with_the_option_that_keeps_it_there(text, limits) -> None:
    write({"job.py": text, ".python-version": "3.13"})
    with pytest.raises(UnmetPin, match=r"asks for Python 3\.13.*fix: .*--runtime python"):
        await best_lane("job.py", limits=limits)


def test_unread_files_are_named_for_every_job_and_only_usable_ones_are_advised() -> None:
    write({"job.py": "", "a.R": "1", "a.sh": "true", "pixi.toml": "", "setup.cfg": "[options]\ninstall_requires = six"})
    said = "these environment files are not read: pixi.toml, setup.cfg"
    assert in_webassembly()[1] == said
    for program in ("job.py", "a.R", "a.sh"):
        assert said in native(program).notes
    write({"requirements.txt": "", "renv.lock": RENV, "env-r.yml": "dependencies: [r-base=4.1]"})
    said = "not read: env-r.yml, pixi.toml, requirements.txt, setup.cfg; to use env-r.yml, add --packages-from"
    assert said in "".join(native("a.R").notes)
    write({".pixi/envs/default/conda-meta/history": ""})
    assert "type `pixi run quorate ...`" in "".join(native("a.sh").notes)


@pytest.mark.parametrize(
    ("program", "name", "said"),
    [
        *(("a.py", name, "cannot read") for name in ("setup.py", "setup.cfg", "pixi.toml", "conda-lock.yml")),
        ("a.R", "requirements.txt", "is for Python"),
        ("a.py", "renv.lock", "is for R"),
    ],
)
def test_a_named_file_that_would_have_no_effect_is_refused(program, name, said) -> None:
    write({program: "1", name: ""})
    with pytest.raises(UnmetPin, match=f"^packages-from: .*{said}") as refusal:
        native(program, versions=VersionOptions(packages_from=Path(name).absolute()))
    assert name in refusal.value.message


@pytest.mark.parametrize("text", ["", needing()])
def test_the_python_of_the_command_holds_in_both_lanes(text) -> None:
    write({"job.py": text})
    assert native("job.py", versions=VersionOptions(python="3.8")).summary[0] == ("python", "3.8, from the command")
    with pytest.raises(UnmetPin, match=r"the command asks for Python 3\.8"):
        in_webassembly("python", python="3.8")


def test_a_sourced_file_is_no_second_program_unless_it_is_also_a_step() -> None:
    write({"main.R": "source('lib/f.R')", "lib/f.R": "1", "renv.lock": RENV, "lib/renv.lock": RENV})
    assert "not read: lib/renv.lock" in "\n".join(native("main.R").notes)
    with pytest.raises(UnmetPin, match=r"but lib/f\.R has lib/renv\.lock"):
        native("main.R", then=["lib/f.R"])
