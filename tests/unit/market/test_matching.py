"""Which offers fit a job, which rule removes the others, and the terms that follow."""

from __future__ import annotations

from typing import Any

import msgspec
import pytest
from hypothesis import given
from hypothesis import strategies as st
from tests.support.ledger.ledger_world import LIMITS, World
from tests.support.value_types import samples

from quorate.cohort.selection import reserves_for, rounds_allowed
from quorate.crypto.checkpoints import trust_of
from quorate.crypto.digests import digest, value_digest
from quorate.market.matching import (
    OPENING_MARGIN_MS,
    PROVIDER,
    SETTLING_MARGIN_MS,
    VALIDITY,
    Match,
    MatchRequest,
    NoMatch,
    Scores,
    match,
    term_ms,
    weight,
)
from quorate.market.offer_book import Listing
from quorate.market.offer_fit import RULES
from quorate.market.pricing import escrow_micro, spend_at_most, term_ms_least
from quorate.model.demands import Proof
from quorate.model.job import Job
from quorate.model.job_parts.resources import build_resources
from quorate.model.market.discovery import WANTED
from quorate.model.offer import prices_of
from quorate.model.signing.identity import Suite
from quorate.model.signing.signed_statements import Signed
from quorate.model.units import ROUNDS_MAX, Digest, JobId, Millis, NodeId
from quorate.verify.methods import method_of

WORLD = World(providers=0)
NOW = WORLD.now
EXACT = 100 + 10 * 10
"""The price of a run at most: base, and ten million of fuel."""
SIGNED = samples(Signed)["least"]
assert isinstance(SIGNED, Signed)


