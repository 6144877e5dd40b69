"""Proof `trust`: one provider runs the job and signs its result. Nobody checks it."""

from __future__ import annotations

from quorate.model.verdict import Verdict
from quorate.verify.method import Method


class Trust(Method):
    summary = "one signed result: nobody checks it"

    @property
    def rule(self) -> str:
        return "trust: 1 signed claim"

    def trusted(self, verdict: Verdict) -> str:
        return "Proof trust: one provider says that the result is right, and nobody checked it."


METHOD = Trust
