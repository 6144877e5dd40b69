"""Evaluates policies. A deny rule overrides any allow rule, and a failing rule or no matching rule means denial."""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

from quorate.errors import PolicyRefused
from quorate.model.sentences.sentence_wording import CARRIED, SHOWN, Wording
from quorate.policy.facts import BESIDE_JOB, JAIL_LAYERS, OLDER_KINDS, AskedAt, Fields, Question, proven_by
from quorate.policy.read import Policy, RulesAt
from quorate.texts.cel import Fault

SILENCE = CARRIED["policy_silence"]  # stands for the rule if none matched; logs store `CARRIED`, users see `SHOWN`


class Decision(NamedTuple):
    """A policy's decision. `policy` is name@version, or empty without a policy. `fault` is the rule's error, if any."""

    allowed: bool
    policy: str = ""
    rule: str = ""
    fault: str = ""

    @property
    def reason(self) -> str:
        return self.reason_in(SHOWN)

    @property
    def line(self) -> str:
        return self.worded(SHOWN)

    def reason_in(self, wording: Wording) -> str:
        rule = wording.say("policy_silence" if self.rule == SILENCE else "policy_rule", rule=self.rule)
        return f"{self.policy}, {rule}" + (wording.say("policy_fails", fault=self.fault) if self.fault else "")

    def worded(self, wording: Wording) -> str:
        name = "policy_none" if not self.policy else "policy_allowed" if self.allowed else "policy_refused"
        return wording.say(name, reason=self.reason_in(wording))

    def require(self, what: str, fix: str = "quorate policy try shows what the policy allows") -> None:
        if not self.allowed:
            raise PolicyRefused(f"{what} is {self.line}", field="policy", fix=fix)


NO_POLICY = Decision(True)


def decide(policies: Sequence[Policy], question: Question) -> Decision:
    """Evaluate policies for one request. Every policy must allow it.

    Args:
        policies: The policies, from `read_policy`. If there are none, the request is allowed.
        question: What is to be decided.

    Returns:
        The first denial by any policy, or else the approval by the first policy.
    """
    return decide_each(policies, question.at, question.job, [question.other])[0]


def decide_each(
    policies: Sequence[Policy], at: AskedAt, job: Fields, others: Sequence[Fields | None]
) -> list[Decision]:
    """Return one decision for the job with each of `others`, such as with each offer."""
    found = [NO_POLICY] * len(others)
    kind = str(job.get("kind"))
    if layers := JAIL_LAYERS.get(kind):
        others = [_with_only(layers, other) for other in others]
    # A model whose output providers vote on runs as a native job, but the rules about models also apply to it.
    as_model = [job | {"kind": "model", "program": job["voted_model"]}] if "voted_model" in job else []
    for policy in policies:
        older = OLDER_KINDS.get(kind, ()) if policy.kind_words and kind not in policy.kind_words else ()
        for facts in (job, *as_model, *(job | {"kind": one} for one in older)):
            found = [
                new if old is NO_POLICY or (old.allowed and not new.allowed) else old
                for old, new in zip(found, _decisions(policy, at, facts, others), strict=True)
            ]
    return found


def _with_only(layers: Sequence[str], offer: Fields | None) -> Fields | None:
    if offer is None or not isinstance(offer.get("isolation"), list):
        return offer
    return offer | {"isolation": [layer for layer in offer["isolation"] if layer in layers]}


def _decisions(policy: Policy, at: AskedAt, job: Fields, others: Sequence[Fields | None]) -> list[Decision]:
    """Return one policy's decisions. Entries of `others` that look the same to the rules are evaluated only once."""
    here = policy.at[at]
    own = BESIDE_JOB[at]
    known = dict[str, Decision]()
    found = []
    by_place = [
        *(Decision(rule.allows, policy.id, rule.name) for rule in here.rules),
        Decision(False, policy.id, SILENCE),
    ]
    # `repr` escapes NUL and lone surrogates, so only facts with a backslash need the slow validation in `texts.cel`.
    is_plain = "\\" not in repr(job)
    for other in others:
        seen = _select_fields(policy, here, other)
        if (decision := known.get(key := repr(seen))) is None:
            facts = {"job": job} if seen is None else {"job": job, own: seen}
            place = here.first.place(facts) if is_plain and "\\" not in key else None
            decision = _combine(policy, here, here.conditions.answers(facts)) if place is None else by_place[place]
            known[key] = decision
        found.append(decision)
    return found


def _select_fields(policy: Policy, here: RulesAt, other: Fields | None) -> Fields | None:
    if other is None:
        return None
    seen = {name: other[name] for name in here.fields if name in other}
    if "proven" in here.fields:
        seen["proven"] = proven_by(policy.issuers, other.get("claims", {}))
    return seen


def _combine(policy: Policy, here: RulesAt, answers: Sequence[bool | Fault]) -> Decision:
    allowing = ""
    for rule, answer in zip(here.rules, answers, strict=True):
        if answer is False:
            continue
        if isinstance(answer, Fault):
            return Decision(False, policy.id, rule.name, answer.reason)
        if not rule.allows:
            return Decision(False, policy.id, rule.name)
        allowing = allowing or rule.name
    return Decision(bool(allowing), policy.id, allowing or SILENCE)
