"""Builds the draft for a modified copy of a job, from the job and its decrypted input.

A copy keeps the privacy tier, proof method, limits, regions, labels and provider requirements, so the data goes nowhere
that its owner has ruled out.
"""

from __future__ import annotations

import re
import secrets
import sys
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import cached_property
from pathlib import Path
from typing import NamedTuple

import msgspec

from quorate.client.draft import PROTECTIONS, Draft
from quorate.client.drafting.defaults import BUDGET_DEFAULT_MICRO
from quorate.client.drafting.request_to_job import RunRequest, builder_of
from quorate.client.drafting.runtime_choice import packed_draft
from quorate.client.job_forms import upload_folder
from quorate.client.records.draft_origin import Origin
from quorate.crypto.digests import blob_digest
from quorate.environments.projects.known_packages import PACKAGE_OF
from quorate.errors import InvalidField, MalformedBytes, MissingPackage, PolicyRefused
from quorate.execute.kinds import kind_of
from quorate.execute.native.edition_starter import settings_of
from quorate.execute.native.program import lock_of
from quorate.execute.runtimes.published import runtime_of
from quorate.execute.starter_packing import GUEST_PACKAGE, STARTER
from quorate.files.disk_names import require_plain_names
from quorate.files.job_paths import name_of
from quorate.market.slot_waits import TRANSFER_MS, keeps_waiting_members
from quorate.model.job import JobCore
from quorate.model.locks.environment_lock import EnvironmentLock
from quorate.model.runs.run_settings import SETTINGS_FILE, FileTime, RunSettings
from quorate.model.runs.tensors import TENSORS
from quorate.model.runs.workspace import PACKAGES, RUN_INPUT, RunFile, RunInput
from quorate.model.serialization.codec import decode, encode
from quorate.model.units import AMOUNT_MAX, DIGEST_BYTES, MIB, MicroCredits, Millis
from quorate.privacy.tier import JobKeys
from quorate.privacy.tiers import tier_of
from quorate.scripts.languages.python.starter import starter_settings
from quorate.scripts.languages.shell.language import MAKEFILES
from quorate.scripts.steps.job_packages import JobNeeds, LockedPackages
from quorate.scripts.steps.job_step import kind_of_file

SETTINGS_BYTES_MAX = 2 * MIB
SECOND_NS = 10**9

_START_ANEW = "save the job's files with quorate team files, and use quorate run"


@dataclass(frozen=True, kw_only=True)
class CopyChanges:
    """The changes to make in a copy of a job.

    None keeps the job's value, except for the budget: it then gets the default, because another person chose the
    original budget. `files` replace the files with the same paths, or are added.
    """

    arguments: Sequence[str] | None = None
    files: Mapping[str, bytes] = field(default_factory=dict, repr=False)
    input: bytes | None = field(default=None, repr=False)
    budget_micro: int | None = None


class _StarterSettings(msgspec.Struct):
    script: str = ""
    main: tuple[str, ...] = ()
    empty: tuple[str, ...] = ()  # the empty directories to create
    parts: dict[str, object] = {}

    @property
    def file_times_ns(self) -> dict[str, int]:
        try:
            return msgspec.convert(self.parts.get("file_times"), dict[str, int])
        except msgspec.ValidationError:
            return {}


