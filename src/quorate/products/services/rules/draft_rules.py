"""The rules by which the members of a native service decide a block before it is proposed (docs/adr/services.md).

Two runs of a native call may differ. So the leader first sends a draft, and each member runs it and signs the digest of
each message's result (its *end*). The block is a prefix of the draft. It lists the ends that a quorum agrees on, and
its last message may be *undone* (rolled back). The functions here check no signatures and read no clock.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Sequence
from typing import Literal, NamedTuple, TypeAlias

from msgspec.structs import replace

from quorate.crypto.digests import value_digest
from quorate.model.services.service import ServiceRecord
from quorate.model.services.service_slot import (
    SLOT_BYTES_MAX,
    SLOT_MESSAGES_MAX,
    DraftResult,
    MessageSlot,
    SignedDraftResult,
    SlotDecision,
)
from quorate.model.units import DIGEST_BYTES, MIB, Digest
from quorate.products.services.rules.admission import MESSAGE_OVERHEAD_BYTES, message_bytes

IMPORT_WAIT_MS = 60_000
"""Members and gateways allow this time for an import of the app before a call."""
CLOCK_TIMES_RUN_MS = 3
"""The wall-clock time of a call may be this multiple of its `run_ms`."""
GRACE_MS = 2_000
"""How long a leader waits for the last member's result, if that could still complete a quorum."""
OBJECTION_MS = GRACE_MS // 2
"""How long a member waits for that result before it accepts an undo. It is shorter than the leader's wait, so a result
that arrives just too late for an honest leader does not count against it."""
DRAFT_BYTES = 64 * MIB
"""A member holds the new chunks of a draft in memory. Once they exceed this size, it runs no further message."""
NOT_RUN = Digest(bytes(DIGEST_BYTES))
"""The placeholder result for a message that was skipped because of `DRAFT_BYTES`. That message stays queued."""

Judgement: TypeAlias = Literal["proven", "unproven", "false"]


class Agreement(NamedTuple):
    """The results on which a quorum agrees, for a prefix of the draft. If `is_final`, no late vote can extend it."""

    ends: tuple[Digest, ...]
    is_final: bool


def describe_draft(term: int, slot: MessageSlot) -> DraftResult:
    """Return the statement about the messages of `slot` that members sign, still without any ends."""
    return DraftResult(slot.service, term, slot.before, slot.time_ms, tuple(map(value_digest, slot.messages)), ())


def covers(result: DraftResult, draft: DraftResult) -> bool:
    """Return whether `result` comes from a run that began with the messages of `draft`, at its position and time."""
    return len(result.ends) == len(result.messages) and draft == replace(
        result, messages=result.messages[: len(draft.messages)], ends=()
    )


def find_agreement(record: ServiceRecord, results: Sequence[DraftResult], count: int) -> Agreement | None:
    """Return how far a quorum agrees on the first `count` messages, or None if too few members have a result.

    `results` has at most one result of each member."""
    if len(results) < max(1, record.needed):
        return None
    missing = len(record.seats) - len(results)
    agreed: tuple[Digest, ...] = ()
    for index in range(count):
        end, votes = Counter(result.ends[index] for result in results).most_common(1)[0]
        if votes < record.needed or end == NOT_RUN:
            return Agreement(agreed, is_final=votes + missing < record.needed)
        agreed += (end,)
        # A member that has differed once may have run the later messages on another state.
        results = [result for result in results if result.ends[index] == end]
    return Agreement(agreed, is_final=True)


def count_decided(
    draft: MessageSlot, results: Sequence[DraftResult], agreement: Agreement, waited_ms: int
) -> int | None:
    """Return how many messages of the draft go into the block, or None if the leader must wait for another result.
    Any message beyond `agreement.ends` is undone. `waited_ms` is the time since a quorum of results arrived.
    """
    kept = len(agreement.ends)
    if kept == len(draft.messages):
        return kept
    # If a member diverged at an earlier message, rerun this one instead of undoing it. A timer message alone does not
    # count as progress, because the next draft may begin with one again.
    has_progress = any(message.origin != "timer" for message in draft.messages[:kept])
    if has_progress and any(result.ends[:kept] != agreement.ends or result.ends[kept] == NOT_RUN for result in results):
        return kept
    return kept + 1 if agreement.is_final or waited_ms >= GRACE_MS else None


def build_block(draft: MessageSlot, ends: tuple[Digest, ...], logs: Sequence[bytes]) -> MessageSlot:
    """Return the block with one message of the draft for each of the `logs`, which are truncated to fit."""
    messages = draft.messages[: len(logs)]
    room = max(0, SLOT_BYTES_MAX - 4 * MESSAGE_OVERHEAD_BYTES - sum(map(message_bytes, messages)))
    if sum(map(len, logs)) > room:
        logs = [log[: room // len(logs)] for log in logs]
    return replace(draft, messages=messages, decision=SlotDecision(ends, tuple(logs)))


def count_undone(slot: MessageSlot) -> int:
    """Return how many messages of a block are undone, which is at most one."""
    return len(slot.messages) - len(slot.decision.ends) if slot.decision else 0


def judge_block(
    record: ServiceRecord, slot: MessageSlot, draft: DraftResult, signed: Iterable[SignedDraftResult]
) -> Judgement:
    """Return whether the leader's signed results support the decision in `slot`, which `draft` describes.
    An undo is `unproven` if the member whose result is missing could complete a quorum.
    """
    decision, count = slot.decision, len(slot.messages)
    if decision is None or len(decision.logs) != count or count_undone(slot) not in (0, 1):
        return "false"
    results = {one.by.member: one.result for one in signed if record.seat_of(one.by.member)}
    covering = [one for one in results.values() if covers(one, draft)]
    agreement = find_agreement(record, covering, count)
    if agreement is None or agreement.ends != decision.ends:
        return "false"
    if count_undone(slot) and sum(one.ends[count - 1] == NOT_RUN for one in covering) > record.liars_max:
        return "false"
    return "proven" if agreement.is_final else "unproven"


def choose_draft_size(size: int, block: MessageSlot) -> int:
    """Return the size limit of the next draft. It drops to 1 after an undo, which wastes all later messages' runs."""
    return 1 if count_undone(block) else min(SLOT_MESSAGES_MAX, 2 * size)


def compute_call_wait_ms(run_ms: int) -> int:
    """Return how long others wait for a member that imports the app, and then runs one call to its limit."""
    return IMPORT_WAIT_MS + CLOCK_TIMES_RUN_MS * run_ms
