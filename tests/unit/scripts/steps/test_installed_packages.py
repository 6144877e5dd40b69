"""A job gets exactly the packages of the activated environment, or says what differs."""

import io
import os
import shutil
import sys
import zipfile
from pathlib import Path

import pytest
from tests.support.fakes.listed_channel import record, write_channel
from tests.support.fakes.loopback_index import loopback_index
from tests.support.programs.installations import Installation
from tests.support.programs.native import native_visible
from tests.support.programs.scripts import write

from quorate.client.drafting.request_to_job import builder_of
from quorate.client.drafting.runtime_choice import first_packed
from quorate.client.drafting.unsent_files import RunAgain, send_unsent
from quorate.client.records.draft_origin import Unsent
from quorate.environments.projects.activated_environment import find_activated_environment
from quorate.environments.projects.python_requests import PythonRequest
from quorate.environments.version_options import UnmetPin, VersionOptions
from quorate.environments.wheels.catalog import Catalog
from quorate.errors import MissingPackage
from quorate.execute.packages.conda import MIRROR_VARIABLE
from quorate.files.user_notes import VersionNote
from quorate.model.runs.workspace import RunFile, Workspace
from quorate.publishing.projects.project_lock import open_project_record
from quorate.publishing.projects.project_packages import ProjectPackages
from quorate.scripts.languages.python.entry_points import script_of
from quorate.scripts.languages.python.script import read_script
from quorate.scripts.request import RunRequest
from quorate.scripts.steps.entered_environments import describe_environment
from quorate.scripts.steps.installed_packages import Obstacle, require_requested_python
from quorate.scripts.steps.job_packages import JobNeeds
from quorate.scripts.steps.locking import lock_packages

pytestmark = pytest.mark.slow
PYTHON = record("python", "3.13.1")
OLD_TERN, NEW_TERN = (record("tern", version, "python") for version in ("1.0", "2.0"))
OLD_LIBRARY, NEW_LIBRARY = (record("libsea", version) for version in ("1.0", "2.0"))
CHANNEL = [
    *(PYTHON, OLD_TERN, NEW_TERN, OLD_LIBRARY, NEW_LIBRARY, record("python", "3.13.2")),
    *(record("gawk", "4.0", "libsea 1.*"), record("gawk", "5.0", "libsea 2.*")),
]


@pytest.fixture(autouse=True)
def index(tmp_path, monkeypatch):
    (tmp_path / "work" / ".git").mkdir(parents=True)
    monkeypatch.chdir(tmp_path / "work")
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    monkeypatch.setenv("QUORATE_RUNTIMES", str(tmp_path / "runtimes"))
    monkeypatch.delenv("PYTHONPATH", raising=False)
    with loopback_index() as index:
        yield index


@pytest.fixture
def venv(tmp_path, index, monkeypatch):
    write({"fit.py": "import gull"})
    venv = Installation(tmp_path / "thesis", index, monkeypatch)
    venv.add_public("gull", "1")
    venv.publish("gull", "2")
    return venv


@pytest.fixture
def conda(tmp_path, index, monkeypatch):
    write({"fit.py": "import tern", "environment.yml": "dependencies: [python=3.13, tern]"})
    conda = Installation(tmp_path / "thesis", index, monkeypatch, is_conda=True)
    conda.add_conda(PYTHON)
    conda.add_conda(OLD_LIBRARY)
    conda.add_conda(OLD_TERN, is_python_package=True)
    with monkeypatch.context() as patch:
        patch.setenv(MIRROR_VARIABLE, write_channel(tmp_path / "channel", CHANNEL))
        yield conda


def needs_of(**fields):
    return JobNeeds(Path.cwd(), steps=(read_script(script_of(Path("fit.py")), (), print),), **fields)


def lock(**fields):
    return lock_packages(needs_of(**fields), print)


def lock_project(notes, **fields):
    write({"quorate.toml": 'program = "fit.py"'})
    with open_project_record(print) as project:
        packages = ProjectPackages(project, RunRequest(program="fit.py"), print)
        chosen = packages.lock(needs_of(**{"is_observed": True, **fields}), notes.append)
        packages.keep()
    return chosen


def accept_mismatch(**fields):
    """Return the packages with the option that the stop names."""
    with pytest.raises(UnmetPin) as raised:
        lock(**fields)
    assert raised.value.advice.for_command_line().endswith("accept the difference with --nearest-versions")
    return lock(options=VersionOptions(nearest=True), **fields)


def only_note(locked):
    (note,) = locked.warnings
    assert isinstance(note, VersionNote)
    return note


