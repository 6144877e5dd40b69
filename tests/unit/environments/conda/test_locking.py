"""Locking conda packages with the real solver, against a small channel in a folder."""

import bz2
import functools
import gzip
import hashlib
import json
import os
import shutil
import subprocess
import sys
import threading
from datetime import UTC, datetime
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer
from unittest.mock import AsyncMock

import pytest
from tests.support.fakes.listed_channel import record, write_channel
from tests.support.fakes.r_repositories import COMMIT, OwnLibrary, pack_source, serve_repositories
from tests.support.programs.r_notebooks import r_notebook

from quorate.environments.conda import omitted_bounds, source_packages, summary
from quorate.environments.conda.locking import lock_conda
from quorate.environments.conda.needs import CondaLock, CondaNeeds
from quorate.environments.conda.project import read_conda_project
from quorate.environments.conda.system_packages import SHELL_TOOLS
from quorate.environments.version_options import UnmetPin, VersionOptions, refuse_mismatches
from quorate.errors import InvalidField, MissingPackage, WorldError
from quorate.execute.native.package_builds import BuildFailed, PackageBuilder
from quorate.execute.native.store import NativeStore
from quorate.execute.packages.conda import MIRROR_VARIABLE
from quorate.files.user_notes import ProgressNote, VersionNote
from quorate.model.locks.environment_lock import CondaPackage
from quorate.scripts.languages.r import library as r_library
from quorate.scripts.languages.r import needs as r_needs
from quorate.scripts.languages.r.needs import RNeeds

R36, R44, R45 = "r-base >=3.6,<3.7", "r-base >=4.4,<4.5", "r-base >=4.5,<4.6"
PY38, PY313 = "python >=3.8,<3.9", "python >=3.13,<3.14"
RECORDS = [
    *(record(name, "1.0") for name in (*SHELL_TOOLS, "jq", "typst", "pandoc", "echo", "libgcc", "mkl", "zstd")),
    *(record(name, "2.0") for name in ("openssl", "readline", "zlib")),
    record("gcc_impl_linux-64", "14", "libgcc"),
    *(record(name, "14", "gcc_impl_linux-64") for name in ("gxx_impl_linux-64", "gfortran_impl_linux-64")),
    record("r-spatial", "1.0", R36, "libgeos"),
    record("pandoc", "3.0", day="2023-01-01"),
    record("libgeos", "3.9"),
    record("glib", "2.0", "python"),
    record("libblas", "3.9", "mkl", build="2_mkl", build_number=2),
    record("libblas", "3.9", build="1_openblas"),
    *(record("python", version, "zlib") for version in ("2.7.15", "3.8.2", "3.8.6", "3.8.20")),
    record("python", "3.13.1", day="2024-12-01"),
    record("python", "3.16.0", day="2026-10-01"),
    record("pandas", "1.0.1", PY38, "libblas", build="py38_0", day="2020-02-01"),
    record("pandas", "1.0.5", PY38, "libblas", build="py38_0", day="2020-06-01"),
    record("pandas", "1.5.3", PY38, "libblas", build="py38_0", day="2023-01-01"),
    record("pandas", "2.2.3", PY313, "libblas", build="py313_0", day="2024-10-01"),
    record("pytables", "3.6", "python", "pandas <1.5"),
    record("flit_core", "3.0", "python"),
    record("cupy", "1.0", "python", "__cuda"),
    *(record("libgfortran", version) for version in ("3.0.0", "15.1")),
    record("scipy", "1.1", "python", "libgfortran >=3.0"),
    record("r-base", "3.4.1"),
    record("r-base", "3.6.1", "glib"),
    record("r-base", "3.6.3", "glib", day="2021-01-01"),
    record("r-base", "4.4.1", "gcc_impl_linux-64", day="2024-06-01"),
    record("r-base", "4.5.1", "gcc_impl_linux-64", day="2025-06-01"),
    record("r-dplyr", "0.8.3", R36, "r-rlang", build="r36_0"),
    record("r-dplyr", "1.0.6", R36, "r-rlang", build="r36_0", day="2021-05-01"),
    record("r-dplyr", "1.1.4", R44, "r-rlang", build="r44_0", day="2024-07-01"),
    record("r-dplyr", "1.1.4", R45, "r-rlang", build="r45_0", day="2025-07-01"),
    record("r-rlang", "0.4.0", R36, day="2019-07-01"),
    record("r-rlang", "0.4.11", R36, day="2021-05-01"),
    record("r-rlang", "1.1.6", "r-base >=4.4", day="2025-04-01"),
    record("r-mass", "7.3_54", "r-base <4.5", day="2021-05-01"),
    record("r-tidyr", "1.1.3", R36, "r-rlang", day="2021-06-01"),
    record("r-bh", "1.84", "r-base"),
    *(record(name, "1.7") for name in ("libgl", "libgl-devel")),
    record("r-scenes", "1.0", R36, "libgl"),
    record("r-chain", "1.0", R36, "r-dplyr"),
    record("r-ancient", "1.0", R36),
    record("r-reticulate", "1.0", "r-base", "python"),
    record("r-rmarkdown", "2.0", "r-base"),
    record("r-irkernel", "1.0", "r-base"),
    record("r-recent", "1.0", "r-base >=4.4"),
    record("r-latecomer", "9.0", R45, day="2025-07-01"),
]


class Project:
    """A project's folder, with the notes that locking it has printed."""

    def __init__(self, folder):
        self.folder = folder
        self.notes = []

    def write(self, name, text):
        (self.folder / name).write_text(text)

    def declare(self, *specs, channels=("conda-forge",)):
        self.write("environment.yml", json.dumps({"channels": channels, "dependencies": specs}))

    def write_renv_lock(self, r_version, **packages):
        entries = {name: {"Version": one} if isinstance(one, str) else one for name, one in packages.items()}
        self.write("renv.lock", json.dumps({"R": {"Version": r_version}, "Packages": entries}))

    def lock(self, code=None, *, as_of="", nearest=False, packages_from=None, r_files=None, **needs):
        moment = datetime.fromisoformat(as_of).replace(tzinfo=UTC) if as_of else None
        options = VersionOptions(moment, nearest, packages_from and self.folder / packages_from)
        project = read_conda_project([self.folder], options)
        r_files = r_files if code is None else {"fit.R": code.encode()}
        interpreters = [RNeeds(r_files, project, options)] if r_files else []
        return lock_conda(project, CondaNeeds(interpreters=interpreters, **needs), options, self._note)

    def lock_python(self, **options):
        return self.lock(is_python_required=True, **options)

    def _note(self, line):
        if not isinstance(line, ProgressNote):
            self.notes.append(line)


def versions_of(lock):
    return {package.package: package.version for package in lock.packages}


@pytest.fixture
def project(tmp_path, monkeypatch, request):
    if "served" not in request.fixturenames:  # the channel in a folder has an index, but no package files
        monkeypatch.setattr(omitted_bounds, "_read_file", AsyncMock(return_value=b""))
    monkeypatch.setenv(MIRROR_VARIABLE, write_channel(tmp_path / "channel", RECORDS))
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    if "library" not in request.fixturenames:
        monkeypatch.setattr(r_needs, "read_library", lambda folder: None)
    monkeypatch.setattr(summary, "last_commit_time", lambda folder: None)
    (tmp_path / "project").mkdir()
    return Project(tmp_path / "project")