@dataclass(frozen=True)
class OriginalJob:
    """A job with its decrypted `input`. `modules` is the program and its dependencies. A public job has no `keys`."""

    job: str
    core: JobCore
    input: bytes = field(repr=False)
    modules: tuple[bytes, ...] = field(repr=False)
    keys: JobKeys | None = None

    @cached_property
    def run_input(self) -> RunInput | None:
        return decode(self.input, RunInput) if self.core.input_media == RUN_INPUT else None

    @property
    def is_public(self) -> bool:
        return not tier_of(self.core).wraps_keys

    @property
    def arguments(self) -> tuple[str, ...]:
        return (*self.core.arguments, *(self.run_input.arguments if self.run_input else ()))

    @property
    def files(self) -> dict[str, bytes]:
        """The user's files, without packages."""
        return _own_files(self.run_input) if self.run_input else {}

    @property
    def script(self) -> str:
        """The path of the job's script among `files`, or an empty string."""
        name = self.settings.script or (self.run_input.workspace.name if self.run_input else "")
        return name if name in self.files else ""

    @cached_property
    def lock(self) -> EnvironmentLock | None:
        """The locked package versions of a native job, or None. Raises MalformedBytes."""
        return lock_of(self.modules[0]) if kind_of(self.core.program).has_wheels else None

    @cached_property
    def run_settings(self) -> RunSettings | None:
        """The job's run settings, or None for a job of the first native edition or in WebAssembly."""
        try:
            return settings_of(self.run_input.workspace) if self.run_input else None
        except (InvalidField, MalformedBytes):
            return None

    @cached_property
    def settings(self) -> _StarterSettings:
        """The job's settings, in the format of the starter file, the generated script that launches older jobs.

        That file comes from another person, so it is parsed and never run.
        """
        if settings := self.run_settings:
            first = settings.steps[0]
            parts: dict[str, object] = {"file_times": {one.path: one.modified_ns for one in settings.file_times}}
            parts |= {"project": settings.import_folders} if settings.import_folders else {}
            main = () if first.kind == "python" else (first.kind,)
            return _StarterSettings(first.path, main, settings.empty_folders, parts)
        files = self.run_input.workspace.files if self.run_input else ()
        starter = next((file.content for file in files if file.path == STARTER), b"")
        try:
            return msgspec.convert(starter_settings(starter, SETTINGS_BYTES_MAX), _StarterSettings)
        except (SyntaxError, ValueError, TypeError, MemoryError, RecursionError, msgspec.ValidationError):
            return _StarterSettings()


def require_copyable(core: JobCore) -> None:
    """Raise PolicyRefused for a kind of job that cannot be rebuilt without state on its sender's machine."""
    for applies, what in (
        (core.call, "a call of a contract"),
        (core.disputes, "a jury"),
        (core.cause, "a step of a case"),
        (core.buy, "a job that was not bought at the standing prices"),
        (core.output_media == TENSORS, "a run of a model"),
        (core.privacy, f"a job with the privacy {', '.join(core.privacy)}"),
    ):
        if applies:
            raise PolicyRefused(f"{what} cannot be copied", field="job", fix="start it with its own command")


def copy_of(original: OriginalJob, changes: CopyChanges, note: Callable[[str], None] = lambda line: None) -> Draft:
    """Return the draft of a copy of `original` with the `changes`. Raises a UserError."""
    core = original.core
    before = original.files
    if core.segment:
        message = f"the job is segment {core.segment} of a chain, and a single segment cannot be copied"
        raise InvalidField(message, field="job", fix="save its files with quorate team files, and use quorate run")
    if changes.input is not None and core.elements > 1:
        raise InvalidField(
            "the input of an array job cannot be replaced, because each run has its own",
            field="input",
            fix="omit this option",
        )
    budget_micro = BUDGET_DEFAULT_MICRO if changes.budget_micro is None else changes.budget_micro
    if not 0 < budget_micro <= AMOUNT_MAX:
        raise InvalidField(
            f"{budget_micro} is not a valid budget",
            field="budget",
            limit=f"1 to {AMOUNT_MAX} micro-credits",
            fix="omit this option",
        )
    draft = replace(_draft_unchanged(original), budget_micro=MicroCredits(budget_micro))
    if draft.timeouts.transfer_ms >= TRANSFER_MS and not keeps_waiting_members(draft.timeouts):
        draft = draft.with_slot_wait(extends_expiry=True)  # the original's wait for a free provider is an old default
    if original.run_input is None:
        if changes.files or (changes.arguments and draft.private):
            raise InvalidField(
                "this job cannot take files or sealed arguments in a copy, because its program reads only a single "
                "input",
                field="job",
                fix="change its input instead",
            )
        arguments = draft.arguments if changes.arguments is None else tuple(changes.arguments)
        return replace(draft, arguments=arguments, input=draft.input if changes.input is None else changes.input)
    given = _apply_changes(original.run_input, changes)
    changed = [path for path, content in changes.files.items() if before.get(path) != content]
    for path in changed:
        note(f"{path} is replaced" if path in before else f"{path} is added, and replaces no file of the job")
    if given.workspace.name in (STARTER, SETTINGS_FILE) and any(_is_code(path, original) for path in changed):
        draft = _rebuild_draft(original, given, draft, note)
    else:
        if original.run_settings:
            given = _with_settings(given, _mark_as_newest(original.run_settings, changed))
        else:
            for path in sorted(original.settings.file_times_ns.keys() & changed):
                note(f"the script may read modification times, and {path} keeps that of the file that it replaces")
        draft = replace(draft, input=encode(given), arguments=draft.arguments if changes.arguments is None else ())
    if changed and original.run_settings:  # the same noise before and after a row has changed would reveal that row
        edited = decode(draft.input, RunInput)
        settings = msgspec.structs.replace(settings_of(edited.workspace), seed=secrets.token_bytes(DIGEST_BYTES))
        draft = replace(draft, input=encode(_with_settings(edited, settings)))
    # No file came from this machine, so the result must not replace a local file without the user's consent.
    sent = tuple(_own_files(given))
    return replace(draft, origin=Origin(folder=b"", sent=sent, renamed=sent, read_ns=0), name=original.script)


