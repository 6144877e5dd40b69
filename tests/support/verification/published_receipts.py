"""Reads and writes the published receipts in tests/vectors/receipts.

Sealing and ML-DSA draw their own randomness, so no two runs give the same set. `python -m
tests.support.verification.published_receipts` therefore writes it only if it is stale, or with `--anew`.
"""

from __future__ import annotations

import json
import sys
from collections.abc import Iterable
from difflib import SequenceMatcher
from itertools import accumulate
from pathlib import Path
from typing import Any, NamedTuple

from tests.support.repository import ROOT
from tests.unit.receipt.test_forgeries import TABLE

from quorate.errors import OtherVersion
from quorate.model.outcome import Receipt
from quorate.receipt.verify import check_json, to_json

FOLDER = ROOT / "tests" / "vectors" / "receipts"
Case = dict[str, Any]


class Specimen(NamedTuple):
    """`expected` is an outcome, or the number of the step that must fail. Without a `base` it gets a file."""

    name: str
    receipt: Receipt | bytes
    expected: str | int | None = "valid"
    base: str = ""
    pinned: bool = True


def cases() -> list[Case]:
    return json.loads((FOLDER / "cases.json").read_text())


def file_of(case: Case, folder: Path = FOLDER) -> bytes:
    data = (folder / f"{case['base']}.json").read_bytes()
    for at, remove, insert in reversed(case["edits"]):
        data = data[:at] + insert.encode() + data[at + remove :]
    return data


def finding(data: bytes, network: str | None) -> Case:
    try:
        report = check_json(data, network=network and bytes.fromhex(network))
    except OtherVersion:
        return {"outcome": "other_version", "step": -1, "line": ""}
    return {"outcome": report.outcome, "step": report.step, "line": report.line if report.step < 0 else ""}


def unpublished() -> set[str]:
    wanted = {"bottleneck", "function", "split_enclave", "owners_drop_out", *(cheat.__name__ for _, cheat in TABLE)}
    wanted |= {"channel", "later_keys", "proof_spot", "proof_own", "upgraded", "first_keys", "native"}
    wanted |= {"handed_over", "across_the_handover", "named_vote", "packed_shares", "check"}
    return wanted - {case["name"] for case in cases()}


def edits(before: bytes, after: bytes) -> list[tuple[int, int, str]]:
    old, new = before.splitlines(keepends=True), after.splitlines(keepends=True)
    starts = [0, *accumulate(map(len, old))]
    return [
        (starts[first], starts[end] - starts[first], b"".join(new[new_first:new_end]).decode())
        for kind, first, end, new_first, new_end in SequenceMatcher(None, old, new).get_opcodes()
        if kind != "equal"
    ]


def write(specimens: Iterable[Specimen], folder: Path) -> None:
    files, rows = {}, []
    for name, receipt, expected, base, pinned in specimens:
        data = receipt if isinstance(receipt, bytes) else to_json(receipt)
        original = files[base] if base else files.setdefault(name, data)
        network = json.loads(original)["network"] if pinned else None
        found = finding(data, network)
        assert expected in (None, found["outcome"], found["step"]), (name, found)
        rows.append({"name": name, "base": base or name, "network": network, **found, "edits": edits(original, data)})
    write_files(files, rows, folder)


def write_files(files: dict[str, bytes], rows: list[Case], folder: Path) -> None:
    listed = ("[\n" + ",\n".join(map(json.dumps, rows)) + "\n]\n").encode()
    for path in folder.glob("*.json"):
        path.unlink()
    for name, data in (files | {"cases": listed}).items():
        (folder / f"{name}.json").write_bytes(data)


def is_stale() -> bool:
    try:
        return bool(unpublished()) or any(case | finding(file_of(case), case["network"]) != case for case in cases())
    except OSError:
        return True


if __name__ == "__main__" and ("--anew" in sys.argv or is_stale()):
    from tests.support.verification.check_specimens import of_checks
    from tests.support.verification.protocol_specimens import of_protocols
    from tests.support.verification.receipt_specimens import specimens

    write([*specimens(), *of_protocols(), *of_checks()], FOLDER)
