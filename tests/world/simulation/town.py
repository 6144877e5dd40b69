"""Who lives in a world: their keys, the genesis that names them, and how the node of each is made."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from functools import cache, partial
from pathlib import Path
from random import Random

from msgspec.structs import replace
from tests.world.attacks import cheats, liars
from tests.world.products.apps import WorldApp
from tests.world.simulation.enclaves import launcher_in_world, with_models
from tests.world.simulation.engines import Engines, WorldEngine
from tests.world.simulation.genesis import Promise, draw_seed, genesis_of, identity_of, seat_keys
from tests.world.simulation.guests import Guests
from tests.world.simulation.parties import ThreadParties
from tests.world.simulation.provers import OF_LIARS, WorldProver
from tests.world.simulation.weather import Weather

from quorate.crypto.digests import value_digest
from quorate.crypto.signing import Identity
from quorate.crypto.wrapping import SealKey
from quorate.enclave.tsm import TsmReader
from quorate.errors import PolicyRefused
from quorate.execute.engine import Engine
from quorate.home.config import HOSTING_MICRO
from quorate.model.network import Genesis
from quorate.model.offer import Offer
from quorate.model.protocols import NEWEST
from quorate.model.units import NodeId
from quorate.model.validators import SeatKeys
from quorate.node.handlers.peer_versions import Releases
from quorate.node.ledger_copies.journal import JournaledStore
from quorate.node.ledger_copies.keeper import Keeper
from quorate.node.node import Node
from quorate.node.ports import Ports
from quorate.node.products import CONTRACT_PLUGIN, PROVIDER_PLUGINS
from quorate.node.role import Role
from quorate.node.roles.ledger.history_settings import USUAL_PACE, HistorySettings
from quorate.node.roles.provider.dependencies import ProviderResources
from quorate.node.roles.provider.job_copies import JobCopyStore
from quorate.node.roles.provider.role import Provider
from quorate.node.roles.requester.role import Requester
from quorate.node.roles.sequencer import Sequencer
from quorate.node.roles.validator.role import Validator
from quorate.products.services.node.host.service_host import ServiceHost
from quorate.products.shares.node.engine import PartyHost
from quorate.verify.stark.system import shipped


@dataclass(frozen=True, kw_only=True)
class Cast:
    """`members` and `requesters` say how many are liars of which kind (`liars.KINDS`, `cheats.KINDS`); the others are
    honest. Every `shared`-th provider has the operator of the one before it (0: none). `strangers` have an account
    and a certificate, and no node. `draw_blocks` and `protocol` are in the genesis. The first `both` nodes are
    providers too. `pace` is that of the sequencer. `roles` gives nodes one more role, by their names. With
    `validators`, the genesis names so many (`v0`) in place of the sequencer. With `shares`, providers run plans. With
    `enclaves`, they have simulated enclaves, whose code is in `packages` by their names, or else the installed one.
    With `models`, they offer models and splits, which their pretended engines run like any guest. With
    `proofs`, the genesis names the shipped verifier and providers prove; `provers` has special ones by their names.
    With `hosts`, providers keep services, whose app is a `WorldApp`.
    The `suspects` may lose a bond although they are of no kind of liar."""

    providers: int = 6
    nodes: int = 1
    both: int = 0
    shared: int = 0
    strangers: int = 0
    draw_blocks: int = 0
    protocol: int = NEWEST
    puzzle_bits: int = 0
    validators: int = 0
    shares: bool = False
    enclaves: bool = False
    models: bool = False
    proofs: bool = False
    hosts: bool = False
    copies: bool = False
    """Whether sequencer and requesters keep copies on members, as they do outside a local network."""
    provers: Mapping[str, type[WorldProver]] = field(default_factory=dict)
    suspects: tuple[str, ...] = ()
    uptime_per_mille: int = 0
    packages: Mapping[str, Path] = field(default_factory=dict)
    hardware: Mapping[int, TsmReader] = field(default_factory=dict)
    """Where the providers of these numbers get reports, instead of from a simulated chip."""
    pace: HistorySettings = USUAL_PACE
    roles: Mapping[str, Callable[[Node], Role]] = field(default_factory=dict)
    offers: Callable[[int, Offer], Offer] = lambda number, offer: offer
    """Changes what the provider of each number offers."""
    genesis: Callable[[Genesis], Genesis] = lambda genesis: genesis
    """Changes the genesis."""
    guests: Callable[[Town, str, Random], Guests] | None = None
    """Makes the engine of each provider from its name, in place of the one that belongs to its kind."""
    members: Mapping[str, int] = field(default_factory=dict)
    requesters: Mapping[str, int] = field(default_factory=dict)

    def __post_init__(self) -> None:
        unknown = (set(self.members) - set(liars.KINDS)) | (set(self.requesters) - set(cheats.KINDS))
        if unknown:
            raise ValueError(f"no such liars: {sorted(unknown)}")


class Town:
    """Names are `sequencer`, `node0`, `p00`, `customer0`. Each customer has the node of its number."""

    def __init__(self, cast: Cast, weather: Weather, seed: int) -> None:
        self.cast = cast
        self.weather = weather
        self.seed = seed
        self.keep_days = 0
        self.is_prepared = self.is_retired = False
        """Whether the sequencer has the settings of a validator, and whether they also name that role."""
        self.nodes = [f"node{number}" for number in range(cast.nodes)]
        self.providers = [f"p{number:02}" for number in range(cast.providers)]
        self.customers = [f"customer{number}" for number in range(cast.nodes)]
        self.engines = Engines()
        replicas = [f"v{number}" for number in range(cast.validators)] or ["sequencer"]
        self.names = [*replicas, *self.nodes, *self.providers]
        self.offering = [*self.providers, *self.nodes[: cast.both]]
        self.strangers = [f"customer{cast.nodes + number}" for number in range(cast.strangers)]
        self.identities = {name: identity_of(name) for name in (*self.names, *self.customers, *self.strangers)}
        operators = {name: self._operator(number) for number, name in enumerate(self.offering)}
        self.genesis = genesis_of(self.identities, operators, cast.draw_blocks, cast.protocol)
        self.genesis = replace(self.genesis, joining=replace(self.genesis.joining, puzzle_bits=cast.puzzle_bits))
        self.genesis = replace(self.genesis, verifier=shipped().digest if cast.proofs else None)
        self.genesis = cast.genesis(self.genesis)
        self.provers: dict[str, WorldProver] = {}
        self.network = value_digest(self.genesis)
        # The draw does not know about places: the first providers lie, and the last nodes.
        self.ways = dict(zip(self.providers, _each(cast.members), strict=False))
        self.ways |= dict(zip(reversed(self.nodes), _each(cast.requesters), strict=False))

    def settle(self, name: str) -> Identity | None:
        """Makes the keys of a latecomer: a provider, or the next `nodeN`. Returns those of a node's customer."""
        self.identities[name] = identity_of(name)
        self.names.append(name)
        if name.startswith("node"):
            user = name.replace("node", "customer")
            self.nodes.append(name)
            self.customers.append(user)
            return self.identities.setdefault(user, identity_of(user))
        if name.startswith("p"):
            self.providers.append(name)
            self.offering.append(name)
        return None

    def dice(self, name: str) -> Random:
        """An own stream of chance for each purpose, so that one more draw here changes nothing there."""
        return Random(f"{self.seed}/{name}")

    def liars(self) -> frozenset[NodeId]:
        """Whoever does not keep to the protocol, and the customers of such nodes."""
        lying = {*self.ways, *(name.replace("node", "customer") for name in self.ways), *self.strangers}
        lying.update(self.cast.suspects)
        return frozenset(self.identities[name].node_id for name in lying & set(self.identities))

    def node(self, name: str, ports: Ports) -> Node:
        """The node of `name`, not started yet."""
        if name == "sequencer" and self.cast.copies:
            ports = ports._replace(store=JournaledStore(ports.store, ports.entropy.draw))
        node = Node(self.genesis, self.network, self.identities[name], ports, self.keep_days)
        node.part(Releases)
        node.part(Keeper)
        node.part(JobCopyStore)
        way = self.ways.get(name, "")
        if name == "sequencer" and not (node.validator_history.has_validators or self.is_retired):
            node.take(Sequencer(node, self.cast.pace)).load_seat_keys = self._load_seat_keys
        elif name == "sequencer" or name.startswith("v"):
            engine_of_ledger = WorldEngine(self.engines, node, seat_keys(name).vote)
            node.take(Validator(node, engine_of_ledger, draw_seed(name), self.cast.pace))
        if name in self.nodes:
            requester = node.take(cheats.KINDS.get(way, Requester)(node, node.part(CONTRACT_PLUGIN)))
            requester.copies.is_enabled = self.cast.copies
        if name in self.offering:
            engine = self.guests(name, Random(ports.entropy.draw(8)))
            node.take(liars.KINDS.get(way, Provider)(node, self._provider_resources(name, engine, ports)))
        if name in self.cast.roles:
            node.take(self.cast.roles[name](node))
        return node

    def _load_seat_keys(self) -> SeatKeys:
        if not self.is_prepared:
            raise PolicyRefused("the sequencer is not prepared for a handover")
        return seat_keys("sequencer")

    def guests(self, name: str, dice: Random) -> Guests:
        """The engine of a provider, which lies as its node does."""
        if self.cast.guests:
            return self.cast.guests(self, name, dice)
        lie = liars.KINDS.get(self.ways.get(name, ""), liars.Liar)
        return lie.Guests(name, self.weather, dice)

    def _operator(self, number: int) -> str:
        shared = self.cast.shared
        return f"operator-{number - 1 if shared and number % shared == shared - 1 else number}"

    def _provider_resources(self, name: str, engine: Engine, ports: Ports) -> ProviderResources:
        promise = Promise(self.network, self.identities[name].node_id, self.offering.index(name))
        seal_key = _seal_key(name)

        async def measure(started: Engine) -> Offer:
            offer = self.cast.offers(promise.number, promise.dated(ports.clock.now_ms(), seal_key.public))
            offer = replace(offer, uptime_per_mille=self.cast.uptime_per_mille)
            return with_models(offer) if self.cast.models else offer

        package, hardware = self.cast.packages.get(name), self.cast.hardware.get(promise.number)
        launcher = launcher_in_world(self.weather, ports, package, hardware) if self.cast.enclaves else None
        if self.cast.proofs:
            self.provers[name] = (self.cast.provers.get(name) or OF_LIARS.get(self.ways.get(name, ""), WorldProver))()
        plugins = PROVIDER_PLUGINS
        if self.cast.shares:
            plugins += (partial(PartyHost, workers=ThreadParties()),)
        if self.cast.hosts:
            dice = Random(ports.entropy.draw(8))
            plugins += (partial(ServiceHost, seal_key=seal_key, runner=lambda _: WorldApp(dice), prices=HOSTING_MICRO),)
        prover = self.provers.get(name)
        return ProviderResources(engine, seal_key, measure, enclave=launcher, prover=prover, plugins=plugins)


@cache
def _seal_key(name: str) -> SealKey:
    return SealKey.generate(Random(f"{name} seal").randbytes)


def _each(counts: Mapping[str, int]) -> list[str]:
    return [kind for kind, count in counts.items() for _ in range(count)]
