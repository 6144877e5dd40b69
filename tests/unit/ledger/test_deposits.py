"""Who pays for the results and proofs that go through the ledger."""

from __future__ import annotations

from typing import Any

import pytest
from msgspec.structs import replace
from tests.support.ledger.ledger_proofs import ProvedDeal
from tests.support.ledger.ledger_world import BOND, WINDOWS, Claim, Deal, World
from tests.support.verification.proved_jobs import other_result

from quorate.crypto.digests import blob_digest, digest
from quorate.ledger import state
from quorate.ledger.escrows import deposits
from quorate.ledger.invariants import check
from quorate.ledger.rate_limits import RESULT_PARTS, WAIVED_KIB, consume_quota
from quorate.ledger.stakes import start_unbonding
from quorate.ledger.storage.snapshot import pack_snapshot, unpack_snapshot
from quorate.model.payments.money import WHY
from quorate.model.transaction import RESULT_PART_BYTES, CloseForced, Equivocation, PostResultPart, Remove
from quorate.model.units import KIB, MIB, NodeId

PRICE = 110
BALANCE, STAKE = 1_000, 20_000
"""What a provider has at first."""


class Job:
    """A job whose members agree on a result of `size_bytes`. A KiB costs one micro-credit."""

    def __init__(self, size_bytes: int, members: int = 1, kibibyte_micro: int = 1_024, **changes: Any) -> None:
        self.world = world = World(kibibyte_micro=kibibyte_micro, **changes)
        terms = {"settle_by_ms": world.now + 600_000}
        self.deal = world.open(k=members, terms=terms) if members > 1 else world.open("trust", terms=terms)
        self.claims = [self.sized(self.deal.claim(member), size_bytes) for member in self.deal.cohort()]
        self.first = self.claims[0].member
        self.before = {key: self.wealth(key) for key, _ in world.state.accounts.items()}
        self.escrow_micro = world.state.escrows[self.deal.id].balance_micro

    def sized(self, claim: Claim, size_bytes: int) -> Claim:
        result = claim.member[:1] * size_bytes
        body = replace(claim.opening.body, result_digest=blob_digest(result), result_bytes=size_bytes)
        return self.deal.claim_of(claim.member, 1, body, result)

    def post(self, member: NodeId, value: Any) -> str:
        status = self.world.status(self.world.identities[member], value)
        check(self.world.state)
        return status

    def force(self, after_ms: int = deposits.PATIENCE_MS) -> None:
        """The first member forces the round, and all reveal. A small result goes with its reveal."""
        self.world.wait(after_ms)
        assert self.post(self.first, self.deal.force(self.claims[0], self.deal.close(self.claims))) == "ok"
        for claim in self.claims[1:]:
            assert self.post(claim.member, self.deal.force_commit(claim)) == "ok"
        self.world.wait(WINDOWS.commit_ms + 1)
        for claim in self.claims:
            result = claim.result if len(claim.result) <= 256 * KIB else b""
            assert self.post(claim.member, self.deal.reveal(claim, result)) == "ok"

    def upload(self, parts: int | None = None, place: int = 0) -> str:
        claim = self.claims[place]
        nonce = digest("attempt", b"%d" % self.world.state.height)
        for offset in range(0, len(claim.result), RESULT_PART_BYTES)[:parts]:
            data = claim.result[offset : offset + RESULT_PART_BYTES]
            part = PostResultPart(self.world.network, self.deal.id, nonce, len(claim.result), 0, offset, data)
            if (status := self.post(claim.member, part)) != "ok":
                return status
        return "ok"

    def close(self) -> None:
        self.world.wait(700_000)
        assert self.post(self.world.node.node_id, CloseForced(self.world.network, self.deal.id)) == "ok"

    def wealth(self, key: NodeId) -> int:
        return self.world.balance(key) + self.world.stake(key) + self.world.state.accounts[key].leaving_micro

    def gain(self, key: NodeId) -> int:
        return self.wealth(key) - self.before[key]

    @property
    def cost(self) -> int:
        """What the requester has paid."""
        return self.escrow_micro - self.gain(self.world.requester.node_id)

    @property
    def burnt(self) -> int:
        return self.world.state.council.burnt_micro