@pytest.fixture
def served(tmp_path, monkeypatch):
    """Serves the folder that it returns as the channel."""
    monkeypatch.setenv("QUORATE_RUNTIMES", str(tmp_path / "runtimes"))
    handler = functools.partial(SimpleHTTPRequestHandler, directory=tmp_path / "served")
    with ThreadingHTTPServer(("127.0.0.1", 0), handler) as server:
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        monkeypatch.setenv(MIRROR_VARIABLE, f"http://user:secret@127.0.0.1:{server.server_port}/forge")
        yield tmp_path / "served" / "forge"
        server.shutdown()


def test_a_job_that_needs_nothing_asks_no_channel(project, tmp_path):
    shutil.rmtree(tmp_path / "channel")
    project.write("renv.lock", "broken, but this is no R job")
    assert project.lock(python="3.13", python_constraints={"pandas": "1.0.1"}) == CondaLock()


@pytest.mark.slow
def test_a_second_use_needs_neither_channel_nor_rattler(project, tmp_path):
    first = project.lock("library(dplyr)")
    shutil.rmtree(tmp_path / "channel")
    code = (
        "import sys; from quorate.environments.conda.locking import *; from quorate.environments.conda.project "
        "import *; from quorate.scripts.languages.r.needs import RNeeds; code = {'other.R': b'\\nlibrary(dplyr)'}; "
        "needs = CondaNeeds(interpreters=[RNeeds(code, CondaProject(), VersionOptions())]); "
        "print(lock_conda(CondaProject(), needs, VersionOptions(), print).packages, 'rattler' in sys.modules)"
    )
    assert subprocess.check_output([sys.executable, "-c", code], text=True) == f"{first.packages} False\n"


@pytest.mark.slow
@pytest.mark.parametrize(("asked", "chosen"), [("3.8", "3.8.20"), ("3.8.6", "3.8.6"), ("", "3.13.1")])
def test_takes_the_last_python_that_fits_and_that_a_job_can_run(project, asked, chosen):
    assert project.lock_python(python=asked).python == chosen


def test_refuses_python_2(project):
    project.declare("python=2.7")
    with pytest.raises(UnmetPin, match=r"a job cannot run Python 2\.7, only 3\.6 to 3\.15"):
        project.lock_python()


def test_installs_all_that_the_environment_declares_with_openblas(project):
    project.declare("python=3.8", "pandas=1.0", "pytables")
    lock = project.lock_python()
    assert lock.distributions == {"pandas": "1.0.5", "tables": "3.6"}
    assert lock.summary == (("python", "3.8.20 with pandas 1.0.5 and 1 more, from environment.yml"),)
    assert "mkl" not in versions_of(lock)


def test_an_old_build_gets_the_fortran_library_that_it_can_load(project):
    project.declare("scipy")
    assert versions_of(project.lock_python())["libgfortran"] == "3.0.0"


def test_a_version_under_pip_replaces_that_of_conda(project):
    project.declare("python=3.8", "pandas=1.0.1", {"pip": ["Pandas==1.2.0"]})
    assert project.lock_python(python_constraints={"pandas": "1.2.0"}).distributions == {}


def test_r_is_never_older_than_the_first_that_runs(project):
    assert versions_of(project.lock("1", as_of="2015-01-01"))["r-base"] == "3.6.3"
    project.write_renv_lock("3.4.1")
    with pytest.raises(UnmetPin, match=r"a job cannot run R 3\.4\.1, only 3\.5 and later"):
        project.lock("1")


def test_keeps_mkl_if_it_is_pinned(project):
    project.declare("pandas", "libblas=*=*mkl")
    assert "mkl" in versions_of(project.lock_python())


def test_an_undeclared_import_changes_no_declared_package_and_is_no_c_library(project):
    project.declare("python=3.8", "pandas")
    lock = project.lock_python(python_packages=("tables", "zstd", "flit-core", "unknown"))
    assert lock.distributions == {"pandas": "1.5.3", "flit-core": "3.0"}
    assert "zstd" not in versions_of(lock)


def test_takes_a_version_without_a_wheel_and_keeps_the_pins_of_what_it_brings(project):
    lock = project.lock_python(python="3.8", python_pins={"tables": "3.6"}, python_constraints={"pandas": "1.0.1"})
    assert lock.distributions == {"pandas": "1.0.1", "tables": "3.6"}


def test_a_pin_gives_way_only_on_request_and_then_to_the_nearest_version(project):
    project.declare("python=3.8.5", "pandas=1.0.2")
    with pytest.raises(UnmetPin, match=r"has no Python 3\.8\.5; it has 3\.8\.6, .* nearest_versions=True"):
        project.lock_python()
    lock = project.lock_python(nearest=True)
    assert (lock.python, lock.distributions) == ("3.8.6", {"pandas": "1.0.1"})
    changes = "Python 3.8.5 is replaced by 3.8.6; pandas 1.0.2 is replaced by 1.0.1"
    assert lock.warnings == (f"environment.yml: with --nearest-versions, {changes}",)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("specs", "cause"),
    [
        (["python=3.8", "pandas=2.2.3"], "has no pandas 2.2.3 for Python 3.8; it has 1.5.3"),
        (["pandas=1.5.3", "pytables=3.6"], "has pytables 3.6, but no build of it fits"),
        (["cupy"], "has cupy, but no build of it fits"),
        (["unknown"], "has no version of unknown"),
    ],
)
def test_names_the_package_that_cannot_be_had(project, specs, cause):
    project.declare(*specs)
    with pytest.raises(UnmetPin, match=f"^environment.yml: conda-forge {cause}.*--nearest-versions"):
        project.lock_python()


def test_an_export_of_anaconda_keeps_its_versions_but_not_its_system_libraries(project):
    libraries = ["openssl=1.1.1=h1_0", "readline=8.0=h1_0", "zlib=1.2=h1_0", "mkl=2020.1=217", "appnope=0.1=py38_0"]
    project.declare("python=3.8.2=h1_0", "pandas=1.0.1=py38h0573a6f_0", *libraries, channels=["defaults"])
    lock = project.lock_python()
    line = "3.8.2 with pandas 1.0.1, from environment.yml, in the builds of conda-forge"
    assert lock.summary == (("python", line),)
    assert "their own system libraries in place of mkl, " in lock.warnings[0]


def test_an_export_of_conda_forge_keeps_its_system_libraries_too(project):
    project.declare("python=3.8.2", "openssl=2.0", "readline=2.0", "zlib=1.2")
    with pytest.raises(UnmetPin, match=r"has no zlib 1\.2"):
        project.lock_python()


@pytest.mark.parametrize(
    ("spec", "channels", "cause"),
    [
        ("pandas", ["https://me:secret@mirror.example/lab/"], "whose packages conda would prefer"),
        ("pandas", ["defaults", "lab", "conda-forge"], "whose packages conda would prefer"),
        ("lab::pandas", ["conda-forge"], "from which conda would take pandas"),
        ("pandas=0.9", ["conda-forge", "lab"], "from which conda would take pandas 0.9"),
        ("pandas=1.5.3=lab_0", ["conda-forge", "lab"], "from which conda would take pandas 1.5.3"),
        ("r-inhouse", ["conda-forge", "lab"], "from which conda would take r-inhouse"),
    ],
)
def test_refuses_another_channel_by_name(project, spec, channels, cause):
    project.declare("python", spec, channels=channels)
    project.write("requirements.txt", "pandas")
    with pytest.raises(UnmetPin, match=f"a job cannot use the channel lab, {cause}.*use the list for pip"):
        project.lock_python()
    assert any("conda-forge replaces the channel lab" in line for line in project.lock_python(nearest=True).warnings)


def test_a_channel_from_which_nothing_is_needed_stops_nothing(project):
    project.declare("python=3.8", "pandas=1.5.3")
    alone = project.lock_python()
    project.declare("python=3.8", "pandas=1.5.3", channels=["conda-forge", "bioconda", "lab", "defaults"])
    assert project.lock_python() == alone


