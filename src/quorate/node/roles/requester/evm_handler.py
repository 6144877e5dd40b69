"""Collects signatures for an EVM contract from each *signer* of the ledger: its sequencer, or its validators."""

from __future__ import annotations

import asyncio
from dataclasses import dataclass, field
from functools import partial

from quorate import errors
from quorate.jobs.requester.state import JobState
from quorate.ledger.evm import Unsigned, unfit_for_evm
from quorate.messaging.envelopes import Message
from quorate.model.contracts.evm import (
    EVM_RESULT_BYTES_MAX,
    AskEvmSignature,
    EvmExhibit,
    EvmReceipt,
    EvmSignature,
    EvmSignatureGiven,
)
from quorate.model.runs.output import Output
from quorate.model.runs.trap import RunStatus
from quorate.model.serialization.codec import decode
from quorate.model.units import DIGEST_BYTES, Digest, JobId, NodeId
from quorate.model.validators import ValidatorSet
from quorate.node.loop.loop_turn import Turn
from quorate.node.loop.timers import wait_for_event
from quorate.node.node import Node
from quorate.receipt.evm import build_evm_receipt, evm_digest, is_signed_by_validator

ROUNDS, ROUND_S = 10, 1.0
_REFUSALS: dict[str, tuple[type[errors.QuorateError], str, str]] = {
    Unsigned.PRIVATE: (
        errors.InvalidField,
        "the job is private, but everything on a blockchain is public",
        "run the job with --public",
    ),
    Unsigned.ARRAY: (
        errors.InvalidField,
        "the job is an array, so it has no single output",
        "run one element as a job",
    ),
    Unsigned.CALL: (
        errors.InvalidField,
        "the job calls a contract, so its output depends on the contract's state",
        "use a plain job",
    ),
    Unsigned.FORGOTTEN: (
        errors.ResultGone,
        "the ledger no longer has this job; it keeps a job for 24 hours after settlement",
        "run the job again",
    ),
    Unsigned.OPEN: (
        errors.NotFinished,
        "the job is not settled yet",
        "try again when quorate status shows that it is settled",
    ),
    Unsigned.FAILED: (errors.NeverSettled, "the job failed, or ended without a result", "see quorate status"),
    Unsigned.REFUTED: (
        errors.AlreadyRefuted,
        "a jury has refuted the job's result",
        "get the refutation for your contract with --evm --refuted",
    ),
    Unsigned.OTHER_BYTES: (
        errors.BadCommitment,
        "the result that the ledger paid for differs from the one stored at the node",
        "run the job again",
    ),
    Unsigned.NOT_REFUTED: (errors.InvalidField, "no jury has refuted this job in the last day", "see quorate dispute"),
}


@dataclass
class _Gathering:
    """Each signer's latest signature or refusal. A signature needs over 2/3 of the voting power, a refusal over 1/3."""

    ask: AskEvmSignature
    answers: dict[NodeId, EvmSignatureGiven] = field(default_factory=dict)
    all_agree: asyncio.Event = field(default_factory=asyncio.Event)

    def alike(self, given: EvmSignatureGiven) -> list[NodeId]:
        same = given.refusal, given.statement
        return sorted(key for key, other in self.answers.items() if (other.refusal, other.statement) == same)

    def signed(self, signers: ValidatorSet) -> EvmSignatureGiven | None:
        signed = (given for given in self.answers.values() if not given.refusal)
        return next((given for given in signed if signers.carried_by(self.alike(given))), None)

    def refusal(self, signers: ValidatorSet) -> str:
        refused = (given for given in self.answers.values() if given.refusal)
        return next((given.refusal for given in refused if signers.vouched_by(self.alike(given))), "")


