"""Signed checkpoints and cosignatures: no byte of them can change unnoticed."""

import pytest

from quorate.errors import BrokenLog, InvalidField
from quorate.products.clauses.audit.signed_checkpoints import (
    NoteSigner,
    TreeHead,
    checked_head,
    cosigned_at_s,
    with_cosignatures,
)

pytestmark = pytest.mark.slow


LOG = NoteSigner("office.example/log", b"\7" * 32)
WITNESS = NoteSigner("red-cross.example", b"\1" * 32, witness=True)
HEAD = TreeHead(LOG.name, 12, bytes(range(32)))
NOTE = with_cosignatures(LOG.checkpoint(HEAD), [WITNESS.cosignature(HEAD, 1_800_000_000)])


def test_a_checkpoint_names_its_log_and_its_witnesses() -> None:
    assert checked_head(NOTE, LOG.key) == HEAD
    assert cosigned_at_s(NOTE, WITNESS.key) == 1_800_000_000
    assert cosigned_at_s(NOTE, NoteSigner(WITNESS.name, b"\2" * 32, witness=True).key) is None


@pytest.mark.parametrize("bit", [1, 32, 128])
def test_no_changed_byte_passes(bit: int) -> None:
    for at in range(len(NOTE)):
        changed = NOTE[:at] + bytes([NOTE[at] ^ bit]) + NOTE[at + 1 :]
        try:
            checked_head(changed, LOG.key)
            assert cosigned_at_s(changed, WITNESS.key) is None
        except BrokenLog:
            continue


def test_other_logs_and_keys_are_refused() -> None:
    for note in (
        NoteSigner(LOG.name, b"\2" * 32).checkpoint(HEAD),
        LOG.checkpoint(HEAD._replace(origin="another/log")),
        HEAD.text() + b"\n",
        NOTE + "\u2014 a A===\n".encode(),
        NOTE * 100,
        NOTE + "\u2014 a AAAAAAAA\n".encode() * 10_000,
        NOTE + "\u2014 ".encode() + b"\xff AAAAAAAA\n",
    ):
        with pytest.raises(BrokenLog, match="checkpoint"):
            checked_head(note, LOG.key)
    with pytest.raises(BrokenLog, match="cosignature"):
        cosigned_at_s(LOG.checkpoint(HEAD) + WITNESS.cosignature(HEAD._replace(size=13), 5), WITNESS.key)
    for key in ("", WITNESS.key, "x" + LOG.key):
        with pytest.raises(InvalidField, match="key of a log"):
            checked_head(NOTE, key)


def test_sixteen_post_quantum_signatures_of_strangers_are_passed_over() -> None:
    note = with_cosignatures(NOTE, [f"\u2014 t\u00e9moin/{number} {'A' * 6_800}\n".encode() for number in range(16)])
    assert (checked_head(note, LOG.key), cosigned_at_s(note, WITNESS.key)) == (HEAD, 1_800_000_000)
