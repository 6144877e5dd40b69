"""Validates a job before anyone else sees it. Every error names the field, the limit and the fix.

The checks run in this order: the network, unsupported features, the network's caps, contradictory options, dates, and
keys. A job is never weakened to make it fit: if it requests an unsupported feature, the error names that feature.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import lru_cache

from quorate.crypto.checkpoints import trust_of
from quorate.crypto.digests import value_digest
from quorate.errors import AboveCap, ConsumerTooSmall, ContradictoryOptions, Fix, InvalidField, Options, PolicyRefused
from quorate.execute.kind import build_segment_refusal
from quorate.execute.kinds import kind_of
from quorate.jobs.large_files import require_returnable_output, require_usable_scratch
from quorate.jobs.preemption import require_preemptible_options
from quorate.ledger.penalties.jury import find_jury_obstacle
from quorate.market.amount_formatting import in_credits
from quorate.market.juries import undisclosed
from quorate.market.matching import term_ms
from quorate.market.offer_fit import require_showable
from quorate.model.demands import OWN_SEQUENCER, THIN_POOL, operators_named
from quorate.model.job import NO_PRIORITY, Job, JobCore
from quorate.model.job_parts.resources import require_enough_bandwidth
from quorate.model.network import LIMITS_MAX, TERM_MS_MAX, Genesis, check_caps
from quorate.model.offer import DEVICE_CLASSES
from quorate.model.program import TIER_LIMITS
from quorate.model.signing.identity import POST_QUANTUM
from quorate.model.units import MIB, ROUNDS_MAX, Digest, Millis
from quorate.privacy.sealed_programs import require_sealable
from quorate.privacy.tiers import tier_of
from quorate.verify.methods import method_of, uses_check

JobCheck = Callable[[Job, Genesis, Millis], None]


def admit(job: Job, genesis: Genesis, now_ms: Millis) -> None:
    """Validate a submitted job for the network whose founding parameters are `genesis`.

    Raise a UserError for the first check that fails.

    `now_ms` is the current time in Unix milliseconds.
    """
    for check in CHECKS:
        check(job, genesis, now_ms)


@lru_cache(maxsize=16)
def compute_network_id(genesis: Genesis) -> Digest:
    return value_digest(genesis)


def _check_network(job: Job, genesis: Genesis, now_ms: Millis) -> None:
    """Raise InvalidField if the job was created for a different network than the one that `genesis` defines."""
    expected = compute_network_id(genesis)
    if job.core.network != expected:
        raise InvalidField(
            f"this job was created for network {job.core.network.hex()[:16]}, but this node belongs to another network",
            field="network",
            limit=expected.hex()[:16],
            fix="submit the job to the network that it was created for, or create it again for this one",
        )


def _check_features(job: Job, genesis: Genesis, now_ms: Millis) -> None:
    """Raise a UserError if the job requests a feature that this release or this network does not support."""
    core = job.core
    # Each lookup raises an error for a name that its registry does not have.
    kind_of(core.program)
    tier_of(core)
    if method_of(core.proof).is_proved and genesis.verifier is None:
        raise _build_unsupported_error(
            f"the proof method {core.proof.method}",
            "proof",
            "pass --proof confirm, because the genesis of this network specifies no verifier",
        )
    if core.wrap_authority != "client":
        raise _build_unsupported_error(
            "encryption of the input key by the requester's node", "wrap_authority", "set wrap_authority to client"
        )
    if core.priority != NO_PRIORITY:
        raise _build_unsupported_error(
            f"job priority {core.priority}", "priority", "omit the priority; all jobs are treated alike"
        )
    is_disclosure = job.private and core.disputes is not None
    if is_disclosure and core.dispute_disclosure == "none":
        raise undisclosed(core.proof.replicas)
    if not is_disclosure and core.dispute_disclosure != "none":
        raise _build_unsupported_error(
            "disclosing a job to a jury in advance",
            "dispute_disclosure",
            "omit dispute_disclosure, and disclose the job when you dispute it: quorate dispute JOB --disclose-to-jury",
        )


def _build_unsupported_error(feature: str, field: str, fix: str) -> PolicyRefused:
    """Return the error for a job that requests an unsupported `feature`.

    `field` is the option that requested it, and `fix` tells the user what to do instead.
    """
    return PolicyRefused(f"{feature} is not available here, and nothing weaker is used instead", field=field, fix=fix)


def _check_limits(job: Job, genesis: Genesis, now_ms: Millis) -> None:
    """Raise AboveCap or TooLarge if the job exceeds the network's caps, or the memory limit for its kind of program."""
    check_caps(job, genesis)
    job_bytes = job.core.limits.memory_bytes
    bytes_max = LIMITS_MAX.memory_bytes
    if job_bytes > bytes_max and not kind_of(job.core.program).allows_large(job.core.program):
        limit = f"{bytes_max // MIB} MiB, the maximum for this kind of program"
        fix = Fix("lower ", Options("memory_bytes"), ", or pass --runtime native, with which a script can have more")
        raise AboveCap(
            f"the job requests {-(-job_bytes // MIB)} MiB of memory, which is more than this kind of program may use",
            field="memory_bytes",
            limit=limit,
            fix=fix,
        )


