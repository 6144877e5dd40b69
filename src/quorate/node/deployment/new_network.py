"""Creates the keys, certificates and genesis of a new network."""

from __future__ import annotations

import contextlib
import os
import time
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import NamedTuple

from msgspec.structs import replace

from quorate.crypto.digests import value_digest
from quorate.crypto.secp256k1 import EvmKey
from quorate.crypto.signing import Identity
from quorate.crypto.tls_certificates import AUTHORITY_MS, CERTIFICATE_MS, Authority, Lifetime
from quorate.errors import AlreadyJoined, InvalidField, PolicyRefused
from quorate.files.keys import write_secret
from quorate.files.private import make_private_folder, replace_file
from quorate.home.config import NodeConfig
from quorate.home.home_format import write_format
from quorate.home.keys import ensure_identity, ensure_user_identity
from quorate.home.paths import start_command
from quorate.home.processes import is_alive, recorded
from quorate.model.job import INPUT_BYTES_MAX
from quorate.model.network import (
    CHANNEL_WINDOW_MS,
    NEW_NETWORK_LIMITS,
    TERM_MS,
    Caps,
    Genesis,
    GenesisAccount,
    Joining,
    Windows,
)
from quorate.model.networks.admission import SECRET_BYTES, JoinRequest
from quorate.model.nodes.addresses import NodeAddress, parse_endpoint
from quorate.model.protocols import NEWEST
from quorate.model.responses.admission_views import InvitationOrder
from quorate.model.serialization.codec import encode
from quorate.model.signing.identity import DEFAULT_SUITE
from quorate.model.transaction import Register
from quorate.model.units import MIB, MicroCredits, Millis, NodeId
from quorate.model.validators import SeatKeys
from quorate.node.admission.requests import Newcomer, read_request
from quorate.node.deployment.configs import LEDGER_FOLDERS, first_config, linked, save_config
from quorate.node.deployment.control import disk_errors, lock_home, remove_deployment
from quorate.node.deployment.external_services import NO_EXTRAS, Extras
from quorate.node.deployment.member_keys import newcomer_in, tls_key_in
from quorate.node.listen_addresses import LOOPBACK, consecutive_addresses, kept_or_free, require_free
from quorate.node.roles.authority import rules

CREDITS_MICRO = 10**12
TREASURY_MICRO = 10**15
EPOCH_MS = 60_000
"""Epochs are short, so that a user can see things expire."""
STAKE_MICRO = 10**9
VOTING_STAKE_MICRO, VOTING_CREDITS_MICRO = 10**12, 10**9
"""The stake and credits of newcomers in a network with validators. Stake is voting power, so credits are far lower."""
PROVIDER_CREDITS_MICRO = 200_000
"""Enough to try `account send` and `stake add`. This and the other gifts cost at most a millionth of the treasury."""
BOND_MICRO = 1_000
KIBIBYTE_MICRO = 1_000  # the price of deploying a contract, per KiB
WINDOWS = Windows(commit_ms=Millis(10_000), reveal_ms=Millis(60_000), cancel_ms=Millis(10_000))
"""`reveal_ms` outlasts a network restart, because a committed member that is offline for all of it loses its bond.
After a cancellation, the requester waits for `cancel_ms`. The other windows matter only if its node is down."""


class Founding(NamedTuple):
    """The settings of a new network; they do not affect an existing one. `users` is the number of user accounts."""

    windows: Windows = WINDOWS
    epoch_ms: int = EPOCH_MS
    users: int = 1
    threshold: tuple[int, int] = (7, 10)
    reputation_gate: int = 200  # the lowest reputation, out of 10,000, with which a provider may be drawn
    fee_per_mille: int = 0
    draw_blocks: int = 0  # 1 takes an escrow's beacon from the next block, and 0 from its own
    hubs: bool = False  # whether nodes communicate through a few public nodes
    puzzle_bits: int = 0  # the proof of work that replaces an invitation; 0 allows none
    validators: bool = False
    consensus_key: Path | None = None
    extras: Extras = NO_EXTRAS
    operators: tuple[str, ...] = ()
    """The operators of the first providers of a local network. The others are numbered."""
    one_port: bool = False  # whether the nodes' traffic shares the admission endpoint's port


FOUNDING = Founding()


def found(home: Path, listen: str, public_host: str = "", founding: Founding = FOUNDING) -> list[NodeAddress]:
    """Create a network that other machines can join, without starting it. The admission endpoint is at `listen`, and
    the processes use the following ports. Return these addresses, with `public_host` as their host if it is given."""
    require_no_network(home)
    public, configs = plan_founder_configs(home, listen, public_host, founding)
    with lock_home(home):
        require_no_network(home)
        create_whole(home, [config.name for config in configs], founding, configs)
    return public


