"""Checks the receipt of a chain for `quorate verify`, and prints its summary."""

from __future__ import annotations

import io
import sys

from quorate.cli.jobs.refutation import find_first_refutation, say_refutation
from quorate.cli.terminal import render
from quorate.cli.verify.history import say_history, with_history
from quorate.cli.verify_request import VerifyRequest, refuse_options
from quorate.model.history.history_pin import HistoryClaim
from quorate.model.outcome import Receipt
from quorate.model.units import Digest
from quorate.receipt.chain import ChainCheck, check_chain, check_chain_file
from quorate.receipt.history import list_receipt_history_claims
from quorate.verify.methods import OWN, method_of

PROGRESS_SEGMENTS = 100


def check_chain_receipt(asked: VerifyRequest, network: Digest | None) -> tuple[ChainCheck, dict[str, str]]:
    """Return the report, and the fields with what the local node knows about forged history and refuted segments."""
    given = [*asked.demands.given(), *(name for name, value in vars(asked.evidence).items() if value)]
    refuse_options(given, "this option does not apply to the receipt of a chain")
    claims: list[HistoryClaim] = []
    count = 0

    def on_segment(receipt: Receipt) -> None:
        nonlocal count
        count += 1
        if receipt.verdict.rule != method_of(OWN).rule:  # such a job has no ledger
            claims.extend(list_receipt_history_claims(receipt))
        if count % PROGRESS_SEGMENTS == 0 and render.wants_motion(sys.stderr):
            render.note(f"checked {count} segments", end="\r")

    if asked.file.is_file():
        report = check_chain_file(asked.file, network, on_segment)
    else:  # a pipe, which has been read already
        report = check_chain(io.BytesIO(asked.data), network, on_segment)
    report, history = with_history(report, lambda: claims)
    return report, history | find_first_refutation(() if report.outcome == "invalid" else report.jobs)


def print_chain_facts(report: ChainCheck, source: str, fields: dict[str, str]) -> None:
    """Print what follows the outcome, in a number of lines that does not depend on the number of segments."""
    if report.outcome != "invalid":
        pinned = f"pinned by {source}" if source else "not pinned; pass --network-id ID, from someone you trust"
        render.say(f"network    {report.network} ({pinned})")
        render.say(f"jobs       {report.jobs[0][:12]} to {report.jobs[-1][:12]}, of requester {report.requester[:16]}")
        render.say(render.printable(f"runtime    {report.runtime}"))
        render.say(
            f"trust      the receipt shows no file; --json lists the {len(report.trust)} things that you still trust"
        )
    say_history(fields, lead="")
    say_refutation(fields)
    if report.notes:
        more = f"; --json lists {len(report.notes) - 1} more" if report.notes[1:] else ""
        render.note(render.printable(f"note: {report.notes[0]}{more}"))