def _check_options(job: Job, genesis: Genesis, now_ms: Millis) -> None:
    """Raise a UserError if the job's options conflict with each other, its WebAssembly tier (a size class, whose limits
    are in `TIER_LIMITS`), its kind of program or the network's capabilities."""
    core = job.core
    tier_limits = TIER_LIMITS.get(core.program.wasm_tier)
    for name, limit in zip(("memory_bytes", "fuel", "run_ms"), tier_limits or (), strict=False):
        if getattr(core.limits, name) > limit:
            raise ContradictoryOptions(
                f"the job requests {name} {getattr(core.limits, name)}, which is more than its WebAssembly tier allows",
                field=name,
                limit=f"{limit} in tier {core.program.wasm_tier}",
                fix=Fix("lower ", Options(name), ", or choose a larger WebAssembly tier"),
            )
    kind = kind_of(core.program)
    kind.admit(core)
    require_compatible_options(core)
    require_returnable_output(core)
    require_usable_scratch(core)
    _check_proving_options(job)
    _check_wait(core)
    if core.data:
        kind.require_data_use(core.program, private=job.private)
    kind.require_use(core.resources, job.stored_bytes_most)
    sent_bytes = core.program.size_bytes + job.input_bytes + core.data_stored_bytes
    require_enough_bandwidth(core.resources, sent_bytes, core.timeouts.transfer_ms)
    _check_demands(job, genesis)


def _check_wait(core: JobCore) -> None:
    """Raise ContradictoryOptions if a job that must start at once has a wait for a slot (docs/adr/jobs.md)."""
    if core.timeouts.wait_ms and (core.call or tier_of(core).is_joint):
        raise ContradictoryOptions(
            "a contract call or a job on secret shares cannot wait for a slot",
            field="wait_ms",
            fix=Fix("omit ", Options("wait_ms")),
        )


def _check_proving_options(job: Job) -> None:
    """Raise a UserError if the job's proving timeout does not match its proof method.

    A job has this timeout if and only if it requests a cryptographic proof. It must then fit into the ledger
    transaction that checks the proof (`require_showable`).
    """
    core = job.core
    is_proved = method_of(core.proof).is_proved
    if bool(core.timeouts.prove_ms) != is_proved:
        fix = Fix("omit ", Options("prove_ms"), ", or pass ", Options(proof="stark"))
        if is_proved:
            fix = Fix("set ", Options("prove_ms"), " to at least 1 ms")
        message = f"a proving timeout of {core.timeouts.prove_ms} ms does not fit the proof method {core.proof.method}"
        raise ContradictoryOptions(message, field="prove_ms", fix=fix)
    if is_proved:
        require_showable(job)


def require_device_class(core: JobCore, device_class: str) -> None:
    """Raise ConsumerTooSmall if the requester's machine is too small for its part of the work in this privacy tier.

    `device_class` is the size of that machine, from its node's configuration. `core` is the job's description.
    """
    tier = tier_of(core)
    if DEVICE_CLASSES.index(device_class) < DEVICE_CLASSES.index(tier.consumer_class):
        message = (
            f"privacy tier {tier.name} runs part of the work on your side, and your node (device class "
            f"{device_class}) is too small for that"
        )
        fix = "use a larger machine, or run the whole model in the privacy tier sealed"
        raise ConsumerTooSmall(message, field="device_class", limit=f"{tier.consumer_class} or above", fix=fix)