def test_does_not_follow_a_channel_to_another(project, tmp_path, monkeypatch):
    write_channel(tmp_path / "other", [record("python", "3.9.0")])
    referring = write_channel(tmp_path / "referring", RECORDS, channel_relations={"base": "../other"})
    monkeypatch.setenv(MIRROR_VARIABLE, referring)
    assert project.lock_python(python="<3.10").python == "3.8.20"


def test_takes_an_explicit_list_as_it_is_and_checks_its_hashes(project):
    files = ["pandas-1.5.3-py38_0.tar.bz2", "pytables-3.6-0.tar.bz2", "python-3.8.2-0.tar.bz2"]  # these conflict
    lines = [f"file:///conda-forge/linux-64/{name}#{hashlib.md5(name.encode()).hexdigest()}" for name in files]
    project.write("spec-file.txt", "\n".join(["@EXPLICIT", *lines]))
    assert [package.file_name for package in project.lock_python().packages] == files
    project.write("spec-file.txt", "\n".join(["@EXPLICIT", *lines[:2], lines[2][:-32] + "0" * 32]))
    with pytest.raises(UnmetPin, match=r"the hash of Python 3\.8\.2 is not that of the file"):
        project.lock_python()


def test_r_gets_its_packages_and_their_libraries_but_no_compiler(project):
    lock = project.lock("library(dplyr); library(stats)")
    assert list(versions_of(lock)) == ["libgcc", "r-base", "r-dplyr", "r-rlang", "which"]
    assert lock.summary == (("R", "4.5.1 with dplyr 1.1.4 and 1 more, from its library() calls"),)


def test_a_package_that_may_be_needed_takes_r_back_by_one_version_at_most(project):
    lock = project.lock("require(MASS)\nrequire(ancient)\nrequire(unknown)")
    assert versions_of(lock)["r-base"] == "4.4.1"
    (warning,) = lock.warnings
    assert "the job fails if it loads them: ancient, unknown; CRAN cannot be reached" in warning


def test_a_date_chooses_the_last_build_of_its_r_and_bounds_all_packages(project):
    lock = project.lock("library(dplyr); library(MASS)", as_of="2019-09-01")
    expected = {"r-base": "3.6.3", "r-dplyr": "0.8.3", "r-rlang": "0.4.0", "r-mass": "7.3_54"}
    assert versions_of(lock) == {**expected, "glib": "2.0", "which": "1.0"}
    cause, later = lock.warnings
    assert "take the place of the sources of 2019-09-01: CRAN cannot be reached" in cause
    assert later == "conda-forge has no versions of 2019-09-01 that fit, so these are later: MASS 7.3-54"


def test_a_package_that_is_later_than_the_date_gets_the_dependencies_of_its_own_day(project):
    versions = versions_of(project.lock("library(rlang); library(tidyr)", as_of="2019-09-01"))
    assert (versions["r-tidyr"], versions["r-rlang"]) == ("1.1.3", "0.4.11")


def test_the_replacement_of_an_old_pin_gets_the_dependencies_of_its_day(project):
    project.declare("r-base=3.6", "r-dplyr=0.8.2")
    versions = versions_of(project.lock("library(dplyr)", nearest=True))
    assert (versions["r-dplyr"], versions["r-rlang"]) == ("0.8.3", "0.4.0")


def test_the_users_date_overrides_that_of_the_project(project):
    (project.folder / "runtime.txt").write_text("r-3.6-2019-09-01")
    assert versions_of(project.lock("library(dplyr)", as_of="2021-09-01"))["r-dplyr"] == "1.0.6"


def test_a_date_holds_for_pandoc(project):
    assert versions_of(project.lock("library(rmarkdown)"))["pandoc"] == "3.0"
    assert versions_of(project.lock("library(rmarkdown)", as_of="2019-09-01"))["pandoc"] == "1.0"
    assert versions_of(project.lock("library(rmarkdown)", as_of="2019-09-01", programs={"typst"}))["pandoc"] == "3.0"


def test_a_vector_of_names_and_versions_pins_its_packages_only_if_the_code_installs_them(project):
    code = "wanted <- c('dplyr' = '0.8.3')\nlapply(names(wanted), library, character.only = TRUE)"
    assert versions_of(project.lock(code))["r-dplyr"] == "1.1.4"
    code += "\nfor (name in names(wanted)) install_version(name, wanted[[name]])"
    assert versions_of(project.lock(code))["r-dplyr"] == "0.8.3"


@pytest.mark.slow
def test_a_date_leaves_pins_alone(project):
    project.declare("pandas=1.5.3")
    assert project.lock_python(as_of="2020-03-01").distributions == {"pandas": "1.5.3"}
    project.declare("pandas")
    assert project.lock_python(as_of="2020-03-01").distributions == {"pandas": "1.0.1"}


@pytest.mark.slow
@pytest.mark.parametrize(("year", "is_suggested"), [(2020, True), (2026, False)])
def test_suggests_a_date_only_if_it_would_choose_differently(project, monkeypatch, year, is_suggested):
    monkeypatch.setattr(summary, "last_commit_time", lambda folder: datetime(year, 1, 1, tzinfo=UTC))
    project.lock("library(dplyr)")
    project.declare("python=3.8", "pandas")
    project.lock_python()
    named = [line.partition(" that are newer than the last commit")[0] for line in project.notes]
    assert named == (["the job uses versions of R, dplyr", "the job uses versions of pandas"] if is_suggested else [])


def test_python_is_constrained_only_if_a_package_brings_it(project):
    assert project.lock("library(dplyr)", python="3.8").python == ""
    assert project.lock("library(reticulate)", python="3.8").python == "3.8.20"


def test_takes_only_the_loaded_packages_of_a_renv_lock_and_their_dependencies(project):
    project.write_renv_lock("3.6.1", dplyr="0.8.3", rlang="0.4.0", MASS="7.3-54", absent="1.0", renv="0.9.0")
    lock = project.lock("library(dplyr)")
    assert lock.summary == (("R", "3.6.1 with dplyr 0.8.3 and 1 more, from renv.lock"),)
    assert (lock.versions["r-rlang"], lock.warnings) == ("0.4.0", ())


@pytest.mark.parametrize(("code", "is_installed"), [("1", False), ("library(study)", True)])
def test_beside_a_lock_the_imports_are_installed_only_for_the_projects_own_package(project, code, is_installed):
    project.write_renv_lock("3.6.1", rlang="0.4.0")
    project.write("DESCRIPTION", "Package: study\nImports: rlang (>= 0.3)")
    assert project.lock(code).versions.get("r-rlang") == ("0.4.0" if is_installed else None)


def test_reads_the_first_format_of_renv(project):
    lock = "[renv]\r\nVersion=0.5.0\r\n[R]\r\nVersion=3.6.1\r\nRepositories=\r\n\tCRAN=x\r\n[R/Package/dplyr]\r\n"
    project.write("renv.lock", f"{lock}Version=0.8.3\r\nSource=CRAN\r\n")
    assert versions_of(project.lock("library(dplyr)"))["r-dplyr"] == "0.8.3"
    project.write("renv.lock", f"{lock}Vers")
    with pytest.raises(InvalidField, match="not a valid renv lock file"):
        project.lock("1")


def test_files_that_disagree_need_a_choice(project):
    project.write_renv_lock("3.6.1", dplyr="0.8.3")
    project.declare("r-base=3.6", "r-dplyr=1.0")
    with pytest.raises(
        UnmetPin, match=r"asks for r-dplyr 1\.0, but renv\.lock asks for dplyr 0\.8\.3.*--packages-from"
    ):
        project.lock("1")
    assert versions_of(project.lock("1", packages_from="environment.yml"))["r-dplyr"] == "1.0.6"


