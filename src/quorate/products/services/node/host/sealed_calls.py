"""Handles the encrypted calls that a member receives from the service's owner and from other members."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from functools import partial
from itertools import islice
from typing import Any, TypeVar

from quorate.errors import NotAllowed, NotServing, QuorateError
from quorate.execute.limits.allowance import charged, turn_of
from quorate.hosting.head_chain import message_id
from quorate.hosting.merkle_dag import RELEASE, RELEASE_BRANCHES_MAX, Branch, find_missing_chunks, read_release
from quorate.model.serialization.codec import Value, decode, type_tag, type_tag_in
from quorate.model.services.service_admin_calls import (
    CALL_BYTES_MAX,
    CALL_PIECES_MAX,
    AskHead,
    AskHistory,
    AskOrdered,
    AskPieces,
    AskPrepared,
    AskTrial,
    CallDeclined,
    HeadShown,
    MessageDone,
    PiecesGiven,
    PiecesLacking,
    SealedCall,
    TrialShown,
)
from quorate.model.services.service_receipt import AnswerAttested, AskAttested, MemberWord
from quorate.model.services.web import LINE_CHARACTERS_MAX, WebReply, sentence
from quorate.model.units import NodeId
from quorate.node.loop.loop_turn import in_turn
from quorate.node.node import Node
from quorate.node.organisation_caps import COMPILING, OrganisationCaps
from quorate.products.services.node.host.hosted_service import HostedService
from quorate.products.services.node.host.replica import RunningTrial
from quorate.products.services.node.host.state_transfer import save_rows
from quorate.products.services.rules.owner_signatures import is_owners_permit
from quorate.products.services.rules.sealed_calls import question_in, sealed_reply
from quorate.products.services.rules.slot_execution import NO_START
from quorate.products.services.rules.trial import Trial

Q = TypeVar("Q", bound=Value)
CALLS_MAX = 16
"""The most calls from one node that are handled concurrently."""
ORDER_S = 120  # how long a call waits for its message to be agreed
TRIAL_POLL_S = 5


class SealedCallHandler:
    """Dispatches calls to the handlers registered with `add`. If one raises QuorateError, the caller gets its text."""

    def __init__(self, node: Node) -> None:
        self._node = node
        self._answers: dict[str, tuple[type[Value], Callable[[HostedService, Any], Awaitable[Value]], bool]] = {}
        self._under_way: set[tuple[NodeId, bytes]] = set()
        self.add(AskHead, _head, for_members=True)
        self.add(AskHistory, _history, for_members=True)
        self.add(AskPieces, _pieces, for_members=True)
        self.add(PiecesGiven, self._upload)
        self.add(AskPrepared, self._prepare)
        self.add(AskTrial, self._trial)
        self.add(AskOrdered, self._order)
        self.add(AskAttested, partial(attested, node))

    def add(
        self, kind: type[Q], answer: Callable[[HostedService, Q], Awaitable[Value]], *, for_members: bool = False
    ) -> None:
        self._answers[type_tag(kind)] = kind, answer, for_members

    def called(self, hosted: HostedService, sender: NodeId, call: SealedCall) -> None:
        """Start handling a call, unless it is already in progress or the sender has too many calls in progress."""
        under_way = self._under_way
        if (sender, call.nonce) not in under_way and sum(caller == sender for caller, _ in under_way) < CALLS_MAX:
            body = question_in(hosted.key, call)
            under_way.add((sender, call.nonce))
            self._node.spawn_contained(sender, self._reply(hosted, sender, call, body))

    async def _reply(self, hosted: HostedService, sender: NodeId, call: SealedCall, body: bytes) -> None:
        try:
            kind, answer, for_members = self._answers.get(type_tag_in(body)) or _reject_unknown()
            if not (for_members and sender in hosted.record.members):
                self._require_permit(hosted, sender, call)
            response = await answer(hosted, decode(body, kind))
        except QuorateError as error:
            response = CallDeclined(error.message[:LINE_CHARACTERS_MAX])
        finally:
            self._under_way.discard((sender, call.nonce))
        self._node.put(lambda turn: turn.send(sender, sealed_reply(hosted.key, call, response), after_save=False))

    def _require_permit(self, hosted: HostedService, sender: NodeId, call: SealedCall) -> None:
        """Require the owner's permit. The key is not enough: former members and stolen devices have it too."""
        node, permit = self._node, call.permit
        is_valid = permit is not None and permit.node == sender and permit.expires_ms > node.ports.clock.now_ms()
        if permit is None or not is_valid or not is_owners_permit(hosted.record, node.network, permit):
            raise NotAllowed("the calling node has no valid permit from the service's owner", field="permit")

    async def _upload(self, hosted: HostedService, given: PiecesGiven) -> PiecesLacking:
        _require_running(hosted)
        hosted.replica.uploads.store(given.pieces)
        await in_turn(self._node.put, save_rows)
        return PiecesLacking(())

    async def _prepare(self, hosted: HostedService, req: AskPrepared) -> PiecesLacking | WebReply:
        _require_running(hosted)
        chunks, runner = hosted.replica.chunks, hosted.program.runner
        wanted = find_missing_chunks(chunks, [Branch(req.release, RELEASE)], RELEASE_BRANCHES_MAX)
        if missing := tuple(islice(wanted, CALL_PIECES_MAX)):
            return PiecesLacking(missing)
        release, hosted.used_ms = read_release(chunks, req.release), self._node.now()
        if release.kind == "site":
            return PiecesLacking(())
        allowance = self._node.part(OrganisationCaps).allowance(COMPILING, hosted.record.owner)
        async with turn_of(allowance):  # a retry waits for the same compilation, which must be charged once
            with charged(allowance):
                reason = runner.lacks(release) or await runner.trial(release, chunks)
        return sentence(422, NO_START + reason) if reason else PiecesLacking(())

    async def _trial(self, hosted: HostedService, req: AskTrial) -> TrialShown | CallDeclined:
        """Start or poll a trial run. A service has one at a time, and a new one cancels the previous one."""
        _require_running(hosted)
        replica, hosted.used_ms = hosted.replica, self._node.now()
        if replica.trial is None or replica.trial.ask != req:
            if replica.trial is not None:
                replica.trial.task.cancel()
            trial = Trial(hosted.program, hosted.record.name, hosted.head, req.release, self._node.ports.clock.now_ms())
            replica.trial = RunningTrial(req, hosted.head, asyncio.create_task(self._run_trial(hosted, trial)))
        await asyncio.wait([task := replica.trial.task], timeout=TRIAL_POLL_S)
        if task.cancelled():
            raise NotServing(
                "another version is being tested for this service, and only one trial can run at a time",
                field="service",
            )
        return task.result() if task.done() else TrialShown("running", ())

    async def _run_trial(self, hosted: HostedService, trial: Trial) -> TrialShown | CallDeclined:
        allowance = self._node.part(OrganisationCaps).allowance(COMPILING, hosted.record.owner)
        pieces, releases = hosted.program.pieces, {hosted.head.release, hosted.head.former, *hosted.history.releases}
        try:
            migrations = {read_release(pieces, one).migrate for one in releases if one and pieces.has(one)}
            async with turn_of(allowance):
                with charged(allowance):
                    return await trial.run(migrations)
        except QuorateError as error:
            return CallDeclined(error.message[:LINE_CHARACTERS_MAX])

    async def _order(self, hosted: HostedService, req: AskOrdered) -> MessageDone:
        node, key = self._node, message_id(req.message)
        for _ in range(ORDER_S):
            if not hosted.history.has_message(key) and (refusal := hosted.intake.take(node.node_id, key, req.message)):
                raise NotServing(refusal.body.decode().strip(), field="service")
            outcome = hosted.intake.outcome(key)
            node.put(hosted.make_progress)
            await asyncio.wait([outcome], timeout=1)
            if outcome.done() and not outcome.cancelled():
                return MessageDone(outcome.result().answered, outcome.result().reply)
        raise NotServing(
            "too few members agree at the moment on the service's response; the message may still take effect",
            field="service",
        )


