"""Prints a summary of a new bundle, so that its author can see what it discloses to readers. The *opening* is a private
file of salts for the withheld files. A directory that begins with "/_" is a placeholder, not a real name."""

from __future__ import annotations

import shlex
from pathlib import Path
from typing import Any

from quorate.bundle.format import WITHHELD_STDOUT
from quorate.bundle.large_folder import locate_large_folder
from quorate.bundle.verify import BundleCheck
from quorate.cli.terminal import render
from quorate.publishing.making import MadeBundle
from quorate.publishing.reruns.rerunning import DISCLOSED_KEY


def announce_bundle(made: MadeBundle, *, is_json: bool) -> dict[str, Any]:
    """Print the bundle's contents unless `is_json`, and return a summary for the JSON output."""
    path = made.path
    report = made.report
    if made.opening and not is_json:
        render.note_field("opening", f"keep {made.opening.name} private; a rerun needs it with the withheld files")
    if not is_json:
        shown = [file for file in report.data if not file.is_withheld]
        carried = [package.name for package in report.packages if package.source == "bundle"]
        source_count = sum(bool(build.carried) for build in report.builds)
        has_stdout = all(file.path != WITHHELD_STDOUT for file in report.outputs)
        contents = [
            render.plural(len(report.code), "code file"),
            render.plural(len(shown), "data file"),
            render.plural(sum(not file.is_withheld for file in report.outputs) + has_stdout, "output"),
            *(["the standard input"] if report.stdin_bytes else []),
            *([render.plural(len(report.variables), "variable")] if report.variables else []),
            *([f"your wheels of {', '.join(carried)}"] if carried else []),
            *([f"the sources of {render.plural(source_count, 'package')}"] if source_count else []),
            *(["the receipt"] if report.receipts else []),
            *([] if report.folder.startswith("/_") else [f"the directory name {report.folder}"]),
        ]
        size = render.file_size(path.stat().st_size)
        render.note_field("bundle", f"{path} ({size}) shows its readers {', '.join(contents)}")
        if report.large_files:
            _announce_large_files(path, report)
        render.note_field("signed", f"as {made.signer}; give readers this name for quorate verify --signer")
        command = f"quorate verify {shlex.quote(path.name)} --id {report.bundle}"
        render.note_field("cite", f"Code, data and results are in {path.name}; check this version with `{command}`.")
    facts: dict[str, Any] = {"path": str(path), "id": report.bundle, "signer": made.signer}
    if made.public:
        facts |= {"public": made.public, "private": made.private, "changed": made.changed, "derived": made.derived}
    if made.differences:
        facts["differences"] = made.differences
    if report.plain_run:
        facts |= {"plain_run": report.plain_run, "plain_differences": made.plain_differences}
    beside = {"large_folder": made.large_folder, "opening": made.opening}
    return facts | {name: str(place) for name, place in beside.items() if place}


def _announce_large_files(path: Path, report: BundleCheck) -> None:
    count = render.plural(len(report.large_files), "large file")
    size = render.file_size(sum(file.size_bytes for file in report.large_files))
    render.note_field(
        "large", f"{locate_large_folder(path)} has {count} ({size}); publish this directory beside the zip"
    )
    if report.receipts and any(file.beside for file in (*report.code, *report.data)):
        render.note_field("note", DISCLOSED_KEY)
