"""What a job notes when its provider stops it. A stop with a save is an ordinary result, of status `stopped`."""

from __future__ import annotations

from quorate.jobs.requester.state import JobState, note, slot_of
from quorate.model.preemption import CAUSES, STOPPED_UNSAVED, Stopping
from quorate.model.units import Millis, NodeId


def may_be_stopped(state: JobState) -> bool:
    buy = state.value.core.buy
    return buy is not None and buy.hold.kind != "firm"


def noticed(state: JobState, sender: NodeId, notice: Stopping, now: Millis) -> JobState:
    if state.stage != "round" or not may_be_stopped(state) or slot_of(state.current, sender) is None:
        return state
    return note(state, now, f"{sender.hex()[:8]} gave {notice.notice_ms // 1000} s of notice: {CAUSES[notice.cause]}")


def unsaved_stop(state: JobState) -> str:
    """The reason of a job that was stopped with nothing to show. Empty for any other job."""
    gone = (slot.gone for past in state.rounds for slot in past.slots)
    is_stopped = may_be_stopped(state) and any(why.endswith(STOPPED_UNSAVED) for why in gone)
    return f"the job was {STOPPED_UNSAVED}; nothing was paid" if is_stopped else ""
