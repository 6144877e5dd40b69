"""Parses the TOML text of a policy or an emergency order. Invalid text raises BadText, which names the key at fault.

A rule applies at *places* (decision points). A `shadow` policy is only tried out, and not enforced. The key
`conditions` selects the edition of the language of conditions.
"""

from __future__ import annotations

import hashlib
from contextlib import suppress
from dataclasses import dataclass
from datetime import datetime
from functools import cached_property, lru_cache
from typing import Annotated, Any, NamedTuple

import msgspec

from quorate.errors import BadText, StaleText
from quorate.policy.facts import BESIDE_JOB, SAMPLE, AskedAt
from quorate.texts.authorities import Authorities, authorities_of, did_named
from quorate.texts.cel import NEWEST_EDITION, Condition, ConditionList, Edition, FirstYes, edition_warning, tokens_of
from quorate.texts.cel_syntax import Term
from quorate.texts.strict_parsers import read_toml, time_ms, time_text, typed

RULES_MAX = 64
ANY_REGION = "*"
_Name = Annotated[str, msgspec.Meta(pattern=r"^[a-z][a-z0-9-]{0,47}\Z")]
_Version = Annotated[int, msgspec.Meta(ge=1, le=1_000_000)]
_Jobs = Annotated[dict[str, Annotated[int, msgspec.Meta(ge=0, le=1_000_000)]], msgspec.Meta(max_length=256)]


class _RuleKeys(msgspec.Struct, forbid_unknown_fields=True):
    name: Annotated[str, msgspec.Meta(min_length=1, max_length=64)]
    allow: str | None = None
    deny: str | None = None
    at: AskedAt | Annotated[list[AskedAt], msgspec.Meta(min_length=1)] | None = None


class _PolicyKeys(msgspec.Struct, forbid_unknown_fields=True):
    policy: _Name
    version: _Version
    rule: Annotated[list[_RuleKeys], msgspec.Meta(min_length=1, max_length=RULES_MAX)]
    authorities: list[str] | None = None
    needed: int | None = None  # how many of the authorities must sign
    shadow: bool = False
    issuers: Annotated[list[str], msgspec.Meta(max_length=16)] = []
    names: dict[str, str] = {}  # short names for DIDs
    quota: _Jobs = {}
    conditions: Edition = 1


class _OrderKeys(msgspec.Struct, forbid_unknown_fields=True):
    order: _Name
    version: _Version
    policy: _Name
    until: Any
    raises: _Jobs
    reason: Annotated[str, msgspec.Meta(max_length=500)] = ""


class PolicyRule(NamedTuple):
    """A parsed rule. `reads` has the (variable, field) pairs that it uses; an empty field means the whole variable."""

    name: str
    allows: bool
    condition: Condition
    places: tuple[AskedAt, ...]
    reads: frozenset[tuple[str, str]]


class RulesAt(NamedTuple):
    """One decision point's rules, deny rules first. `fields` is what they read of the variable other than `job`."""

    rules: tuple[PolicyRule, ...]
    conditions: ConditionList
    first: FirstYes
    fields: tuple[str, ...]


@dataclass(frozen=True, eq=False)
class Policy:
    """A parsed policy. If `authorities` is None, it belongs to the operator, who alone may replace it. `quota` limits
    how many jobs of each region may run at once."""

    name: str
    version: int
    digest: str
    authorities: Authorities | None
    shadow: bool
    issuers: tuple[str, ...]
    quota: dict[str, int]
    rules: tuple[PolicyRule, ...]
    at: dict[AskedAt, RulesAt]

    @property
    def id(self) -> str:
        return f"{self.name}@{self.version}"

    @cached_property
    def kind_words(self) -> frozenset[str]:
        """All tokens, without quotes, of the rules that can read `job.kind`."""
        reading = (rule for rule in self.rules if rule.reads & {("job", "kind"), ("job", "")})
        return frozenset(token.strip("'\"") for rule in reading for token in tokens_of(rule.condition.text))


