"""A copy of a native job keeps its edition, its settings and the versions of its packages."""

from __future__ import annotations

import importlib
from pathlib import Path

import pytest
from tests.unit.dashboard.test_job_copies import as_sent

from quorate.client.drafting.request_to_job import RunRequest, builder_of
from quorate.client.drafting.runtime_choice import packed_draft
from quorate.client.teams.job_copies import CopyChanges, OriginalJob, copy_of, keep_carried_packages
from quorate.errors import InvalidField, MissingPackage
from quorate.execute.native import host_requirements
from quorate.model.locks.environment_lock import CondaPackage, EnvironmentLock
from quorate.model.locks.wheel_lock import Wheel
from quorate.model.runs.workspace import PACKAGES, RunFile
from quorate.scripts.steps import locking as packing
from quorate.scripts.steps.job_packages import LockedPackages

OLD_PYTHON = CondaPackage("linux-64", "python-3.8.20-h4a871b0_2.conda", bytes(32), 1)


def locked(*releases: str, conda: tuple[CondaPackage, ...] = ()) -> LockedPackages:
    wheels = tuple(Wheel(f"{release}-py3-none-any.whl", bytes(32), 1) for release in releases)
    return LockedPackages(EnvironmentLock(conda, wheels), versions={one.package: one.version for one in wheels})


def sent(program: str, packages: LockedPackages, edition: int = 2, **options) -> OriginalJob:
    request = RunRequest(program=program, runtime="native", lock_packages=lambda *_: packages, **options)
    draft = builder_of(request).build()
    return as_sent(draft if edition == 2 else packed_draft(draft, draft.lanes.packing.older[-1]))


def with_code(original: OriginalJob, code: str, notes: list[str] | None = None) -> OriginalJob:
    changes = CopyChanges(files={original.script: code.encode()})
    return as_sent(copy_of(original, changes, ([] if notes is None else notes).append))


@pytest.fixture(autouse=True)
def project(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.delenv(host_requirements.VARIABLE, raising=False)
    importlib.import_module("quorate.client.drafting.native_packing")  # or it would keep the replacement for ever
    monkeypatch.setattr(packing, "lock_packages", lambda *_: pytest.fail("the index was asked"))
    Path("sum.py").write_text("import pandas\n")
    Path("in.csv").write_text("1")


@pytest.mark.parametrize("edition", [1, 2])
def test_other_code_keeps_the_edition_the_processor_and_the_lock(edition: int) -> None:
    original = sent("sum.py", locked("numpy-1.0", "pandas-1.0"), edition, same_processor=True)
    copy = with_code(original, "import json, numpy, pandas\n")
    assert (copy.core.program, copy.files) == (original.core.program, {"sum.py": b"import json, numpy, pandas\n"})
    assert copy.run_input.workspace.name == original.run_input.workspace.name


def test_other_code_gets_another_seed_and_may_not_lack_a_package() -> None:
    original = sent("sum.py", locked("pandas-1.0", conda=(OLD_PYTHON,)), seed=7)
    copy = with_code(original, "import os\nprint(os.cpu_count())\n")
    assert copy.lock == original.lock
    assert copy.run_settings.seed != original.run_settings.seed
    assert "processor_count" in copy.run_settings.observers
    assert not copy.run_settings.skips_missing


def test_a_package_is_added_only_if_no_other_one_changes(monkeypatch: pytest.MonkeyPatch) -> None:
    original, notes = sent("sum.py", locked("numpy-1.0", "pandas-1.0")), []
    monkeypatch.setattr(packing, "lock_packages", lambda *_: locked("numpy-1.0", "scipy-3.0"))
    assert with_code(original, "import scipy\n", notes).lock == locked("numpy-1.0", "pandas-1.0", "scipy-3.0").lock
    assert any("adds scipy 3.0" in line for line in notes)
    monkeypatch.setattr(packing, "lock_packages", lambda *_: locked("numpy-2.0", "scipy-3.0"))
    with pytest.raises(MissingPackage, match=r"would change numpy from 1\.0 to 2\.0"):
        with_code(original, "import scipy\n")


def test_nothing_is_added_to_conda_packages() -> None:
    with pytest.raises(MissingPackage, match="needs scipy"):
        with_code(sent("sum.py", locked(conda=(OLD_PYTHON,))), "import scipy\n")


def test_other_code_is_refused_for_a_job_with_several_steps() -> None:
    Path("plot.py").write_text("")
    original = sent("sum.py", locked(), then=["plot.py"])
    with pytest.raises(InvalidField, match="only if the job is one Python script"):
        copy_of(original, CopyChanges(files={"plot.py": b"1"}))


def test_a_replaced_file_is_the_newest_for_make() -> None:
    Path("Makefile").write_text("out.csv: in.csv\n\tcp in.csv out.csv\n")
    Path("out.csv").write_text("1")
    original = sent("make", locked(), files=["in.csv", "out.csv"], needed="skip")
    times = as_sent(copy_of(original, CopyChanges(files={"in.csv": b"2"}))).settings.file_times_ns
    assert times["in.csv"] > times["out.csv"]
    with pytest.raises(InvalidField, match="can change code only"):
        copy_of(original, CopyChanges(files={"Makefile": b""}))


def test_a_copy_in_webassembly_keeps_the_packages_that_the_original_carried() -> None:
    old, new, other = RunFile(PACKAGES + "six.py", b"1"), RunFile(PACKAGES + "six.py", b"2"), PACKAGES + "toml/a.py"
    assert keep_carried_packages([old], (new,)) == (old,)
    assert keep_carried_packages([old], (old, RunFile(other, b""))) == (old, RunFile(other, b""))
    with pytest.raises(MissingPackage, match=r"needs toml.*would change six"):
        keep_carried_packages([old], (new, RunFile(other, b"")))
