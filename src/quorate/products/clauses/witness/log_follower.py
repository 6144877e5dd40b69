"""Runs a witness. One task follows the log, cosigns and objects. Another approves payments, which takes longer.

Pending work is derived from the log: a statement is resent until it is logged, so a restart loses nothing. The `office`
is the agent's node. *The rule* says that a paying clause must name its operators; older clauses are excused from it.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Awaitable, Callable, Iterator
from dataclasses import dataclass
from typing import Literal, NamedTuple

import msgspec

from quorate.api.endpoints import Endpoint
from quorate.client.client import Client
from quorate.client.drafting.builder import Builder
from quorate.crypto.digests import KEY_BYTES
from quorate.errors import (
    BrokenLog,
    InvalidField,
    JobError,
    JobFailed,
    QuorateError,
    StateConflict,
    TooFast,
    UnknownBlob,
    WorldError,
)
from quorate.market.amount_formatting import in_credits
from quorate.model.outcome import Receipt
from quorate.model.responses.witness_views import Heard
from quorate.model.serialization.codec import decode, encode
from quorate.model.transaction import ContractHead
from quorate.model.users.grant import account_of, did_of
from quorate.ports import Clock, Folder, Row, Store
from quorate.products.clauses.api import logs, witnesses
from quorate.products.clauses.audit.ownership import anchored_head, checked_anchor, checked_opening, log_id
from quorate.products.clauses.audit.signed_checkpoints import NoteSigner, TreeHead, checked_head, with_cosignatures
from quorate.products.clauses.client.covers import consent_to_end, read_cover, retract_vote
from quorate.products.clauses.rules.approvals import APPROVE
from quorate.products.clauses.rules.clause import Clause
from quorate.products.clauses.rules.cover import CoverState, payout_of, unnamed_operators
from quorate.products.clauses.rules.log_entries import CaseStarted, LogOpened, PaymentAsked, entry_of, file_name
from quorate.products.clauses.rules.witness_statements import (
    Approving,
    Cosigning,
    Objection,
    Testimony,
    signed_testimony,
)
from quorate.products.clauses.witness.agent_client import AgentClient
from quorate.products.clauses.witness.case_index import CaseIndex, SeenCase
from quorate.products.clauses.witness.earlier_clauses import EarlierClauses, is_before_rule
from quorate.products.clauses.witness.evidence_fetcher import Examiner
from quorate.products.clauses.witness.log_mirror import History
from quorate.products.clauses.witness.policy import WitnessPolicy, refusal_of_end, refusal_of_money
from quorate.products.clauses.witness.replaced_keys import replaced_among

POLL_S = 0.5
AGAIN_MS, AGAIN_MS_MAX = 500, 30_000  # the first and the longest retry delay
COSTLY_AGAIN_MS_MAX = 600_000
"""The longest retry delay for costly work: a failed call costs a fee, and a failed check costs time."""
CONFLICT_AGAIN_MS_MAX = 4_000
ANCHOR_MS = 10_000  # how often the anchor, the ledger's record of the log, is fetched
KEY_FILE, SINCE_FILE, NOTE_FILE = "cosigning.key", "since", "checkpoint"
INHERITED_FILE = "inherited"
"""Stores the size of the log's copy when it was first opened by a release that requires clauses to name operators."""

DeedKind = Literal["follows", "cosigned", "objected", "approved", "paid", "refused", "waits", "warning"]

CALLS = "call"  # the table of saved approval calls
WAIT_S = 120.0  # how long to wait for the job of an approval call


class Deed(msgspec.Struct, frozen=True):
    """An action or warning that a witness reports. `case` is empty if the report is about the whole log."""

    kind: DeedKind
    case: str
    text: str


@dataclass(frozen=True)
class WitnessContext:
    """The dependencies of a witness. `client` has the witness's own keys, and uses a trusted node. `peers` returns the
    checkpoints received from other witnesses, by name. `since_ms` overrides the time of the first start."""

    client: Client
    office: AgentClient
    store: Store
    folder: Folder
    clock: Clock
    report: Callable[[Deed], None]
    peers: Callable[[], dict[str, bytes]] = dict
    since_ms: int | None = None


