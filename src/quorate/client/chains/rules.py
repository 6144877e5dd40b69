"""The rules that a chain follows both at providers and on this machine: which command continues it, whether a segment
counts, and how the segments add up to one result."""

from __future__ import annotations

import contextlib
import dataclasses
import os
import posixpath
import re
import secrets
from collections import defaultdict
from collections.abc import Mapping, Sequence
from typing import Any, NamedTuple

import msgspec

from quorate import errors
from quorate.client.batches.table_layout import LAYOUT_OPTIONS
from quorate.client.chains.store import Chain, SegmentOutput
from quorate.client.draft import Draft, as_named, restore_variables
from quorate.client.drafting.defaults import needs_fuel_first
from quorate.client.drafting.runtime_choice import packed_draft, unchosen_variants
from quorate.client.drafting.segment_drafts import draft_first_segment
from quorate.client.each.file_drafts import hash_file
from quorate.client.records.draft_origin import Origin
from quorate.client.records.run_record_check import RunRecord
from quorate.client.results.array_elements import Element
from quorate.client.results.large_files import hash_content, list_contents
from quorate.client.results.remarks import find_remarks, is_loss
from quorate.crypto.digests import KEY_BYTES, digest
from quorate.errors import Fix, Options
from quorate.execute.containers.layers import WORK
from quorate.execute.containers.task import split_off_image
from quorate.execute.kinds import kind_of
from quorate.execute.trees.result_trees import EntriesLeft, describe_result_tree
from quorate.files.file_formatting import some
from quorate.files.job_paths import name_of
from quorate.model.demands import LOST_FILES, SCRIPT_WORDS
from quorate.model.runs.output import INCOMPLETE_REMARK, Output
from quorate.model.runs.segments import can_be_state, list_folders_above
from quorate.model.runs.trap import NO_MATCH, RunStatus
from quorate.model.runs.vote_patterns import VotePatterns
from quorate.model.runs.workspace import PACKAGES, InputTree, RunInput
from quorate.model.serialization.codec import decode, encode
from quorate.model.units import Digest
from quorate.verify.methods import method_of

FIELD = "checkpoint-exit-code"
SEGMENTS_ADD_UP = "the price is for one segment; each is a job of its own, and a wrong one makes all later ones wrong"
COUNT_STEPS = (
    "checkpoints by wall time cannot be voted on, because each provider stops at another step; stop after a counted "
    "number of steps, as docs/guides/jobs/long-runs.md shows"
)
FUEL_FIRST = (
    "WebAssembly returns its files when its fuel runs out, but not at its time limit; so without --fuel, a segment is "
    "stopped when its own clock shows a fifth of the time limit"
)
LESS_FUEL = "to get the files of a WebAssembly segment, pass a --fuel that runs out before its time does"
KEEP_STATE = (
    "keep the state in the working directory, with links only within it; a container keeps tmp/ or resume/ with "
    "--keep-dir tmp or --keep-dir resume. If the next segment does not need that, add "
)
KEPT_PACKAGES = "a chain keeps the runtime and packages that it began with; --force begins again"
CHANGEABLE_OPTIONS = frozenset(
    {
        *("hours", "run_seconds", "memory_mib", "fuel", "output_kib", "storage_mib", "bandwidth_kib", "budget"),
        *("match_seconds", "transfer_seconds", "wait_seconds", "verify_seconds", "name"),
        # These only decide which files, image or command are sent, and the digest covers those.
        *("send_needed", "container", "share_private_image", "entrypoint"),
        *LAYOUT_OPTIONS,
        "skip_missing",  # it may be added, but `require_same_skipping` refuses a command that drops it
    }
)
"""A command that differs only in these options continues the same chain."""


class JoinedRun(NamedTuple):
    """The segments of a chain as one run, which has the files of the latest. They have deleted the inputs `removed`."""

    element: Element
    log: bytes
    removed: tuple[str, ...]

    def list_notes(self) -> list[str]:
        notes = []
        if self.removed:
            notes.append(f"the program removed {some(self.removed)}, in its jobs only; your own files are not deleted")
        if self.element.ok and self.element.unmatched:
            patterns = some(self.element.unmatched)
            notes.append(f"the result has no file for --vote-on {patterns}: the program removed it, or made it a link")
        return notes


