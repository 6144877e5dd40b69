"""Chooses a script's runtime ("lane"), native or WebAssembly, for a network or this machine, and packs its draft.

A script that prefers native runs natively if its options allow that, enough operators offer it, and its wheels can be
locked. Otherwise it runs in WebAssembly, with a note. Other scripts run natively only if WebAssembly cannot run them.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import suppress
from dataclasses import replace
from typing import TYPE_CHECKING, NamedTuple

import msgspec

from quorate.client.draft import Draft
from quorate.client.drafting.defaults import enough_operators, preparation_ms, processor_ms_of_run
from quorate.client.results.array_elements import packed, with_workspace
from quorate.client.script_variants import Choices, Packing, ScriptVariant, ScriptVariants
from quorate.environments.version_options import NEAREST, UnmetPin
from quorate.errors import (
    BadScript,
    ContradictoryOptions,
    Fix,
    MissingPackage,
    QuorateError,
    UnsupportedMachine,
    UserError,
    WorldError,
    cause_and_fix,
)
from quorate.execute.native import host_requirements
from quorate.execute.native.program import lock_of
from quorate.execute.runtimes.published import published, runtime_of
from quorate.execute.sandbox.command import LAYERS
from quorate.files.user_notes import ProgressNote
from quorate.model.buying import STOPPABLE
from quorate.model.program import GIVEN
from quorate.model.runs.workspace import PACKAGES, RunInput
from quorate.model.serialization.codec import decode
from quorate.verify.methods import method_of

if TYPE_CHECKING:
    from quorate.environments.pure.pin_checks import OtherEnvironment

ADD_NATIVE_FIX = "on each provider, install your release and run quorate runtime add native"
DATA_ON_DISK = (
    "while the job runs, its data sets are stored unsealed on the providers' disks; --runtime python keeps them sealed"
)
FILES_ON_DISK = "while the job runs, its large files are stored unsealed on the providers' disks"
NO_JURY = "no jury can judge a native job, even a public one"
IMPORTS_MS, SLOW_IMPORTS_MS = 1_000, 5_000
"""The usual and the slow time for a native run to import its libraries. In WebAssembly they are preloaded."""


class RuntimeSupport(NamedTuple):
    """Where a job may run. `operators` returns the operators that offer a draft's program, and the job needs `places`
    of them. `prepare` sets up the native runtime if the user's machine must do so, and returns an error if it
    cannot."""

    operators: Callable[[Draft], Awaitable[set[str]]]
    prepare: Callable[[], Awaitable[QuorateError | None]]
    places: int = 1
    is_this_machine: bool = False


class RuntimeChoice:
    """Chooses one draft's runtime. `why_not` is the reason why a script that prefers native does not run natively."""

    def __init__(self, draft: Draft, lanes: ScriptVariants, place: RuntimeSupport) -> None:
        self._draft = draft
        self._lanes = lanes
        self._place = place
        self._offers: dict[tuple[bytes, str], set[str]] = {}
        self.why_not: QuorateError | None = None

    async def packing(self) -> Packing:
        """Return the job packed for the runtime that suits the offers. Raises a UserError or a WorldError if neither
        runtime can run the script."""
        with self._lanes.explaining_failure():
            return await self._pack_best_runtime()

    async def _pack_best_runtime(self) -> Packing:
        lanes = self._lanes
        if lanes.forced_by:
            return await self._forced()
        if conflict := _find_conflict(self._draft):
            return await self._webassembly_only(UserError(conflict[1], fix=f"omit --{conflict[0]}"))
        if lanes.is_anonymous:
            why = "the list of its wheels would be public, and could identify you"
            return await self._webassembly_only(UserError(why, fix="accept that with --runtime native"))
        self.why_not = _find_drawback(self._draft)
        if lanes.native_loss:
            await self._reject_forced_switch()
        if self.why_not or not (lanes.prefers_native or (lanes.may_measure_time and not lanes.native_loss)):
            with suppress(UserError, WorldError):
                if await self._count((packing := await _pack(lanes.webassembly)).choices):
                    return packing
        if problem := await self._place.prepare():
            return await self._webassembly_only(problem)
        return await self._by_offers()

    async def _reject_forced_switch(self) -> None:
        """Raise UnmetPin if only the project's required versions would force a WebAssembly script to run natively."""
        from quorate.environments.pure.pin_checks import OtherEnvironment

        try:
            await _pack(self._lanes.webassembly)
        except UnmetPin as error:
            what = f"{error.message}; natively, {self._lanes.native_loss}"
            other = Fix("stay in WebAssembly with ", NEAREST)
            if isinstance(error, OtherEnvironment):
                other = await self._suggest_offered(error)
            raise UnmetPin(what, field=error.field, fix=Fix("choose --runtime native, or ", other)) from None
        except (UserError, WorldError):
            return  # WebAssembly cannot run it for another reason, so there is no choice to make

    def chosen(self, packing: Packing) -> Draft:
        """Show the user the notes about `packing`, and return the draft with that packing as its final choice."""
        runtime = runtime_of(packing.choices[0][0].digest)
        if runtime and self._lanes.prefers_native:
            one_core = " on one core" if self._draft.resources.cpu_cores > 1 else ""
            self._lanes.note(f"the script runs in WebAssembly{one_core}, not natively: {self.why_not or ''}")
        if not runtime:
            self._warn_of_native()
        for line in packing.notes:
            self._lanes.note(line)
        return packed_draft(self._draft, packing, is_chosen=True)

    def _warn_of_native(self) -> None:
        """Warn about a native run. Raises ContradictoryOptions if imports would use up an array's default budget."""
        draft, time_ms = self._draft, processor_ms_of_run(self._draft)
        if draft.elements > 1 and time_ms < IMPORTS_MS:
            message = (
                f"the array's time limit is too short: each of {draft.elements:,} native runs imports its packages "
                f"again, and has only about {time_ms} ms"
            )
            fix = "give each run a list of items, or set a budget and more hours"
            if draft.hold != "named" and not draft.is_here:
                raise ContradictoryOptions(message, field="array", fix=fix)
            self._lanes.note(f"{message}; fix: {fix}")
        on_disk = FILES_ON_DISK if draft.local_files else DATA_ON_DISK
        for line, applies in ((on_disk, draft.data or draft.local_files), (NO_JURY, not draft.private)):
            if applies and not (draft.is_here or self._place.is_this_machine):
                self._lanes.note(line)

    async def _forced(self) -> Packing:
        if conflict := _find_conflict(self._draft):
            message = f"the script must run natively because of {self._lanes.forced_by}, but {conflict[1]}"
            raise ContradictoryOptions(message, field=conflict[0], fix="omit one of them")
        if problem := await self._place.prepare():
            raise ContradictoryOptions(
                f"the native runtime cannot run on this machine: {problem.message}",
                field="runtime",
                fix=problem.fix or "omit --runtime native",
            )
        return await _pack(self._lanes.native)

    async def _by_offers(self) -> Packing:
        """Choose the runtime by how many operators offer each, with the same rule as `best_offered`."""
        lanes = self._lanes
        await asyncio.gather(*(self._count((one,)) for one in (*lanes.native.probes, *lanes.webassembly.probes)))
        native = await self._count(lanes.native.probes)
        everyone = len(set[str]().union(*self._offers.values()))
        why = f"only {native} of {everyone} operators offer native"
        self.why_not = UserError(
            why if native else "no provider offers native, or a policy forbids it", fix=ADD_NATIVE_FIX
        )
        if everyone and not native:
            return await self._webassembly_only(self.why_not)
        if native < enough_operators(self._place.places, everyone):
            with suppress(UserError, WorldError):
                packing = await _pack(lanes.webassembly)
                if not native or await self._count(packing.choices) > native:
                    return packing
        try:
            return await _pack(lanes.native)
        except UnmetPin:
            raise
        except (MissingPackage, BadScript, WorldError) as error:
            self.why_not = error
            with suppress(UserError, WorldError):
                if await self._count((packing := await _pack(lanes.webassembly)).choices):
                    return packing
            raise

    async def _webassembly_only(self, why_not: QuorateError) -> Packing:
        from quorate.environments.pure.pin_checks import OtherEnvironment

        self.why_not = why_not
        try:
            return await _pack(self._lanes.webassembly)
        except OtherEnvironment as error:
            what = f"{error.message}; the script needs the runtime native, but {why_not.message}"
            fix = Fix.join("; or ", (await self._suggest_offered(error), why_not.advice))
            raise UnmetPin(what, field=error.field, fix=fix) from None
        except (MissingPackage, BadScript) as error:
            try:
                native = await _pack(self._lanes.native)
            except (UserError, WorldError):
                raise error from None
            raise _needs_native_error(error, native, why_not) from None

    async def _suggest_offered(self, error: OtherEnvironment) -> Fix:
        """Return the advice to name the runtime that most operators have, so that the next attempt can run."""
        from quorate.client.drafting.script_runtimes import choices_of

        counts = [await self._count(choices_of([runtime], None)) for runtime in error.runtimes]
        return error.suggest(error.runtimes[counts.index(max(counts))])

    async def _count(self, choices: Choices) -> int:
        """Return the most operators that offer one of `choices`, stopping at the first choice with enough of them."""
        counts = [0]
        for variant in replace(self._draft, choices=choices).variants:
            key = (variant.program.digest, variant.program.entry)
            if key not in self._offers:
                self._offers[key] = await self._place.operators(replace(variant, choices=()))
            counts.append(len(self._offers[key]))
            if counts[-1] >= self._place.places:
                break
        return max(counts)