def plan_founder_configs(
    home: Path, listen: str, public_host: str, founding: Founding
) -> tuple[list[NodeAddress], list[NodeConfig]]:
    """Return a founder's public addresses and the configurations of its processes, without writing anything."""
    names = ["validator" if founding.validators else "sequencer", "node"]
    own = consecutive_addresses(listen, 1 + len(names) + founding.validators)
    mesh = own[1 : 1 + len(names)]
    if founding.one_port:
        own = [address for address in own if address not in mesh]
        mesh = _choose_inner_addresses(mesh)
    public = [
        parse_endpoint(str(NodeAddress(public_host.strip("[]") or host, port)), "public-host") for host, port in own
    ]
    if public[0].is_wildcard:
        fix = "listen on a specific address, or add --public-host with the address or name that others connect to"
        raise InvalidField(
            f"{public[0]} is a wildcard address, which other machines cannot connect to", field="listen", fix=fix
        )
    for address in own:
        row = "" if founding.one_port else f" with {len(own)} free ports in a row"
        require_free(str(address), f"choose another --listen{row}")
    founding.extras.check("requester")
    inner_host = {"0.0.0.0": LOOPBACK, "::": "::1"}.get(mesh[0].host, mesh[0].host)
    dials = [str(NodeAddress(inner_host, port)) for _, port in mesh]
    desk_listen = str(own[0]) if public_host else ""
    first = [
        replace(first_config(home, name), hub=founding.hubs, one_port=founding.one_port, desk_listen=desk_listen)
        for name in names
    ]
    if founding.validators:
        from quorate.node.deployment.validator_keys import engine_for

        first[0] = replace(first[0], engine_listen=str(own[-1]), engine_program=engine_for(founding.consensus_key))
    return public, linked(first, str(public[0]), [str(one) for one in mesh], dials)


def _choose_inner_addresses(usual: list[NodeAddress]) -> list[NodeAddress]:
    """Return loopback addresses for processes that share one public port. Ports below 1024 are avoided."""
    wanted = [f"{LOOPBACK}:{port if port >= 1024 else 7701 + place}" for place, (_, port) in enumerate(usual)]
    return [parse_endpoint(address, "listen") for address in kept_or_free(LOOPBACK, wanted)]


def require_no_network(home: Path) -> None:
    if (home / "network.cbor").exists():
        is_running = any(map(is_alive, recorded(home)))
        use = "use its node, which is already running" if is_running else f"start it with {start_command(home)}"
        fix = f"{use}, or choose another QUORATE_HOME for a second network"
        raise AlreadyJoined(f"{home} already belongs to a network", field="QUORATE_HOME", fix=fix)


def create_whole(home: Path, names: list[str], founding: Founding, configs: Sequence[NodeConfig] = ()) -> None:
    """Create a network and save `configs`. On an error or interruption, remove everything that was created."""
    with whole_or_nothing(home, names):
        for config in configs:
            make_private_folder(config.folder)
            save_config(founding.extras.added_to(config) if config.name == "node" else config)
        create(home, names, founding)


@contextlib.contextmanager
def whole_or_nothing(home: Path, names: list[str]) -> Iterator[None]:
    if any((home / name).exists() for name in ("authority.key", "client", *names[:2])):
        raise keys_without_network(home)
    try:
        with disk_errors(home):
            yield
    except BaseException:
        remove_deployment(home)
        raise


def keys_without_network(home: Path) -> PolicyRefused:
    return PolicyRefused(
        f"{home} has keys but no network; probably the first start was killed, or a join did not finish",
        field="QUORATE_HOME",
        fix="run quorate localnet down --purge, or choose another QUORATE_HOME",
    )


