"""What an operator writes into `config.json` outlasts a start of the local network."""

from __future__ import annotations

from pathlib import Path

import msgspec
import pytest

from quorate.errors import InvalidField
from quorate.home.config import load_config
from quorate.node.deployment import control
from quorate.node.deployment.configs import Switches
from quorate.node.deployment.new_network import create

pytestmark = pytest.mark.slow


def prepare(home: Path) -> Path:
    if not (home / "network.cbor").exists():
        create(home, ["sequencer", "node", "provider-1"])
    control.prepare(home, Switches())
    return home / "provider-1" / "config.json"


def test_roles_and_prices_stay_and_a_useless_address_is_replaced(tmp_path: Path) -> None:
    path = prepare(tmp_path)
    edited = msgspec.structs.replace(load_config(path), roles=("provider", "requester"), base_micro=7, listen="old")
    path.write_bytes(msgspec.json.encode(edited))
    after = load_config(prepare(tmp_path))
    assert (after.roles, after.base_micro) == (edited.roles, 7)
    assert after.listen in load_config(tmp_path / "node" / "config.json").connect


def test_a_mistake_is_refused_until_the_file_is_removed(tmp_path: Path) -> None:
    path = prepare(tmp_path)
    path.write_text(path.read_text().replace("region", "regoin"))
    with pytest.raises(InvalidField, match=r"regoin.*delete it"):
        prepare(tmp_path)
    path.unlink()
    assert load_config(prepare(tmp_path)).roles == ("provider",)