def _reject_unknown() -> Any:
    raise NotServing("this member of the service does not support the request", field="question")


def _require_running(hosted: HostedService) -> None:
    if reason := hosted.why_halted():
        raise NotServing(reason, field="service")


async def _head(hosted: HostedService, req: AskHead) -> HeadShown:
    return HeadShown(hosted.head)


async def _history(hosted: HostedService, req: AskHistory) -> Value:
    return hosted.history.part(req)


async def _pieces(hosted: HostedService, req: AskPieces) -> PiecesGiven:
    found, size_bytes = list[bytes](), 0
    for piece in filter(None, map(hosted.replica.chunks.get, req.digests)):
        if (size_bytes := size_bytes + len(piece)) > CALL_BYTES_MAX:
            break
        found.append(piece)
    return PiecesGiven(tuple(found))


async def attested(node: Node, hosted: HostedService, req: AskAttested) -> AnswerAttested:
    """Sign an agreed outcome for a receipt. This uses the identity key, as the voting key is not post-quantum."""
    if (entry := hosted.history.entry_of(req.number)) is None:
        raise NotServing(f"this member of the service does not have message {req.number} yet", field="number")
    answered, head = node.envelope_codec.sign([entry.outcomes[req.number - entry.slot.number].answered, entry.head])
    return AnswerAttested(MemberWord(answered, node.stamps.get(answered.stamp), node.identity.bundle), head)
