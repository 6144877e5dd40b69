"""What a local network is made with, before any process of it starts."""

from __future__ import annotations

from pathlib import Path

import pytest

from quorate.cli.machines.localnet import app
from quorate.client.keys.keyring import Keyring
from quorate.crypto.signing import node_id
from quorate.errors import InvalidField, MissingKey, NoNetwork
from quorate.home import processes
from quorate.home.config import load_genesis
from quorate.model.network import Windows
from quorate.model.units import Millis
from quorate.node.deployment import control
from quorate.node.deployment.new_network import CREDITS_MICRO, Founding, create


def test_a_member_that_is_restarted_with_its_network_is_back_before_its_bond_is_lost(tmp_path: Path) -> None:
    create(tmp_path / "n", ["sequencer", "node", "provider-1"])
    windows = load_genesis(tmp_path / "n").windows
    stop_and_start_s = processes.STOP_TIMEOUT_S + control.START_TIMEOUT_S
    assert windows.reveal_ms > 1000 * stop_and_start_s, "at the slowest that this program allows"


def test_windows_may_be_chosen_when_the_network_is_made(tmp_path: Path) -> None:
    chosen = Windows(commit_ms=Millis(1), reveal_ms=Millis(2), cancel_ms=Millis(3))
    create(tmp_path / "n", ["sequencer", "node"], Founding(windows=chosen))
    assert load_genesis(tmp_path / "n").windows == chosen


def test_rules_may_be_chosen_when_the_network_is_made(tmp_path: Path) -> None:
    founding = Founding(threshold=(2, 3), reputation_gate=500, draw_blocks=1)
    create(tmp_path / "n", ["sequencer", "node"], founding)
    genesis = load_genesis(tmp_path / "n")
    assert (genesis.threshold, genesis.reputation_gate, genesis.draw_blocks) == ((2, 3), 500, 1)


@pytest.mark.parametrize(
    ("options", "field"),
    [
        (["--threshold", "1/2"], "threshold"),
        (["--threshold", "4/3"], "threshold"),
        (["--threshold", "most"], "threshold"),
        (["--reputation-gate", "10001"], "reputation_gate"),
        (["--draw-blocks", "2"], "draw_blocks"),
    ],
)
def test_rules_that_make_no_sense_make_no_network(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, options: list[str], field: str
) -> None:
    monkeypatch.setenv("QUORATE_HOME", str(tmp_path / "n"))
    with pytest.raises(InvalidField) as caught:
        app(["up", *options], exit_on_error=False, result_action="return_value")
    assert caught.value.field == field
    assert not (tmp_path / "n" / "network.cbor").exists()


def test_there_are_no_windows_where_there_is_no_network(tmp_path: Path) -> None:
    with pytest.raises(NoNetwork):
        load_genesis(tmp_path)


def test_each_user_has_a_key_and_credits_of_its_own(tmp_path: Path) -> None:
    create(tmp_path / "n", ["sequencer", "node"], Founding(epoch_ms=1_500, users=3))
    genesis = load_genesis(tmp_path / "n")
    users = [Keyring(tmp_path / "n" / name).identity().node_id for name in ("client", "client-2", "client-3")]
    funds = {node_id(account.bundle): account.balance_micro for account in genesis.accounts if account.balance_micro}
    assert funds.pop(genesis.joining.treasury) > CREDITS_MICRO
    assert funds == dict.fromkeys(users, CREDITS_MICRO)
    assert (len(funds), genesis.epoch_ms) == (3, 1_500)
    with pytest.raises(MissingKey):
        Keyring(tmp_path / "n" / "client-4").identity()


def test_nothing_of_the_users_is_left_of_a_network_that_is_purged(tmp_path: Path) -> None:
    create(tmp_path / "n", ["sequencer", "node"], Founding(users=2))
    control.down(tmp_path / "n", purge=True)
    assert not (tmp_path / "n").exists()
