"""The steps of the client, of a member and of a public verifier in a job on secret shares. Its program is a *plan*."""

from __future__ import annotations

from collections.abc import Sequence
from hmac import compare_digest
from itertools import combinations

import msgspec
from msgspec.structs import replace

from quorate.crypto.digests import KEY_BYTES, blob_digest, remembered_digest
from quorate.crypto.sealing import SALT_BYTES, InputSecret, log_tag, result_tag, seal_to, sealed_bytes
from quorate.crypto.signing import RandomBytes
from quorate.errors import BadCommitment, BadPlan, BadSeal, ContradictoryOptions, InvalidField
from quorate.execute.engine import Execution
from quorate.model.job import PARTS, Job, JobCore
from quorate.model.job_parts.mpc_plan import ENTRY_NEEDS, Plan, PlanInput, PlanStep
from quorate.model.responses.views import SessionQuote
from quorate.model.runs.output import Output
from quorate.model.sentences.sentence_wording import SHOWN, Wording
from quorate.model.serialization.codec import decode, encode
from quorate.model.shares.mpc_owners import has_owners, plan_in
from quorate.model.shares.mpc_session import PLACES, SessionRecord
from quorate.model.units import DIGEST_BYTES, Digest
from quorate.privacy.claims import FUEL_BUCKET_MIN, bucket, claim, plain_outcome
from quorate.privacy.tier import Dealing, JobKeys, OpenedInput, Place, PlanInputs, Sealed
from quorate.privacy.tiers.sealed import HiddenInput, SealedMember, SealedOwner, SealedPublic, output_info
from quorate.privacy.tiers.shares import input_parts

RESULTS = 2  # how many members' shares the client needs


class SharesOwner(SealedOwner):
    """The client's side, which splits the input into three parts and encrypts each under its own key."""

    def hide(self, plaintext: bytes, core: Digest, draw: RandomBytes) -> HiddenInput:
        """Split the input into fresh shares and encrypt them. Shares of different calls cannot be combined."""
        secret = InputSecret(draw(KEY_BYTES), draw(SALT_BYTES))
        given = msgspec.msgpack.decode(plaintext, type=PlanInputs)
        dealt = _deal_shares(given, input_parts.deal_seed(secret.content_key))
        sealed = (input_parts.seal_part(secret.content_key, number, part, core) for number, part in enumerate(dealt, 1))
        named, blobs = zip(*sealed, strict=True)
        if given.of_owners:
            blobs = tuple(others + own for others, own in zip(given.of_owners, blobs, strict=True))
            pairs = zip(named, blobs, strict=True)
            named = tuple(replace(part, digest=blob_digest(blob), size_bytes=len(blob)) for part, blob in pairs)
        return HiddenInput(secret, input_parts.parts_digest(named), blobs, named)

    def secret_for(self, keys: JobKeys, number: int) -> bytes:
        return input_parts.member_secret(keys.secret.content_key, number)

    def dealing(self, keys: JobKeys, blobs: Sequence[bytes] = ()) -> Dealing:
        key = keys.secret.content_key
        seeds = {pair: input_parts.pair_seed(key, *pair) for pair in combinations(PLACES, 2)}
        opened = (
            input_parts.opened_with(keys.job, at, self.secret_for(keys, at), blob) for at, blob in enumerate(blobs, 1)
        )
        return Dealing(input_parts.deal_seed(key), seeds, tuple(part.plaintext for part in opened))

    def share_in(self, keys: JobKeys, number: int, output: Output) -> bytes:
        proof, share = output.stdout[:DIGEST_BYTES], output.stdout[DIGEST_BYTES:]
        part_key = self.secret_for(keys, number)[:KEY_BYTES]
        if not compare_digest(proof, input_parts.share_proof(part_key, output.status, share)):
            raise BadSeal(f"the share of the result was not produced by party {number}", field="result")
        return share


def _deal_shares(given: PlanInputs, seed: bytes) -> Sequence[bytes]:
    # Imported late: every node imports the tiers, but only a client that creates shares needs numpy.
    import numpy as np

    from quorate.mpc.dealer import deal, deal_key

    plan = decode(given.plan, Plan)
    if given.of_owners:
        return deal_key(plan, seed)
    pairs = zip(given.arrays, plan.inputs, strict=True)
    return deal(plan, [np.frombuffer(data, "<i8").reshape(named.shape) for data, named in pairs], seed)


def _redact_for_proposer(execution: Execution, record: SessionRecord) -> Execution:
    """Remove an unchecked result share and the message digests from the run of a job with several data owners.

    Otherwise the proposer, who receives both, could have one operator falsify a product and read other owners' numbers
    from the share. It could also test guesses against the digests. A single owner may see both: all data is its own.
    """
    share = execution.output if execution.opened else b""
    log = encode(msgspec.structs.replace(record, lines=()))
    return msgspec.structs.replace(execution, output=share, log=log)


