"""Finds the fuel that a crashed run is billed for (docs/adr/jobs.md).

wasmtime keeps fuel in a register. It stores the figure at calls, returns and `unreachable`, and compares it with the
budget at the start of each function, in each turn of a loop and at large copies. So after any other trap the stored
figure lacks all loops since the last call or return. A repeat with a smaller budget shows whether they fit into that
budget. The places of stores and comparisons follow from the module alone, so every machine finds the same bill.
"""

from __future__ import annotations

from collections.abc import Callable

BILL_MIN = 1024


def find_crash_bill(known: int, unseen: int, limit: int, runs_out: Callable[[int], bool]) -> int:
    """Return the smallest power of two that covers a crashed run, or `limit` if that is less.

    The run has used at least `known`. At most `unseen` more came after the engine's last store or comparison.
    `runs_out` repeats the run with a budget, and returns whether that was too small.
    """
    bill = max(BILL_MIN, 1 << (known + unseen).bit_length())
    while bill < limit and runs_out(bill - unseen):
        bill *= 2
    return min(bill, limit)
