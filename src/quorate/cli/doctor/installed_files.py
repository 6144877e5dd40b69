"""`quorate doctor --files`: compares the installed files with a signed file list."""

from __future__ import annotations

import sys
from collections import Counter
from dataclasses import dataclass
from pathlib import Path

from cyclopts import Parameter

from quorate import errors
from quorate.api import error_codes
from quorate.cli.options.global_options import OutputOptions
from quorate.cli.terminal import render
from quorate.client.checks.installation_check import FileDifference, differences
from quorate.model.users.grant import account_of, did_of
from quorate.texts.release_manifest import listed_files
from quorate.texts.signed import SignedText, signers_of

SHOWN_MAX = 8
CODES = {"valid": error_codes.OK, "unauthenticated": error_codes.UNAUTHENTICATED, "invalid": error_codes.INVALID}
CAN_LIE = "this installation has checked itself, and a modified one could lie; check it from another one with --of"


@Parameter(name="*")
@dataclass(frozen=True)
class FilesOptions:
    files: bool = False
    """Only compare the installed files, including those of dependencies, with the signed file list of their release."""
    signer: str = ""
    """With --files: who must have signed the file list, as did:quorate:ID."""
    list: Path | None = None
    """With --files: the file list (default: quorate-files.json in the environment)."""
    of: Path | None = None
    """With --files: the directory of the virtual environment to check (default: the current one)."""


NO_FILES = FilesOptions()


def check_files(options: FilesOptions, output: OutputOptions) -> int:
    from quorate.node.build_manifest import LIST_NAME, file_list_at

    if not options.files:
        given = next(name for name, value in vars(options).items() if value)
        raise errors.ContradictoryOptions(
            f"--{given} applies only to the check of installed files", field=given, fix="add --files"
        )
    environment = options.of or Path(sys.prefix)
    text = file_list_at(options.list or environment / LIST_NAME)
    signers = _verify_signers(text, options.signer)
    listed = listed_files(text.payload)
    render.note(f"comparing {render.plural(len(listed), 'file')} in {environment}, and their compiled forms")
    found = differences(environment, listed)
    outcome = "invalid" if found else "valid" if options.signer else "unauthenticated"
    is_own = environment.resolve() == Path(sys.prefix).resolve()
    if output.json:
        facts = {"outcome": outcome, "build": text.digest, "signers": signers, "files": len(listed)}
        render.say_json({**facts, "checked_itself": is_own, "differences": [change._asdict() for change in found]})
        return CODES[outcome]
    _print_differences(found, outcome, len(listed))
    render.say(f"build      {text.digest}")
    render.say(f"signed by  {options.signer or ', '.join(signers) or 'nobody'}")
    if not options.signer:
        render.note("anyone can sign a file list; pass --signer with the signer that you trust")
    if is_own and not found:
        render.note(CAN_LIE)
    return CODES[outcome]


def _verify_signers(text: SignedText, demanded: str) -> tuple[str, ...]:
    """Verify the signatures of the file list, and return its signers.

    Raise BadText for an invalid signature and TooFewSignatures if `demanded` has not signed, so that no file is
    compared with a forged list.
    """
    fix = "get the file list again from the publisher of the release"
    try:
        signers = signers_of(text)
        if demanded and did_of(account_of(demanded)) not in signers:
            raise errors.TooFewSignatures(
                f"{demanded} has not signed the file list of this Quorate installation", field="list", fix=fix
            )
    except errors.BadSignature:
        raise errors.BadText(
            "a signature on the file list is invalid, so the installed files of Quorate cannot be verified",
            field="list",
            fix=fix,
        ) from None
    except errors.InvalidField as error:
        error.field = "signer"
        error.fix = "ask the publisher of the release for the signer's id"
        raise
    return signers


def _print_differences(found: list[FileDifference], outcome: str, count: int) -> None:
    if not found:
        head = outcome if outcome == "valid" else f"consistent, {outcome}"
        render.say(f"{head}: all {count:,} files are as listed, and none is added")
        return
    counts = Counter(change.kind for change in found)
    render.say("INVALID: " + ", ".join(f"{number:,} {kind}" for kind, number in counts.items()))
    for change in found[:SHOWN_MAX]:
        path = change.path if change.path.isprintable() else ascii(change.path)
        render.say(f"{change.kind:<10} {path}" + (f" ({change.why})" if change.why else ""))
    if len(found) > SHOWN_MAX:
        render.say(f"and {len(found) - SHOWN_MAX:,} more; --json lists all")
