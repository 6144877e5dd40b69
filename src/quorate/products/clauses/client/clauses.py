"""The part of the client that talks to the agent: signed texts, events and cases."""

from __future__ import annotations

from collections.abc import AsyncIterator, Awaitable, Callable, Coroutine, Iterable, Mapping
from pathlib import Path
from typing import Any, Literal, TypeVar

from quorate.api.endpoints import OWNER, Endpoint, policies
from quorate.client.api_client import ApiClient
from quorate.errors import InvalidField
from quorate.model.case_views import (
    AgentView,
    CaseList,
    CaseStanding,
    CaseView,
    EventAnswer,
    RewindOrder,
    TextKind,
    TextOrder,
    TextView,
)
from quorate.model.json_form import EXACT_MAX
from quorate.model.policy_views import PolicyComparison, PolicyText
from quorate.model.workspace import RunFile
from quorate.node.deployment.agents import agent_folder
from quorate.node.home import AGENT_SOCKET
from quorate.products.clauses.api import clauses as verbs
from quorate.products.clauses.api import exports
from quorate.products.clauses.api.agent_relay import AgentRelay

Q = TypeVar("Q")
A = TypeVar("A")

WAIT_MS = 10_000


class Clauses:
    """Name a case by its id, or by the beginning of it. Without `socket_path`, the node's own agent answers."""

    def __init__(self, api: ApiClient, socket_path: Path | None = None) -> None:
        self._api = api
        self._relay = socket_path and AgentRelay(socket_path)

    def of_agent(self, home: Path, name: str) -> Clauses:
        """The same for a further agent on this machine."""
        return Clauses(self._api, agent_folder(home, name) / AGENT_SOCKET)

    def ask(self, verb: Endpoint[Q, A], question: Q) -> Awaitable[A]:
        """Asks any endpoint of this agent."""
        return self._relay.relay(verb, OWNER, question) if self._relay else self._api.ask(verb, question)

    async def agent(self) -> AgentView:
        return await self.ask(verbs.agent_state, None)

    async def publish(self, envelope: bytes, files: Mapping[str, bytes] = {}) -> TextView:
        """Raises BadText, TooFewSignatures or StaleText."""
        return await self.ask(
            verbs.publish_text, TextOrder(envelope, tuple(RunFile(*each) for each in sorted(files.items())))
        )

    async def texts(self) -> tuple[TextView, ...]:
        return (await self.ask(verbs.list_texts, None)).texts

    async def text(self, name: str, kind: TextKind = "clause") -> TextView:
        return await self.ask(verbs.show_text, verbs.TextName(name, kind))

    async def withdraw(self, name: str) -> TextView:
        return await self.ask(verbs.withdraw_text, verbs.TextName(name))

    async def compare_policy(self, text: bytes) -> PolicyComparison:
        """Which decisions of the log would change under the policy with this text."""
        return await self.ask(policies.compare_policy, PolicyText(text.decode(errors="replace")))

    async def send_event(self, envelope: bytes) -> EventAnswer:
        """Raises BadEvent, EventConflict, or QueueFull with the time to come back."""
        return await self.ask(verbs.send_event, envelope)

    async def cases(self, clause: str = "", state: Literal["any", CaseStanding] = "any", limit: int = 50) -> CaseList:
        return await self.ask(verbs.list_cases, verbs.CaseFilter(clause, state, limit))

    async def case(self, case: str) -> CaseView:
        return await self.ask(verbs.show_case, verbs.CaseName(case_named(case)))

    async def watch(self, case: str) -> AsyncIterator[CaseView]:
        """Yields the case at each change, until it has ended."""
        yield (view := await self.case(case))
        while not view.ended:
            seen, view = view, await self.ask(verbs.show_case, verbs.CaseName(view.case, view.changes, WAIT_MS))
            if view.changes != seen.changes:
                yield view

    async def wait(self, case: str) -> CaseView:
        """The case at its end."""
        while True:
            view = await self.ask(verbs.show_case, verbs.CaseName(case_named(case), EXACT_MAX, WAIT_MS))
            if view.ended:
                return view

    async def export(self, case: str, disclose: Iterable[str] = (), *, archive: bool = False) -> bytes:
        """The zip of the case, for `exports.verify_case`. `disclose` names private steps, or `STEP.output`."""
        return await self.ask(exports.export_case, exports.ExportWish(case_named(case), ",".join(disclose), archive))

    async def rewind(self, case: str, step: str, reason: str) -> CaseView:
        """Goes on at `step` as a new attempt. Raises NotFinished while the case is open."""
        view = await self.case(case)
        return await self.ask(verbs.rewind_case, RewindOrder(view.case, view.attempt, step, reason))


class BlockingClauses:
    """`Clauses` without asyncio."""

    def __init__(self, clauses: Clauses, run: Callable[[Coroutine[Any, Any, Any]], Any]) -> None:
        self._clauses, self._runner = clauses, run

    def _run(self, work: Coroutine[Any, Any, A]) -> A:
        answer: A = self._runner(work)
        return answer

    def agent(self) -> AgentView:
        return self._run(self._clauses.agent())

    def publish(self, envelope: bytes, files: Mapping[str, bytes] = {}) -> TextView:
        return self._run(self._clauses.publish(envelope, files))

    def texts(self) -> tuple[TextView, ...]:
        return self._run(self._clauses.texts())

    def text(self, name: str, kind: TextKind = "clause") -> TextView:
        return self._run(self._clauses.text(name, kind))

    def withdraw(self, name: str) -> TextView:
        return self._run(self._clauses.withdraw(name))

    def compare_policy(self, text: bytes) -> PolicyComparison:
        return self._run(self._clauses.compare_policy(text))

    def send_event(self, envelope: bytes) -> EventAnswer:
        return self._run(self._clauses.send_event(envelope))

    def cases(self, clause: str = "", state: Literal["any", CaseStanding] = "any", limit: int = 50) -> CaseList:
        return self._run(self._clauses.cases(clause, state, limit))

    def case(self, case: str) -> CaseView:
        return self._run(self._clauses.case(case))

    def wait(self, case: str) -> CaseView:
        return self._run(self._clauses.wait(case))

    def export(self, case: str, disclose: Iterable[str] = (), *, archive: bool = False) -> bytes:
        return self._run(self._clauses.export(case, disclose, archive=archive))

    def rewind(self, case: str, step: str, reason: str) -> CaseView:
        return self._run(self._clauses.rewind(case, step, reason))


def case_named(case: str) -> str:
    text = case.strip().lower()
    if not 4 <= len(text) <= 64 or text.strip("0123456789abcdef"):
        raise InvalidField(ascii(case[:80]), field="case", limit="4 to 64 of 0-9a-f", fix="quorate case list")
    return text
