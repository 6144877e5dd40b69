"""Checks a policy before it is published: which rules fail or conflict, and which past decisions it would change."""

from __future__ import annotations

import ast
import contextlib
import math
from collections.abc import Iterator, Sequence
from itertools import islice, product
from typing import Any

import msgspec

from quorate.errors import BadText, InvalidField
from quorate.policy.facts import BESIDE_JOB, SAMPLE, AskedAt, Fields, JobQuestion, Question
from quorate.policy.job_start import JobRuling, judged
from quorate.policy.read import Policy, PolicyRule
from quorate.policy.rulebook import Rulebook
from quorate.policy.rules import Decision, decide
from quorate.texts.cel import Fault, tokens_of

SAMPLES_MAX = 2_000
"""The most samples that are tried for one rule, or for one pair of rules."""
CLOSED = {
    "start": "no job starts",
    "offer": "no provider gets a job",
    "provider": "a provider refuses every job",
    "read": "no tenant or token reads a result",
}


class Conflict(msgspec.Struct, frozen=True):
    """An allow rule and a deny rule that both match `example`, so the deny wins. `is_total` means that the deny rule
    matched every sample that the allow rule matched."""

    at: AskedAt
    allow: str
    deny: str
    example: dict[str, Any]
    is_total: bool

    @property
    def line(self) -> str:
        facts = " ".join(f"{path}={msgspec.json.encode(value).decode()}" for path, value in self.example.items())
        when = "wherever that applies" if self.is_total else f"for {facts}"
        return f'"{self.deny}" overrules "{self.allow}" {when}'


class PolicyReport(msgspec.Struct, frozen=True):
    """The result of checking a policy. `closed` lists the decision points without an allow rule, and `idle` the rules
    that matched no sample. `is_complete` is true if all combinations of the rules' values were tried."""

    conflicts: tuple[Conflict, ...]
    closed: tuple[AskedAt, ...]
    idle: tuple[str, ...]
    is_complete: bool


def reviewed(policy: Policy, file: str = "policy") -> PolicyReport:
    """Evaluate each rule on samples built from the rules' own literals. Raises BadText if an evaluation fails."""
    samples = _Samples(file)
    idle = tuple(rule.name for rule in policy.rules if not sum(matches[0] for _, matches in samples.tried(rule)))
    conflicts = []
    for allow, deny in product(policy.rules, repeat=2):
        place = next((one for one in allow.places if one in deny.places), None)
        if place and allow.allows and not deny.allows:
            found = [(example, matches[1]) for example, matches in samples.tried(allow, deny) if matches[0]]
            if (example := next((one for one, is_denied in found if is_denied), None)) is not None:
                conflicts.append(Conflict(place, allow.name, deny.name, example, all(one for _, one in found)))
    # A rule that allows without reading any fact allows everything, and is meant to have exceptions.
    general = {rule.name for rule in policy.rules if not rule.reads}
    conflicts = [one for one in conflicts if one.is_total or one.allow not in general]
    closed = tuple(place for place in BESIDE_JOB if not any(rule.allows for rule in policy.at[place].rules))
    return PolicyReport(tuple(conflicts), closed, idle, samples.is_complete)


class _Samples:
    def __init__(self, file: str) -> None:
        self._file = file
        self.is_complete = True

    def tried(self, *rules: PolicyRule) -> Iterator[tuple[Fields, list[bool]]]:
        """Yield each sample, reduced to the fields that the rules read, with whether each rule matches it."""
        values = _values(rules)
        self.is_complete &= math.prod(map(len, values.values())) <= SAMPLES_MAX
        for chosen in islice(product(*values.values()), SAMPLES_MAX):
            example = dict(zip(values, chosen, strict=True))
            facts = _build_facts(example)
            yield example, [self._evaluate(rule, facts) for rule in rules]

    def _evaluate(self, rule: PolicyRule, facts: Fields) -> bool:
        if isinstance(result := rule.condition.answer(facts), Fault):
            fix = "correct the rule: a rule that fails counts as a refusal"
            raise BadText(
                f"the rule fails on a sample: {result.reason}", field=f'{self._file}: rule "{rule.name}"', fix=fix
            )
        return result


def _build_facts(example: Fields) -> Fields:
    facts = {name: dict(fields) for name, fields in SAMPLE.items()}
    for path, value in example.items():
        variable, name, *claim = path.split(".")
        facts[variable][name] = facts[variable][name] | {claim[0]: value} if claim else value
    return facts


def _values(rules: tuple[PolicyRule, ...]) -> dict[str, list[Any]]:
    """Return the test values of each field that the rules read: the literals it is compared with, and other values."""
    found: dict[str, list[Any]] = {}
    for rule in rules:
        for paths, literals in _comparisons(tokens_of(rule.condition.text)):
            for path in paths:
                variable, name, *claim = path.split(".")
                usual = "" if claim else SAMPLE[variable][name]
                found[path] = list(
                    dict.fromkeys([*found.get(path, ()), *_choose_values(usual, literals, len(paths) > 1)])
                )
    return found


