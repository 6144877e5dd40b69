"""Submits drafts: seals them, signs them in batches, uploads missing blobs, verifies each draw and wraps the keys.

To *wrap* a job's key is to encrypt it for each provider that was drawn. The next batch is sealed and sent while the
draws of earlier batches are still pending. If a draw is invalid, no key is wrapped, the job is cancelled, and the error
names the check that failed.
"""

from __future__ import annotations

import asyncio
import contextlib
import secrets
import threading
import time
from collections.abc import AsyncIterator, Callable, Container, Iterable, Iterator, Sequence
from dataclasses import replace
from functools import cached_property
from pathlib import Path
from typing import TYPE_CHECKING, NamedTuple

import msgspec
from cachetools import FIFOCache, LRUCache

from quorate.api import endpoints
from quorate.api.endpoints import JobName, NamedBlob, access
from quorate.api.error_codes import error_named
from quorate.client import wall_clock
from quorate.client.checks.draw_verifier import Drawn, DrawVerifier
from quorate.client.draft import Draft, ModelTerms
from quorate.client.drafting.defaults import BUDGET_DEFAULT_MICRO
from quorate.client.hooks.job_hook import JobHook
from quorate.client.keys.job_keys import KeyFinder
from quorate.client.keys.keyring import POLICIES_FILE, KeptModel, Keyring, owner_folder
from quorate.client.keys.sealed_arguments import with_sealed_arguments
from quorate.client.keys.sealing import Parties, SealedModule, quoted_core, seal, wraps_of
from quorate.client.models.split_files import OwnSplits
from quorate.client.submission.large_jobs import add_sealing_time, assume_data_set, attach_data_set, name_image
from quorate.client.submission.placement import Placer
from quorate.client.submission.spot_checks import is_drawn
from quorate.client.transport.api_client import ApiClient
from quorate.client.transport.repetition import follows_loss, name_submitted_job
from quorate.client.transport.response_checks import error_without_result
from quorate.client.transport.upload_progress import UploadProgress
from quorate.crypto.digests import KEY_BYTES, blob_digest
from quorate.crypto.sealing import sealed_bytes
from quorate.crypto.vault import Vault
from quorate.errors import (
    IdempotencyConflict,
    InvalidField,
    PeerError,
    QuorateError,
    UnknownJob,
    UserError,
    WorldError,
)
from quorate.execute.containers.task import IMAGE_PATH, split_off_image
from quorate.market.slot_waits import extend_transfer_ms
from quorate.model.enclave import EvidenceOrder
from quorate.model.job import Job
from quorate.model.protocols import awaits_upgrade
from quorate.model.responses.views import Ids, JobView, Quote
from quorate.model.submission import Accepted, Await, Draws, JobIds, JobWraps, Order, QuoteRequest, Submission, Wraps
from quorate.model.units import KIB, MIB, Digest, JobId, MicroCredits, Millis
from quorate.privacy.sealed_programs import count_sealable, seal_module
from quorate.privacy.tier import JobKeys, SealedJob, Tier
from quorate.privacy.tiers import tier_of
from quorate.verify.methods import method_of

if TYPE_CHECKING:
    from quorate.client.data.datasets import DataProgress
    from quorate.client.policies import OwnPolicies
    from quorate.model.job_parts.dataset import DataSet
    from quorate.model.runs.large_files import LocalFile

BATCH_JOBS = 64
BATCH_BYTES = 8 * MIB
INLINE_BYTES_MAX = 256 * KIB
"""A larger blob is uploaded separately, before the submission that refers to it."""
DRAW_WAIT_MS = 500
FINISHED_MAX = 4_096  # the most job ids that `has_finished` remembers
KEY_CHARACTERS_MAX = 128
UPLOAD_VALID_NS = 24 * 3_600 * 10**9
"""How long the client assumes that the node still has an uploaded program. The node deletes unused programs."""
CLAIM_S = 60.0  # how long to wait for the lock on an idempotency key
CLAIM_AGAIN_S = 0.02

