"""`quorate run --bundle` and `quorate receipt --bundle`."""

from __future__ import annotations

import asyncio
import contextlib
import dataclasses
import os
import re
from collections.abc import Collection, Sequence
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any

import msgspec

from quorate import errors
from quorate.bundle.job_values import build_input
from quorate.bundle.large_folder import locate_large_folder
from quorate.bundle.signatures import did_of_key
from quorate.bundle.verify import BundleCheck
from quorate.cli.jobs.job_ids import job_named, with_sender
from quorate.cli.options.global_options import OutputOptions
from quorate.cli.options.job_options import FOR_NETWORKS, JobOptions
from quorate.cli.terminal import foreground, render
from quorate.client.draft import Draft
from quorate.client.local.local_run import RanHere, arun_here, core_here, runnable_here
from quorate.client.records.clock_and_seed_check import NO_SECRET, has_drawn_secrets
from quorate.client.results.array_elements import Element
from quorate.client.wall_clock import now_ms
from quorate.files.job_paths import name_of
from quorate.model.codec import encode
from quorate.model.program import NATIVE
from quorate.model.units import MIB, Millis
from quorate.publishing import withholding
from quorate.publishing.differences import Difference, find_differences
from quorate.publishing.large_copies import (
    describe_large_inputs,
    draft_large_folder,
    require_space_beside,
    stamp_local_files,
)
from quorate.publishing.needed_limits import choose_limits
from quorate.publishing.packages import carry_own_wheels
from quorate.publishing.recipe_runs import JobParts, RecipeRun, draft_run, read_run, require_bundle_terms
from quorate.publishing.signing_key import load_signing_key, prepare_signing
from quorate.publishing.writing import publish, read_voted_run, require_free_place, require_publishable_run
from quorate.scripts.job_files import placed
from quorate.scripts.steps.job_step import is_step
from quorate.scripts.steps.private_packages import refuse_in_bundle

if TYPE_CHECKING:
    from quorate.client.client import Client

_IDLE_MAKE = re.compile(rb"(?m)^make(\[\d+\])?: ('.*' is up to date|Nothing to be done for '.*')\.$")


