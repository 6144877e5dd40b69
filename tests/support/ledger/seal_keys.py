"""A seal key for offers in tests that seal nothing: the ledger takes only offers to whose key something can be
sealed."""

from __future__ import annotations

from quorate.crypto.wrapping import SealKey

SOME_SEAL_KEY = SealKey(bytes(32)).public
