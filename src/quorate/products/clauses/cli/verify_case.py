"""The `FileKind` with which `quorate verify` checks the export of a case."""

from __future__ import annotations

from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING

from quorate import errors
from quorate.cli.terminal import render
from quorate.cli.verify.command import CODES, pinned_network, say_outcome, say_trust
from quorate.cli.verify.history import say_history, with_history
from quorate.cli.verify_enclave import NO_EVIDENCE
from quorate.cli.verify_request import VerifyRequest, refuse_options
from quorate.files.proof_files import PROOF_SUFFIX, read_some

if TYPE_CHECKING:
    from quorate.products.clauses.audit.case_check import CaseCheck


def applies(asked: VerifyRequest) -> bool:
    return bool(asked.log_key or asked.archive_key) or (
        asked.file.suffix.lower() != PROOF_SUFFIX and _is_zip(asked.file)
    )


def _is_zip(path: Path) -> bool:
    """Return whether the file is a zip, by suffix or content. A pipe is not read, because it can be read only once."""
    return path.suffix.lower() == ".zip" or (path.is_file() and read_some(path, 4) == b"PK\x03\x04")


def _require_manifest(path: Path) -> None:
    """Reject a zip without a case manifest. Any zip that is not a bundle gets here, and most are not cases either."""
    from quorate.bundle.listing import list_files

    with suppress(errors.BadBundle, errors.UnreadableFile), list_files(path, allows_links=True) as stored:
        if not any(name.startswith("manifest.") for name in stored):
            text = f"nothing was judged, because {path} contains neither a bundle nor the manifest of a case"
            raise errors.BadExport(text, field="file", fix="if a bundle is in a zip within a zip, unpack the outer one")


def verify(asked: VerifyRequest) -> int:
    from quorate.products.clauses.client.exports import history_claims, read_export, verify_case

    refuse_options(asked.demands.given(), "this option applies only to a proof, and the file is a case")
    if asked.evidence != NO_EVIDENCE:
        raise errors.ContradictoryOptions(
            "the file is the export of a case, but options for a report were passed",
            field="file",
            fix="omit the report's options",
        )
    _require_manifest(asked.file)
    network, source = pinned_network(asked.network_id)
    keys = {"network_id": (network or b"").hex(), "log_key": asked.log_key, "archive_key": asked.archive_key}
    export = read_export(asked.file)
    report, history = with_history(verify_case(export, **keys), lambda: history_claims(export))
    if asked.output.json:
        render.say_json({**report.to_dict(), "pinned_by": source, **history})
    else:
        _print_case(report)
        say_history(history)
    return CODES[report.outcome]


def _print_case(report: CaseCheck) -> None:
    say_outcome(report.line, report.outcome)
    width = max(len(link.name) for link in report.links)
    for link in report.links if len(report.links) > 1 else ():
        render.say(f"{link.name:<{width}}  {link.standing:<20}  {link.sentence}")
    say_trust(report.trust)
    if report.outcome == "unauthenticated":
        render.note("to authenticate it: --network-id ID --log-key KEY, with both from someone you trust")