def test_a_package_of_github_is_never_replaced_by_its_release(project):
    project.write_renv_lock("4.5.1", dplyr={"Version": "1.1.4", "Source": "GitHub"})
    assert "dplyr 1.1.4; its source is 'GitHub', without a public commit" in project.lock("require(dplyr)").warnings[0]
    assert "r-dplyr" not in versions_of(project.lock("require(dplyr)", nearest=True))
    with pytest.raises(MissingPackage, match=r"the R package dplyr 1\.1\.4 cannot be had"):
        project.lock("library(dplyr)", nearest=True)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("files", "line"),
    [
        ({"runtime.txt": "r-3.6-2019-09-01\n", "install.R": "install.packages('dplyr')"}, "3.6.3 with dplyr 0.8.3"),
        ({"install.R": "remotes::install_version('dplyr', version = '1.0.6')"}, "3.6.3 with dplyr 1.0.6"),
        ({"DESCRIPTION": "Package: study\nImports:\n  stats,\n  dplyr (< 1.1)\nSuggests: x"}, "3.6.3 with dplyr 1.0.6"),
    ],
)
def test_reads_the_other_files_of_r_projects(project, files, line):
    for name, text in files.items():
        project.write(name, text)
    assert project.lock("1").summary[0][1].startswith(line)


@pytest.mark.parametrize(
    ("name", "text"),
    [("renv.lock", '{"R": '), ("renv.lock", '{"R": {"Version": "*"}}'), ("runtime.txt", "r-2019-13-01")],
)
def test_names_a_broken_file_of_r(project, name, text):
    project.write(name, text)
    with pytest.raises(InvalidField, match=f"^{name}: .*; fix: "):
        project.lock("1")


@pytest.fixture
def repositories(tmp_path, monkeypatch):
    """Builds are only pretended, and that of a package named `cracked` fails. `seen` has what each one was given."""

    async def build(_, recipe):
        if recipe.source.package == "cracked":
            raise BuildFailed("cracked could not be built", fix="pin another version")
        served.seen[recipe.source.package] = {one.package for one in recipe.environment.conda}
        return CondaPackage("linux-64", recipe.source.built_name, recipe.source.sha256, 1)

    async def install_root(*_):
        pass

    monkeypatch.setenv("QUORATE_RUNTIMES", str(tmp_path / "runtimes"))
    monkeypatch.setattr(PackageBuilder, "build", build)
    monkeypatch.setattr(source_packages, "install_root", install_root)
    with serve_repositories(tmp_path / "repositories", monkeypatch) as served:
        served.seen = {}
        yield served


def list_builds(lock):
    return [(one.source.package, one.source.version, one.source.place, one.source.reference) for one in lock.builds]


def test_only_the_versions_that_conda_forge_lacks_are_built_and_only_builds_see_the_compilers(project, repositories):
    repositories.add("rlang", "1.1.3", is_archived=True)
    repositories.add("spatial", "2.0", "Depends: R (>= 4.0), stats\nImports:\n  dplyr (>= 1.0)")
    project.write_renv_lock("4.5.1", dplyr="1.1.4", rlang="1.1.3", spatial="2.0", recent="1.0")
    lock = project.lock("library(spatial)")
    assert list_builds(lock) == [("rlang", "1.1.3", "cran", ""), ("spatial", "2.0", "cran", "")]
    assert {"r-dplyr", "libgeos"} <= versions_of(lock).keys()
    assert not {"r-rlang", "gcc_impl_linux-64"} & versions_of(lock).keys()
    assert {"r-dplyr", "r-rlang", "libgeos", "gcc_impl_linux-64"} <= repositories.seen["spatial"]
    assert "r-recent" not in repositories.seen["spatial"]
    assert lock.with_wheels(()).installed.packages != lock.packages


def test_a_package_without_a_version_is_found_on_cran_in_its_archive_on_bioconductor_or_at_a_commit(
    project, repositories
):
    repositories.add("current", "2.0", "LinkingTo: retired")
    for version in ("0.9", "0.10"):
        repositories.add("retired", version, is_archived=True)
    repositories.add("genes", "3.1", top="bioconductor/packages/3.22/data/annotation")
    repositories.add_commit("ada/study", "dplyr", "9.0", folder="pkg")
    project.write("DESCRIPTION", "Imports: dplyr\nRemotes: dplyr=ada/study/pkg")
    assert sorted(list_builds(project.lock("library(current); library(genes)"))) == [
        ("current", "2.0", "cran", ""),
        ("dplyr", "9.0", "github", f"ada/study/{COMMIT}"),
        ("genes", "3.1", "bioconductor", "3.22"),
        ("retired", "0.10", "cran", ""),
    ]


def test_the_release_of_bioconductor_follows_r_if_a_dependency_takes_that_back(project, repositories):
    for release, version in (("3.22", "3.2"), ("3.20", "3.0")):
        repositories.add("genes", version, "Imports: MASS", top=f"bioconductor/packages/{release}/bioc")
    assert list_builds(project.lock("library(genes)")) == [("genes", "3.0", "bioconductor", "3.20")]


def test_a_source_without_a_version_is_the_newest_that_fits_r(project, repositories):
    repositories.add("eggs", "3.0", "Depends: R (>= 9.0.0)")
    for version, bound in (("0.9", "3.5"), ("1.0", "4.5"), ("2.0", "4.5.2")):
        repositories.add("eggs", version, f"Depends: R (>= {bound})", is_archived=True)
    assert list_builds(project.lock("library(eggs)")) == [("eggs", "1.0", "cran", "")]


def test_a_source_is_chosen_again_if_its_dependency_takes_r_back(project, repositories):
    repositories.add("eggs", "2.0", "Depends: R (>= 4.5)\nImports: MASS")
    repositories.add("eggs", "1.0", "Imports: MASS", is_archived=True)
    assert list_builds(project.lock("library(eggs)")) == [("eggs", "1.0", "cran", "")]


def test_a_bound_in_the_description_holds_for_a_source(project, repositories):
    repositories.add("eggs", "2.0")
    repositories.add("eggs", "1.0-1", is_archived=True)
    project.write("DESCRIPTION", "Imports: eggs (== 1.0-1)")
    assert list_builds(project.lock("library(eggs)")) == [("eggs", "1.0-1", "cran", "")]
    project.write("DESCRIPTION", "Imports: eggs (< 2.0)")
    with pytest.raises(UnmetPin, match=r"the source of eggs has version 2\.0"):
        project.lock("library(eggs)")


@pytest.mark.parametrize("repository", ["DPLYR", "study-code"])
def test_a_repository_may_have_another_name_than_its_package(project, repositories, repository):
    repositories.add_commit(f"ada/{repository}", "dplyr", "9.0")
    project.write("DESCRIPTION", f"Package: mine\nRemotes: ada/{repository}")
    assert list_builds(project.lock("library(dplyr)")) == [("dplyr", "9.0", "github", f"ada/{repository}/{COMMIT}")]


def test_the_remotes_of_a_package_decide_on_its_dependencies(project, repositories):
    repositories.add_commit("ada/nests", "nests", "1.0", "Imports: dplyr\nRemotes: ada/dplyr")
    repositories.add_commit("ada/dplyr", "dplyr", "9.0")
    project.write("DESCRIPTION", "Package: mine\nRemotes: ada/nests")
    assert [build[:2] for build in list_builds(project.lock("library(nests); library(dplyr)"))] == [
        ("dplyr", "9.0"),
        ("nests", "1.0"),
    ]


