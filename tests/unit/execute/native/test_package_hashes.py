"""The hash of a wheel is checked wherever its bytes come from. `tests/e2e/runtimes/test_package_files.py` uses a real
index."""

from __future__ import annotations

from pathlib import Path

import pytest
from msgspec.structs import replace
from tests.support.fakes.loopback_index import built

from quorate.errors import InvalidField, WorldError
from quorate.execute.packages import index
from quorate.execute.packages.file_store import PackageFiles
from quorate.model.locks.wheel_lock import Wheel

WHEEL, CONTENT = built("one")
ALTERED = CONTENT[:-1] + b"x"
"""It has the size of the wheel, so only the hash tells them apart."""


@pytest.fixture
def files(tmp_path: Path) -> PackageFiles:
    return PackageFiles(tmp_path / "cache")


def let_index_download(monkeypatch: pytest.MonkeyPatch, content: bytes) -> None:
    """Replaces the index by a download that checks nothing."""

    async def download(wheel: Wheel, folder: Path) -> str:
        (folder / WHEEL.file_name).write_bytes(content)
        return ""

    monkeypatch.setattr(index, "download", download)


async def test_altered_bytes_from_the_index_and_from_a_peer_are_not_kept(
    files: PackageFiles, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def peer(sha256: bytes, size_bytes: int, target: Path) -> bool:
        return bool(target.write_bytes(ALTERED))

    let_index_download(monkeypatch, ALTERED)
    with pytest.raises(WorldError, match="cut off or altered"):
        await files.fetch(WHEEL, peer)
    assert not files.path(WHEEL.sha256).exists()


async def test_a_wheel_that_was_altered_in_the_cache_is_fetched_again(
    files: PackageFiles, monkeypatch: pytest.MonkeyPatch
) -> None:
    let_index_download(monkeypatch, CONTENT)
    (await files.fetch(WHEEL)).write_bytes(ALTERED)
    assert (await files.fetch(WHEEL)).read_bytes() == CONTENT


async def test_an_altered_local_file_is_refused(files: PackageFiles, tmp_path: Path) -> None:
    source = tmp_path / WHEEL.file_name
    source.write_bytes(ALTERED)
    with pytest.raises(InvalidField, match="is altered"):
        await files.add(WHEEL, source)
    source.write_bytes(CONTENT)
    await files.add(WHEEL, source)
    assert files.path(WHEEL.sha256).read_bytes() == CONTENT


async def test_a_wheel_is_confirmed_only_under_the_name_that_the_index_gave_it(
    files: PackageFiles, monkeypatch: pytest.MonkeyPatch
) -> None:
    let_index_download(monkeypatch, CONTENT)
    await files.fetch(WHEEL)
    assert files.is_confirmed(WHEEL)
    assert not files.is_confirmed(replace(WHEEL, file_name="numpy-2.0-py3-none-any.whl"))


@pytest.mark.parametrize("source", ["a peer", "a local file"])
async def test_a_wheel_from_elsewhere_is_confirmed_only_when_the_index_has_served_it(
    files: PackageFiles, monkeypatch: pytest.MonkeyPatch, tmp_path: Path, source: str
) -> None:
    async def peer(sha256: bytes, size_bytes: int, target: Path) -> bool:
        return bool(target.write_bytes(CONTENT))

    let_index_download(monkeypatch, ALTERED)
    (tmp_path / WHEEL.file_name).write_bytes(CONTENT)
    await (files.fetch(WHEEL, peer) if source == "a peer" else files.add(WHEEL, tmp_path / WHEEL.file_name))
    assert not files.is_confirmed(WHEEL)
    assert "cut off or altered" in await files.confirm_source(WHEEL)
    assert not files.is_confirmed(WHEEL)
    let_index_download(monkeypatch, CONTENT)
    assert await files.confirm_source(WHEEL) == ""
    assert files.is_confirmed(WHEEL)
