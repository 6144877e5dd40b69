"""A person of a tenant has no node, so no error may tell them to start one."""

from __future__ import annotations

from pathlib import Path

import pytest
from tests.support.terminal import cli_for

from quorate.client.keys.keyring import USER, pseudonym_folder
from quorate.client.node_address import ADDRESS_FILE, api_client_for
from quorate.errors import NoNetwork


@pytest.fixture
def home(tmp_path: Path) -> Path:
    (tmp_path / USER).mkdir()
    (tmp_path / USER / ADDRESS_FILE).touch()
    (tmp_path / "network.cbor").touch()
    return tmp_path


@pytest.mark.parametrize("command", ["node status", "node start", "node stop --purge", "localnet down --purge"])
def test_commands_for_a_node_say_that_there_is_none(
    capfd: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch, home: Path, command: str
) -> None:
    assert "has joined a tenant on a remote node" in cli_for(capfd, monkeypatch, home)(*command.split()).err
    assert (home / USER / ADDRESS_FILE).exists()


def test_a_pseudonym_is_told_to_join(home: Path) -> None:
    with pytest.raises(NoNetwork, match="tenant join INVITATION --as clinic"):
        api_client_for(home, pseudonym_folder("clinic"))
