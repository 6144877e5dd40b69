"""How a network goes on to a newer protocol (docs/adr/networks.md).

    AskRelease ──▶ ReleaseReport, of every member ──▶ Upgrade, by the governors ──▶ Upgraded, to every member

None of these values ever gets a later field, because a node that is too old must still read them. The two messages are
signed: release 0.2.0 passes over a signed message that it does not know, but drops the envelope of an unsigned one.
"""

from __future__ import annotations

from typing import Annotated

import msgspec

from quorate.model.serialization.codec import Value
from quorate.model.signing.signed_statements import Signed
from quorate.model.units import HOUR_MS, LEDGER_KEYS_MAX, Count, Hash, Ms, Node, Small, Word

REPORT_AGE_MS_MAX = HOUR_MS
"""An older report does not count, because its member may have gone back to an earlier release."""


class AskRelease(Value, frozen=True, tag="ask_release"):
    """Asks a member which release it runs."""

    network: Hash


class ReleaseReport(Value, frozen=True, tag="release_report"):
    """At `time_ms`, its signer runs `release`, which speaks every protocol up to `protocol`."""

    network: Hash
    release: Word
    protocol: Small
    time_ms: Ms


class Upgrade(Value, frozen=True, tag="upgrade"):
    """Transaction: the governors put `protocol` in force. `reports` are those of validators with more than two thirds
    of the power; a sequencer needs none. The offers of the `absent` are withdrawn, because they may come back with a
    release that cannot keep them."""

    network: Hash
    protocol: Small
    reports: Annotated[tuple[Signed, ...], msgspec.Meta(max_length=LEDGER_KEYS_MAX)]
    absent: Annotated[tuple[Node, ...], msgspec.Meta(max_length=4096)]


class Upgraded(Value, frozen=True, tag="upgraded"):
    """Ledger event: `protocol` is in force, from this event of block `height` on. `number` counts it among the changes
    of members, so that every node hears of it."""

    first_protocol = 10

    network: Hash
    number: Count
    protocol: Small
    height: Count
    time_ms: Ms
