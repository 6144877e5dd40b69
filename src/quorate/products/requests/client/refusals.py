"""Finds the outputs that checkers have refused, and keeps later decisions consistent with earlier ones."""

from __future__ import annotations

import shlex
from collections.abc import Collection, Iterable, Mapping, Sequence

from quorate.bundle.format import sha256_of
from quorate.errors import PolicyRefused
from quorate.files.file_formatting import printable, some
from quorate.products.requests.client.answer_files import OpenedAnswer
from quorate.products.requests.client.held_runs import HeldRun, list_held
from quorate.products.requests.client.record import Entry, list_decisions


def list_released(record: Sequence[Entry], request_sha256: str) -> set[str]:
    """Return the outputs that the analyst has received. Those released `into` a sum over several owners do not
    count."""
    about = (entry.decision for entry in record if entry.decision.document.request == request_sha256)
    return {file.name for decision in about if not decision.into for file in decision.files}


def find_refusals(record: Sequence[Entry], request_sha256: str, digests: Mapping[str, str]) -> dict[str, str]:
    """Return a message for each of these outputs that is refused. `digests` has their SHA-256 by name.

    A refusal covers the name in every run of the request. It also covers the same bytes under another name or in
    another request, because an analyst may resubmit unchanged code. It ends once the file is released.
    """
    active: dict[tuple[str, str], str] = {}
    for entry in record:
        request = entry.decision.document.request
        for name, reason in entry.decision.refused.items():
            active[request, name] = f'was refused on {entry.time[:10]}: "{reason}"'
        for name in list_released([entry], request):
            active.pop((request, name), None)
    if not active:
        return {}
    copies = {
        output.sha256: f"has the same bytes as {output.name} of the run {held.id}, which {message}"
        for held in list_held()
        for output in held.facts.outputs
        if output.size_bytes and (message := active.get((held.facts.request_sha256, output.name)))
    }
    released = list_released(record, request_sha256)
    found = {name: active.get((request_sha256, name)) or copies.get(digest) for name, digest in digests.items()}
    return {name: f"{name} {text}" for name, text in found.items() if text and name not in released}


def find_held_refusals(record: Sequence[Entry], held: HeldRun) -> dict[str, str]:
    """Return a sentence for each refused output of a *held* run, whose outputs are kept for the checkers' review."""
    digests = {name: output.sha256 for name, output in held.outputs.items()}
    return find_refusals(record, held.facts.request_sha256, digests)


def find_draft_refusals(record: Sequence[Entry], draft: OpenedAnswer) -> dict[str, str]:
    """Return a sentence for each refused output that a draft answer would release."""
    digests = {name: sha256_of(content) for name, content in draft.outputs.items()}
    return find_refusals(record, draft.request.sha256, digests)


def require_consistent(record: Sequence[Entry], draft: OpenedAnswer, despite_refusal: Collection[str]) -> None:
    """Raise PolicyRefused if a new decision refuses what was released, or releases what was refused."""
    decision = draft.decision
    if unknown := sorted(set(despite_refusal) - {file.name for file in decision.files}):
        message = printable(f"--despite-refusal names {some(unknown)}, which is not among the files to release")
        raise PolicyRefused(message, field="file", fix="correct the name, or omit the option")
    released = list_released(record, draft.request.sha256)
    if gone := sorted(released & decision.refused.keys()):
        message = f"you have already released {some(gone)}, and a refusal would not take that back"
        raise PolicyRefused(message, field="file", fix="refuse only the other outputs")
    about = (entry.decision for entry in record if entry.decision.document.request == draft.request.sha256)
    if not (decision.files or decision.refused) and any(earlier.files for earlier in about):
        message = "files of this request are already released, and a refusal would not take them back"
        others = format_options("--file", (name for name in decision.request.asked if name not in released))
        fix = f"to refuse the other outputs, add {others}" if others else "quorate request list shows them"
        raise PolicyRefused(message, field="id", fix=fix)
    refused = find_draft_refusals(record, draft)
    if names := [name for name in refused if name not in despite_refusal]:
        fix = f"release only other files, or overrule the refusal with {format_options('--despite-refusal', names)}"
        raise PolicyRefused(printable(f"nothing was released, because {refused[names[0]]}"), field="file", fix=fix)


def require_absent_refused(held: HeldRun, names: Collection[str]) -> None:
    """Raise PolicyRefused if refusing only `names` would reveal which outputs the real run produced.

    A script can write or omit each file depending on the data, so the set of existing names could encode a row.
    """
    if not held.outputs.keys() & names:
        return
    known = {*held.outputs, *names}
    for entry in list_decisions(held.facts.request_sha256):
        known.update(entry.decision.refused, (file.name for file in entry.decision.files))
    if absent := [name for name in held.request.request.asked if name not in known]:
        message = "refusing only files that exist would tell the analyst which ones the real data has produced"
        raise PolicyRefused(message, field="file", fix=f"also refuse {some(absent, 20)}, with the same reason")


def format_options(option: str, names: Iterable[str]) -> str:
    """Repeat the option for each name. The names come from an analyst, so they are quoted for a shell."""
    return printable(" ".join(f"{option}={shlex.quote(name)}" for name in names))
