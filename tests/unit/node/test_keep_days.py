"""`localnet up --keep`: it reaches every process, is remembered, and is refused where it cannot hold."""

from __future__ import annotations

from pathlib import Path

import pytest

from quorate.errors import InvalidField, NetworkRunning
from quorate.home.config import load_config
from quorate.node import wiring
from quorate.node.deployment import configs, control, localnet
from quorate.node.deployment.configs import Switches
from quorate.node.deployment.new_network import create
from quorate.node.roles.ledger.history_settings import DAY_MS

pytestmark = pytest.mark.slow


async def test_a_later_start_remembers_the_days_and_a_running_network_refuses_others(tmp_path: Path) -> None:
    create(tmp_path, ["sequencer", "node", "provider-1"])
    control.prepare(tmp_path, Switches(keep_days=90))
    assert [load_config(path).keep_days for path in tmp_path.glob("*/config.json")] == [90] * 3
    node = wiring.build(load_config(tmp_path / "node" / "config.json"))
    await node.close()
    assert node.sweeper.keep_days == 90
    ledger = wiring.build(load_config(tmp_path / "sequencer" / "config.json"))
    await ledger.close()
    assert ledger.roles[0].pace.keep_ms == 90 * DAY_MS
    assert configs._resolve_keep_days(tmp_path, None, was_up=False) == 90
    assert configs._resolve_keep_days(tmp_path, 0, was_up=False) == 0
    with pytest.raises(NetworkRunning, match=r"--keep 90, not 7.*localnet down"):
        configs._resolve_keep_days(tmp_path, 7, was_up=True)


@pytest.mark.parametrize("days", [-1, 36_501])
def test_days_out_of_range_start_nothing(tmp_path_factory: pytest.TempPathFactory, days: int) -> None:
    home = tmp_path_factory.mktemp("h")
    with pytest.raises(InvalidField, match=r"keep.*0 to 36500 days"):
        localnet.up(home, switches=Switches(keep_days=days))
    assert not list(home.iterdir())
