"""Locks the packages of a job in a project that sees only local wheels, with a stand-in for conda-forge."""

from __future__ import annotations

import hashlib
import os
from pathlib import Path

import pytest
from tests.support.programs.scripts import write
from tests.support.programs.wheels import wheel

from quorate.environments.conda import locking
from quorate.environments.conda.needs import CondaLock
from quorate.environments.version_options import UnmetPin, VersionOptions
from quorate.model.locks.environment_lock import CondaPackage
from quorate.scripts.languages.python.entry_points import script_of
from quorate.scripts.languages.python.script import read_script
from quorate.scripts.steps.job_packages import JobNeeds
from quorate.scripts.steps.locking import lock_packages

OURS, OLDER = "cp313-cp313-manylinux_2_28_x86_64", "cp311-cp311-manylinux_2_28_x86_64"
ON_CONDA_FORGE = {"compiled": "1.0"}
"""The Python packages that the stand-in has, with their versions."""


def _lock_conda(project, needs, options, note) -> CondaLock:
    """It has each Python with the patch release 9."""
    if not needs.python_pins.items() <= ON_CONDA_FORGE.items():
        raise UnmetPin("conda-forge lacks it")
    python = needs.python if needs.python.count(".") == 2 else f"{needs.python}.9"
    versions = {**needs.python_pins, **({"python": python} if needs.is_python_required else {})}
    versions |= {"bash": "5"} if needs.programs is not None else {}
    packages = (CondaPackage("linux-64", f"{name}-{versions[name]}-0.conda", bytes(32), 1) for name in sorted(versions))
    return CondaLock(tuple(packages), versions.get("python", ""), dict(needs.python_pins))


@pytest.fixture
def isolated_project(tmp_path, monkeypatch) -> None:
    """The folder `wheels` has fast 0.9 for Python 3.11, and fast 1.0 and 2.0 for Python 3.13."""
    (tmp_path / "work" / ".git").mkdir(parents=True)
    monkeypatch.chdir(tmp_path / "work")
    for name in [name for name in os.environ if name.startswith(("UV_", "VIRTUAL_ENV", "CONDA_", "PYTHONPATH"))]:
        monkeypatch.delenv(name)
    own = {"XDG_CACHE_HOME": tmp_path / "cache", "QUORATE_RUNTIMES": tmp_path / "runtimes", "PIP_NO_INDEX": 1}
    for name, value in {**own, "PIP_FIND_LINKS": Path("wheels").absolute(), "PIP_CONFIG_FILE": os.devnull}.items():
        monkeypatch.setenv(name, str(value))
    monkeypatch.setattr(locking, "lock_conda", _lock_conda)
    for version, tag in (("0.9", OLDER), ("1.0", OURS), ("2.0", OURS)):
        wheel("fast", {"fast.so": ""}, version=version, tag=tag)


def hash_of(path: str | Path) -> str:
    return hashlib.sha256(Path(path).read_bytes()).hexdigest()


class Locked:
    """Writes a program to `path`, and locks it. The other keywords are those of VersionOptions."""

    def __init__(self, text: str, path: str = "job.py", *, is_alone: bool = False, **options) -> None:
        write({path: text})
        notes: list[str] = []
        read = read_script(script_of(path)._replace(is_alone=is_alone), (), print)
        self.result = lock_packages(JobNeeds(read.importer.folder, VersionOptions(**options), (read,)), notes.append)
        self.python = self.result.lock.python
        self.wheels = [f"{one.package} {one.version}" for one in self.result.lock.wheels]
        self.files = {file.path.removeprefix(".packages/"): file.content for file in self.result.files}
        self.line = dict(self.result.summary)["python"]
        self.notes = "\n".join(notes)
        self.warnings = "\n".join(self.result.warnings)