def _own_files(given: RunInput) -> dict[str, bytes]:
    return {file.path: file.content for file in given.workspace.files if not file.path.startswith(PACKAGES)}


def _is_code(path: str, original: OriginalJob) -> bool:
    if path == original.script or path.lower().endswith((".py", ".ipynb")):
        return True
    if original.run_settings is None:
        return False
    if any(step.path == path for step in original.run_settings.steps):
        return True
    name = Path(name_of(path))
    if name.suffix or name.name in MAKEFILES:
        return kind_of_file(name) is not None
    return original.files.get(path, b"").startswith(b"#!")


def _mark_as_newest(settings: RunSettings, paths: Sequence[str]) -> RunSettings:
    """Give `paths` the newest modification time, so that `make` rebuilds what came from their old content."""
    times = {one.path: one.modified_ns for one in settings.file_times}
    if times:
        times |= dict.fromkeys(paths, max(times.values()) + SECOND_NS)
    return msgspec.structs.replace(settings, file_times=tuple(FileTime(*pair) for pair in times.items()))


def _with_settings(given: RunInput, settings: RunSettings) -> RunInput:
    return _apply_changes(given, CopyChanges(files={SETTINGS_FILE: encode(settings)}))


def _draft_unchanged(original: OriginalJob) -> Draft:
    core = original.core
    is_private = tier_of(core).wraps_keys
    return Draft(
        program=core.program,
        module=original.modules[0],
        dependencies=original.modules[1:],
        input=original.input,
        elements=core.elements,
        private=is_private,
        protections=frozenset(PROTECTIONS if is_private else ()),
        arguments=core.arguments,
        input_media=core.input_media,
        output_media=core.output_media,
        limits=core.limits,
        resources=core.resources,
        proof=core.proof,
        budget_micro=core.budget_micro,
        timeouts=core.timeouts,
        expires_in_ms=Millis(core.expires_ms - core.started_ms),
        regions=core.regions,
        demands=core.demands,
        labels=core.labels,
        data=core.data,
        votes_on_files=core.votes_on_files,
        scratch_bytes=core.scratch_bytes,
    )


def _apply_changes(given: RunInput, changes: CopyChanges) -> RunInput:
    contents = {file.path: file.content for file in given.workspace.files} | dict(changes.files)
    files = tuple(RunFile(*file) for file in sorted(contents.items()))
    return RunInput(
        msgspec.structs.replace(given.workspace, files=files),
        given.arguments if changes.arguments is None else tuple(changes.arguments),
        given.inputs if changes.input is None else (changes.input,),
    )


