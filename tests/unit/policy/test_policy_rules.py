"""How a policy is read, how it decides, and what a review finds."""

from __future__ import annotations

import subprocess
import sys
from itertools import permutations

import pytest
from tests.support.policy_texts import ANYTHING, STAYS, policy_text, rule

from quorate.errors import BadText, InvalidField
from quorate.policy.facts import SAMPLE, JobQuestion, Question
from quorate.policy.job_start import judged
from quorate.policy.lint import facts_given, reviewed, supposed, tried, warnings_of
from quorate.policy.read import Policy, read_policy
from quorate.policy.rulebook import Rulebook
from quorate.policy.rules import SILENCE, Decision, decide, decide_each

MINISTRY, OTHER = "did:web:ministry.example", "did:web:other.example"
RESTRICTED = SAMPLE["job"] | {"data_class": "restricted"}
START = Question("start", RESTRICTED, SAMPLE["quota"])


def policy(*rules: str, name: str = "togo") -> Policy:
    return read_policy(policy_text(*rules, head=f'issuers = ["{MINISTRY}", "{OTHER}"]', name=name))


def test_a_deny_wins_in_any_order_and_silence_is_a_no() -> None:
    for rules in permutations((ANYTHING, rule("no", deny="true"), rule("quiet", deny="false"))):
        assert decide([policy(*rules)], START) == Decision(False, "togo@1", "no")
    assert decide([policy(rule("quiet", deny="false"), rule("not", allow="false"))], START).rule == SILENCE
    assert not decide([policy(rule("offers only", allow='offer.region == ""'))], START).allowed
    assert decide([policy(ANYTHING)], START) == Decision(True, "togo@1", "anything")


@pytest.mark.slow
@pytest.mark.parametrize("count", [3, 31])
def test_the_first_deny_or_else_the_first_allow_is_named(count: int) -> None:
    """So many rules no longer fit into one expression."""
    allows = [rule(f"allow {n}", allow=f"job.replicas > {count - n}") for n in range(count)]
    many = policy(*allows, *(rule(f"deny {n}", deny=f"job.budget_micro > {count - n}") for n in range(count)))
    for n in range(count):
        for field, name in (("replicas", "allow"), ("budget_micro", "deny")):
            assert decide([many], Question("start", RESTRICTED | {field: count - n + 1}, None)).rule == f"{name} {n}"


def test_every_policy_must_allow() -> None:
    for both in permutations((policy(ANYTHING), policy(rule("no", deny="true"), name="benin"))):
        assert decide(both, START) == Decision(False, "benin@1", "no")


@pytest.mark.parametrize("kind", ["allow", "deny"])
@pytest.mark.parametrize("text", ["1 / quota.open > 0", "job.data_class", "job.data_class > 1"])
def test_a_rule_that_fails_is_a_no(kind: str, text: str) -> None:
    decision = decide([policy(ANYTHING, rule("broken", **{kind: text}))], START)
    assert (decision.allowed, decision.rule, bool(decision.fault)) == (False, "broken", True)


def test_a_label_cannot_pass_for_another_by_a_nul() -> None:
    open_data = policy(rule("public", allow='job.data_class == "public"'))
    assert not decide([open_data], Question("start", RESTRICTED | {"data_class": "public\0secret"}, None)).allowed


def test_only_a_trusted_issuer_proves_a_region() -> None:
    tg, de = {"region": "TG"}, {"region": "DE"}
    claims = [{MINISTRY: tg}, {}, {"did:web:self.example": tg}, {MINISTRY: de}, {MINISTRY: tg, OTHER: de}, {OTHER: tg}]
    offers = [{"region": "TG", "claims": one} for one in claims]
    found = decide_each([policy(ANYTHING, rule("stays", deny=STAYS))], "offer", RESTRICTED, offers)
    assert [one.allowed for one in found] == [True, False, False, False, False, True]


@pytest.mark.parametrize("text", ['offer.operator == "b"', 'offer["operator"] == "b"', '[offer][0].operator == "b"'])
def test_offers_are_asked_once_only_if_no_rule_can_tell_them_apart(text: str) -> None:
    offers = [{"operator": name} for name in "aba"]
    found = decide_each([policy(ANYTHING, rule("not b", deny=text))], "offer", RESTRICTED, offers)
    assert [one.allowed for one in found] == [True, False, True]


def test_a_job_whose_members_the_ledger_draws_starts_only_if_any_provider_may_run_it() -> None:
    stays = policy(ANYTHING, rule("stays", deny=STAYS))
    for data_class, is_allowed in (("public", True), ("restricted", False)):
        call = JobQuestion(RESTRICTED | {"drawn_by_ledger": True, "data_class": data_class}, 0, ())
        assert judged(Rulebook(), call, 0, [stays]).start.allowed == is_allowed


