"""`quorate request audit`, and `quorate verify` for a request, an answer or a *record* (an owner's decisions). Nothing
is run."""

from collections.abc import Callable, Collection, Sequence
from pathlib import Path
from typing import Annotated, Any, NamedTuple

from cyclopts import App, Parameter

from quorate.bundle.format import RELEASE_RECORD
from quorate.bundle.signatures import parse_signer
from quorate.cli.options.global_options import PLAIN, OutputOptions
from quorate.cli.options.help_pages import epilogue
from quorate.cli.terminal import render
from quorate.cli.verify.command import CODES, say_outcome
from quorate.cli.verify_request import VerifyRequest, refuse_options
from quorate.errors import BadBundle, BadText, PeerError, TooFewSignatures
from quorate.products.requests.cli.release import describe_entry
from quorate.products.requests.client.admission import read_descriptions
from quorate.products.requests.client.answer_files import (
    DECISION_FILE,
    OpenedAnswer,
    check_answer,
    name_member,
    open_answer,
)
from quorate.products.requests.client.output_checks import find_formulas
from quorate.products.requests.client.published import read_description
from quorate.products.requests.client.record import check_record
from quorate.products.requests.client.request_files import OpenedRequest, check_request, read_members
from quorate.products.requests.rules.documents import LOG_NAME, index_notes

audit_app = App(
    name="audit",
    help_epilogue=epilogue(
        "quorate request audit record.zip answer.zip --signer clinic/",
        done="valid",
        others=f"{CODES['unauthenticated']} consistent, but no --signer was passed\n{CODES['invalid']} invalid",
    ),
)


class _Finding(NamedTuple):
    """The summary of a consistent file. `owner` is the data's owner if it signed, and `signers` lists all signers."""

    sentence: str
    owner: str
    signers: Collection[str]
    lines: list[tuple[str, str]]
    facts: dict[str, Any]


def verify(asked: VerifyRequest) -> int:
    """Check a request, an answer or a record, print the outcome, and return the exit code."""
    others = [name.replace("_", "-") for name in ("network_id", "log_key", "archive_key") if getattr(asked, name)]
    others += [*asked.demands.given(), *(name for name, value in vars(asked.evidence).items() if value)]
    refuse_options(others, "this option does not apply to a request, an answer or their record")
    return _report(lambda: _examine_file(asked.file), asked.signers, asked.output)


@audit_app.default
def audit(
    record: Path,
    /,
    *answers: Path,
    signer: Annotated[tuple[str, ...], Parameter(show_default=False)] = (),
    output: OutputOptions = PLAIN,
) -> int:
    """Check an owner's exported record offline, alone or against answers.

    An owner can rewrite its own record. You can detect that only with an answer that an analyst received, because each
    answer fixes its own entry in the record and all earlier entries.

    Parameters
    ----------
    record
        The file that `quorate request list --out` has written.
    answers
        Answers and refusals that analysts got before that export.
    signer
        The owner: its published directory, or its did:key.
    """
    return _report(lambda: _examine_record(read_members(record), answers), signer, output)


def _report(examine: Callable[[], _Finding], signers: Sequence[str], output: OutputOptions) -> int:
    owners = [read_description(Path(name))[0].owner for name in signers if Path(name).is_dir()]
    keys = [parse_signer(name) for name in signers if not Path(name).is_dir()]
    try:
        found = examine()
        absent = [did for did in owners if did != found.owner] + [did for did in keys if did not in found.signers]
        if absent:
            role = " as the owner of the data" if absent[0] in owners else ""
            raise BadBundle(f"{absent[0]} has not signed this file{role}", field="signer")
        outcome = "valid" if signers else "unauthenticated"
        line = f"{'valid' if signers else 'UNAUTHENTICATED'}: {found.sentence}"
    except (PeerError, BadText, TooFewSignatures) as error:
        found, outcome, line = _Finding("", "", (), [], {}), "invalid", f"INVALID: {error}"
    if output.json:
        render.say_json({"outcome": outcome, "line": render.printable(line), **found.facts})
        return CODES[outcome]
    say_outcome(render.printable(line), outcome)
    for name, text in found.lines:
        render.say_field(name, render.printable(text), names=8)
    if outcome == "unauthenticated":
        render.note("note: anyone can sign; add --signer with the owner's published directory, or with a did:key")
    return CODES[outcome]


def _examine_file(path: Path) -> _Finding:
    files = read_members(path)
    if RELEASE_RECORD in files:
        return _examine_record(files, ())
    return _examine_answer(check_answer(files)) if DECISION_FILE in files else _examine_request(check_request(files))


