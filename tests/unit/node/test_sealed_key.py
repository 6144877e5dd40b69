"""A node's key, sealed to a swtpm that the test starts. No test opens the TPM of the machine."""

from __future__ import annotations

import os
import subprocess
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path

import pytest
from tests.unit.node.test_backup import backup_of, home, restore_backup

from quorate.errors import InvalidField, MissingKey, PolicyRefused, WorldError
from quorate.files.keys import read_secret
from quorate.node.deployment.sealed_key import NODE_KEY, key_facts, seal_node_key

__all__ = ["home"]
pytestmark = pytest.mark.slow


@pytest.fixture
def tcti() -> Iterator[str]:
    with tempfile.TemporaryDirectory() as folder:
        words = ["swtpm", "socket", "--tpm2", "--tpmstate", f"dir={folder}", "--flags", "not-need-init,startup-clear"]
        words += ["--server", f"type=unixio,path={folder}/tpm", "--ctrl", f"type=unixio,path={folder}/tpm.ctrl"]
        with subprocess.Popen(words) as swtpm:
            try:
                ends = time.monotonic() + 20
                while not {"tpm", "tpm.ctrl"} <= set(os.listdir(folder)):
                    assert time.monotonic() < ends
                    time.sleep(0.02)
                yield f"swtpm:path={folder}/tpm"
            finally:
                swtpm.kill()


def test_a_sealed_key_needs_its_tpm_and_copy_and_backup_do_not(home: Path, tcti: str) -> None:
    key, copy = home / NODE_KEY, home.with_name("copy")
    secret = key.read_bytes()
    assert key_facts(home)["detail"].startswith("all keys are software-rooted")
    seal_node_key(home, copy, tcti)
    assert (read_secret(key), key_facts(home)["state"]) == (secret, "simulated")
    with pytest.raises(PolicyRefused, match="already sealed"):
        seal_node_key(home, home.with_name("second"), tcti)
    backup = backup_of(home)
    subprocess.run(["tpm2_clear", "--tcti", tcti], check=True, timeout=30)
    with pytest.raises(MissingKey, match=r"was cleared.*install -m 600 COPY"):
        read_secret(key)
    assert "was cleared" in key_facts(home)["detail"]
    restore_backup(home.with_name("new"), backup)
    assert read_secret(home.with_name("new") / NODE_KEY) == read_secret(copy) == secret
    key.write_bytes(key.read_bytes()[:-9])
    with pytest.raises(MissingKey, match="damaged"):
        read_secret(key)


def test_after_a_refusal_the_key_is_as_it_was(home: Path, tcti: str, monkeypatch: pytest.MonkeyPatch) -> None:
    secret, copy = (home / NODE_KEY).read_bytes(), home.with_name("copy")
    for target, tpm, words in (
        (copy, f"{tcti}-none", "no TPM responds"),
        (copy, "unknown", "write device:"),
        (home / "copy", tcti, "is inside QUORATE_HOME"),
        (copy / "no folder", tcti, "no folder"),
    ):
        with pytest.raises((InvalidField, WorldError), match=words):
            seal_node_key(home, target, tpm)
    monkeypatch.setenv("PATH", str(home))
    with pytest.raises(WorldError, match="install tpm2-tools"):
        seal_node_key(home, copy, tcti)
    assert ((home / NODE_KEY).read_bytes(), copy.exists()) == (secret, False)