@pytest.mark.slow
@pytest.mark.parametrize(
    ("text", "said"),
    [
        (policy_text(ANYTHING, head="colour = 1"), "unknown key"),
        (policy_text(), "missing key"),
        (policy_text(ANYTHING, ANYTHING), "two rules"),
        (policy_text(rule("a", allow="true", deny="true")), "either allow or deny"),
        (policy_text(rule("a", allow="1 + 1")), "must give a yes or no"),
        (policy_text(rule("a", allow="(" * 5000)), "characters"),
        (policy_text(rule("a", deny='false && job.regoin == "TG"')), "job has no field regoin"),
        (policy_text(rule("a", deny='offer.region == "TG"', at="start")), "where that is not known"),
        (policy_text(rule("a", deny="offer.region == reader.name")), "where that is not known"),
        (policy_text(rule("a", deny=STAYS)), "issuers"),
        (policy_text(ANYTHING, of="aab"), "twice"),
        (policy_text(ANYTHING, head="needed = 1"), "go together"),
        (policy_text(ANYTHING, head="quota = { TG = -1 }"), "quota"),
        (b"policy = " + b"[" * 5000, "nested too deeply"),
    ],
    ids=lambda one: one if isinstance(one, str) else "",
)
def test_a_bad_text_is_refused_by_name(text: bytes, said: str) -> None:
    with pytest.raises(BadText, match=said):
        read_policy(text)


@pytest.mark.slow
def test_a_review_finds_conflicts_idle_rules_and_closed_places() -> None:
    rules = (
        rule("research", allow='job.purpose == "research" && offer.base_micro < 500'),
        rule("secrets abroad", allow='job.data_class == "restricted" && offer.proven.region == "DE"'),
        rule("stays", deny=STAYS),
        rule("no ads", deny='job.purpose == "ads" && job.data_class == "public"'),
        rule("never", deny="job.replicas > 3 && job.replicas < 2"),
    )
    report = reviewed(policy(*rules))
    found = [(one.allow, one.deny, one.is_total) for one in report.conflicts]
    assert found == [("research", "stays", False), ("secrets abroad", "stays", True)]
    assert report.conflicts[0].example["job.data_class"] == "restricted"
    assert (report.closed, report.idle) == (("start", "provider", "read"), ("never",))
    assert "no job starts" in warnings_of(report)[0]
    assert not reviewed(policy(ANYTHING, rule("stays", deny=STAYS))).conflicts
    with pytest.raises(BadText, match=r'rule "late": the rule fails on a sample'):
        reviewed(policy(rule("late", deny='job.purpose == "ads" && job.replicas > "3"')))


def test_a_dry_run_shows_each_place() -> None:
    togo = policy(ANYTHING, rule("stays", deny=STAYS), rule("no press", deny='reader.tenant == "press"'))
    for region, rules in (("TG", "anything"), ("DE", "stays")):
        given = facts_given(["job.data_class=restricted", f"offer.proven.region={region}", "reader.tenant=press"])
        found = tried(togo, Rulebook(), supposed(togo, given), given, 0)
        assert [one.rule for (one,) in found.values()] == ["anything", rules, "anything", "no press"]
    doctors = policy(rule("doctors", allow='has(reader.proven.role) && reader.proven.role == "doctor"'))
    for words in ([], ["reader.proven.role=doctor"]):
        given = facts_given(words)
        assert tried(doctors, Rulebook(), supposed(doctors, given), given, 0)["read"][0].allowed == bool(words)
    assert not reviewed(doctors).idle
    with pytest.raises(BadText, match=r"issuers: the policy lists no issuers.*reads reader\.proven"):
        read_policy(policy_text(rule("locals", allow='reader.proven.region == "TG"')))
    for word in ("job.colour=red", "job", "job.private=yes", "offer.proven=TG", "quota.limit=3"):
        with pytest.raises(InvalidField):
            facts_given([word])


@pytest.mark.slow
def test_a_node_without_a_policy_does_not_load_the_library_for_rules() -> None:
    code = "import sys, quorate.api.handlers, quorate.client.client; sys.exit('cel_expr_python' in sys.modules)"
    assert subprocess.run([sys.executable, "-c", code], check=False).returncode == 0


@pytest.mark.slow
@pytest.mark.parametrize(
    ("rules", "allowed"),
    [
        (ANYTHING, "native runtime container"),
        (rule("r", deny='job.kind == "native"') + ANYTHING, "runtime container"),
        (rule("r", deny='job.kind == "container"') + ANYTHING, "runtime"),
        (rule("r", deny='job["kind"] == "runtime"') + ANYTHING, "container"),
        (rule("r", deny='job.kind == "model"') + ANYTHING, "native runtime container"),
        (rule("r", allow='job.kind != "container"'), "runtime"),
        (rule("r", allow='job.kind in ["runtime", "container"]'), "runtime container"),
        (rule("r", allow="job.kind in ['runtime', 'native']"), "native runtime"),
        (rule("r", allow='"seccomp" in offer.isolation'), "native runtime container"),
        (rule("r", allow='"not_dumpable" in offer.isolation'), "runtime container"),
    ],
)
def test_a_policy_tells_native_jobs_and_an_older_one_is_not_widened(rules: str, allowed: str) -> None:
    policy, offer = read_policy(policy_text(rules)), {"isolation": ["seccomp", "not_dumpable"]}
    asked = {kind: Question("offer", {"kind": kind}, offer) for kind in ("native", "runtime", "container")}
    assert [kind for kind in asked if decide([policy], asked[kind]).allowed] == allowed.split()


@pytest.mark.parametrize("denied", ['job.kind == "model"', 'job.program == "ab"'])
def test_the_rules_about_a_model_hold_when_providers_vote_on_it(denied: str) -> None:
    policy, script = read_policy(policy_text(rule("r", deny=denied) + ANYTHING)), {"kind": "native", "program": "cd"}
    jobs = (script, script | {"voted_model": "ab"})
    assert [decide([policy], Question("offer", job, {})).allowed for job in jobs] == [True, False]
