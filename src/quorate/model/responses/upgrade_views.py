"""JSON views of releases and upgrades."""

import msgspec

from quorate.model.units import Small


class MemberRelease(msgspec.Struct, frozen=True):
    """A member's own word: its `release`, and the newest `protocol` that it speaks. Both are null if it has not
    answered. Release 0.2.0 never answers. `problems` has the codes of the problems that it reports. They are not
    signed, and releases before 0.4.0 report none."""

    id: str
    name: str
    reachable: bool
    release: str | None
    protocol: Small | None
    problems: tuple[str, ...] = ()


class ReleasesView(msgspec.Struct, frozen=True):
    """`protocol` is in force, from block `height` on."""

    protocol: Small
    height: int
    members: tuple[MemberRelease, ...]


class UpgradeOrder(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """`protocol` 0 means the newest one of the asked node. With `skip_absent`, the upgrade does not wait for
    members that cannot be reached, unless they order the ledger."""

    protocol: Small = 0
    skip_absent: bool = False


class UpgradeView(msgspec.Struct, frozen=True):
    """`protocol` is in force, from block `height` on. `before` is the same number if nothing had to be done. `skipped`
    has the names of the members that could not be reached."""

    protocol: Small
    height: int
    before: Small
    skipped: tuple[str, ...]
