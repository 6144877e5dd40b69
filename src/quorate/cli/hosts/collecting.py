"""Downloads the results of a detached run (--on or --slurm) to the user's machine, and signs its bundle there.

The *ticket* is the local record of the run. A result's path begins with `PROJECT` (the project's copy), `OUT` (a
rerun's --out) or `MADE` (files to sign or merge here, such as `OWN_FILES`, which says which files are results).
"""

from __future__ import annotations

import contextlib
import filecmp
import os
import shutil
import tempfile
from collections.abc import Mapping
from functools import partial
from itertools import count
from pathlib import Path
from typing import Any

from quorate import errors
from quorate.cli.hosts import messages
from quorate.cli.hosts.connection import Connection
from quorate.cli.hosts.messages import MADE, OUT, PROJECT, FileEntry
from quorate.cli.hosts.tickets import Ticket
from quorate.cli.terminal import confirmation, render
from quorate.cli.terminal.publishing_notes import print_progress
from quorate.client.results.array_elements import Element
from quorate.client.results.result_files import MayReplace, OwnRules, describe_unreplaced, require_folders, save_files
from quorate.client.results.run_entries import list_entries
from quorate.client.results.tree_entries import Link
from quorate.client.results.tree_writing import set_executable
from quorate.files.file_formatting import some
from quorate.files.private import make_private_folder
from quorate.files.replacement import open_replacement
from quorate.files.undo import keep_file, plan_backups
from quorate.files.user_cache import cache_folder
from quorate.model.runs.workspace import path_problem
from quorate.publishing.private_data.decisions import Consent, read_decisions
from quorate.publishing.project_record import ProjectRecord
from quorate.publishing.projects.project_lock import find_private_results, open_project_record
from quorate.publishing.saved_permissions import require_link_permission

_USE_OUT = "save the results elsewhere with quorate result {} --out DIR"


def collect(connection: Connection, ticket: Ticket, code: int, out: Path | None, *, is_json: bool) -> dict[str, Any]:
    """Save the results in `out`, or by default at their original paths. Return extra fields for --json."""
    if not (out or os.path.isdir(ticket.directory)):
        message = f"the run was started in {ticket.directory}, which is gone"
        raise errors.InvalidField(message, field="out", fix=f"move it back, or {_USE_OUT.format(ticket.id)}")
    out = out and out.absolute()
    results = connection.list_results()
    _warn_of_edits(ticket, results)
    targets = {path: _find_target(path, ticket, out) for path in results if not _is_made(path)}
    present = messages.describe_files({path: one for path, one in targets.items() if one.is_file()}, ticket.sent)
    needed = messages.list_changed(results, present)
    is_new = PROJECT in ticket.places and not (out or ticket.is_collected)  # only then is the project record updated
    opening = open_project_record(print_progress(is_json=is_json)) if is_new else contextlib.nullcontext()
    make_private_folder(parent := cache_folder() / "fetched")
    with (
        tempfile.TemporaryDirectory(dir=parent) as name,
        contextlib.chdir(ticket.directory if os.path.isdir(ticket.directory) else "."),
        opening as opened,
    ):
        record = opened or ProjectRecord()
        record.withheld = ticket.withheld
        connection.fetch(needed, folder := Path(name))
        if messages.OWN_FILES in needed:  # first, or an interruption could leave results that look like inputs
            record.import_own_files((folder / messages.OWN_FILES).read_bytes())
        fetched = {path: one for path, one in targets.items() if path in needed}
        # The user may still refuse the bundle and repeat the command, which must not change an input a second time.
        waiting = {path: one for path, one in fetched.items() if ticket.owes_bundle and _is_users_file(one, record)}
        save = partial(_save, folder=folder, results=results, ticket=ticket, record=record)
        unsaved = save({path: one for path, one in fetched.items() if path not in waiting}, ticket.is_collected)
        for path in targets.keys() - needed.keys():
            set_executable(targets[path], results[path].is_executable)
        if messages.TREE in needed:
            unsaved = _save_tree((folder / messages.TREE).read_bytes(), ticket, out) or unsaved
        ticket.is_collected = True  # set now, so that a new run can start if the user declines to publish
        ticket.save()
        if ticket.report:
            _save_report(folder / messages.REPORT, ticket, out, is_json=is_json)
        facts = _adopt_evidence(folder, ticket, code, is_json=is_json)
        unsaved = save(waiting, is_repeated=False) or unsaved
    if unsaved and not code:
        raise unsaved
    return facts


