"""The policies that one node enforces. A node without policies never imports the rule library."""

from __future__ import annotations

from collections.abc import Callable, Collection

from quorate.access.caller import OWNER, Caller
from quorate.credentials.verify import IssuersClaims
from quorate.model.users.grant import did_of
from quorate.policy.facts import AskedAt, Fields, Question
from quorate.policy.rulebook import Rulebook
from quorate.policy.rules import Decision, decide
from quorate.ports import Store
from quorate.texts.signed import Resolver, no_resolver

ROW = ("policies", b"standing")
OfPerson = Callable[[str, Collection[str], int], IssuersClaims]


def reader_facts(caller: Caller, book: Rulebook, of_person: OfPerson, now_ms: int) -> Fields:
    """Return the facts about a reader. Only a signed-in key has claims; a token has none, whoever created it."""
    account = did_of(caller.account) if caller.account else ""
    is_read = any("proven" in one.at["read"].fields for one in book.policies)
    claims = of_person(account, book.issuers, now_ms) if account and is_read else {}
    return {"name": caller.name, "tenant": caller.tenant, "account": account, "via": caller.via, "claims": claims}


class NodePolicies:
    """A node's policies. `write` adds a line to the access log: caller, endpoint, object and outcome."""

    def __init__(self, store: Store) -> None:
        self.book = Rulebook.from_bytes(store.load(*ROW) or b"")
        self.resolver: Callable[[int], Resolver] = lambda at_ms: no_resolver
        self.of_person: OfPerson = lambda person, issuers, at_ms: {}
        self.write: Callable[[Caller, str, str, str], None] = lambda caller, endpoint, about, outcome: None

    def asked(self, question: Question, job: bytes, caller: Caller = OWNER) -> Decision:
        """Decide `question` by the enforced policies. Log that decision, and those of the shadow (trial) policies."""
        decision = decide(self.book.enforced, question)
        shadows = tuple(decide([policy], question).line for policy in self.book.shadows)
        self.record(question.at, job, decision.line, shadows, caller)
        return decision

    def record(
        self, at: AskedAt, job: bytes, line: str, shadows: tuple[str, ...], caller: Caller = OWNER
    ) -> tuple[str, ...]:
        lines = (*([line] if self.book.enforced else []), *(f"in shadow mode: {one}" for one in shadows))
        for one in lines:
            self.write(caller, f"policy at {at}", job.hex(), one)
        return lines
