"""Each value of a released protocol has the form that its release published, but for later fields."""

from __future__ import annotations

import json
import lzma
from pathlib import Path
from typing import Any

import pytest
from tests.releases.frozen.files import RECORD, list_releases, read_json
from tests.support.value_types import value_types

from quorate.api.description import whole_description
from quorate.errors import BadPlan
from quorate.execute.kinds import KINDS
from quorate.model.job_parts.mpc_plan import STEPS_MAX, Plan, PlanInput, PlanStep
from quorate.model.protocols import RULES
from quorate.mpc.plans.checker import check
from quorate.privacy.tiers import TIERS
from quorate.verify.methods import METHODS

pytestmark = pytest.mark.slow

PROTOCOLS = {release: read_json(release, RECORD)["protocol"] for release in list_releases("values.json.xz")}
"""The newest protocol of each release."""
STUDY_OPERATIONS = ("check_range", "permute", "rank")
"""The operations that protocol 14 added to plans."""


def in_protocol(protocol: int, described: dict[str, Any]) -> dict[str, Any]:
    """Without the sentences, which may be reworded."""
    fields = {name: form for name, form in described["fields"].items() if form.get("since", 0) <= protocol}
    return {"noun": described.get("noun"), "size_max": described.get("size_max"), "fields": fields}


@pytest.mark.parametrize(("release", "protocol"), PROTOCOLS.items())
def test_no_field_was_removed_or_retyped_and_none_added_without_its_protocol(release: str, protocol: int) -> None:
    """A wider bound or a further word counts too: a ledger would take what it has refused in an old block."""
    released = json.loads(lzma.decompress((Path(__file__).parent / release / "values.json.xz").read_bytes()))
    today = json.loads(json.dumps(whole_description(value_types())["types"]))  # a frozen file has no tuples
    if protocol < 14:
        operation = today["PlanStep"]["fields"]["operation"]
        operation["words"] = [word for word in operation["words"] if word not in STUDY_OPERATIONS]
    if protocol < 15:  # the next two tests show that neither can reach a ledger, or a network of that protocol
        today["Plan"]["fields"]["steps"]["length_max"] = STEPS_MAX
        today["ProposedColumn"]["fields"]["role"]["words"].remove("noise")
    # tests/unit/ledger/test_upgrades.py shows that the ledger keeps to this rule
    today["Offer"]["fields"]["capabilities"]["length_max"] = RULES[protocol].capabilities_max
    if protocol < 16:  # tests/unit/ledger/test_checks.py shows that no such job reaches a ledger of that protocol
        today["Proof"]["fields"]["method"]["words"].remove("confirm")
    changed = [
        name for name, was in released.items() if in_protocol(protocol, today[name]) != in_protocol(protocol, was)
    ]
    assert (len(released) > 200, changed) == (True, [])


def test_no_transaction_holds_a_plan_or_the_columns_of_a_proposal() -> None:
    """The ledger sees only a plan's digest, so a later operation cannot change what it accepts. That older networks
    and providers get no such plan is tested in tests/products/shares/world/test_range_checks.py."""
    today = whole_description(value_types())["types"]
    holders = {
        held: [name for name, described in today.items() if f'"type": "{held}"' in json.dumps(described)]
        for held in ("PlanStep", "Plan", "ProposedColumn", "ProposalSheet", "ProposalFile")
    }
    of_proposals = {"ProposedColumn": ["ProposalSheet"], "ProposalSheet": ["ProposalFile"], "ProposalFile": []}
    assert holders == {"PlanStep": ["Plan"], "Plan": [], **of_proposals}


def test_a_plan_that_is_longer_than_releases_allow_needs_the_field_of_protocol_15() -> None:
    def build(count: int, is_packed: bool) -> Plan:
        steps = tuple(PlanStep("negate", (at,), ()) for at in range(count))
        return Plan((PlanInput((1,), 0, 1),), (), steps, (count,), is_packed)

    check(build(STEPS_MAX, False))
    check(build(STEPS_MAX + 1, True))
    with pytest.raises(BadPlan, match="too many without the packed engine"):
        check(build(STEPS_MAX + 1, False))


def test_the_kinds_tiers_and_methods_are_those_that_each_release_can_check() -> None:
    """A further one must be refused while an earlier protocol is in force, by a rule of `model/protocols.py`. Only then
    does an earlier release call its receipts OtherVersion. List it here apart from these, with a test of that rule."""
    assert RULES[9].later_kinds == ("native", "pinned_container")  # tests/world/jobs/test_split_votes.py tries the rule
    assert sorted(kind.word for kind in KINDS if RULES[9].allows(kind.word)) == [
        "bytecode",
        "bytecode",
        "container",
        "function",
        "model",
        "plan",
        "runtime",
        "wasm",
        "wasm",
    ]
    assert sorted({tier.name for tier in TIERS}) == [
        "enclave",
        "none",
        "padded",
        "sealed",
        "shares",
        "split",
        "split,enclave",
    ]
    assert sorted(METHODS.keys() - {"confirm"}) == ["attestation", "own", "quorum", "rerun", "spot", "stark", "trust"]
