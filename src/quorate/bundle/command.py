"""The command `quorate-verify`, which checks a bundle or the receipt of a job as `quorate verify` does.

`scripts/reader_wheel.py` builds a separate distribution from this module and its imports. That distribution has no node
and needs no Linux, so this command reads no QUORATE_HOME, and refuses files that need the full Quorate.
"""

from __future__ import annotations

import argparse
import io
import json
import os
import shutil
import sys
import textwrap
from collections.abc import Sequence
from contextlib import nullcontext
from pathlib import Path
from typing import Any, NamedTuple

from quorate import __version__
from quorate.api import error_codes
from quorate.bundle.archives import FoundBundle, find_bundle, may_hold_receipts
from quorate.bundle.listing import is_bundle
from quorate.bundle.page import write_page
from quorate.bundle.plain_receipts import check_plain_receipt, read_receipt
from quorate.bundle.report import list_advice, list_fields
from quorate.bundle.verify import ReaderTrust, verify_found
from quorate.errors import ContradictoryOptions, OtherVersion, QuorateError, UnreadableFile
from quorate.files.file_formatting import printable
from quorate.files.proof_files import PROOF_SUFFIX, is_proof, read_some
from quorate.files.zip_archives import ZIP_MAGIC
from quorate.model.outcome import Receipt
from quorate.model.payments.note import NOTE_FORMAT
from quorate.model.services.service_receipt import SERVICE_FORMAT
from quorate.model.units import Digest, digest_named
from quorate.receipt.api_forms import is_cbor
from quorate.receipt.history import list_receipt_history_claims, names_validators
from quorate.receipt.json_files import is_chain_receipt, read_format_name
from quorate.receipt.report import SENTENCE_COLUMNS_MAX, format_notes, format_report
from quorate.receipt.verify import ReceiptCheck, from_json

NAME = "quorate-verify"
EXIT_CODES = {
    "valid": error_codes.OK,
    "valid_simulated": error_codes.VALID_SIMULATED,
    "unauthenticated": error_codes.UNAUTHENTICATED,
    "invalid": error_codes.INVALID,
}
_INTERRUPTED = 130
_PLAIN_COLUMNS = 200  # the line width if the output is not a terminal
_OTHER_RECEIPTS = {SERVICE_FORMAT: "the receipt of a service", NOTE_FORMAT: "the receipt of a note"}
_HISTORY_NOTE = "former validators could have forged this file; verify it on a machine that runs a node of this network"
_EPILOGUE = f"""exit codes:
  {error_codes.OK:>2}  valid
  {error_codes.VALID_SIMULATED}  valid, with simulated parts
  {error_codes.UNAUTHENTICATED}  consistent, but you have named no signer or network that confirms it
  {error_codes.INVALID}  invalid
  {error_codes.exit_code(OtherVersion(""))}  not checked: the file needs a newer release, or Quorate itself"""


class Answer(NamedTuple):
    """The command's result. It prints `fields` with --json, and otherwise `lines` on stdout and `notes` on stderr."""

    exit_code: int
    fields: dict[str, Any]
    lines: Sequence[str]
    notes: Sequence[str] = ()


def main(arguments: Sequence[str] | None = None) -> int:
    """Run the command, and return its exit code."""
    parser = _build_parser()
    options = parser.parse_args(arguments)
    if options.file is None and (options.page is None or _asks_for_bundle(options) or options.network_id is not None):
        parser.error("name the bundle or the receipt to check")
    try:
        answer = _run_command(options)
    except QuorateError as error:
        answer = _describe_error(error)
    except KeyboardInterrupt:
        return _INTERRUPTED
    _print_answer(answer, as_json=options.json)
    return answer.exit_code


def _build_parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(
        prog=NAME,
        description="Check a Quorate bundle or the receipt of a job offline. Nothing in the file is run.",
        epilog=_EPILOGUE,
        formatter_class=argparse.RawDescriptionHelpFormatter,
        allow_abbrev=False,
    )
    add = parser.add_argument
    add("file", nargs="?", type=Path, metavar="FILE", help="a bundle (a zip or a directory), or a receipt")
    add("--signer", action="append", default=[], metavar="KEY", help="a did:key or file of SSH keys; repeatable")
    add("--id", help="the id that the bundle must have")
    add("--has", action="append", default=[], type=Path, metavar="FILE", help="a file that must be one of its results")
    add("--network-id", metavar="ID", help="the id of the network that you trust, 64 hexadecimal characters")
    add("--json", action="store_true", help="print the report as JSON")
    add("--page", type=Path, metavar="FILE", help="write the page that checks bundles in a browser to this new file")
    add("--version", action="version", version=__version__)
    return parser


def _asks_for_bundle(options: argparse.Namespace) -> bool:
    """Return whether an option was given that applies only to a bundle."""
    return bool(options.signer or options.has) or options.id is not None


def _run_command(options: argparse.Namespace) -> Answer:
    """Run `quorate-verify`: write the verification page, or check a file. Return its output and exit code."""
    if options.page is not None:
        if options.file is not None:
            raise ContradictoryOptions(
                "--page takes no bundle, because the page is the same for all bundles", field="page", fix="omit FILE"
            )
        return Answer(error_codes.OK, {"page": str(options.page)}, [write_page(options.page)])
    network = digest_named(options.network_id.strip().lower(), "network-id") if options.network_id else None
    try:
        is_searched = _asks_for_bundle(options) or not may_hold_receipts(options.file)
        with find_bundle(options.file) if is_searched else nullcontext(FoundBundle(options.file)) as found:
            if _asks_for_bundle(options) or is_bundle(found.path):
                return _check_bundle(found, options, network)
        return _check_receipt(options.file, network)
    except ModuleNotFoundError as missing:
        # The distribution leaves out each module that needs a node, a process or a further dependency.
        name = missing.name or "a module"
        raise _build_unsupported_error(
            "a STARK proof, which needs wasmtime" if ".stark." in name else f"a file that needs {name}"
        ) from None
    except OSError as error:
        raise UnreadableFile(
            f"cannot read {error.filename}: {error.strerror}", fix="name a file that you can read"
        ) from None


