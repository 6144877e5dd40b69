"""The state of the ledger before its first block."""

from __future__ import annotations

import msgspec

from quorate.crypto.digests import digest, value_digest
from quorate.crypto.signing import check_bundle, node_id
from quorate.errors import InvalidField
from quorate.ledger.immutable_map import Table
from quorate.ledger.state import Account, ContractRecord, Past, State, key_parts
from quorate.ledger.treasury import make_treasury_common
from quorate.ledger.validator_set import first_validator_set
from quorate.market.amount_formatting import in_credits
from quorate.model.contracts.contract import ID_BYTES
from quorate.model.network import Genesis
from quorate.model.protocols import require_supported_protocol
from quorate.model.serialization.minimum_protocol import protocol_of
from quorate.model.units import AMOUNT_MAX, HOUR_MS, Digest, NodeId


def _build_first_accounts(genesis: Genesis) -> tuple[Table[NodeId, Account], Table[bytes, NodeId], Table[bytes, bytes]]:
    """Return three tables for a new ledger: the accounts by id, the owner of each public key, and the full id for each
    16-byte short id. Raise InvalidField if a key or an id is used twice.
    """
    accounts: Table[NodeId, Account] = Table()
    components: Table[bytes, NodeId] = Table()
    ids: Table[bytes, bytes] = Table()
    for item in genesis.accounts:
        check_bundle(item.bundle)
        key = node_id(item.bundle)
        if item.bundle.suite not in genesis.suites:
            raise InvalidField(
                f"an account uses the signature suite {item.bundle.suite}, which the genesis does not allow",
                field="accounts",
                limit=", ".join(genesis.suites),
            )
        for part in key_parts(item.bundle):
            if part in components:
                raise InvalidField(
                    "the genesis uses one key in two accounts", field="accounts", fix="create new keys for each account"
                )
            components = components.put(part, key)
        if key[:ID_BYTES] in ids:
            raise InvalidField(
                "the genesis has two accounts with one id",
                field="accounts",
                fix="create new keys for one of the accounts",
            )
        ids = ids.put(key[:ID_BYTES], key)
        account = Account(
            bundle=item.bundle,
            role=item.role,
            operator=item.operator,
            balance_micro=item.balance_micro,
            stake_micro=item.stake_micro,
        )
        accounts = accounts.put(key, msgspec.structs.replace(account, name=item.name, neighbourhood=item.neighbourhood))
    return accounts, components, ids


def _build_first_contracts(
    genesis: Genesis, ids: Table[bytes, bytes]
) -> tuple[Table[Digest, ContractRecord], Table[bytes, bytes]]:
    """Return the contracts with which a new ledger starts, and `ids` (full ids by 16-byte short id) with theirs added.
    Raise InvalidField if an id is taken.
    """
    contracts: Table[Digest, ContractRecord] = Table()
    for item in genesis.contracts:
        if item.contract[:ID_BYTES] in ids:
            raise InvalidField(
                "the id of a contract in the genesis is already taken",
                field="contracts",
                fix="list each contract only once",
            )
        holders = (genesis.joining.authority,)
        record = ContractRecord(
            deployment=item.deployment,
            state=item.state,
            version=item.version,
            balance_micro=item.balance_micro,
            holders=holders,
            storage_micro=0,
        )
        contracts = contracts.put(item.contract, record)
        ids = ids.put(item.contract[:ID_BYTES], item.contract)
    return contracts, ids


def _compute_supply(genesis: Genesis) -> int:
    """Return all money that the genesis creates, in micro-credits. Raise InvalidField above `AMOUNT_MAX`."""
    supply = sum(item.balance_micro + item.stake_micro for item in genesis.accounts)
    supply += sum(item.balance_micro for item in genesis.contracts)
    if supply > AMOUNT_MAX:
        raise InvalidField(
            f"the genesis creates {in_credits(supply)}, which is more than a ledger can hold",
            field="accounts",
            limit=f"{in_credits(AMOUNT_MAX)} in total",
        )
    return supply


def genesis_state(genesis: Genesis, past: Past | None = None) -> State:
    """Return a new ledger's state; `past` is its archive. Raise InvalidField or BadSignature for a bad genesis."""
    network = value_digest(genesis)
    require_supported_protocol(genesis.version)
    if (needed := protocol_of(genesis)) > genesis.version:
        raise InvalidField(
            f"the fields of this genesis need protocol {needed}",
            field="version",
            fix=f"create the network with version {needed}",
        )
    accounts, components, ids = _build_first_accounts(genesis)
    if genesis.joining.authority in accounts and genesis.joining.treasury not in accounts:
        raise InvalidField(
            "the treasury is not an account of the genesis (the network's founding configuration)",
            field="treasury",
            fix="specify one of its accounts, such as the authority's",
        )
    contracts, ids = _build_first_contracts(genesis, ids)
    supply = _compute_supply(genesis)
    state = State(
        network=network,
        genesis=genesis,
        sequencers=frozenset(node_id(bundle) for bundle in genesis.ledger),
        supply_micro=supply,
        digest=digest("ledger genesis", network),
        height=0,
        time_ms=genesis.created_ms,
        accounts=accounts,
        components=components,
        changes=Table(),
        contracts=contracts,
        ids=ids,
        offers=Table(),
        offers_version=0,
        rosters=Table(),
        escrows=Table(),
        undrawn=Table(),
        undrawn_panels=Table(),
        jobs=Table(),
        asks=Table(),
        channels=Table(),
        services=Table(),
        service_names=Table(),
        undrawn_services=Table(),
        answered=Table(),
        used=Table(),
        ticket_funds=Table(),
        purchases=Table(),
        ticket_buyers=Table(),
        spent_tickets=Table(),
        note_trees=Table(),
        notes=Table(),
        note_owners=Table(),
        spent_notes=Table(),
        noted_jobs=Table(),
        scores=Table(),
        lost_scores=Table(),
        cases=Table(),
        active_hours=0,
        pot_micro=0,
        pot_hour=0,
        earners=Table(),
        roll=None,
        council=first_validator_set(genesis),
        events=0,
        swept_hour=genesis.created_ms // HOUR_MS,
        past=past,
    )
    _check_governors(state)
    return make_treasury_common(state) if genesis.joining.governors else state


def _check_governors(state: State) -> None:
    """Raise InvalidField unless the governors, the accounts that administer a new network, have different operators,
    include its founder (the `authority`), and are enough for the required approvals."""
    rule = state.genesis.joining
    operators = {state.accounts[key].operator for key in rule.governors if key in state.accounts}
    if len(operators) < len(rule.governors) or (rule.governors and rule.authority not in rule.governors):
        raise InvalidField(
            "in the network's genesis, the governors must be accounts of different operators, and must include the "
            "authority",
            field="governors",
        )
    if not 1 <= rule.approvals <= (count := len(state.governors.members)):
        raise InvalidField(
            f"the genesis requires {rule.approvals} approval(s) from its {count} governor(s), which is out of range",
            field="approvals",
            limit=f"1 to {count}",
        )