def _adopt_evidence(folder: Path, ticket: Ticket, code: int, *, is_json: bool) -> dict[str, Any]:
    """Sign the fetched bundle, or add the fetched signature of a rerun. Return extra fields for --json."""
    if ticket.owes_bundle and not code:
        return {"bundle": _publish(folder / messages.BUNDLE, ticket, is_json=is_json)}
    if not (ticket.bundle and ticket.bundle_id and (folder / messages.SIGNATURE).exists()):
        return {}
    from quorate.publishing.adoption import adopt_signature  # slow import

    adopt_signature(Path(ticket.bundle), ticket.bundle_id, (folder / messages.SIGNATURE).read_bytes())
    if not is_json:
        render.note_field("signed", f"{os.path.relpath(ticket.bundle)} has your signature of this result")
    return {"added": "signature"}


def _save_report(fetched: Path, ticket: Ticket, out: Path | None, *, is_json: bool) -> None:
    from quorate.publishing.reruns.rerun_report import save_report  # slow import

    if not fetched.exists():
        render.note_field("note", f"--report has written nothing, because the rerun on {ticket.title} has no verdict")
        return
    place = Path(ticket.report)
    if out:
        out.mkdir(parents=True, exist_ok=True)
        place = out / place.name
    with errors.ReplaceFix(errors.InvalidField, fix=_USE_OUT.format(ticket.id)):
        save_report(place, ticket.bundle_id, fetched.read_bytes())
    if not is_json:
        render.note_field("report", os.path.relpath(place))


def _warn_of_edits(ticket: Ticket, results: Mapping[str, FileEntry]) -> None:
    names = (path for path in ticket.sent if path.startswith(f"{PROJECT}/") and "/.git/" not in path)
    places = {path: Path(ticket.places[PROJECT], path.partition("/")[2]) for path in names if path not in results}
    now = messages.describe_files({path: one for path, one in places.items() if one.is_file()}, ticket.sent)
    if edited := [os.path.relpath(places[path]) for path in messages.list_changed(now, ticket.sent)]:
        render.note_field("warning", f"the run began before you changed {some(edited)}")


def _is_made(path: str) -> bool:
    return path.startswith(f"{MADE}/") and not path_problem(path)


def _find_target(path: str, ticket: Ticket, out: Path | None) -> Path:
    """Return the local path for a result. Reject a path from the host that leaves the project or enters .git."""
    top, _, inner = path.partition("/")
    if path_problem(path) or top not in ticket.places or not inner or ".git" in inner.lower().split("/"):
        raise errors.WorldError(
            f"it offers the result {path[:80]!a}, which has no place here", fix="run quorate cancel"
        )
    root = out.absolute() if out else Path(ticket.places[top])

    def allow_link(link: Path) -> None:
        with contextlib.chdir(ticket.directory):  # permissions are stored per project directory
            require_link_permission(Path(os.path.relpath(link)), confirmation.asker(default=False))

    with errors.ReplaceFix(errors.InvalidField, fix=_USE_OUT.format(ticket.id), fields=("out",)):
        require_folders(root, Path(inner), allow_link if top == PROJECT and not out else None)
    return root / inner


def _is_users_file(place: Path, record: ProjectRecord) -> bool:
    return place.is_file() and not record.is_own_file(os.path.relpath(place))


