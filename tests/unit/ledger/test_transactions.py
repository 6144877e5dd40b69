"""The flags in the table of transactions. A wrong one would let replicas of two releases part ways."""

from tests.support.ledger.ledger_members import removal
from tests.support.ledger.ledger_world import World
from tests.support.values import made

from quorate.ledger.transactions import TRANSACTIONS

NEW_FOR_MEMBERS = {
    "Anchor", "Deploy", "DepositStake", "OpenChannel", "OpenEscrow", "OpenService", "PostOffer", "SpendNote",
    "TicketKey",
}  # fmt: skip


def test_a_removed_member_begins_nothing_new():
    world = World()
    gone = world.providers[0]
    assert world.status(world.node, removal(world, gone)) == "ok"
    kinds = {row.kind.__name__: row.kind for row in TRANSACTIONS.values()}
    for name in sorted(NEW_FOR_MEMBERS | {"CallRoll", "DrawPanel"}):
        assert world.status(gone, made(kinds[name], network=world.network)) == "removed", name


def flagged(flag):
    return {row.kind.__name__ for row in TRANSACTIONS.values() if getattr(row, flag)}


def test_a_full_disk_puts_off_all_that_adds_rows_and_nothing_that_ends_a_job():
    """A job can end without the parts of a large result."""
    of_accounts = {"AddNote", "BuyTicket", "HoldShares", "NameRecovery", "Register", "TakeStake", "TransferCredits"}
    assert flagged("is_new_work") == NEW_FOR_MEMBERS | of_accounts | {"PostResultPart", "ShieldPayouts"}


def test_few_transactions_need_no_account():
    assert flagged("is_open_to_strangers") == {"Register"}
    assert flagged("is_open_to_sequencers") == {"Expire", "CloseForced", "RetireSequencer"}