def require_compatible_options(core: JobCore) -> None:
    """Raise a UserError if the job's kind of program, proof method, privacy tier and purchase mode do not fit together.

    Quotes call this too, to find out which tiers and methods are available for a job.
    """
    kind = kind_of(core.program)
    require_possible_segment(core)
    method_of(core.proof).require_options(core)
    tier_of(core).public.require_options(core)
    if not tier_of(core).enclave and (method_of(core.proof).needs_enclave or core.demands.enclave_code):
        field = "enclave_code" if core.demands.enclave_code else "proof"
        raise ContradictoryOptions(
            "the job requests an attestation or specific enclave code, but its privacy tier does not use an enclave",
            field=field,
            fix="pass --privacy enclave",
        )
    if THIN_POOL in core.demands.allow and not uses_check(core.proof) and method_of(core.proof).is_bought:
        raise ContradictoryOptions(
            f"{THIN_POOL} is a rule of the proof method confirm, but this job has {core.proof.method}",
            field="allow",
            fix=f"omit --allow {THIN_POOL}",
        )
    operators_named(core.demands.operators)
    _check_purchase_mode(core)
    _require_jury_for_bond(core)
    kind.require_options(core)
    kind.require_vote_scope(core)
    if method_of(core.proof).is_checked_by_owner and (core.privacy or not kind.compared(core.program)):
        why = f"has privacy {','.join(core.privacy)}" if core.privacy else f"is a {kind.word} that {kind.differs}"
        fix = "choose another proof method with --proof" if core.privacy else kind.instead_of_votes
        raise ContradictoryOptions(
            f"the proof method {core.proof.method} runs a job again to check it, but this job {why}",
            field="proof",
            fix=fix,
        )
    if method_of(core.proof).places > 1 and not kind.is_repeatable(core.program):
        raise ContradictoryOptions(
            f"the proof method {core.proof.method} compares the results of providers, but a {kind.word} "
            f"{kind.differs}, so honest providers may disagree",
            field="proof",
            limit="one provider",
            fix=kind.instead_of_votes,
        )


def require_possible_segment(core: JobCore) -> None:
    """Raise ContradictoryOptions if the job is a segment of a chain, but cannot be one."""
    if core.segment and method_of(core.proof).is_proved:
        raise build_segment_refusal(f"a job with the proof method {core.proof.method}")
    kind_of(core.program).require_segment_support(core)


def _require_jury_for_bond(core: JobCore) -> None:
    """Raise ContradictoryOptions if the job demands an additional bond (a deposit of its providers) that they could
    never lose.

    Only a jury, which runs a disputed job again, can take the bond. The job must also choose its providers from offers.
    """
    if not core.demands.bond_micro:
        return
    if core.is_drawn_by_ledger or not method_of(core.proof).is_bought:
        raise ContradictoryOptions(
            "this job cannot demand an additional bond, because it does not choose its providers from offers",
            field="bond",
            fix="omit --bond",
        )
    if find_jury_obstacle(core, b""):
        message = "only a jury can make a provider lose an additional bond, and no jury can judge this job"
        fix = "omit --bond, or for a script pass --runtime python"
        limit = "public or sealed WebAssembly jobs that are not preemptible and do not use proof stark"
        raise ContradictoryOptions(message, field="bond", limit=limit, fix=fix)


def _check_purchase_mode(core: JobCore) -> None:
    """Raise ContradictoryOptions if the job's purchase mode (`--buy`, such as an auction) does not fit the job, or
    leaves no time to choose providers after the bidding. `is_bought` is false if the requester's own node runs the
    job."""
    if core.buy is None:
        return
    if core.call or not method_of(core.proof).is_bought:
        raise ContradictoryOptions(
            "this job cannot select a purchase mode, because it does not choose its providers from offers",
            field="buy",
            fix="omit --buy",
        )
    require_preemptible_options(core)
    if core.buy.answer_ms >= core.timeouts.match_ms:
        message = (
            f"the match timeout of {core.timeouts.match_ms} ms leaves no time to match the job after providers have "
            "sent their bids"
        )
        limit = f"more than the {core.buy.answer_ms} ms that providers have to respond"
        raise ContradictoryOptions(
            message, field="match_ms", limit=limit, fix="increase --match-seconds, or lower --bid-seconds"
        )