@pytest.mark.parametrize("name", ["cracked", "absent"])
def test_a_package_that_cannot_be_had_takes_its_dependents_along_and_stops_only_code_that_loads_them(
    project, repositories, name
):
    repositories.add("cracked", "1.0")
    repositories.add("above", "1.0", f"Imports: {name}")
    project.write_renv_lock("4.5.1", above="1.0", **{name: "1.0"})
    lock = project.lock("require(above)")
    assert not lock.builds
    assert "above 1.0" in lock.warnings[0]
    with pytest.raises(UnmetPin, match=f"the R package above 1.0 cannot be had: .*{name}"):
        project.lock("library(above)")


def test_another_version_from_conda_forge_never_stands_in_for_a_pin_that_cannot_be_had(project, repositories):
    project.write_renv_lock("4.5.1", dplyr="1.1.4", rlang="1.1.3")
    assert not {"r-dplyr", "r-rlang"} & versions_of(project.lock("require(dplyr)")).keys()
    with pytest.raises(UnmetPin, match=r"CRAN does not have rlang 1\.1\.3.*--nearest-versions"):
        project.lock("library(dplyr)")
    assert versions_of(project.lock("library(dplyr)", nearest=True))["r-rlang"] == "1.1.6"


@pytest.mark.parametrize("content", [b"<html>moved</html>", pack_source("other", "1.0"), pack_source("eggs", "1.1")])
def test_a_file_that_is_not_the_named_source_is_refused(project, repositories, content):
    repositories.add("eggs", "1.0").write_bytes(content)
    with pytest.raises(UnmetPin, match=r"is no R package|is that of"):
        project.lock("library(eggs)")


def test_a_shell_job_gets_the_usual_tools_and_only_well_known_programs(project):
    lock = project.lock(programs=frozenset({"jq", "echo"}))
    assert set(versions_of(lock)) == {*SHELL_TOOLS, "jq"}
    assert lock.summary == (("programs", "jq 1.0, from conda-forge"),)
    assert "gfortran_impl_linux-64" in versions_of(project.lock(programs=frozenset({"gfortran"})))


@pytest.mark.slow
def test_an_old_file_is_downloaded_for_its_sha256(project, served):
    write_channel(served, [record("python", "3.6.0", sha256=None)])
    file = served / "linux-64" / "python-3.6.0-0.tar.bz2"
    file.write_text(file.name.upper())
    with pytest.raises(WorldError, match="its MD5 is not the stated one"):
        project.lock_python()
    file.write_text(file.name)
    assert project.lock_python().packages[0].sha256 == hashlib.sha256(file.read_bytes()).digest()


def test_a_dead_channel_gives_one_line_without_its_password(project, served):
    with pytest.raises(WorldError, match=f"the mirror in {MIRROR_VARIABLE} cannot be read") as raised:
        project.lock_python()
    assert "secret" not in str(raised.value)


def lock_notebook(project, *cells, version, **options):
    return project.lock(r_files={"a.ipynb": r_notebook(*cells, version=version).encode()}, **options)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("code", "version", "as_of", "chosen", "is_warned"),
    [
        ("library(dplyr)", "3.6.1", "", "3.6.3", False),
        ("library(dplyr)", "3.6.1", "2026-01-01", "3.6.3", False),
        ("library(dplyr)", "unknown", "", "4.5.1", False),
        ("library(dplyr)", "3.4.1", "", "3.6.3", True),
        ("library(recent)", "3.6.1", "", "4.4.1", True),
        ("require(recent)", "3.6.1", "", "4.4.1", True),
        ("1", "4.9.0", "", "4.5.1", True),
    ],
)
def test_a_notebook_gets_the_r_that_saved_it_or_a_warning(project, code, version, as_of, chosen, is_warned):
    lock = lock_notebook(project, code, version=version, as_of=as_of)
    assert (versions_of(lock)["r-base"], versions_of(lock)["r-irkernel"]) == (chosen, "1.0")
    assert any(f"a.ipynb: the notebook was saved with R {version[:3]}," in line for line in lock.warnings) == is_warned


def test_the_r_of_the_project_outranks_that_of_a_notebook(project):
    project.declare("r-base=4.4")
    lock = lock_notebook(project, "1", version="3.6.1")
    assert (versions_of(lock)["r-base"], lock.warnings) == ("4.4.1", ())


def test_a_notebook_is_refused_only_for_a_cell_that_must_succeed(project):
    cells = [("library(other)", "skip-execution"), ("library(absent)", "raises-exception")]
    assert "absent" in lock_notebook(project, *cells, version="").warnings[0]
    with pytest.raises(MissingPackage, match=r"a\.ipynb, cell 3:2: the R package third"):
        lock_notebook(project, *cells, "1\nlibrary(third)", version="")


def add_yearly_versions(repositories, name):
    """Version 1.N is from January of the year 2000 + N."""
    for year in range(17, 24):
        repositories.add(name, f"1.{year}", f"Date/Publication: 20{year}-01-05 10:00:00", is_archived=year < 23)


@pytest.mark.parametrize(
    ("day", "bound", "version", "is_later"),
    [
        ("2020-01-05", "", "1.20", False),
        ("2020-01-04", "", "1.19", False),
        ("2024-08-01", "", "1.23", False),
        ("2016-01-01", "", "1.17", True),
        ("2019-09-01", "(>= 1.21)", "1.21", True),
    ],
)
def test_a_date_chooses_the_source_of_its_day(project, repositories, day, bound, version, is_later):
    add_yearly_versions(repositories, "nests")
    project.write("DESCRIPTION", f"Package: study\nImports: nests {bound}\n")
    lock = project.lock("library(nests)", as_of=day)
    assert list_builds(lock) == [("nests", version, "cran", "")]
    assert any(f"later: nests {version}" in line for line in lock.warnings) == is_later


def test_a_package_that_conda_forge_got_years_later_is_built_and_does_not_move_the_others(project, repositories):
    add_yearly_versions(repositories, "latecomer")
    lock = project.lock("library(dplyr); library(latecomer)", as_of="2019-09-01")
    assert (versions_of(lock)["r-dplyr"], lock.versions["r-latecomer"], lock.warnings) == ("0.8.3", "1.19", ())
    assert not project.lock("library(latecomer)", as_of="2019-09-01", nearest=True).builds


def test_the_later_build_is_taken_with_a_warning_if_the_source_of_the_day_fails(project, repositories):
    repositories.add("latecomer", "1.0", "Imports: cracked")
    repositories.add("cracked", "1.0")
    lock = project.lock("library(latecomer)", as_of="2019-09-01")
    assert (versions_of(lock)["r-latecomer"], lock.builds) == ("9.0", ())
    assert "sources of 2019-09-01: cracked could not be built" in lock.warnings[0]


@pytest.mark.parametrize(
    ("day", "later_needs", "expected"),
    [("2021-01-01", R36, ("2.0", "1.5")), ("", R44, ("1.0", "1.0"))],
    ids=["later dependency", "earlier dependent"],
)
def test_a_bound_that_only_the_package_states_is_met(project, repositories, served, day, later_needs, expected):
    source = pack_source("lib", "2.0", "Imports: twigs (>= 1.2-1)", folder="R/library/nests")
    content = bz2.compress(gzip.decompress(source))
    file = {"size": len(content), "sha256": hashlib.sha256(content).hexdigest()}
    nests = [record("r-nests", "1.0", R36, "r-twigs"), record("r-nests", "2.0", R36, "r-twigs", **file)]
    twigs = [record("r-twigs", version, later_needs, day="2022-01-01") for version in ("1.5", "1.6")]
    write_channel(served, [*RECORDS, *nests, record("r-twigs", "1.0", R36), *twigs])
    (served / "linux-64" / "r-nests-2.0-0.tar.bz2").write_bytes(content)
    versions = versions_of(project.lock("library(nests)", as_of=day))
    assert (versions["r-nests"], versions["r-twigs"]) == expected