def node(at: int) -> NodeId:
    return NodeId(bytes([at % 256, at // 256]) * 16)


def quorum(replicas: int) -> Proof:
    return Proof(method="quorum", replicas=replicas, threshold=0, one_in=1)


def listing(at: int, **changes: Any) -> Listing:
    operator = changes.pop("operator", f"operator {at}")
    made: dict[str, Any] = {
        "provider": node(at), "capabilities": ("wasm:pure", "tier:light"), "isolation": ("seccomp",), "region": "north",
    }  # fmt: skip
    offer = msgspec.structs.replace(WORLD.offer(WORLD.node), **(made | changes))
    return Listing(value_digest(offer), offer, SIGNED, operator)


def request(**changes: Any) -> MatchRequest:
    job = WORLD.job(**changes)
    return MatchRequest(
        job=job,
        job_id=JobId(value_digest(job)),
        genesis=msgspec.structs.replace(WORLD.genesis, reputation_gate=200),
        network=WORLD.network,
        node=WORLD.node.node_id,
        audit_seed=Digest(b"\7" * 32),
        now_ms=Millis(NOW),
    )


def standing(listings: list[Listing]) -> Scores:
    known = {item.offer.provider: 5_000 for item in listings}
    return Scores(reputation=known, load_per_mille={})


def found(asked: MatchRequest, listings: list[Listing], known: Scores | None = None) -> Match:
    answer = match(asked, listings, known or standing(listings))
    assert isinstance(answer, Match), answer
    return answer


def refused(asked: MatchRequest, listings: list[Listing], known: Scores | None = None) -> NoMatch:
    answer = match(asked, listings, known or standing(listings))
    assert isinstance(answer, NoMatch)
    return answer


def test_a_module_of_the_second_engine_gets_only_providers_that_offer_it() -> None:
    asked = request(
        program=msgspec.structs.replace(WORLD.job().core.program, needs_second_engine=True), proof=quorum(3)
    )
    older = [listing(at) for at in range(1, 5)]
    newer = [listing(at, capabilities=("wasm:pure", "tier:light", "wasm:engine-2")) for at in range(5, 8)]
    assert [entry.provider for entry in found(asked, older + newer).roster.entries] == [node(5), node(6), node(7)]
    assert "features of WebAssembly, which only 2 of 6 operators offer" in refused(asked, older + newer[1:]).detail


LARGE = {"cpu_cores": 8, "storage_bytes": 1 << 40, "bandwidth_bytes_per_s": 1 << 30, "gpu_units": 1}


def asking(**amounts: int) -> dict[str, Any]:
    return {"resources": build_resources(amounts)}


# Rules: each removes the one offer that it is about

REMOVALS: list[tuple[str, dict[str, Any], dict[str, Any], str]] = [
    ("expired", {}, {"expires_ms": NOW + OPENING_MARGIN_MS}, "expires in 10000 ms"),
    ("expired", {}, {"expires_ms": NOW - 5}, "expires in 0 ms"),
    ("network", {}, {"network": Digest(b"\x09" * 32)}, "another network"),
    ("capability", {}, {"capabilities": ("wasm:command", "tier:light")}, "does not offer wasm:pure"),
    ("capability", {}, {"capabilities": ("wasm:pure",)}, "does not offer tier:light"),
    (
        "capability",
        {"program": msgspec.structs.replace(WORLD.job().core.program, dependencies=(b"\1" * 32,))},
        {"capabilities": ("wasm:pure", "tier:light")},
        "does not offer wasm:linked",
    ),
    ("size", {}, {"memory_bytes_max": LIMITS.memory_bytes - 1}, f"the job may use {LIMITS.memory_bytes}"),
    ("size", {}, {"fuel_max": LIMITS.fuel - 1}, f"offers {LIMITS.fuel - 1} fuel"),
    ("resources", asking(cpu_cores=3), {"cpu_cores": 2}, "has 2 cores, the job asks for 3"),
    (
        "resources",
        asking(storage_bytes=1 << 20),
        {"storage_bytes": 0},
        "has 0 bytes of storage, the job asks for 1048576",
    ),
    (
        "resources",
        asking(bandwidth_bytes_per_s=10),
        {"bandwidth_bytes_per_s": 9},
        "has 9 bytes per second, the job asks for 10",
    ),
    ("resources", asking(gpu_units=1), {"gpu_units": 0}, "has 0 GPUs, the job asks for 1"),
    ("region", {"regions": ("north", "west")}, {"region": "south"}, "is in south, the job allows north, west"),
    (
        "ray",
        {"demands": msgspec.structs.replace(WORLD.job().core.demands, no_ray=True)},
        {"capabilities": ("wasm:pure", "tier:light", "runs-on:ray")},
        "on a Ray cluster",
    ),
    ("simulated", {}, {"simulated": ("sim-enclave",)}, "sim-enclave"),
]


@pytest.mark.parametrize(("rule", "job", "offer", "words"), REMOVALS, ids=[f"{item[0]}-{item[3]}" for item in REMOVALS])
def test_a_rule_removes_the_one_offer_that_breaks_it(
    rule: str, job: dict[str, Any], offer: dict[str, Any], words: str
) -> None:
    fitting = {"capabilities": ("wasm:pure", "wasm:linked", "tier:light"), **LARGE}
    listings = [listing(at, **fitting) for at in range(1, 4)] + [listing(9, **offer)]
    answer = found(request(**job), listings)
    assert [(item.provider, item.rule) for item in answer.removed] == [(node(9), rule)]
    assert words in answer.removed[0].sentence
    assert answer.removed[0].line == f"rule {rule} removed {node(9).hex()[:8]}: it {answer.removed[0].sentence}"
    assert [entry.provider for entry in answer.roster.entries] == [node(1), node(2), node(3)]


def test_the_edge_of_each_bound_still_fits() -> None:
    edge = {
        "expires_ms": NOW + OPENING_MARGIN_MS + 1,
        "memory_bytes_max": LIMITS.memory_bytes,
        "fuel_max": LIMITS.fuel,
        "cpu_cores": 8,
        "storage_bytes": 1 << 40,
        "bandwidth_bytes_per_s": 1 << 30,
        "gpu_units": 1,
    }
    most = asking(cpu_cores=8, storage_bytes=1 << 40, bandwidth_bytes_per_s=1 << 30, gpu_units=1)
    assert found(request(**most), [listing(at, **edge) for at in range(3)]).removed == ()


def test_a_private_job_needs_a_key_to_seal_to() -> None:
    asked = request()
    core = msgspec.structs.replace(asked.job.core, privacy_level="private", result_key=b"k", ownership_key=b"o")
    proven = dict.fromkeys(("pedersen", "salted", "key_commitment", "out_key_commitment", "ownership_proof"), b"p")
    job = Job(core=core, parts=(), input_digest=asked.job.input_digest, input_bytes=10, **proven)
    listings = [listing(at, seal_key=b"key") for at in range(3)] + [listing(9, seal_key=b"")]
    (removed,) = found(asked._replace(job=job), listings).removed
    assert (removed.provider, removed.rule) == (node(9), "privacy")
    assert "no key for private inputs" in removed.sentence


@pytest.mark.parametrize(("layers", "fits"), [((), True), (("seccomp",), True), (("seccomp", "landlock"), False)])
def test_a_policy_on_jail_layers_is_kept(layers: tuple[str, ...], fits: bool) -> None:
    demands = msgspec.structs.replace(WORLD.job().core.demands, jail_layers_min=layers)
    listings = [listing(at, isolation=("landlock", "seccomp")) for at in range(3)] + [listing(9, seal_key=b"")]
    removed = found(request(demands=demands), listings).removed
    assert [(item.provider, item.rule) for item in removed] == ([] if fits else [(node(9), "jail")])


def test_simulated_parts_are_allowed_by_name_only() -> None:
    listings = [listing(at, simulated=("sim-enclave",)) for at in range(3)]
    demands = WORLD.job().core.demands
    assert refused(request(), listings).error == "CohortTooLarge"
    assert found(request(demands=msgspec.structs.replace(demands, allow=("sim-enclave",))), listings).removed == ()
    other = msgspec.structs.replace(demands, allow=("sim-other",))
    assert {item.rule for item in refused(request(demands=other), listings).removed} == {"simulated"}


@pytest.mark.parametrize(
    ("score", "own", "fits"), [(199, 0, False), (200, 0, True), (499, 500, False), (500, 500, True)]
)
def test_the_reputation_gate_at_its_edge(score: int, own: int, fits: bool) -> None:
    """The network's gate is 200 of 10,000; a job may ask for more, never for less."""
    listings = [listing(at) for at in range(4)]
    known = Scores({node(at): 10_000 for at in range(3)} | {node(3): score}, {})
    demands = msgspec.structs.replace(WORLD.job().core.demands, reputation_min=own)
    removed = found(request(demands=demands), listings, known).removed
    assert [item.rule for item in removed] == ([] if fits else ["reputation"])
    if not fits:
        assert removed[0].sentence == f"has reputation {score}, below the minimum of {max(200, own)}"


@pytest.mark.parametrize(("gate", "fits"), [(0, True), (300, True), (301, False), (5_000, False)])
def test_each_network_has_its_own_reputation_gate(gate: int, fits: bool) -> None:
    """The same provider, with a reputation of 300, fits in one network and not in the other."""
    asked = request()
    asked = asked._replace(genesis=msgspec.structs.replace(asked.genesis, reputation_gate=gate))
    known = Scores({node(at): 10_000 for at in range(3)} | {node(3): 300}, {})
    removed = found(asked, [listing(at) for at in range(4)], known).removed
    assert [item.rule for item in removed] == ([] if fits else ["reputation"])


def test_what_does_not_stand_on_the_ledger_is_left_out() -> None:
    listings = [listing(at) for at in range(4)]
    known = Scores({node(at): 10_000 for at in range(3)}, {})
    assert [(item.provider, item.rule) for item in found(request(), listings, known).removed] == [(node(3), "standing")]


@pytest.mark.parametrize("name", ["requester", "node", "sequencer"])
def test_nobody_runs_a_job_of_its_own(name: str) -> None:
    """Who pays, orders or judges does not vote."""
    own = getattr(WORLD, name).node_id
    listings = [listing(at) for at in range(3)] + [listing(9, provider=own)]
    (removed,) = found(request(), listings).removed
    assert (removed.provider, removed.rule) == (own, "party")


def test_classical_signatures_are_refused_where_the_job_demands_more() -> None:
    demands = msgspec.structs.replace(WORLD.job().core.demands, require_post_quantum=True)
    asked = request(demands=demands)
    genesis = msgspec.structs.replace(asked.genesis, suites=(Suite.ED25519, Suite.ED25519_ML_DSA_65))
    asked = asked._replace(genesis=genesis)
    listings = [listing(at) for at in range(5)]
    suites = {node(at): Suite.ED25519_ML_DSA_65 for at in range(3)} | {node(3): Suite.ED25519}
    answer = found(asked, listings, standing(listings)._replace(suites=suites))
    assert [(item.provider, item.rule) for item in answer.removed] == [(node(3), "suite"), (node(4), "suite")]
    assert "ed25519" in answer.removed[0].sentence
    assert "not sent its keys" in answer.removed[1].sentence
    easy = found(request(), listings, standing(listings)._replace(suites={node(3): Suite.ED25519}))
    assert easy.removed == ()
    banned = standing(listings)._replace(suites={node(3): Suite.ML_DSA_44})
    assert [item.rule for item in found(request(), listings, banned).removed] == ["suite"]


def test_a_segment_is_not_offered_to_a_provider_of_an_earlier_protocol() -> None:
    listings = [listing(at, protocol=13 if at == 3 else 14) for at in range(4)]
    assert found(request(), listings).removed == ()
    assert [(item.provider, item.rule) for item in found(request(segment=1), listings).removed] == [
        (node(3), "segment")
    ]


def test_every_rule_is_tried_here() -> None:
    tried = {item[0] for item in REMOVALS} | {"privacy", "jail", "suite", "standing", "reputation", "party", "segment"}
    tried.add("operators")  # tests/world/market/test_operators.py
    tried.add("enclave code")  # tests/unit/enclave/test_enclave_terms.py
    tried.add("plan entry")  # tests/products/shares/world/test_range_checks.py
    tried.add("bond")  # tests/world/ledger/test_bonds.py
    tried.add("function")  # tests/world/market/test_functions.py
    tried.add("proof")  # tests/world/jobs/test_proved_jobs.py
    tried.add("unreachable")  # needs nodes: tests/world/network/test_goodbyes.py
    assert {name for name, *_ in (*VALIDITY, *RULES, *PROVIDER)} == tried


def test_the_first_rule_that_an_offer_fails_is_the_one_named() -> None:
    listings = [listing(at) for at in range(3)]
    listings.append(listing(9, expires_ms=NOW, network=Digest(b"\x09" * 32), capabilities=(), region="x"))
    assert [item.rule for item in found(request(regions=("north",)), listings).removed] == ["expired"]


def test_criteria_that_only_one_node_meets_find_that_node() -> None:
    """Each criterion in a fleet where just one node satisfies it."""
    fleet = [listing(at) for at in range(6)]
    one = {
        "region": ({"regions": ("west",)}, {"region": "west"}),
        "resources": (asking(cpu_cores=4, gpu_units=1), {"cpu_cores": 4, "gpu_units": 1}),
    }
    for rule, (job, offer) in one.items():
        asked = request(proof=Proof(method="trust", replicas=1, threshold=0, one_in=1), **job)
        answer = found(asked, [*fleet, listing(9, **offer)])
        assert [entry.provider for entry in answer.roster.entries] == [node(9)]
        assert {item.rule for item in answer.removed} == {rule}
    demands = msgspec.structs.replace(WORLD.job().core.demands, jail_layers_min=("landlock",))
    contradictory = request(proof=quorum(1), regions=("west",), demands=demands)
    removed = refused(contradictory, [listing(1, region="west"), listing(2)]).removed
    assert [(item.provider, item.rule) for item in removed] == [(node(1), "jail"), (node(2), "region")]


# Rules for all together


def test_one_engine_version_that_of_most_operators() -> None:
    listings = [listing(at, engine="engine 2") for at in range(3)]
    listings += [listing(at, engine="engine 1", operator="one") for at in range(10, 19)]
    answer = found(request(), listings)
    assert answer.agreement.engine == "engine 2"
    assert {item.rule for item in answer.removed} == {"engine"}
    assert len(answer.removed) == 9


def test_without_a_majority_for_one_engine_the_job_waits() -> None:
    """A third of the operators calls its engine by another name, and the others are half way through an upgrade."""
    engines = ["a friend's"] * 4 + ["engine 1"] * 4 + ["engine 2"] * 4
    listings = [listing(at, engine=engine) for at, engine in enumerate(engines)]
    answer = refused(request(), listings)
    assert answer.error == "CohortTooLarge"
    assert answer.detail.startswith(
        "no engine runs at more than half of 12 operators: wait until their upgrade is done"
    )
    assert "4 run engine 1, 4 run engine 2" in answer.detail
    listings[4:7] = [listing(at, engine="engine 2") for at in range(4, 7)]
    assert found(request(), listings).agreement.engine == "engine 2"
    assert found(request(proof=quorum(1)), [listing(1)]).agreement.engine == "engine 1"


def test_who_asks_for_much_more_than_most_is_left_out() -> None:
    """Whether the job uses all of its fuel or hardly any. The budget would cover each of them."""
    usual = [priced(at, 100, 20) for at in range(4)]
    greedy = [priced(7, 300_000), priced(8, 0, 50_000), listing(9, prices=prices_of(1, 10**6, 0))]
    for dear in greedy:
        answer = found(request(budget_micro=10**9), [*usual, dear])
        assert [(item.provider, item.rule) for item in answer.removed] == [(dear.offer.provider, "price")]
        assert " credits, more than 10 times the median price" in answer.removed[0].sentence
    few = refused(request(budget_micro=10**9), [*usual[:2], greedy[0]])
    assert few.detail.endswith("2 can run this job, and 1 for more than 10 times the median price")


def test_half_of_the_operators_cannot_underbid_the_others_away() -> None:
    listings = [priced(at, 0 if at < 6 else 100, 0) for at in range(12)]
    assert found(request(), listings).removed == ()


@pytest.mark.parametrize(
    ("proof", "needed"),
    [
        (Proof(method="trust", replicas=1, threshold=0, one_in=1), 1),
        (Proof(method="rerun", replicas=1, threshold=0, one_in=5), 2),
        (quorum(3), 3),
        (quorum(7), 7),
    ],
    ids=["trust", "rerun", "3", "7"],
)
def test_too_few_independent_operators_is_a_typed_refusal(proof: Proof, needed: int) -> None:
    asked = request(proof=proof)
    shared = [listing(at, operator=f"operator {min(at, needed - 2)}") for at in range(needed + 3)]
    if needed > 1:
        answer = refused(asked, shared)
        assert (answer.error, answer.needed_micro) == ("CohortTooLarge", 0)
        assert f"need{'s' if proof.method == 'rerun' else ''} {needed}" in answer.detail
        assert f"{needed - 1} can run this job" in answer.detail
    assert refused(asked, []).error == "CohortTooLarge"
    assert found(asked, [listing(at) for at in range(needed)]).agreement.rounds == 1


def test_a_region_without_a_provider_is_named_with_those_that_have_one() -> None:
    answer = refused(request(regions=("Mars",)), [listing(1), listing(2, region="west")])
    assert answer.error == "CohortTooLarge"
    assert (
        answer.detail == "no provider is in region Mars; the available regions are: north, west (rule region removed 2)"
    )


def test_the_heaviest_fit_into_a_roster() -> None:
    count = WANTED + 3
    listings = [listing(at) for at in range(count)]
    known = Scores({node(at): 300 + at for at in range(count)}, {})
    asked = request(budget_micro=10**9)
    answer = found(asked, listings, known)
    assert len(answer.roster.entries) == WANTED
    assert {item.provider for item in answer.removed} == {node(0), node(1), node(2)}
    assert {item.rule for item in answer.removed} == {"roster"}


# Terms


@pytest.mark.slow
@given(st.integers(1, 7), st.integers(0, 20), st.integers(0, 1000))
def test_the_terms_follow_from_roster_and_job(replicas: int, more: int, load: int) -> None:
    listings = [listing(at) for at in range(replicas + more)]
    known = Scores({node(at): 1_000 + at for at in range(replicas + more)}, {node(0): load})
    asked = request(proof=quorum(replicas))
    answer = found(asked, list(reversed(listings)), known)
    terms, roster = answer.agreement, answer.roster
    assert [entry.provider for entry in roster.entries] == sorted(item.offer.provider for item in listings)
    weights = {entry.provider: entry.weight for entry in roster.entries}
    counted = load if replicas == 1 else 0  # load weighs only in a job without a vote
    assert weights == {node(at): weight(1_000 + at, counted if at == 0 else 0) for at in range(replicas + more)}
    assert {entry.offer for entry in roster.entries} == {item.digest for item in listings}
    assert terms.roster == value_digest(roster)
    assert terms.rounds == rounds_allowed(roster, replicas)
    assert terms.reserves == reserves_for(roster, replicas, terms.rounds)
    assert (terms.price_max_micro, terms.attempt_max_micro) == (EXACT, 20)
    assert spend_at_most(terms) <= asked.job.core.budget_micro
    assert escrow_micro(terms) == spend_at_most(terms) + terms.bond_micro
    assert (terms.job, terms.requester, terms.node) == (asked.job_id, asked.job.core.requester, asked.node)
    assert terms.audit_commitment == digest("audit-seed", asked.audit_seed)
    assert asked.audit_seed not in msgspec.msgpack.encode(terms), "the choice stays secret until the claim is made"
    assert terms.settle_by_ms - NOW > term_ms_least(terms.timeouts, terms.rounds, asked.genesis.windows)
    assert terms.ledger_trust == trust_of(asked.genesis)


@pytest.mark.parametrize(
    ("replicas", "rounds", "reserves", "agree"),
    [(1, 3, 1, 1), (3, 3, 3, 3), (5, 3, 1, 4), (7, 2, 2, 5)],
    ids=["K=1", "K=3", "K=5", "K=7"],
)
def test_k_of_1_3_5_and_7_members(replicas: int, rounds: int, reserves: int, agree: int) -> None:
    """Of sixteen operators: at most three rounds, everyone beyond their places up to one cohort in reserve, and seven
    tenths that must agree."""
    asked = request(proof=quorum(replicas), budget_micro=10**9)
    terms = found(asked, [listing(at) for at in range(16)]).agreement
    assert (terms.proof.replicas, terms.rounds, terms.reserves) == (replicas, rounds, reserves)
    assert method_of(terms.proof).least == agree
    assert escrow_micro(terms) == replicas * (EXACT + rounds * 20) + terms.bond_micro
    least = found(asked, [listing(at) for at in range(replicas)]).agreement
    assert (least.rounds, least.reserves) == (1, 0)
    short = refused(asked, [listing(at) for at in range(replicas - 1)])
    assert short.error == "CohortTooLarge"
    assert (f"{replicas - 1} can run this job" if replicas > 1 else "quorate network invite") in short.detail


def test_the_order_of_offers_changes_nothing() -> None:
    listings = [listing(at, operator=f"operator {at % 3}") for at in range(9)]
    asked = request()
    assert found(asked, listings) == found(asked, listings[::-1])


@pytest.mark.parametrize("rounds", [1, 2, 3])
def test_the_term_leaves_room_for_every_clock(rounds: int) -> None:
    core, windows = WORLD.job().core, WORLD.genesis.windows
    clocks = core.timeouts.transfer_ms + core.timeouts.run_ms + core.timeouts.verify_ms
    assert term_ms_least(core.timeouts, rounds, windows) == rounds * clocks + windows.commit_ms + windows.reveal_ms
    more = windows.cancel_ms + SETTLING_MARGIN_MS
    assert term_ms(core.timeouts, rounds, windows) == term_ms_least(core.timeouts, rounds, windows) + more


# Budget


def priced(at: int, base: int, attempt: int = 20) -> Listing:
    return listing(at, prices=prices_of(base=base, mega_fuel=0, attempt=attempt))


def test_a_budget_to_the_unit() -> None:
    listings = [priced(at, 100) for at in range(3)]
    exact = 3 * 100 + 3 * 1 * 20
    assert found(request(budget_micro=exact), listings).agreement.rounds == 1
    short = refused(request(budget_micro=exact - 1), listings)
    assert (short.error, short.needed_micro) == ("UnaffordableJob", exact)
    assert "up to 0.00036 credits, but its budget is 0.000359 credits" in short.detail
    assert str(exact - 1) in short.detail


def test_rounds_are_what_the_budget_allows() -> None:
    listings = [priced(at, 100) for at in range(9)]
    for rounds in range(1, ROUNDS_MAX + 1):
        budget = 3 * 100 + 3 * rounds * 20
        assert found(request(budget_micro=budget), listings).agreement.rounds == rounds
        if rounds > 1:
            assert found(request(budget_micro=budget - 1), listings).agreement.rounds == rounds - 1


def test_the_dearest_falls_out_first_and_the_rest_are_paid_less() -> None:
    listings = [priced(0, 100), priced(1, 1_100), priced(2, 110), priced(3, 900), priced(4, 120)]
    answer = found(request(budget_micro=600), listings)
    assert [(item.provider, item.rule) for item in answer.removed] == [(node(1), "price"), (node(3), "price")]
    assert answer.agreement.price_max_micro == 120
    assert "0.0011 credits per run and 0.00002 credits per attempt" in answer.removed[0].sentence


def test_a_rerun_is_paid_for_two_places() -> None:
    proof = Proof(method="rerun", replicas=1, threshold=0, one_in=10)
    assert method_of(proof).places == 2
    listings = [priced(at, 100) for at in range(2)]
    terms = found(request(proof=proof, budget_micro=240), listings).agreement
    assert terms.rounds == 1
    assert terms.settle_by_ms - NOW > term_ms_least(terms.timeouts, 2, WORLD.genesis.windows), "one after the other"
    assert refused(request(proof=proof, budget_micro=239), listings).needed_micro == 240


@pytest.mark.slow
@given(st.lists(st.tuples(st.integers(100, 500), st.integers(0, 50)), min_size=3, max_size=9), st.integers(0, 3_000))
def test_no_agreement_costs_more_than_its_budget(prices: list[tuple[int, int]], budget: int) -> None:
    listings = [priced(at, base, attempt) for at, (base, attempt) in enumerate(prices)]
    answer = match(request(budget_micro=budget), listings, standing(listings))
    if isinstance(answer, Match):
        assert spend_at_most(answer.agreement) <= budget
        paid = [
            item.offer.prices for item in listings if item.digest in {entry.offer for entry in answer.roster.entries}
        ]
        assert answer.agreement.price_max_micro == max(item.base_micro for item in paid)
        assert answer.agreement.attempt_max_micro == max(item.attempt_micro for item in paid)
    else:
        assert answer.error == "UnaffordableJob"
        assert answer.needed_micro > budget
        again = match(request(budget_micro=answer.needed_micro), listings, standing(listings))
        assert isinstance(again, Match)


CHECK = Proof(method="confirm", replicas=3, threshold=0, one_in=1)


@pytest.mark.parametrize(("base_micro", "budget_micro"), [(10**6, 10**9), (700, 1_500)], ids=["dear", "over budget"])
def test_an_operator_that_a_check_cannot_pay_stays_in_its_pool(base_micro: int, budget_micro: int) -> None:
    """Otherwise colluders could underbid the others, and be left alone."""
    offers = [listing(at, prices=prices_of(base=100 if at < 5 else base_micro, mega_fuel=10)) for at in range(1, 7)]
    roster = found(request(proof=CHECK, budget_micro=budget_micro), offers).roster
    assert [entry.can_be_asked for entry in roster.entries] == [True] * 4 + [False] * 2


def test_the_full_pool_of_a_check_does_not_depend_on_who_is_away() -> None:
    offers = [listing(at) for at in range(1, 81)]
    awake = standing(offers)._replace(answer_ms=dict.fromkeys(map(node, range(1, 81)), 5))
    at_night = awake._replace(absence=lambda provider: "is silent" * (provider[0] % 2))
    pools = (found(request(proof=CHECK), offers, scores).roster for scores in (awake, at_night))
    assert len(set(pools)) == 1


@pytest.mark.parametrize("proof", [CHECK, quorum(3)], ids=["check", "vote"])
def test_providers_whose_offers_never_arrive_are_named_as_unreachable(proof: Proof) -> None:
    scores = Scores({}, {}, absence=lambda provider: "cannot be reached", unheard=[node(1), node(2)])
    answer = match(request(proof=proof), [], scores)
    assert isinstance(answer, NoMatch)
    assert "2 more cannot be reached" in answer.detail