def test_of_the_environment_in_quorates_checkout_a_job_gets_only_what_it_imports(venv):
    venv.add_public("skua", "3")
    (venv.prefix.parent / "pyproject.toml").write_text('[project]\nname = "quorate"')
    assert lock().versions == {"gull": "1"}


def test_all_public_packages_come_in_their_versions_and_quorate_stays_out(venv, monkeypatch):
    venv.add_public("skua", "3")
    venv.add_public("quorate", "0.5")
    monkeypatch.setattr(sys, "prefix", str(venv.prefix))
    write({"requirements.txt": "gull>=2"})
    locked = lock()
    assert [one.file_name for one in locked.lock.wheels] == ["gull-1-py3-none-any.whl", "skua-3-py3-none-any.whl"]
    assert locked.summary == (("packages", '2, exactly as in your environment "thesis"'),)
    assert locked.warnings == ("the job has your gull 1, which the project's files exclude",)


def test_an_option_that_chooses_versions_does_not_take_the_whole_environment(venv):
    venv.add_public("skua")
    assert lock(options=VersionOptions(packages=("gull==2",))).versions == {"gull": "2"}


def test_an_environment_that_lacks_an_import_leaves_the_choice_to_the_project(venv):
    venv.publish("skua", "1")
    write({"fit.py": "import skua", "requirements.txt": "skua"})
    locked = lock()
    assert (locked.versions, locked.warnings) == ({"skua": "1"}, ())


def test_an_exact_pin_wins_with_one_note(venv):
    write({"requirements.txt": "gull==2"})
    locked = lock()
    assert locked.versions == {"gull": "2"}
    assert "requirements.txt pins gull 2" in only_note(locked)
    assert "the job has gull 2 (not 1)" in only_note(locked).public


def test_packages_that_no_public_index_has_wait_for_a_run_to_open_them(venv):
    venv.add_local("lab", entry_points="[corrections]\ndark = lab:VERSION")
    venv.install("unlisted", "1")
    venv.install("namesake", "1", {"namesake.py": "MINE = True"})
    venv.publish("namesake", "1")
    locked = lock()
    assert (locked.versions, locked.files) == ({"gull": "1"}, ())
    assert locked.lookups.keys() == {"lab", "unlisted", "namesake"}
    assert locked.lookups["lab"] == ("group corrections", "module lab", "name lab")
    opened = lock(opened={"namesake": True})
    assert {one.path: one.content for one in opened.files}[".packages/namesake.py"] == b"MINE = True"


def test_a_compiled_namesake_is_never_replaced_by_the_file_of_the_index(venv):
    venv.install("fast", "1", {"fast/__init__.py": "import fast.core", "fast/core.so": ""})
    venv.publish("fast", "1", {"fast/__init__.py": "STRANGER = True"})
    write({"fit.py": "import fast"})
    with pytest.raises(UnmetPin, match="the index's fast 1 is not your installed one"):
        lock()


def test_a_compiled_package_from_a_directory_becomes_a_local_wheel(venv):
    venv.add_local("fast", {"fast.so": ""})
    write({"fit.py": "import fast"})
    assert lock().local_wheels == ("fast-1-py3-none-any.whl",)


def test_an_edit_travels_or_stops_the_job(venv):
    venv.add_public("six")
    for name in ("gull", "six"):
        (venv.site / f"{name}.py").write_text("EDITED = True")
    locked = accept_mismatch()
    assert {one.path: one.content for one in locked.files}[".packages/gull.py"] == b"EDITED = True"
    assert "installed files of six (six.py) were edited" in only_note(locked)
    assert lock(is_of_old_batch=True).lock == locked.lock


def test_a_file_that_is_removed_or_that_another_package_installs_too_is_no_edit(venv):
    venv.add_public("six", "1", {"six.py": "", "six_tests.py": "", "tests/__init__.py": "OF = 'six'"})
    venv.add_public("skua", "1", {"skua.py": "", "tests/__init__.py": "OF = 'skua'"})
    (venv.site / "six_tests.py").unlink()
    assert lock().warnings == ()


def test_a_broken_installation_is_named_to_the_author_only(venv):
    venv.add_local("lab")
    (venv.site / "lab-1.dist-info/METADATA").unlink()
    note = only_note(lock())
    assert "the installation of lab is broken" in note
    assert "fix: uninstall that, and install it again" in note
    assert "lab" not in note.public


