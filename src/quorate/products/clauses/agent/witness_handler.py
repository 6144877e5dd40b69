"""Serves the requests of witnesses. A clause's cover contract on the ledger, not the agent, defines who they are."""

from __future__ import annotations

from typing import TypeVar

import msgspec

from quorate.crypto.sealing import seal_to
from quorate.errors import BadContract, BadSignature, Gone, LogForked, NotAllowed, NotFinished, UnknownContract
from quorate.model.outcome import Receipt
from quorate.model.responses.witness_views import CosignedNote, CosignedNotes, Heard
from quorate.model.serialization.codec import decode
from quorate.model.users.grant import account_of
from quorate.ports import Row
from quorate.products.clauses.agent.cases import Cases
from quorate.products.clauses.agent.context import AgentContext
from quorate.products.clauses.agent.log_writer import LogWriter
from quorate.products.clauses.agent.payments import Payer
from quorate.products.clauses.agent.text_store import TextStore
from quorate.products.clauses.api.witnesses import WitnessHandler
from quorate.products.clauses.audit.signed_checkpoints import checked_head, cosigned_at_s
from quorate.products.clauses.rules import witness_statements
from quorate.products.clauses.rules.case_state import CaseState, Objected, StepRun
from quorate.products.clauses.rules.clause import Clause
from quorate.products.clauses.rules.cover import CoverTerms, steps_behind, steps_deciding
from quorate.products.clauses.rules.log_entries import StepObjected, StepSubmitted

COSIGNED = "cosigned"  # the table with one cosigned checkpoint for each witness
_Said = TypeVar("_Said", bound=witness_statements.AboutStep)