def identify_chain(draft: Draft, words: Sequence[str], typed: Mapping[str, Any]) -> Digest:
    """Return a digest of what a chain computes: its program, inputs and `typed` options, but not its limits.

    It omits a script's packages (see `digest_packages`), or a new release of one would discard the work of a week.
    """
    is_script = bool(draft.origin and draft.origin.script)
    options = {name: value for name, value in typed.items() if name not in CHANGEABLE_OPTIONS}
    # A message may advise one of these words in the middle of a chain, which must then continue.
    if allowed := [word for word in options.pop("allow", ()) if word not in SCRIPT_WORDS]:
        options["allow"] = allowed
    request = draft.request
    added = (request.modules, request.programs, request.r_packages) if request else ()
    command = msgspec.json.encode(([os.fsencode(word) for word in words], options, added), enc_hook=str, order="sorted")
    given = decode(start_chain(draft, typed["checkpoint_exit_code"]).input, RunInput)
    own = given.workspace.files
    if is_script:  # the code that starts a script has the dates of its files, and changes with each release
        own = tuple(file for file in own if file.path != given.workspace.name and not file.path.startswith(PACKAGES))
    workspace = restore_variables(given.workspace, draft.origin)
    workspace = msgspec.structs.replace(workspace, name="", files=own, segment=None, seed=b"")
    large, _ = split_off_image(draft.local_files)
    return digest(
        "draft",
        command,
        b"" if is_script else b"".join(as_named(draft).modules),
        encode(msgspec.structs.replace(given, workspace=workspace)),
        *(file.path.encode() + hash_file(file.source) for file in large),
    )


def digest_packages(draft: Draft) -> str:
    """Return a digest of a script's runtime, its packages and the user's libraries, or "" for any other program.

    It does not depend on the providers, so pass the draft before it is fitted.
    """
    if not (draft.origin and draft.origin.script):
        return ""
    if (lanes := unchosen_variants(draft)) and not lanes.packing.choices:
        for lane in (lanes.native, lanes.webassembly):
            with contextlib.suppress(errors.UserError):  # fitting reports it if neither runtime can run the script
                draft = packed_draft(draft, lane.pack())
                break
    workspace = decode(draft.input, RunInput).workspace
    files = [file for file in workspace.files if file.path.startswith(PACKAGES) and file.path != workspace.name]
    return digest("draft", *draft.modules, msgspec.msgpack.encode(files)).hex()


def list_date_notes(draft: Draft, following: Draft) -> dict[str, str]:
    """Return notes, by their cause, if the dates of the state after the segment `draft` could mislead a program that
    looks for its newest checkpoint. No runtime records whether it does, so only alike files in the state can tell."""
    before, after = (decode(one.input, RunInput).workspace.segment for one in (draft, following))
    assert before is not None
    assert after is not None
    known = set(zip(before.carried, before.digests, strict=True))
    changed = [pair[0] for pair in zip(after.carried, after.digests, strict=True) if pair not in known]
    notes = {}
    if names := _find_alike(changed):
        notes["order"] = (
            f"one segment wrote {some(names)}, so the next sees them dated in the order of their names; this matters "
            "only if the program picks the newest by date"
        )
    is_webassembly = kind_of(draft.program).is_judged
    if not is_webassembly and (names := _find_alike(after.carried)):
        notes["ctime"] = (
            f"{some(names)} pass to the next segment without their ctime; to pick the newest, use getmtime or ls -t, "
            "not getctime or ls -c"
        )
    return notes


def list_loss_notes(record: RunRecord, log: bytes) -> dict[str, str]:
    """Return notes, by their cause, on what a segment has not returned."""
    notes: dict[str, str] = {remark.kind: str(remark) for remark in find_remarks(log)}
    if line := record.describe_temporary_files():
        notes["temporary"] = line
    return notes


