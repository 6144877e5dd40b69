"""Evaluates this machine's policies before each step of a case, and builds the log entry for their decision.

The facts (the *question*) are stored with the log, so that `compare` can replay them against another policy. The node
and the client evaluate the same policies again when the job is submitted and when its key is wrapped.
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Iterator

import msgspec

from quorate.client.draft import Draft
from quorate.client.policies import ProvenQuestion
from quorate.credentials.evidence_bundle import evidence_bundle_of
from quorate.home.trust_store import TrustStore
from quorate.model.responses.policy_views import PolicyChange, PolicyComparison, PolicyVerdict, TriedPlace, TriedPolicy
from quorate.policy.facts import JobQuestion, job_facts
from quorate.policy.job_start import JobRuling, judged, shadow_lines
from quorate.policy.lint import differs, facts_given, reviewed, supposed, tried, under, warnings_of
from quorate.policy.read import Policy, policy_warnings, read_policy
from quorate.policy.rulebook import Rulebook
from quorate.policy.rules import NO_POLICY
from quorate.products.clauses.agent.context import AgentContext
from quorate.products.clauses.agent.text_store import TextStore
from quorate.products.clauses.api.policies import PolicyHistory
from quorate.products.clauses.rules.case_state import CaseState, Judged, StepPermit, StepRun
from quorate.products.clauses.rules.log_entries import StepJudged, TextPublished, entry_of
from quorate.products.clauses.rules.required_credentials import demands_at, presentations_for
from quorate.texts.signed import read_signed
from quorate.texts.strict_parsers import json_bytes
from quorate.verify.methods import method_of

ENTRIES_IN_A_TURN = 200
CHANGES_SHOWN = 1_000


class Judge(PolicyHistory):
    def __init__(self, tools: AgentContext, text_store: TextStore) -> None:
        self._tools = tools
        self._policies = tools.client.policies
        self._text_store = text_store
        self._one_check = asyncio.Lock()
        self._trust_store = TrustStore(tools.folder.parents[1])

    async def judge(self, case: CaseState, run: StepRun, draft: Draft | None) -> Judged:
        """Decide on a step. A payment has no draft, because the witnesses judge it by their own policies."""
        heading = case.heading(run.step.name, self._tools.now_ms())
        at_ms = heading["at_ms"]
        book = self._policies.book() if draft else Rulebook()
        for digest in (texts := book.in_force(at_ms)):
            await self._text_store.log_rules(book.texts[digest])
        asked = await self._build_question(case, run, draft, book) if draft else None
        found = judged(book, asked.question, at_ms) if asked else JobRuling(NO_POLICY)
        dossiers = self._collect_credentials(case, run, at_ms)
        dossiers += [evidence_bundle_of(one, asked.trust, at_ms) for one in asked.presentations] if asked else []
        entry = StepJudged(
            **heading,
            allowed=found.start.allowed or found.is_full,
            rule=found.start.rule or "-",
            policy=found.start.policy,
            policies=tuple(texts),
            question=self._tools.files.put(json_bytes(asked.question if asked else None)),
            providers=found.providers,
            left_out=found.left_out,
            credentials=tuple(map(self._tools.files.put, dossiers)),
            shadow=shadow_lines(book, asked.question, at_ms) if asked else (),
        )
        waits_for = found.lack(method_of(draft.proof).places) if draft else ""
        return Judged(entry, StepPermit(found.start.policy, found.start.rule), waits_for)

    def _collect_credentials(self, case: CaseState, run: StepRun, at_ms: int) -> list[bytes]:
        """Return evidence of the credentials that the clause requires. Raise BadCredential or RevokedCredential."""
        clause = self._text_store.clause(case.start.clause)
        if not any(demands_at(clause, step := clause.step(run.step.name))):
            return []
        trust = self._trust_store.trust()
        return [
            evidence_bundle_of(one, trust, at_ms)
            for one in presentations_for(clause, step, self._trust_store.held(), trust, at_ms)
        ]

    async def _build_question(self, case: CaseState, run: StepRun, draft: Draft, book: Rulebook) -> ProvenQuestion:
        job = job_facts(self._tools.client.placer.core(draft))
        job |= {"clause": case.start.labels.clause.partition("@")[0], "step": run.step.name}
        return await self._policies.question(job, book.issuers) if book else ProvenQuestion(JobQuestion(job, 0, ()))

    async def check(self, text: bytes) -> PolicyVerdict:
        """Check a policy for conflicts and warnings, in a thread, because many rules can take seconds."""
        policy = read_policy(text)
        async with self._one_check:
            report = await asyncio.to_thread(reviewed, policy)
        warnings = (*warnings_of(report), *policy_warnings(text))
        return PolicyVerdict(policy.id, tuple(one.line for one in report.conflicts), warnings)

    def try_out(self, text: bytes, facts: tuple[str, ...]) -> TriedPolicy:
        policy, given = read_policy(text), facts_given(facts)
        found = tried(policy, self._policies.book(), supposed(policy, given), given, self._tools.now_ms())
        places = (TriedPlace(at, one.allowed, one.line) for at, decisions in found.items() for one in decisions)
        return TriedPolicy(policy.id, tuple(places))

    async def compare(self, text: bytes) -> PolicyComparison:
        """Replay each logged decision under the policies of its time, with and without this policy."""
        policy, envelopes = read_policy(text), dict[str, str]()
        changes = deque[PolicyChange](maxlen=CHANGES_SHOWN)
        decisions = changed = gone = without_offers = 0
        for place, data in enumerate(self._entries()):
            if not place % ENTRIES_IN_A_TURN:
                await asyncio.sleep(0)
            if isinstance(entry := entry_of(data), TextPublished):
                envelopes[entry.digest] = entry.envelope
            if not isinstance(entry, StepJudged) or (question := self._tools.files.get(entry.question)) == b"null":
                continue
            decisions, in_force = decisions + 1, [self._tools.files.get(envelopes[one]) for one in entry.policies]
            if question is None or None in in_force:
                gone += 1
                continue
            without_offers += not in_force
            if change := _find_change(place, entry, question, [one for one in in_force if one], policy):
                changed += 1
                changes.append(change)
        return PolicyComparison(decisions, changed, gone, without_offers, tuple(changes))

    def _entries(self) -> Iterator[bytes]:
        for start in range(0, self._tools.journal.size, ENTRIES_IN_A_TURN):
            yield from self._tools.journal.read(start, ENTRIES_IN_A_TURN)


def _find_change(
    place: int, entry: StepJudged, asked: bytes, in_force: list[bytes], policy: Policy
) -> PolicyChange | None:
    question = msgspec.json.decode(asked, type=JobQuestion)
    book = Rulebook.from_bytes(b"\n".join(read_signed(one, None).to_bytes() for one in in_force))
    before, after = judged(book, question, entry.at_ms), under(policy, book, question, entry.at_ms)
    return PolicyChange(place, entry.case, entry.step, before.line, after.line) if differs(before, after) else None
