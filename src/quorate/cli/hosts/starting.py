"""Starts `run` or `rerun` on a host, or attaches to the run if the same command has already started it. The *order* is
the command that is sent to the host, and the *ticket* is the local record of the run."""

from __future__ import annotations

import dataclasses
import glob
import hashlib
import os
import tempfile
from collections.abc import Callable
from pathlib import Path

import msgspec
from msgspec.structs import replace

from quorate import errors
from quorate.cli.hosts import following, messages
from quorate.cli.hosts.connection import connect
from quorate.cli.hosts.messages import GIVEN, OUT, PROJECT, Listing, Order
from quorate.cli.hosts.project_copy import HostFiles
from quorate.cli.hosts.tickets import Ticket, open_ticket
from quorate.cli.options.bundle_options import HostedResultOptions, InputOptions, RerunOptions, RunResultOptions
from quorate.cli.options.global_options import OutputOptions
from quorate.cli.options.job_options import JobOptions
from quorate.cli.terminal import confirmation, foreground, render
from quorate.execute.slurm.commands import parse_options
from quorate.files.file_formatting import some
from quorate.files.project_files import SAVED_COMMAND_FILE
from quorate.model.runs.step_array import decode_array
from quorate.publishing.private_data.decisions import Decisions, read_decisions
from quorate.publishing.project_record import ProjectRecord
from quorate.publishing.projects.project_lock import choose_time_zone
from quorate.scripts.excluded_files import is_tool_directory
from quorate.scripts.job_files import placed
from quorate.scripts.request import RunRequest
from quorate.scripts.settings.user_variables import list_user_variables
from quorate.scripts.steps.job_step import split_command


def start_run(
    request: RunRequest,
    options: JobOptions,
    wanted: RunResultOptions,
    output: OutputOptions,
    clock_ms: int | None,
    on_checked: Callable[[], None],
) -> int:
    """Run the project's steps on the host, and return the exit code. `options` are the same as for a local run."""
    slurm = None if wanted.slurm is None else parse_options(wanted.slurm)
    steps = [os.fspath(request.program), *(split_command(command)[0] for command in options.then)]
    files = HostFiles()
    excluded = _prepare_bundle(wanted.bundle, files) if wanted.bundle else []
    on_checked()
    top = files.add_project(excluded)
    sources = {name: _add_named(name, files, top) for name in (*steps, *options.file, *options.dir, *options.data)}
    earlier = open_ticket(wanted.on, Path.cwd())
    ticket = replace(earlier, places={PROJECT: str(top)}, disclosed=wanted.disclose, withheld=wanted.withhold)
    ticket.bundle = os.path.abspath(wanted.bundle) if wanted.bundle else ""
    ticket.bundle_modified_ns = ticket.read_bundle_time()
    ticket.named = tuple(placed(sources[name])[0] for name in (*steps, *options.file))
    ticket.given = tuple(os.path.abspath(placed(name)[1]) for name in (*options.file, *options.dir, *options.data))
    wanted = dataclasses.replace(
        wanted,
        bundle=wanted.bundle and Path(files.reach(messages.BUNDLE)),
        out=wanted.out and _make_out_relative(wanted.out, top),
        withhold=tuple(_make_relative(name, top) for name in wanted.withhold),
        disclose=tuple(_make_relative(name, top) for name in wanted.disclose),
        each=wanted.each and _make_relative(wanted.each, top),
    )
    files.require_sent(glob.glob(wanted.each or "", recursive=True), "each", "for an element")
    decisions = read_decisions(wanted.withhold, wanted.disclose) if wanted.bundle else Decisions()
    lasting = [_make_relative(name, top) for name in decisions.withheld]  # what all bundles of the project withhold
    searched = [*wanted.withhold, *filter(os.path.lexists, lasting)] if wanted.bundle else []
    files.require_sent(searched, "withhold", "to search the bundle for its rows")
    hosted = {"lasting": lasting, "private_outputs": decisions.private_outputs}
    if isinstance(wanted, HostedResultOptions) and wanted.rows:
        files.require_sent(decode_array(wanted.rows.encode()).files, "each-row", "for an element")
    with tempfile.NamedTemporaryFile(buffering=0) as given:
        given.write(request.inputs[0])
        options = dataclasses.replace(
            options,
            arg=(),
            proof=JobOptions.proof,
            file=tuple(map(sources.__getitem__, options.file)),
            dir=tuple(map(sources.__getitem__, options.dir)),
            data=tuple(map(sources.__getitem__, options.data)),
            env=tuple(f"{name}={value}" for name, value in request.environment.items()),
            as_of=request.versions.as_of.isoformat() if request.versions.as_of else "",
            packages_from=options.packages_from and Path(_add_named(str(options.packages_from), files, top)),
            input=Path(files.add(Path(given.name), f"{GIVEN}/stdin")) if request.inputs[0] else None,
        )
        order = Order(
            is_rerun=False,
            folder=files.folder,
            words=(sources[steps[0]], *request.arguments),
            options=(_list_fields(options), _list_fields(wanted) | hosted),
            slurm=slurm,
            is_json=output.json,
        )
        return _start(earlier, ticket, order, files, lambda: _add_record(order, files, clock_ms))


