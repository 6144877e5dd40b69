"""Import paths whose code has moved still work, at run time and for type checkers."""

import importlib
import os
import pickle
import subprocess
import sys

import pytest
from tests.support.patience import HUNG_S
from tests.support.repository import SOURCE

import quorate
from quorate.execute.frames import BlockRequest
from quorate.execute.sandbox.messages import JailProgress
from quorate.released_paths import FORWARDED, list_exports

pytestmark = pytest.mark.slow


@pytest.mark.parametrize("path", FORWARDED)
def test_an_old_path_has_the_objects_of_today(path):
    old = importlib.import_module(f"quorate.{path}")
    today = importlib.import_module(f"quorate.{FORWARDED[path][0]}")
    exports = list_exports(path)
    assert old.__all__ == list(exports)
    assert [name for name in exports if getattr(old, name) is not getattr(today, exports[name])] == []


def test_a_path_that_no_release_had_is_not_found():
    with pytest.raises(ModuleNotFoundError, match=r"quorate\.audit\.public"):
        importlib.import_module("quorate.audit.public")


def test_mypy_finds_the_old_paths_beside_the_package(tmp_path):
    """It checks a stand-in for the package, because the real one takes minutes."""
    site = tmp_path / "site"
    (site / "quorate" / "language").mkdir(parents=True)
    (site / "quorate" / "execute").mkdir()
    for name in ("py.typed", "__init__.py", "language/__init__.py", "execute/__init__.py"):
        (site / "quorate" / name).touch()
    (site / "quorate" / "language" / "state.py").write_text("class ContractState: ...\n")
    (site / "quorate-stubs").symlink_to(SOURCE.with_name("quorate-stubs"))
    program = "from quorate.execute.bytecode.state import State\nreveal_type(State())"
    command = [sys.executable, "-m", "mypy", "--strict", "-c", program]
    environment = {**os.environ, "PYTHONPATH": str(site)}
    done = subprocess.run(command, cwd=tmp_path, env=environment, capture_output=True, text=True, timeout=HUNG_S)
    assert done.returncode == 0, done.stdout
    assert '"quorate.language.state.ContractState"' in done.stdout


def test_a_copy_of_the_package_without_the_table_names_the_module_that_is_missing(monkeypatch):
    monkeypatch.setitem(sys.modules, "quorate.released_paths", None)
    with pytest.raises(ModuleNotFoundError, match=r"quorate\.absent"):
        importlib.import_module("quorate.absent")


@pytest.mark.parametrize(
    ("module", "name"),
    [("model.views", "JobView"), ("model.views", "Quote"), ("client.enclave_reports", "verify_evidence")],
)
def test_a_pickle_of_release_0_6_1_finds_a_class_whose_module_has_moved(module, name):
    assert pickle.loads(f"cquorate.{module}\n{name}\n.".encode()) is getattr(quorate, name)


def test_the_frames_whose_classes_were_renamed_keep_their_tags():
    """A provider that runs through an upgrade starts its next children from the new code."""
    assert [kind.__struct_config__.tag for kind in (BlockRequest, JailProgress)] == ["AskBlock", "JailNews"]
