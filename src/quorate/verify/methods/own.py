"""Proof `own`: the requester's own node runs the job. No provider is hired, and nothing is proved to others."""

from __future__ import annotations

from quorate.verify.method import Method


class Own(Method):
    summary = "your own node runs it, as with --here"
    is_compared = False
    is_bought = False

    def unfit_for_contracts(self) -> str:
        """Return why contract calls cannot run on the caller's own node alone."""
        return "it proves nothing to others"


METHOD = Own
