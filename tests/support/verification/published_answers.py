"""Reads and writes the published receipts of services in tests/vectors/service_receipts.

ML-DSA draws its own randomness, so no two runs give the same set.
`python -m tests.support.verification.published_answers` therefore writes it only if it is stale, or with `--anew`.
"""

from __future__ import annotations

import json
import sys
from collections.abc import Iterable

from tests.support.repository import ROOT
from tests.support.verification.answer_specimens import AnswerSpecimen, specimens
from tests.support.verification.published_receipts import Case, edits, file_of, write_files

from quorate.crypto.digests import value_digest
from quorate.errors import OtherVersion
from quorate.receipt.service import check_service_receipt, decode_service_receipt, encode_service_receipt

FOLDER = ROOT / "tests" / "vectors" / "service_receipts"
OF_NODES = "of_nodes"
ANSWER = ("service", "name", "number", "time_ms", "program", "request", "request_body", "status", "reply_body")


def cases() -> list[Case]:
    return json.loads((FOLDER / "cases.json").read_text())


def finding(data: bytes, network: str | None, reason: str) -> Case:
    """It has the whole sentence of the failing step as its `reason`, if that lacks the given one."""
    report = check_service_receipt(data, bytes.fromhex(network) if network else None)
    if report.outcome != "invalid":
        answer = {name: getattr(report, name) for name in ANSWER} | {"operators": list(report.operators)}
        return {"outcome": report.outcome, "step": -1, "reason": "", "line": report.line, "answer": answer}
    last = report.steps[-1]
    said, line = reason if reason in last.sentence else last.sentence, f"INVALID: step {last.number}, {last.name}: "
    return {"outcome": "invalid", "step": last.number, "reason": said, "line": line, "answer": None}


def found_anew(case: Case) -> Case:
    return case | finding(file_of(case, FOLDER), case["network"], case["reason"])


def unpublished() -> set[tuple[str, str]]:
    wanted = {(OF_NODES, ""), *((specimen.name, specimen.reason) for specimen in specimens())}
    return wanted ^ {(case["name"], case["reason"]) for case in cases()}


def of_nodes() -> AnswerSpecimen:
    """What the real nodes and the real client make of a message."""
    from tests.products.services.world.test_service_owners import book, owned
    from tests.world.simulation.world import World

    found = []

    async def story(world: World) -> None:
        found.append(await (await book(world, b"a")).receipt("book", 1))

    owned(story)
    return AnswerSpecimen(OF_NODES, found[0])


def write(given: Iterable[AnswerSpecimen]) -> None:
    files, rows = {}, []
    for name, receipt, expected, reason, base, pinned in given:
        data = receipt if isinstance(receipt, bytes) else encode_service_receipt(receipt)
        original = files[base] if base else files.setdefault(name, data)
        # A forger may make another genesis. Unless the case is about that, the reader has been led to believe in it.
        shown = original if expected in ("form", "network") else data
        network = value_digest(decode_service_receipt(shown).genesis).hex() if pinned else None
        found = finding(data, network, reason)
        is_expected = found["outcome"] == expected or found["line"].endswith(f", {expected}: ")
        assert (is_expected, found["reason"]) == (True, reason), (name, found)
        rows.append({"name": name, "base": base or name, "network": network, **found, "edits": edits(original, data)})
    write_files(files, rows, FOLDER)


def is_stale() -> bool:
    try:
        return bool(unpublished()) or any(found_anew(case) != case for case in cases())
    except (OSError, OtherVersion):
        return True


if __name__ == "__main__" and ("--anew" in sys.argv or is_stale()):
    write([of_nodes(), *specimens()])