def _check_demands(job: Job, genesis: Genesis) -> None:
    """Raise a UserError if this network cannot meet the job's demands: a higher bond than usual, post-quantum
    signatures, or a ledger that the requester does not run itself.
    """
    core = job.core
    if 0 < core.demands.bond_micro <= genesis.bond_micro:
        limit = f"more than {in_credits(genesis.bond_micro)}"
        raise InvalidField(
            f"the requested bond of {in_credits(core.demands.bond_micro)} is not above the bond that every job "
            "already has",
            field="bond",
            limit=limit,
            fix=f"pass a --bond above {genesis.bond_micro} (micro-credits), or omit --bond",
        )
    if core.demands.require_post_quantum and not POST_QUANTUM & set(genesis.suites):
        raise PolicyRefused(
            "the job requires post-quantum signatures, but no signature suite of this network is post-quantum",
            field="require_post_quantum",
            limit=", ".join(genesis.suites),
            fix="use another network, or omit require_post_quantum to accept classical signatures",
        )
    own = {core.requester, core.node} & set(trust_of(genesis).signers)
    # The signer of the ledger's checkpoints could forge the evidence of its own job, so the user must opt in.
    if own and OWN_SEQUENCER not in core.demands.allow:
        raise PolicyRefused(
            "the requester or its node also orders the ledger, so the ledger is not independent of this job's "
            "requester",
            field="ledger_trust",
            fix=f"use an independent sequencer, or accept this with --allow {OWN_SEQUENCER}",
        )


def _check_dates(job: Job, genesis: Genesis, now_ms: Millis) -> None:
    """Raise a UserError if the job has expired, expires too far in the future, or has timeouts that add up to more than
    the network allows.

    `now_ms` is the current time in Unix milliseconds.
    """
    core = job.core
    if core.expires_ms <= now_ms:
        raise InvalidField(
            f"the job expired {now_ms - core.expires_ms} ms ago",
            field="expires_ms",
            limit=f"after {now_ms}",
            fix="create and submit the job again; if it is new, correct the clock of this machine",
        )
    if core.expires_ms > now_ms + TERM_MS_MAX:
        raise InvalidField(
            f"the job expires in {core.expires_ms - now_ms} ms, which is too far in the future",
            field="expires_ms",
            limit=f"within {TERM_MS_MAX} ms",
            fix="choose an earlier expiry; if it is already near, correct the clock of this machine",
        )
    runs = method_of(core.proof).runs_in_a_row(ROUNDS_MAX)
    longest = core.timeouts.match_ms + term_ms(core.timeouts, runs, genesis.windows)
    if longest > genesis.term_ms_max:
        raise AboveCap(
            f"the job's timeouts add up to {longest / 1000:.10g} s over all rounds, which is longer than this network "
            "allows",
            field="timeouts",
            limit=f"{genesis.term_ms_max / 1000:.10g} s",
            fix="lower --run-seconds, --wait-seconds, --transfer-seconds, --verify-seconds or --match-seconds",
        )


def _check_keys(job: Job, genesis: Genesis, now_ms: Millis) -> None:
    """Raise a UserError if the job's input parts, encryption keys or commitments (hashes) do not fit its privacy
    tier."""
    tier = tier_of(job.core)
    if job.parts and not tier.is_joint:
        raise InvalidField(
            f"the job has a separate input part for each provider, which privacy tier {tier.name} does not use",
            field="parts",
            fix="omit the input parts",
        )
    tier.public.admit(job)
    require_sealable(job)


CHECKS: tuple[JobCheck, ...] = (
    _check_network,
    _check_features,
    _check_limits,
    _check_options,
    _check_dates,
    _check_keys,
)