class BundleMaker:
    """Follows one `quorate run --bundle`: it fixes the recipe before the run, and publishes the result after it."""

    def __init__(self, path: Path, withheld: Sequence[str], options: JobOptions, words: Sequence[str]) -> None:
        """Raises a UserError before anything is run."""
        _require_local_script(options, words)
        self._path = path
        self._withheld = withheld
        self._has_named_seed = options.seed is not None
        self._key = load_signing_key()
        require_free_place(path, self._key)
        self._salts: dict[str, str] = {}
        self._run: RecipeRun | None = None
        named = {placed(name)[0] for name in (*options.file, *options.dir)}
        unnamed = [name for name in withheld if os.path.exists(name) and placed(name)[0] not in named]
        # Only the runtime native has a seed that an edit of the files leaves alone, which `rerun --from` needs.
        self.options = dataclasses.replace(
            options,
            runtime=options.runtime or NATIVE,
            file=(*options.file, *(name for name in unnamed if not os.path.isdir(name))),
            dir=(*options.dir, *filter(os.path.isdir, unnamed)),
        )

    def fix_recipe(self, draft: Draft) -> Draft:
        """Return the draft with the clock and the seed of the bundle. Its limits are still the usual ones, below which
        the recipe never goes. Raises a UserError."""
        require_bundle_terms(draft)
        refuse_in_bundle(draft.lanes.packing.private if draft.lanes else ())
        draft = dataclasses.replace(runnable_here(draft), choices=(), started_ms=Millis(now_ms()))
        large = stamp_local_files(draft.local_files)
        require_space_beside(self._path, sum(file.size_bytes for file in large.values()))
        run = read_run(JobParts(core_here(draft), draft.module, draft.input), describe_large_inputs(large))
        run = dataclasses.replace(run, large=large)
        paths = self._find_withheld_paths(draft, run)
        if paths:
            self._salts = withholding.choose_salts(withholding.opening_beside(self._path), paths)
        self._run = run = withholding.withhold(
            run, {path: self._salts[path] for path in paths}, has_named_seed=self._has_named_seed
        )
        for own in (self._path, locate_large_folder(self._path)):
            if _list_inputs_below(run, {placed(own)[0]}):  # each bundle would contain all earlier ones
                fix = "remove the old bundle, or write the new one outside the directories that you send"
                raise errors.InvalidField(
                    f"the bundle file {own} would be an input of its own run", field="bundle", fix=fix
                )
        require_publishable_run(run)
        given = build_input(run.recipe, run.files, run.stdin, run.recipe.clock_ms)
        origin = draft.origin and msgspec.structs.replace(draft.origin, seed_kind="known")  # the bundle shows the seed
        return dataclasses.replace(draft, input=encode(given), origin=origin)

    def publish(self, draft: Draft, ran: RanHere, elapsed_ms: int, output: OutputOptions) -> dict[str, Any]:
        """Run the recipe as a reader will, and write the bundle if that gives the same bytes.
        Return the fields for --json."""
        run = self._run
        assert run is not None
        (first,) = ran.elements
        run.require_unchanged_inputs()
        withholding.require_no_copies(run, first.written, first.files)
        if _IDLE_MAKE.search(first.written) and not first.files:
            said = "no bundle was written, because make rebuilt nothing, so a rerun would confirm nothing"
            raise errors.InvalidField(said, field="bundle", fix="rebuild all targets with make -B")
        if not output.json:
            render.note_field("again", "running it a second time, to check that it produces the same bytes")
        run = run.with_limits(choose_limits(run.recipe.limits, draft.limits, ran, elapsed_ms))
        run = self._confirm(run, first, draft.limits.memory_bytes, output)
        complete = foreground.run(lambda: carry_own_wheels(run, draft.dependencies))
        opening = withholding.opening_beside(self._path) if run.recipe.withheld else None
        require_free_place(self._path, self._key)
        if opening:
            withholding.write_opening(opening, self._salts)
        with draft_large_folder(self._path) as large_folder:
            report = publish(large_folder, complete, first, prepare_signing(self._key, "made"))
        if opening and not output.json:
            render.note_field("opening", f"keep {opening.name} private; a rerun needs it with the withheld files")
        facts = _announce(self._path, report, did_of_key(self._key), output)
        return {"bundle": facts | ({"opening": str(opening)} if opening else {})}

    def _confirm(self, run: RecipeRun, first: Element, first_memory_bytes: int, output: OutputOptions) -> RecipeRun:
        """Repeat the run under its recorded limits, and return it with the limits that were enough. Raises
        RerunDiffers unless it gives the bytes of the `first` run."""
        while True:
            memory_bytes = run.recipe.limits.memory_bytes
            with contextlib.closing(
                foreground.run(partial(arun_here, draft_run(run), destination=self._path.parent))
            ) as ran:
                run.require_unchanged_inputs()
                difference = next(find_differences(first, ran.elements[0]), None)
            if difference is None:
                return run
            if ran.elements[0].ok or memory_bytes >= first_memory_bytes:
                raise _describe_difference(difference, memory_bytes, first_memory_bytes)
            # The use of memory is only sampled, and a program may also reserve more than it uses.
            more_bytes = min(first_memory_bytes, 2 * memory_bytes)
            run = run.with_limits(msgspec.structs.replace(run.recipe.limits, memory_bytes=more_bytes))
            if not output.json:
                said = (
                    f"that run failed with {memory_bytes // MIB:,} MiB of memory, so the next one gets "
                    f"{more_bytes // MIB:,} MiB"
                )
                render.note_field("again", said)

    def _find_withheld_paths(self, draft: Draft, run: RecipeRun) -> list[str]:
        assert draft.origin is not None
        paths: list[str] = []
        for name in self._withheld:
            # A file that is named twice, such as by its absolute path and by the script, is withheld in both places.
            tops = {draft.origin.job.path_of(name), placed(name)[0]}
            found = _list_inputs_below(run, tops)
            if not found:
                fix = "pass --withhold a file or directory under the name that the script uses for it"
                raise errors.InvalidField(f"the run has no input {name} to withhold", field="withhold", fix=fix)
            if large := next((path for path in found if path in run.large), ""):
                said = f"{render.printable(name_of(large))} is a large file, which cannot be withheld with a salt"
                folder = locate_large_folder(self._path)
                fix = (
                    f"omit --withhold for it, and keep {folder} private; the zip then shows its name, size and SHA-256"
                )
                raise errors.PolicyRefused(said, field="withhold", fix=fix)
            paths += found
        return paths


