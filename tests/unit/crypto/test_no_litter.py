"""Libraries are loaded without leaving files behind: rbcl writes its libsodium to a temporary file at every import."""

from __future__ import annotations

import ctypes
import os
import subprocess
import sys
import tempfile
from pathlib import Path

import pytest

from quorate.cli.doctor.command import libsodium_facts
from quorate.crypto import rbcl_loading, ristretto

pytestmark = pytest.mark.slow


def test_importing_leaves_nothing_in_the_folder_for_temporary_files(tmp_path: Path) -> None:
    program = "from quorate.crypto import ristretto as r; print(r.hash_to_point('test', b'x') != r.IDENTITY)"
    env = {**os.environ, "TMPDIR": str(tmp_path)}
    done = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, timeout=60, env=env)
    assert (done.stdout, done.stderr) == ("True\n", "")
    assert list(tmp_path.iterdir()) == []


@pytest.mark.parametrize(("refused", "state"), [("/proc/", "real"), ("/", "absent")])
def test_a_temporary_file_is_the_second_try_and_doctor_tells_if_both_fail(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, refused: str, state: str
) -> None:
    def load(name: str | None, real: type = ctypes.CDLL) -> object:
        if name and name.startswith(refused):
            raise OSError("failed to map segment from shared object")
        return real(name)

    ristretto.library()
    ristretto.library.cache_clear()
    monkeypatch.delitem(sys.modules, rbcl_loading.HOLDER)
    monkeypatch.setattr(ctypes, "CDLL", load)
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path))
    found = libsodium_facts()
    assert found["state"] == state
    assert ("set TMPDIR" in found["detail"]) == (state == "absent")
    assert list(tmp_path.iterdir()) == []
