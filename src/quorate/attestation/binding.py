"""Packs a nonce, a key and a program into the 64 bytes that an enclave can put into its attestation report.

- 32 bytes: the nonce
- 4 bytes of a digest of the key, which only serve to distinguish a wrong key from a wrong program
- 28 bytes of a digest of the key and the program, which bind both
"""

from __future__ import annotations

import hmac
from typing import NamedTuple

from quorate.crypto.digests import digest
from quorate.errors import InvalidField, OtherKey, OtherNonce, OtherProgram

NONCE_BYTES = 32
_HINT_END = 36  # the end of the key's 4 bytes


class ReportBinding(NamedTuple):
    """The values that a report must cover: a nonce, the enclave's public key, and the digest of the program to run."""

    nonce: bytes
    key: bytes
    program: bytes

    def report_data(self) -> bytes:
        if len(self.nonce) != NONCE_BYTES:
            raise InvalidField(
                f"the nonce has {len(self.nonce)} bytes, which is the wrong size",
                field="nonce",
                limit=f"{NONCE_BYTES} bytes",
            )
        return self.nonce + digest("enclave key", self.key)[:4] + digest("enclave binding", self.key, self.program)[:28]

    def check(self, report_data: bytes) -> None:
        expected = self.report_data()
        check_nonce(self.nonce, report_data[:NONCE_BYTES])
        if not hmac.compare_digest(report_data[:_HINT_END], expected[:_HINT_END]):
            raise OtherKey(
                "the enclave's attestation evidence vouches for another key than the one that it presented",
                fix="do not encrypt anything for this key",
            )
        if not hmac.compare_digest(report_data, expected):
            raise OtherProgram(
                "the enclave's attestation evidence vouches for another program than the expected one",
                fix="request evidence for this program",
            )


def check_nonce(nonce: bytes, report_data: bytes) -> None:
    """Raise OtherNonce unless `report_data` is `nonce`, padded with zeros as the vendors' tools pad it."""
    if not hmac.compare_digest(nonce.ljust(len(report_data), b"\0"), report_data):
        raise OtherNonce("the evidence contains another nonce, so it may be a replay", fix="request new evidence")