def test_of_a_thousand_packages_the_job_gets_those_that_it_uses(venv, index):
    for number in range(999):
        venv.install(f"extra{number}", "1")
    locked = lock(opened={"extra7": True})
    assert locked.versions == {"gull": "1", "extra7": "1"}
    assert "its 1,000 packages are too many or too large for a job" in only_note(locked)
    assert index.downloads == []


def test_conda_builds_stay_and_the_tools_of_a_shell_are_solved_with_them(conda):
    conda.add_public("gull")
    locked = lock(programs=frozenset({"awk"}))
    assert locked.versions == {"python": "3.13.1", "tern": "1.0", "libsea": "1.0", "gawk": "4.0", "gull": "1"}
    assert dict(locked.summary)["packages"] == '4, exactly as in your environment "thesis", and 1 more for the steps'


def test_a_build_that_the_channel_lacks_leaves_the_installed_versions_as_pins(conda):
    conda.add_conda(record("labtool", "1.0"))
    locked = lock()
    assert locked.versions == {"python": "3.13.1", "tern": "1.0"}
    assert "labtool" in only_note(locked)
    assert "labtool" not in only_note(locked).public


def test_the_base_of_conda_gives_only_its_versions(conda):
    (conda.prefix / "condabin").mkdir()
    locked = lock()
    assert locked.versions == {"python": "3.13.1", "tern": "1.0"}
    assert "that is conda's base" in only_note(locked)


def test_the_lock_serves_another_environment_and_says_how_to_follow_that(venv, tmp_path, index, monkeypatch):
    venv.add_public("skua")
    notes = []
    first = lock_project(notes)
    assert (lock_project(notes).lock, notes) == (first.lock, [])
    Installation(tmp_path / "other", index, monkeypatch).add_public("gull", "2")
    shutil.rmtree("../cache")
    write({"fit.py": "import gull, skua"})
    again = lock_project(notes)
    assert (again.lock, again.lookups) == (first.lock, {})
    assert notes == [
        'the job follows quorate.lock, but your environment "other" has gull 2 (not 1), no skua; '
        "if the project should use yours, delete the lines that begin with `packages.` from that file"
    ]


def test_a_co_author_who_lacks_a_private_package_is_told_and_gets_no_namesake(venv, monkeypatch):
    venv.add_local("lab")
    venv.publish("lab", "1")
    lock_project([], opened={"lab": True})
    before = Path("quorate.lock").read_text()
    monkeypatch.delenv("VIRTUAL_ENV")
    again = lock_project([])
    assert again.versions == {"gull": "1"}
    assert "the job lacks lab" in only_note(again)
    assert Path("quorate.lock").read_text() == before


@pytest.mark.parametrize(("published", "entry"), [("X = 1", "local/relic"), ("STRANGER = 1", "own/relic")])
def test_the_lock_lets_others_build_a_package_only_from_the_same_public_sources(venv, index, published, entry):
    venv.install("relic", "1", {"relic.py": "X = 1"})
    file = io.BytesIO()
    with zipfile.ZipFile(file, "w") as archive:
        archive.writestr("relic-1/relic.py", published)
    index.files["relic-1.zip"] = file.getvalue()
    lock_project([], opened={"relic": True})
    assert f'packages."{entry}"' in Path("quorate.lock").read_text()


def test_the_lock_of_a_run_that_was_not_observed_names_no_private_package(venv):
    venv.add_local("lab")
    write({"fit.py": "import gull, lab"})
    for _ in range(2):
        assert lock_project([], is_observed=False).versions == {"gull": "1", "lab": "1"}
        assert "lab" not in Path("quorate.lock").read_text()


def test_start_up_code_of_a_local_package_stops_the_job_and_readers_get_no_name(venv):
    venv.add_local("setuptools", {"distutils-precedence.pth": "import os\n"})
    assert lock().warnings == ()
    venv.add_local("hook", {"hook.pth": "import os\n"})
    note = only_note(accept_mismatch())
    assert "code of hook runs when your Python starts, but not in the job" in note
    assert "hook" not in note.public


@pytest.mark.parametrize("name", ["sitecustomize.py", "mine.pth"])
def test_start_up_code_of_no_package_stops_the_job(venv, name):
    (venv.site / name).write_text("import os\n")
    assert f"code of {name} runs when your Python starts" in only_note(accept_mismatch())


def test_an_edited_data_file_travels(venv):
    venv.add_public("skua", "1", {"skua/__init__.py": "", "skua/table.csv": "1"})
    (venv.site / "skua/table.csv").write_text("2")
    write({"fit.py": "import skua"})
    assert {one.path: one.content for one in lock().files}[".packages/skua/table.csv"] == b"2"


