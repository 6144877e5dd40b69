"""A provider's side of a job on shares, before and after the session."""

from __future__ import annotations

import msgspec

from quorate.crypto.digests import remembered_digest
from quorate.crypto.sealing import log_tag, result_tag, seal_to
from quorate.crypto.signing import RandomBytes
from quorate.execute.engine import Execution
from quorate.model.codec import decode, encode
from quorate.model.job import Job
from quorate.model.mpc_owners import has_owners
from quorate.model.mpc_plan import Plan, PlanInput, PlanStep
from quorate.model.mpc_session import SessionRecord
from quorate.privacy.claims import claim, plain_outcome
from quorate.privacy.tier import OpenedInput, Place, Sealed
from quorate.privacy.tiers.sealed import SealedMember, output_info
from quorate.privacy.tiers.shares.parts import open_part, share_proof


def _for_a_proposer(execution: Execution, record: SessionRecord) -> Execution:
    """A single owner gets more, because all data is its own. With one operator, a proposer could read other owners'
    numbers from an unchecked share of a false product, and test guesses at them against the digests of messages."""
    share = execution.output if execution.opened else b""
    log = encode(msgspec.structs.replace(record, lines=()))
    return msgspec.structs.replace(execution, output=share, log=log)


class SharesMember(SealedMember):
    def open(self, job: Job, place: Place, wrapped: bytes, blob: bytes) -> OpenedInput:
        if not has_owners(job.core):
            return open_part(job, place, wrapped, blob)
        from quorate.privacy.tiers.shares.owners import open_parts

        return open_parts(job, place, wrapped, blob)

    def seal(self, job: Job, place: Place, opened: OpenedInput, execution: Execution, draw: RandomBytes) -> Sealed:
        """Each member has another share and another record. So they vote on what they have in common: the plan, and
        all that was opened. The nonces are left out, because a liar can tell each peer another one. The bytes that a
        member has sent follow from the plan, and need no rounding."""
        assert opened.secret is not None
        record = decode(execution.log, SessionRecord)
        if has_owners(job.core):
            execution = _for_a_proposer(execution, record)
        common = job.core.program.digest + execution.opened
        context = opened.tag_key, remembered_digest(job), place.agreement
        proof = share_proof(opened.secret.content_key, str(execution.status), execution.output)
        output, log = plain_outcome(msgspec.structs.replace(execution, output=proof + execution.output))
        blobs = (
            seal_to(job.core.result_key, output, output_info(job, place.agreement, place.member, "result"), draw),
            seal_to(job.core.result_key, log, output_info(job, place.agreement, place.member, "log"), draw),
        )
        body = claim(execution, (result_tag(*context, common), log_tag(*context, b"")), blobs)
        return Sealed(msgspec.structs.replace(body, out_bucket_bytes=record.sent_bytes), *blobs)

    def self_test(self, draw: RandomBytes) -> bool:
        """Three parties in this process square a secret number."""
        try:
            import numpy as np

            from quorate.mpc import dealer, local_parties, party
        except ImportError:
            return False
        plan, seed = Plan((PlanInput((1,), 0, 7),), (), (PlanStep("multiply", (0, 0), ()),), (1,)), draw(32)
        secrets = {pair: draw(32) for pair in ((1, 2), (1, 3), (2, 3))}
        ends = local_parties.run_three(plan, dealer.deal(plan, [np.array([7])], seed), secrets)
        results = {place: end.result for place, end in ends.items() if isinstance(end, party.Finished)}
        return len(results) == len(ends) and int(dealer.join(plan, seed, results).outputs[0][0]) == 7 * 7
