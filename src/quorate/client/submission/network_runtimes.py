"""Asks the network whether a job should run in WebAssembly or natively, for `drafting/runtime_choice.py`.

`draft.lanes` has a script's forms for both runtimes. Offers are counted with quotes for placeholder programs
(`probes`), so the node never sees the job as packed for the runtime that is not chosen.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable
from contextlib import suppress
from dataclasses import replace
from functools import partial

from quorate.client.draft import Draft
from quorate.client.drafting.defaults import least_demanding, within_caps
from quorate.client.drafting.runtime_choice import (
    ADD_NATIVE_FIX,
    RuntimeChoice,
    RuntimeSupport,
    packed_draft,
    prepare_machine,
    unchosen_variants,
)
from quorate.client.keys.keyring import Keyring
from quorate.client.script_variants import ScriptVariants
from quorate.client.submission.submitter import Submitter
from quorate.errors import (
    CannotRunHere,
    ContradictoryOptions,
    Fix,
    IdempotencyConflict,
    Options,
    QuorateError,
    UserError,
    WorldError,
)
from quorate.execute.kinds import kind_of
from quorate.home.paths import is_local
from quorate.model.job import JobLimits
from quorate.model.job_parts.resources import PLAIN
from quorate.verify.methods import method_of

OFFERED_WITHIN_S = 30
POLL_S = 0.2
"""How long and how often to poll for offers after the native runtime is installed. Providers test it first."""


class NetworkRuntimes:
    def __init__(self, submitter: Submitter, keyring: Keyring, caps: JobLimits) -> None:
        self._submitter = submitter
        self._keyring = keyring
        self._caps = caps

    async def chosen(self, draft: Draft, key: str = "") -> Draft:
        """Return the draft packed for the chosen runtime. If `key` already names a job, use that job's runtime."""
        if draft.vote:
            return await self._find_own_model(draft, key) or await self._voted_model(draft)
        if key and draft.lanes and (known := await asyncio.to_thread(self._find_submitted, draft, draft.lanes, key)):
            return known
        if not (lanes := unchosen_variants(draft)):
            return draft
        prepare = partial(self._prepare, replace(draft, choices=lanes.native.probes), lanes.note)
        if draft.is_here or (self._submitter.placer.may_ask and draft.proof == draft.usual_proof):
            # Try the user's own node first, so that the choice of runtime does not turn a local job into a paid one.
            own = RuntimeChoice(draft, lanes, RuntimeSupport(self._own_node, prepare))
            with suppress(*(() if draft.is_here else (UserError, WorldError))):
                packing = await own.packing()
                if draft.is_here or await self._own_node(packed_draft(draft, packing)):
                    return own.chosen(packing)
        choice = RuntimeChoice(draft, lanes, RuntimeSupport(self._operators, prepare, method_of(draft.proof).places))
        return choice.chosen(await choice.packing())

    async def _find_own_model(self, draft: Draft, key: str) -> Draft | None:
        """Return the draft of a model job if the user's own node runs it, which needs no native runtime."""
        plain = replace(draft, vote=None)
        try:
            if key and self._keyring.submitted(key, plain.fingerprint):
                return plain
        except IdempotencyConflict:  # the key may name the native job, although the node is free by now
            return plain if draft.is_here else None
        (placed,) = await self._submitter.placer.placed([plain])
        return placed if placed.is_here else None

    async def _voted_model(self, draft: Draft) -> Draft:
        """Return the draft of a model job for the native runtime, which is required for a vote on its results.

        Raises a UserError if that runtime is unavailable. If no provider can run the model at all, the quote reports
        it.
        """
        from quorate.client.drafting.voted_models import native_draft

        native = native_draft(draft)
        kind_of(draft.program).require_options(self._submitter.placer.core(draft))
        error = await self._prepare(native, lambda line: None)
        if not await self._operators(native) and (error or await self._operators(draft)):
            error = error or UserError("no provider offers it, or a policy forbids it", fix=ADD_NATIVE_FIX)
            message = (
                f"the proof method {draft.proof.method} compares the results of providers, but a model needs the "
                f"runtime native for that: {error.message}"
            )
            raise ContradictoryOptions(
                message, field="proof", fix=Fix.join(", or ", (Fix("use ", Options(proof="spot")), error.advice))
            )
        return native

    def _find_submitted(self, draft: Draft, lanes: ScriptVariants, key: str) -> Draft | None:
        with suppress(IdempotencyConflict):
            if not self._keyring.submitted(key, draft.fingerprint):
                return None
        order = (lanes.native, lanes.webassembly) if lanes.prefers_native else (lanes.webassembly, lanes.native)
        for runtime in order[:1] if lanes.forced_by else order:
            with suppress(UserError, WorldError):
                for packing in (runtime.pack(), *runtime.pack().older):
                    other = packed_draft(draft, packing.finish(), is_chosen=True)
                    with suppress(IdempotencyConflict):
                        if self._keyring.submitted(key, other.fingerprint):
                            return other
        return None

    async def _operators(self, draft: Draft) -> set[str]:
        """Return the operators that offer to run the draft.

        Its resources are ignored, because the job's own quote reports if no machine has them.
        """
        probe = replace(least_demanding(within_caps(draft, self._caps)), resources=PLAIN)
        try:
            return {offer.operator for offer in (await self._submitter.quote(probe, 0)).offers}
        except UserError:  # a policy or a cap forbids this kind of program
            return set()

    async def _own_node(self, draft: Draft) -> set[str]:
        with suppress(CannotRunHere):
            if (await self._submitter.placer.placed([draft]))[0].is_here:
                return {"own"}
        return set()

    async def _prepare(self, draft: Draft, note: Callable[[str], None]) -> QuorateError | None:
        from quorate.execute.native.store import NativeStore

        if not is_local(str(self._submitter.home)):
            return None
        was_installed = NativeStore().is_installed()
        if (error := await prepare_machine(note)) or was_installed:
            return error
        deadline = time.monotonic() + OFFERED_WITHIN_S
        while time.monotonic() < deadline:
            if max([len(await self._operators(probe)) for probe in draft.variants]) >= method_of(draft.proof).places:
                break
            await asyncio.sleep(POLL_S)
        return None
