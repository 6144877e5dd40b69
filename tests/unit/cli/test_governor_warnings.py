"""The commands warn of governors without a desk."""

from unittest.mock import Mock

import pytest

from quorate.cli.machines.admission import remove
from quorate.cli.terminal import foreground
from quorate.model.responses.admission_views import RemovalView
from quorate.model.responses.governance_views import GovernorsView, GovernorView


@pytest.mark.parametrize(("address", "warns"), [("north.example:7700", False), ("", True)])
def test_remove_warns_unless_a_known_desk_stays(
    address: str, warns: bool, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    present = GovernorsView((GovernorView("ab" * 32, "north", "north", address),), 1, "", 0, ())
    monkeypatch.setattr(foreground, "ask", Mock(side_effect=[RemovalView("cd" * 32, "south", ""), present, []]))
    monkeypatch.setattr(foreground, "on_interruption", Mock())
    remove("south")
    assert ("no known admission endpoint" in capsys.readouterr().err) == warns