def _choose_values(usual: Any, literals: list[Any], is_compared: bool) -> list[Any]:
    if isinstance(usual, bool):
        return [False, True]
    if isinstance(usual, int):
        return [usual, *(one + step for one in literals if isinstance(one, int) for step in (-1, 0, 1)), 0, 1]
    words = [one for one in literals if isinstance(one, str)]
    if isinstance(usual, str):
        return [*words, usual, *(["other"] if is_compared or usual in words else [])]
    return [(), *((one,) for one in words), tuple(words)]


def _comparisons(tokens: list[str]) -> Iterator[tuple[list[str], list[Any]]]:
    """Split the tokens at && and ||, and yield the field paths and the literals of each part."""
    paths = list[str]()
    literals = list[Any]()
    padded = [*tokens, "&&", *[""] * 4]
    for at, token in enumerate(padded[:-4]):
        if token in ("&&", "||"):
            yield paths, literals
            paths, literals = [], []
        elif token in SAMPLE and padded[at + 1] == "." and padded[at + 2] in SAMPLE[token]:
            if padded[at + 2] != "proven":
                paths.append(f"{token}.{padded[at + 2]}")
            elif padded[at + 3] == ".":
                paths.append(f"{token}.proven.{padded[at + 4]}")
        elif (token.isdigit() and len(token) < 19) or (token[0] in "'\"" and "\\" not in token):
            with contextlib.suppress(ValueError, SyntaxError):
                literals.append(ast.literal_eval(token))


def under(policy: Policy, book: Rulebook, question: JobQuestion, at_ms: int) -> JobRuling:
    """Replay a past decision with `policy` in place of the policies of the same name in the rulebook of that time."""
    others = [one for one in book.enforced if one.name != policy.name]
    return judged(book, question, at_ms, sorted([*others, policy], key=lambda one: one.name))


def differs(before: JobRuling, after: JobRuling) -> bool:
    """Return whether the outcomes differ. The same outcome through a different rule is not a difference."""
    if not (before.start.allowed and after.start.allowed):
        return (before.start.allowed, before.is_full) != (after.start.allowed, after.is_full)
    return [one.allowed for one in before.offers] != [one.allowed for one in after.offers]


def warnings_of(report: PolicyReport) -> list[str]:
    lines = [f"no rule allows anything at {place}, so {CLOSED[place]}" for place in report.closed]
    lines += [f'rule "{name}" matched no sample' for name in report.idle]
    return lines + ([] if report.is_complete else [f"some rules have more than the {SAMPLES_MAX:,} samples tried"])


def facts_given(words: Sequence[str]) -> dict[str, Fields]:
    """Return the sample facts with assignments such as `job.private=true` applied. Raises InvalidField."""
    return _build_facts({path: _parse_value(path, text) for path, _, text in (word.partition("=") for word in words)})


def _parse_value(path: str, text: str) -> Any:
    variable, name, *claim = [*path.split("."), ""][: max(2, path.count(".") + 1)]
    if name not in SAMPLE.get(variable, {}) or len(claim) != (name == "proven") or path == "quota.limit":
        known = [f"{variable}.{one}" for one in SAMPLE.get(variable, ()) if one != "limit"]
        limit = ", ".join(known or (f"{one}.NAME" for one in SAMPLE))
        raise InvalidField(
            f"{path[:60]!r} is not a fact that a policy can read",
            field="facts",
            limit=limit,
            fix="write a fact such as job.purpose=flood",
        )
    usual = "" if claim else SAMPLE[variable][name]
    if isinstance(usual, str | list):
        return text if isinstance(usual, str) else text.split(",")
    try:
        return msgspec.json.decode(text, type=type(usual))
    except (msgspec.DecodeError, UnicodeError):
        limit = "true or false" if isinstance(usual, bool) else "an integer"
        raise InvalidField(f"{text[:40]!a} is not a valid value for this fact", field=path, limit=limit) from None


def supposed(policy: Policy, given: dict[str, Fields]) -> JobQuestion:
    """Build a question from the given facts, with one offer whose claims come from the policy's issuers."""
    return JobQuestion(given["job"], given["quota"]["open"], (_with_claims(policy, given["offer"]),))


def _with_claims(policy: Policy, fields: Fields) -> Fields:
    return fields | {"claims": dict.fromkeys(policy.issuers, fields.get("proven", {}))}


def tried(
    policy: Policy, book: Rulebook, question: JobQuestion, given: dict[str, Fields], at_ms: int
) -> dict[AskedAt, tuple[Decision, ...]]:
    """Return the decisions of this policy alone at each decision point. `book` supplies the emergency orders."""
    found = judged(book, question, at_ms, [policy])
    others: tuple[AskedAt, ...] = ("provider", "read")
    later = {
        at: (decide([policy], Question(at, question.job, _with_claims(policy, given[BESIDE_JOB[at]]))),)
        for at in others
    }
    return {"start": (found.start,), "offer": found.offers, **later}
