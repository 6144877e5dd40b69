"""Verifies a bundle for `quorate verify`, and prints the report. `pinned_by` says where the trusted network id came
from. A receipt's ledger history is "unpinned" if the local node cannot confirm it; one such result is kept."""

from __future__ import annotations

import sys
from typing import TYPE_CHECKING

from quorate.bundle.archives import FoundBundle
from quorate.bundle.report import list_advice, list_fields
from quorate.bundle.verify import BundleCheck, ReaderTrust, verify_found
from quorate.cli.jobs.refutation import find_refutation, say_refutation
from quorate.cli.terminal import render
from quorate.cli.verify.history import say_history, with_history
from quorate.cli.verify_request import VerifyRequest, refuse_options
from quorate.model.outcome import Receipt
from quorate.receipt.history import list_receipt_history_claims
from quorate.receipt.verify import ReceiptCheck

if TYPE_CHECKING:
    from collections.abc import Callable

    from quorate.model.units import Digest


def check_and_print(
    asked: VerifyRequest,
    found: FoundBundle,
    network: Digest | None,
    pinned_by: str,
    say_outcome: Callable[[str, str], None],
) -> BundleCheck:
    others = [name.replace("_", "-") for name in ("log_key", "archive_key") if getattr(asked, name)]
    others += [*asked.demands.given(), *(name for name, value in vars(asked.evidence).items() if value)]
    refuse_options(others, "this option does not apply to a bundle")
    history: dict[str, str] = {}

    def review(receipt: Receipt, report: ReceiptCheck) -> ReceiptCheck:
        report, fields = with_history(report, lambda: list_receipt_history_claims(receipt))
        history.update({} if history.get("history") == "unpinned" else fields)
        history.update(find_refutation(report))
        return report

    report = verify_found(
        found, ReaderTrust(asked.signers, network, bool(asked.network_id), review, asked.id, asked.has)
    )
    if asked.output.json:
        render.say_json({**report.to_dict(), "pinned_by": pinned_by, **history})
        return report
    say_outcome(report.line, report.outcome)
    for name, text in list_fields(report, is_terminal=sys.stdout.isatty()):
        render.say_field(name, text, names=8)
    say_history(history)
    say_refutation(history)
    for line in list_advice(report):
        render.note(f"note: {line}")
    return report
