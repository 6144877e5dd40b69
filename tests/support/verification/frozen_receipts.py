"""Judges again all that a release has judged."""

from __future__ import annotations

import io
import json
import os
from contextlib import chdir, redirect_stdout
from pathlib import Path
from typing import Any
from unittest.mock import patch

from tests.support.repository import ROOT
from tests.support.verification.published_receipts import file_of

from quorate.cli.main import main
from quorate.errors import OtherVersion
from quorate.receipt.service import check_service_receipt
from quorate.receipt.verify import check_json

RELEASE = ROOT / "tests" / "releases" / "0.2.0"
"""The first release whose receipts have today's format."""
NEWER = "another_format"
"""It has the format number 2. Release 0.2.0 called that invalid, and it is OtherVersion."""
SAVED_AGAIN = ("a_letter_is_escaped", "a_letter_as_an_escape")
"""Their values are those of a valid receipt. Release 0.2.0 called them invalid."""


def cases_in(folder: str, release: Path) -> list[dict[str, Any]]:
    return json.loads((release / folder / "cases.json").read_text())


def verified(home: Path, *words: str, release: Path = RELEASE) -> tuple[int, dict[str, Any]]:
    """The exit code and the answer of `quorate verify --json`."""
    printed = io.TextIOWrapper(io.BytesIO(), write_through=True)
    with chdir(release / "verified"), patch.dict(os.environ, QUORATE_HOME=str(home)), redirect_stdout(printed):
        code = main(["verify", *words, "--json"])
    printed.seek(0)
    return code, json.load(printed)


def verdict_of(folder: str, data: bytes, network: bytes | None) -> tuple[str, int]:
    """Returns the outcome, and the step that has failed or -1."""
    try:
        report = check_json(data, network=network) if folder == "receipts" else check_service_receipt(data, network)
    except OtherVersion:
        return "other_version", -1
    return report.outcome, report.steps[-1].number if report.outcome == "invalid" else -1


def verdict_due(case: dict[str, Any]) -> tuple[str, int]:
    if case["name"] == NEWER:
        return "other_version", -1
    return ("valid", -1) if case["name"] in SAVED_AGAIN else (case["outcome"], case["step"])


def changed_verdicts(home: Path, release: Path = RELEASE) -> list[str]:
    """Leaves out the cases that stand for a newer release, because today's release may be that one."""
    changed = []
    for folder in ("receipts", "service_receipts"):
        for case in cases_in(folder, release):
            if (due := verdict_due(case))[0] == "other_version":
                continue
            network = case["network"] and bytes.fromhex(case["network"])
            if (found := verdict_of(folder, file_of(case, release / folder), network)) != due:
                changed.append(f"{case['name']}: {found} instead of {due}")
    for case in cases_in("verified", release):
        code, answer = verified(home, case["file"], *case["options"], release=release)
        if (code, answer.get("outcome")) != (case["exit_code"], case["outcome"]):
            changed.append(f"{case['file']}: {answer.get('line', answer)}")
    return changed