def movements(world: World, key: NodeId) -> dict[str, int]:
    found = {moved.why: moved.amount_micro for moved in world.state.accounts[key].movements}
    assert found.keys() <= WHY.keys()
    return found


def set_funds(world: World, key: NodeId, balance_micro: int, stake_micro: int) -> None:
    """Leaves an account with these funds, of which the stake is lent. The rest goes to the node."""
    rest = world.balance(key) + world.stake(key) - balance_micro - stake_micro
    changed = state.with_account(
        world.state, key, balance_micro=balance_micro, stake_micro=stake_micro, lent_micro=stake_micro
    )
    world.state = state.credit_account(changed, world.node.node_id, rest)


def test_a_silent_requester_pays_the_fee_and_members_get_their_deposits_back() -> None:
    job = Job(200 * KIB, members=3)
    job.force()
    assert [job.gain(claim.member) for claim in job.claims] == [-200] * 3
    job.close()
    assert [job.gain(claim.member) for claim in job.claims] == [PRICE] * 3
    assert (job.cost, job.burnt) == (3 * PRICE + 600, 600)
    assert movements(job.world, job.world.requester.node_id) == {"job": -3 * PRICE, "ledger fee": -200}
    job.world.crash()


def test_a_member_with_only_lent_stake_gets_it_back_as_stake() -> None:
    job = Job(2 * MIB)
    set_funds(job.world, job.first, 0, BOND)
    job.force()
    assert job.upload() == "ok"
    assert job.world.stake(job.first) == BOND - 2_048
    job.close()
    assert (job.world.balance(job.first), job.world.stake(job.first)) == (PRICE, BOND)
    assert job.world.state.accounts[job.first].offers


def test_a_member_that_is_removed_meanwhile_gets_its_deposit_as_leaving_stake() -> None:
    job = Job(2 * MIB)
    job.force()
    job.upload()
    assert job.post(job.world.node.node_id, Remove(job.world.network, job.first)) == "ok"
    job.close()
    assert (job.gain(job.first), job.world.state.accounts[job.first].leaving_micro) == (PRICE, STAKE)


def test_a_member_without_money_may_reveal_but_not_upload() -> None:
    small = Job(200 * KIB)
    set_funds(small.world, small.first, 0, 0)
    small.force()
    small.close()
    assert (small.wealth(small.first), small.burnt) == (PRICE, 200)
    for funds, status in ((2_047, "balance_too_low"), (2_048, "ok")):
        large = Job(2 * MIB)
        set_funds(large.world, large.first, 0, funds)
        large.force()
        assert large.upload(parts=1) == status


def test_an_upload_that_the_quota_would_end_does_not_begin() -> None:
    for left, status in ((3, "quota_used"), (4, "ok")):
        job = Job(2 * MIB)
        job.force()
        job.world.state = consume_quota(job.world.state, RESULT_PARTS, job.first, uses=RESULT_PARTS.most - left)
        assert job.upload(parts=1) == status


def test_an_abandoned_upload_costs_its_member() -> None:
    job = Job(2 * MIB)
    job.force()
    job.upload(parts=3)
    job.close()
    assert movements(job.world, job.first) == {"attempt": 20, "lost deposit": -1_536}
    assert (job.gain(job.first), job.cost) == (20 - 1_536, 20)


def test_the_requester_pays_for_only_one_of_several_attempts() -> None:
    job = Job(2 * MIB)
    job.force()
    for parts in (3, 2, 4):
        nonce = digest("begin", bytes(parts))
        assert job.post(job.first, PostResultPart(job.world.network, job.deal.id, nonce, 2 * MIB, 0, 0, b"")) == "ok"
        assert job.upload(parts) == "ok"
    job.close()
    assert (job.gain(job.first), job.cost) == (PRICE - 5 * 512, PRICE + 2_048)


