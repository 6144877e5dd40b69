"""Debian's pinned files come from a mirror, and from the snapshot service once the mirror has dropped them."""

import hashlib
import zipfile

import pytest
from msgspec.structs import replace

from quorate.errors import InvalidField, WorldError
from quorate.execute.native.latex_formats import select_texlive
from quorate.execute.packages import conda, debian, index, pip, source_archives
from quorate.execute.packages.file_store import PackageFiles
from quorate.model.locks.environment_lock import CondaPackage, EnvironmentLock
from quorate.model.locks.source_lock import SourceArchive

CONTENT = b"!<arch>\nheron"
FILE = debian.DebianFile("pool/h/heron_1_all.deb", hashlib.sha256(CONTENT).digest(), "ab12", len(CONTENT))
PACKAGE = CondaPackage("linux-64", "tex-heron-1-debian.conda", FILE.sha256, FILE.size_bytes)
MISSED = f"http://mirror.invalid/debian/{FILE.path} is absent"


@pytest.fixture
def served(monkeypatch):
    """Return the contents by address, which stand in for all servers."""
    contents = {}

    async def download_address(address, target, bytes_max):
        target.write_bytes(contents.get(address, b""))
        return "" if address in contents else f"{address} is absent"

    monkeypatch.setattr(conda, "download_address", download_address)
    monkeypatch.setattr(debian, "list_texlive", lambda: {PACKAGE: FILE})
    monkeypatch.setenv(debian.MIRROR_VARIABLE, "http://mirror.invalid/debian/")
    monkeypatch.setenv(debian.SNAPSHOT_VARIABLE, "http://snapshot.invalid")
    return contents


@pytest.mark.parametrize("address", ["mirror.invalid/debian/pool/h/heron_1_all.deb", "snapshot.invalid/file/ab12"])
async def test_either_source_serves_only_the_pinned_bytes(served, tmp_path, address):
    served["http://snapshot.invalid/file/ab12"] = served[f"http://{address}"] = CONTENT.upper()
    with pytest.raises(WorldError, match=r"altered.*QUORATE_DEBIAN_MIRROR"):
        await PackageFiles(tmp_path).fetch(PACKAGE)
    served[f"http://{address}"] = CONTENT
    assert (await PackageFiles(tmp_path).fetch(PACKAGE)).read_bytes() == CONTENT


async def test_only_a_machine_without_its_own_mirror_turns_to_the_default_snapshot(served, tmp_path, monkeypatch):
    async def fetch(wheel):
        with zipfile.ZipFile(tmp_path / "client.whl", "w") as archive:
            archive.writestr("debsbom/snapshot/client.py", 'def open(url="https://default.invalid"): ...')
        return tmp_path / "client.whl"

    served["https://default.invalid/file/ab12"] = CONTENT
    monkeypatch.delenv(debian.SNAPSHOT_VARIABLE)
    assert await debian.download(FILE, tmp_path / "file", fetch) == MISSED
    monkeypatch.delenv(debian.MIRROR_VARIABLE)
    assert await debian.download(FILE, tmp_path / "file", fetch) == ""


@pytest.mark.slow
async def test_the_pinned_client_states_the_address_of_the_snapshot_service(tmp_path):
    wheel = await PackageFiles(tmp_path).fetch(debian._SNAPSHOT_CLIENT)
    assert debian._read_snapshot_address(wheel).startswith("https://snapshot.")


def test_a_lock_has_exactly_the_pinned_files_of_debian_or_none():
    pinned = sorted(debian.list_texlive(), key=lambda one: one.package)
    assert select_texlive(EnvironmentLock(tuple(pinned), ())) == pinned
    for other in (pinned[1:], [replace(pinned[0], sha256=bytes(32)), *pinned[1:]]):
        with pytest.raises(InvalidField, match="other files of Debian"):
            select_texlive(EnvironmentLock(tuple(other), ()))


@pytest.mark.parametrize("wanted", [PACKAGE, SourceArchive("cran", "heron", "1.0", "", "", FILE.sha256, len(CONTENT))])
async def test_a_machine_that_cannot_look_up_the_server_asks_its_peers(served, tmp_path, monkeypatch, wanted):
    async def fail(package, folder):
        return pip.NO_ANSWER

    async def lend(sha256, size_bytes, target):
        target.write_bytes(CONTENT)
        return sha256 == FILE.sha256

    monkeypatch.setattr(index, "download", fail)
    monkeypatch.setattr(conda, "download", fail)
    monkeypatch.setattr(debian, "_list_mirrors", list)
    monkeypatch.setattr(source_archives, "cache_folder", lambda: tmp_path)
    for name in (debian.MIRROR_VARIABLE, debian.SNAPSHOT_VARIABLE, source_archives.MIRROR_VARIABLES["cran"]):
        monkeypatch.delenv(name, raising=False)
    with pytest.raises(WorldError, match=f"^{wanted.file_name} was not fetched: the address of its server.*_MIRROR"):
        await PackageFiles(tmp_path / "alone").fetch(wanted)
    assert (await PackageFiles(tmp_path / "with peers").fetch(wanted, lend)).read_bytes() == CONTENT
