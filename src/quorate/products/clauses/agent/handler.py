"""Serves the endpoints for signed texts (clauses, policies, orders), events and cases. It reports only saved state."""

from __future__ import annotations

import asyncio
import itertools

from msgspec.structs import replace

from quorate.access.caller import Caller, Scope
from quorate.errors import IdempotencyConflict, InvalidField
from quorate.model.responses.case_views import (
    AgentView,
    CaseList,
    CaseView,
    EventAnswer,
    RewindOrder,
    TakeoverOrder,
    TextList,
    TextOrder,
    TextView,
)
from quorate.products.clauses.agent.case_files import CaseFiles
from quorate.products.clauses.agent.case_report import CaseStory, case_view, standing_of
from quorate.products.clauses.agent.cases import Cases
from quorate.products.clauses.agent.context import AgentContext
from quorate.products.clauses.agent.event_intake import Intake
from quorate.products.clauses.agent.payments import Payer
from quorate.products.clauses.agent.read_access import withheld_from
from quorate.products.clauses.agent.text_store import KeptText, TextStore
from quorate.products.clauses.api.clauses import CaseFilter, CaseName, ClauseHandler, TextName
from quorate.products.clauses.rules.case_state import CaseState, Rewind
from quorate.products.clauses.rules.clause import Trigger
from quorate.texts.signed import CLAUSE_TYPE, read_signed

CASES_IN_A_TURN = 500


class AgentHandler(ClauseHandler):
    def __init__(self, tools: AgentContext, text_store: TextStore, cases: Cases, intake: Intake, payer: Payer) -> None:
        self._tools, self._text_store, self._cases, self._intake = tools, text_store, cases, intake
        self._payer = payer

    def state(self) -> AgentView:
        cases, tools = self._cases, self._tools
        return AgentView(
            name=tools.folder.name,
            owner=tools.owner.node_id.hex(),
            texts=sum(self._text_store.state_of(text) == "stands" for text in self._text_store.newest.values()),
            cases_waiting=len(cases.waiting),
            cases_open=len(cases.open),
            cases_owed=len(cases.live) - len(cases.waiting) - len(cases.open),
            entries=tools.journal.size,
        )

    async def publish(self, caller: Caller, order: TextOrder) -> TextView:
        if read_signed(order.envelope, None).payload_type != CLAUSE_TYPE:
            caller.require(Scope.NODE_OPERATE, "publish a policy or an order")
        return self._text_view(
            await self._text_store.publish(order.envelope, {one.path: one.content for one in order.files})
        )

    def texts(self) -> TextList:
        return TextList(
            tuple(replace(self._text_view(text), text="") for _, text in sorted(self._text_store.newest.items()))
        )

    def text(self, ask: TextName) -> TextView:
        return self._text_view(self._text_store.named(ask.kind, ask.name))

    async def withdraw(self, request: TextName) -> TextView:
        return self._text_view(await self._text_store.withdraw(request.kind, request.name))

    async def take_event(self, envelope: bytes) -> EventAnswer:
        return await self._intake.take(envelope)

    async def cases(self, request: CaseFilter) -> CaseList:
        await self._tools.journal.saved()
        owed = [case for case in self._cases.live.values() if case.is_owed]
        found: dict[str, CaseState] = {}
        for number, case in enumerate(itertools.chain(owed, self._cases.newest()), 1):
            clause = case.start.labels.clause
            if request.clause in ("", clause, clause.partition("@")[0]) and request.state in ("any", standing_of(case)):
                found.setdefault(case.id, case)
            if len(found) > request.limit:
                break
            if not number % CASES_IN_A_TURN:
                await asyncio.sleep(0)
        views = (case_view(case, self._cases.short_id(case.id)) for case in list(found.values())[: request.limit])
        return CaseList(tuple(views), more=len(found) > request.limit)

    async def case(self, caller: Caller, request: CaseName) -> CaseView:
        case = self._cases.named(request.case)
        if request.wait_ms:
            await self._cases.changed(case.id, request.changes, request.wait_ms / 1000)
        return await self._build_case_view(caller, self._cases.named(case.id))

    async def rewind(self, caller: Caller, order: RewindOrder) -> CaseView:
        case = self._cases.named(order.case)
        if not order.reason.isprintable():
            raise InvalidField(
                "the reason for rewinding the case contains a control character",
                field="reason",
                limit="one line",
            )
        if newer := self._intake.successor(case):
            raise InvalidField(
                f"case {newer[:8]} has taken over this case", field="case", fix="rewind the newer case instead"
            )
        if case.attempt != order.attempt:
            message = f"the case is at attempt {case.attempt}, but the request is for attempt {order.attempt}"
            raise IdempotencyConflict(
                message, field="attempt", fix="check the case with quorate case show: it may already have been rewound"
            )
        text, clause = self._text_store.by_digest[case.start.clause], self._text_store.clause(case.start.clause)
        CaseFiles(self._tools, clause, case).file(case.start.event)
        self._payer.close_paid(case)
        return await self._build_case_view(
            caller, self._cases.apply(case.id, Rewind(order.step, order.reason, text.sealed))
        )

    async def take_over(self, caller: Caller, order: TakeoverOrder) -> CaseView:
        return await self._build_case_view(
            caller, self._cases.named(self._intake.take_over(self._cases.named(order.case)))
        )

    async def _build_case_view(self, caller: Caller, case: CaseState) -> CaseView:
        await self._tools.journal.saved()
        clause = self._text_store.clause(case.start.clause)
        entries = self._cases.entries(case)
        withheld = withheld_from(caller, self._tools, entries)
        lines = tuple(
            replace(line, what=f"(reading it is {withheld[line.job]})") if line.job in withheld else line
            for line in CaseStory(clause, case, CaseFiles(self._tools, clause, case)).lines(entries)
        )
        return replace(case_view(case, self._cases.short_id(case.id)), lines=lines, entries=case.entries)

    def _text_view(self, text: KeptText) -> TextView:
        facts = text.facts
        return TextView(
            kind=facts.kind,
            name=facts.name,
            version=facts.version,
            digest=text.digest,
            state=self._text_store.state_of(text),
            published_ms=text.published_ms,
            signers=facts.signers,
            authorities=facts.authorities.dids,
            needed=facts.authorities.needed,
            waits_for=_describe_trigger(self._text_store.clause(text.digest).on) if facts.kind == "clause" else "",
            text=text.payload.decode(),
            warnings=self._text_store.warnings(text),
        )


def _describe_trigger(on: Trigger) -> str:
    words = {"event": "events from {}", "forecast": "forecasts from {}", "schedule": 'the times "{}" (UTC)'}
    return words.get(on.kind, "the ends of cases of {}").format(on.source)
