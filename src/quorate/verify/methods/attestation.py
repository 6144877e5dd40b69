"""Proof `attestation`: one provider runs the job in an enclave, whose final evidence vouches for the claim.

The tier verifies that evidence, so this method needs a tier with an enclave.
"""

from __future__ import annotations

from quorate.model.verdict import Verdict
from quorate.verify.method import Method


class Attested(Method):
    summary = "the evidence of one enclave vouches for the result; here it is SIMULATED"
    needs_enclave = True

    def unfit_for_contracts(self) -> str:
        return "calls are public, and run in no enclave"

    @property
    def rule(self) -> str:
        return "attestation: 1 claim with the evidence of its enclave"

    def trusted(self, verdict: Verdict) -> str:
        return (
            "Proof attestation: one enclave vouches for the result. Whoever holds the key of its root can vouch for "
            "any result."
        )


METHOD = Attested
