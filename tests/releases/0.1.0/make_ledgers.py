"""Made ledgers.cbor.xz, once: the ledgers of the tests of release 0.1.0, each with what it held at its end.

    cd CHECKOUT_OF_c45a923 && .venv/bin/python make_ledgers.py OUT

They have what no honest network leaves in a home: lost bonds, forced rounds, transfers, later accounts. Of ledgers
that took the same kinds of transactions with the same kinds of payments, only the first is kept.
"""

from __future__ import annotations

import lzma
import sys
from pathlib import Path

import cbor2
import pytest

from quorate.ledger import blocks
from quorate.ledger.archive import rows
from quorate.model.codec import decode, encode
from quorate.model.ledger_events import Slashed

produce, histories = blocks.produce, {}


def recording(state, journal, batch, context, verify):
    """A history is found by the digest of its state. So a test that tries two ways from one state has two."""
    made = produce(state, journal, batch, context, verify)
    if made.block and (state.height == 0 or state.digest in histories):
        before, kinds, _ = histories.get(state.digest, ((), frozenset(), None))
        block = ("block", made.block.height.to_bytes(8, "big"), encode(made.block))
        settled = [row.value.settlement for row in made.final if row.table == "escrows"]
        kinds |= {posted.noun for posted in made.block.transactions if posted.status == "ok"}
        kinds |= {f"{one.cause} {payment.reason}" for one in settled for payment in one.payments}
        if made.block.transactions[0].noun == "equivocation":
            told = (decode(logged.event, Slashed) for logged in made.replies[0].events)
            kinds |= {tuple(one.amount_micro for one in event.payments) for event in told}
        histories[made.state.digest] = ((*before, block, *rows(made.final, made.block.height, ())), kinds, made.state)
    return made


def as_said(saved, state):
    return {
        "genesis": encode(state.genesis),
        "rows": saved,
        "accounts": {key: [one.balance_micro, one.stake_micro] for key, one in state.accounts.items()},
        "heads": {key: [one.state, one.version, one.balance_micro] for key, one in state.contracts.items()},
        "open_escrows": [
            [one.agreement.requester, one.balance_micro + one.deposit_micro, bool(one.slashed)]
            for one in state.escrows.values()
            if one.settlement is None
        ],
    }


if __name__ == "__main__":
    blocks.produce = recording
    assert pytest.main(["-q", "tests/unit/ledger"]) == 0
    kept = {}
    for saved, kinds, state in histories.values():
        is_open = any(one.settlement is None for one in state.escrows.values())
        kept.setdefault((kinds, is_open), as_said(saved, state))
    Path(sys.argv[1], "ledgers.cbor.xz").write_bytes(lzma.compress(cbor2.dumps(list(kept.values()))))
