"""Finding and reading the environment files of a project."""

import pytest

from quorate.environments.conda.project import CondaProject, read_conda_project
from quorate.environments.conda.requirement import parse_requirement
from quorate.environments.version_options import VersionOptions
from quorate.errors import InvalidField

ENVIRONMENT = (
    "dependencies:\n  - python=3.10  # é\n  - sel(win): pywin32\n  - pip:\n    - -r more.txt\n    - six==1.0\n"
)


def read(*folders, **options):
    return read_conda_project(folders, VersionOptions(**options))


@pytest.mark.parametrize(
    ("text", "spec"),
    [
        ("Pandas", "pandas *"),
        ("pandas=1.0", "pandas 1.0.*"),
        ("pandas = 1.0.*", "pandas 1.0.*"),
        ("pandas==1.0", "pandas ==1.0"),
        ("pandas 1.0 py38_0", "pandas ==1.0 py38_0"),
        ("pandas=1.0.3=py38h0573a6f_0", "pandas ==1.0.3 py38h0573a6f_0"),
        ("pandas >= 1.0, <2", "pandas >=1.0,<2"),
        ("libblas=*=*mkl", "libblas * *mkl"),
        ("conda-forge::pandas[version='>=1,<2', build=py38*]", "pandas >=1,<2 py38*"),
    ],
)
def test_reads_a_specification_as_conda_does(text, spec):
    assert parse_requirement(text, "environment.yml")[1].spec == spec


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_reads_an_environment_file_as_editors_save_it(tmp_path, encoding):
    (tmp_path / "environment.yml").write_bytes(ENVIRONMENT.replace("\n", "\r\n").encode(encoding))
    project = read(tmp_path)
    assert (project.python_source, project.python) == (tmp_path / "environment.yml", "3.10.*")
    assert project.pip_sections == ((project.python_source, ("-r more.txt", "six==1.0")),)


def test_the_nearest_folder_wins_and_binder_counts(tmp_path):
    nearest = tmp_path / "analysis" / ".binder" / "environment.yaml"
    nearest.parent.mkdir(parents=True)
    for path in (nearest, tmp_path / "environment.yml"):
        path.write_text(ENVIRONMENT)
    assert read(tmp_path / "analysis", tmp_path).files_read == (nearest,)


def test_leaves_the_files_of_other_tools_alone(tmp_path):
    files = {"requirements.txt": "six", "runtime.txt": "python-3.8", "DESCRIPTION": "A study of voters."}
    for name, text in files.items():
        (tmp_path / name).write_text(text)
    assert read(tmp_path) == CondaProject(folder=tmp_path)


def test_packages_from_hides_all_other_files(tmp_path):
    (tmp_path / "environment.yml").write_text("[")
    (tmp_path / "requirements.txt").write_text("six")
    assert read(tmp_path, packages_from=tmp_path / "requirements.txt").files_read == ()


def test_a_file_for_r_does_not_govern_python(tmp_path):
    (tmp_path / "environment.yml").write_text("dependencies: [r-base=4.1, r-dplyr, pandoc, make]")
    assert read(tmp_path).python_source is None


def test_recognises_the_list_of_conda_under_the_name_of_pip(tmp_path):
    text = "# $ conda create --name <env> --file <this file>\npython=3.8.5=h1_0\nsix=1.0=pypi_0\n"
    (tmp_path / "requirements.txt").write_text(text)
    project = read(tmp_path)
    assert (project.python, project.pip_sections[0][1]) == ("==3.8.5", ("six==1.0",))


@pytest.mark.parametrize(
    ("text", "cause"),
    [
        ("dependencies:\n\t- six", "not valid YAML: line 2"),
        ("- " * 2000, "not valid YAML"),
        ("", "does not describe a conda environment"),
        ("dependencies: six", "is not a list"),
        ("dependencies:\n- six: 1.0", "neither a package nor `pip:`"),
        ("dependencies:\n- git+file:///six", "does not name a conda package"),
    ],
    ids=range(6),
)
def test_names_the_fault_of_a_file(tmp_path, text, cause):
    (tmp_path / "environment.yml").write_text(text)
    with pytest.raises(InvalidField, match=f"^environment.yml: .*{cause}.*; fix: "):
        read(tmp_path)
