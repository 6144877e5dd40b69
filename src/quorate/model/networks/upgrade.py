"""The messages that upgrade a network to a newer protocol (docs/adr/networks.md).

    AskRelease ──▶ ReleaseReport, from every member ──▶ Upgrade, by the governors ──▶ Upgraded, to every member

No field may ever be added to these values, because outdated nodes must still read them. The first two are signed,
because release 0.2.0 skips an unknown signed message, but drops the whole envelope of an unknown unsigned one.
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
    """A member's report that at `time_ms` it runs `release`, which supports every protocol up to `protocol`."""

    network: Hash
    release: Word
    protocol: Small
    time_ms: Ms


class Upgrade(Value, frozen=True, tag="upgrade"):
    """Transaction: the governors put `protocol` in force. `reports` must come from validators with more than two thirds
    of the voting power; a sequencer needs none. The offers of the `absent` members are withdrawn, because those members
    may return with a release that cannot honour them."""

    network: Hash
    protocol: Small
    reports: Annotated[tuple[Signed, ...], msgspec.Meta(max_length=LEDGER_KEYS_MAX)]
    absent: Annotated[tuple[Node, ...], msgspec.Meta(max_length=4096)]


class Upgraded(Value, frozen=True, tag="upgraded"):
    """Ledger event: `protocol` is in force from this event of block `height` on. It has a `number` among the membership
    changes, so that every node receives it."""

    first_protocol = 10

    network: Hash
    number: Count
    protocol: Small
    height: Count
    time_ms: Ms
