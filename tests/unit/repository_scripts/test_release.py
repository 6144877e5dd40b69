"""`scripts/release.py`: what pip installs from a release is what its list says, and a second build is the same."""

from __future__ import annotations

import hashlib
import os
import runpy
import shutil
import subprocess
import sys
import venv
from collections.abc import Iterator
from pathlib import Path

import pytest
from tests.support.programs.wheels import wheel
from tests.support.repository import ROOT

from quorate.client.checks.installation_check import differences
from quorate.client.proofs.endorsements import new_issuer
from quorate.files.keys import write_secret
from quorate.node.build_manifest import LIST_NAME, file_list_at
from quorate.texts.release_manifest import listed_files
from quorate.texts.signed import signers_of

pytestmark = pytest.mark.slow

RELEASE = runpy.run_path(str(ROOT / "scripts" / "release.py"))
NEEDED = "needed-1.0-py3-none-any.whl"


@pytest.fixture(scope="module")
def released(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Path]:
    """The working folder, with a release of this checkout and of one small dependency in `dist`."""
    with pytest.MonkeyPatch.context() as patch:
        patch.chdir(folder := tmp_path_factory.mktemp("release"))
        patch.setenv("PIP_NO_INDEX", "1")
        patch.setenv("PIP_FIND_LINKS", str(folder / "wheels"))
        files = {"needed.py": "A = 1\n", "needed-1.0.data/purelib/moved.py": "", "needed-1.0.dist-info/RECORD": ""}
        wheel("needed", files)
        locked = hashlib.sha256(Path("wheels", NEEDED).read_bytes()).hexdigest()
        Path("one.lock").write_text(f"needed==1.0 --hash=sha256:{locked}\n")
        write_secret(folder / "release.key", new_issuer().to_bytes())
        assert RELEASE["main"](["dist", "--key", "release.key", "--lock", "one.lock"]) == 0
        yield folder


def test_a_changed_file_in_a_dependency_is_found_in_what_pip_has_installed(released: Path) -> None:
    venv.create(place := released / "installed", symlinks=True)
    pip = [sys.executable, "-m", "pip", "--python", place / "bin" / "python", "install", "--no-deps", "--no-compile"]
    subprocess.run([*pip, *Path("dist").glob("*.whl")], check=True, capture_output=True)
    text = file_list_at(Path("dist", LIST_NAME))
    listed = listed_files(text.payload)
    assert len(signers_of(text)) == 1
    assert len(list(Path("dist", "reader").glob("quorate_verify-*.whl"))) == 1
    assert {"needed.py", "moved.py", "quorate/errors.py"} <= listed.keys()
    assert differences(place, listed) == []
    (file,) = place.glob("lib/*/site-packages/needed.py")
    file.write_text("A = 2\n")
    assert differences(place, listed) == [("changed", str(file.relative_to(place)), "")]


def test_a_second_build_gives_the_same_bytes(released: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """It is made in another folder, from files of another date and mode, without their caches."""
    copy, without = released / "copy", shutil.ignore_patterns("__pycache__")

    def copied(source: Path, target: Path) -> None:
        shutil.copyfile(source, target)
        os.chmod(target, os.stat(source).st_mode & 0o700)

    for name in ("src", "examples"):
        shutil.copytree(ROOT / name, copy / name, ignore=without, copy_function=copied)
    for name in ("pyproject.toml", "README.md", "LICENSE", ".gitignore"):
        copied(ROOT / name, copy / name)
    monkeypatch.setenv("SOURCE_DATE_EPOCH", "1700000000")
    RELEASE["build_wheel"](released / "second", copy)
    (second,) = (released / "second").iterdir()
    first = released / "dist" / second.name
    assert hashlib.sha256(second.read_bytes()).digest() == hashlib.sha256(first.read_bytes()).digest()


def test_a_swapped_dependency_is_never_released(released: Path) -> None:
    wheel("needed", {"needed.py": "A = 2\n"})
    with pytest.raises(SystemExit, match="DO NOT MATCH THE HASHES"):
        RELEASE["main"](["swapped", "--key", "release.key", "--lock", "one.lock"])
    assert not Path("swapped", LIST_NAME).exists()
    with pytest.raises(SystemExit, match=r"replaces needed\.py"):
        RELEASE["files_in"]([Path("dist", NEEDED), Path("wheels", NEEDED)])