def start_rerun(bundle: Path, named: Path, options: RerunOptions, inputs: InputOptions, output: OutputOptions) -> int:
    """Rerun `bundle` on the host, and return the exit code. `named` is the bundle or archive that the user passed."""
    from quorate.bundle.large_folder import locate_large_folder
    from quorate.bundle.reader import open_bundle
    from quorate.publishing.reruns.rerun_report import require_report_place

    local = {"network": options.network, "from": inputs.from_, "packages": options.packages}
    if name := next((name for name, value in (local | {"save-packages": options.save_packages}).items() if value), ""):
        raise errors.ContradictoryOptions(f"--{name} cannot be used with --on or --slurm", field=name, fix="omit it")
    earlier = open_ticket(options.on, named.resolve())
    with open_bundle(bundle) as opened:
        ticket = replace(
            earlier, places={}, bundle=os.path.abspath(bundle) if options.sign else "", bundle_id=opened.id
        )
    files = HostFiles()
    path = files.add(bundle, f"{GIVEN}/{bundle.resolve().name}")
    if (large := locate_large_folder(bundle)).is_dir():
        files.add(large, f"{GIVEN}/{large.name}")
    ticket.report = str(options.report.absolute()) if options.report else ""
    if options.report:
        require_report_place(options.report, ticket.bundle_id, bundle)
        options = dataclasses.replace(options, report=Path(files.reach(messages.REPORT)))
    if options.out:
        ticket.places[OUT] = os.path.abspath(options.out)
        options = dataclasses.replace(options, out=Path(files.reach(OUT)))
    inputs = dataclasses.replace(
        inputs,
        file=tuple(f"{name}={files.add_given(source)}" for name, source in map(placed, inputs.file)),
        input=inputs.input and Path(files.add_given(inputs.input)),
        opening=inputs.opening and Path(files.add_given(inputs.opening)),
    )
    order = Order(
        is_rerun=True,
        folder=files.folder,
        words=(path,),
        options=(_list_fields(options), _list_fields(inputs)),
        slurm=None if options.slurm is None else parse_options(options.slurm),
        is_json=output.json,
    )
    return _start(earlier, ticket, order, files, lambda: order)


def _start(earlier: Ticket, ticket: Ticket, order: Order, files: HostFiles, complete: Callable[[], Order]) -> int:
    """Start or attach to the run, and follow it. `complete` adds the order's fields that may vary between repeats."""
    ticket.sent = messages.describe_files(files.places, earlier.sent)
    contents = sorted((path, one.sha256) for path, one in ticket.sent.items() if "/.git/" not in path)
    ticket.key = hashlib.sha256(
        msgspec.msgpack.encode((order, contents, files.links, ticket.bundle, ticket.places))
    ).hexdigest()
    ticket = replace(ticket, directory=os.getcwd(), is_json=order.is_json, is_collected=False)
    ticket.has_slurm = order.slurm is not None
    ticket.clusters = order.slurm.clusters if order.slurm else ""
    with connect(ticket, is_quiet=order.is_json) as connection:
        status = connection.ask_status()
        is_pending = status.state == "running" or (status.exit_code is not None and not earlier.is_collected)
        if is_pending and status.key == ticket.key:
            message = f"to the run {ticket.id} on {ticket.title}, which the same command has started"
            label = "attached"
        elif is_pending and not status.exit_code:
            state = "is still going on" if status.state == "running" else "has results that you have not saved"
            changed = [path.partition("/")[2] for path in messages.list_changed(ticket.sent, earlier.sent)]
            other = f"another version of {some(changed)}" if changed else "another command or other files"
            message = f"a run with {other} {state} on {ticket.title}"
            fix = f"finish it with quorate status {ticket.id} --watch, or drop it with quorate cancel {ticket.id}"
            raise errors.PolicyRefused(message, field="on" if ticket.host else "slurm", fix=fix)
        else:
            if unsent := files.list_unsent():
                render.note_field("note", f"not sent: {some(unsent, 8)}; --file and --dir send them")
            if earlier.has_slurm and status.key != ticket.key:  # An identical run adopts those Slurm jobs instead.
                connection.cancel_replaced(earlier, ticket)
            connection.send(Listing(ticket.sent, files.folders, files.links), files.places)
            ticket.save()
            foreground.on_interruption(following.describe_detachment(ticket))
            connection.start(replace(complete(), typed=tuple(confirmation.typed)), ticket.key)
            watch = ticket.write_command("status --watch")
            message = f"as {ticket.id} on {ticket.title}; you can close this terminal, and continue with: {watch}"
            label = "started"
        ticket.save()
        if not order.is_json:
            render.note_field(label, message)
        return following.finish(connection, ticket, is_json=order.is_json)