def _save(
    targets: Mapping[str, Path],
    is_repeated: bool,
    folder: Path,
    results: Mapping[str, FileEntry],
    ticket: Ticket,
    record: ProjectRecord,
) -> errors.InvalidField | None:
    """Save the fetched results. If a local file changed after it was sent, save its result under a numbered name, and
    return the error for that. A replaced file that was no result is kept for `quorate undo`."""
    present = messages.describe_files({path: one for path, one in targets.items() if one.is_file()}, ticket.sent)
    replaceable = present.keys() - messages.list_changed(present, ticket.sent).keys()
    if is_repeated:  # the files may be a later run's results, even if their bytes are unchanged
        replaceable = set()
    elif OUT in ticket.places:  # `rerun --out` replaces files
        replaceable = set(present)
    taken = set(targets.values())
    shared = record.state.files.keys() - find_private_results(record)
    users = (path for path in sorted(replaceable) if _is_users_file(targets[path], record))
    successors = {targets[path]: bytes.fromhex(results[path].sha256) for path in users}
    backups = plan_backups(successors, needed=())
    renamed = []
    for path, target in targets.items():
        place = target
        if os.path.lexists(target) and path not in replaceable:
            names = (target.with_name(f"{target.stem}.{number}{target.suffix}") for number in count(1))
            free = (one for one in names if not one.exists() or filecmp.cmp(one, folder / path, shallow=False))
            place = next(one for one in free if one not in taken and not one.is_symlink())
            renamed.append(os.path.relpath(place))
        place.parent.mkdir(parents=True, exist_ok=True)
        top, _, inner = path.partition("/")
        is_shared = top == PROJECT and os.path.relpath(Path(ticket.places[top], inner)) in shared
        mode = 0o666 if is_shared else 0o600
        with (folder / path).open("rb") as source, open_replacement(place, mode=mode, sync=None) as file:
            shutil.copyfileobj(source, file)
            if place in successors:
                os.chmod(file.name, place.stat().st_mode & 0o666)
            if place in backups:
                file.close()  # if the disk is full, this fails while the old file still has its name
                keep_file(place, backups[place])
        (folder / path).unlink()
        set_executable(place, results[path].is_executable)
        os.utime(place, ns=(results[path].modified_ns,) * 2)
    if backups:
        render.note_field("saved", f"quorate undo restores the old {some([*map(os.path.relpath, backups)])}")
    message = f"you have changed files since the run began, so their results are {some(renamed)}"
    fix = "compare them, and give the right ones those names"
    return errors.InvalidField(message, field="out", fix=fix) if renamed else None


def _save_tree(record: bytes, ticket: Ticket, out: Path | None) -> errors.InvalidField | None:
    """Make the run's links and empty directories, and delete what it has deleted. Return the error for any other."""
    is_rerun = PROJECT not in ticket.places
    top = Path(ticket.places[OUT if is_rerun else PROJECT])
    entries = list_entries(Element(0, "success", 0, b"", {}, record), with_deleted=not (out or ticket.is_collected))

    def right(path: str, place: Path) -> MayReplace:
        if is_rerun or place.is_symlink() or not place.is_file():
            return "yes"
        present = messages.describe_files({f"{PROJECT}/{path}": place}, ticket.sent)
        return "no" if messages.list_changed(present, ticket.sent) else "yes"

    names = (one.input_name for one in entries.values() if isinstance(one, Link) and one.input_name)
    inputs = {name: str(top / name) for name in names}
    rules = OwnRules(is_local=True, is_sent=lambda path: f"{PROJECT}/{path}" in ticket.sent, renamed_inputs=inputs)
    if is_rerun:  # the bundle may be a stranger's
        rules = OwnRules()
    return (
        describe_unreplaced(
            save_files(entries, out or top, right, rules=rules), f"type quorate result {ticket.id} --out DIR"
        )
        if entries
        else None
    )


def _publish(fetched: Path, ticket: Ticket, *, is_json: bool) -> dict[str, Any]:
    from quorate.cli.terminal.bundle_summary import announce_bundle  # slow imports
    from quorate.publishing.adoption import LocalProject, adopt_bundle

    path = Path(os.path.relpath(ticket.bundle))
    if ticket.read_bundle_time() not in (0, ticket.bundle_modified_ns):
        fix = f"to get this run's bundle, move that one away, and run {ticket.write_command('result')}"
        raise errors.PolicyRefused(f"{path} was written after this run began, so it is kept", field="bundle", fix=fix)
    sent = {
        Path(ticket.places[PROJECT], name.partition("/")[2]): entry.sha256
        for name, entry in ticket.sent.items()
        if name.startswith(f"{PROJECT}/")
    }
    decisions = read_decisions(ticket.withheld, ticket.disclosed)
    consent = Consent(ticket.withheld, ticket.disclosed, decisions, confirmation.asker(), confirmation.selector())
    consent = consent._replace(command_with=confirmation.advise_options)
    made = adopt_bundle(
        fetched, path, LocalProject(sent, ticket.named, ticket.given), consent, print_progress(is_json=is_json)
    )
    ticket.bundle = ""  # collecting this run again must not overwrite a newer bundle
    ticket.save()
    return announce_bundle(made, is_json=is_json)