@pytest.mark.parametrize("options", [VersionOptions(nearest=True), VersionOptions(packages=("skua",))])
def test_an_option_for_other_packages_keeps_the_installed_versions(venv, options):
    venv.publish("skua", "1")
    assert lock(options=options).versions["gull"] == "1"


def test_what_the_project_lists_for_other_scripts_is_not_installed(venv):
    venv.publish("skua", "1")
    write({"requirements.txt": "gull\nskua"})
    assert (lock().versions, lock().warnings) == ({"gull": "1"}, ())
    write({"fit.py": "import gull, skua"})
    assert (lock().versions, "lacks the module skua" in only_note(lock())) == ({"gull": "1", "skua": "1"}, True)


def test_an_environment_for_quorate_alone_gives_a_package_only_on_request(venv, monkeypatch):
    monkeypatch.setattr(sys, "prefix", str(venv.prefix))
    write({"fit.py": "print(1)"})
    assert (lock().versions, "module gull" in lock().lookups["gull"]) == ({}, True)


def test_another_python_or_the_systems_packages_are_named(venv):
    with pytest.raises(Obstacle, match="that has Python"):
        require_requested_python(find_activated_environment(), [PythonRequest("3.12", ".python-version")])
    with (venv.prefix / "pyvenv.cfg").open("a") as file:
        file.write("\ninclude-system-site-packages = true\n")
    assert "includes the system's packages" in only_note(lock())


def test_a_package_of_a_private_index_waits_for_a_run_to_open_it(venv, monkeypatch):
    venv.add_public("merger")
    monkeypatch.setattr(Catalog, "find_private", lambda self, wheels, public: wheels.keys() & {"merger"})
    locked = lock()
    assert (locked.versions, list(locked.lookups)) == ({"gull": "1"}, ["merger"])


def test_a_package_that_only_providers_name_is_not_sent_and_a_probe_is_not_paid_for():
    request = RunRequest(program="fit.py", readers="Four providers read them")
    workspace = Workspace(name="fit.py", environment=(), files=(RunFile("fit.py", b"'skua'"),), data=())
    send_unsent(request, workspace, "fit.py", [Unsent("", "merger", tool="package")])
    send_unsent(request, workspace, "fit.py", [Unsent("", "skua", tool="package", is_probe=True)])
    with pytest.raises(RunAgain) as again:
        send_unsent(request, workspace, "fit.py", [Unsent("", "skua", tool="package")])
    assert again.value.request.opened == {"skua": True}


def test_a_package_with_a_plain_script_is_watched_again_by_a_later_command(venv):
    venv.add_local("lab", {"lab.py": "", "../../../bin/lab-tool": "#!/bin/sh"})
    assert "lab" not in lock(opened={"lab": True}).lookups
    assert "lab" in lock_packages(needs_of().recall(["lab"]), print).lookups


def test_an_edit_that_is_older_than_the_record_is_found(venv):
    venv.add_public("six")
    (venv.site / "six.py").write_text("EDITED = True")
    os.utime(venv.site / "six.py", (1, 1))
    assert "installed files of six (six.py) were edited" in only_note(accept_mismatch())


def test_a_co_author_who_adds_an_import_keeps_the_locked_versions(venv, monkeypatch):
    lock_project([])
    monkeypatch.delenv("VIRTUAL_ENV")
    venv.publish("six", "1")
    venv.publish("gull", "3")
    write({"fit.py": "import six"})
    assert lock_project([]).versions == {"gull": "1"}
    assert lock_project([], modules=("six",), missed_modules=("six",)).versions == {"gull": "1", "six": "1"}
    assert lock_project([]).versions == {"gull": "1", "six": "1"}


def test_a_co_author_is_told_if_changed_requirements_move_the_locked_versions(venv, monkeypatch):
    lock_project([])
    monkeypatch.delenv("VIRTUAL_ENV")
    write({"requirements.txt": "gull"})
    notes = []
    assert lock_project(notes).versions["gull"] == "2"
    assert "the job does not have the versions of quorate.lock" in notes[0]


def test_a_lock_keeps_latex_and_its_perl_when_its_packages_are_chosen_again(venv, monkeypatch, tmp_path):
    with monkeypatch.context() as patch:  # it must end before that of the index, which also sets the mirror
        patch.setenv(MIRROR_VARIABLE, write_channel(tmp_path / "channel", [*CHANNEL, record("perl", "5.32")]))
        lock_project([], has_latex=True, programs=frozenset({"perl"}))
        write({"requirements.txt": "gull"})
        for _ in range(2):
            locked = lock_project([])
            assert (locked.has_latex, locked.versions["perl"]) == (True, "5.32")


