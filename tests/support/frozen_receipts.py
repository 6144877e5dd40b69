"""Judges again all that release 0.2.0 has judged."""

from __future__ import annotations

import io
import json
import os
from contextlib import chdir, redirect_stdout
from pathlib import Path
from typing import Any
from unittest.mock import patch

from tests.support.published_receipts import file_of
from tests.support.repository import ROOT

from quorate.cli.main import main
from quorate.receipt.service import check_service_receipt
from quorate.receipt.verify import check_json

RELEASE = ROOT / "tests" / "releases" / "0.2.0"
NEWER = "another_format"
"""It has the format number 2. Release 0.2.0 called that invalid, and it is OtherVersion."""
SAVED_AGAIN = ("a_letter_is_escaped", "a_letter_as_an_escape")
"""Their values are those of a valid receipt. Release 0.2.0 called them invalid."""


def cases_in(folder: str) -> list[dict[str, Any]]:
    return json.loads((RELEASE / folder / "cases.json").read_text())


def verified(home: Path, *words: str) -> tuple[int, dict[str, Any]]:
    """The exit code and the answer of `quorate verify --json`."""
    printed = io.TextIOWrapper(io.BytesIO(), write_through=True)
    with chdir(RELEASE / "verified"), patch.dict(os.environ, QUORATE_HOME=str(home)), redirect_stdout(printed):
        code = main(["verify", *words, "--json"])
    printed.seek(0)
    return code, json.load(printed)


def changed_verdicts(home: Path) -> list[str]:
    changed = []
    for folder in ("receipts", "service_receipts"):
        for case in (one for one in cases_in(folder) if one["name"] != NEWER):
            data, network = file_of(case, RELEASE / folder), case["network"] and bytes.fromhex(case["network"])
            report = check_json(data, network=network) if folder == "receipts" else check_service_receipt(data, network)
            step = report.steps[-1].number if report.outcome == "invalid" else -1
            due = ("valid", -1) if case["name"] in SAVED_AGAIN else (case["outcome"], case["step"])
            if (report.outcome, step) != due:
                changed.append(f"{case['name']}: {report.line}")
    for case in cases_in("verified"):
        code, answer = verified(home, case["file"], *case["options"])
        if (code, answer.get("outcome")) != (case["exit_code"], case["outcome"]):
            changed.append(f"{case['file']}: {answer.get('line', answer)}")
    return changed
