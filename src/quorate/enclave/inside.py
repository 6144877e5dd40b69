"""The code inside the enclave: it holds the keys, decrypts an input, runs the guest in the jail, and seals the result.

It does not trust its host. The wrapped (encrypted) input key is bound to the job, and the job identifies every blob by
its digest, so the host cannot substitute any of them.
"""

from __future__ import annotations

from quorate.crypto.digests import KEY_BYTES, blob_digest, digest
from quorate.crypto.signing import RandomBytes
from quorate.crypto.wrapping import SealKey, unwrap
from quorate.enclave import messages
from quorate.errors import BadCommitment, BadSeal, QuorateError
from quorate.execute.arrays import Arrays
from quorate.execute.engine import Engine
from quorate.execute.kind import guest_of
from quorate.execute.kinds import KINDS, kind_of
from quorate.model.job import Job
from quorate.model.runs.trap import RunStatus
from quorate.model.serialization.codec import decode
from quorate.model.units import Digest
from quorate.privacy.sealed_programs import open_modules
from quorate.privacy.tier import Place
from quorate.privacy.tiers import tier_of


class Inside:
    """The `Enclave` that does the work. All keys are derived on demand from one secret that exists only in this object,
    so keys take no memory however many are requested, and none outlives the object."""

    def __init__(self, engine: Engine, slots: int, draw: RandomBytes) -> None:
        self._engine = engine
        self._arrays = Arrays(engine, slots)
        self._draw = draw
        self._secret = draw(KEY_BYTES)

    async def ask(self, order: messages.EnclaveOrder) -> messages.EnclaveAnswer:
        try:
            return await self._answer(order)
        except (BadSeal, BadCommitment):
            return messages.NoRun("its enclave cannot open the input; it may have restarted")
        except Exception as error:  # the error message could quote the input
            return messages.NoRun(f"{type(error).__name__} in its enclave")

    async def close(self) -> None:
        await self._engine.close()

    async def _answer(self, order: messages.EnclaveOrder) -> messages.EnclaveAnswer:
        if isinstance(order, messages.ShowKey):
            return messages.ShownKey(self._key(order.agreement, order.program).public)
        if isinstance(order, messages.RunSealed):
            return await self._run(order)
        if isinstance(order, messages.TryOut):
            return await self._try_out(order)
        if isinstance(order, messages.StopRun):
            await self._arrays.cancel(order.agreement)
        return messages.RunSeen(self._arrays.is_running(order.agreement))

    def _key(self, agreement: Digest, program: Digest) -> SealKey:
        """Derive an agreement's key. It depends on the program too, since its attestation covers only that program."""
        return SealKey(digest("enclave seal key", self._secret, agreement, program))

    async def _try_out(self, order: messages.TryOut) -> messages.TriedOut:
        secret = unwrap(self._key(messages.TRIAL.agreement, messages.TRIAL.program), order.wrapped, messages.TRIAL_INFO)
        known = KINDS[0].self_tests()[0]
        ended = await self._engine.run(known.task)
        return messages.TriedOut(secret if ended.status == RunStatus.SUCCESS and known.is_right(ended.output) else b"")

    async def _run(self, order: messages.RunSealed) -> messages.SealedRun | messages.NoRun:
        job = decode(order.job, Job)
        core = job.core
        kind, tier = kind_of(core.program), tier_of(core)
        tier.public.require_options(core)
        given = tuple(map(blob_digest, (*order.modules, *order.further)))
        if given != (*core.module_blobs, *kind.blobs(core).values()):
            raise BadCommitment("the program's files are not those of the job", field="program")
        place = Place(order.member, order.agreement, self._key(order.agreement, core.program.digest))
        opened = tier.member.open(job, place, order.wrap, order.sealed)
        modules = open_modules(job, opened.secret, order.modules)
        guest = guest_of(core, opened.plaintext, modules, dict(zip(kind.blobs(core), order.further, strict=True)))
        guest = guest._replace(bills_crashes_by_use=order.bills_crashes_by_use)
        if guest.workspace.data:
            raise QuorateError("the input has data sets, which an enclave cannot read")
        execution = await self._arrays.run(kind.task(order.agreement, core, guest), core.run_ms_most)
        if execution.status == RunStatus.CANCELLED:
            return messages.NoRun("")
        return messages.SealedRun(*tier.member.seal(job, place, opened, execution, self._draw), place.seal_key.public)