def require_state(chain: Chain, record: RunRecord, log: bytes, *, has_next: bool) -> None:
    """Raise an error if a segment has lacked a file, or if the next would, because the program would then begin again
    or go on with a part of its state. `read_record` gives the `record`."""
    if lack := record.find_logged_lack(log, is_stored=False):
        raise lack
    if record.accepts_lost_state():
        return
    if names := record.list_sought(chain.list_written_paths(is_voted=False), log):
        message = f"the program looked for {some(names)}, which an earlier segment wrote but no --vote-on matches"
        fix = Fix("name it with --vote-on too; if the program does not need it, add ", Options(allow=[LOST_FILES]))
        raise errors.JobFailed(message, field=FIELD, fix=fix)
    lost = [remark.text for remark in find_remarks(log) if is_loss(remark)]
    if has_next and (causes := [*lost, *filter(None, [record.describe_temporary_files()])]):
        message = f"not all that the program left passes to the next segment ({'; '.join(causes)})"
        raise errors.JobFailed(message, field=FIELD, fix=Fix(KEEP_STATE, Options(allow=[LOST_FILES])))


def accept_removed_state(chain: Chain, element: Element, log: bytes) -> Element:
    """Return the segment as a success if its only fault is that it has deleted voted files of earlier segments.

    Providers see one segment only, so they vote for `no_match` if a program cleans up its restart file at its end.
    Another voted file must remain, or nothing of the result would be checked.
    """
    if element.status != NO_MATCH or element.exit_code:
        return element
    if element.unchecked and element.unchecked.is_missing:  # the log is needed below
        return element
    patterns = VotePatterns(element.unmatched)
    # A pattern is also unmatched if it names a link, which is a lost result. Unless the pattern matches a returned file
    # too, only the log tells so.
    if INCOMPLETE_REMARK in log or any(patterns.list_matching(name_of(path)) for path in element.files):
        return element
    earlier = {pattern for path in chain.list_written_paths() for pattern in patterns.list_matching(name_of(path))}
    if never_matched := tuple(pattern for pattern in element.unmatched if pattern not in earlier):
        return dataclasses.replace(element, unmatched=never_matched)
    return dataclasses.replace(element, status=RunStatus.SUCCESS) if element.files else element


def _find_alike(paths: Sequence[str]) -> list[str]:
    """Return the names of some files that could be versions of one checkpoint, or none. Apart from numbers, such files
    have the same directory and the same extension. Without an extension, or with that of plain text, they begin with
    the same word."""
    groups = defaultdict(list)
    for path in paths:
        folder, name = posixpath.split(re.sub("[0-9]+", "0", path))
        extension = posixpath.splitext(name)[1]
        word = re.split(r"[\W_]", name.lstrip("."))[0] if extension in ("", ".txt", ".csv", ".tsv", ".log") else ""
        groups[folder, extension, word].append(name_of(path))
    return next((names for names in groups.values() if len(names) > 1), [])


def skips_missing(draft: Draft) -> bool:
    return bool(draft.origin and draft.origin.skips_missing)


def require_same_skipping(stored: Draft, asked: Draft) -> None:
    """Raise ContradictoryOptions if a chain has had --skip-missing, and the command that continues it does not."""
    if skips_missing(stored) and not skips_missing(asked):
        message = "an earlier command has run this chain with --skip-missing, so its segments may have lacked files"
        fix = "pass --skip-missing to accept them, or --force to begin again"
        raise errors.ContradictoryOptions(message, field="skip-missing", fix=fix)


def start_chain(draft: Draft, exit_code: int) -> Draft:
    """Return the draft as segment 1 of a chain with a new key. Raises a UserError if it cannot be one."""
    if method_of(draft.proof).is_checked_by_owner:
        message = f"--{FIELD} cannot be used with spot checks, because one wrong segment spoils all later ones"
        fix = "omit --proof spot and --one-in, so that providers vote on each segment, or pass --proof trust"
        raise errors.ContradictoryOptions(message, field=FIELD, fix=fix)
    return draft_first_segment(draft, exit_code, secrets.token_bytes(KEY_BYTES), keeps_symlinks=True)


