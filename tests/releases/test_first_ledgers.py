"""Today adds the ledgers of release 0.1.0 up to what their own rules had at the end."""

from __future__ import annotations

import contextlib
import lzma
import sqlite3
from pathlib import Path

import cbor2
import pytest

from quorate.legacy.balances import Books
from quorate.legacy.stores import OldStore
from quorate.legacy.values import Genesis
from quorate.model.serialization.codec import decode

pytestmark = pytest.mark.slow

LEDGERS = Path(__file__).with_name("0.1.0") / "ledgers.cbor.xz"


def books_of(folder: Path, genesis: bytes, rows: list[list[object]]) -> Books:
    (folder / "store.db").unlink(missing_ok=True)
    with contextlib.closing(sqlite3.connect(folder / "store.db")) as database, database:
        database.execute("PRAGMA synchronous=OFF")
        database.execute("CREATE TABLE rows (kind TEXT, key BLOB, value BLOB, PRIMARY KEY (kind, key))")
        database.executemany("INSERT OR REPLACE INTO rows VALUES (?, ?, ?)", rows)
    with contextlib.closing(OldStore(folder)) as store:
        return Books(decode(genesis, Genesis), store)


def test_each_account_and_contract_has_what_it_had(tmp_path: Path) -> None:
    ledgers = cbor2.loads(lzma.decompress(LEDGERS.read_bytes()))
    assert len(ledgers) > 30
    for number, said in enumerate(ledgers):
        books = books_of(tmp_path, said["genesis"], said["rows"])
        for requester, held, _ in said["open_escrows"]:
            said["accounts"][requester][0] += held
        found = {key: [one.balance_micro, one.stake_micro] for key, one in books.accounts.items()}
        assert sum(map(sum, found.values())) == sum(map(sum, said["accounts"].values())), number
        # A bond that was lost in an open escrow comes back with it.
        assert found == said["accounts"] or any(is_slashed for *_, is_slashed in said["open_escrows"]), number
        assert {key: [it.state, it.version, it.balance_micro] for key, it in books.contracts.items()} == said["heads"]
        assert books.open_escrows == len(said["open_escrows"]), number
