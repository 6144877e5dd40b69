"""Every copy of a project gets the packages of its lock, until the project asks for others."""

import io
import os
import shutil
import zipfile
from pathlib import Path

import pytest
from tests.support.fakes.loopback_index import LoopbackIndex, loopback_index
from tests.support.programs.scripts import write

from quorate.environments.conda.needs import CondaLock
from quorate.environments.version_options import VersionOptions, version_options
from quorate.errors import NotAllowed
from quorate.files.user_notes import VersionNote
from quorate.model.locks.environment_lock import CondaPackage
from quorate.model.locks.source_lock import PackageBuild, SourceArchive
from quorate.publishing.projects import project_packages
from quorate.publishing.projects.project_lock import open_project_record
from quorate.publishing.projects.project_packages import ProjectPackages
from quorate.scripts.languages.python.entry_points import script_of
from quorate.scripts.languages.python.script import read_script
from quorate.scripts.request import RunRequest
from quorate.scripts.steps.job_packages import JobNeeds, LockedPackages

pytestmark = pytest.mark.slow
LOCK = Path("quorate.lock")


@pytest.fixture(autouse=True)
def index(tmp_path, monkeypatch):
    (tmp_path / "work" / ".git").mkdir(parents=True)
    monkeypatch.chdir(tmp_path / "work")
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    monkeypatch.setenv("QUORATE_RUNTIMES", str(tmp_path / "runtimes"))
    write({"quorate.toml": 'program = "fit.py"', "fit.py": "import gull", "requirements.txt": "gull\n"})
    with loopback_index() as index:
        release(index, "gull", 1)
        yield index


def release(index, name, version):
    file = io.BytesIO()
    with zipfile.ZipFile(file, "w") as archive:
        info = f"{name}-{version}.dist-info"
        archive.writestr(f"{info}/METADATA", f"Metadata-Version: 2.1\nName: {name}\nVersion: {version}\n")
        archive.writestr(f"{info}/WHEEL", "Wheel-Version: 1.0\nRoot-Is-Purelib: true\n")
        archive.writestr(f"{info}/RECORD", "")
        archive.writestr(f"{name}.py", "")
    index.files[f"{name}-{version}-py3-none-any.whl"] = file.getvalue()


def choose(said=None, modules=(), **fields):
    """Return the packages of a successful run."""
    request = RunRequest(program="fit.py", **fields)
    needs = JobNeeds(Path.cwd(), request.versions, (read_script(script_of(Path("fit.py")), (), print),))
    needs = needs._replace(modules=modules)
    progress = (lambda label, line: None) if said is None else (lambda label, line: said.append(line))
    with open_project_record(progress) as record:
        packages = ProjectPackages(record, request, progress)
        chosen = packages.lock(needs, print)
        packages.keep()
    return chosen


def move_to_another_machine():
    shutil.rmtree("../cache")
    shutil.copytree(".", "../clone")
    os.chdir("../clone")


def test_a_copy_gets_the_same_files_without_asking_an_index(index, monkeypatch):
    first = choose()
    move_to_another_machine()
    write({"requirements.txt": "# for the model\r\ngull\r\n", "fit.py": "import json, gull"})
    monkeypatch.setattr(project_packages, "lock_packages", lambda *_: pytest.fail("they were chosen again"))
    again = choose()
    assert (again.lock, again.files, again.versions) == (first.lock, first.files, {"gull": "1"})


@pytest.mark.parametrize("change", [{"requirements.txt": "gull>0"}, {"fit.py": "import gull, six"}], ids=str)
def test_other_requirements_or_imports_lock_anew_and_say_so(index, change):
    choose()
    release(index, "gull", 2)
    release(index, "six", 1)
    move_to_another_machine()
    write(change)
    said = []
    assert choose(said).versions["gull"] == "2"
    assert (len(said), "gull 2" in said[0], "gull-2-" in LOCK.read_text()) == (1, True, True)


@pytest.mark.parametrize("deleted", ["packages.", 'packages."wheel/gull"'])
def test_deleting_entries_upgrades_in_spite_of_the_solvers_memory(index, deleted):
    choose()
    release(index, "gull", 2)
    assert choose().versions == {"gull": "1"}
    LOCK.write_text("".join(line for line in LOCK.read_text().splitlines(True) if not line.startswith(deleted)))
    assert choose().versions == {"gull": "2"}


def test_an_option_for_one_run_leaves_the_lock_alone(index):
    choose()
    before = LOCK.read_text()
    release(index, "tern", 1)
    assert "tern" in choose(versions=VersionOptions(packages=("tern",))).versions
    assert LOCK.read_text() == before


def test_a_date_for_one_run_leaves_the_lock_of_the_saved_date_alone(monkeypatch):
    monkeypatch.setattr(project_packages, "lock_packages", lambda *_: LockedPackages(CondaLock().with_wheels(())))
    write({"quorate.toml": 'program = "fit.py"\nas-of = "2024-01-01"'})
    choose(versions=version_options("2024-01-01", False, None, Path()))
    before = LOCK.read_text()
    choose(versions=version_options("2020-07-01", False, None, Path()))
    assert ("packages." in before, LOCK.read_text()) == (True, before)


def test_a_module_that_only_a_run_finds_is_not_missing_from_the_locked_packages(index):
    choose()
    release(index, "six", 1)
    assert "six" in choose(modules=("six",)).versions


def test_a_private_package_is_not_named_and_the_others_keep_their_versions(index):
    with LoopbackIndex().serving() as private:
        private.only = "labunits"
        release(private, "labunits", 1)
        address = private.address.replace("127.0.0.1", "ann:sesame@localhost")
        index.only = "gull"
        write({"requirements.txt": f"--extra-index-url {address}\ngull\nlabunits\n"})
        first = choose()
        assert first.private == ("labunits",)
        before = LOCK.read_text()
        assert [word for word in ("gull", "labunits", "sesame", "localhost") if word in before] == ["gull"]
        release(index, "gull", 2)
        move_to_another_machine()
        again = choose()
    assert (again.lock, again.files, again.private, LOCK.read_text()) == (
        first.lock,
        first.files,
        first.private,
        before,
    )


def test_a_repository_that_only_the_lock_names_needs_permission(monkeypatch):
    source = SourceArchive("github", "nests", "1.0", f"ann/nests/{'a' * 40}", "", bytes(32), 5)
    r_base = CondaPackage("linux-64", "r-base-4.4.1-0.conda", bytes(32), 1)
    conda = CondaLock((r_base,), builds=(PackageBuild(source, ("r-base",), (), bytes(32), 7),))
    first = LockedPackages(conda.with_wheels(()), versions=conda.versions, warnings=(VersionNote("it is built"),))
    monkeypatch.setattr(project_packages, "lock_packages", lambda *_: first)
    choose()
    monkeypatch.setattr(project_packages, "lock_packages", None)
    assert choose().lock == first.lock
    move_to_another_machine()
    with pytest.raises(NotAllowed, match="github/ann/nests"):
        choose()
    assert choose(fetch="internet").warnings == ("it is built",)
    choose(ask=lambda question: True)
    assert choose().lock == first.lock