class _ExternalHead(NamedTuple):
    head: TreeHead
    shown: str  # the checkpoint or proof as text, for evidence of a fork
    found_in: str  # its source, as messages name it
    is_before_rule: bool = False


class _NotNow(Exception):
    """Postpones a task: `deed` is reported, and the task is retried after at most `longest_ms`."""

    def __init__(self, deed: Deed, longest_ms: int) -> None:
        self.deed, self.longest_ms = deed, longest_ms


class Witness:
    """A witness of one log. `is_consistent` is true if the last poll found no fork and no longer log elsewhere."""

    def __init__(self, policy: WitnessPolicy, tools: WitnessContext) -> None:
        self._policy = policy
        self._tools = tools
        self._office = tools.office
        self._identity = tools.client.proposer.draw_verifier.identity
        self.did = did_of(self._identity.node_id)
        seed = self._load_or_init(KEY_FILE, tools.client.proposer.draw(KEY_BYTES))
        self.signer = NoteSigner(f"quorate/witness/{self._identity.node_id.hex()[:16]}", seed, witness=True)
        began_ms = int(self._load_or_init(SINCE_FILE, b"%d" % tools.clock.now_ms()))
        self.history = History(tools.store, policy.log_key)
        self._inherited = int(self._load_or_init(INHERITED_FILE, b"%d" % len(self.history)))
        self._earlier = EarlierClauses(tools.folder)
        self._case_index = CaseIndex(policy.clauses)
        since_ms = began_ms if tools.since_ms is None else tools.since_ms
        self._examiner = Examiner(policy, tools.client, tools.office, self.history, self._case_index, since_ms)
        self._approver = Approver(tools.client, tools.store)
        self.is_consistent = False
        self._opened: LogOpened | None = None
        self._anchor: list[_ExternalHead] = []
        self._anchor_due_ms = self._cosigned_size = 0
        self._judged_up_to: dict[str, int] = {}
        self._checked: set[int] = set()
        self._refused: set[int] = set()
        self._answered: set[int] = set()
        self._pauses: dict[str, tuple[int, int]] = {}
        self._reported: dict[str, Deed] = {}

    async def run(self) -> None:
        """Run until cancelled. If the log forks, write the evidence to the directory `fork` and raise LogForked."""
        try:
            self.history.require_no_fork()
            self._report("start", Deed("follows", "", f"{self._policy.log_key.partition('+')[0]} as {self.did}"))
            async with asyncio.TaskGroup() as duties:
                duties.create_task(self._repeat(self._poll))
                duties.create_task(self._repeat(self._pay))
        except ExceptionGroup as errors:
            raise errors.exceptions[0] from None
        finally:
            if fork := self.history.fork:
                sides = {"fork/ours": fork.ours.encode(), "fork/theirs": fork.theirs.encode()}
                self._tools.folder.write({**sides, "fork/proof.json": msgspec.json.encode(fork)})

    async def _repeat(self, action: Callable[[], Awaitable[None]]) -> None:
        while True:
            await action()
            await asyncio.sleep(POLL_S)

    # The log

    async def _poll(self) -> None:
        if self._is_due("log"):
            with self._trying("log"):
                await self._follow()
        if self.is_consistent and self._cosigned_size < len(self.history) and self._is_due("cosign"):
            with self._trying("cosign"):
                await self._cosign()
        for case in list(self._case_index.open):
            if self._judged_up_to.get(case) != len(self._case_index.places[case]) and self._is_due(f"judge {case}"):
                with self._trying(f"judge {case}", case):
                    await self._judge(self._case(case))

    async def _follow(self) -> None:
        """Update the log's copy. Others' checkpoints are fetched first, so an honest agent's is at least as new."""
        history, is_consistent = self.history, False
        try:
            others = await self._fetch_external_heads()
            await history.follow(await self._office.checkpoint(), self._office.tile)
            while self._case_index.size < len(history):
                if odd := self._case_index.take(history.entry(self._case_index.size)):
                    self._report("entry", Deed("warning", "", odd))
            if self._opened is None:
                self._opened = await self._opening()
                return
            if ahead := [one.found_in for one in others if not await history.compare(*one[:3])]:
                raise BrokenLog(f"the agent shows fewer log entries than {ahead[0]}", field="log")
            self._note_earlier(max([self._inherited, *(one.head.size for one in others if one.is_before_rule)]))
            is_consistent = True
        finally:
            self.is_consistent = is_consistent

    def _note_earlier(self, size: int) -> None:
        self._earlier.add(digest for digest, index in self._case_index.published.items() if index < size)
        for clause in self._policy.clauses.values():
            if free := unnamed_operators(clause):
                then = "it is served all the same" if self._is_excused(clause) else "from protocol 10 on it is refused"
                self._report(clause.digest, Deed("warning", "", f"{clause.id}: {free}; {then}"))

    def _is_excused(self, clause: Clause) -> bool:
        return self._policy.trusts_providers or clause.digest in self._earlier

    async def _opening(self) -> LogOpened:
        first = entry_of(self.history.entry(0)) if len(self.history) else None
        if not isinstance(first, LogOpened):
            raise BrokenLog("the agent's audit log is invalid: the first entry does not open a log", field="entry 0")
        binding = await self._office.file(first.binding) or b""
        return checked_opening(first, binding, self._policy.log_key, self._tools.client.parties.network)

    async def _fetch_external_heads(self) -> list[_ExternalHead]:
        """Collect checkpoints from other sources. The log's own key signs them, so the source need not be trusted."""
        notes, now_ms = dict(self._tools.peers()), self._tools.clock.monotonic_ms()
        if self._opened and (now_ms >= self._anchor_due_ms or not self.is_consistent):
            self._anchor = await self._anchored(self._opened)
            self._anchor_due_ms = now_ms + ANCHOR_MS
            cosigned = await self._office.cosigned_notes()
            notes |= {f"the cosigned checkpoint number {at}": note for at, note in enumerate(cosigned, 1)}
        found = list(self._anchor)
        for found_in, note in notes.items():
            try:
                found.append(_ExternalHead(checked_head(note, self._policy.log_key), note.decode(), found_in))
            except BrokenLog as error:
                self._report(found_in, Deed("warning", "", f"{found_in}: {error}"))
        return found

    async def _anchored(self, opened: LogOpened) -> list[_ExternalHead]:
        client, name = self._tools.client, logs.LogName(account_of(opened.owner).hex(), log_id(opened.key).hex())
        try:
            proof = await client.api.ask(logs.last_anchor, name)
        except UnknownBlob:
            return []
        head = anchored_head(checked_anchor(proof, client.genesis, opened), opened.origin)
        return [
            _ExternalHead(
                head, msgspec.json.encode(proof).decode(), "the ledger's anchor", is_before_rule(proof.anchored)
            )
        ]

    async def _cosign(self) -> None:
        head = checked_head(self.history.note, self._policy.log_key)
        line = self.signer.cosignature(head, self._tools.clock.now_ms() // 1000)
        note = with_cosignatures(self.history.note, [line])
        self._tools.folder.write({NOTE_FILE: note})
        await self._testify(
            witnesses.cosign, Cosigning(log=self._policy.log_key, key=self.signer.key, note=note.decode())
        )
        self._cosigned_size = head.size
        self._report("cosign", Deed("cosigned", "", f"{head.size:,} entries"))

    # Cases

    async def _judge(self, case: SeenCase) -> None:
        name = case.start.case
        if not case.has_statement_from(self.did) and (found := await self._examiner.objection(case, case.decisions())):
            judged, rule = found
            about = {"log": self._policy.log_key, "case": name, "attempt": judged.attempt, "step": judged.step}
            await self._testify(witnesses.object_to_step, msgspec.convert({**about, "rule": rule}, Objection))
            self._report(f"judge {name}", Deed("objected", name, f"to step {judged.step}: {rule}"))
        self._judged_up_to[name] = len(case.entries)

    async def _pay(self) -> None:
        for name, index in list(self._case_index.owing.items()):
            if not self.is_consistent or index in self._answered or not self._is_due(f"pay {index}"):
                continue
            with self._trying(f"pay {index}", name):
                case = self._case(name)
                if self._case_index.owing.get(name) == index and not case.has_statement_from(self.did):
                    self._report(f"pay {index}", await self._answer(case, index))
                self._answered.add(index)
        for (name, _), index in list(self._case_index.unproven.items()):
            if (
                self._case_index.owing.get(name) != index
                and index not in self._answered
                and self._is_due(f"late {index}")
            ):
                with self._trying(f"late {index}", name):
                    asked = entry_of(self.history.entry(index))
                    # The witness's vote may have triggered a payment, although the case has since moved on.
                    if isinstance(asked, PaymentAsked) and self._approver.has_counted(asked):
                        await self._approve(asked)
                    self._answered.add(index)
        for clause in self._policy.clauses.values() if self._policy.ends_covers else ():
            if self.is_consistent and self._is_due(task := f"end {clause.digest}"):
                with self._trying(task):
                    await self._end_cover(clause)

    async def _end_cover(self, clause: Clause) -> None:
        """Consent to ending the cover if nothing is due. Keep checking, because an approval revokes the consent."""
        client, contract = self._tools.client, clause.steps[-1].contract
        cover, name = await read_cover(client, contract), f"the cover of {clause.id}"
        if cover.has_ended:
            raise _NotNow(Deed("paid", "", f"{name} has ended, and its funder has the rest"), COSTLY_AGAIN_MS_MAX)
        if cover.has_open_votes(self._identity.node_id) and (event := self._stranded_vote(contract, cover)):
            await retract_vote(client, contract, event)
            return
        if not cover.has_consent_to_end(self._identity.node_id):
            if reason := await self._still_due(contract, cover):
                raise _NotNow(Deed("waits", "", f"{name} cannot end: {reason}"), COSTLY_AGAIN_MS_MAX)
            await consent_to_end(client, contract)
        raise _NotNow(Deed("approved", "", f"the end of {name}"), AGAIN_MS_MAX)

    def _stranded_vote(self, contract: str, cover: CoverState) -> bytes:
        """Return an event for which this witness's vote can never pay. Such a vote blocks ending the cover."""
        for asked in (entry_of(self.history.entry(at)) for at in self._case_index.unproven.values()):
            if isinstance(asked, PaymentAsked) and asked.contract == contract:
                with contextlib.suppress(InvalidField):
                    if cover.has_vote(self._identity.node_id, payout := payout_of(asked)) and cover.refusal(payout):
                        return payout.event
        return b""

    async def _still_due(self, contract: str, cover: CoverState) -> str:
        tools, index, size = self._tools, self._case_index, self._case_index.size
        clauses = {key: one for key, one in self._policy.clauses.items() if one.steps[-1].contract == contract}
        epoch_ms = tools.client.genesis.epoch_ms
        for clause in clauses.values():
            if refusal := refusal_of_end(clause, cover, self._identity.node_id, epoch_ms, tools.clock.now_ms()):
                return refusal
            if unread := sorted(one for one in index.unread if one.partition("@")[0] == clause.name):
                return f"{unread[0]} has cases, and this witness was not given that clause"
        for case in map(self._case, list(index.places)):
            if case.start.clause in clauses and not await self._examiner.is_settled(case, cover):
                return f"case {case.start.case[:8]} may be due"
        return "" if self.is_consistent and index.size == size else "the log has changed meanwhile"

    async def _answer(self, case: SeenCase, index: int) -> Deed:
        """Approve or refuse a payment. A started call is always finished, because the agent needs its receipt."""
        asked = case.entries[index]
        name = case.start.case
        tools, clause = self._tools, self._policy.clauses[case.start.clause]
        assert isinstance(asked, PaymentAsked)
        if not self._approver.has_begun(asked):
            if refusal := await self._refusal(case, asked, index):
                self._refused.add(index)
                raise _NotNow(Deed("refused", name, refusal), COSTLY_AGAIN_MS_MAX)
            cover, payout = await read_cover(tools.client, asked.contract), payout_of(asked)
            if cover.paid(payout.event) == payout:
                return Deed("paid", name, "other witnesses were enough")
            if cover.terms.seat_of(self._identity.node_id) is None:
                return Deed("refused", name, f"the cover does not name {self.did} as a witness")
            mismatch = cover.key_mismatch(clause.steps[-1])
            if refusal := mismatch or refusal_of_money(self._policy, cover, asked, list(case.entries.values())):
                self._refused.add(index)
                return Deed("refused", name, refusal)
            if (claimant := self._case_index.occasion(case.start).claimant) != name:
                self._refused.add(index)
                return Deed(
                    "refused", name, f"another case, {claimant[:8]}, has already requested a payment for this event"
                )
            if cover.keyed and (first := self._first_with_key(cover, asked, index)):
                raise _NotNow(
                    Deed("waits", name, f"case {first[:8]} requested a payment for the same `once_for` values first"),
                    AGAIN_MS_MAX,
                )
            if (short := cover.due_micro(payout) - cover.balance_micro) > 0:
                raise _NotNow(Deed("waits", name, f"the cover is short of {in_credits(short)}"), AGAIN_MS_MAX)
            self.history.require_no_fork()
        await self._approve(asked)
        return Deed("approved", name, f"{in_credits(asked.amount_micro)} to {clause.name_of(asked.to)}")

    async def _refusal(self, case: SeenCase, asked: PaymentAsked, index: int) -> str:
        """Return why the payment is refused, or "". The sender's keys are rechecked each time, as a case may wait long
        for money. An authority's replaced keys only cause a warning: the witness accepted the text itself, and the
        funder may be an authority."""
        clause, tools = self._policy.clauses[case.start.clause], self._tools
        if index not in self._checked:
            if refusal := await self._examiner.refusal(case, asked, tools.clock.now_ms()):
                return refusal
            for did in await replaced_among(tools.client, clause.authorities.dids):
                message = f"the ledger has replaced the keys of {clause.name_of(did)}, an authority of {clause.id}"
                self._report(f"keys {did}", Deed("warning", "", f"{message}; accept no new version on its signature"))
            self._checked.add(index)
        if (free := unnamed_operators(clause)) and not self._is_excused(clause):
            if not await self._examiner.has_run_before_rule(case):
                return f"{free}; ask for a version that names them, or add --trust-providers"
            self._earlier.add([clause.digest])
        return await self._examiner.refusal_of_sender(case)

    def _first_with_key(self, cover: CoverState, asked: PaymentAsked, index: int) -> str:
        """Return an earlier case with the same payment key. If witnesses voted for different ones, none would pay."""
        key = cover.key_of(payout_of(asked).event).hex()
        earlier = (at for at in self._case_index.owing.values() if at < index and at not in self._refused)
        for other in (entry_of(self.history.entry(at)) for at in earlier):
            if isinstance(other, PaymentAsked) and other.contract == asked.contract and other.event.startswith(key):
                return other.case
        return ""

    async def _approve(self, asked: PaymentAsked) -> None:
        receipt, key = encode(await self._approver.approve(asked)), self._policy.log_key
        statement = Approving(log=key, case=asked.case, attempt=asked.attempt, step=asked.step, receipt=receipt)
        await self._testify(witnesses.hand_in_approval, statement)

    def _case(self, name: str) -> SeenCase:
        entries = {index: entry_of(self.history.entry(index)) for index in self._case_index.places[name]}
        start = next(iter(entries.values()))
        assert isinstance(start, CaseStarted)
        return SeenCase(start, entries)

    async def _testify(self, endpoint: Endpoint[bytes, Heard], statement: Testimony) -> None:
        await self._office.ask(endpoint, signed_testimony(statement, self._identity))

    # Retries

    def _is_due(self, task: str) -> bool:
        return self._pauses.get(task, (0, 0))[0] <= self._tools.clock.monotonic_ms()

    def _pause(self, task: str, longest_ms: int) -> None:
        """Delay a retry with exponential backoff and jitter, so that witnesses do not keep colliding."""
        pause_ms = min(longest_ms, 2 * self._pauses.get(task, (0, AGAIN_MS // 2))[1])
        drawn_ms = pause_ms * (128 + self._tools.client.proposer.draw(1)[0] // 2) // 256
        self._pauses[task] = (self._tools.clock.monotonic_ms() + drawn_ms, pause_ms)

    @contextlib.contextmanager
    def _trying(self, task: str, case: str = "") -> Iterator[None]:
        """Report an error and schedule a retry. The agent controls the input, so only a proven fork is fatal."""
        try:
            yield
        except _NotNow as reason:
            self._report(task, reason.deed)
            self._pause(task, reason.longest_ms)
        except StateConflict:
            self._pause(task, CONFLICT_AGAIN_MS_MAX)
        except Exception as error:
            self.history.require_no_fork()
            message = str(error) if isinstance(error, QuorateError) else f"{type(error).__name__}: {error}"
            self._report(task, Deed("warning", case, message))
            self._pause(task, COSTLY_AGAIN_MS_MAX if isinstance(error, JobError) else AGAIN_MS_MAX)
        else:
            self._pauses.pop(task, None)

    def _report(self, task: str, deed: Deed) -> None:
        if self._reported.get(task) != deed:
            self._reported[task] = deed
            text = "".join(character if character.isprintable() else "?" for character in deed.text[:500])
            self._tools.report(Deed(deed.kind, deed.case[:64], text))

    def _load_or_init(self, name: str, first: bytes) -> bytes:
        if (found := self._tools.folder.read(name)) is None:
            self._tools.folder.write({name: (found := first)})
        return found


class _Call(msgspec.Struct, frozen=True):
    """The saved state of an approval call. `head` is empty between tries. `job` is set once the vote has counted."""

    tries: int = 0
    head: bytes = b""
    job: str = ""


class Approver:
    """Calls `approve` on a cover from the witness's own account.

    The contract's head is saved before the call is sent. After a crash, the same head gives the same draft and client
    key, and hence the same job. The witness can therefore always find the receipt of a vote that it has cast.
    """

    def __init__(self, client: Client, store: Store) -> None:
        self._client, self._store = client, store

    def has_begun(self, asked: PaymentAsked) -> bool:
        """Return whether a call is in progress or has already counted."""
        return bool(self._call(asked).head)

    def has_counted(self, asked: PaymentAsked) -> bool:
        return bool(self._call(asked).job)

    async def approve(self, asked: PaymentAsked) -> Receipt:
        """Approve the payment and return the vote's receipt. A failed try raises its error, such as StateConflict. The
        next call of this method then retries with the newest head and a new client key."""
        call = self._call(asked)
        if not call.head:
            call = _Call(call.tries, encode(await self._client.contract(asked.contract)))
            await self._save(asked, call)
        if not call.job:
            job = await self._settled(asked, call)
            await self._save(asked, call := _Call(call.tries, call.head, job))
        return await self._client.receipt(call.job)

    async def _settled(self, asked: PaymentAsked, call: _Call) -> str:
        """Submit the call and return its job id. A try is abandoned only when its job can no longer take effect."""
        draft = Builder().call(decode(call.head, ContractHead), APPROVE, *payout_of(asked)).build()
        key, job = f"approve/{_name(asked)}/{file_name(call.head)[:16]}/{call.tries}", ""
        try:
            job = await self._client.submit(draft, key)
            outcome = (await self._client.wait(job, WAIT_S)).call()
            if outcome.status != "ok":
                raise JobFailed(
                    f"the cover rejected the approval with code {outcome.code}, so this witness has not approved the "
                    "payment",
                    field="approve",
                )
        except (WorldError, TooFast):
            if job and (view := await self._client.status(job)).settled and view.error:
                await self._save(asked, _Call(call.tries + 1))
            raise
        except QuorateError:
            await self._save(asked, _Call(call.tries + 1))
            raise
        return job

    def _call(self, asked: PaymentAsked) -> _Call:
        found = self._store.load(CALLS, _name(asked).encode())
        return msgspec.msgpack.decode(found, type=_Call) if found else _Call()

    async def _save(self, asked: PaymentAsked, call: _Call) -> None:
        await self._store.save([Row(CALLS, _name(asked).encode(), msgspec.msgpack.encode(call))])


def _name(asked: PaymentAsked) -> str:
    payout = payout_of(asked)
    return file_name(asked.contract.encode() + payout.event + payout.record)[:32]
