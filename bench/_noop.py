"""The job that does nothing. It uses only what the earlier release has too."""

from __future__ import annotations

import time
from collections.abc import Sequence

import quorate

ECHO = """(module (memory (export "memory") 1)
  (func (export "alloc") (param i32) (result i32) (i32.const 0))
  (func (export "run") (param i32 i32) (result i64)
    (i64.or (i64.shl (i64.extend_i32_u (local.get 0)) (i64.const 32)) (i64.extend_i32_u (local.get 1)))))"""
"""The no-op: gives back its input."""
INPUT_BYTES = 8


def drained_s(client: quorate.Quorate, drafts: Sequence[quorate.Draft]) -> float:
    """Seconds from the submission of the first job until all are settled. A job that is not completed ends the
    benchmark."""
    began = time.perf_counter()
    views = client.wait_all(client.submit_many(drafts))
    took_s = time.perf_counter() - began
    failed = [view for view in views if view.state != "completed"]
    if failed:
        raise SystemExit(f"{len(failed)} of {len(views)} jobs ended otherwise: {failed[0].state}: {failed[0].detail}")
    return took_s
