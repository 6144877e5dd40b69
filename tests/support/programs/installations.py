"""Writes the records of virtual and conda environments as their installers do, and activates them."""

from __future__ import annotations

import base64
import hashlib
import io
import json
import zipfile
from pathlib import Path

import pytest
from tests.support.fakes.loopback_index import LoopbackIndex


class Installation:
    """An activated environment at `prefix`. Its public packages are published on the `index`."""

    def __init__(self, prefix: Path, index: LoopbackIndex, monkeypatch: pytest.MonkeyPatch, *, is_conda: bool = False):
        self.prefix = prefix
        self.site = prefix / "lib/python3.13/site-packages"
        self._index = index
        self.site.mkdir(parents=True)
        if not is_conda:
            (prefix / "pyvenv.cfg").write_text("version = 3.13.1\n")
        monkeypatch.delenv("VIRTUAL_ENV" if is_conda else "CONDA_PREFIX", raising=False)
        monkeypatch.setenv("CONDA_PREFIX" if is_conda else "VIRTUAL_ENV", str(prefix))

    def publish(self, name: str, version: str, files: dict[str, str] | None = None) -> None:
        file = io.BytesIO()
        with zipfile.ZipFile(file, "w") as archive:
            for path, text in {
                **_list_files(name, version, files, ""),
                f"{name}-{version}.dist-info/RECORD": "",
            }.items():
                archive.writestr(zipfile.ZipInfo(path), text)
        self._index.files[f"{name}-{version}-py3-none-any.whl"] = file.getvalue()

    def add_public(self, name: str, version: str = "1", files: dict[str, str] | None = None) -> None:
        self.publish(name, version, files)
        self.install(name, version, files)

    def add_local(self, name: str, files: dict[str, str] | None = None, entry_points: str = "") -> None:
        self.install(name, "1", files, entry_points)
        (self.site / f"{name}-1.dist-info/direct_url.json").write_text('{"url": "file:///lab", "dir_info": {}}')

    def install(self, name: str, version: str, files: dict[str, str] | None = None, entry_points: str = "") -> None:
        rows = []
        for path, text in _list_files(name, version, files, entry_points).items():
            (self.site / path).parent.mkdir(parents=True, exist_ok=True)
            (self.site / path).write_text(text)
            digest = base64.urlsafe_b64encode(hashlib.sha256(text.encode()).digest()).decode().rstrip("=")
            rows.append(f"{path},sha256={digest},{len(text)}\n")
        (self.site / f"{name}-{version}.dist-info/RECORD").write_text("".join(rows))

    def add_conda(self, record: dict, *, is_python_package: bool = False) -> None:
        """Install an entry of a channel's index."""
        name, version = record["name"], record["version"]
        files = [f"lib/python3.13/site-packages/{name}-{version}.dist-info/METADATA"] if is_python_package else []
        if is_python_package:
            self.install(name, version)
        (self.prefix / "conda-meta").mkdir(exist_ok=True)
        path = self.prefix / f"conda-meta/{name}-{version}-{record['build']}.json"
        path.write_text(json.dumps({**record, "files": files}))


def _list_files(name: str, version: str, files: dict[str, str] | None, entry_points: str) -> dict[str, str]:
    info = f"{name}-{version}.dist-info"
    return {
        **(files or {f"{name}.py": f"VERSION = {version!r}\n"}),
        f"{info}/METADATA": f"Metadata-Version: 2.1\nName: {name}\nVersion: {version}\n",
        f"{info}/WHEEL": "Wheel-Version: 1.0\nRoot-Is-Purelib: true\nTag: py3-none-any\n",
        **({f"{info}/entry_points.txt": entry_points} if entry_points else {}),
    }
