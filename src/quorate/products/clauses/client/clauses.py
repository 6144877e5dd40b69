"""The client API for an agent: signed clauses, policies and emergency *orders* (raised quotas), events and cases."""

from __future__ import annotations

import logging
from collections.abc import AsyncIterator, Awaitable, Iterable, Mapping
from pathlib import Path
from typing import Literal, TypeVar

from quorate.api.endpoints import OWNER, Endpoint
from quorate.client.blocking_methods import Blocking, blocking
from quorate.client.transport.api_client import ApiClient
from quorate.errors import InvalidField
from quorate.home.agents import agent_folder
from quorate.home.paths import AGENT_SOCKET
from quorate.model.responses.case_views import (
    AgentView,
    CaseList,
    CaseStanding,
    CaseView,
    EventAnswer,
    RewindOrder,
    TakeoverOrder,
    TextKind,
    TextOrder,
    TextView,
)
from quorate.model.responses.policy_views import PolicyComparison, PolicyText
from quorate.model.runs.workspace import RunFile
from quorate.model.serialization.json_form import EXACT_MAX
from quorate.products.clauses.api import clauses as endpoints
from quorate.products.clauses.api import exports, policies
from quorate.products.clauses.api.agent_relay import AgentRelay

Q = TypeVar("Q")
A = TypeVar("A")

WAIT_MS = 10_000  # how long one request waits for a change of a case