def test_a_requester_cannot_take_a_deposit_by_settling_during_the_upload() -> None:
    job = Job(2 * MIB)
    job.force()
    job.upload(parts=3)
    assert job.post(job.world.node.node_id, job.deal.settle(job.claims)) == "ok"
    assert (job.gain(job.first), job.cost) == (PRICE, PRICE + 1_536)


def test_a_member_that_forces_too_early_pays_for_all() -> None:
    job = Job(200 * KIB, members=3)
    job.force(after_ms=deposits.PATIENCE_MS - deposits.CLOCK_MARGIN_MS - 1)
    job.close()
    assert [job.gain(claim.member) for claim in job.claims] == [PRICE - 1_024 - 600, PRICE, PRICE]
    assert job.cost == 3 * PRICE


def test_a_member_may_force_at_once_if_the_requester_cancels() -> None:
    job = Job(200 * KIB)
    assert job.post(job.world.node.node_id, job.deal.cancel()) == "ok"
    job.force(after_ms=0)
    job.close()
    assert job.gain(job.first) == PRICE


def test_a_dissenter_pays_for_its_own_result() -> None:
    job = Job(200 * KIB, members=4)
    liar = job.claims[3].member
    job.claims[3] = job.sized(job.deal.claim(liar, tag="wrong"), 200 * KIB)
    job.force()
    job.close()
    assert (job.gain(liar), job.cost) == (-200, 3 * PRICE + 600)


@pytest.mark.parametrize("waivable_kib", [WAIVED_KIB.most, 100, 0])
def test_beyond_its_escrow_a_requester_pays_nothing_and_the_member_beyond_its_quota(waivable_kib: int) -> None:
    job = Job(4 * MIB, kibibyte_micro=4_096)
    job.force()
    job.upload()
    job.world.state = consume_quota(job.world.state, WAIVED_KIB, job.first, uses=WAIVED_KIB.most - waivable_kib)
    job.close()
    unpaid = 4 * 4_096 - (job.escrow_micro - PRICE)
    assert unpaid > 400
    assert (job.cost, job.gain(job.first)) == (job.escrow_micro, PRICE - max(0, unpaid - 4 * waivable_kib))


def test_accomplices_save_no_fee_by_passing_on_the_bond() -> None:
    job = Job(2 * MIB)
    job.force()
    job.upload()
    proof = Equivocation(job.world.network, job.deal.close(job.claims), job.deal.abort())
    assert job.post(job.first, proof) == "ok"
    job.close()
    assert job.cost - job.gain(job.first) == job.burnt == 2_048


def test_protocol_12_charges_nothing_and_its_rows_have_no_new_field() -> None:
    job = Job(2 * MIB, protocol=12)
    job.force(after_ms=0)
    job.upload()
    assert b"deposits" not in pack_snapshot(job.world.state, job.world.journal.edge())
    job.close()
    assert (job.gain(job.first), job.cost) == (PRICE, PRICE)


def test_an_upload_that_spans_the_upgrade_is_charged_from_there() -> None:
    job = Job(2 * MIB, protocol=12)
    job.force(after_ms=0)
    job.upload(parts=3)
    job.world.state = state.replace(job.world.state, upgraded_to=13)
    last = job.claims[0].result[-RESULT_PART_BYTES:]
    part = PostResultPart(job.world.network, job.deal.id, job.deal.id, 2 * MIB, 0, 3 * RESULT_PART_BYTES, last)
    assert job.post(job.first, part) == "ok"
    job.close()
    assert (job.gain(job.first), job.cost) == (PRICE, PRICE + 512)


