"""Wheels come from the sources that the operator has set up for pip, and nothing reads their metadata."""

from __future__ import annotations

import base64
import gzip
import threading
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import pytest
from tests.support.fakes.loopback_index import LoopbackIndex, built, loopback_index

from quorate.execute.packages import index, pip
from quorate.model.locks.wheel_lock import Wheel

METADATA = "Metadata-Version: 2.1\nName: old\nVersion: 1\nRequires-Dist: pytz (>=2011k)\n"
WHEEL, CONTENT = built("old", {"old-1.dist-info/METADATA": METADATA}, "cp36-cp36m-manylinux1_x86_64")
PASSWORD = "Basic " + base64.b64encode(b"ada:p@ss").decode()


class PrivateIndex(BaseHTTPRequestHandler):
    """It wants a password, compresses its page, and redirects the download to a path that refuses passwords."""

    def do_GET(self) -> None:
        if self.headers["Authorization"] != (None if self.path == "/storage" else PASSWORD):
            self.answer(401)
        elif self.path == "/simple/old/":
            page = f"<a href='../../files/{WHEEL.file_name}#sha256=0'>old</a>"
            self.answer(200, gzip.compress(page.encode()), {"Content-Encoding": "gzip"})
        elif self.path == f"/files/{WHEEL.file_name}":
            self.answer(302, headers={"Location": "/storage"})
        else:
            self.answer(200, CONTENT)

    def answer(self, status: int, body: bytes = b"", headers: dict[str, str] | None = None) -> None:
        self.send_response(status)
        for name, value in (headers or {}).items():
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *_: object) -> None:
        pass


@pytest.fixture(autouse=True)
def public(monkeypatch: pytest.MonkeyPatch) -> Iterator[LoopbackIndex]:
    async def download(wheel: Wheel, folder: Path) -> str:
        return "pip was asked"

    monkeypatch.setattr(pip, "download", download)
    with loopback_index() as server:
        yield server


@pytest.fixture
def private() -> Iterator[str]:
    with ThreadingHTTPServer(("127.0.0.1", 0), PrivateIndex) as server:
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        yield f"127.0.0.1:{server.server_port}/simple"
        server.shutdown()


async def download(folder: Path) -> str | bytes:
    return await index.download(WHEEL, folder) or (folder / WHEEL.file_name).read_bytes()


async def test_a_wheel_whose_metadata_pip_refuses_is_downloaded(public: LoopbackIndex, tmp_path: Path) -> None:
    public.files[WHEEL.file_name] = CONTENT
    assert await download(tmp_path) == CONTENT


async def test_another_file_of_that_name_does_not_hide_the_right_one(
    public: LoopbackIndex, private: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    public.files[WHEEL.file_name] = CONTENT[::-1]
    monkeypatch.setenv("PIP_EXTRA_INDEX_URL", f"http://ada:p%40ss@{private}")
    assert await download(tmp_path) == CONTENT


async def test_a_password_comes_from_netrc_or_else_pip_may_know_it(
    private: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("PIP_INDEX_URL", f"http://{private}")
    monkeypatch.setenv("NETRC", str(tmp_path / "netrc"))
    assert await download(tmp_path) == "pip was asked"
    (tmp_path / "netrc").write_text("machine 127.0.0.1 login ada password p@ss\n")
    assert await download(tmp_path) == CONTENT


async def test_no_index_leaves_only_the_folders_of_find_links(
    public: LoopbackIndex, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    public.files[WHEEL.file_name] = CONTENT
    wheels = tmp_path / "wheels"
    wheels.mkdir()
    (tmp_path / "pip.conf").write_text(
        f"[global]\nno-index = false\n[download]\nno_index = true\nfind-links = {wheels}"
    )
    monkeypatch.setenv("PIP_CONFIG_FILE", str(tmp_path / "pip.conf"))
    assert await download(tmp_path) == pip.NOT_FOUND
    (wheels / WHEEL.file_name).write_bytes(CONTENT)
    assert await download(tmp_path) == CONTENT
    assert not public.downloads