def create(home: Path, names: list[str], founding: Founding = FOUNDING) -> Genesis:
    """Create the keys, certificates and genesis of a new network. Each user gets the same credits, and a directory with
    a key: `client`, `client-2` and so on."""
    home.mkdir(parents=True, exist_ok=True, mode=0o700)
    now = Millis(time.time_ns() // 1_000_000)
    clients = ["client", *(f"client-{number}" for number in range(2, founding.users + 1))]
    operators = iter(founding.operators)
    own = [name for name in names if not name.startswith("provider")]
    authority, identities = create_certificates(home, own, now, f"quorate {home.name}")
    identities = {name: ensure_user_identity(home / name) for name in clients} | identities
    genesis = _genesis(home.name, identities, now, founding)
    for name in names:
        if name not in own:
            genesis, certificate_pem = admit_local_provider(
                genesis, authority, newcomer_in(home / name, "provider"), next(operators, "")
            )
            (home / name / "tls.pem").write_bytes(certificate_pem)
    if founding.validators:
        from quorate.node.deployment.validator_keys import make_validator_keys  # slow import; validators only

        keys = make_validator_keys(home / "validator", founding.consensus_key, founds=True)
        genesis = _with_validator(genesis, keys)
    write_format(home)
    replace_file(home / "network.cbor", encode(genesis))
    return genesis


def create_certificates(home: Path, own: list[str], now: Millis, issuer: str) -> tuple[Authority, dict[str, Identity]]:
    """Create a founder's certificate authority, and the keys and certificates of its `own` processes."""
    lifetime = Lifetime(now, CERTIFICATE_MS)
    authority = Authority.create(issuer, Lifetime(now, AUTHORITY_MS), os.urandom)
    write_secret(home / "authority.key", authority.key_pem)
    (home / "authority.pem").write_bytes(authority.certificate_pem)
    identities = {name: ensure_identity(home / name) for name in own}
    for name in own:
        key_pem = tls_key_in(home / name).public_pem
        (home / name / "tls.pem").write_bytes(authority.issue(identities[name].node_id, key_pem, lifetime, os.urandom))
    if not (home / "artefact.key").exists():  # it exists already if the founder's node runs jobs
        write_secret(home / "artefact.key", os.urandom(32))
    return authority, identities


def _with_validator(genesis: Genesis, keys: SeatKeys) -> Genesis:
    """Return the genesis with the founder as first validator, with the same stake as later validators."""
    account = GenesisAccount(
        bundle=genesis.ledger[0],
        role="validator",
        name="validator",
        operator="founder",
        neighbourhood="founder",
        balance_micro=MicroCredits(0),
        stake_micro=genesis.joining.stake_micro,
    )
    return replace(genesis, validators=(keys,), draw_blocks=1, accounts=(*genesis.accounts, account))


def _genesis(name: str, identities: dict[str, Identity], now: Millis, founding: Founding) -> Genesis:
    accounts = [
        GenesisAccount(
            bundle=identity.bundle,
            role="node" if folder == "node" else "requester",
            name=folder,
            operator="",
            neighbourhood="",
            balance_micro=MicroCredits(TREASURY_MICRO if folder == "node" else CREDITS_MICRO),
            stake_micro=MicroCredits(0),
        )
        for folder, identity in identities.items()
        if folder not in LEDGER_FOLDERS
    ]
    return replace(
        bare_genesis(name, identities["node"].node_id, now, founding),
        ledger=tuple(identities[name].bundle for name in LEDGER_FOLDERS if name in identities),
        sequencer_evm=EvmKey(identities["sequencer"]).public if "sequencer" in identities else None,
        accounts=tuple(accounts),
    )


def bare_genesis(name: str, founder: NodeId, now: Millis, founding: Founding) -> Genesis:
    """Return a genesis with only the network's rules. The caller adds the ledger's keys and the accounts."""
    from quorate.verify.stark.system import shipped  # only a founder needs it

    return Genesis(
        version=NEWEST,
        channel_window_ms=CHANNEL_WINDOW_MS,
        epoch_ms=founding.epoch_ms,
        name=name[:64] or "quorate",
        ledger=(),
        validators=(),
        sequencer_evm=None,
        suites=(str(DEFAULT_SUITE),),
        caps=Caps(
            limits=NEW_NETWORK_LIMITS,
            input_bytes=INPUT_BYTES_MAX,
            program_bytes=128 * MIB,
            replicas=15,
        ),
        windows=founding.windows,
        bond_micro=MicroCredits(BOND_MICRO),
        kibibyte_micro=MicroCredits(KIBIBYTE_MICRO),
        threshold=founding.threshold,
        reputation_gate=founding.reputation_gate,
        fee_per_mille=founding.fee_per_mille,
        draw_blocks=founding.draw_blocks,
        accounts=(),
        joining=Joining(
            authority=founder,
            treasury=founder,
            stake_micro=MicroCredits(VOTING_STAKE_MICRO if founding.validators else STAKE_MICRO),
            credits_micro=MicroCredits(VOTING_CREDITS_MICRO if founding.validators else CREDITS_MICRO),
            provider_credits_micro=MicroCredits(PROVIDER_CREDITS_MICRO),
            puzzle_bits=founding.puzzle_bits,
        ),
        hubs=founding.hubs,
        verifier=shipped().digest,
        term_ms_max=TERM_MS,
        created_ms=now,
        seed=os.urandom(32),
    )


def admit_local_provider(
    genesis: Genesis, authority: Authority, newcomer: Newcomer, operator: str = ""
) -> tuple[Genesis, bytes]:
    """Admit a local provider by the admission endpoint's rules, before any process runs (docs/adr/networks.md). Return
    the extended genesis and the provider's certificate. Raise the same errors as a join.

    Registering in the genesis, and not in a block, lets all processes start at once without reconnecting.
    """
    now_ms, secret = genesis.created_ms, os.urandom(SECRET_BYTES)
    operator = operator or newcomer.name.replace("provider", "operator")
    made = rules.new_grant(InvitationOrder(operator=operator, role="provider"), secret, {}, now_ms)
    request, signatures = read_request(newcomer.question(value_digest(genesis), secret, 0, now_ms))
    assert isinstance(request, JoinRequest)
    grant = rules.entitlement(request, {made.key: made}, genesis.joining.puzzle_bits, now_ms)
    certificate_pem = rules.certificate(authority, request, signatures, now_ms, os.urandom)
    register = rules.registration(request, grant, (one.name for one in genesis.accounts))
    return _with_account(genesis, register), certificate_pem


def _with_account(genesis: Genesis, register: Register) -> Genesis:
    stake, gift = genesis.joining.funds(register.role, has_user=False)
    account = GenesisAccount(
        bundle=register.bundle,
        role="provider",
        name=register.name,
        operator=register.operator,
        neighbourhood=register.neighbourhood,
        balance_micro=gift,
        stake_micro=stake,
    )
    return replace(genesis, accounts=(*genesis.accounts, account))