def unchosen_variants(draft: Draft) -> ScriptVariants | None:
    return draft.lanes if draft.lanes and not draft.lanes.is_chosen else None


def first_packed(draft: Draft) -> Draft:
    """Pack a new draft at once if its runtime is forced, or if it prefers WebAssembly and can run there."""
    if draft.lanes and draft.lanes.forced_by:
        with draft.lanes.explaining_failure():
            return packed_draft(draft, draft.lanes.native.pack())
    if draft.lanes and not draft.lanes.prefers_native:
        with suppress(UserError):  # it may still run natively
            return packed_draft(draft, draft.lanes.webassembly.pack())
    return draft


def in_webassembly(draft: Draft) -> Draft:
    """Pack the draft for a feature that needs WebAssembly. A draft forced to native is unchanged, and fails later."""
    lanes = unchosen_variants(draft)
    if not lanes or lanes.forced_by:
        return draft
    with lanes.explaining_failure():
        return packed_draft(draft, lanes.webassembly.pack(), is_chosen=True)


def in_oldest_edition(draft: Draft) -> Draft:
    """Return the draft in the oldest edition that can run it. Maps are named by that, so an upgrade renames none."""
    older = draft.lanes.packing.older if draft.lanes else ()
    return packed_draft(draft, older[-1]) if older else draft