def test_a_snapshot_keeps_deposits() -> None:
    job = Job(200 * KIB, archived=True)
    job.force()
    world = job.world
    assert world.archive is not None
    loaded, _ = unpack_snapshot(pack_snapshot(world.state, world.journal.edge()), world.genesis, world.archive)
    assert loaded.escrows[job.deal.id].deposits == world.state.escrows[job.deal.id].deposits
    check(loaded)


# Proofs. A check costs 10 micro-credits in these worlds, and each MiB another 10.


def end(deal: Deal) -> None:
    world = deal.world
    world.wait(deal.agreement.settle_by_ms - world.now + WINDOWS.reveal_ms)
    assert world.status(world.node, CloseForced(world.network, deal.id)) == "ok"
    check(world.state)


@pytest.mark.slow
def test_a_silent_requester_pays_for_the_check_of_a_valid_proof() -> None:
    deal = ProvedDeal()
    world = deal.world
    deal.forced(deal.true())
    assert world.status(world.identities[deal.first], deal.check(deal.true())) == "ok"
    held = BALANCE - world.balance(deal.first)
    assert held > 10
    end(deal)
    earned = movements(world, deal.first)
    assert (list(earned), world.balance(deal.first)) == (["price"], BALANCE + earned["price"])
    assert movements(world, world.requester.node_id)["ledger fee"] == -held == -world.state.council.burnt_micro


@pytest.mark.slow
def test_a_false_proof_costs_its_member_a_fee_that_the_accuser_does_not_get() -> None:
    deal = ProvedDeal()
    world = deal.world
    set_funds(world, world.requester.node_id, 0, 0)
    assert world.status(world.requester, deal.check(other_result(deal.true()))) == "ok"
    fee = world.state.council.burnt_micro
    assert fee > 10
    assert movements(world, deal.first) == {"proof check": -fee, "false proof": -BOND}
    assert world.balance(world.requester) == BOND
    check(world.state)


@pytest.mark.slow
def test_a_false_report_is_paid_from_the_escrow_or_else_from_the_balance() -> None:
    deal = ProvedDeal()
    world = deal.world
    assert world.status(world.node, deal.check(deal.true())) == "ok"
    assert world.status(world.node, deal.settle([deal.signed(deal.true())])) == "ok"
    assert movements(world, world.requester.node_id)["ledger fee"] == -world.state.council.burnt_micro < -10
    late = ProvedDeal()
    world = late.world
    assert world.status(world.node, late.settle([late.signed(late.true())])) == "ok"
    set_funds(world, world.requester.node_id, 10, 0)
    assert world.status(world.requester, late.check(late.true())) == "balance_too_low"
    set_funds(world, world.requester.node_id, 20, 0)
    assert world.status(world.node, late.check(late.true())) == "ok"
    assert movements(world, world.requester.node_id)["false report"] == -world.state.council.burnt_micro < -10
    assert world.stake(late.first) == STAKE
    check(world.state)


@pytest.mark.parametrize("is_withdrawing", [False, True])
def test_an_early_forcer_pays_also_from_stake_that_it_withdraws(is_withdrawing: bool) -> None:
    job = Job(200 * KIB, members=3)
    set_funds(job.world, job.first, 0, STAKE)
    job.world.state = start_unbonding(job.world.state, job.first, STAKE if is_withdrawing else 0)
    job.force(after_ms=1)
    job.close()
    assert job.wealth(job.first) == STAKE + PRICE - deposits.FLAT_KIB - 3 * 200
    assert job.cost == 3 * PRICE


def test_a_deposit_leaves_the_sureties_of_other_jobs() -> None:
    job = Job(2 * MIB)
    set_funds(job.world, job.first, 0, STAKE)
    surety = state.Surety(amount_micro=STAKE - 100, until_ms=job.world.now + 10**9)
    job.world.state = state.with_account(job.world.state, job.first, sureties=(surety,))
    job.force()
    assert job.upload() == "balance_too_low"