MODULES_MAX = 256  # the most sealed modules whose digests and keys are cached


class Submitter:
    """Submits jobs for one requester at one node."""

    def __init__(
        self,
        parties: Parties,
        draw_verifier: DrawVerifier,
        keyring: Keyring,
        api: ApiClient,
        hook_for: Callable[[Tier], JobHook | None],
        home: Path | None,
    ) -> None:
        self._parties = parties
        self._draw_verifier = draw_verifier
        self._keyring = keyring
        self._api = api
        self.draw = secrets.token_bytes
        self._hook_for = hook_for
        self.home = home or owner_folder(keyring.folder).parent
        """The directory that holds the user's enclave rules and policies."""
        self.keys = KeyFinder(draw_verifier.identity, keyring, api)
        self.placer = Placer(parties, api, draw_verifier.genesis.caps.limits)
        self._programs = ProgramSealer(parties)
        self.splits = OwnSplits(keyring.folder)
        self.upload_progress: DataProgress | None = None
        self._uploaded: set[Digest] = set()
        self._uploading = asyncio.Lock()
        self._uploaded_since_ns = time.time_ns()
        self._fresh: dict[JobId, tuple[Job, JobKeys]] = {}
        self._finished: FIFOCache[JobId, None] = FIFOCache(FINISHED_MAX)

    @cached_property
    def policies(self) -> OwnPolicies:
        from quorate.client.policies import OwnPolicies

        return OwnPolicies(self.home, self._api)

    async def submit(self, draft: Draft, key: str = "") -> JobId:
        """Submit one job, under the idempotency `key` if there is one (docs/spec/protocol.md, R14).

        If the job ended before the draw, raise its error.
        """
        if len(key) > KEY_CHARACTERS_MAX:
            limit = f"{KEY_CHARACTERS_MAX} characters"
            raise InvalidField(
                f"the client key has {len(key)} characters, which is too long",
                field="key",
                limit=limit,
                fix="choose a shorter key",
            )
        async with self._lock_key(key):
            job = (await self._known(draft, key)) if key else None
            draws = None
            if job is None:
                (draft,) = await self.placer.placed([draft])
                job, draws = await self._send_one(draft, key)
        try:
            if draws and draws.draws:
                await self._wrap(draws, {job})
            elif _needs_wraps(draft):
                views = await self.wrap_when_drawn([job])
                if views and views[0].ended and not views[0].has_result:
                    raise error_without_result(views[0])
        except QuorateError as error:
            name_submitted_job(error, job.hex())
            raise
        return job

    async def _send_one(self, draft: Draft, key: str) -> tuple[JobId, Draws | None]:
        try:
            accepted = await self._send_batch([draft], key, _draw_wait_ms(draft))
        except IdempotencyConflict:
            # An earlier process may have been killed while it sent this job, which reached the node only now.
            if (job := await self._known(draft, key)) is None:
                raise
            return job, None
        return JobId(accepted.jobs[0]), accepted.draws

    async def submit_unwrapped(self, draft: Draft) -> JobId:
        """Submit a job without wrapping its key, because it needs the keys of other owners too."""
        job = JobId((await self._send_batch([draft], "")).jobs[0])
        del self._fresh[job]
        return job

    async def own_wraps(self, job: JobId, answer: Draws) -> JobWraps:
        """Verify the draw and return this client's wrapped keys, without sending them."""
        value, keys = await self._loaded(job)
        drawn = self._draw_verifier.check(answer.draws[0], self._draw_verifier.evidence(answer), value, job)
        (await self._policy_check(answer))(value, drawn)
        return self._wraps(value, keys, drawn)

    @contextlib.asynccontextmanager
    async def _lock_key(self, key: str) -> AsyncIterator[None]:
        """Lock an idempotency key, so that a concurrent submission waits and then finds the job of the first."""
        if not key:
            yield
            return
        deadline = time.monotonic() + CLAIM_S
        while True:
            try:
                lock = self._keyring.claim(key)
                break
            except WorldError:
                if time.monotonic() > deadline:
                    raise IdempotencyConflict(
                        "another process is submitting with this idempotency key", field="key", fix="try again"
                    ) from None
                await asyncio.sleep(CLAIM_AGAIN_S)
        try:
            yield
        finally:
            lock.release()

    async def submit_many(self, drafts: Sequence[Draft]) -> list[JobId]:
        """Submit many jobs, and return their ids in the order of `drafts`."""
        jobs: list[JobId] = []
        waiting: asyncio.Queue[list[JobId] | None] = asyncio.Queue()
        wrapping = asyncio.create_task(self._wrap_from(waiting))
        try:
            for batch in _batches(await self.placer.placed(drafts)):
                if wrapping.done():
                    break
                sent = [JobId(job) for job in (await self._send_batch(batch, "")).jobs]
                jobs.extend(sent)
                waiting.put_nowait([job for job, draft in zip(sent, batch, strict=True) if _needs_wraps(draft)])
            waiting.put_nowait(None)
            await wrapping
        finally:
            wrapping.cancel()
            await asyncio.wait([wrapping])
        return jobs

    async def knows(self, draft: Draft, key: str) -> bool:
        async with self._lock_key(key):
            return await self._known(draft, key) is not None

    async def _known(self, draft: Draft, key: str) -> JobId | None:
        """Return the job that was submitted under this key, if the node has it.

        Its submission can be continued, because its keys can be recovered with the vault.
        """
        fingerprint = draft.fingerprint
        if job := self._keyring.submitted(key, fingerprint):
            if await self._is_at_node(job):
                return job
            self._keyring.doubt(key, job)
        for job in self._keyring.doubted(key, fingerprint):
            if await self._is_at_node(job):
                self._keyring.remember(key, job, fingerprint)
                return job
        return None

    async def _is_at_node(self, job: JobId) -> bool:
        try:
            await self._api.ask(endpoints.status, JobName(job.hex()))
        except UnknownJob:
            return False
        return True

    async def quote(self, draft: Draft, colluders_per_mille: int) -> Quote:
        if not 0 <= colluders_per_mille <= 1000:
            limit = "0 to 1000 per mille"
            raise InvalidField(
                f"{colluders_per_mille} is not a valid share of colluding providers",
                field="colluders",
                limit=limit,
                fix="pass a value such as 200",
            )
        draft = self._choose_program(draft)
        prepared = self._prepared(with_sealed_arguments(assume_data_set(draft)))
        core = quoted_core(prepared, self._parties, Millis(wall_clock.now_ms()), _count_sealable(draft))
        draft.tier.public.require_options(core)
        if method_of(draft.proof).is_proved and (verifier := self._draw_verifier.genesis.verifier):
            from quorate.verify.stark.network_system import load_network_system

            load_network_system(verifier)  # nobody should pay for a proof that this client cannot check
        if draft.split and draft.split.terms.epsilon_milli:
            self.splits.affordable(draft.split.model, draft.split.terms.epsilon_milli)
        sent_bytes = sealed_bytes(len(draft.input)) if draft.private else len(draft.input)
        billed_bytes = sent_bytes if draft.program.function else 0
        shown = draft.module if draft.tier.is_joint else b""
        quote = await self._api.ask(endpoints.quote, QuoteRequest(core, shown, billed_bytes, colluders_per_mille))
        who_sees = tuple(name_image(sentence, draft) for sentence in quote.who_sees)
        # overrides the node's values
        return msgspec.structs.replace(quote, seals_program=bool(core.sealed_modules), who_sees=who_sees)

    async def within_quota(self, draft: Draft) -> Draft:
        """Lower the default budget to at most a quarter of what the user's tenant may spend in a day."""
        if not self._api.signs_in or draft.budget_micro != BUDGET_DEFAULT_MICRO:
            return draft
        quotas = (await self._api.ask(access.who_calls, None)).quotas
        if quotas is None or not quotas.spend_day_micro:
            return draft
        return replace(draft, budget_micro=MicroCredits(min(draft.budget_micro, -(-quotas.spend_day_micro // 4))))

    def _choose_program(self, draft: Draft) -> Draft:
        hook = self._hook_for(draft.tier)
        return hook.choose_program(draft) if hook else draft

    def _prepared(self, draft: Draft) -> Draft:
        hook = self._hook_for(draft.tier)
        return self._fit_slot_wait(hook.prepare(draft) if hook else add_sealing_time(draft))

    def _fit_slot_wait(self, draft: Draft) -> Draft:
        """Shorten the default wait for a free provider to what this network allows at no extra cost, and separate it
        from the transfer timeout."""
        if not draft.waits_by_default:
            return draft
        least = draft.without_slot_wait().timeouts
        has_bond = bool(draft.demands.bond_micro)
        until_start_ms = extend_transfer_ms(least, draft.proof, self._draw_verifier.genesis, has_bond=has_bond)
        fitted = draft.without_slot_wait(until_start_ms)
        # A job that limits its bandwidth may need the whole time for its transfer.
        if draft.resources.bandwidth_bytes_per_s:
            return fitted
        return replace(fitted, timeouts=msgspec.structs.replace(least, wait_ms=until_start_ms - least.transfer_ms))

    async def upload_local_files(self, drafts: Sequence[Draft]) -> list[Draft]:
        """Upload the drafts' local files as data sets, and return drafts that refer to those data sets."""
        sets: dict[tuple[LocalFile, ...], DataSet | None] = {}
        complete = []
        for draft in drafts:
            attached = draft
            for files in filter(None, split_off_image(draft.local_files)):
                attached = replace(attached, local_files=files)
                if files not in sets:
                    sets[files] = await self._upload(attached)
                attached = attach_data_set(attached, sets[files])
            complete.append(attached)
        return complete

    async def _upload(self, draft: Draft) -> DataSet | None:
        from quorate.client.data.automatic_data import AutomaticData
        from quorate.client.data.datasets import DataSets

        if not any(file.size_bytes for file in draft.local_files):
            return None
        assume_data_set(draft)  # fails before any file is read if the job cannot have a data set
        sets = DataSets(self._draw_verifier.identity, self._keyring, self._api, self.draw)
        # A container's program identifies its image, but says nothing about its inputs.
        content = draft.program.digest if draft.local_files[0].path == IMAGE_PATH else b""
        return await AutomaticData(sets, self._keyring).upload(draft.local_files, self.upload_progress, content)

    async def _require_members(self, draft: Draft) -> None:
        """Raise the quote's error if the job cannot get the operators that it needs, before any input is sent."""
        quoted = await self.quote(draft, 0)
        if quoted.error:
            raise error_named(quoted.error, quoted.detail)

    async def _send_batch(self, drafts: Sequence[Draft], key: str, wait_ms: int = 0) -> Accepted:
        """Seal, sign and send jobs."""
        for draft in drafts:
            if draft.tier.enclave:
                from quorate.home.enclave_rules import require_family

                require_family(draft.tier.enclave, self.home)
            spends = draft.split and draft.split.terms.epsilon_milli
            if draft.tier.is_joint or draft.demands.operators or spends or method_of(draft.proof).is_proved:
                await self._require_members(draft)
        complete = await self.upload_local_files(drafts)
        if step_ms := max(draft.tier.step_ms for draft in drafts):
            await asyncio.sleep((-time.time_ns() // 1_000_000) % step_ms / 1000)  # hides when the job was made
        if abs(time.time_ns() - self._uploaded_since_ns) > UPLOAD_VALID_NS:
            self._uploaded = set()
            self._uploaded_since_ns = time.time_ns()
        await self._upload_programs(complete)
        sealed, programs = await asyncio.to_thread(self._seal_all, complete)
        if key:
            self._keyring.remember(key, sealed[0].job_id, drafts[0].fingerprint)
        try:
            inline = await self._send_blobs(programs, sealed)
            wraps = [await self.placer.wrap(draft, made) for draft, made in zip(drafts, sealed, strict=True)]
            signed, stamp = self._draw_verifier.sign_jobs([(job.job_id, job.body) for job in sealed])
            submission = Submission(
                orders=tuple(
                    Order(job=job, key=key, name=draft.listed_name, kept=made.kept, wrap=wrap)
                    for job, draft, made, wrap in zip(signed, drafts, sealed, wraps, strict=True)
                ),
                stamps=(stamp,),
                bundles=(self._draw_verifier.identity.bundle,),
                blobs=inline,
                wait_ms=wait_ms,
            )
            accepted = await self._api.ask(endpoints.submit, submission, wait_ms)
        except QuorateError as error:
            self._clean_up(sealed, key, error)
            self._uploaded.difference_update(blob for each in sealed for blob in each.job.core.module_blobs)
            raise
        if accepted.jobs != tuple(job.job_id for job in sealed):
            raise QuorateError(
                "the node responded with other job ids than those submitted",
                fix="use the same release of Quorate for the client and the node",
            )
        self.keys.remember((job.job_id, job.keys) for job in sealed if not method_of(job.job.core.proof).is_proved)
        self._uploaded.update(programs)
        self._finish(job.job_id for job, draft in zip(sealed, drafts, strict=True) if not _needs_wraps(draft))
        return accepted

    async def _upload_programs(self, drafts: Sequence[Draft]) -> None:
        """Upload large sealed programs one at a time. The jobs of a batch are submitted concurrently, and each would
        otherwise encrypt and send the same image."""
        for draft in drafts:
            if _count_sealable(draft) and sum(map(len, draft.modules.values())) > MIB:
                async with self._uploading:
                    blobs: dict[Digest, bytes] = {}
                    vault = self._keyring.vault(self.draw)
                    await asyncio.to_thread(self._programs.seal, draft, vault, self._uploaded, blobs)
                    await self._upload_blobs(await self._missing(blobs))
                    self._uploaded.update(blobs)

    def _seal_all(self, drafts: Sequence[Draft]) -> tuple[list[SealedJob], dict[Digest, bytes]]:
        """Return the sealed jobs, and the program blobs that the node may not have yet."""
        vault = self._keyring.vault(self.draw) if any(draft.tier.wraps_keys for draft in drafts) else None
        now = Millis(wall_clock.now_ms())
        programs: dict[Digest, bytes] = {}
        sealed = []
        drafts = [self._choose_program(draft) for draft in drafts]
        for draft in drafts:
            modules = self._programs.seal(draft, vault, self._uploaded, programs)
            sealed.append(seal(self._prepared(draft), self._parties, now, self.draw, vault, modules))
        for each, draft in zip(sealed, drafts, strict=True):
            if draft.split:
                self.splits.begin(each.job_id, draft.split)
        bought = (each for each, draft in zip(sealed, drafts, strict=True) if not draft.is_here)
        fresh = {each.job_id: (each.job, each.keys) for each in bought if each.keys is not None}
        if names := {each.job_id: draft.name for each, draft in zip(sealed, drafts, strict=True) if draft.name}:
            self._keyring.save_names(names)
        if origins := {each.job_id: draft.origin for each, draft in zip(sealed, drafts, strict=True) if draft.origin}:
            self._keyring.save_origins(origins)
        for each, draft in zip(sealed, drafts, strict=True):
            if hook := self._hook_for(draft.tier):
                hook.save_sealed(draft, each)
            if draft.continues:
                self._keyring.save_earlier_leg(each.job_id, draft.continues)
            if draft.model is not None:
                self._keyring.save_model(each.job_id, self._kept_model(each.job_id, draft, draft.model))
        self._fresh |= fresh
        return sealed, programs

    def _kept_model(self, job: JobId, draft: Draft, terms: ModelTerms) -> KeptModel:
        """Return the local record of a model job. It includes the input if the job is selected for a spot check.

        Nothing that is sent depends on that selection.
        """
        terms = msgspec.structs.replace(terms, one_in=0) if draft.is_here else terms
        is_kept = is_drawn(self._draw_verifier.identity, job, terms.one_in)
        return KeptModel(terms, draft.program.digest, draft.limits, draft.input if is_kept else b"")

    def _clean_up(self, sealed: Sequence[SealedJob], key: str, error: QuorateError) -> None:
        """Delete the local records of jobs that the node refused. Keep them if it may have accepted the jobs."""
        if follows_loss(error) or not (isinstance(error, (UserError, PeerError)) or awaits_upgrade(error)):
            return
        for job in sealed:
            self._keyring.drop(job.job_id)
            self._fresh.pop(job.job_id, None)
        if key:
            self._keyring.forget(key)

    async def _send_blobs(self, programs: dict[Digest, bytes], sealed: Sequence[SealedJob]) -> tuple[bytes, ...]:
        """Upload the large blobs that the node lacks, and return the small ones to include in the submission.

        Dependencies are always uploaded separately, because together they might not fit into one submission.
        """
        libraries = {digest for each in sealed for digest in each.job.core.module_blobs[1:]}
        inputs = {digest: blob for each in sealed for digest, blob in zip(each.job.inputs, each.blobs, strict=True)}
        large = {digest: blob for digest, blob in inputs.items() if len(blob) > INLINE_BYTES_MAX}
        missing = await self._missing(programs | large)
        inline = [blob for digest, blob in inputs.items() if digest not in large]
        uploads = {key: blob for key, blob in missing.items() if len(blob) > INLINE_BYTES_MAX or key in libraries}
        inline += [blob for digest, blob in missing.items() if digest not in uploads]
        await self._upload_blobs(uploads)
        return tuple(dict.fromkeys(inline))

    async def _upload_blobs(self, uploads: dict[Digest, bytes]) -> None:
        progress = UploadProgress(self.upload_progress, sum(map(len, uploads.values())))
        for digest, blob in uploads.items():
            with progress.track(len(blob)):
                await self._api.ask(endpoints.put_blob, NamedBlob(digest.hex(), blob))

    async def _missing(self, blobs: dict[Digest, bytes]) -> dict[Digest, bytes]:
        if not blobs:
            return {}
        answer = await self._api.ask(endpoints.missing_blobs, Ids(tuple(digest.hex() for digest in blobs)))
        lacking = set(answer.digests)
        return {digest: blob for digest, blob in blobs.items() if digest.hex() in lacking}

    # Draws and wraps --------------------------------------------------------------------------------------------------

    async def _wrap_from(self, waiting: asyncio.Queue[list[JobId] | None]) -> None:
        pending: dict[JobId, None] = {}
        more = True
        while more or pending:
            while more and (not pending or not waiting.empty()):
                jobs = await waiting.get()
                more = jobs is not None
                pending.update(dict.fromkeys(jobs or ()))
            if pending:
                done = await self._wrap_some(list(pending)[:BATCH_JOBS])
                for job in done:
                    pending.pop(job)

    async def wrap_when_drawn(self, jobs: Iterable[JobId]) -> list[JobView]:
        """Wrap each job's keys after its draw. Return the views of jobs that started or ended without needing that."""
        pending = dict.fromkeys(jobs)
        undrawn: list[JobView] = []
        while pending:
            done = await self._wrap_some(list(pending)[:BATCH_JOBS])
            undrawn.extend(view for view in done.values() if view is not None)
            for job in done:
                pending.pop(job)
        return undrawn

    async def _wrap_some(self, jobs: list[JobId]) -> dict[JobId, JobView | None]:
        """Wrap the keys of the jobs that have been drawn, and return the jobs that need nothing more.

        The value is None for a job that was wrapped now, and otherwise its view.
        """
        request = JobIds(jobs=tuple(jobs), wait_ms=DRAW_WAIT_MS)
        answer = await self._api.ask(endpoints.draws, request, DRAW_WAIT_MS)
        if answer.draws:
            await self._wrap(answer, set(jobs))
            return {JobId(draw.job): None for draw in answer.draws}
        states = Await(jobs=tuple(jobs), wait_ms=0, final=True, results=False)
        views = (await self._api.ask(endpoints.wait, states)).jobs
        over = {JobId(bytes.fromhex(view.job)): view for view in views if view.ended or view.round}
        return {job: view for job, view in over.items() if job in jobs}

    async def _wrap(self, answer: Draws, asked: set[JobId]) -> None:
        if any(draw.job not in asked for draw in answer.draws):
            raise QuorateError(
                "the node responded with a draw that was not requested: it sent the providers chosen for another job, "
                "so it is faulty or dishonest",
                field="draws",
            )
        jobs = [JobId(draw.job) for draw in answer.draws]
        known = {job: self._fresh.pop(job) if job in self._fresh else await self._loaded(job) for job in jobs}
        require_allowed = await self._policy_check(answer)
        wraps, errors, unattested = await asyncio.to_thread(self._wrap_all, answer, known, require_allowed)
        if unattested:
            from quorate.client.checks.enclave_checks import EVIDENCE_WAIT_MS, attested

            order = EvidenceOrder(tuple(unattested), self.draw(KEY_BYTES), EVIDENCE_WAIT_MS)
            gathered = await self._api.ask(endpoints.evidence, order, EVIDENCE_WAIT_MS)
            for job in (job for job in unattested if job in gathered.waiting):
                try:
                    drawn = await asyncio.to_thread(
                        attested, known[job][0], unattested[job], order.nonce, gathered, self.home
                    )
                    wraps.append(self._wraps(*known[job], drawn))
                except QuorateError as error:
                    errors[job] = error
        for job in errors:
            await self._give_up(job)
        if wraps:
            await self._api.ask(endpoints.wrap, Wraps(jobs=tuple(wraps)))
            self._finish(JobId(each.job) for each in wraps)
        for refusal in errors.values():
            raise refusal

    async def _policy_check(self, answer: Draws) -> Callable[[Job, Drawn], None]:
        """Return a function that checks a draw against the user's policies.

        Most users have no policy, so the slow import of the policy code is skipped if there is no policy file.
        """
        try:
            (self.home / POLICIES_FILE).stat()
        except OSError as error:
            if isinstance(error, FileNotFoundError):  # `policies` reports any other error
                return lambda job, drawn: None
        return await self.policies.for_draws(answer)

    def _wrap_all(
        self, answer: Draws, known: dict[JobId, tuple[Job, JobKeys]], require_allowed: Callable[[Job, Drawn], None]
    ) -> tuple[list[JobWraps], dict[JobId, QuorateError], dict[JobId, Drawn]]:
        """Verify the draws and wrap their keys.

        Return the wrapped keys for the valid draws, the error of each invalid draw, and the valid draws whose members
        must first present an enclave attestation.
        """
        unattested: dict[JobId, Drawn] = {}
        wraps: list[JobWraps] = []
        errors: dict[JobId, QuorateError] = {}
        try:
            evidence = self._draw_verifier.evidence(answer)
        except QuorateError as error:
            return [], {JobId(draw.job): error for draw in answer.draws}, {}
        for draw in answer.draws:
            job = JobId(draw.job)
            try:
                value, keys = known[job]
                drawn = self._draw_verifier.check(draw, evidence, value, job)
                require_allowed(value, drawn)
                if tier_of(value.core).enclave:
                    unattested[job] = drawn
                else:
                    wraps.append(self._wraps(value, keys, drawn))
            except QuorateError as error:
                errors[job] = error
        return wraps, errors, unattested

    def _wraps(self, job: Job, keys: JobKeys, drawn: Drawn) -> JobWraps:
        if hook := self._hook_for(tier_of(job.core)):
            hook.save_draw(keys.job_id, drawn)
        return wraps_of(job, keys, drawn)

    async def _loaded(self, job: JobId) -> tuple[Job, JobKeys]:
        keys = await self.keys.of(job)
        return keys.job, keys

    def _finish(self, jobs: Iterable[JobId]) -> None:
        self._finished.update(dict.fromkeys(jobs))

    def has_finished(self, job: JobId) -> bool:
        """Return whether this client has sent the node all that `job` needs. Only recent jobs are remembered."""
        return job in self._finished

    async def _give_up(self, job: JobId) -> None:
        """Cancel a job whose draw was rejected. A dishonest node may ignore this, but it never gets the key."""
        with contextlib.suppress(QuorateError):
            await self._api.ask(endpoints.cancel, JobName(job.hex()))


class ClientParts(NamedTuple):
    """The parts of a client, for code that signs or submits jobs itself: a contract's proposer, an agent or a witness.
    `courier` sends requests to the node, and `draw` returns random bytes."""

    draw_verifier: DrawVerifier
    keyring: Keyring
    courier: ApiClient
    submitter: Submitter
    draw: Callable[[int], bytes]


def _needs_wraps(draft: Draft) -> bool:
    return draft.tier.wraps_keys and not draft.is_here


def _draw_wait_ms(draft: Draft) -> int:
    """Return how long the node may delay its response to a submission, so that the response includes the draw."""
    return DRAW_WAIT_MS if _needs_wraps(draft) else 0


def _batches(drafts: Sequence[Draft]) -> Iterator[Sequence[Draft]]:
    """Yield slices of at most BATCH_JOBS drafts and about BATCH_BYTES of input."""
    start = 0
    size = 0
    for at, draft in enumerate(drafts):
        size += min(len(draft.input), INLINE_BYTES_MAX)
        if at > start and (at - start == BATCH_JOBS or size > BATCH_BYTES):
            yield drafts[start:at]
            start = at
            size = len(draft.input)
    if start < len(drafts):
        yield drafts[start:]


class ProgramSealer:
    """Encrypts each program of one requester only once for many jobs."""

    def __init__(self, parties: Parties) -> None:
        self._parties = parties
        self._known: LRUCache[bytes, SealedModule] = LRUCache(MODULES_MAX)
        self._lock = threading.Lock()

    def seal(
        self, draft: Draft, vault: Vault | None, uploaded: Container[Digest], uploads: dict[Digest, bytes]
    ) -> list[SealedModule]:
        """Return the draft's sealed modules. Add each module that is not `uploaded` to `uploads`, sealed or plain."""
        modules = list(draft.modules.items())
        plain = len(modules) - _count_sealable(draft)
        uploads.update((name, code) for name, code in modules[:plain] if name not in uploaded)
        sealed = []
        for name, code in modules[plain:]:
            assert vault is not None
            with self._lock:
                known = self._known.get(self._derive_key(vault, name))
                if known is None or not (known.blob in uploaded or known.blob in uploads):
                    # Hash the code again, so that a wrong digest in a draft cannot make one key encrypt two modules.
                    key = self._derive_key(vault, blob_digest(code))
                    ciphertext = seal_module(key, code)
                    known = self._known[key] = SealedModule(blob_digest(ciphertext), key)
                    uploads[known.blob] = ciphertext
            sealed.append(known)
        return sealed

    def _derive_key(self, vault: Vault, module: Digest) -> bytes:
        return vault.module_key(self._parties.network, self._parties.requester, module)


def _count_sealable(draft: Draft) -> int:
    """Count the modules that can be sealed. A draft without code refers to a plaintext module at the node."""
    return count_sealable(draft.program, draft.output_media, draft.tier) if draft.module else 0