def _examine_request(opened: OpenedRequest) -> _Finding:
    request = opened.request
    names = ", ".join(description.name for description in read_descriptions(opened).values())
    sentence = f"a request, not an answer: {'; '.join(opened.report.steps)} ran only on the mock data of {names}"
    lines = [("analyst", opened.analyst), ("purpose", request.purpose), ("asks for", ", ".join(request.asked))]
    facts = {"kind": "request", "request": opened.sha256, "analyst": opened.analyst, "purpose": request.purpose}
    return _Finding(
        sentence,
        "",
        [opened.analyst],
        lines,
        facts | {"asked": request.asked, "described": index_notes(request.described)},
    )


def _examine_answer(answer: OpenedAnswer) -> _Finding:
    decision = answer.decision
    if not answer.entry:
        raise BadBundle("this is an internal file of the checkers, not an answer, and nothing in it is released")
    description = decision.description
    is_release = bool(decision.files)
    run = f"{'; '.join(answer.request.report.steps)} on {description.name}"
    # This list depends only on the request and the release, so it does not reveal which files the run produced.
    withheld = [name for name in decision.request.asked if name not in answer.outputs]
    has_failed = LOG_NAME in answer.outputs  # only a failed run can release its log
    sentence = f"{run} (withheld) {'FAILED, and gave only its' if has_failed else 'gave'} {', '.join(answer.outputs)}"
    sentence += f"; not released: {', '.join(withheld)}" if withheld else ""
    if not is_release:
        what = f"refuses {', '.join(decision.refused)}" if decision.refused else "releases nothing"
        sentence = f"a refusal: the owner {what} of {run}"
    formulas = [name for name, content in answer.outputs.items() if find_formulas(name, content)]
    lines = [
        *(("WARNING", f"a spreadsheet may run a formula in {name}; import it as text") for name in formulas),
        ("reason", "" if decision.refused else decision.reason),
        *(("refused", f"{name}: {reason}") for name, reason in decision.refused.items()),
        ("files", f"{', '.join(map(name_member, answer.outputs))} in the zip; mock/ is invented" * is_release),
        ("request", f"{answer.request.sha256[:12]} of {decision.analyst}: {decision.request.purpose}"),
        ("owner", f"{description.owner}; {description.name}, version {description.version}"),
        ("checkers", ", ".join(decision.checkers) if decision.files else ""),
        ("rerun by", ", ".join(answer.confirmers) or "nobody; the result is the owner's claim" * is_release),
    ]
    facts = {"kind": decision.kind, "request": answer.request.sha256, "owner": description.owner, "entry": answer.entry}
    facts |= {"analyst": decision.analyst, "description": decision.document.description, "reason": decision.reason}
    lists = {"released": decision.files, "not_released": withheld, "formulas": formulas, "failed": has_failed}
    return _Finding(
        sentence,
        description.owner,
        [description.owner, *decision.checkers, *answer.confirmers],
        [(name, text) for name, text in lines if text],
        {**facts, **lists, "refused": decision.refused, "checkers": decision.checkers, "rerun_by": answer.confirmers},
    )


def _examine_record(files: dict[str, bytes], answers: Sequence[Path]) -> _Finding:
    record = check_record(files)
    decisions = {entry.text.digest: entry.decision.text.digest for entry in record.entries}
    for path in answers:
        answer = open_answer(path)
        if answer.decision.description.owner != record.owner or not answer.entry:
            raise BadBundle("the file is not an answer of the owner of this record", field=str(path))
        if decisions.get(answer.entry) != answer.decision.text.digest:
            message = "the record lacks the entry of this answer, so it was rewritten, or exported before the answer"
            raise BadBundle(message, field=str(path), fix="ask the owner for a new export")
    releases = sum(bool(entry.decision.files) for entry in record.entries)
    counts = f"{render.plural(releases, 'release')} and {render.plural(len(record.entries) - releases, 'refusal')}"
    compared = f"{render.plural(len(answers), 'answer')}, each with its entry"
    lines = [
        ("owner", f"{record.owner}; exported at {record.time}, by its own clock"),
        ("compared", compared if answers else "no answer; only quorate request audit RECORD ANSWER shows a rewrite"),
    ]
    entries = [describe_entry(entry) for entry in record.entries]
    facts = {"kind": "record", "owner": record.owner, "time": record.time, "answers": len(answers), "entries": entries}
    return _Finding(f"an unbroken record of {counts}; --json lists them", record.owner, [record.owner], lines, facts)
