"""Sources of small R packages, served on loopback in the layouts of CRAN, Bioconductor and GitHub."""

from __future__ import annotations

import contextlib
import functools
import gzip
import io
import os
import tarfile
import tempfile
import threading
from collections.abc import Iterator
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import pytest

COMMIT = "c0ffee" * 6 + "0123"


def pack_source(name: str, version: str, fields: str = "", files=None, *, commit: str = "", folder: str = "") -> bytes:
    description = f"Package: {name}\nVersion: {version}\nTitle: A\nDescription: B.\nLicense: MIT\n{fields}"
    contents = {"DESCRIPTION": description.rstrip() + "\n", "NAMESPACE": 'exportPattern(".")\n', **(files or {})}
    packed = io.BytesIO()
    with tarfile.open(fileobj=packed, mode="w", pax_headers={"comment": commit} if commit else {}) as archive:
        for path, text in sorted(contents.items()):
            entry = tarfile.TarInfo(str(Path(name, folder, path)))
            entry.size = len(text.encode())
            archive.addfile(entry, io.BytesIO(text.encode()))
    return gzip.compress(packed.getvalue(), mtime=0)


class Repositories:
    def __init__(self, top: Path, address: str = "") -> None:
        self.address = address
        self.top = top

    def put(self, path: str, content: bytes) -> Path:
        (place := self.top / path).parent.mkdir(parents=True, exist_ok=True)
        place.write_bytes(content)
        return place

    def add(self, name, version, fields="", files=None, *, is_archived=False, top="cran") -> Path:
        """`top` is `cran`, or such as `bioconductor/packages/3.22/bioc`."""
        contrib = f"{top}/src/contrib"
        if not is_archived:
            index = self.top / contrib / "PACKAGES.gz"
            listed = gzip.decompress(index.read_bytes()) if index.exists() else b""
            self.put(
                f"{contrib}/PACKAGES.gz", gzip.compress(listed + f"Package: {name}\nVersion: {version}\n\n".encode())
            )
        folder = f"{contrib}/Archive/{name}" if is_archived else contrib
        return self.put(f"{folder}/{name}_{version}.tar.gz", pack_source(name, version, fields, files))

    def add_commit(self, repository, name, version, fields="", files=None, folder="") -> None:
        for reference in ("HEAD", COMMIT):
            content = pack_source(name, version, fields, {**(files or {}), reference: ""}, commit=COMMIT, folder=folder)
            self.put(f"github/{repository}/archive/{reference}.tar.gz", content)


class OwnLibrary:
    """An author's library, and a stand-in for their Rscript that names it. `arguments` has those of its last call."""

    def __init__(self, top: Path, monkeypatch: pytest.MonkeyPatch, r_version: str) -> None:
        self.folder = top / "library"
        self.folder.mkdir(parents=True)
        self.arguments = top / "arguments"
        self._top = top
        self._monkeypatch = monkeypatch
        self.set_version(r_version)

    def set_version(self, r_version: str) -> None:
        answers = f"for last; do :; done\nprintf '%s\\n' {r_version} '{self.folder}' > \"$last\""
        self.set_program(f"echo \"$@\" > '{self.arguments}'\n{answers}")

    def set_program(self, code: str) -> None:
        program = Path(tempfile.mkdtemp(dir=self._top), "Rscript")  # an answer is remembered for each program
        program.write_text(f"#!/bin/sh\n{code}\n")
        program.chmod(0o755)
        self._monkeypatch.setenv("PATH", str(program.parent), prepend=os.pathsep)

    def install(self, name: str, version: str, fields: str = "Repository: CRAN") -> Path:
        (self.folder / name / "Meta").mkdir(parents=True, exist_ok=True)
        (self.folder / name / "Meta" / "package.rds").touch()
        (self.folder / name / "DESCRIPTION").write_text(f"Package: {name}\nVersion: {version}\n{fields}\n")
        return self.folder / name


class _QuietHandler(SimpleHTTPRequestHandler):
    def log_message(self, *_: object) -> None:
        pass


@contextlib.contextmanager
def serve_repositories(top: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Repositories]:
    with ThreadingHTTPServer(("127.0.0.1", 0), functools.partial(_QuietHandler, directory=top)) as server:
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        for origin in ("cran", "bioconductor", "github", "gitlab"):
            monkeypatch.setenv(f"QUORATE_{origin.upper()}_MIRROR", f"http://127.0.0.1:{server.server_port}/{origin}")
        try:
            yield Repositories(top, f"http://127.0.0.1:{server.server_port}")
        finally:
            server.shutdown()
