"""Receipts of release 0.1.0 get the verdict that this release gave them, and forgeries fail at the same step."""

from __future__ import annotations

import json
import lzma
import subprocess
import sys
from pathlib import Path

import msgspec
import pytest

from quorate.receipt.verify import check_json

pytestmark = pytest.mark.slow

FIRST = Path(__file__).with_name("0.1.0")
SAID = json.loads((FIRST / "said.json").read_text())
NETWORK = bytes.fromhex(SAID["network"])
WORDS = ("line", "steps", "pinned_by")
"""Why a forgery fails is said in today's words."""


def facts(report: dict[str, object], like: dict[str, object]) -> dict[str, object]:
    plain = json.loads(json.dumps(report))
    return {name: plain[name] for name in like if name not in WORDS}


@pytest.mark.parametrize("name", SAID["reports"])
def test_a_receipt_gets_the_report_of_its_release(name: str) -> None:
    then = SAID["reports"][name]
    now = check_json((FIRST / "receipts" / f"{name}.json").read_bytes(), network=NETWORK)
    assert facts(now.to_dict(), then) == facts(then, then)
    assert (now.line, msgspec.to_builtins(list(now.steps))) == (then["line"], then["steps"])


def test_all_that_its_own_tests_have_judged_is_judged_alike() -> None:
    """Among them are forgeries with good signatures, for each of the fifteen steps."""
    failed_at = set()
    for case in map(json.loads, lzma.decompress((FIRST / "judged.jsonl.xz").read_bytes()).splitlines()):
        then = case["report"]
        now = check_json(case["file"].encode(), network=case["network"] and bytes.fromhex(case["network"]))
        assert facts(now.to_dict(), then) == facts(then, then), then["line"]
        failed_at.add(now.step)
    assert failed_at == set(range(-1, 15))


@pytest.mark.parametrize(
    ("before", "after", "step"),
    [(b'"nonce": "', b'"nonce": "AAAA', 0), (b"between nodes", b"among nodes", 13), (b'"seed"', b'"sead"', 0)],
)
def test_a_changed_file_is_invalid(before: bytes, after: bytes, step: int) -> None:
    report = check_json((FIRST / "receipts" / "sealed.json").read_bytes().replace(before, after), network=NETWORK)
    assert (report.outcome, report.step) == ("invalid", step)


@pytest.mark.parametrize(
    ("options", "code", "start"),
    [
        (["--network-id", SAID["network"]], 0, "valid: success: 3 equal"),
        ([], 11, "consistent, unauthenticated"),
        (["--network-id", "0" * 64], 12, "INVALID: step 1, network"),
    ],
)
def test_the_command_verifies_it(tmp_path: Path, options: list[str], code: int, start: str) -> None:
    words = ["verify", str(FIRST / "receipts" / "sealed.json"), "--home", str(tmp_path), *options]
    ran = subprocess.run([sys.executable, "-m", "quorate", *words], capture_output=True, text=True, timeout=60)
    assert (ran.returncode, ran.stdout[: len(start)]) == (code, start), ran.stderr


def test_the_reader_is_loaded_only_for_such_a_receipt() -> None:
    loads = "import sys, quorate.cli.verify.command, quorate.client.client, quorate.node.wiring"
    loads += ", quorate.receipt.verify as v"
    program = f"{loads}; v.check_json(b'{{}}', network=None); sys.exit('quorate.legacy' in sys.modules)"
    assert subprocess.run([sys.executable, "-c", program], timeout=60).returncode == 0