class Clauses:
    """Publishes clauses, sends events and follows cases at a node's agent. It is available as `client.clauses`.

    A clause is a signed rule with a trigger and steps. Each event that triggers it starts a case.
    """

    def __init__(self, api: ApiClient, socket_path: Path | None = None) -> None:
        self._api = api
        self._relay = socket_path and AgentRelay(socket_path)

    def of_agent(self, home: Path, name: str) -> Clauses:
        """Return the same interface for another agent on this machine.

        Args:
            home: The Quorate home directory.
            name: The name of the agent.
        """
        return Clauses(self._api, agent_folder(home, name) / AGENT_SOCKET)

    def ask(self, verb: Endpoint[Q, A], question: Q) -> Awaitable[A]:
        """Send a request to any endpoint of this agent.

        For internal use.
        """
        return self._relay.relay(verb, OWNER, question) if self._relay else self._api.ask(verb, question)

    async def agent(self) -> AgentView:
        """Return the identity and the state of the agent."""
        return await self.ask(endpoints.agent_state, None)

    async def publish(self, envelope: bytes, files: Mapping[str, bytes] = {}) -> TextView:
        """Publish a signed clause, policy or order at the agent.

        Args:
            envelope: The content of the signed file.
            files: The files that it refers to, as content by path. Default: none.

        Raises:
            BadText: The document cannot be parsed.
            TooFewSignatures: Too few authorities have signed it.
            StaleText: A newer version is already published, or the order has expired.
        """
        view = await self.ask(
            endpoints.publish_text, TextOrder(envelope, tuple(RunFile(*each) for each in sorted(files.items())))
        )
        for warning in view.warnings:
            logging.getLogger(__name__).warning("%s", warning)
        return view

    async def texts(self) -> tuple[TextView, ...]:
        """Return the clauses, policies and orders that are published at the agent."""
        return (await self.ask(endpoints.list_texts, None)).texts

    async def text(self, name: str, kind: TextKind = "clause") -> TextView:
        """Return one published clause, policy or order.

        Args:
            name: Its name.
            kind: `clause` (the default), `policy` or `order`.
        """
        return await self.ask(endpoints.show_text, endpoints.TextName(name, kind))

    async def withdraw(self, name: str) -> TextView:
        """Withdraw a published clause. Its open cases still run to their end.

        Args:
            name: The name of the clause.
        """
        return await self.ask(endpoints.withdraw_text, endpoints.TextName(name))

    async def compare_policy(self, text: bytes) -> PolicyComparison:
        """Return the logged decisions that would have been different under another policy.

        Args:
            text: The content of the policy's TOML file.
        """
        return await self.ask(policies.compare_policy, PolicyText(text.decode(errors="replace")))

    async def send_event(self, envelope: bytes) -> EventAnswer:
        """Send a signed event to the agent, which starts a case if a clause is triggered.

        Args:
            envelope: The content of the signed event.

        Raises:
            BadEvent: The event is invalid.
            EventConflict: An event with the same id and different content exists.
            QueueFull: Too many cases are waiting. The error's `retry_after_s` specifies when to try again.
        """
        return await self.ask(endpoints.send_event, envelope)

    async def cases(self, clause: str = "", state: Literal["any", CaseStanding] = "any", limit: int = 50) -> CaseList:
        """List the cases of the agent.

        Args:
            clause: Only cases of the clause with this name. Default: all.
            state: Only cases in this state, such as `open`, `paid` or `failed`. Default: `any`.
            limit: The maximum number of cases. Default: 50.
        """
        return await self.ask(endpoints.list_cases, endpoints.CaseFilter(clause, state, limit))

    async def case(self, case: str) -> CaseView:
        """Return the current state of a case.

        Args:
            case: The id of the case, or a unique prefix of it.
        """
        return await self.ask(endpoints.show_case, endpoints.CaseName(case_named(case)))

    async def watch(self, case: str) -> AsyncIterator[CaseView]:
        """Follow a case until it ends.

        Args:
            case: The id of the case, or a unique prefix of it.

        Yields:
            The current state of the case, and then its state after each change.
        """
        yield (view := await self.case(case))
        while not view.ended:
            seen = view
            view = await self.ask(endpoints.show_case, endpoints.CaseName(view.case, view.changes, WAIT_MS))
            if view.changes != seen.changes:
                yield view

    async def wait(self, case: str) -> CaseView:
        """Wait until a case ends, and return its final state.

        Args:
            case: The id of the case, or a unique prefix of it.
        """
        while True:
            view = await self.ask(endpoints.show_case, endpoints.CaseName(case_named(case), EXACT_MAX, WAIT_MS))
            if view.ended:
                return view

    async def export(self, case: str, disclose: Iterable[str] = (), *, archive: bool = False) -> bytes:
        """Export a case as a zip file that a third party can check with `quorate.client.exports.verify_case`.

        Args:
            case: The id of the case, or a unique prefix of it.
            disclose: The private steps to include, each as `STEP` or `STEP.output`. Default: none.
            archive: Add an SLH-DSA signature for long-term storage. Default: False.

        Returns:
            The content of the zip file.
        """
        return await self.ask(exports.export_case, exports.ExportOptions(case_named(case), ",".join(disclose), archive))

    async def rewind(self, case: str, step: str, reason: str) -> CaseView:
        """Run an ended case again from one of its steps, as a new attempt.

        Args:
            case: The id of the case, or a unique prefix of it.
            step: The name of the first step to repeat.
            reason: The reason, which is recorded in the audit log.

        Raises:
            NotFinished: The case is still open.
        """
        view = await self.case(case)
        return await self.ask(endpoints.rewind_case, RewindOrder(view.case, view.attempt, step, reason))

    async def take_over(self, case: str) -> CaseView:
        """Run the event of a failed case under the newest version of its clause, and return the new case.

        Args:
            case: The id of the case, or a unique prefix of it.
        """
        return await self.ask(endpoints.take_over_case, TakeoverOrder((await self.case(case)).case))


class BlockingClauses(Blocking[Clauses]):
    """`Clauses` without asyncio."""

    agent = blocking(Clauses.agent)
    publish = blocking(Clauses.publish)
    texts = blocking(Clauses.texts)
    text = blocking(Clauses.text)
    withdraw = blocking(Clauses.withdraw)
    compare_policy = blocking(Clauses.compare_policy)
    send_event = blocking(Clauses.send_event)
    cases = blocking(Clauses.cases)
    case = blocking(Clauses.case)
    wait = blocking(Clauses.wait)
    export = blocking(Clauses.export)
    rewind = blocking(Clauses.rewind)
    take_over = blocking(Clauses.take_over)


def case_named(case: str) -> str:
    text = case.strip().lower()
    if not 4 <= len(text) <= 64 or text.strip("0123456789abcdef"):
        raise InvalidField(
            f"{case[:80]!a} is not a case id or the beginning of one",
            field="case",
            limit="4 to 64 hex digits",
            fix="find the id with quorate case list",
        )
    return text