class SharesMember(SealedMember):
    def open(self, job: Job, place: Place, wrapped: bytes, blob: bytes) -> OpenedInput:
        if not has_owners(job.core):
            return input_parts.open_part(job, place, wrapped, blob)
        from quorate.privacy.tiers.shares.owners import open_parts

        return open_parts(job, place, wrapped, blob)

    def seal(self, job: Job, place: Place, opened: OpenedInput, execution: Execution, draw: RandomBytes) -> Sealed:
        """Encrypt this member's result share and session record, and build its claim.

        Both differ between members, so they vote on the plan and on all values that were opened. The vote omits the
        nonces, because a dishonest member can send each peer a different one. The bytes sent follow from the plan, so
        they need no rounding.
        """
        assert opened.secret is not None
        record = decode(execution.log, SessionRecord)
        if has_owners(job.core):
            execution = _redact_for_proposer(execution, record)
        common = job.core.program.digest + execution.opened
        context = opened.tag_key, remembered_digest(job), place.agreement
        proof = input_parts.share_proof(opened.secret.content_key, str(execution.status), execution.output)
        output, log = plain_outcome(msgspec.structs.replace(execution, output=proof + execution.output))
        blobs = (
            seal_to(job.core.result_key, output, output_info(job, place.agreement, place.member, "result"), draw),
            seal_to(job.core.result_key, log, output_info(job, place.agreement, place.member, "log"), draw),
        )
        body = claim(execution, (result_tag(*context, common), log_tag(*context, b"")), blobs)
        return Sealed(msgspec.structs.replace(body, out_bucket_bytes=record.sent_bytes), *blobs)

    def self_test(self, draw: RandomBytes) -> bool:
        """Return whether three parties in this process can square a secret number."""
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


class SharesPublic(SealedPublic):
    """The checks of a job on shares by nodes and readers of a receipt. They need neither keys nor numpy."""

    def require_options(self, core: JobCore) -> None:
        if core.program.kind != "plan":
            what = f"a {core.program.kind} program needs its input in plaintext, and cannot run on shares"
            raise ContradictoryOptions(what, field="privacy", fix="write it as a function with @qs.program")
        if (core.proof.method, core.proof.replicas, core.proof.threshold) != ("quorum", PARTS, RESULTS):
            limit = f"a quorum of {RESULTS} among {PARTS}"
            raise ContradictoryOptions(
                "a job on secret shares has its own proof method, which cannot be changed",
                field="proof",
                limit=limit,
                fix="omit --proof",
            )
        if core.is_array or core.data:
            raise ContradictoryOptions(
                "a job on secret shares cannot be an array or read a data set", field="privacy", fix="pass one table"
            )

    def verify(self, job: Job) -> None:
        self.require_options(job.core)
        if len(job.parts) != PARTS or len(set(job.inputs)) != PARTS:
            raise BadCommitment(
                f"the input does not consist of {PARTS} different parts, one for each provider of a job on secret "
                "shares",
                field="parts",
            )
        if (job.input_digest, job.input_bytes) != (
            input_parts.parts_digest(job.parts),
            max(one.size_bytes for one in job.parts),
        ):
            raise BadCommitment(
                "in this job on secret shares, the parts of the input are not those that the ownership proof covers",
                field="parts",
            )
        super().verify(job)

    def session(self, core: JobCore, program: bytes) -> SessionQuote:
        # Imported late, so that a node that never handles a plan does not load the checker.
        from quorate.mpc.plans.checker import check
        from quorate.mpc.plans.cost import cost_of

        if (blob_digest(program), len(program)) != (core.program.digest, core.program.size_bytes):
            raise BadPlan(
                "these bytes are not the plan of the job: they do not match the digest of the program that it runs on "
                "secret shares",
                field="program",
                fix="send the plan with it",
            )
        circuit = check(decode(plan_in(core, program), Plan))
        entry = circuit.plan.entry
        if entry in ENTRY_NEEDS and core.program.entry != entry:
            raise BadPlan(
                f"this plan needs protocol {ENTRY_NEEDS[entry].protocol}, but its job could go to an older provider",
                field="entry",
                fix=f'set the entry of the program to "{entry}"',
            )
        cost = cost_of(circuit)
        if core.limits.fuel != (fuel := bucket(cost.fuel, FUEL_BUCKET_MIN)):
            raise BadPlan(
                f"in this job on secret shares, the fuel limit {core.limits.fuel} differs from what the plan needs",
                field="fuel",
                limit=f"{fuel}, by the plan",
                fix="omit the fuel limit",
            )
        part_bytes = sealed_bytes(cost.part_bytes)
        first_bytes = part_bytes if self.owners(core, program) else sealed_bytes(KEY_BYTES)
        return SessionQuote(cost.rounds, cost.sent_bytes, first_bytes + 2 * part_bytes)

    def owners(
        self, core: JobCore, program: bytes, wraps: Sequence[bytes] = (), wording: Wording = SHOWN
    ) -> tuple[str, ...]:
        """Return the lines about the data owners. Raises a QuorateError unless each owner's consent is valid."""
        if not has_owners(core):
            return ()
        from quorate.privacy.tiers.shares.owners import checked_gathering, owners_lines

        return owners_lines(checked_gathering(core, program), wraps, wording)

    def result_tag(self, job: Job, agreement: Digest, output: bytes, disclosed: bytes) -> Digest:
        raise InvalidField(
            "no operator saw the output of a job on secret shares, so none has voted on it",
            field="output",
            fix="omit the output",
        )