def _describe_difference(difference: Difference, memory_bytes: int, first_memory_bytes: int) -> errors.RerunDiffers:
    quoted = f": {difference.first!r} and {difference.again!r}" if difference.first is not None else ""
    said = f"no bundle was written, because in a second run {difference.summary}{quoted}"
    fix = "make the output independent of the order of threads and processes, or use one core"
    if memory_bytes != first_memory_bytes:
        size_mib = memory_bytes // MIB
        fix = f"the second run had less memory, so add --memory-mib {size_mib} to give both the same; otherwise {fix}"
    return errors.RerunDiffers(said, field="bundle", fix=fix)


def _list_inputs_below(run: RecipeRun, tops: Collection[str]) -> list[str]:
    return [file.path for file in run.recipe.inputs if any(f"{file.path}/".startswith(f"{top}/") for top in tops)]


def _require_local_script(options: JobOptions, words: Sequence[str]) -> None:
    for name in (*FOR_NETWORKS, "privacy"):
        if getattr(options, name) != getattr(JobOptions, name):
            fix = "run the job without --bundle, and then run quorate receipt --bundle FILE"
            option = name.rstrip("_").replace("_", "-")
            raise errors.ContradictoryOptions(
                f"--{option} cannot be used with --bundle, which runs the script on this machine without providers",
                field=option,
                fix=fix,
            )
    if options.container or options.wasm or (words and not is_step(words[0], words[1:])):
        raise errors.InvalidField(
            "a bundle can contain only scripts, notebooks and make, not other kinds of program",
            field="bundle",
            fix="omit --bundle",
        )


def export_job(job: str | None, path: Path, privacy: str | None, output: OutputOptions) -> int:
    """Write the bundle of a job that providers have run."""
    key = load_signing_key()

    async def work(client: Client) -> int:
        view = await job_named(client, job, privacy)
        require_free_place(path, key, view.job)
        with draft_large_folder(path) as large_folder:
            voted = await read_voted_run(client, view.job, large_folder)
            signing = prepare_signing(key, "exported")
            # Large results are fetched through this event loop, so the writing must not block it.
            report = await asyncio.to_thread(
                publish, large_folder, voted.run, voted.result, signing, voted.receipt_file
            )
        if has_drawn_secrets(voted.result):
            render.note_field("note", NO_SECRET)
        facts = _announce(path, report, did_of_key(key), output)
        if output.json:
            render.say_json({"job": view.job, "settled": report.receipts[0].settled, "bundle": facts})
        return 0

    return with_sender(job, work)


def _announce(path: Path, report: BundleCheck, did: str, output: OutputOptions) -> dict[str, Any]:
    if not output.json:
        shown = [file for file in report.data if not file.is_withheld]
        carried = [package.name for package in report.packages if package.source == "bundle"]
        contents = [
            render.plural(len(report.code), "code file"),
            render.plural(len(shown), "data file"),
            render.plural(len(report.outputs) + 1, "output"),
            *(["the standard input"] if report.stdin_bytes else []),
            *([render.plural(len(report.variables), "variable")] if report.variables else []),
            *([f"your wheels of {', '.join(carried)}"] if carried else []),
            *(["the receipt"] if report.receipts else []),
            *([] if report.folder.startswith("/_") else [f"the directory name {report.folder}"]),
        ]
        size = render.file_size(path.stat().st_size)
        render.note_field("bundle", f"{path} ({size}) shows its readers {', '.join(contents)}")
        if report.large_files:
            _announce_large_files(path, report)
        render.note_field("signed", f"as {did}; give readers this name for quorate verify --signer")
    facts = {"path": str(path), "id": report.bundle, "signer": did}
    return facts | ({"large_folder": str(locate_large_folder(path))} if report.large_files else {})


def _announce_large_files(path: Path, report: BundleCheck) -> None:
    count = render.plural(len(report.large_files), "large file")
    size = render.file_size(sum(file.size_bytes for file in report.large_files))
    render.note_field(
        "large", f"{locate_large_folder(path)} has {count} ({size}); publish this directory beside the zip"
    )
    if report.receipts and any(file.beside for file in (*report.code, *report.data)):
        note_disclosed_key()


def note_disclosed_key() -> None:
    said = "the receipt discloses the key of the large inputs, so with the zip alone a member of your network can fetch"
    render.note_field("note", f"{said} them from your node, until you remove them: quorate data list")
