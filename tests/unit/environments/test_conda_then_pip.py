"""An environment file gives the packages that conda, and then pip, would install."""

from __future__ import annotations

import json

import pytest
from tests.support.fakes.listed_channel import record, write_channel
from tests.support.programs.locking import Locked, isolated_project  # noqa: F401
from tests.support.programs.scripts import write
from tests.support.programs.wheels import wheel

from quorate.environments.conda import locking
from quorate.environments.conda.locking import lock_conda
from quorate.environments.version_options import UnmetPin
from quorate.execute.packages.conda import MIRROR_VARIABLE

pytestmark = pytest.mark.slow


@pytest.fixture(autouse=True)
def _channel(isolated_project, tmp_path, monkeypatch) -> None:  # noqa: F811
    records = [record("python", "3.13.1"), record("frame", "1.0", "python", "grid <2")]
    records += [record("grid", version, "python") for version in ("1.0", "1.1", "2.0")]
    monkeypatch.setenv(MIRROR_VARIABLE, write_channel(tmp_path / "channel", records))
    monkeypatch.setattr(locking, "lock_conda", lock_conda)
    for version in ("1.0", "2.0", "2.1"):
        wheel("grid", {"grid.py": ""}, version=version)
        wheel("solver", {"solver.py": ""}, [f"grid>={version}"], version=version)


def declare(conda: str, pip: str) -> None:
    write({"environment.yml": json.dumps({"channels": ["conda-forge"], "dependencies": [conda, {"pip": [pip]}]})})


@pytest.mark.parametrize("nearest", [False, True])
@pytest.mark.parametrize(
    ("conda", "pip", "wheels"),
    [
        ("grid=1.1", "solver==2.0", ["grid 2.1", "solver 2.0"]),
        ("grid=1.1", "grid>=2", ["grid 2.1"]),
        ("frame", "grid==2.0", ["grid 2.0"]),
    ],
)
def test_pip_replaces_the_package_of_conda_and_keeps_its_own_pins(conda, pip, wheels, nearest) -> None:
    declare(conda, pip)
    locked = Locked("import grid", nearest=nearest)
    assert {*wheels} <= {f"{name} {version}" for name, version in locked.result.versions.items()}
    assert "grid" not in {package.package for package in locked.result.lock.conda}
    assert locked.warnings == f"pip runs after conda, so {wheels[0]} replaces grid 1.1"
    assert "grid 1.1" not in locked.line


def test_pip_keeps_a_package_of_conda_that_fits() -> None:
    declare("grid=1.1", "solver==1.0")
    locked = Locked("import grid")
    assert (locked.result.versions["solver"], locked.result.versions["grid"], locked.warnings) == ("1.0", "1.1", "")


def test_a_list_with_a_single_equals_sign_is_one_for_conda() -> None:
    write({"requirements.txt": "frame>=1\ngrid=1.0  # the paper's\n"})
    locked = Locked("import grid")
    assert {"frame 1.0", "grid 1.0"} <= {f"{one.package} {one.version}" for one in locked.result.lock.conda}


def test_a_single_equals_sign_in_a_list_for_pip_gets_advice_that_keeps_the_pin() -> None:
    write({"requirements.txt": "solver; python_version > '3'\ngrid=1.0\n"})
    with pytest.raises(UnmetPin, match="write == in place of ="):
        Locked("import grid")
