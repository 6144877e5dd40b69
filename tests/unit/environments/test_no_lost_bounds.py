"""A bound on a version holds in each form that a project can give it, or else it stops the job."""

from __future__ import annotations

from pathlib import Path

import pytest
from tests.support.programs.locking import OURS, Locked, isolated_project  # noqa: F401
from tests.support.programs.scripts import write

from quorate.environments.projects.project_files import ProjectFiles
from quorate.environments.projects.unread_files import JobLanguages, describe_unread
from quorate.environments.pure.importing_script import Importer
from quorate.environments.pure.pin_checks import PinChecks
from quorate.environments.version_options import UnmetPin, VersionOptions
from quorate.execute.runtimes.published import published
from quorate.products.services.client.app_requirements import project_of

pytestmark = [pytest.mark.slow, pytest.mark.usefixtures("isolated_project")]
POETRY = "[tool.poetry.dependencies]\n"
FOR_EACH_PYTHON = 'fast = [{version = "0.9", python = "<3.8"}, {version = "1.0", python = "~3.8 || >=3.10"}]'


def project_files() -> ProjectFiles:
    return ProjectFiles(Path.cwd(), VersionOptions())


@pytest.mark.parametrize(
    "files",
    [
        {"pyproject.toml": POETRY + FOR_EACH_PYTHON},
        {"pyproject.toml": f"[tool.poetry.dev-dependencies]\n{FOR_EACH_PYTHON}"},
        {"pyproject.toml": POETRY + 'fast = "1.0 || 0.9"'},
        {
            "pyproject.toml": POETRY + 'fast = "1.0 || 2.0"',
            "poetry.lock": '[[package]]\nname = "fast"\nversion = "1.0"',
        },
        {"pyproject.toml": f'[project]\ndependencies = ["fast"]\n{POETRY}fast = "<2"'},
        {"pyproject.toml": '[dependency-groups]\na = ["fast<1; os_name == \'nt\'", "fast<2"]'},
        {"pyproject.toml": '[tool.uv]\ndev-dependencies = ["fast<2"]'},
        {"pyproject.toml": '[tool.setuptools.dynamic]\ndependencies = {file = "a.in"}', "a.in": "fast<2"},
        {"Pipfile": '[analysis]\nfast = "<2"'},
        {"requirements.txt": "-e .\n./vendor/tool2\n--pre\nfast<2"},
    ],
)
def test_a_bound_holds_in_each_form(files) -> None:
    write(files)
    assert Locked("import fast").wheels == ["fast 1.0"]


@pytest.mark.parametrize("inner", ['name = "inner"', 'requires-python = ">=3"', '[dependency-groups]\ndev = ["tool"]'])
def test_a_file_that_requires_nothing_does_not_hide_the_list_above_it(inner) -> None:
    write({"requirements.txt": "fast<2", "inner/pyproject.toml": f"[project]\n{inner}"})
    folder = Path("inner").absolute()
    files = ProjectFiles(folder, VersionOptions())
    assert files.project.bound_lines("fast") == ["fast<2"]
    assert files.python_paths == {folder.parent / "requirements.txt", folder / "pyproject.toml"}
    assert project_of(Importer("app.py", b"", folder), folder).bound_lines("fast") == ["fast<2"]


def test_the_list_of_a_separate_project_above_is_named_as_unread() -> None:
    write({"pyproject.toml": '[project]\nname = "outer"\ndependencies = ["fast<2"]'})
    write({"inner/pyproject.toml": '[project]\nname = "inner"'})
    files = ProjectFiles(Path("inner").absolute(), VersionOptions())
    assert files.project.name == "inner"
    assert "not read: pyproject.toml;" in describe_unread([files], files.python_paths, JobLanguages())[0]


def test_each_bound_on_python_counts() -> None:
    write({"pyproject.toml": f'[project]\nrequires-python = ">=3"\n{POETRY}python = "~3.7 || ~3.8 || ~3.10"'})
    write({"Pipfile": '[requires]\npython_version = "3.8"'})
    files = project_files()
    assert [one.versions for one in files.python_requests] == [">=3", ">=3.7,<3.9|>=3.10,<3.11", "3.8"]
    assert not files.project.lines


@pytest.mark.parametrize(
    "files",
    [
        {"requirements.txt": "numpy 1.0"},
        {"requirements.txt": "numpy^1.0"},
        {"requirements.txt": "numpy<1.*"},
        {"requirements.txt": "-r absent.txt"},
        {"requirements.txt": "-r conda.txt", "conda.txt": "numpy=1.0=py38_0"},
        {"requirements.txt": "./numpy-1.0.tar.gz"},
        {"requirements.txt": "-e git+https://example.invalid/numpy@v1"},
        {"pyproject.toml": '[project]\ndependencies = ["numpy==1.0"'},
        {"pyproject.toml": POETRY + 'numpy = "1.0 or so"'},
    ],
)
def test_a_bound_that_cannot_be_read_stops_both_lanes(files) -> None:
    write(files)
    with pytest.raises(UnmetPin, match=r"cannot be read in full|is not a requirement"):
        Locked("import fast")
    runtimes = [runtime for runtime in published() if "numpy" in runtime.packages]
    with pytest.raises(UnmetPin, match=r"cannot be read in full|is not a requirement"):
        PinChecks(project_files(), {"numpy"}, {}, None).fitting(runtimes, False, print)


def test_a_lock_with_a_version_for_each_python_holds_in_webassembly() -> None:
    write({"uv.lock": "".join(f'[[package]]\nname = "numpy"\nversion = "{one}"\n' for one in ("1.0", "1.1"))})
    runtimes = [runtime for runtime in published() if "numpy" in runtime.packages]
    with pytest.raises(UnmetPin, match=r"uv\.lock has numpy 1\.0 or 1\.1"):
        PinChecks(project_files(), {"numpy"}, {}, None).fitting(runtimes, False, print)


def test_nearest_versions_says_what_it_cannot_read_and_what_it_leaves_out() -> None:
    write({"requirements.txt": "fast\nother 1.0\nabsent==1.0"})
    warnings = Locked("import fast", nearest=True).warnings
    assert "'other 1.0' names no package" in warnings
    assert "the job leaves out absent==1.0, because no version can run in a job" in warnings


def test_the_pip_lines_of_all_environment_files_count() -> None:
    write(
        {"spec-file.txt": "python=3.8.5=0\nfast=1.0=pypi_0", "environment.yml": "dependencies:\n- pip:\n  - six==1.2"}
    )
    assert project_files().project.line_places == {"fast==1.0": "spec-file.txt", "six==1.2": "environment.yml"}


def test_a_conda_list_needs_no_header() -> None:
    write({"requirements.txt": "# A long comment.\n" * 300 + "pandas=1.0.3=py38_0\nsix==1.12.0"})
    files = project_files()
    assert files.python_source.name == "requirements.txt"
    assert [one.shown for one in files.conda.environment.requirements] == ["pandas 1.0.3", "six 1.12.0"]
