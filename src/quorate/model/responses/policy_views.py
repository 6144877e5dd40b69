"""Views of the policies of a node or an agent."""

from typing import Annotated, Literal

import msgspec

from quorate.model.units import ROSTER_MAX, Small

_Id = Annotated[str, msgspec.Meta(pattern="^[0-9a-f]{64}$")]
_Text = Annotated[str, msgspec.Meta(max_length=65_536)]


class PolicyView(msgspec.Struct, frozen=True):
    """A policy, or an emergency order, which raises a policy's quotas until `until_ms`. Of the keys that may sign it
    (`authorities`), `signers` have done so. A policy without authorities is the operator's own."""

    kind: Literal["policy", "order"]
    name: str
    version: int
    digest: str
    shadow: bool  # a trial policy, whose decisions are only logged
    until_ms: int
    signers: tuple[str, ...]
    authorities: tuple[str, ...]
    needed: Small  # how many of the authorities must sign
    text: str
    warnings: tuple[str, ...] = ()


class PolicyList(msgspec.Struct, frozen=True):
    texts: tuple[PolicyView, ...]


class FactsWanted(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """A request for the facts that policies use. `region` is a job's label. `providers` defaults to all reachable."""

    region: Annotated[str, msgspec.Meta(max_length=128)] = ""
    providers: Annotated[tuple[_Id, ...], msgspec.Meta(max_length=ROSTER_MAX)] = ()


class ShownOffer(msgspec.Struct, frozen=True):
    """An offer in CBOR, with the presentations that it names."""

    offer: bytes
    operator: str
    presentations: tuple[str, ...]


class PolicyFacts(msgspec.Struct, frozen=True):
    """The response to `FactsWanted`. `open` counts the region's unfinished jobs; for a tenant it is always 0."""

    open: Small
    offers: tuple[ShownOffer, ...]


class PolicyText(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """The TOML text of a policy. It needs no signature."""

    text: _Text


class PolicyTrial(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """A request to try a policy on `facts` such as `job.purpose=flood`. Other facts default to empty, false or 1."""

    text: _Text
    facts: Annotated[tuple[Annotated[str, msgspec.Meta(max_length=512)], ...], msgspec.Meta(max_length=64)] = ()


class PolicyVerdict(msgspec.Struct, frozen=True):
    """The result of checking a policy. Each of the `conflicts` names a deny rule that overrides an allow rule."""

    policy: str
    conflicts: tuple[str, ...]
    warnings: tuple[str, ...]


class TriedPlace(msgspec.Struct, frozen=True):
    at: str  # where the policy was asked: start, offer, provider or read
    allowed: bool
    line: str


class TriedPolicy(msgspec.Struct, frozen=True):
    policy: str
    places: tuple[TriedPlace, ...]


class PolicyChange(msgspec.Struct, frozen=True):
    """A logged decision that another policy would make differently. `entry` is its index in the log."""

    entry: int
    case: str
    step: str
    before: str
    after: str


class PolicyComparison(msgspec.Struct, frozen=True):
    """Logged `decisions`, made again with another policy. `changed` would differ, and `changes` lists the newest.
    `gone` had their inputs deleted. `without_offers` had no policy in force, so only the job's start is compared."""

    decisions: int
    changed: int
    gone: int
    without_offers: int
    changes: tuple[PolicyChange, ...]
