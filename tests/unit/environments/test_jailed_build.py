"""The setup.py of a source archive runs in a jail, and never on the user's machine."""

from __future__ import annotations

import zipfile

import pytest
from tests.support.programs.native import native_visible

from quorate.environments.wheels.catalog import Catalog
from quorate.environments.wheels.source_archives import SourceBuild, make_wheel, needs_of
from quorate.environments.wheels.uv import Uv


@pytest.mark.slow
def test_an_archive_without_metadata_is_built_in_a_jail(tmp_path) -> None:
    recipe = f"""
from distutils.core import setup
import sys
needs = ["six"] if sys.version_info < (3, 7) and sys.version_info.major == 3 else []
try:
    import pytest
except ImportError:
    needs.append("pytest")
try:
    open({str(tmp_path / "built")!r}, "w")
except OSError:
    pass
setup(name="plain", version="0", py_modules=["plain"], install_requires=needs)
"""
    with zipfile.ZipFile(tmp_path / "plain-1.0.zip", "w") as archive:
        for name, text in {"setup.py": recipe, "plain.py": "", "example.py": ""}.items():
            archive.writestr(f"plain-1.0/{name}", text)
    with native_visible():
        wheel = make_wheel(tmp_path / "plain-1.0.zip", SourceBuild("plain", "1.0", "3.6"), Catalog(Uv(None), []), print)
    assert wheel is not None
    with zipfile.ZipFile(wheel) as built:
        assert [name for name in built.namelist() if name.endswith(".py")] == ["plain.py"]
        assert b"\nVersion: 1.0\n" in built.read("plain-1.0.dist-info/METADATA")
    assert sorted(needs_of(wheel)) == ["pytest", "six"]
    assert not (tmp_path / "built").exists()