def packed_draft(draft: Draft, packing: Packing, *, is_chosen: bool = False) -> Draft:
    """Return the draft with its packing replaced by `packing`. Raises TooLarge."""
    assert draft.lanes is not None
    assert draft.origin is not None
    before, lanes = draft.lanes.packing, draft.lanes._replace(packing=packing, is_chosen=is_chosen)
    if packing is before:
        return replace(draft, lanes=lanes)
    given = decode(draft.input, RunInput)
    dropped = {file.path for file in (*before.files, *packing.files)}
    files = [*(file for file in given.workspace.files if file.path not in dropped), *packing.files]
    files.sort(key=lambda file: file.path)
    workspace = msgspec.structs.replace(given.workspace, name=packing.name, files=tuple(files))
    more_ms = (
        0
        if lanes.has_named_clock
        else preparation_ms(*packing.choices[0]) - preparation_ms(draft.program, draft.module)
    )
    added = (file.path for file in packing.files if not file.path.startswith(PACKAGES))
    sent = (*(path for path in draft.origin.sent if path not in dropped), *added)
    return replace(
        draft.with_longer_transfer(more_ms),
        lanes=lanes,
        choices=packing.choices,
        dependencies=packing.dependencies,
        input=with_workspace(packed(draft.private, given.inputs), workspace, given.arguments),
        origin=msgspec.structs.replace(
            draft.origin,
            job=packing.job,
            packages=packing.packages,
            private_packages=packing.private,
            lookups=packing.lookups,
            spare=packing.spare,
            unchecked_imports=packing.unchecked_imports,
            sent=sent,
        ),
    ).variants[0]


