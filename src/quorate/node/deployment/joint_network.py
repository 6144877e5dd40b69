"""Founds a network of several organisations. Each shares a *card* of public keys; all cards determine the genesis."""

from __future__ import annotations

import os
import time
from collections.abc import Collection, Iterator, Sequence
from pathlib import Path
from typing import NamedTuple

from msgspec.structs import replace

from quorate.crypto.digests import digest, value_digest
from quorate.crypto.ristretto import check_point
from quorate.crypto.secp256k1 import is_evm_key
from quorate.crypto.signing import check_bundle, node_id
from quorate.crypto.tls_certificates import is_usual_authority
from quorate.errors import AlreadyJoined, InvalidField, QuorateError, UnsupportedMachine
from quorate.execute.machine_report import machine_report
from quorate.files.private import make_private_folder, replace_file
from quorate.files.saved_text import read_bytes
from quorate.home.config import load_config
from quorate.home.home_format import write_format
from quorate.home.keys import ensure_user_identity
from quorate.ledger.genesis import genesis_state
from quorate.model.network import Genesis, GenesisAccount
from quorate.model.network_membership import UNINVITED, check_name
from quorate.model.networks.admission_endpoints import Desks
from quorate.model.networks.founding import FoundingCard
from quorate.model.networks.governance import GOVERNORS_MAX, Governor
from quorate.model.serialization.codec import decode, encode
from quorate.model.units import CLOCK_SKEW_MS_MAX, MicroCredits, Millis
from quorate.node.admission.endpoint_files import ROOTS, save_endpoints
from quorate.node.deployment import new_network
from quorate.node.deployment.configs import save_config
from quorate.node.deployment.control import disk_errors, lock_home
from quorate.node.deployment.member_keys import worker_keys_in
from quorate.node.deployment.validator_keys import make_validator_keys
from quorate.node.listen_addresses import consecutive_addresses

CARD = "node/founding.card"
AGAIN = "to start over with a new card, run quorate node stop --purge"
PROCESSES = ["validator", "node"]
RULES = new_network.Founding(validators=True, draw_blocks=1)  # the fixed settings of such a network
PROVIDER_MARK = b"quorate card of a provider\n"
"""The prefix of the card file of a founder that is also a provider. Unmarked files have the format of release 0.3.0.
That release rejects a marked file, so it cannot found the network without the provider by mistake."""


class CardFile(NamedTuple):
    """The content of a card's file: the founder's keys, and whether its node also runs the jobs of others."""

    card: FoundingCard
    is_provider: bool

    def to_bytes(self) -> bytes:
        return (PROVIDER_MARK if self.is_provider else b"") + encode(self.card)


def make_card(
    home: Path, operator: str, listen: str, public_host: str = "", *, is_provider: bool = False
) -> FoundingCard:
    """Create this organisation's keys and settings, and return its card. A second call returns the same card. With
    `is_provider`, its node also runs the jobs of others."""
    if (home / CARD).exists() and (home / "network.cbor").exists() and not any(home.glob("*/store.db")):
        fix = f"run quorate node start; or {AGAIN}"
        raise AlreadyJoined(f"{home} has already founded a network with its card", field="QUORATE_HOME", fix=fix)
    new_network.require_no_network(home)
    _check_operator(operator)
    if is_provider and not machine_report()["can_execute"]:
        fix = "run quorate doctor to see what is missing, or omit --provider"
        raise UnsupportedMachine("jobs cannot run in a jail on this machine", field="provider", fix=fix)
    public, configs = new_network.plan_founder_configs(home, listen, public_host, RULES)
    with lock_home(home):
        if (home / CARD).exists():
            card, was_provider = read_card_file(home / CARD)
            if (card.operator, card.address, was_provider) != (operator, str(public[0]), is_provider):
                option = f"{'with' if was_provider else 'without'} --provider"
                message = f"this machine already has a card, as {card.operator} at {card.address}, {option}"
                raise InvalidField(message, field="card", fix=AGAIN)
            return card
        with new_network.whole_or_nothing(home, PROCESSES):
            for config in configs:
                make_private_folder(config.folder)
                sells = is_provider and config.name == "node"
                save_config(replace(config, roles=("provider", *config.roles)) if sells else config)
            if is_provider:
                worker_keys_in(home / "node")
            authority, identities = new_network.create_certificates(home, PROCESSES, _now_ms(), os.urandom(8).hex())
            card = FoundingCard(
                operator=operator,
                address=str(public[0]),
                authority_pem=authority.certificate_pem,
                node=identities["node"].bundle,
                user=ensure_user_identity(home / "client").bundle,
                validator=identities["validator"].bundle,
                seat=make_validator_keys(home / "validator", None, founds=True),
                created_ms=_now_ms(),
            )
            replace_file(home / CARD, CardFile(card, is_provider).to_bytes())
    return card


def read_card_file(path: Path) -> CardFile:
    """Read and check a file that `quorate network card` wrote. Raise InvalidField if it cannot be used."""
    fix = "pass a file that quorate network card wrote"
    data = read_bytes(path, "card", FoundingCard.size_max, fix)
    try:
        card = decode(data.removeprefix(PROVIDER_MARK), FoundingCard)
        _check_operator(card.operator)
        endpoint = consecutive_addresses(card.address, 4)[0]
        check_point(card.seat.draw, "draw")
        for bundle in (card.node, card.user, card.validator):
            check_bundle(bundle)
    except QuorateError:
        raise InvalidField(f"{path} is not a founder's card, or is damaged", field="card", fix=fix) from None
    if endpoint.is_wildcard:
        raise InvalidField(
            f"{path} contains the wildcard address {endpoint}, which other machines cannot connect to",
            field="card",
            fix=fix,
        )
    if not is_usual_authority(card.authority_pem) or not is_evm_key(card.seat.evm):
        raise InvalidField(f"{path} has an unusable certificate or key", field="card", fix=fix)
    if card.created_ms > _now_ms() + CLOCK_SKEW_MS_MAX:
        raise InvalidField(f"{path} is dated in the future", field="card", fix="set the clocks of both machines")
    return CardFile(card, data.startswith(PROVIDER_MARK))


