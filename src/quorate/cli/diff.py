"""`quorate diff`: shows what has changed between two bundles."""

import re
from pathlib import Path
from typing import Annotated

from cyclopts import App, Parameter

from quorate import errors
from quorate.api.error_codes import exit_code
from quorate.cli.options.global_options import PLAIN, OutputOptions
from quorate.cli.options.help_pages import epilogue
from quorate.cli.terminal import render
from quorate.files.file_formatting import some
from quorate.publishing.bundle_diff import BundleDiff, Change, Part, diff_bundles
from quorate.publishing.differences import describe_numbers

CHANGES_SHOWN = 4
VALUE_CHARACTERS_SHOWN = 32
DIFFERS = exit_code(errors.RerunDiffers(""))  # the exit code if the two are not the same

app = App(
    name="diff",
    help_epilogue=epilogue(
        "quorate diff submitted.zip revised.zip\nquorate diff download.zip study.zip --json",
        errors.BadBundle,
        errors.OtherVersion,
        errors.UnreadableFile,
        done="nothing has changed",
        others=f"{DIFFERS} something has changed, or a withheld file may have",
    ),
)


@app.default
def diff(
    old: Annotated[Path, Parameter(help="The earlier bundle: a zip, a directory, or a download that contains one.")],
    new: Annotated[Path, Parameter(help="The later bundle.")],
    /,
    *,
    output: OutputOptions = PLAIN,
) -> int:
    """Show what has changed between two bundles.

    It compares code, data, packages, settings, citation and results, and says how far numbers differ. Nothing is run.
    `quorate verify` checks who has signed a bundle.
    """
    found = diff_bundles(old, new)
    if output.json:
        render.say_json(found)
    else:
        for label, text in _list_lines(found):
            render.say(f"{label:<{render.NOTE_NAMES}} {render.printable(text)}")
    return 0 if found.same else DIFFERS


def _list_lines(found: BundleDiff) -> list[tuple[str, str]]:
    old, new = (
        f"{one.bundle[:12]}..." + (one.inner and f" ({one.inner} in the archive)") for one in (found.old, found.new)
    )
    # The `makers` are the signers who made or exported a bundle, and did not only rerun it.
    keys = (
        ""
        if found.old.makers == found.new.makers or {*found.old.makers} & {*found.new.makers}
        else "; their makers' keys differ"
    )
    lines = [("bundles", f"{old} -> {new}{keys}")]
    for name, part in found.parts.items():
        if name == "results" and part.changes:
            lines += _describe_results(part)
        elif part.changes:
            changes = [_describe_change(one, is_file=name in ("code", "data")) for one in part.changes]
            lines.append((name, some(changes, CHANGES_SHOWN)))
        elif part.same_count:
            lines.append((name, "same"))
    if absent := sorted({*found.old.absent, *found.new.absent}):
        lines.append(("absent", f"compared only by the digests that the bundles list: {some(absent)}"))
    if any(part.changes[CHANGES_SHOWN:] for part in found.parts.values()):
        lines.append(("note", "--json lists all changes"))
    return lines


def _describe_results(part: Part) -> list[tuple[str, str]]:
    """Return a line of counts, and a line for each of the first results. Changed tables and text are listed first."""

    def rank(change: Change) -> tuple[bool, bool, float]:
        numbers = change.difference.numbers if change.difference else None
        is_drawing = change.name.endswith((".svg", ".eps", ".pdf"))
        return change.state != "changed", is_drawing, -numbers.relative_max if numbers else 0

    states = [change.state for change in part.changes]
    counts = [f"{states.count(state):,} {state}" for state in sorted(set(states))]
    lines = [("results", ", ".join([*counts, f"{part.same_count:,} same"]))]
    for change in sorted(part.changes, key=rank)[:CHANGES_SHOWN]:
        if change.difference and change.difference.numbers:
            lines.append(("", f"{change.name}: {describe_numbers(change.difference.numbers)}"))
        else:
            lines.append(("", _describe_change(change, is_file=True)))
    return lines


def _describe_change(change: Change, *, is_file: bool) -> str:
    old, new = (re.sub(r"\b([0-9a-f]{8})[0-9a-f]{56}\b", r"\1", text) for text in (change.old, change.new))
    values = old if old == new else f"{old or 'none'} -> {new or 'none'}"
    if change.state == "unknown":
        return f"{change.name} NOT COMPARED ({values})"
    if change.state != "changed" or max(len(old), len(new)) > VALUE_CHARACTERS_SHOWN:
        return f"{change.name} {change.state}"
    if change.difference and change.difference.line:
        return f"{change.name} changed (first in line {change.difference.line:,})"
    return f"{change.name} changed ({values})" if is_file else f"{change.name} {values}"
