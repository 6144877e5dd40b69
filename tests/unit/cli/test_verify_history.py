"""What `verify` makes of its node's word on a history."""

import json
from pathlib import Path
from unittest.mock import Mock

import pytest
from tests.support.repository import ROOT
from tests.support.terminal import cli_for

from quorate.cli.terminal import foreground
from quorate.cli.verify.command import CODES
from quorate.cli.verify.history import with_history
from quorate.errors import NoNetwork
from quorate.model.history.history_pin import NO_VALIDATORS, HistoryClaim, HistoryView, SequencerClaim
from quorate.receipt.verify import ReceiptCheck

pytestmark = pytest.mark.slow


VALID = ReceiptCheck(outcome="valid", step=-1, line="valid", steps=(), network="", accepted=True)
CLAIMS = [HistoryClaim("0" * 64, (), size, "0" * 64) for size in (1, 2, 3)]


def test_without_a_node_a_receipt_stays_valid(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    monkeypatch.setenv("QUORATE_HOME", str(tmp_path))
    report, fields = with_history(VALID, lambda: CLAIMS)
    assert (report, fields["history"]) == (VALID, "unpinned")


def test_a_sequencer_has_a_history_only_after_its_handover(monkeypatch: pytest.MonkeyPatch) -> None:
    answers = [NoNetwork("gone"), HistoryView("unpinned", NO_VALIDATORS), HistoryView("unpinned", "too few")]
    monkeypatch.setattr(foreground, "ask", Mock(side_effect=answers))
    claims = [SequencerClaim("0" * 64, (), 1, "0" * 64)]
    assert [with_history(VALID, lambda: claims)[1].get("history") for _ in answers] == [None, None, "unpinned"]


def test_one_forged_checkpoint_makes_it_invalid(monkeypatch: pytest.MonkeyPatch) -> None:
    answers = [HistoryView("pinned", ""), HistoryView("forged", "another log"), NoNetwork("gone")]
    monkeypatch.setattr(foreground, "ask", Mock(side_effect=answers))
    report, fields = with_history(VALID, lambda: CLAIMS)
    assert (report.outcome, report.accepted, fields["history"]) == ("invalid", False, "forged")


@pytest.mark.parametrize(
    "name",
    ["receipts/validators.json", "service_receipts/validators.json", "verified/note.json", "verified/case_paid.zip"],
)
def test_the_command_refuses_each_kind_of_file_with_a_forged_history(
    name: str, capfd: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    """The last two files are of a sequencer, which may have handed over since."""
    monkeypatch.setattr(foreground, "ask", Mock(return_value=HistoryView("forged", "another log")))
    done = cli_for(capfd, monkeypatch, tmp_path)("verify", str(ROOT / "tests/releases/0.2.0" / name), "--json")
    told = json.loads(done.out)
    assert (done.code, told["outcome"], told["history"]) == (CODES["invalid"], "invalid", "forged")