def found_together(
    home: Path, cards: Sequence[FoundingCard], threshold: int | None = None, providers: Collection[str] = ()
) -> Genesis:
    """Write and return the network's genesis, without starting the node. Until the first start, another call replaces
    the genesis. `providers` names the founders whose nodes also run jobs."""
    given = [CardFile(card, card.operator in providers) for card in cards]
    with lock_home(home), disk_errors(home):
        if any(home.glob("*/store.db")) or not (home / CARD).exists():
            new_network.require_no_network(home)
        if not (home / CARD).exists() or (own := read_card_file(home / CARD)) not in given:
            raise InvalidField(
                "this machine's own card is not among the given cards (the files that describe the founders of a new "
                "network)",
                field="cards",
                fix="add the card that quorate network card wrote on this machine",
            )
        cards = sorted(cards, key=lambda card: card.operator)
        genesis = joint_genesis(cards, threshold, providers)
        others = [str(one) for card in cards if card != own.card for one in consecutive_addresses(card.address, 3)[1:]]
        governors = Desks(0, tuple(Governor(node_id(card.node), card.authority_pem, card.address) for card in cards))
        for name in PROCESSES:
            config = replace(load_config(home / name / "config.json"), home=str(home))
            save_config(replace(config, connect=(config.connect[0], *others)))
            save_endpoints(config.folder, governors)
            replace_file(config.folder / ROOTS, b"".join(sorted(card.authority_pem for card in cards)))
        write_format(home)
        replace_file(home / "network.cbor", encode(genesis))
    return genesis


def joint_genesis(cards: Sequence[FoundingCard], threshold: int | None, providers: Collection[str] = ()) -> Genesis:
    """Build the genesis. Its seed hashes the cards, so equal network ids imply equal addresses and certificates."""
    if not 2 <= len(cards) <= GOVERNORS_MAX:
        raise InvalidField(
            f"a network cannot be founded with {len(cards)} card(s)",
            field="cards",
            limit=f"2 to {GOVERNORS_MAX}",
            fix="pass one card for each founding organisation",
        )
    accounts = [account for card in cards for account in _accounts(card, is_provider=card.operator in providers)]
    _require_distinct("name", [account.name for account in accounts])
    _require_distinct("address", [one for card in cards for one in consecutive_addresses(card.address, 4)])
    _require_distinct("key", [key for card in cards for key in (card.seat.vote, card.seat.draw, card.seat.evm)])
    _require_distinct("certificate", [card.authority_pem for card in cards])
    if len({len(card.seat.vote) for card in cards}) > 1:
        raise InvalidField(
            "the founders' cards contain two different kinds of voting keys",
            field="cards",
            fix="create all cards with the same release",
        )
    accounts[0] = replace(accounts[0], balance_micro=MicroCredits(new_network.TREASURY_MICRO))
    governors = tuple(node_id(card.node) for card in cards)
    name, created_ms = "+".join(card.operator for card in cards), max(card.created_ms for card in cards)
    rules = new_network.bare_genesis(name, governors[0], created_ms, RULES)
    approvals = len(cards) // 2 + 1 if threshold is None else threshold
    if not 1 <= approvals <= len(cards):
        raise InvalidField(
            f"a threshold of {approvals} is out of range for the number of founders who must approve a change to the "
            "network",
            field="threshold",
            limit=f"1 to {len(cards)}",
            fix="omit --threshold",
        )
    genesis = replace(
        rules,
        ledger=tuple(card.validator for card in cards),
        validators=tuple(card.seat for card in cards),
        accounts=tuple(accounts),
        joining=replace(rules.joining, governors=governors, approvals=approvals),
        seed=digest("founding cards", *map(value_digest, cards)),
    )
    genesis_state(genesis)  # raises if the ledger would reject this genesis at startup
    return genesis


def _accounts(card: FoundingCard, *, is_provider: bool) -> Iterator[GenesisAccount]:
    name, nothing = card.operator, MicroCredits(0)
    stake, gift = MicroCredits(new_network.VOTING_STAKE_MICRO), MicroCredits(new_network.CREDITS_MICRO)
    role, node_stake = ("provider", stake) if is_provider else ("node", nothing)
    yield GenesisAccount(card.node, role, name, name, name, nothing, node_stake)
    yield GenesisAccount(card.validator, "validator", f"{name}-validator", name, name, nothing, stake)
    yield GenesisAccount(card.user, "requester", f"{name}-client", name, name, gift, nothing)


def _check_operator(operator: str) -> None:
    for name in (operator, f"{operator}-validator"):
        check_name(name, "operator")
    if operator in (UNINVITED, "sequencer"):
        raise InvalidField(f"the operator name {operator} is reserved", field="operator", fix="choose another name")


def _require_distinct(what: str, values: Sequence[object]) -> None:
    if len(set(values)) < len(values):
        raise InvalidField(
            f"two cards have the same {what}, but each founder of a network needs its own",
            field="cards",
            fix="pass one card for each organisation",
        )


def _now_ms() -> Millis:
    return Millis(time.time_ns() // 1_000_000)