def test_a_late_build_of_an_old_version_gets_the_rcpp_that_it_was_compiled_for(project, repositories, served):
    content = bz2.compress(gzip.decompress(pack_source("lib", "1.0", "LinkingTo: Rcpp", folder="R/library/nests")))
    file = {"size": len(content), "sha256": hashlib.sha256(content).hexdigest()}
    nests = [
        record("r-nests", "1.0", R44, build="1"),
        record("r-nests", "1.0", R36, "r-rcpp", day="2022-01-01", **file),
    ]
    rcpp = [record("r-rcpp", "1.0.6", R36), record("r-rcpp", "1.0.7", R36, day="2021-07-07")]
    write_channel(served, [*RECORDS, *nests, *rcpp])
    (served / "linux-64" / "r-nests-1.0-0.tar.bz2").write_bytes(content)
    assert versions_of(project.lock("library(nests)", as_of="2021-03-01"))["r-rcpp"] == "1.0.7"


def test_a_date_is_suggested_without_git_and_after_a_failed_build(project, repositories):
    project.write("fit.R", "")
    os.utime(project.folder / "fit.R", (0, datetime(2019, 9, 1, tzinfo=UTC).timestamp()))
    project.lock("library(dplyr)")
    assert project.notes[0].endswith("add --as-of 2019-09-01")
    repositories.add("cracked", "1.0")
    with pytest.raises(UnmetPin, match="add --as-of commit"):
        project.lock("library(cracked)")


def test_only_the_package_whose_source_is_missing_is_taken_from_a_later_build(project, repositories):
    repositories.add("latecomer", "1.0", "Imports: MASS")
    lock = project.lock("library(latecomer)", as_of="2019-09-01")
    assert (lock.versions["r-latecomer"], versions_of(lock)["r-mass"]) == ("1.0", "7.3_54")


@pytest.mark.parametrize("major", ["58", "64"])
def test_a_build_that_accepts_any_icu_gets_the_one_that_it_links(project, repositories, served, major):
    source = pack_source("lib", "1.0", files={"libs/letters.so": f"libicuuc.so.{major}"}, folder="R/library/letters")
    content = bz2.compress(gzip.decompress(source))
    letters = record("r-letters", "1.0", R36, "icu", size=len(content), sha256=hashlib.sha256(content).hexdigest())
    write_channel(served, [*RECORDS, letters, *(record("icu", version) for version in ("58.2", "64.2", "75.1"))])
    (served / "linux-64" / "r-letters-1.0-0.tar.bz2").write_bytes(content)
    assert versions_of(project.lock("library(letters)"))["icu"] == f"{major}.2"


def test_a_build_whose_icu_does_not_fit_gives_way_to_the_next_version(project, served):
    others = [record("icu", "58.2"), record("icu", "64.2"), record("r-nests", "1.0", R36, "icu 64.*", "r-letters")]
    letters = [record("r-letters", "1.0", R36, "icu"), record("r-letters", "2.0", R36, "icu 64.*", day="2019-12-01")]
    write_channel(served, [*RECORDS, *others, *letters])
    assert versions_of(project.lock("library(nests)", as_of="2019-09-01"))["r-letters"] == "2.0"


def test_a_later_build_that_does_not_fit_is_not_said_to_be_taken(project, repositories):
    project.declare("r-base=3.6")
    (warning,) = project.lock("require(latecomer)", as_of="2019-09-01").warnings
    assert warning.startswith("left out")


@pytest.mark.slow
@pytest.mark.parametrize("top", ["lab", "packagemanager/lab"])
@pytest.mark.parametrize("variable", ["QUORATE_CRAN_MIRROR", "QUORATE_PUBLIC_PACKAGES"])
def test_a_repository_that_cannot_be_asked_is_named_unless_declared(project, repositories, monkeypatch, top, variable):
    address = f"{repositories.address}/{top}"
    project.write_renv_lock("3.6.1", rlang={"Version": "0.4.0", "Repository": address.replace("//", "//me:secret@")})
    lock = project.lock("library(rlang)")
    assert versions_of(lock)["r-rlang"] == "0.4.0"
    (warning,) = lock.warnings
    assert warning.public == "conda-forge replaces the repository that is recorded for rlang"
    assert address in warning
    monkeypatch.setenv(variable, f"{address}/")
    assert not project.lock("library(rlang)").warnings


def lock_to_repository(project, address, label="lab", **versions):
    r_base = {"Version": "3.6.1", "Repositories": [{"Name": label.replace("RSPM", "lab"), "URL": address}]}
    packages = {name: {"Version": version, "Repository": label} for name, version in versions.items()}
    project.write("renv.lock", json.dumps({"R": r_base, "Packages": packages}))


@pytest.mark.slow
@pytest.mark.parametrize("reaches_cran", [True, False])
@pytest.mark.parametrize(("top", "label"), [("cranio", "lab"), ("ppm", "RSPM"), ("packagemanager", "CRAN")])
def test_a_private_namesake_is_built_from_its_own_repository(project, repositories, top, label, reaches_cran):
    if reaches_cran:
        repositories.add("rlang", "0.4.0", files={"R/a.R": "public"})
    private = repositories.add("rlang", "0.4.0", files={"R/a.R": "private"}, top=top).read_bytes()
    for place in (top, "cran") if reaches_cran else (top,):
        repositories.add("dplyr", "0.8.3", "Repository: CRAN", top=place)
    lock_to_repository(project, f"{repositories.address}/{top}", label, rlang="0.4.0", dplyr="0.8.3")
    for code in ("library(rlang)", "library(dplyr)"):
        lock = project.lock(code)
        assert list_builds(lock) == [("rlang", "0.4.0", "address", "")]
        assert lock.builds[0].source.sha256 == hashlib.sha256(private).digest()
        assert not [note for note in lock.warnings if "rlang" in note]
    assert "conda-forge replaces" in " ".join(project.lock("library(rlang)", nearest=True).warnings)


@pytest.mark.slow
def test_a_mirror_under_any_name_works_and_is_asked_once(project, repositories):
    for top, publisher in (("cran", "CRAN"), ("shelf", "RSPM")):
        repositories.add("rlang", "0.4.0", f"Repository: {publisher}", {"R/a.R": "1"}, top=top, is_archived=True)
        repositories.add("nests", "0.4", top=top)
    lock_to_repository(project, f"{repositories.address}/shelf", rlang="0.4.0", nests="0.4")
    for _ in range(2):
        lock = project.lock("library(rlang); library(nests)")
        assert (lock.versions["r-rlang"], lock.versions["r-nests"], lock.warnings) == ("0.4.0", "0.4", ())
        shutil.rmtree(repositories.top / "shelf", ignore_errors=True)


@pytest.mark.slow
def test_a_mirror_that_no_longer_exists_is_replaced_with_a_note(project, repositories):
    repositories.add("nests", "0.4")
    lock_to_repository(project, f"{repositories.address}/mran/2020-01-01", nests="0.4")
    (warning,) = project.lock("library(nests)").warnings
    assert warning.startswith("CRAN replaces")


@pytest.mark.slow
def test_a_repository_whose_name_only_begins_like_bioconductor_is_named(project, repositories):
    repositories.add("nests", "0.4", top="bioconductor/packages/3.10/bioc")
    lock_to_repository(project, f"{repositories.address}/lab", "biochemistry", nests="0.4")
    (warning,) = project.lock("library(nests)").warnings
    assert warning.startswith("Bioconductor replaces")


