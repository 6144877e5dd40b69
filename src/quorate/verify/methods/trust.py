"""Proof `trust`: one provider runs the job and signs its result. Nobody checks it."""

from __future__ import annotations

from quorate.verify.method import Method


class Trust(Method):
    summary = "one signed result: nobody checks it"
    is_compared = False


METHOD = Trust
