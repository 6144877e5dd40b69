"""What `rerun --from` takes from a checkout, and how the numbers of two runs are compared."""

from pathlib import Path

import pytest
from msgspec.structs import replace
from tests.support.programs.scripts import write
from tests.support.verification.bundle_specimens import FROZEN

from quorate.bundle.format import RecipeFileTime
from quorate.bundle.reader import open_bundle
from quorate.client.results.array_elements import Element
from quorate.errors import InvalidField, PolicyRefused
from quorate.publishing.differences import NumberDifferences, find_differences
from quorate.publishing.recipe_runs import RecipeRun
from quorate.publishing.reruns.checkouts import Checkout, read_checkout, replace_files

MODULE = ".packages/mylib/__init__.py"


@pytest.fixture
def run(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    write({".git/config": "", "analysis/study.py": "print(1)"})
    with open_bundle(FROZEN / "signed.zip") as bundle:
        return RecipeRun(bundle.recipe, bundle.read_inputs(), b"")


def take(run, path):
    return read_checkout(Checkout.at(Path("analysis")), run, [path])


@pytest.mark.parametrize("home", [".", "src", "lib", "analysis", "packages/mylib/src"])
def test_the_own_package_is_taken_from_wherever_the_checkout_has_it(home, run):
    write({".venv/pyvenv.cfg": "", ".venv/mylib/__init__.py": "installed"})
    assert take(run, MODULE) == ({}, ["mylib"])
    write({f"{home}/mylib/__init__.py": "edited"})
    assert take(run, MODULE) == ({MODULE: b"edited"}, [])


def test_the_working_folder_is_found_from_the_top(run):
    recipe = run.with_native_settings(folder="/srv/paper/analysis").recipe
    assert Checkout.at(Path()).enter_working_folder(recipe) == Checkout.at(Path("analysis"))
    assert Checkout.at(Path()).enter_working_folder(run.recipe) == Checkout.at(Path())


def test_two_packages_of_one_name_are_not_guessed_between(run):
    write({"old/mylib/__init__.py": "", "new/mylib/__init__.py": ""})
    with pytest.raises(InvalidField, match="choose one"):
        take(run, MODULE)


def test_modules_and_data_above_the_working_folder_are_found(run):
    write({"lib/tools.py": "module", "data/a.csv": "data"})
    assert take(run, "lib/tools.py").files == {"lib/tools.py": b"module"}
    assert take(run, ".outside/1/data/a.csv").files == {".outside/1/data/a.csv": b"data"}


@pytest.mark.parametrize(("path", "said"), [(".outside/1/.git/config", "outside of"), (".env", "a key or a password")])
def test_a_strangers_bundle_gets_no_secret_of_the_checkout(path, said, run):
    write({"analysis/.env": "A=1"})
    with pytest.raises(PolicyRefused, match=said):
        take(run, path)


def test_a_script_saved_as_utf16_is_unchanged(run):
    write({"analysis/study.py": run.files["study.py"].decode().encode("utf-16")})
    assert take(run, "study.py").files == {"study.py": run.files["study.py"]}


def test_a_changed_file_is_newer_than_all_others_for_make(run):
    run = run.with_native_settings(file_times=(RecipeFileTime("visits.csv", "5"), RecipeFileTime("table.csv", "9")))
    data, table = replace_files(run, {"visits.csv": b""}, ["visits.csv"]).recipe.runtime.settings.file_times
    assert int(data.modified_ns) > int(table.modified_ns) == 9


def numbers_of(first, again):
    (difference,) = find_differences(Element(0, "success", 0, first), Element(0, "success", 0, again))
    return difference.numbers


def test_numbers_are_compared_in_lines_that_are_otherwise_alike():
    found = numbers_of(b"same\nx  100 -2e-1\ny 1\nold\n", b"same\nx 99.0 -4e-1\ny 1.0\nnew\n")
    assert found == NumberDifferences(2, absolute_max=1.0, relative_max=0.5, line=2, other_lines=2, is_complete=True)
    assert numbers_of(b"1\n2\n", b"0\n1\n2\n") is None
    assert numbers_of(b"v1\n", b"v2\n") is None
    assert replace(numbers_of(b"0", b"1e-300"), absolute_max=0).relative_max == 1
