"""The free space for a destination that may not exist yet."""

from __future__ import annotations

import shutil
from pathlib import Path
from types import SimpleNamespace

import pytest

from quorate.files.free_space import measure_free_bytes


@pytest.mark.parametrize("destination", [None, Path("missing/deeper"), Path("file"), Path("file/below")])
def test_the_nearest_existing_folder_is_measured(
    destination: Path | None, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "file").touch()
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(shutil, "disk_usage", {Path.cwd(): SimpleNamespace(free=7)}.get)
    assert measure_free_bytes(destination) == 7
