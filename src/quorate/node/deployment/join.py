"""Creates the deployment of a machine that joins a network.

Registering on the ledger and saving the response cannot be atomic. So the keys are saved first and the genesis last. A
home with keys but no genesis is an interrupted join, which repeating the command completes.
"""

from __future__ import annotations

import asyncio
import re
import shutil
import socket
from functools import partial
from pathlib import Path
from typing import NamedTuple

from msgspec.structs import replace

from quorate.crypto.digests import value_digest
from quorate.crypto.tls_certificates import fingerprint_of
from quorate.errors import AlreadyJoined, ClockSkew, ContradictoryOptions, UnsupportedMachine, UserError
from quorate.execute.machine_report import machine_report
from quorate.files.private import replace_file
from quorate.home.config import NodeConfig, load_config, load_genesis
from quorate.home.home_format import write_format
from quorate.model.network import read_genesis
from quorate.model.networks.admission import DeskTerms, MemberRole, Welcome
from quorate.model.nodes.addresses import parse_endpoint
from quorate.node.admission import newcomer
from quorate.node.admission.endpoint_files import ENDPOINTS_FILE
from quorate.node.admission.invitation import Invitation
from quorate.node.admission.requests import Newcomer
from quorate.node.chosen_address import choose_first_address
from quorate.node.deployment.configs import first_config, save_config
from quorate.node.deployment.control import disk_errors, lock_home, remove_deployment
from quorate.node.deployment.external_services import NO_EXTRAS, Extras
from quorate.node.deployment.member_keys import newcomer_in
from quorate.node.deployment.new_network import keys_without_network, require_no_network
from quorate.node.deployment.shared_home import require_not_running_elsewhere
from quorate.node.deployment.validator_keys import engine_for, make_validator_keys, require_same_kind
from quorate.node.listen_addresses import LOOPBACK, consecutive_addresses, host_towards, kept_or_free, require_free

AGAIN = "join again with the same invitation,"


class JoinSettings(NamedTuple):
    """The options of a join. `name` defaults to the host name plus a prefix of the node id. If `listen` is None, an
    address is chosen; if it is empty, the node only connects outwards. A provider with `buys` is also a requester."""

    role: MemberRole = "provider"
    name: str = ""
    listen: str | None = None
    hub: bool = False  # whether this node relays traffic for others
    consensus_key: Path | None = None
    extras: Extras = NO_EXTRAS
    buys: bool = False


def join(home: Path, invitation: Invitation, settings: JoinSettings) -> Welcome:
    """Make this machine a member, without starting it. If the join is refused, remove the files of this call."""
    require_no_network(home)
    _check_machine(settings)
    settings.extras.caps.check(home, int(settings.role == "provider"))
    with lock_home(home):
        require_no_network(home)
        is_first_try, had_user = not (home / "node").exists(), (home / "client").exists()
        if (home / "authority.key").exists() or (is_first_try and had_user):
            raise keys_without_network(home)
        try:
            welcome = asyncio.run(newcomer.join(invitation, _create_newcomer(home, settings)))
        except (UserError, ClockSkew) as refusal:
            # Keep the keys of an earlier attempt, because they may already be registered.
            if is_first_try and not isinstance(refusal, AlreadyJoined):
                remove_deployment(home)
            elif not is_first_try and not had_user:
                # With this directory, commands would mistake a provider for a requester.
                shutil.rmtree(home / "client", ignore_errors=True)
            raise
        with disk_errors(home):
            make = _validator_config if welcome.role == "validator" else _member_config
            save_config(settings.extras.added_to(make(home, invitation, settings, welcome)))
            replace_file(home / "node" / "tls.pem", welcome.certificate_pem)
            replace_file(home / "authority.pem", welcome.authority_pem)
            if welcome.desks:
                replace_file(home / "node" / ENDPOINTS_FILE, welcome.desks)
            write_format(home)
            replace_file(home / "network.cbor", welcome.genesis)
    return welcome


