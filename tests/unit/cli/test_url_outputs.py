"""A URL in place of a local path is refused before anything runs, and creates no directory."""

from __future__ import annotations

import os
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest
from tests.support.terminal import cli_for

import quorate
from quorate.client.results.result import Result
from quorate.errors import InvalidField
from quorate.files.local_paths import is_url
from quorate.home.paths import home_path
from quorate.node.deployment.backup import restore_backup, write_backup
from quorate.publishing.public import make_bundle, rerun_bundle

pytestmark = pytest.mark.slow

CALLS: dict[str, Callable[[Any], object]] = {
    "job out": lambda url: quorate.job(out=url)(as_text),
    "job receipts": lambda url: quorate.job(receipts=url)(as_text),
    "save": lambda url: Result.save(Result.__new__(Result), url),
    "bundle": lambda url: make_bundle("fit.py", url),
    "bundle out": lambda url: make_bundle("fit.py", "fit.zip", out=url),
    "rerun out": lambda url: rerun_bundle("fit.zip", out=url),
    "rerun packages": lambda url: rerun_bundle("fit.zip", save_packages=url),
    "backup": lambda url: write_backup(Path("home"), url),
    "restore": lambda url: restore_backup(url, Path("fit.py")),
    "home": lambda url: home_path(str(url)),
}


def as_text(number: int) -> str:
    return str(number)


@pytest.fixture(autouse=True)
def project(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    Path("fit.py").write_text("open('fit.txt', 'w').write('1')\n")


@pytest.mark.parametrize("call", CALLS)
@pytest.mark.parametrize("url", ["gs://lab/run", Path("gs://lab/run")])
def test_python_refuses_a_url(call: str, url: str | Path) -> None:
    with pytest.raises(InvalidField, match="this is a URL"):
        CALLS[call](url)
    assert os.listdir() == ["fit.py"]


@pytest.mark.parametrize(
    "line",
    [
        "run --here --out s3://key:hunter2@lab/run fit.py",
        "run fit.py --out=s3://lab/run",
        "run fit.py --bundle s3://lab/run.zip",
        "result --out s3://lab/run",
        "publish s3://lab/run.zip",
        "node backup s3://lab/node",
        "--home s3://lab/home key show",
    ],
)
def test_a_command_refuses_a_url(line: str, capfd: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch) -> None:
    code, _, error = cli_for(capfd, monkeypatch, Path("home").absolute())(*line.split())
    assert code
    assert "this is a URL (s3://...)" in error
    assert "hunter2" not in error
    assert os.listdir() == ["fit.py"]


def test_only_a_scheme_makes_a_url() -> None:
    assert all(map(is_url, ["S3://a", "git+ssh://a", "simplecache::s3://a", "file:///tmp", "https:/a"]))
    assert not any(map(is_url, ["s3:", "s3:lab", "run:/2", "12:30", "./s3://a", "/s3://a", "old/s3://a"]))
