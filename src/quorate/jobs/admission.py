"""Checks a job before anyone else sees it. Every refusal names field, limit and fix.

The checks, in this order: the network, features that are not built here, the network's caps, contradictory options,
dates, keys and proofs. A job is never weakened to make it fit. A feature that is missing here is refused by name.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import lru_cache

from quorate.crypto.checkpoints import trust_of
from quorate.crypto.digests import value_digest
from quorate.errors import AboveCap, ConsumerTooSmall, ContradictoryOptions, InvalidField, PolicyRefused
from quorate.execute.kinds import kind_of
from quorate.jobs.large_files import require_returnable_output
from quorate.jobs.preemption import require_holdable
from quorate.ledger.jury import beyond_juries
from quorate.market.juries import undisclosed
from quorate.market.matching import term_ms
from quorate.market.offer_fit import require_showable
from quorate.model.demands import OWN_SEQUENCER, operators_named
from quorate.model.identity import POST_QUANTUM
from quorate.model.job import NO_PRIORITY, Job, JobCore
from quorate.model.network import LIMITS_MAX, TERM_MS_MAX, Genesis, check_caps
from quorate.model.offer import DEVICE_CLASSES
from quorate.model.program import TIER_LIMITS
from quorate.model.resources import require_time_to_travel
from quorate.model.units import MIB, ROUNDS_MAX, Digest, Millis
from quorate.privacy.tiers import tier_of
from quorate.verify.methods import method_of

JobCheck = Callable[[Job, Genesis, Millis], None]


def admit(job: Job, genesis: Genesis, now_ms: Millis) -> None:
    """Raises a UserError for the first check that `job` fails."""
    for check in CHECKS:
        check(job, genesis, now_ms)


@lru_cache(maxsize=16)
def network_of(genesis: Genesis) -> Digest:
    """The network id."""
    return value_digest(genesis)


def _network(job: Job, genesis: Genesis, now_ms: Millis) -> None:
    expected = network_of(genesis)
    if job.core.network != expected:
        raise InvalidField(
            f"made for {job.core.network.hex()[:16]}",
            field="network",
            limit=expected.hex()[:16],
            fix="submit it to the network it was made for, or build it again",
        )


def _available(job: Job, genesis: Genesis, now_ms: Millis) -> None:
    core = job.core
    # Each registry refuses what it does not have.
    kind_of(core.program)
    tier_of(core)
    if method_of(core.proof).is_proved and genesis.verifier is None:
        raise _not_here(f"proof {core.proof.method}", "proof", "--proof quorum: the genesis names no verifier")
    if core.wrap_authority != "client":
        raise _not_here("wrapping by the requester's node", "wrap_authority", "wrap_authority client")
    if core.priority != NO_PRIORITY:
        raise _not_here(f"priority {core.priority}", "priority", "leave it out: all jobs are treated alike")
    is_disclosure = job.private and core.disputes is not None
    if is_disclosure and core.dispute_disclosure == "none":
        raise undisclosed(core.proof.replicas)
    if not is_disclosure and core.dispute_disclosure != "none":
        raise _not_here("a disclosure in advance", "dispute_disclosure", "quorate dispute JOB --disclose-to-jury")


def _not_here(what: str, field: str, fix: str) -> PolicyRefused:
    return PolicyRefused(f"{what} is not available here, and nothing weaker is used instead", field=field, fix=fix)


def _caps(job: Job, genesis: Genesis, now_ms: Millis) -> None:
    check_caps(job, genesis)
    asked_bytes, most_bytes = job.core.limits.memory_bytes, LIMITS_MAX.memory_bytes
    if asked_bytes > most_bytes and not kind_of(job.core.program).allows_large(job.core.program):
        limit = f"{most_bytes // MIB} MiB, the most for this kind of program"
        fix = "lower memory_bytes; a script can have more with --runtime native"
        raise AboveCap(f"{-(-asked_bytes // MIB)} MiB", field="memory_bytes", limit=limit, fix=fix)


def _options(job: Job, genesis: Genesis, now_ms: Millis) -> None:
    core = job.core
    most = TIER_LIMITS.get(core.program.wasm_tier)
    for name, limit in zip(("memory_bytes", "fuel", "run_ms"), most or (), strict=False):
        if getattr(core.limits, name) > limit:
            raise ContradictoryOptions(
                str(getattr(core.limits, name)),
                field=name,
                limit=f"{limit} in tier {core.program.wasm_tier}",
                fix=f"lower {name} or choose a larger tier",
            )
    kind = kind_of(core.program)
    kind.admit(core)
    require_honoured(core)
    require_returnable_output(core)
    _require_proving(job)
    if core.data:
        kind.require_data_use(core.program, private=job.private)
    kind.require_use(core.resources, job.stored_bytes_most)
    sent_bytes = core.program.size_bytes + job.input_bytes + core.data_stored_bytes
    require_time_to_travel(core.resources, sent_bytes, core.timeouts.transfer_ms)
    _demands(job, genesis)


def _require_proving(job: Job) -> None:
    core = job.core
    is_proved = method_of(core.proof).is_proved
    if bool(core.timeouts.prove_ms) != is_proved:
        fix = "give it at least 1 ms" if is_proved else "leave it out, or choose proof stark"
        what = f"{core.timeouts.prove_ms} with proof {core.proof.method}"
        raise ContradictoryOptions(what, field="prove_ms", fix=fix)
    if is_proved:
        require_showable(job)


def require_consumer(core: JobCore, device_class: str) -> None:
    """`device_class` is what the configuration of the requester's node states."""
    tier = tier_of(core)
    if DEVICE_CLASSES.index(device_class) < DEVICE_CLASSES.index(tier.consumer_class):
        said = f"your node is of class {device_class}, and privacy {tier.name} leaves a part of the work to your side"
        fix = "use a larger machine, or run the whole model sealed"
        raise ConsumerTooSmall(said, field="device_class", limit=f"{tier.consumer_class} or above", fix=fix)


