"""A backup is whole and private, and a restore leaves nothing of a bad one."""

from __future__ import annotations

import asyncio
import os
import shutil
import zipfile
from pathlib import Path
from random import Random

import pytest
from msgspec.structs import replace
from tests.support.book import rows_of
from tests.support.sites import unused_address
from tests.world.town import Cast, Town
from tests.world.weather import FAIR

from quorate.adapters.keys import write_secret
from quorate.adapters.storage.sqlite import SqliteStore
from quorate.adapters.zip_archive import write_archive
from quorate.errors import AlreadyJoined, BadBackup, InvalidField, PolicyRefused
from quorate.model.codec import encode
from quorate.node.config import NodeConfig, load_config
from quorate.node.serving import RESTORED
from quorate.node.site.backup import STORE, restore_backup, write_backup
from quorate.node.site.configs import save_config
from quorate.ports import Row

OTHERS = (
    *("authority.pem", "node/tls.pem", "node/tls.key", "client/identity.key", "client/data/größe.key"),
    *(f"client/jobs/{'a' * 64}.key", f"node/blobs/ab/{'c' * 62}", f"node/data/{'d' * 64}/0"),
)


@pytest.fixture
def home(tmp_path_factory: pytest.TempPathFactory) -> Path:
    folder, town = tmp_path_factory.mktemp("b") / "old", Town(Cast(), FAIR, 1)
    write_secret(folder / "network.cbor", encode(town.genesis))
    write_secret(folder / "node" / "identity.key", town.identities["node0"].to_bytes())
    for name in (*OTHERS, "node/log.txt"):
        write_secret(folder / name, os.urandom(40))
    save_config(NodeConfig(roles=("requester",), name="node", home=str(folder), listen="", connect=()))
    asyncio.run(SqliteStore(folder / STORE).close())
    return folder


def backup_of(home: Path) -> Path:
    write_backup(home, home.with_name("backup"))
    return home.with_name("backup")


def refused(file: Path, why: str | None = None) -> None:
    before = sorted(file.parent.iterdir())
    with pytest.raises(BadBackup, match=why):
        restore_backup(file.with_name("new"), file)
    assert sorted(file.parent.iterdir()) == before


def test_a_backup_has_everything_of_its_node_and_is_private(home: Path) -> None:
    file, new = backup_of(home), home.with_name("new")
    restore_backup(new, file)
    assert all((new / name).read_bytes() == (home / name).read_bytes() for name in OTHERS)
    assert not (new / "node" / "log.txt").exists()
    assert not any(path.stat().st_mode & 0o077 for path in (file, new, *new.rglob("*")))
    assert (rows_of(new / STORE, RESTORED.kind), rows_of(home / STORE, RESTORED.kind)) == ([RESTORED.value], [])
    with pytest.raises(AlreadyJoined, match="replaces nothing"):
        restore_backup(home, file)
    with pytest.raises(InvalidField, match="exists"):
        backup_of(home)


async def test_a_backup_has_no_part_of_a_save(home: Path) -> None:
    store = SqliteStore(home / STORE)

    async def save() -> None:
        value = os.urandom(8_000)
        await store.save([Row("job", bytes([key]), value) for key in range(100)])

    await save()
    written = asyncio.ensure_future(asyncio.to_thread(backup_of, home))
    while not written.done():
        await save()
    await store.close()
    await asyncio.to_thread(restore_backup, home.with_name("new"), written.result())
    values = rows_of(home.with_name("new") / STORE, "job")
    assert (len(values), len(set(values))) == (100, 1)


def test_a_cut_or_altered_backup_is_refused_or_means_the_same(home: Path) -> None:
    file, new, dice = backup_of(home), home.with_name("new"), Random(1)
    whole = file.read_bytes()
    for size in (0, 10, len(whole) // 2, len(whole) - 200, len(whole) - 1):
        file.write_bytes(whole[:size])
        refused(file)
    for _ in range(40):
        altered = bytearray(whole)
        altered[dice.randrange(-1_500, 200)] ^= 1 << dice.randrange(8)
        file.write_bytes(altered)
        try:
            restore_backup(new, file)
        except BadBackup:
            assert not new.exists()
        else:
            assert all((new / name).read_bytes() == (home / name).read_bytes() for name in OTHERS)
            shutil.rmtree(new)


@pytest.mark.parametrize("name", ["../out", "/out", "client/jobs/..", "authority.key", "node/store.db-wal", "warm/x"])
def test_a_name_that_is_no_file_of_a_node_is_refused(home: Path, name: str) -> None:
    with home.with_name("backup").open("wb") as out:
        write_archive(out, [(name, home / "authority.pem")])
    refused(home.with_name("backup"), "is no file of a node")


@pytest.mark.parametrize(("method", "why"), [(zipfile.ZIP_DEFLATED, "compressed"), (zipfile.ZIP_STORED, "digest")])
def test_an_added_file_is_refused(home: Path, method: int, why: str) -> None:
    with zipfile.ZipFile(file := backup_of(home), "a", method) as archive:
        archive.writestr("node/seal.key", bytes(100_000))
    refused(file, why)


def test_a_backup_without_a_key_is_refused(home: Path) -> None:
    (home / "client" / "identity.key").unlink()
    refused(backup_of(home), "lacks client/identity")


def test_an_address_of_the_old_machine_must_be_replaced(home: Path) -> None:
    save_config(replace(load_config(home / "node" / "config.json"), listen="192.0.2.1:7700"))
    file, new, address = backup_of(home), home.with_name("new"), unused_address()
    with pytest.raises(InvalidField, match="restore with --listen"):
        restore_backup(new, file)
    restore_backup(new, file, address)
    assert load_config(new / "node" / "config.json").listen == address


def test_a_founder_and_a_validator_are_refused(home: Path) -> None:
    save_config(replace(load_config(home / "node" / "config.json"), roles=("validator",)))
    with pytest.raises(PolicyRefused, match="a validator has no backup"):
        backup_of(home)
    (home / "authority.key").touch()
    with pytest.raises(PolicyRefused, match="a founder has no backup"):
        backup_of(home)
