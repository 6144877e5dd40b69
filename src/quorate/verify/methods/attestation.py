"""Proof `attestation`: one provider runs the job in an enclave, which signs evidence for the provider's claim.

The job's privacy tier verifies that evidence, so this method needs a tier with an enclave.
"""

from __future__ import annotations

from quorate.verify.method import Method


class Attested(Method):
    summary = "the evidence of one enclave vouches for the result; SIMULATED without a launch measurement"
    needs_enclave = True

    def unfit_for_contracts(self) -> str:
        """Return why contract calls cannot be verified by an enclave's attestation."""
        return "calls are public, and run in no enclave"


METHOD = Attested
