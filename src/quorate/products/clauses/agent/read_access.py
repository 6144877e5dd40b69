"""Applies the policies' read rules before the agent shows the result of a sealed step. The node applies them to its
jobs, but cannot see the agent's responses. Public steps need no check, since anyone may read their outputs."""

from __future__ import annotations

from collections.abc import Iterable

from quorate.access.caller import Caller
from quorate.model.outcome import Receipt
from quorate.model.serialization.codec import decode
from quorate.node.policies import reader_facts
from quorate.policy.facts import Question, job_facts
from quorate.policy.rules import decide
from quorate.products.clauses.agent.context import AgentContext
from quorate.products.clauses.rules.log_entries import Entry, StepSubmitted, StepVoted
from quorate.receipt.parsed_receipt import ParsedReceipt


def withheld_from(caller: Caller, tools: AgentContext, entries: Iterable[Entry]) -> dict[str, str]:
    """Return the sealed jobs among these entries whose results the caller may not read, each with the reason."""
    if caller.via == "socket" or not (book := tools.client.policies.book()).enforced:
        return {}
    reader = reader_facts(caller, book, tools.trust_folder.of_person, tools.now_ms())
    sealed, found = set[str](), {}
    for entry in entries:
        if isinstance(entry, StepSubmitted) and entry.private:
            sealed.add(entry.job)
        elif isinstance(entry, StepVoted) and entry.output and entry.job in sealed:
            if (receipt := tools.files.get(entry.receipt) if entry.receipt else None) is None:
                found[entry.job] = "refused, because the policy needs its receipt, which is deleted"
                continue
            job = job_facts(ParsedReceipt(decode(receipt, Receipt)).job.core)
            if not (decision := decide(book.enforced, Question("read", job, reader))).allowed:
                found[entry.job] = decision.line
    return found