@pytest.mark.slow
def test_a_private_package_stands_out_of_a_large_mirror(project, repositories):
    for top in ("cran", "merged"):
        repositories.add("rlang", "0.4.0", files={"R/a.R": top}, top=top)
        sums = dict.fromkeys(["ancient", *(f"p{number}" for number in range(1000))], "0") | {"rlang": top}
        listing = "".join(f"Package: {name}\nVersion: 1.0\nMD5sum: {md5}\n\n" for name, md5 in sums.items())
        repositories.put(f"{top}/src/contrib/PACKAGES.gz", gzip.compress(listing.encode()))
    lock_to_repository(project, f"{repositories.address}/merged", ancient="1.0")
    assert not project.lock("library(ancient)").warnings
    lock_to_repository(project, f"{repositories.address}/merged", rlang="0.4.0")
    assert list_builds(project.lock("library(rlang)")) == [("rlang", "0.4.0", "address", "")]


def test_a_source_is_built_with_the_pinned_boost_even_with_nearest_versions(project, repositories):
    repositories.add("BH", "1.60", is_archived=True)
    repositories.add("nests", "0.4", "LinkingTo: BH")
    project.write_renv_lock("4.5.1", BH="1.60")
    assert project.lock("library(BH)", nearest=True).versions["r-bh"] == "1.84"
    project.write_renv_lock("4.5.1", BH="1.60", nests="0.4")
    assert project.lock("library(nests)", nearest=True).versions["r-bh"] == "1.60"


def test_a_build_that_links_opengl_gets_its_headers(project, repositories):
    repositories.add("scenes", "2.0")
    project.write_renv_lock("4.5.1", scenes="2.0")
    assert "libgl-devel" not in project.lock("library(scenes)").versions
    assert "libgl-devel" in repositories.seen["scenes"]


# One order of sources


def lock_entry(project, name="nests", **entry):
    project.write_renv_lock("3.6.1", **{name: {"Version": "0.4", **entry}})
    return project.lock(f"library({name})")


def test_a_package_of_cran_with_bioc_views_needs_no_bioconductor(project):
    lock = lock_entry(project, "rlang", Version="0.4.0", Source="Bioconductor", Repository="CRAN")
    assert (versions_of(lock)["r-rlang"], lock.warnings) == ("0.4.0", ())


def test_each_source_is_tried_in_turn_and_a_detour_is_named(project, repositories):
    entry = {"Repository": f"{repositories.address}/lab", "RemoteUrl": "https://github.com/ada/nests"}
    entry["RemoteSha"] = COMMIT
    steps = {
        "bioconductor": lambda: repositories.add("nests", "0.4", top="bioconductor/packages/3.10/bioc"),
        "cran": lambda: repositories.add("nests", "0.4", is_archived=True),
        "address": lambda: repositories.add("nests", "0.4", "Note: own", top="lab"),
        "github": lambda: repositories.add_commit("ada/nests", "nests", "0.4"),
    }
    for origin, serve in steps.items():
        serve()
        shutil.rmtree(project.folder.parent / "cache" / "quorate" / "locks", ignore_errors=True)
        lock = lock_entry(project, **entry)
        assert lock.builds[0].source.place == origin
        assert len(lock.warnings) == (origin != "github")
        assert NativeStore().files.is_public(lock.builds[0].source.sha256) == (origin != "address")
        assert all("GitHub ada/nests" in note and "127.0.0.1" not in note.public for note in lock.warnings)


@pytest.mark.parametrize(
    "entry",
    [
        {"Source": "GitHub", "RemoteUsername": "ada", "RemoteRepo": "nests", "RemoteRef": "HEAD"},
        {"Source": "git", "RemoteUrl": "git@github.com:ada/nests.git", "RemoteSha": COMMIT},
        {"Source": "Bioconductor", "RemoteUrl": "https://github.com/ada/nests", "RemoteSha": COMMIT},
    ],
)
def test_a_commit_is_found_in_each_form_of_renv(project, repositories, entry):
    repositories.add_commit("ada/nests", "nests", "0.4")
    lock = lock_entry(project, **entry)
    assert (list_builds(lock), lock.warnings) == ([("nests", "0.4", "github", f"ada/nests/{COMMIT}")], ())


def test_a_repository_on_gitlab_may_be_in_a_subgroup(project, repositories):
    content = pack_source("nests", "0.4", commit=COMMIT, folder="pkg")
    repositories.put(f"gitlab/ada/birds/nests/-/archive/{COMMIT}/nests-{COMMIT}.tar.gz", content)
    entry = {"RemoteUsername": "ada", "RemoteRepo": "birds/nests", "RemoteSubdir": "pkg", "RemoteSha": COMMIT}
    source = lock_entry(project, Source="GitLab", **entry).builds[0].source
    assert (source.reference, source.folder) == (f"ada/birds/nests/{COMMIT}", "pkg")


@pytest.mark.parametrize(("suffix", "path"), [("@feature/x", "feature/x"), ("#12", "refs/pull/12/head")])
def test_a_branch_with_a_slash_and_a_pull_request_are_pinned_to_their_commit(project, repositories, suffix, path):
    repositories.add_commit("ada/nests", "nests", "0.4")
    repositories.put(f"github/ada/nests/archive/{path}.tar.gz", pack_source("nests", "0.4", commit=COMMIT))
    project.write("DESCRIPTION", f"Package: mine\nRemotes: ada/nests{suffix}")
    assert list_builds(project.lock("library(nests)")) == [("nests", "0.4", "github", f"ada/nests/{COMMIT}")]


def test_an_address_into_the_archive_of_cran_is_locked_as_cran(project, repositories):
    path = repositories.add("nests", "0.4", is_archived=True).relative_to(repositories.top)
    lock = lock_entry(project, Source="URL", RemoteUrl=f"{repositories.address}/{path}")
    assert (list_builds(lock), lock.warnings) == ([("nests", "0.4", "cran", "")], ())


def test_missing_submodules_and_an_unread_profile_are_named(project, repositories):
    content = pack_source("nests", "0.4", files={".gitmodules": ""}, commit=COMMIT)
    repositories.put(f"github/ada/nests/archive/{COMMIT}.tar.gz", content)
    (project.folder / "renv/profiles/paper").mkdir(parents=True)
    project.write("renv/profiles/paper/renv.lock", "{}")
    project.write("renv/profile", "paper\n")
    lock = lock_entry(project, Source="GitHub", RemoteUsername="ada", RemoteRepo="nests", RemoteSha=COMMIT)
    assert lock.warnings[0].endswith("renv/profiles/paper/renv.lock")
    assert "nests without the submodules" in lock.warnings[1]


def test_a_dependency_of_only_another_version_is_not_built(project, repositories):
    repositories.add("dplyr", "0.1")
    repositories.add("rlang", "0.1")
    project.write_renv_lock("3.6.1", dplyr="0.1", rlang="0.1")
    lock = project.lock("library(chain)")
    assert (list_builds(lock), "r-rlang" in lock.versions) == ([("dplyr", "0.1", "cran", "")], False)


# The author's own library


@pytest.fixture
def library(tmp_path, monkeypatch):
    own = OwnLibrary(tmp_path / "own", monkeypatch, "3.6.1")
    own.install("dplyr", "0.8.3")
    own.install("rlang", "0.4.0")
    own.install("secret", "1.0", "")
    return own


def list_r_versions(lock):
    return {name: version for name, version in lock.versions.items() if name.startswith("r-")}