def _rebuild_draft(original: OriginalJob, given: RunInput, draft: Draft, note: Callable[[str], None]) -> Draft:
    """Rebuild the draft after a change of code, because the code determines the packages and the starter file."""
    files = _own_files(given)
    script = original.script
    settings = original.settings
    is_plain = script and "/" not in script and (not settings.main or script.lower().endswith(".ipynb"))
    is_one_step = original.run_settings is None or len(original.run_settings.steps) == 1
    has_plain_paths = all(name_of(path) == path and "=" not in path for path in files)
    if not (is_plain and is_one_step and has_plain_paths) or "project" in settings.parts:
        message = "a copy can change code only if the job is one Python script in its working directory"
        raise InvalidField(
            message, field="file", fix="save the job's files with quorate team files, and use quorate run"
        )
    note("the job's code has changed, so its time zone is chosen again, on this machine")
    seed = settings.parts.get("unseeded_random")
    replaced = {path for path, content in original.files.items() if files[path] != content}
    with upload_folder(note) as (folder, plain_note):
        write_files(files, folder)
        request = RunRequest(
            program=Path(folder, script),
            arguments=given.arguments,
            files=[f"{path}={folder}/{path}" for path in files if path != script],
            data=given.workspace.data,
            environment=dict(entry.split("=", 1) for entry in given.workspace.environment),
            inputs=given.inputs,
            vote_on=given.workspace.vote_on,
            runtime=_runtime_name(original.core),
            lock_packages=_packages_of(original).lock_for_copy if original.lock else None,
            public=not draft.private,
            is_uploaded=True,
            seed=seed if isinstance(seed, int) else None,
            file_times_ns={path: ns for path, ns in settings.file_times_ns.items() if path not in replaced},
            empty_folders=settings.empty,
            needed="skip",  # the original may have lacked files too, and the result lists the missing ones
            note=plain_note,
        )
        fresh = builder_of(request).build()
    for line in fresh.lanes.packing.notes if fresh.lanes else ():
        request.note(line)
    fresh = _match_edition(fresh, original).without_slot_wait()
    transfer_ms = max(draft.timeouts.transfer_ms, fresh.timeouts.transfer_ms)  # packages may have been added
    wait_ms = draft.timeouts.wait_ms
    if wait_ms:  # the further time comes out of the wait, so that the term does not grow
        wait_ms = Millis(max(1, draft.timeouts.until_start_ms - transfer_ms))
    return replace(
        draft,
        program=msgspec.structs.replace(fresh.program, given=draft.program.given),
        module=fresh.module,
        dependencies=fresh.dependencies,
        input=fresh.input,
        timeouts=msgspec.structs.replace(draft.timeouts, transfer_ms=transfer_ms, wait_ms=wait_ms),
        expires_in_ms=max(draft.expires_in_ms, fresh.expires_in_ms),
    )


def _packages_of(original: OriginalJob) -> OriginalPackages:
    assert original.lock is not None
    assert original.run_input is not None
    code = b"\n".join(content for path, content in original.files.items() if _is_code(path, original))
    carried = carried_packages(original.run_input.workspace.files)
    return OriginalPackages(original.lock, carried, original.modules[1:], code)


def _match_edition(fresh: Draft, original: OriginalJob) -> Draft:
    """Return the draft in the edition of the original, so that the same providers can run it."""
    assert original.run_input is not None
    program = original.core.program
    if original.lock is None:
        fresh = next((one for one in fresh.variants if one.program.capabilities == program.capabilities), fresh)
        given = decode(fresh.input, RunInput)
        files = keep_carried_packages(original.run_input.workspace.files, given.workspace.files)
        workspace = msgspec.structs.replace(given.workspace, files=files)
        return replace(fresh, input=encode(msgspec.structs.replace(given, workspace=workspace)))
    if old := original.run_settings:
        given = decode(fresh.input, RunInput)
        kept = {name: getattr(old, name) for name in ("clock_ms", "has_real_clock", "skips_missing")}
        settings = msgspec.structs.replace(settings_of(given.workspace), **kept)
        fresh = replace(fresh, input=encode(_with_settings(given, settings)))
    else:
        assert fresh.lanes is not None
        first_edition = fresh.lanes.packing.older[-1]
        assert first_edition.name != SETTINGS_FILE
        fresh = packed_draft(fresh, first_edition)
    return replace(fresh, program=msgspec.structs.replace(fresh.program, entry=program.entry))


def _runtime_name(core: JobCore) -> str:
    return known.runtime.name if (known := runtime_of(core.program.digest)) else core.program.kind


def write_files(files: Mapping[str, bytes], folder: Path) -> None:
    """Write the files into a new directory. `Workspace` has checked that no path leaves it on Linux."""
    require_plain_names(files, "job")
    for path, content in files.items():
        (folder / path).parent.mkdir(parents=True, exist_ok=True)
        with (folder / path).open("xb") as file:  # a disk that ignores case must not lose one of two files
            file.write(content)


# The rest chooses the packages for a copy whose code was changed. No package of the original changes its version.