class WitnessRequests(WitnessHandler):
    def __init__(
        self, tools: AgentContext, text_store: TextStore, cases: Cases, log_writer: LogWriter, payer: Payer
    ) -> None:
        self._tools, self._text_store, self._cases, self._log_writer, self._payer = (
            tools,
            text_store,
            cases,
            log_writer,
            payer,
        )
        saved = (msgspec.msgpack.decode(row, type=CosignedNote) for _, row in tools.store.scan(COSIGNED))
        self._notes = {one.witness: one for one in saved}

    def cosigned(self) -> CosignedNotes:
        return CosignedNotes(tuple(self._notes[witness] for witness in sorted(self._notes)))

    async def cosign(self, envelope: bytes) -> Heard:
        """Store a witness's newest cosignature. It gets no log entry, which would itself need a cosignature."""
        log = self._log_writer.log
        witness, statement = witness_statements.opened_testimony(envelope, witness_statements.Cosigning, log.key)
        if witness not in self._notes and not await self._is_witness_of_any(witness):
            raise _not_a_witness(witness, "any clause of this agent")
        head = checked_head(statement.note.encode(), log.key)
        if cosigned_at_s(statement.note.encode(), statement.key) is None:
            raise BadSignature(
                "the audit log checkpoint that the witness sent has no cosignature by the given key", field="note"
            )
        if head.size > len(log) or log.head(head.size) != head:
            raise LogForked("the witness has cosigned a different history of this log than the agent has", field="note")
        if witness in self._notes and self._notes[witness].size >= head.size:
            return Heard(is_new=False)
        self._notes[witness] = note = CosignedNote(witness, statement.key, head.size, statement.note, envelope)
        await self._tools.journal.record(rows=[Row(COSIGNED, witness.encode(), msgspec.msgpack.encode(note))])
        return Heard(is_new=True)

    async def take_objection(self, envelope: bytes) -> Heard:
        witness, statement, terms, case = await self._open_statement(envelope, witness_statements.Objection)
        self._text_store.clause(case.start.clause).step(statement.step)
        if case.ended_ms or case.is_waiting or case.attempt != statement.attempt or witness in case.objectors:
            return Heard(is_new=False)
        heading, file = case.heading(statement.step, self._tools.now_ms()), self._tools.files.put(envelope)
        entry = StepObjected(**heading, witness=witness, rule=statement.rule, envelope=file)
        self._cases.apply(case.id, Objected(entry, terms.objections_needed))
        await self._tools.journal.saved()
        return Heard(is_new=True)

    async def disclose(self, envelope: bytes) -> bytes:
        """Send a witness the private files behind a payment, only while it is owed and as far as the clause allows."""
        _, statement, _, case = await self._open_statement(envelope, witness_statements.DisclosureRequest)
        if _find_owed_run(case, statement) is None:
            raise NotFinished(
                "a witness sent a request about a payment, but this step owes no payment at present",
                field="case",
                fix="send the request when the log shows the payment as owed",
            )
        files = [self._tools.files.get(name) for name in sorted(self._private_files(case))]
        if None in files:
            raise Gone("the agent no longer stores a private file of this case", field="case")
        draw = self._tools.client.proposer.draw
        return seal_to(
            statement.seal_key, msgspec.msgpack.encode(files), witness_statements.disclosure_context(statement), draw
        )

    def _private_files(self, case: CaseState) -> set[str]:
        clause = self._text_store.clause(case.start.clause)
        with_inputs = clause.steps[-1].discloses == "inputs"
        steps = {step.name for step in steps_behind(clause)} if with_inputs else steps_deciding(clause)
        outputs = {one.job: one.file for name, one in case.outputs.items() if one.private and name in steps}
        names = set(outputs.values())
        for entry in self._cases.entries(case) if with_inputs else ():
            if isinstance(entry, StepSubmitted) and entry.job in outputs:
                names.update(filter(None, (entry.opening, *(each.digest for each in entry.inputs if each.salted))))
        return names

    async def take_approval(self, envelope: bytes) -> Heard:
        witness, statement, _, case = await self._open_statement(envelope, witness_statements.Approving)
        if (run := _find_owed_run(case, statement)) is None:
            return Heard(
                await self._payer.take_late(case, statement.attempt, witness, decode(statement.receipt, Receipt))
            )
        if witness in run.approvers:
            return Heard(is_new=False)
        await self._payer.take(case, run, witness, decode(statement.receipt, Receipt))
        return Heard(is_new=True)

    async def _open_statement(self, envelope: bytes, kind: type[_Said]) -> tuple[str, _Said, CoverTerms, CaseState]:
        """Verify a statement, and return it with the up-to-date case. Raise NotAllowed unless a witness signed it."""
        witness, statement = witness_statements.opened_testimony(envelope, kind, self._log_writer.log.key)
        clause = self._text_store.clause(self._cases.named(statement.case).start.clause)
        terms = await self._terms(clause)
        if terms is None or terms.seat_of(account_of(witness)) is None:
            raise _not_a_witness(witness, clause.id)
        return witness, statement, terms, self._cases.named(statement.case)

    async def _is_witness_of_any(self, witness: str) -> bool:
        digests = {case.start.clause for case in self._cases.live.values()}
        for clause in (*self._text_store.standing_clauses(), *map(self._text_store.clause, sorted(digests))):
            if (terms := await self._terms(clause)) and terms.seat_of(account_of(witness)) is not None:
                return True
        return False

    async def _terms(self, clause: Clause) -> CoverTerms | None:
        try:
            return await self._payer.terms(clause.steps[-1].contract) if clause.steps[-1].kind == "pay" else None
        except (UnknownContract, BadContract):
            return None


def _find_owed_run(case: CaseState, statement: witness_statements.AboutStep) -> StepRun | None:
    run = case.run_of(statement.step)
    return run if run and run.stage == "owed" and case.attempt == statement.attempt else None


def _not_a_witness(witness: str, of: str) -> NotAllowed:
    return NotAllowed(
        f"{witness} is not a witness of {of}",
        field="signer",
        fix="pass --as with a key that the cover lists as a witness",
    )
