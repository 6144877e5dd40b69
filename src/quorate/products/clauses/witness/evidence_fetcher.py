"""Fetches from the agent (the `office`) the policy input of a step, or all files of a case that requests a payment, and
checks them as an auditor would. A *link* of the report is `shown` if it was verified without trusting the agent."""

from __future__ import annotations

import contextlib

import msgspec

from quorate.client.client import Client
from quorate.crypto.sealing import open_from
from quorate.crypto.wrapping import SealKey
from quorate.errors import TooLarge
from quorate.model.outcome import Receipt
from quorate.model.serialization.codec import decode
from quorate.model.units import MIB
from quorate.policy.facts import JobQuestion
from quorate.policy.read import Policy, read_policy
from quorate.products.clauses.api import witnesses
from quorate.products.clauses.audit.case_check import CaseCheck, CaseRecords, check_case
from quorate.products.clauses.audit.entry_files import kept_files
from quorate.products.clauses.rules.clause import Clause
from quorate.products.clauses.rules.cover import CoverState, fit_step_to_cover, steps_behind
from quorate.products.clauses.rules.events import kept_event
from quorate.products.clauses.rules.log_entries import PaymentAsked, StepJudged, StepVoted, file_name
from quorate.products.clauses.rules.payment_keys import payment_key
from quorate.products.clauses.rules.witness_statements import DisclosureRequest, disclosure_context, signed_testimony
from quorate.products.clauses.witness.agent_client import AgentClient
from quorate.products.clauses.witness.case_index import CaseIndex, SeenCase
from quorate.products.clauses.witness.earlier_clauses import is_before_rule
from quorate.products.clauses.witness.log_mirror import History
from quorate.products.clauses.witness.policy import WitnessPolicy, objection_to, objection_to_run, refusal_of_time
from quorate.products.clauses.witness.replaced_keys import replaced_among
from quorate.receipt.parsed_receipt import ParsedReceipt
from quorate.texts.signed import POLICY_TYPE, read_signed

FILES_BYTES_MAX = 512 * MIB
"""The limit on the total size of one case's files."""


class _NotFetched(Exception):
    """Aborts the synchronous check of a case, so that a missing file can be downloaded first."""


def _unseen_step(clause: Clause, report: CaseCheck) -> str:
    """Return a step whose input must be disclosed but is not, or "". The input includes the script that ran."""
    last = {link.name: link.standing for link in report.links}
    steps = steps_behind(clause) if clause.steps[-1].discloses == "inputs" else ()
    return next((step.name for step in steps if last.get(f"{step.name}: input") != "shown"), "")