def test_a_dependency_that_the_locked_run_did_not_open_stays_out(venv):
    for name in ("lab", "merger"):
        venv.install(name, "1")
    with (venv.site / "lab-1.dist-info/METADATA").open("a") as file:
        file.write("Requires-Dist: merger\n")
    lock_project([], opened={"lab": True, "merger": False})
    assert lock_project([]).versions == {"gull": "1", "lab": "1"}
    assert "merger" not in Path("quorate.lock").read_text()


@pytest.mark.parametrize("runs_quorate", [False, True])
def test_a_script_without_packages_runs_beside_files_that_cannot_be_solved(venv, monkeypatch, runs_quorate):
    if runs_quorate:
        monkeypatch.setattr(sys, "prefix", str(venv.prefix))
    write({"fit.py": "import json", "requirements.txt": "gull==7\nno-such-bird"})
    notes = []
    first, again = lock_project(notes), lock_project([])
    assert (first.versions, again.lock) == ({"gull": "1"}, first.lock)
    assert any(note.startswith("the project's files cannot be used: ") for note in notes)


def test_a_shell_script_may_install_the_pins_so_it_needs_the_option_that_takes_the_environment(
    venv, monkeypatch, tmp_path
):
    write({"requirements.txt": "gull==7"})
    with monkeypatch.context() as patch:
        patch.setenv(MIRROR_VARIABLE, write_channel(tmp_path / "channel", CHANNEL))
        with pytest.raises(UnmetPin, match='"thesis" has all that the steps import') as raised:
            lock(programs=frozenset({"pip"}))
    assert raised.value.advice.for_command_line().endswith("add --packages-from activated")


@pytest.mark.parametrize("command", ["source ../other/bin/activate", "NAME=other; conda activate $NAME"])
def test_an_entered_environment_must_have_the_versions_of_the_job(venv, index, tmp_path, monkeypatch, command):
    locked = lock()
    with monkeypatch.context() as patch:
        other = Installation(tmp_path / "other", index, patch)
    monkeypatch.setenv("HOME", str(tmp_path))
    write({"../.conda/environments.txt": f"{other.prefix}\n"})
    other.install("gull", "1")
    notes = []
    assert describe_environment(command, needs_of(), locked, notes.append)
    assert not notes
    shutil.rmtree(other.site / "gull-1.dist-info")
    other.install("gull", "2")
    with pytest.raises(UnmetPin, match=r"other, but the job has gull 1 \(not 2\)"):
        describe_environment(command, needs_of(), locked, print)
    describe_environment(command, needs_of(options=VersionOptions(nearest=True)), locked, notes.append)
    assert len(notes) == 1
    monkeypatch.setenv("VIRTUAL_ENV", str(other.prefix))
    assert lock().versions == {"gull": "2"}
    assert describe_environment(command, needs_of(), lock(), print)


def test_pins_that_cannot_be_met_give_way_to_the_environment(conda):
    write({"environment.yml": "dependencies: [python=3.13.2, tern=7.7]", ".python-version": "3.13.2"})
    locked = lock()
    assert (locked.versions, locked.is_exact) == ({"python": "3.13.1", "tern": "1.0", "libsea": "1.0"}, True)
    assert "sets aside .python-version, environment.yml" in only_note(locked).public


def test_an_environment_that_lacks_an_import_is_neither_advised_nor_taken(venv):
    write({"fit.py": "import gull, skua", "requirements.txt": "gull==7\nskua"})
    with pytest.raises(MissingPackage) as raised:
        lock()
    assert "activated" not in raised.value.fix
    with pytest.raises(UnmetPin, match="lacks the module skua"):
        lock(options=VersionOptions(takes_environment=True))


def test_the_option_is_refused_without_an_activated_environment(venv, monkeypatch):
    monkeypatch.delenv("VIRTUAL_ENV")
    with pytest.raises(UnmetPin, match="no activated environment"):
        lock(options=VersionOptions(takes_environment=True))


def test_the_notes_of_a_lock_that_fails_are_shown(venv):
    write({"fit.py": "import gull, skua", "requirements.txt": "gull==7\nskua"})
    notes = []
    with native_visible(), pytest.raises(MissingPackage):
        first_packed(builder_of(RunRequest(program="fit.py", runtime="native", note=notes.append)).build())
    assert any("does not have exactly your environment" in note for note in notes)
