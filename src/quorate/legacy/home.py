"""Migrates a home directory of release 0.1.0 to the current format.

Later ledgers cannot replay the old blocks. So a new network is created with the old keys, and its genesis has the old
ledger's final state. Accounts and contracts keep their ids, because the states of contracts contain such ids.
"""

from __future__ import annotations

import contextlib
import os
import re
import shutil
from collections.abc import Iterator
from pathlib import Path

from msgspec.structs import asdict, replace

from quorate.client.drafting.defaults import PAIR, QUORUM, SMALL_QUORUM, TRUST
from quorate.client.keys.keyring import Keyring
from quorate.crypto.digests import value_digest
from quorate.crypto.signing import node_id
from quorate.errors import WrongKey
from quorate.files.keys import read_secret, write_secret
from quorate.files.private import make_private_folder, replace_file
from quorate.home.config import load_genesis
from quorate.home.paths import FIRST_JOBS
from quorate.legacy import values
from quorate.legacy.archive import make_list
from quorate.legacy.balances import Books
from quorate.legacy.keys import identity_in
from quorate.legacy.stores import STORE, OldStore, blob_file, copy_store, has_log, reading
from quorate.model.contracts.contract import Deployment, GenesisContract
from quorate.model.demands import Proof
from quorate.model.network import Genesis, GenesisAccount, Windows
from quorate.model.serialization.codec import decode, encode
from quorate.model.units import Digest, MicroCredits
from quorate.node.deployment.new_network import Founding, create
from quorate.verify.methods import method_of

REPORT = f"{FIRST_JOBS}/carried.txt"
"""The migration's summary. It is a file, so that a migration that resumes after being killed can still show it."""


def carry_over(old: Path, new: Path) -> None:
    """Migrate the home `old` into the empty directory `new`, and write a summary to `REPORT`.

    `old` is only read, and no process may be using it. Raises WorldError, MissingKey or WrongKey for a bad file.
    """
    with reading(old / "network.cbor"):
        first = decode((old / "network.cbor").read_bytes(), values.Genesis)
    users, providers = _list_numbered(old, "client"), _list_numbered(old, "provider")
    _carry_keys(old, new, first, [*users, "sequencer", "node", *providers])
    archive = new / FIRST_JOBS
    _carry_node(old, archive)
    with _ledger_store(old / "sequencer", new / "ledger") as store:
        with reading(old / "sequencer" / STORE):
            books = Books(first, store)
        with reading(old / "node" / STORE):
            jobs = make_list(archive, books)
    founding = Founding(Windows(**asdict(first.windows)), first.epoch_ms, len(users), operators=tuple(providers))
    genesis = create(new, ["sequencer", "node", *providers], founding)
    genesis = _with_books(replace(genesis, name=first.name), books)
    replace_file(new / "network.cbor", encode(genesis))
    load_genesis(new)  # Reject too many accounts or contracts now, while the old home is still in place.
    for user in users:
        _note_contracts(new / user, books)
    lacking = _carry_contract_bytes(books, archive, [old / name for name in providers], new / "node")
    report = (
        f"carried {len(books.accounts)} accounts, {len(books.contracts)} contract(s) and {jobs} job(s), with their ids",
        *([f"{books.open_escrows} open escrow(s) went back to their requesters"] if books.open_escrows else []),
        *(f"no node of 0.1.0 had the program and the state of contract {key.hex()}" for key in lacking),
        f"the network has a new id; the receipts of 0.1.0 keep theirs, {value_digest(first).hex()}",
    )
    replace_file(new / REPORT, "".join(f"{line}\n" for line in report).encode())


def _list_numbered(home: Path, name: str) -> list[str]:
    found = (path.name for path in home.iterdir() if re.fullmatch(rf"{name}(-[0-9]+)?", path.name))
    return sorted(found, key=lambda folder: (len(folder), folder))


