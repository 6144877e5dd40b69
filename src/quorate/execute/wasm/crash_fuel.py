"""Finds the fuel that a crashed run is billed for (docs/adr/jobs.md).

wasmtime counts fuel in a register. It stores the count at calls, returns and `unreachable`, and compares it with the
budget at each function entry, loop iteration and large copy. So after any other trap, the stored count omits all loops
since the last call or return. A rerun with a smaller budget shows whether they fit into that budget. Stores and
comparisons depend only on the module, so every machine finds the same bill.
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
