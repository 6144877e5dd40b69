"""A script gets the variables of environment.yml, and those of .Renviron count as the user's."""

import pytest
from tests.support.programs.native import native_visible
from tests.support.programs.scripts import write

from quorate.client.drafting.request_to_job import builder_of
from quorate.errors import UnsentFiles
from quorate.publishing.recipes import _read_variable
from quorate.scripts.request import RunRequest
from quorate.scripts.settings.file_variables import read_renviron, with_conda_variables, with_r_variables
from quorate.scripts.steps.job_step import command_step

ENVIRONMENT = "dependencies: [r-base]\nvariables: {TIDE: 3, SHORE: north, API_KEY: hidden, PATH: /opt, BAD: [1]}"


@pytest.fixture(autouse=True)
def project(tmp_path, monkeypatch):
    (tmp_path / "work" / ".git").mkdir(parents=True)
    monkeypatch.chdir(tmp_path / "work")
    monkeypatch.setenv("HOME", str(tmp_path))
    for name in ("VIRTUAL_ENV", "CONDA_PREFIX", "R_ENVIRON_USER"):
        monkeypatch.delenv(name, raising=False)
    write({"fit.R": 'cat(Sys.getenv("DEPTH"))'})


def variables_of(**fields):
    step = command_step("r", "fit.R", ())
    return with_r_variables(with_conda_variables(RunRequest(program="fit.R", **fields), step), [step]).environment


@pytest.mark.slow
def test_the_variables_of_the_environment_file_are_set_but_no_secret(monkeypatch):
    write({"environment.yml": ENVIRONMENT})
    assert variables_of() == {"TIDE": "3", "SHORE": "north"}
    assert variables_of(environment={"TIDE": "4"}) == {"TIDE": "4", "SHORE": "north"}
    assert variables_of(is_of_old_batch=True) == {}
    monkeypatch.setenv("SHORE", "south")
    assert variables_of() == {"TIDE": "3"}


def test_in_an_activated_environment_only_those_that_conda_has_set_count(tmp_path, monkeypatch):
    write({"environment.yml": ENVIRONMENT, "../coast/conda-meta/history": ""})
    monkeypatch.setenv("CONDA_PREFIX", str(tmp_path / "coast"))
    monkeypatch.setenv("TIDE", "3")
    assert variables_of() == {"TIDE": "3"}


@pytest.mark.slow
@pytest.mark.parametrize("path", ["../.Renviron", ".Renviron"])
def test_a_variable_of_renviron_is_included_here_and_needs_consent_elsewhere(path):
    write({path: "DEPTH=12\nR_LIBS_USER=~/lib\n"})
    assert variables_of(takes_variables=True) == {"DEPTH": "12"}
    assert variables_of() == {}
    with native_visible(), pytest.raises(UnsentFiles, match=r"reads the variable DEPTH.*--env DEPTH"):
        builder_of(RunRequest(program="fit.R", runtime="native", command_with=" ".join))
    assert _read_variable("DEPTH") == ("DEPTH", "12")


@pytest.mark.slow
def test_a_script_that_reads_a_variable_of_the_environment_file_needs_no_option(monkeypatch):
    write({"environment.yml": "dependencies: [r-base]\nvariables: {DEPTH: 3}"})
    monkeypatch.setenv("DEPTH", "3")
    with native_visible():
        builder_of(RunRequest(program="fit.R", runtime="native"))


def test_renviron_is_read_as_r_reads_it():
    write({".Renviron": "# A=1\n B = 'two words' \r\nC=\"${B}\\n\"\nD=${UNSET_HERE-a\\ b}\nE=\nF=x=y"})
    assert read_renviron() == {"B": "two words", "C": "two words\\n", "D": "a b", "F": "x=y"}