def require_same_membership(home: Path, invitation: Invitation | None, settings: JoinSettings) -> None:
    """Raise AlreadyJoined unless the member under `home` has the requested roles and belongs to the network of
    `invitation`. The invitation is not used up. Without an invitation, any member is accepted."""
    network = value_digest(load_genesis(home))
    require_not_running_elsewhere(home)
    if invitation is None:
        return
    roles = load_config(home / "node" / "config.json").roles
    fix = "choose another QUORATE_HOME for a second node"
    if {*roles} - {"authority"} != {settings.role, *(["requester"] if settings.buys else [])}:
        message = f"{home} already belongs to a network, as {' and '.join(roles)}"
        raise AlreadyJoined(message, field="role", fix=f"pass that --role, or {fix}")
    with disk_errors(home):
        if fingerprint_of((home / "authority.pem").read_bytes()) == invitation.fingerprint:
            return
    if asyncio.run(newcomer.request_terms(invitation)).network != network:  # each governor has its own certificate
        raise AlreadyJoined(f"{home} already belongs to another network", field="QUORATE_HOME", fix=fix)


def _check_machine(settings: JoinSettings) -> None:
    """Raise if this machine cannot support the settings. This runs before the invitation is used up."""
    if settings.hub and not settings.listen:
        raise ContradictoryOptions(
            "a hub needs a fixed address, because other nodes connect to the network through it",
            field="hub",
            fix="add --listen HOST:PORT",
        )
    if settings.listen:
        require_free(settings.listen, "choose another --listen address")
    if settings.role == "validator":
        engine_for(settings.consensus_key)
        if settings.listen:
            require_free(
                str(consecutive_addresses(settings.listen, 2)[1]), "choose another --listen with 2 free ports in a row"
            )
    settings.extras.check(settings.role)
    if settings.role == "provider" and not settings.extras.ray and not machine_report()["can_execute"]:
        fix = "run quorate doctor to see what is missing, or join with --role requester, which needs no jail"
        raise UnsupportedMachine("jobs cannot run in a jail on this machine", field="role", fix=fix)


def _check_terms(settings: JoinSettings, terms: DeskTerms) -> None:
    """Raise if the settings conflict with the network's terms. This runs before the invitation is used up."""
    if settings.hub and not terms.hubs:
        raise ContradictoryOptions(
            "this network has no hubs (nodes that relay traffic for others), so a machine cannot join as one",
            field="hub",
            fix=f"{AGAIN} without --hub",
        )
    if terms.hubs and settings.listen and not settings.hub and settings.role != "validator":
        fix = f"{AGAIN} with --hub or without --listen"
        raise ContradictoryOptions("only hubs accept incoming connections in this network", field="listen", fix=fix)
    if settings.role == "validator" and terms.vote_key_bytes:  # zero with a sequencer: the role is refused later
        require_same_kind(terms.vote_key_bytes, settings.consensus_key, AGAIN)


def _create_newcomer(home: Path, settings: JoinSettings) -> Newcomer:
    keys = newcomer_in(home / "node", settings.role, buys=settings.buys)
    host = "-".join(re.findall("[a-z0-9]+", socket.gethostname().partition(".")[0].lower()))[:48] or settings.role
    name = settings.name or f"{host}-{keys.identity.node_id.hex()[:6]}"
    return keys._replace(name=name, check_terms=partial(_check_terms, settings))


def _member_config(home: Path, invitation: Invitation, settings: JoinSettings, welcome: Welcome) -> NodeConfig:
    hubs = read_genesis(welcome.genesis).hubs
    config = replace(
        first_config(home, "node"),
        roles=(welcome.role, "requester") if settings.buys else (welcome.role,),
        listen=settings.listen or "",
        listen_is_chosen=settings.listen is None and not hubs,
        hub=settings.hub,
        connect=tuple(str(parse_endpoint(address, "connect")) for address in welcome.connect),
        desk=invitation.address,
    )
    return replace(config, listen=choose_first_address(config)) if config.listen_is_chosen else config


def _validator_config(home: Path, invitation: Invitation, settings: JoinSettings, welcome: Welcome) -> NodeConfig:
    """Create a validator's keys and return its configuration. If the network has hubs, `--listen` makes it a hub."""
    genesis = read_genesis(welcome.genesis)
    make_validator_keys(home / "node", settings.consensus_key, founds=False)
    config = _member_config(home, invitation, settings._replace(hub=genesis.hubs and bool(settings.listen)), welcome)
    host = host_towards(config.desk) or LOOPBACK
    listen = str(consecutive_addresses(settings.listen, 2)[1]) if settings.listen else kept_or_free(host, [""])[0]
    return replace(config, engine_listen=listen, engine_program=engine_for(settings.consensus_key))