@pytest.mark.parametrize(
    "files",
    [
        {},
        {"DESCRIPTION": "Imports: dplyr (>= 0.8)"},
        {"install.R": "install.packages('dplyr')"},
        {"environment.yml": "dependencies: [r-base, r-dplyr]"},
    ],
)
def test_the_library_gives_r_and_the_loaded_packages_their_versions(project, library, files):
    for name, text in files.items():
        project.write(name, text)
    lock = project.lock("library(dplyr)")
    assert list_r_versions(lock) == {"r-base": "3.6.1", "r-dplyr": "0.8.3", "r-rlang": "0.4.0"}
    assert "your R library" in lock.summary[0][1]
    assert (lock.warnings, lock.spare) == ((), ("secret",))


@pytest.mark.parametrize(
    ("name", "text", "expected"),
    [
        ("DESCRIPTION", "Imports: dplyr (== 1.0.6)", ("3.6.1", "1.0.6", "0.4.0")),
        ("environment.yml", "dependencies: [r-rlang==0.4.11]", ("3.6.1", "0.8.3", "0.4.11")),
        ("environment.yml", "dependencies: [r-base=4.4]", ("4.4.1", "1.1.4", "1.1.6")),
        ("renv.lock", '{"R": {"Version": "3.6.3"}}', ("3.6.3", "1.0.6", "0.4.11")),
    ],
)
def test_the_pins_of_the_project_outrank_the_library(project, library, name, text, expected):
    project.write(name, text)
    assert tuple(list_r_versions(project.lock("library(dplyr)")).values()) == expected


def test_installed_packages_are_built_from_where_they_came(project, library, repositories):
    repositories.add("rlang", "0.4.1", is_archived=True)
    repositories.add("genes", "3.1", "Imports: nests", top="bioconductor/packages/3.9/bioc")
    repositories.add_commit("ada/birds", "nests", "0.4", "Imports: dplyr")
    library.install("rlang", "0.4.1")
    library.install("genes", "3.1", "biocViews: Software\ngit_branch: RELEASE_3_9")
    library.install("nests", "0.4", f"RemoteType: github\nRemoteUsername: ada\nRemoteRepo: birds\nRemoteSha: {COMMIT}")
    lock = project.lock("library(genes)")
    assert list_builds(lock) == [
        ("rlang", "0.4.1", "cran", ""),
        ("nests", "0.4", "github", f"ada/birds/{COMMIT}"),
        ("genes", "3.1", "bioconductor", "3.9"),
    ]
    assert (lock.versions["r-dplyr"], lock.warnings) == ("0.8.3", ())


def test_an_installed_version_that_cannot_be_had_gives_way_alone(project, library, repositories):
    library.install("rlang", "0.4.1")
    lock = project.lock("library(dplyr)")
    assert list_r_versions(lock) == {"r-base": "3.6.1", "r-dplyr": "0.8.3", "r-rlang": "0.4.11"}
    (warning,) = lock.warnings
    assert warning.public == "the job differs from the author's R library: it has rlang 0.4.11 for 0.4.1"
    assert "CRAN does not have rlang 0.4.1" in warning
    refuse_mismatches(lock.warnings)  # it is only a dependency
    with pytest.raises(UnmetPin, match=r"it has rlang 0\.4\.11 for 0\.4\.1"):
        refuse_mismatches(project.lock("library(rlang)").warnings)


@pytest.mark.parametrize("own", ["3.6.2", "9.9.9"])
def test_another_r_keeps_the_installed_packages(project, library, own):
    library.set_version(own)
    lock = project.lock("library(dplyr)")
    assert list_r_versions(lock) == {"r-base": "3.6.3", "r-dplyr": "0.8.3", "r-rlang": "0.4.0"}
    assert lock.warnings[0].public.endswith(f"it has R 3.6.3 for {own}")


def test_a_local_package_is_replaced_only_with_a_note(project, library):
    library.install("rlang", "0.4.0", "")
    (warning,) = project.lock("library(dplyr)").warnings
    assert warning.public == "conda-forge replaces the repository that is recorded for rlang"


def test_a_library_without_the_loaded_packages_decides_nothing(project, library):
    library.install("MASS", "7.3")
    lock = project.lock("library(recent); if (FALSE) library(MASS)")
    assert lock.versions["r-base"] == "4.4.1"  # the channel has MASS for no later R
    assert "the author's R library, because it lacks recent" in lock.warnings[0].public


def test_a_package_from_outside_cran_is_locked_only_if_it_is_surely_loaded(project, library):
    lock = project.lock("unused <- function() secret::f()")
    assert ("r-secret" in lock.versions, "secret" in lock.spare, lock.warnings) == (False, True, ())


def test_the_differences_of_a_lock_from_the_library_are_listed(project, library):
    needs = RNeeds({"a.R": b"1"}, read_conda_project([project.folder], VersionOptions()), VersionOptions())
    locked = {"r-base": "3.6.3", "r-dplyr": "0.8.3", "r-rlang": "0.4_11", "r-tidyr": "1.0"}
    assert needs.list_differences(locked) == [("R", "3.6.3", "3.6.1"), ("rlang", "0.4-11", "0.4.0")]


@pytest.mark.parametrize(("code", "cause"), [("sleep 60", "did not answer within"), ("exit 3", "ended with status 3")])
def test_an_rscript_that_hangs_or_fails_stops_nothing(project, library, monkeypatch, code, cause):
    monkeypatch.setattr(r_library, "TIMEOUT_S", 1)
    library.set_program(code)
    lock = project.lock("library(dplyr)")
    (warning,) = lock.warnings
    assert isinstance(warning, VersionNote)
    assert (lock.versions["r-dplyr"], cause in warning, "; fix: " in warning) == ("1.1.4", True, True)


def test_a_damaged_package_is_named_only_if_the_job_has_it(project, library):
    for name in ("rlang", "secret"):
        (library.folder / name / "DESCRIPTION").write_bytes(b"\xff\0")
    (warning,) = project.lock("library(dplyr)").warnings
    assert warning.public == "the author's version of rlang is unknown"
    assert "fix: install it again" in warning


@pytest.mark.parametrize(("home", "is_skipped"), [("project", True), ("elsewhere", False)])
def test_r_runs_no_profile_that_is_in_the_project(project, library, tmp_path, monkeypatch, home, is_skipped):
    monkeypatch.setenv("R_PROFILE_USER", str(tmp_path / home / "profile.R"))
    monkeypatch.chdir(project.folder)
    project.lock("1")
    assert ("--no-init-file" in library.arguments.read_text()) == is_skipped


def test_the_users_r_settles_a_conflict_between_a_lock_and_runtime_txt(project, library):
    (project.folder / "renv.lock").write_text('{"R": {"Version": "3.6.1"}, "Packages": {}}')
    (project.folder / "runtime.txt").write_text("r-4.4-2025-01-01")
    lock = project.lock("1")
    assert (lock.versions["r-base"], "unlike runtime.txt" in lock.warnings[0]) == ("3.6.1", True)


def test_a_package_that_the_library_lacks_is_left_to_the_run(project, library):
    lock = project.lock("library(dplyr); library(unheard)")
    assert (lock.versions["r-dplyr"], lock.warnings) == ("0.8.3", ())


def test_a_package_that_a_step_certainly_loads_is_required_although_the_library_lacks_it(project, library):
    declared = read_conda_project([project.folder], VersionOptions())._replace(step_paths=frozenset({"fit.R"}))
    needs = RNeeds({"fit.R": b"library(dplyr); library(unheard)"}, declared, VersionOptions())
    assert "r-unheard" in {one.name for one in needs.list_requirements()}