def _carry_keys(old: Path, new: Path, first: values.Genesis, folders: list[str]) -> None:
    """Copy the keys and each user's job files. Skip certificates: they are reissued, and no stored data needs them."""
    known = {values.node_id(bundle) for bundle in (*first.ledger, *(one.bundle for one in first.accounts))}
    for name in folders:
        identity = identity_in(old / name)
        if identity.node_id not in known:
            text = f"{old / name / 'identity.key'} is of no founder of this network"
            raise WrongKey(text, field="key", fix="restore it from a copy, or move its folder out of the home")
        write_secret(new / name / "identity.key", identity.to_bytes())
        if name.startswith("provider"):
            write_secret(new / name / "seal.key", read_secret(old / name / "seal.key"))
        for inside in ("jobs", "submitted"):
            _link_files(old / name / inside, new / name / inside)


def _carry_node(old: Path, archive: Path) -> None:
    make_private_folder(archive)
    copy_store(old / "node", archive)
    shutil.copy(old / "network.cbor", archive)
    shutil.copy(old / "node" / "identity.key", archive)
    for folder in (old / "node" / "blobs").glob("[0-9a-f][0-9a-f]"):
        _link_files(folder, archive / "blobs" / folder.name)


def _link_files(folder: Path, target: Path) -> None:
    """Hard-link the files of `folder` into `target` to save space, or else copy them. The files must never change."""
    if not folder.is_dir():
        return
    make_private_folder(target)
    for name in os.listdir(folder):
        try:
            os.link(f"{folder}/{name}", f"{target}/{name}")
        except OSError:
            shutil.copy(folder / name, target)


@contextlib.contextmanager
def _ledger_store(folder: Path, scratch: Path) -> Iterator[OldStore]:
    with contextlib.ExitStack() as held:
        if has_log(folder):
            make_private_folder(scratch)
            held.callback(shutil.rmtree, scratch)
            copy_store(folder, scratch)
        yield held.enter_context(contextlib.closing(OldStore(scratch if has_log(folder) else folder)))


def _with_books(genesis: Genesis, books: Books) -> Genesis:
    """Return the genesis with the old contracts and accounts in place of its own, so no money is created."""
    founders = {node_id(one.bundle): one for one in genesis.accounts}
    accounts = []
    for key, holder in books.accounts.items():
        balance, stake = MicroCredits(holder.balance_micro), MicroCredits(holder.stake_micro)
        absent = GenesisAccount(holder.bundle.today(), holder.role, f"account-{key.hex()[:8]}", "", "", balance, stake)
        accounts.append(replace(founders.get(key, absent), balance_micro=balance, stake_micro=stake))
    proof = method_of(_choose_proof(sum(bool(one.operator) for one in accounts))).agreed(genesis)
    contracts = (
        GenesisContract(
            contract=Digest(key),
            deployment=Deployment(**asdict(head.deployment), proof=proof),
            state=head.state,
            version=head.version,
            balance_micro=MicroCredits(head.balance_micro),
        )
        for key, head in books.contracts.items()
    )
    return replace(genesis, accounts=tuple(accounts), contracts=tuple(contracts))


def _choose_proof(providers: int) -> Proof:
    """Return the strongest proof method that the providers allow. Contracts now need one; in 0.1.0 callers chose it."""
    return next((one for one in (QUORUM, SMALL_QUORUM, PAIR) if one.replicas <= providers), TRUST)


def _note_contracts(folder: Path, books: Books) -> None:
    keyring = Keyring(folder)
    user = keyring.identity().node_id
    for key, head in books.contracts.items():
        if head.deployment.deployer == user:
            keyring.note_contract(Digest(key))


def _carry_contract_bytes(books: Books, archive: Path, providers: list[Path], node: Path) -> list[bytes]:
    """Copy each contract's program and state to the new node. Return the contracts for which either is missing."""
    lacking = []
    with contextlib.closing(OldStore(archive)) as store, reading(archive / STORE):
        for key, head in books.contracts.items():
            for named in (head.deployment.contract.program, head.state):
                data = store.blob(named) or next(filter(None, (blob_file(one, named) for one in providers)), None)
                if data is None:
                    lacking.append(key)
                    continue
                make_private_folder(folder := node / "blobs" / named.hex()[:2])
                replace_file(folder / named.hex()[2:], data)
    return list(dict.fromkeys(lacking))