async def prepare_machine(
    note: Callable[[str], None], *, is_own: bool = False, on_downloaded: Callable[[], None] = lambda: None
) -> QuorateError | None:
    """Install the native root file system if needed. Return why this machine cannot run natively, or None.

    The user's own runs (`is_own`) need no namespaces. See `install_root` for `on_downloaded`.
    """
    if lack := host_requirements.lack(is_own=is_own):
        return UnsupportedMachine(lack.message, fix=lack.fix)
    from quorate.client.transport.package_download import from_peers
    from quorate.execute.native.install import install_root
    from quorate.execute.native.selftest import self_test_once
    from quorate.execute.native.store import NativeStore

    try:
        await install_root(NativeStore(), lambda line: note(ProgressNote(line)), from_peers, on_downloaded)
    except (UserError, WorldError) as error:
        return error
    if problem := await self_test_once(NativeStore()):
        cause, fix = cause_and_fix(problem)
        return UnsupportedMachine(cause, fix=fix)
    return None


async def _pack(lane: ScriptVariant) -> Packing:
    return await asyncio.to_thread(lane.pack)


def _find_drawback(draft: Draft) -> UserError | None:
    """Return why WebAssembly would serve the job better, or None."""
    if draft.resources.cpu_cores > 1:
        return None
    if not draft.private:
        why = "a jury can judge a public job only in WebAssembly"
        return UserError(why, fix="do without a jury, with --runtime native")
    if (time_ms := processor_ms_of_run(draft)) < SLOW_IMPORTS_MS:
        why = f"a run has only about {time_ms:,} ms, and native imports are slow"
        return UserError(why, fix="insist with --runtime native")
    return None


def _find_conflict(draft: Draft) -> tuple[str, str] | None:
    """Return the first option that a native script cannot honour, with the reason, or None."""
    for option, is_given, why in (
        ("privacy", draft.tier.enclave, "cannot run in an enclave"),
        ("metadata", draft.tier.step_ms, "reveals its wheels and its running time, so it cannot be padded"),
        ("buy", draft.buy and draft.buy.hold == STOPPABLE, "cannot save its work when it is preempted"),
        ("resume", draft.continues, "cannot resume from saved work"),
        ("proof", method_of(draft.proof).is_checked_by_owner, "is not run again for a spot check"),
        ("fuel", "fuel" not in draft.left_open, "counts time (--run-seconds), not instructions"),
        ("without", set(GIVEN) - set(draft.program.given), "cannot be denied clock, environment, files or random"),
        ("jail_layers_min", set(draft.demands.jail_layers_min) - set(LAYERS), "runs with other jail layers"),
    ):
        if is_given:
            return option, f"a native script {why}"
    return None


def _needs_native_error(error: QuorateError, native: Packing, why_not: QuorateError) -> QuorateError:
    what = error.message
    wheels = [wheel for wheel in lock_of(native.choices[0][1]).wheels if wheel.package not in published()[-1].packages]
    compiled = [wheel.package for wheel in wheels if not wheel.file_name.endswith("-any.whl")]
    if isinstance(error, MissingPackage) and compiled:
        what = f"{next((name for name in native.named if name in compiled), compiled[0])} is compiled"
    what = f"{what}; the script needs the runtime native, but {why_not.message}"
    return type(error)(what, field=error.field, fix=why_not.fix or error.advice)