def require_honoured(core: JobCore) -> None:
    """Refuses the options that the kind of program cannot honour. A quote does so too."""
    kind = kind_of(core.program)
    method_of(core.proof).require_options(core)
    tier_of(core).public.require_options(core)
    if not tier_of(core).enclave and (method_of(core.proof).needs_enclave or core.demands.enclave_code):
        field = "enclave_code" if core.demands.enclave_code else "proof"
        raise ContradictoryOptions("it needs an enclave, and the job has none", field=field, fix="--privacy enclave")
    operators_named(core.demands.operators)
    _require_way_to_buy(core)
    _require_jury_for_bond(core)
    kind.require_options(core)
    if method_of(core.proof).is_checked_by_owner and (core.privacy or not kind.compared(core.program)):
        why = f"has privacy {','.join(core.privacy)}" if core.privacy else f"is a {kind.word} that {kind.differs}"
        fix = "choose another proof" if core.privacy else kind.instead_of_votes
        raise ContradictoryOptions(f"{core.proof.method} runs a job again, but this one {why}", field="proof", fix=fix)
    if method_of(core.proof).places > 1 and not kind.is_repeatable(core.program):
        raise ContradictoryOptions(
            f"{core.proof.method} compares providers, but a {kind.word} {kind.differs}, so honest ones may disagree",
            field="proof",
            limit="one provider",
            fix=kind.instead_of_votes,
        )


def _require_jury_for_bond(core: JobCore) -> None:
    if not core.demands.bond_micro:
        return
    if core.is_drawn_by_ledger or not method_of(core.proof).is_bought:
        raise ContradictoryOptions("the job does not choose its providers", field="bond", fix="leave it out")
    if beyond_juries(core, b""):
        said, fix = "only a jury takes it, and none can judge this job", "leave it out; for a script, --runtime python"
        limit = "public or sealed jobs in WebAssembly that cannot be stopped, without proof stark"
        raise ContradictoryOptions(said, field="bond", limit=limit, fix=fix)


def _require_way_to_buy(core: JobCore) -> None:
    if core.buy is None:
        return
    if core.call or not method_of(core.proof).is_bought:
        raise ContradictoryOptions("the job does not choose its providers", field="buy", fix="leave it out")
    require_holdable(core)
    if core.buy.answer_ms >= core.timeouts.match_ms:
        said = f"{core.timeouts.match_ms} ms"
        limit = f"more than the {core.buy.answer_ms} ms that providers have to answer"
        raise ContradictoryOptions(said, field="match_ms", limit=limit, fix="raise it, or lower --bid-seconds")


def _demands(job: Job, genesis: Genesis) -> None:
    core = job.core
    if 0 < core.demands.bond_micro <= genesis.bond_micro:
        limit = f"more than the {genesis.bond_micro:,} micro-credits that every job has"
        raise InvalidField(str(core.demands.bond_micro), field="bond", limit=limit, fix="raise it, or leave it out")
    if core.demands.require_post_quantum and not POST_QUANTUM & set(genesis.suites):
        raise PolicyRefused(
            "no suite of this network is post-quantum",
            field="require_post_quantum",
            limit=", ".join(genesis.suites),
            fix="use another network, or accept classical signatures",
        )
    own = {core.requester, core.node} & set(trust_of(genesis).signers)
    if own and OWN_SEQUENCER not in core.demands.allow:
        raise PolicyRefused(
            "the requester's side orders the ledger itself",
            field="ledger_trust",
            fix=f"use an independent sequencer, or allow {OWN_SEQUENCER} by name",
        )


def _dates(job: Job, genesis: Genesis, now_ms: Millis) -> None:
    core = job.core
    if core.expires_ms <= now_ms:
        raise InvalidField(
            f"expired {now_ms - core.expires_ms} ms ago",
            field="expires_ms",
            limit=f"after {now_ms}",
            fix="submit it again; if it is new, correct the clock of this machine",
        )
    if core.expires_ms > now_ms + TERM_MS_MAX:
        raise InvalidField(
            f"in {core.expires_ms - now_ms} ms",
            field="expires_ms",
            limit=f"within {TERM_MS_MAX} ms",
            fix="choose an earlier date; if it is near, correct the clock of this machine",
        )
    runs = method_of(core.proof).runs_in_a_row(ROUNDS_MAX)
    longest = core.timeouts.match_ms + term_ms(core.timeouts, runs, genesis.windows)
    if longest > genesis.term_ms_max:
        raise AboveCap(
            f"{longest / 1000:.10g} s in all rounds",
            field="timeouts",
            limit=f"{genesis.term_ms_max / 1000:.10g} s",
            fix="shorten the phase clocks",
        )


def _keys(job: Job, genesis: Genesis, now_ms: Millis) -> None:
    tier = tier_of(job.core)
    if job.parts and not tier.is_joint:
        raise InvalidField(f"given with privacy tier {tier.name}", field="parts", fix="leave them out")
    tier.public.admit(job)


CHECKS: tuple[JobCheck, ...] = (_network, _available, _caps, _options, _dates, _keys)