def _check_bundle(found: FoundBundle, options: argparse.Namespace, network: Digest | None) -> Answer:
    """Verify a bundle, and return the command's result. `network` is the id of the trusted network, if any."""
    reviewed: list[Receipt] = []

    def review(receipt: Receipt, report: ReceiptCheck) -> ReceiptCheck:
        """Remember a bundle's receipt unless it is invalid, and return its report unchanged."""
        if report.outcome != "invalid":
            reviewed.append(receipt)
        return report

    report = verify_found(
        found, ReaderTrust(options.signer, network, network is not None, review, options.id, options.has)
    )
    fields = {**report.to_dict(), "pinned_by": "--network-id" if network else ""}
    lines = [report.line]
    columns = max(40, min(_count_columns(), SENTENCE_COLUMNS_MAX))
    for name, text in list_fields(report, is_terminal=sys.stdout.isatty()):
        lines += textwrap.wrap(text, columns, initial_indent=f"{name:<9}", subsequent_indent=" " * 9)
    answer = _add_history(Answer(EXIT_CODES[report.outcome], fields, lines), reviewed)
    return answer._replace(notes=[*answer.notes, *(f"note: {line}" for line in list_advice(report))])


def _check_receipt(path: Path, network: Digest | None) -> Answer:
    """Verify a job's receipt, and return the command's result. `network` is the id of the trusted network, if any."""
    data = _read_job_receipt(path)
    report = check_plain_receipt(path, data, network)
    pinned_by = "--network-id" if network else ""
    fields = {**report.to_dict(), "pinned_by": pinned_by}
    lines = [report.line, *format_report(report, pinned_by, _count_columns())]
    answer = Answer(EXIT_CODES[report.outcome], fields, lines, format_notes(report, pinned_by, NAME))
    return answer if report.outcome == "invalid" else _add_history(answer, [from_json(data)])


def _add_history(answer: Answer, receipts: Sequence[Receipt]) -> Answer:
    """Return the result, with a warning added if a receipt comes from a ledger with validators.

    Only a node of that network can check whether former validators forged the receipt. `unpinned` means unchecked.
    """
    if not any(names_validators(list_receipt_history_claims(receipt)) for receipt in receipts):
        return answer
    detail = f"{NAME} asks no node"
    fields = answer.fields | {"history": "unpinned", "history_detail": detail}
    lines = [*answer.lines, "", f"history    unpinned: {detail}"]
    return Answer(answer.exit_code, fields, lines, [*answer.notes, _HISTORY_NOTE])


def _read_job_receipt(path: Path) -> bytes:
    """Return the content of a job's receipt file.

    Raises OtherVersion for the other kinds of file that `quorate verify` accepts, so that none is reported as invalid.
    """
    if path.is_dir():
        raise _build_unsupported_error("a directory without recipe.json, such as a directory of receipts")
    if path.is_file() and read_some(path, len(ZIP_MAGIC)) == ZIP_MAGIC:
        raise _build_unsupported_error("a zip that is not a bundle, such as the export of a case")
    data = read_receipt(path)
    if is_proof(data) or path.suffix.lower() == PROOF_SUFFIX:
        raise _build_unsupported_error("a STARK proof, which needs wasmtime")
    if is_chain_receipt(data):
        raise _build_unsupported_error("the receipt of a chain")
    if other := _OTHER_RECEIPTS.get(read_format_name(data)):
        raise _build_unsupported_error(other)
    if not is_cbor(data) and not data.lstrip().startswith(b"{"):
        raise _build_unsupported_error(
            "a file that is neither a bundle nor a receipt, such as the report of an enclave"
        )
    return data


def _build_unsupported_error(what: str) -> OtherVersion:
    """Return the error for a kind of file, described by `what`, that only `quorate verify` can check."""
    return OtherVersion(f"nothing was judged, because {NAME} cannot check {what}", fix="use quorate verify")


def _describe_error(error: QuorateError) -> Answer:
    """Return the output and the exit code for an error, with the same JSON fields as `quorate` prints."""
    problem = error_codes.problem_of(error)
    exit_code = error_codes.exit_code(error)
    fields = {"title": problem.title, "exit_code": exit_code, "field": problem.field, "limit": problem.limit}
    fields |= {"fix": problem.fix, "detail": problem.detail}
    return Answer(exit_code, {"error": fields}, [], [f"{NAME}: error: {error}"])


def _count_columns() -> int:
    """Return the width of the terminal, or a fixed width if the output is redirected."""
    return shutil.get_terminal_size().columns if sys.stdout.isatty() else _PLAIN_COLUMNS


def _print_answer(answer: Answer, *, as_json: bool) -> None:
    if isinstance(sys.stdout, io.TextIOWrapper):
        # On Windows, redirected output has a legacy encoding, which cannot represent many file names.
        sys.stdout.reconfigure(encoding="utf-8", errors="backslashreplace")
    lines = [json.dumps(answer.fields, indent=2, ensure_ascii=False)] if as_json else map(printable, answer.lines)
    try:
        sys.stdout.writelines(f"{line}\n" for line in lines)
        sys.stdout.flush()
    except BrokenPipeError:
        # The pipe was closed, as by `| head`. The exit code must still report the result of the check.
        os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())
    for note in answer.notes if not as_json or "error" in answer.fields else ():
        print(printable(note), file=sys.stderr)