class EmergencyOrder(NamedTuple):
    """An order that raises a policy's quotas until a given time. It must be signed by that policy's authorities."""

    name: str
    version: int
    digest: str
    policy: str
    until_ms: int
    raises: dict[str, int]  # the new quota of concurrent jobs, by region

    @property
    def id(self) -> str:
        return f"{self.name}@{self.version}"

    @property
    def line(self) -> str:
        raised = ", ".join(f"{region} may have {jobs:,} jobs at once" for region, jobs in sorted(self.raises.items()))
        return f"{raised} until {time_text(self.until_ms)}"

    def require_running(self, now_ms: int) -> None:
        if self.until_ms <= now_ms:
            message = f"the order ended at {time_text(self.until_ms)}"
            raise StaleText(message, field="until", fix="write a later date, and sign again")


def unbound_names(data: bytes, file: str) -> list[str]:
    """Return the listed authorities that are neither a DID nor defined under [names]."""
    if is_order(data, file):
        return []
    keys = typed(read_toml(data, file), _PolicyKeys, file)
    return [word for word in keys.authorities or () if word not in keys.names and not word.startswith("did:")]


def lacks_edition(data: bytes, file: str) -> bool:
    """Return whether a policy omits its `conditions` edition but needs one. Rules on strings alone do not need it."""
    table = read_toml(data, file)
    if "order" in table or "conditions" in table:
        return False
    return not all(map(_is_about_words, _terms(table, file)))


@lru_cache(maxsize=64)
def policy_warnings(data: bytes) -> tuple[str, ...]:
    with suppress(BadText):  # the text is valid only in edition 1
        if not lacks_edition(data, "policy"):
            return ()
    return (edition_warning(read_policy(data).id),)


def divides(data: bytes, file: str) -> bool:
    return any(term.calls("/") for term in _terms(read_toml(data, file), file))


def _terms(table: object, file: str) -> list[Term]:
    trees = [_parse_rule(one, file, NEWEST_EDITION).condition.tree for one in typed(table, _PolicyKeys, file).rule]
    return [term for tree in trees if tree for term in tree.walk()]


def _is_about_words(term: Term) -> bool:
    if term.kind == "literal":
        return isinstance(term.value, str | bool)
    if term.kind == "index" and (path := term.path):
        return type(SAMPLE[str(path[0])].get(str(path[1]))) is not int
    return term.kind in ("variable", "has", "list") or term.calls("==", "!=", "in", "&&", "||", "!", "startsWith")


def is_order(data: bytes, file: str = "policy") -> bool:
    return "order" in read_toml(data, file)


@lru_cache(maxsize=64)
def read_policy(data: bytes, file: str = "policy") -> Policy:
    """Parse a policy from the content of its TOML file.

    Args:
        data: The content of the file.
        file: The name of the file, for error messages. Default: `policy`.

    Raises:
        BadText: The policy is invalid.
    """
    keys = typed(read_toml(data, file), _PolicyKeys, file)
    rules = tuple(_parse_rule(one, file, keys.conditions) for one in keys.rule)
    names = [rule.name for rule in rules]
    if twice := next((name for name in names if names.count(name) > 1), None):
        raise BadText(f'two rules are called "{twice}"', field=f"{file}: rule", fix="give each its own name")
    needy = [
        (rule.name, variable)
        for rule in rules
        for variable in ("offer", "reader")
        if (variable, "proven") in rule.reads
    ]
    if needy and not keys.issuers:
        name, variable = needy[0]
        fix = 'list the issuers whose credentials you trust: issuers = ["did:web:..."]'
        raise BadText(
            f'the policy lists no issuers, and rule "{name}" reads {variable}.proven', field=f"{file}: issuers", fix=fix
        )
    return Policy(
        name=keys.policy,
        version=keys.version,
        digest=hashlib.sha256(data).hexdigest(),
        authorities=_authorities(keys, file),
        shadow=keys.shadow,
        issuers=tuple(did_named(word, keys.names, f"{file}: issuers") for word in keys.issuers),
        quota=keys.quota,
        rules=rules,
        at={place: _rules_at(place, rules) for place in BESIDE_JOB},
    )


