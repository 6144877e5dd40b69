"""What nodes and readers of a receipt check of a job on shares. They need neither keys nor numpy."""

from __future__ import annotations

from collections.abc import Sequence

from quorate.crypto.digests import KEY_BYTES, blob_digest
from quorate.crypto.sealing import sealed_bytes
from quorate.errors import BadCommitment, BadPlan, ContradictoryOptions, InvalidField
from quorate.model.codec import decode
from quorate.model.job import PARTS, Job, JobCore
from quorate.model.mpc_owners import has_owners, plan_in
from quorate.model.mpc_plan import Plan
from quorate.model.units import Digest
from quorate.model.views import SessionQuote
from quorate.model.wording import SHOWN, Wording
from quorate.privacy.claims import FUEL_BUCKET_MIN, bucket
from quorate.privacy.tiers.sealed import SealedPublic
from quorate.privacy.tiers.shares.parts import parts_digest

RESULTS = 2


class SharesPublic(SealedPublic):
    def require_options(self, core: JobCore) -> None:
        if core.program.kind != "plan":
            what = f"a {core.program.kind} program needs its input in plaintext, and cannot run on shares"
            raise ContradictoryOptions(what, field="privacy", fix="write it as a function with @qs.program")
        if (core.proof.method, core.proof.replicas, core.proof.threshold) != ("quorum", PARTS, RESULTS):
            limit = f"a quorum of {RESULTS} among {PARTS}"
            raise ContradictoryOptions("shares have their own", field="proof", limit=limit, fix="leave it out")
        if core.is_array or core.data:
            raise ContradictoryOptions("shares take no array and no data set", field="privacy", fix="give one table")

    def verify(self, job: Job) -> None:
        self.require_options(job.core)
        if len(job.parts) != PARTS or len(set(job.inputs)) != PARTS:
            raise BadCommitment(f"they are not {PARTS} different ones", field="parts")
        if (job.input_digest, job.input_bytes) != (parts_digest(job.parts), max(one.size_bytes for one in job.parts)):
            raise BadCommitment("they are not those that the ownership proof covers", field="parts")
        super().verify(job)

    def session(self, core: JobCore, program: bytes) -> SessionQuote:
        # Imported here, so that a node that never sees a plan starts without the checker.
        from quorate.mpc.plans.checker import check
        from quorate.mpc.plans.cost import cost_of

        if (blob_digest(program), len(program)) != (core.program.digest, core.program.size_bytes):
            raise BadPlan("these bytes are not the plan of the job", field="program", fix="send the plan with it")
        circuit = check(decode(plan_in(core, program), Plan))
        cost = cost_of(circuit)
        if core.limits.fuel != (fuel := bucket(cost.fuel, FUEL_BUCKET_MIN)):
            raise BadPlan(str(core.limits.fuel), field="fuel", limit=f"{fuel}, by the plan", fix="leave it out")
        part_bytes = sealed_bytes(cost.part_bytes)
        first_bytes = part_bytes if self.owners(core, program) else sealed_bytes(KEY_BYTES)
        return SessionQuote(cost.rounds, cost.sent_bytes, first_bytes + 2 * part_bytes)

    def owners(
        self, core: JobCore, program: bytes, wraps: Sequence[bytes] = (), wording: Wording = SHOWN
    ) -> tuple[str, ...]:
        """Raises a QuorateError unless each owner that is said to have signed has done so."""
        if not has_owners(core):
            return ()
        from quorate.privacy.tiers.shares.owners import checked_gathering, owners_lines

        return owners_lines(checked_gathering(core, program), wraps, wording)

    def result_tag(self, job: Job, agreement: Digest, output: bytes, disclosed: bytes) -> Digest:
        raise InvalidField("no operator saw it, so none has voted on it", field="output", fix="leave it out")
