"""Formats the report that `quorate verify` and `quorate-verify` print below the outcome of a job's receipt."""

from __future__ import annotations

import textwrap
from collections.abc import Iterator

from quorate.receipt.verify import ReceiptCheck

SENTENCE_COLUMNS_MAX = 100
_NAME_COLUMNS = 11  # the width of the labels, in characters
_TEXT_COLUMNS_MIN = 20
_STEP_TITLES = ("step", "name", "", "what was found")


def format_report(report: ReceiptCheck, pinned_by: str, columns: int) -> list[str]:
    """Return the report on a job's receipt, wrapped to `columns`: facts, verification steps, and what is trusted.

    `pinned_by` says where the trusted network id came from, and is empty if there is none.
    """
    if not report.steps:
        return []
    sentence_columns = min(columns, SENTENCE_COLUMNS_MAX)
    lines = [line for sentence in report.session for line in _wrap("- ", sentence, sentence_columns)]
    if report.network:
        lines += (f"{name:<{_NAME_COLUMNS}}{text}" for name, text in _list_facts(report, pinned_by))
        for name, text in _list_contents(report):
            lines += _wrap(f"{name:<{_NAME_COLUMNS}}", text, sentence_columns)
    lines += ("", "Steps", *_format_steps(report, columns))
    if report.trust:
        lines += ("", "What you still trust")
        sentences = (sentence for sentence in report.trust if sentence not in report.session)
        lines += (line for sentence in sentences for line in _wrap("- ", sentence, sentence_columns))
    # Parts of these lines are untrusted text from the network, so replace characters that could control the terminal.
    return ["".join(letter if letter.isprintable() else "?" for letter in line) for line in lines]


def format_notes(report: ReceiptCheck, pinned_by: str, command: str) -> list[str]:
    """Return the hints that go to standard error after a receipt was verified, such as how to authenticate it.

    `pinned_by` says where the trusted network id came from, and is empty if there is none. `command` is the command
    that the user has typed.
    """
    notes = [f"note: {line}" for line in report.notes]
    if report.steps and report.outcome == "unauthenticated" and not pinned_by:
        notes.append(f"to authenticate it: {command} --network-id ID, with the id from someone you trust")
    return notes


def _list_facts(report: ReceiptCheck, pinned_by: str) -> Iterator[tuple[str, str]]:
    """Yield the label and the text of each line of a receipt's report about the network, the job and the ledger.

    `pinned_by` says where the trusted network id came from, and is empty if there is none.
    """
    yield "network", report.network + (f" (pinned by {pinned_by})" if pinned_by else " (not pinned)")
    yield "job", report.job
    yield "given", ", ".join(report.given) or "only its input"
    yield "agreement", report.agreement
    seen = "opened its channel" if report.channel else "settled" if report.settled else "not settled yet"
    yield "ledger", f"{seen} at height {report.height}"
    for build in report.builds if any(report.builds) else ():
        yield "build", f"{build} (as reported by the members)" if build else "some members name none"


def _list_contents(report: ReceiptCheck) -> Iterator[tuple[str, str]]:
    """Yield the label and the text of each line about the runtime, the packages and the files."""
    yield "runtime", report.runtime
    if report.packages is None:
        yield "packages", f"not shown: {report.packages_detail}"
    else:
        named = ", ".join(f"{package.name}=={package.version}" for package in report.packages)
        yield "packages", f"{named or 'none'} ({report.packages_detail})"
    # Each part has a line of its own, so that the command in the second part can be copied.
    for number, part in enumerate(report.files_detail.split("; ")):
        yield "" if number else "files", part


def _format_steps(report: ReceiptCheck, columns: int) -> Iterator[str]:
    """Yield the lines of the table of a receipt's verification steps, wrapped to `columns` characters.

    A proof that could not be checked, so that the report has no `seal`, is marked `open`.
    """
    rows = [(str(step.number), step.name, "holds" if step.holds else "fails", step.sentence) for step in report.steps]
    if report.proof and not report.seal:
        number, name, _, sentence = rows[-1]
        rows[-1] = (number, name, "open", sentence)
    name_columns = max(len(row[1]) for row in (_STEP_TITLES, *rows))
    for number, name, state, sentence in (_STEP_TITLES, *rows):
        yield from _wrap(f"{number:>4}  {name:<{name_columns}}  {state:<5}  ", sentence, columns)


def _wrap(start: str, text: str, columns: int) -> list[str]:
    """Wrap `text` to `columns` characters, with `start` before the first line and an equal indent before the others."""
    width = max(columns, len(start) + _TEXT_COLUMNS_MIN)
    margin = " " * len(start)
    lines = textwrap.wrap(text, width, initial_indent=start, subsequent_indent=margin, break_on_hyphens=False)
    return lines or [start.rstrip()]
