"""Files of packages, from an index on the loopback address."""

import asyncio
import hashlib
import os
import shutil

import pytest
from msgspec.structs import replace
from tests.support.fakes.loopback_index import built, loopback_index

from quorate.errors import DiskFull, InvalidField, WorldError
from quorate.execute.packages.cache import LIMIT_VARIABLE
from quorate.execute.packages.file_store import PackageFiles
from quorate.model.locks.environment_lock import CondaPackage
from quorate.model.units import MIB

pytestmark = pytest.mark.slow


@pytest.fixture
def index():
    with loopback_index() as index:
        yield index


@pytest.fixture
def files(tmp_path):
    return PackageFiles(tmp_path / "cache")


def giving(data):
    async def elsewhere(sha256, size_bytes, target):
        return bool(target.write_bytes(data))

    return elsewhere


async def test_a_wrong_name_hash_or_size_harms_no_other_job(index, files):
    wheel = index.publish("one", {"one.bin": os.urandom(2 * MIB)})
    for wrong, why in (
        (replace(wheel, file_name="other-1-py3-none-any.whl"), "No matching distribution"),
        (replace(wheel, sha256=bytes(32)), "cut off or altered"),
        (replace(wheel, size_bytes=1), "larger than stated"),
    ):
        with pytest.raises(WorldError, match=f"{wrong.file_name} was not fetched: .*{why}.*; fix: "):
            await files.fetch(wrong)
    assert (await files.fetch(wheel)).read_bytes() == index.files[wheel.file_name]
    assert files.is_public(wheel.sha256)
    with pytest.raises(InvalidField, match="bytes, not 1; fix"):
        await files.fetch(replace(wheel, size_bytes=1))


async def test_half_an_answer_leaves_nothing(index, files, tmp_path):
    wheel = index.publish("one")
    index.halved.add(wheel.file_name)
    with pytest.raises(WorldError, match=r"cut off.*; fix: try again"):
        await files.fetch(wheel)
    assert not os.listdir(tmp_path / "cache")


async def test_without_an_index_a_peer_may_give_the_right_bytes(index, files):
    wheel, data = built("one")
    index.close()
    with pytest.raises(WorldError, match="the index does not respond; fix") as refusal:
        await files.fetch(wheel, giving(data[::-1]))
    assert "127.0.0.1" not in str(refusal.value)
    for _ in range(2):
        path = await files.fetch(wheel, giving(data))
        assert path.read_bytes() == data
        path.write_bytes(b"damaged")
    assert not files.is_public(wheel.sha256)


async def test_the_index_of_uv_is_used(index, files, tmp_path, monkeypatch):
    (tmp_path / "uv").mkdir()
    (tmp_path / "uv/uv.toml").write_text(f'[[index]]\nurl = "{index.address}"\ndefault = true\n')
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))
    monkeypatch.setenv("PIP_INDEX_URL", tmp_path.as_uri())
    assert (await files.fetch(index.publish("one"))).exists()


async def test_a_slow_wheel_holds_up_no_other_and_can_be_cancelled(index, files, tmp_path):
    slow, quick = index.publish("slow"), index.publish("quick")
    index.stalled.add(slow.file_name)
    waiting = asyncio.create_task(files.fetch(slow))
    while not (index.downloads or waiting.done()):
        await asyncio.sleep(0.02)
    path = await files.fetch(quick)
    assert waiting.cancel()
    await asyncio.wait([waiting])
    assert list((tmp_path / "cache").iterdir()) == [path.parent]


async def test_what_cannot_fit_is_refused_before_its_download_and_evicts_nothing(index, files, tmp_path, monkeypatch):
    small, data = built("small")
    (tmp_path / "small").write_bytes(data)
    await files.add(small, tmp_path / "small")
    wheel = index.publish("one")
    with pytest.raises(DiskFull, match=f"limit: 20,480 MiB; fix: .*{LIMIT_VARIABLE}"):
        await files.fetch(replace(wheel, size_bytes=20 * 10**9))
    monkeypatch.setenv(LIMIT_VARIABLE, str(2**40))
    with pytest.raises(DiskFull, match="256 MiB must stay free; fix: free some disk space"):
        await files.fetch(replace(wheel, size_bytes=shutil.disk_usage(tmp_path).total))
    monkeypatch.setenv(LIMIT_VARIABLE, "5G")
    with pytest.raises(InvalidField, match="'5G' is not an integer"):
        await files.fetch(wheel)
    assert not index.downloads
    assert files.path(small.sha256).exists()


async def test_a_mirror_of_conda_forge_must_give_the_pinned_bytes(index, files):
    package = CondaPackage("noarch", "a-1-0.conda", hashlib.sha256(b"right").digest(), 5)
    for data, why in ((b"", "404"), (b"wrong", "altered"), (b"too long", "larger than stated")):
        index.files[package.file_name] = data
        with pytest.raises(WorldError, match=f"{why}.*QUORATE_CONDA_MIRROR"):
            await files.fetch(package)
    index.files[package.file_name] = b"right"
    assert (await files.fetch(package)).read_bytes() == b"right"
    index.close()
    with pytest.raises(WorldError, match="does not respond"):
        await files.fetch(replace(package, sha256=bytes(32)))
