"""The last step of a case: the agent asks for a payment, and waits for it. It cannot move the money itself."""

from __future__ import annotations

from collections.abc import Sequence

from quorate.agent.cases import Cases
from quorate.agent.findings import CaseFiles
from quorate.agent.shelf import TextShelf
from quorate.agent.tools import AgentTools
from quorate.clauses.case_state import Case, StepGivenUp, StepHeld, StepRun, WitnessesCounted
from quorate.clauses.clause import Step
from quorate.clauses.conditions import Outputs, amount_of
from quorate.clauses.cover import Cover, event_key, payout_of
from quorate.clauses.entries import PaymentAsked, trail_of
from quorate.clauses.events import Event
from quorate.client.covers import read_cover
from quorate.texts.cel import Fault


def payment_asked(
    case: Case, step: Step, event: Event, outputs: Outputs, entries: Sequence[bytes], now_ms: int
) -> PaymentAsked | StepGivenUp:
    """What happens to a run in the stage `asking`. `entries` are all that the case has until now."""
    amount = amount_of(step, event, outputs)
    if isinstance(amount, Fault):
        # The words of a fault may quote a private output, and the log is public.
        is_private = any(output.private for output in case.outputs.values())
        return StepGivenUp(step.name, "failed", "`amount` has no answer" + ("" if is_private else f": {amount.reason}"))
    if not amount:
        return StepGivenUp(step.name, "paid" if case.paid_micro else "done", "nothing is owed")
    return PaymentAsked(
        **case.heading(step.name, now_ms),
        contract=step.contract,
        event=event_key(event.source, event.id),
        to=step.to,
        amount_micro=amount,
        trail=trail_of(entries),
    )


def news_of_cover(case: Case, run: StepRun, cover: Cover) -> StepHeld | StepGivenUp:
    """What the ledger's state means for a run in the stage `owed`."""
    assert run.asked is not None
    payout, name = payout_of(run.asked), run.step.name
    if refusal := cover.refusal(payout):
        return StepGivenUp(name, "failed", refusal)
    if (paid := cover.paid(payout.event)) == payout:
        return StepHeld(name, "the ledger has paid; the receipts of the witnesses are on their way")
    if paid and not cover.due_micro(payout):
        said = f"the event has got {paid.amount_micro:,} already, so nothing more is paid"
        return StepGivenUp(name, "paid" if case.paid_micro else "done", said)
    if (lack := cover.due_micro(payout) - cover.balance_micro) > 0:
        return StepHeld(name, f"the cover lacks {lack:,} micro-credits: quorate cover fund")
    terms = cover.terms
    return StepHeld(name, f"{len(run.approvers)} of {len(terms.witnesses)} witnesses agree; {terms.needed} are needed")


class Payer:
    """Does the work of the stages `asking` and `owed`. Approvals reach the case from the desk for witnesses."""

    def __init__(self, tools: AgentTools, shelf: TextShelf, cases: Cases) -> None:
        self._tools, self._shelf, self._cases = tools, shelf, cases

    async def ask(self, case: Case, run: StepRun) -> PaymentAsked | StepGivenUp:
        clause = self._shelf.clause(case.start.clause)
        step = clause.step(run.step.name)
        cover = await read_cover(self._tools.client, step.contract)
        # Nothing is awaited from here on, so the trail has every entry before the payment's own.
        case = self._cases.tell(case.id, WitnessesCounted(len(cover.terms.witnesses)))
        files, entries = CaseFiles(self._tools, clause, case), list(map(self._tools.journal.entry, case.entries))
        return payment_asked(case, step, files.event, files.seen, entries, self._tools.now_ms())

    async def collect(self, case: Case, run: StepRun) -> StepHeld | StepGivenUp | None:
        assert run.asked is not None
        cover = await read_cover(self._tools.client, run.asked.contract)
        case = self._cases.named(case.id)
        present = case.run_of(run.step.name)
        return news_of_cover(case, present, cover) if present and present.asked else None