class OriginalPackages(NamedTuple):
    """The packages of the native job that is copied.

    `carried` holds the package files that were sent with the job, and `code` is the text of the job's source files.
    """

    lock: EnvironmentLock
    carried: Mapping[str, bytes]
    dependencies: tuple[bytes, ...]
    code: bytes

    def lock_for_copy(self, needs: JobNeeds, note: Callable[[str], None]) -> LockedPackages:
        """Return the locked package versions for the copy. Raises a UserError.

        A package index is queried only if the new code imports something that the original lacks.
        """
        (read,) = needs.steps
        files = {**self.carried, **{PACKAGES + path: content for path, content in read.guest_files().items()}}
        kept = LockedPackages(self.lock, tuple(RunFile(*file) for file in files.items()), self.dependencies)
        modules = {*(one.name for one in read.foreign), *needs.modules, *(["IPython"] if read.script.notebook else [])}
        if lacking := sorted(name for name in modules if not self._provides(name)):
            kept = self._add_packages(kept, lacking[0], needs, note)
        else:
            note("the copy has the same packages as the original")
        return kept._replace(versions={one.package: one.version for one in kept.lock.packages})

    def _provides(self, module: str) -> bool:
        """Guess whether the original job has `module`. A lock lists only packages, and not their modules.

        A false positive is safe: the import then fails at run time, so no result is computed with other packages.
        """
        if module in sys.stdlib_module_names or module in ("quorate", "__main__") or module in _top_names(self.carried):
            return True
        package = PACKAGE_OF.get(module, module.lower().replace("_", "-"))
        if any(one.package == package for one in self.lock.packages):
            return True
        is_imported = re.search(rb"\b(import|from) [^\n]*\b%b\b" % re.escape(module.encode()), self.code)
        return bool(is_imported) and module != "IPython"  # notebooks of release 0.3.0 had only a stub for IPython

    def _add_packages(
        self, kept: LockedPackages, module: str, needs: JobNeeds, note: Callable[[str], None]
    ) -> LockedPackages:
        from quorate.scripts.steps.locking import lock_packages  # slow to import

        problem = f"the new code needs {module}, which the original job does not have"
        if self.lock.conda or self.carried:
            message = f"{problem}, and a copy cannot add to conda packages or to the sender's own packages"
            raise MissingPackage(message, field="file", fix=_START_ANEW)
        fresh = lock_packages(needs, note)
        if fresh.lock.conda:
            raise MissingPackage(f"{problem}, and it needs conda packages", field="file", fix=_START_ANEW)
        wheels = {wheel.package: wheel for wheel in self.lock.wheels}
        for package, version in fresh.versions.items():
            if package in wheels and wheels[package].version != version:
                message = f"{problem}; adding it would change {package} from {wheels[package].version} to {version}"
                raise MissingPackage(message, field="file", fix=_START_ANEW)
        added = [f"{package} {version}" for package, version in sorted(fresh.versions.items()) if package not in wheels]
        note(f"the copy has the packages of the original, and adds {', '.join(added) or 'none'}")
        wheels = {wheel.package: wheel for wheel in fresh.lock.wheels} | wheels
        return fresh._replace(
            lock=EnvironmentLock(conda=(), wheels=tuple(wheels[package] for package in sorted(wheels))),
            dependencies=tuple(sorted({*kept.dependencies, *fresh.dependencies}, key=blob_digest)),
        )


def carried_packages(files: Iterable[RunFile]) -> dict[str, bytes]:
    """Return those files of a job that belong to packages, without the ones that Quorate itself adds."""
    return {
        file.path: file.content
        for file in files
        if file.path.startswith(PACKAGES)
        and not file.path.startswith(GUEST_PACKAGE)
        and file.path not in (STARTER, SETTINGS_FILE)
    }


def keep_carried_packages(original: Iterable[RunFile], fresh: tuple[RunFile, ...]) -> tuple[RunFile, ...]:
    """Return the `fresh` files, with the packages of the original if any of them would differ.

    This is for a copy in WebAssembly, whose packages are all among its files. Raises MissingPackage if the original's
    do not suffice.
    """
    old = carried_packages(original)
    new = carried_packages(fresh)
    changed = [path for path in new if _top_names([path]) <= _top_names(old) and old.get(path) != new[path]]
    if not changed:
        return fresh
    if lacking := _top_names(new) - _top_names(old):
        (other,) = _top_names(changed[:1])
        message = (
            f"the new code needs {min(lacking)}, which the original job does not have; adding it would change {other}"
        )
        raise MissingPackage(message, field="file", fix=_START_ANEW)
    files = {file.path: file.content for file in fresh if file.path not in new} | old
    return tuple(RunFile(*file) for file in sorted(files.items()))


def _top_names(paths: Iterable[str]) -> set[str]:
    """Return the top-level names of package files. `six.py` and `six-1.17.0.dist-info` count as one name."""
    return {re.split(r"[/.-]", path.removeprefix(PACKAGES))[0] for path in paths}