class Examiner:
    def __init__(
        self,
        policy: WitnessPolicy,
        client: Client,
        office: AgentClient,
        history: History,
        case_index: CaseIndex,
        since_ms: int,
    ) -> None:
        self._policy, self._client, self._office = policy, client, office
        self._history, self._case_index, self._since_ms = history, case_index, since_ms

    async def objection(self, case: SeenCase, decisions: list[StepJudged]) -> tuple[StepJudged, str] | None:
        """Return the first of these decisions whose step the witness's policy denies, with the denying rule."""
        clause = self._policy.clauses[case.start.clause]
        for entry in decisions if self._policy.policies else ():
            question, theirs = await self._question(entry), await self._policies(entry)
            if rule := objection_to(self._policy, clause, clause.step(entry.step), question, theirs):
                return entry, rule
        return None

    async def refusal(self, case: SeenCase, asked: PaymentAsked, now_ms: int) -> str:
        """Return why the case does not justify this payment, or an empty string if it does."""
        # The payment may depend on steps of earlier attempts.
        last = {one.step: one for one in case.entries.values() if isinstance(one, StepJudged) and one.allowed}
        if found := await self.objection(case, list(last.values())):
            return f"step {found[0].step}: {found[1]}"
        files = await self._fetch_private_files(asked)
        report = await self._check_case(case, files)
        if report.outcome != "valid":
            return report.line
        if (report.owed, report.clause_digest) != (asked, case.start.clause):
            return "the case does not owe this payment"
        if not report.is_owed_shown:
            return "the agent does not disclose the outputs on which the payment is based"
        if unseen := _unseen_step(self._policy.clauses[case.start.clause], report):
            return f"the agent does not disclose the input of step {unseen}"
        if found_rule := await self._objection_to_runs(case, files):
            return found_rule
        clause = self._policy.clauses[case.start.clause]
        return refusal_of_time(clause, kept_event(clause, files[case.start.event] or b""), self._since_ms, now_ms)

    async def has_run_before_rule(self, case: SeenCase) -> bool:
        """Return whether a verified case ran before clauses had to name operators, which proves its clause is older."""
        first = next(one for one in case.entries.values() if isinstance(one, StepVoted) and one.verified)
        settlement = decode(await self._office.file(first.receipt or "") or b"", Receipt).settlement
        return settlement is not None and is_before_rule(settlement)

    async def refusal_of_sender(self, case: SeenCase) -> str:
        """Refuse a verified case if its senders' keys were all replaced, as a thief of an old key could backdate it."""
        clause = self._policy.clauses[case.start.clause]
        if not clause.on.senders or case.start.event in self._policy.trusted_events:
            return ""
        signed = read_signed(await self._office.file(case.start.event) or b"", None)
        senders = sorted({one.keyid for one in signed.signatures}.intersection(clause.on.senders))
        if await replaced_among(self._client, senders) != senders:
            return ""
        names = ", ".join(map(clause.name_of, senders))
        fix = f"if you know that this event is true, add --trust-event {case.start.event}"
        return f"the ledger has replaced the keys of {names}; {fix}"

    async def is_settled(self, case: SeenCase, cover: CoverState) -> bool:
        """Return whether the ledger and the files prove that the case is owed nothing, whatever the agent claims."""
        clause, files = self._policy.clauses[case.start.clause], dict[str, bytes | None]()
        report = await self._check_case(case, files)
        if report.outcome != "valid" or not report.end:
            return False
        event = kept_event(clause, files[case.start.event] or b"")
        if cover.keyed and not cover.keyed.covers(event.at_ms):
            return True
        pay = fit_step_to_cover(clause.steps[-1], cover)
        if paid := cover.paid(bytes.fromhex(payment_key(pay, event))):
            asked = {one.trail: one.amount_micro for one in case.entries.values() if isinstance(one, PaymentAsked)}
            return paid.trail.hex() not in asked or max(asked.values()) <= paid.amount_micro
        if any(isinstance(one, PaymentAsked) for one in case.entries.values()):
            return False
        is_shown = report.links[-1].standing == "shown" and not any(
            link.name.endswith(": input") and link.standing != "shown" for link in report.links
        )
        return report.end in ("not met", "done") and is_shown

    async def _objection_to_runs(self, case: SeenCase, files: dict[str, bytes | None]) -> str:
        decisions: dict[str, StepJudged] = {}
        for entry in case.entries.values() if self._policy.policies else ():
            if isinstance(entry, StepJudged):
                decisions[entry.step] = entry
            elif isinstance(entry, StepVoted) and entry.verified:
                parsed = ParsedReceipt(decode(files[entry.receipt or ""] or b"", Receipt))
                if rule := objection_to_run(self._policy, parsed, await self._question(decisions[entry.step])):
                    return f"step {entry.step} as it ran: {rule}"
        return ""

    async def _question(self, entry: StepJudged) -> JobQuestion | None:
        with contextlib.suppress(msgspec.DecodeError, UnicodeDecodeError, RecursionError):
            return msgspec.json.decode(await self._office.file(entry.question) or b"", type=JobQuestion)
        return None

    async def _policies(self, entry: StepJudged) -> list[Policy]:
        """Return the agent's enforced policies. A policy that it withholds is treated as allowing every provider."""
        names = (
            self._case_index.envelopes[digest] for digest in entry.policies if digest in self._case_index.envelopes
        )
        texts = [read_signed(content, None) for name in names if (content := await self._office.file(name))]
        policies = [read_policy(text.payload) for text in texts if text.payload_type == POLICY_TYPE]
        return [policy for policy in policies if not policy.shadow]

    async def _fetch_private_files(self, asked: PaymentAsked) -> dict[str, bytes | None]:
        """Download the private files of a payment. They are held only in memory, and only during the check."""
        tools = self._client.proposer
        key = SealKey.generate(tools.draw)
        request = DisclosureRequest(
            log=self._policy.log_key, case=asked.case, attempt=asked.attempt, step=asked.step, seal_key=key.public
        )
        sealed = await self._office.ask(witnesses.disclose, signed_testimony(request, tools.draw_verifier.identity))
        contents = msgspec.msgpack.decode(open_from(key, sealed, disclosure_context(request)), type=list[bytes])
        return {file_name(content): content for content in contents}

    async def _check_case(self, case: SeenCase, files: dict[str, bytes | None]) -> CaseCheck:
        def fetched(name: str) -> bytes | None:
            if name not in files:
                raise _NotFetched(name)
            return files[name]

        places = self._case_index.occasion(case.start).places if case.start.takes_over else ()
        earlier = (index for index in places if index < min(case.entries))
        entries = {index: self._history.entry(index) for index in (*self._case_index.texts, *earlier, *case.entries)}
        records = CaseRecords(entries, fetched, self._client.parties.network, self._policy.trust())
        wanted = [name for entry in case.entries.values() for name in kept_files(entry)]
        while True:
            for name in wanted:
                files[name] = files[name] if name in files else await self._office.file(name)
                if sum(len(content or b"") for content in files.values()) > FILES_BYTES_MAX:
                    raise TooLarge(
                        "the files of the case are too large for the witness to check",
                        field="case",
                        limit=f"{FILES_BYTES_MAX:,} bytes",
                    )
            try:
                return check_case(records, case.start.case)
            except _NotFetched as missing:
                wanted = [missing.args[0]]