class EvmHandler:
    """Builds EVM receipts and refutations. Both raise the signers' refusal, or NoNetwork if too few respond."""

    def __init__(self, node: Node) -> None:
        self._node = node
        self._open: dict[bytes, _Gathering] = {}
        node.read(EvmSignatureGiven, self._on_signature)

    async def receipt(self, state: JobState) -> EvmReceipt:
        result = await self._node.ports.blobs.get(_paid_result(state))
        if result is None:
            raise errors.ResultGone("this node has deleted the job's result", field="job", fix="run the job again")
        if len(result) > EVM_RESULT_BYTES_MAX:
            limit, fix = (
                f"{EVM_RESULT_BYTES_MAX:,} bytes with its files, for an EVM",
                "make the program write less output",
            )
            raise errors.TooLarge(
                f"the result is too large for an EVM receipt ({len(result):,} bytes)",
                field="result",
                limit=limit,
                fix=fix,
            )
        return await self._gather_receipt(state.job_id, EvmExhibit(state.job.body, result))

    async def refutation(self, job: JobId) -> EvmReceipt:
        return await self._gather_receipt(job, None)

    async def _gather_receipt(self, job: JobId, exhibit: EvmExhibit | None) -> EvmReceipt:
        request = AskEvmSignature(self._node.ports.entropy.draw(DIGEST_BYTES), job, exhibit)
        gathering = self._open[request.nonce] = _Gathering(request)
        try:
            given = await self._await_agreement(gathering)
        finally:
            del self._open[request.nonce]
        signatures = [EvmSignature(key, gathering.answers[key].signature) for key in gathering.alike(given)]
        stdout = decode(exhibit.result, Output).stdout if exhibit else b""
        return build_evm_receipt(self._node.validator_history, job, given.statement, stdout, signatures)

    async def _await_agreement(self, gathering: _Gathering) -> EvmSignatureGiven:
        """Return a response that enough signers agree on. Wait a round for all, because an older contract may know only
        some of them. Retry a refusal that is not unanimous, because those signers may be a block behind."""
        for number in range(ROUNDS):
            self._node.put(partial(self._send_requests, gathering))
            await wait_for_event(gathering.all_agree, 1000 * ROUND_S)
            is_final = gathering.all_agree.is_set() or number > 0
            gathering.all_agree.clear()
            signers = self._node.validator_history.newest
            if given := gathering.signed(signers):
                return given
            if is_final and (word := gathering.refusal(signers)):
                raise _refusal(word)
        limit = "more than two thirds of their voting power"
        raise errors.NoNetwork(
            "too few of the ledger's signers responded", field="ledger", limit=limit, fix="check quorate node status"
        )

    def _send_requests(self, gathering: _Gathering, turn: Turn) -> None:
        for signer in self._node.validator_history.newest.accounts:
            if signer not in gathering.answers or gathering.answers[signer].refusal:
                turn.send(signer, gathering.ask, after_save=False)

    def _on_signature(self, message: Message, turn: Turn) -> None:
        given, signers = decode(message.body, EvmSignatureGiven), self._node.validator_history.newest
        gathering = self._open.get(given.nonce)
        if gathering is None or message.sender not in signers.accounts:
            return
        digest = evm_digest(self._node.network, gathering.ask.job, given.statement)
        fits = not given.refusal and (given.statement is None) == (gathering.ask.exhibit is None)
        signed = EvmSignature(message.sender, given.signature)
        if given.refusal not in _REFUSALS and not (fits and is_signed_by_validator(signers, digest, signed)):
            raise errors.BadSignature("a ledger signer sent an invalid EVM signature", field="evm signature")
        gathering.answers[message.sender] = given
        if set(gathering.alike(given)) >= set(signers.accounts):
            gathering.all_agree.set()


def _paid_result(state: JobState) -> Digest:
    """Return the digest of the result. Raise if the job cannot have a receipt, so that a private job is never sent."""
    if unfit := unfit_for_evm(state.value.core):
        raise _refusal(unfit)
    if not state.ended_ms:
        raise _refusal(Unsigned.OPEN)
    if state.accepted is None or state.accepted.status != RunStatus.SUCCESS:
        raise _refusal(Unsigned.FAILED)
    if state.agreement is None or state.terms.channel:
        why = "the job was paid through a channel" if state.agreement else "the job ran on its own node"
        raise errors.NeverSettled(
            f"{why}, so the ledger never saw its result",
            field="job",
            fix="run the job again, paid through an escrow on the ledger",
        )
    if state.settled is None:
        raise _refusal(Unsigned.OPEN)
    return Digest(state.accepted.tag)


def _refusal(word: str) -> errors.QuorateError:
    kind, why, fix = _REFUSALS[word]
    return kind(why, field="job", fix=fix)