def _add_record(order: Order, files: HostFiles, clock_ms: int | None) -> Order:
    """Return the order with the fixed clock, the record of earlier runs' outputs, and the list of unsent files."""
    record = ProjectRecord()
    record.save()
    if os.path.lexists(SAVED_COMMAND_FILE):  # On a project's first run, the host has no lock file with the time zone.
        record.state.time_zone = choose_time_zone(record)
    unsent = [name for name in (*files.list_unsent(), *files.list_neighbours()) if not is_tool_directory(Path(name))]
    options = (order.options[0], order.options[1] | {"unsent": unsent})
    order = replace(order, variables=tuple(list_user_variables()))
    return replace(order, options=options, clock_ms=clock_ms, own_files=record.export_own_files())


def _prepare_bundle(bundle: Path, files: HostFiles) -> list[Path]:
    """Check the bundle's destination, and add its salt file. Return the bundle's files, to exclude from the project."""
    from quorate.bundle.large_folder import locate_large_folder  # Lazy imports keep a plain run fast.
    from quorate.publishing.private_data.withholding import opening_beside
    from quorate.publishing.signing_key import load_signing_key
    from quorate.publishing.writing import require_free_place

    require_free_place(bundle, load_signing_key())
    if (opening := opening_beside(bundle)).exists():
        files.add(opening, Path(messages.BUNDLE).with_suffix(opening.suffix).as_posix())
    return [bundle, locate_large_folder(bundle), opening]


def _make_relative(name: str, top: Path) -> str:
    """Make a path inside the project relative. Return any other path unchanged, since it refers to the host's files."""
    place = Path(os.path.abspath(os.path.expanduser(name)))
    return next((os.path.relpath(one) for one in (place, place.resolve()) if one.is_relative_to(top)), name)


def _add_named(name: str, files: HostFiles, top: Path) -> str:
    """Add a file or directory that the command names, and return the argument to use for it on the host."""
    path, source = placed(name)
    if not source.exists():
        return name
    inner = Path(os.path.abspath(related := _make_relative(str(source), top)))
    if not inner.is_relative_to(top):
        fix = "move it into the project, or run the command in a directory above both"
        raise errors.InvalidField(f"{source} is outside the project, so the host would not get it", field="on", fix=fix)
    inner = inner.resolve() if inner.resolve().is_relative_to(top) else inner
    files.add(inner, Path(PROJECT, inner.relative_to(top)).as_posix())
    return related if source == Path(name) else f"{path}={related}"


def _make_out_relative(out: Path, top: Path) -> Path:
    if not out.resolve().is_relative_to(top):
        fix = "choose a directory inside it, or omit --out, and later run quorate result --out DIR"
        raise errors.InvalidField(f"{out} is outside the project, where a host cannot save", field="out", fix=fix)
    return Path(os.path.relpath(out.resolve()))


def _list_fields(options: object) -> dict[str, object]:
    """Return the options for the host, without those that are only for this machine or would forward the run."""
    fields: dict[str, object] = msgspec.to_builtins(options, enc_hook=os.fspath)
    return {name: value for name, value in fields.items() if name not in ("on", "slurm", "save", "plain_run")}
