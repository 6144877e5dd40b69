"""The protocol versions that this release supports, and what differs between them (docs/adr/networks.md).

The ledger's state records the protocol in force. New work starts only under `NEWEST`. Earlier protocols remain for what
is stored: a released row of `RULES` never changes, because each block is replayed under the rules of its own height.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from typing import NamedTuple

from quorate.errors import NotServing, OtherVersion

OLDEST = 9
NEWEST = 16
"""New networks start with this protocol. Once it is released, any new field, transaction or rule needs a new number."""
CHECK_PROTOCOL = 16
"""The first protocol with the proof method `confirm`."""


@dataclass(frozen=True)
class Since:
    """Marks a field that a later protocol added, as in `protocol: Annotated[Small, Since(10)] = 9`. The default must
    mean what earlier protocols did. It is not encoded, so that earlier values keep their bytes and digests."""

    protocol: int


class Rules(NamedTuple):
    """The behaviours that differ between protocols. Each default is the behaviour of protocol 9.

    With `offers_name_protocol`, the ledger accepts offers only from providers that support the protocol in force.
    `engine_at_tie` is the engine chosen for the providers of a contract or a service if exactly half of the operators
    run it. Providers must not offer the program kinds in `later_kinds`, because other nodes may not support them.
    """

    offers_name_protocol: bool
    engine_at_tie: str
    later_kinds: tuple[str, ...] = ("native", "pinned_container")
    pays_split_votes: bool = False  # members whose results differ may be paid without a quorum
    has_hardware_enclaves: bool = False
    has_gpu_functions: bool = False
    caps_organisations: bool = False  # limits one organisation's services at each provider
    enforces_rent: bool = False  # a service lapses if it is behind on its storage charges
    gateways_sign: bool = False  # a gateway signs the visitors' messages to a service
    clauses_name_operators: bool = False
    pays_unfinished_runs: bool = False
    has_named_bonds: bool = False  # a job may demand a higher bond than the network's
    takes_large_results: bool = False  # a large result can be posted to the ledger in parts
    judges_sealed_jobs: bool = False  # the owner of a sealed job may dispute it
    spreads_replicas: bool = False  # a service's read replicas go first to regions that it lacks
    service_edition: int = 1  # the newest edition that a service's app may have
    shows_deposits: bool = False  # a contract can read the deposit of its call
    clears_honest_votes: bool = False  # an early round's vote for the accepted result is no dissent
    bills_crashes_by_use: bool = False
    bonds_follow_price: bool = False  # a provider that its requester refutes loses a multiple of its pay
    holds_deposits: bool = False  # posting a result or a proof to the ledger takes a deposit
    keeps_juries_off_ray: bool = False  # a sealed job's `no_ray` also applies to its jury
    clauses_name_trust: bool = False  # a clause that calls a contract of one provider must say so
    remembers_sleepers: bool = False  # a provider stays in the pool of checks for a while after its last offer
    capabilities_max: int = 48  # in one offer, where each function counts as one

    def allows(self, capability: str) -> bool:
        return capability.partition(":")[0] not in self.later_kinds


_TENTH = Rules(
    offers_name_protocol=True,
    engine_at_tie="wasmtime-50.0.1+c5d5de38c2ca6064",
    later_kinds=(),
    pays_split_votes=True,
    has_named_bonds=True,
    takes_large_results=True,
    judges_sealed_jobs=True,
    has_hardware_enclaves=True,
    has_gpu_functions=True,
    caps_organisations=True,
    enforces_rent=True,
    gateways_sign=True,
    clauses_name_operators=True,
    pays_unfinished_runs=True,
    shows_deposits=True,
    service_edition=2,
)
_ELEVENTH = _TENTH._replace(service_edition=3)
_TWELFTH = _ELEVENTH._replace(spreads_replicas=True, clears_honest_votes=True)
_THIRTEENTH = _TWELFTH._replace(bills_crashes_by_use=True, bonds_follow_price=True, holds_deposits=True)
RULES: Mapping[int, Rules] = {
    9: Rules(offers_name_protocol=False, engine_at_tie=""),
    10: _TENTH,
    11: _ELEVENTH,
    12: _TWELFTH,
    13: _THIRTEENTH,
    14: _THIRTEENTH,
    15: _THIRTEENTH,
    16: _THIRTEENTH._replace(
        keeps_juries_off_ray=True, clauses_name_trust=True, remembers_sleepers=True, capabilities_max=64
    ),
}
"""Protocol 11 changes no rule of a transaction that existed before. It adds the handover of a sequencer, and native
services. Protocols 14 to 16 add the fields that are marked with them, and 14 adds `UncheckedOutput`. The rules of a
released protocol never change."""


def rules_among(protocols: Iterable[int]) -> Rules:
    """Return the rules in force, as inferred from the `protocol` fields of the posted offers."""
    return RULES[min(NEWEST, max((OLDEST, *protocols)))]


def require_supported_protocol(version: object) -> None:
    """Raise OtherVersion unless this release supports the protocol `version`."""
    if not isinstance(version, int) or version not in RULES:
        raise OtherVersion(
            f"this network speaks version {version}, this program versions {OLDEST} to {NEWEST}",
            field="version",
            fix=f"install a Quorate that speaks version {version}",
        )


def require_upgraded(protocol: int) -> None:
    """Refuse new work while an earlier `protocol` is in force.

    The error is of a class that every release knows and waits on, so a batch that an earlier release still feeds does
    not stop either.
    """
    if protocol < NEWEST:
        raise NotServing(
            f"the network takes no new work until it is upgraded from protocol {protocol} to {NEWEST}",
            field="protocol",
            fix="run quorate network upgrade on a governor's machine",
        )


def awaits_upgrade(error: BaseException) -> bool:
    """Return whether `require_upgraded` has raised this error, here or in a node. No work has then been accepted."""
    return isinstance(error, NotServing) and error.field == "protocol"