def read_record(chain: Chain, origin: Origin | None, element: Element, exit_code: int) -> tuple[RunRecord, Element]:
    """Return the record with which to check that a segment had all its files, and the run as that check must see it.

    Asking for another segment is no failure. A file that the chain itself has written is not missing if the user has
    got a copy since the chain began, as by saving its state. The inputs that it has removed count as sent anyway.
    """
    if (element.status, element.exit_code) == (RunStatus.NONZERO_EXIT, exit_code):
        element = dataclasses.replace(element, status=RunStatus.SUCCESS)
    if origin is not None:
        unsent = (one for one in RunRecord(origin, [element]).unsent() if one.path)
        if later := {one.path for one in unsent if _is_newer(one.source, origin)}:
            written = {*chain.list_written_paths(), *element.files}
            own = written.union(*map(list_folders_above, written))
            origin = msgspec.structs.replace(origin, sent=(*origin.sent, *(later & own)))
    return RunRecord(origin, [element]), element


def _is_newer(source: str, origin: Origin) -> bool:
    try:
        return os.lstat(os.path.join(os.fsdecode(origin.folder), source)).st_mtime_ns > origin.read_ns
    except OSError:
        return False


def digest_state(element: Element, output: Output) -> bytes:
    """Return a digest of the files and links that pass to the next segment, or b"" if there are none."""
    contents = sorted(list_contents(element.files).items())
    parts = [hash_content(content) + path.encode() for path, content in contents if can_be_state(path)]
    parts += [msgspec.msgpack.encode(link) for link in output.symlinks]
    return digest("draft", *parts) if parts else b""


def require_progress(chain: Chain, state: bytes, output: Output) -> None:
    """Raise JobFailed if a segment that asks for another has changed nothing, so that the chain would never end."""
    latest = chain.find_latest()
    if state != (latest.state if latest else b"") or any(map(can_be_state, output.removed)):
        return
    message = f"the program exited with {output.exit_code} without changing a file, so it would repeat itself forever"
    fix = "have it save its progress in its working directory, and load that when it starts"
    if output.vote_on:
        message += f"; only the voted files ({some(output.vote_on)}) pass to the next segment"
        fix = "name its checkpoint files with --vote-on too"
    raise errors.JobFailed(message, field=FIELD, fix=fix)


def build_segment_output(element: Element, log: bytes, output: Output) -> SegmentOutput:
    stdout = element.unchecked.output if element.unchecked else element.written
    return SegmentOutput(stdout, log, element.record, tuple(filter(can_be_state, output.removed)), output.symlinks)


def join_segments(element: Element, outputs: Sequence[SegmentOutput], origin: Origin | None) -> JoinedRun:
    """Return the latest segment's `element` with all that the segments with these `outputs` have printed."""
    stdout = b"".join(printed.stdout for printed in outputs)
    log = b"".join(printed.log for printed in outputs)
    targets = {link.path: link.target for last in outputs[-1:] for link in last.symlinks}
    folder = origin.job.folder if origin and origin.script else f"/{WORK}"
    tree = describe_result_tree(InputTree((), (), ()), (), EntriesLeft({}, targets, (), ()), folder=folder)
    records = dict.fromkeys(printed.record for printed in outputs)
    element = dataclasses.replace(element, record=b"".join((tree.encode_entry(), *records)))
    if element.unchecked:
        element = dataclasses.replace(element, unchecked=dataclasses.replace(element.unchecked, output=stdout, log=log))
    else:
        element = dataclasses.replace(element, written=stdout)
    removed = {path for printed in outputs for path in printed.removed}.difference(element.files)
    return JoinedRun(element, log, tuple(sorted(removed)))


def advise_on_timeout(error: errors.QuorateError, draft: Draft) -> None:
    """Add to `error` how to get the files of the segment `draft`, if it has lost them at its time limit."""
    if isinstance(error, errors.RunTimeout) and needs_fuel_first(draft):
        error.extend_fix(LESS_FUEL)


def name_segment(error: errors.QuorateError, number: int) -> errors.QuorateError:
    """Say in `error` which segment it is about, and return it."""
    error.message = f"in segment {number}, {error.message}"
    return error
