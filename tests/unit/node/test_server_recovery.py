"""A server is recovered only from a complete recovery file and a member of the same network."""

import asyncio
from types import SimpleNamespace

import pytest
from tests.support.networks.sites import unused_address

from quorate.errors import BadBackup, PolicyRefused, UnreadableFile, WrongNetwork
from quorate.home.config import CONTINUE_CONSENT, RECOVERY_WRITTEN
from quorate.node.deployment import server_recovery
from quorate.node.deployment.backup import STORE, restore_backup, write_backup
from quorate.node.deployment.duplicate_check import identity_under
from quorate.node.deployment.new_network import found
from quorate.node.deployment.server_recovery import consent_to_continue, recover_server, write_recovery_file
from quorate.node.peers.quorum_reads import HANDOVER
from quorate.node.wiring import backup_tools
from quorate.ports import Row


async def save_rows(home, rows):
    store = backup_tools().open_store(home / STORE)
    await store.save(rows)
    await store.close()


@pytest.fixture
def server(tmp_path):
    found(tmp_path / "server", unused_address())
    asyncio.run(save_rows(tmp_path / "server", []))
    return tmp_path / "server"


def recover(member):
    recover_server(member.with_name("new"), member.with_name("file"), member, unused_address())


def test_no_recovery_file_is_written_without_all_keys(server, tmp_path):
    (server / "authority.key").unlink()
    with pytest.raises(UnreadableFile, match="put your copy of it there"):
        write_recovery_file(server, tmp_path / "file")


def test_only_a_sequencer_writes_a_recovery_file_or_consents(server, tmp_path):
    (server / "sequencer/config.json").write_bytes((server / "node/config.json").read_bytes())
    with pytest.raises(PolicyRefused, match="does not run a sequencer"):
        write_recovery_file(server, tmp_path / "file")
    with pytest.raises(PolicyRefused, match="does not run a sequencer"):
        consent_to_continue(server)


def test_a_consent_that_nobody_takes_is_withdrawn(server, monkeypatch):
    monkeypatch.setattr(server_recovery, "CONSENT_S", 0)
    with pytest.raises(PolicyRefused, match="not waiting"):
        consent_to_continue(server)
    assert not (server / "sequencer" / CONTINUE_CONSENT).exists()


def test_a_missing_file_or_a_plain_backup_recovers_nothing(server, tmp_path):
    with pytest.raises(UnreadableFile, match="is not a file"):
        recover(server)
    write_backup(server, tmp_path / "file")
    with pytest.raises(BadBackup, match=r"not a recovery file.*quorate network recovery-file.*quorate node restore"):
        recover(server)
    with pytest.raises(PolicyRefused, match=r"authority.key.*recovery file and quorate network recover"):
        restore_backup(tmp_path / "new", tmp_path / "file", old_node_is_gone=True)


def test_a_recovery_file_is_not_mistaken_for_a_backup(server, tmp_path):
    write_recovery_file(server, file := tmp_path / "file")
    with pytest.raises(BadBackup, match=r"is a recovery file.*network recover FILE"):
        restore_backup(tmp_path / "new", file)
    file.write_bytes(file.read_bytes()[:-100])
    with pytest.raises(BadBackup, match=r"truncated.*complete file that quorate network recovery-file wrote"):
        recover(server)


def test_a_member_of_another_network_is_refused(server, tmp_path):
    write_recovery_file(server, tmp_path / "file")
    assert (server / "sequencer" / RECOVERY_WRITTEN).exists()
    found(tmp_path / "other", unused_address())
    with pytest.raises(WrongNetwork, match="another network"):
        recover(tmp_path / "other")


def test_a_file_with_a_replaced_key_is_refused(server, tmp_path, monkeypatch):
    write_recovery_file(server, tmp_path / "file")
    governor = SimpleNamespace(account=identity_under(server).node_id, authority_pem=b"a later certificate")
    monkeypatch.setattr(server_recovery, "load_endpoints", lambda _: SimpleNamespace(governors=[governor]))
    with pytest.raises(PolicyRefused, match="key was replaced"):
        recover(server)


@pytest.mark.parametrize("knows", ["member", "copy"])
def test_a_ledger_that_validators_have_taken_over_is_not_continued(server, tmp_path, monkeypatch, knows):
    async def rebuild(source, keeper, key, target, now_ms):
        await (source if knows == "member" else target).save([Row(HANDOVER, b"key", b"1")])

    write_recovery_file(server, tmp_path / "file")
    monkeypatch.setattr(server_recovery, "require_stopped", lambda *_, **__: None)
    monkeypatch.setattr(server_recovery, "rebuild_store", rebuild)
    with pytest.raises(PolicyRefused, match="over to validators"):
        recover(server)
    assert not (tmp_path / "new/sequencer").exists()