def read_order(data: bytes, file: str = "order") -> EmergencyOrder:
    keys = typed(read_toml(data, file), _OrderKeys, file)
    if not keys.raises:
        raise BadText(
            "the emergency order raises no quota, although raising a policy's job quota is its only purpose",
            field=f"{file}: raises",
            fix="write a region and its new quota, such as TG = 100",
        )
    until = keys.until.isoformat() if isinstance(keys.until, datetime) else keys.until
    digest = hashlib.sha256(data).hexdigest()
    return EmergencyOrder(keys.order, keys.version, digest, keys.policy, time_ms(until, f"{file}: until"), keys.raises)


def _authorities(keys: _PolicyKeys, file: str) -> Authorities | None:
    if keys.authorities is None and keys.needed is None:
        return None
    if keys.authorities is None or keys.needed is None:
        raise BadText(
            "in a policy, the keys authorities and needed go together, but only one of them is set",
            field=f"{file}: needed",
            fix="set both, or neither",
        )
    dids = [did_named(word, keys.names, f"{file}: authorities") for word in keys.authorities]
    return authorities_of(dids, keys.needed, file)


def _parse_rule(keys: _RuleKeys, file: str, edition: Edition) -> PolicyRule:
    """Parse a rule. Without `at`, it applies at every decision point that has all the variables that it reads."""
    if not keys.name.isprintable() or '"' in keys.name:
        raise BadText(
            f"{keys.name!a} is not a valid name for a rule",
            field=f"{file}: rule",
            limit="a printable name without double quotes",
        )
    field, text = f'{file}: rule "{keys.name}"', keys.deny if keys.allow is None else keys.allow
    if text is None or (keys.allow is not None and keys.deny is not None):
        raise BadText(
            "the policy rule needs either allow or deny, and not both", field=field, fix="write a rule for each"
        )
    condition, reads = Condition(text, tuple(SAMPLE), field, edition), _find_reads(text, field)
    others = {variable for variable, _ in reads} - {"job"}
    fitting = [place for place, own in BESIDE_JOB.items() if others <= {own}]
    places = [keys.at] if isinstance(keys.at, str) else keys.at or fitting
    if not fitting or not set(places) <= set(fitting):
        limit = "job, and " + ", ".join(f"{own} at {place}" for place, own in BESIDE_JOB.items())
        raise BadText(
            f"the rule reads {' and '.join(sorted(others))} at a stage where that is not known",
            field=field,
            limit=limit,
        )
    return PolicyRule(keys.name, keys.allow is not None, condition, tuple(dict.fromkeys(places)), reads)


def _find_reads(text: str, field: str) -> frozenset[tuple[str, str]]:
    """Return the (variable, field) pairs that a condition reads, and raise BadText for an unknown field. The compiler
    does not detect unknown fields, and evaluating a sample would miss one behind a false `&&`."""
    tokens, found = [*tokens_of(text), "", ""], set()
    for at, word in enumerate(tokens):
        if word not in SAMPLE or (at > 1 and tokens[at - 1] == "." and tokens[at - 2] in (*SAMPLE, "proven")):
            continue
        name = tokens[at + 2] if tokens[at + 1] == "." else ""
        if name and name not in SAMPLE[word]:
            raise BadText(
                f"a policy rule reads something that does not exist: {word} has no field {name[:40]}",
                field=field,
                limit=", ".join(SAMPLE[word]),
            )
        found.add((word, name))
    return frozenset(found)


def _rules_at(place: AskedAt, all_rules: tuple[PolicyRule, ...]) -> RulesAt:
    rules = tuple(sorted((rule for rule in all_rules if place in rule.places), key=lambda rule: rule.allows))
    conditions, own = [rule.condition for rule in rules], BESIDE_JOB[place]
    names = {name for rule in rules for variable, name in rule.reads if variable == own}
    fields = tuple(SAMPLE[own]) if "" in names else tuple(sorted(names))
    return RulesAt(
        rules, ConditionList(conditions), FirstYes(conditions, sum(not rule.allows for rule in rules)), fields
    )
