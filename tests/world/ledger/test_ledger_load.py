"""Whoever loads the ledger pays for it, and nobody else waits for the check of a proof."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from random import Random
from traceback import extract_stack
from types import SimpleNamespace
from typing import Any

import pytest
from msgspec.structs import replace
from tests.products.anonymity.world.test_note_attacks import spends_of_one_note
from tests.support.verification.proved_jobs import proved_draft
from tests.world.ledger.test_ledger_history import FORGETFUL
from tests.world.simulation.clock import VirtualLoop
from tests.world.simulation.world import World, play

from quorate.crypto.digests import digest
from quorate.ledger.escrows.deposits import FLAT_KIB, compute_fee_micro
from quorate.model.settlement import Settlement
from quorate.model.transaction import TransferCredits
from quorate.model.units import MicroCredits, Millis, NodeId
from quorate.node.roles.ledger import proof_checks
from quorate.node.roles.validator.role import Validator
from quorate.verify import proved_claims
from quorate.verify.stark import notes

pytestmark = pytest.mark.slow


class SlowVerifier:
    """Holds the ledger's checks of proofs until `release`. `on_loop` counts those that ran outside of a thread."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        self.held: list[Callable[[], None]] = []
        self.is_open = False
        self.in_thread = self.on_loop = 0
        self._is_in_thread = False
        run = VirtualLoop.run_in_executor
        check = proved_claims.check_proved_claim

        def run_in_thread(loop: VirtualLoop, executor: Any, work: Any, *args: Any) -> asyncio.Future[Any]:
            if getattr(getattr(work, "args", [None])[0], "__name__", "") != "is_valid":
                return run(loop, executor, work, *args)
            done = loop.create_future()

            def finish() -> None:
                self._is_in_thread = True
                done.set_result(work(*args))
                self._is_in_thread = False

            self.held.append(finish)
            if self.is_open:
                self.release()
            return done

        def counted(*given: Any) -> Any:
            self.in_thread += self._is_in_thread
            self.on_loop += not self._is_in_thread and is_in_replica()
            return check(*given)

        monkeypatch.setattr(VirtualLoop, "run_in_executor", run_in_thread)
        monkeypatch.setattr(proved_claims, "check_proved_claim", counted)

    def release(self) -> None:
        self.is_open = True
        while self.held:
            self.held.pop()()


def is_in_replica() -> bool:
    """Whether a sequencer or a validator is the caller, and not the world's own replay or a party of the job."""
    roles = ("roles/sequencer", "roles/validator/", "roles/ledger/")
    return any(role in frame.filename for frame in extract_stack() for role in roles)


async def pay(world: World) -> str:
    node = world.computers["node0"].node
    expires_ms = Millis(node.ports.clock.now_ms() + 60_000)
    order = TransferCredits(node.network, world.computers["p00"].node_id, MicroCredits(1), expires_ms, bytes(32))
    return await asyncio.wait_for(world.post("node0", order), 10)


async def settle(world: World, job: str) -> Settlement:
    while not (found := [one for one in world.money.settlements.values() if one.job.hex() == job]):
        await asyncio.sleep(1)
    return found[0]


def list_movements(world: World, key: NodeId) -> dict[str, int]:
    return {moved.why: moved.amount_micro for moved in world.money.state.accounts[key].movements}


@pytest.mark.parametrize("validators", [0, 4])
def test_a_payment_does_not_wait_for_the_check_of_a_proof(validators: int, monkeypatch: pytest.MonkeyPatch) -> None:
    verifier = SlowVerifier(monkeypatch)

    async def story(world: World) -> None:
        job = await world.submit(proved_draft(21))
        while not verifier.held:
            await asyncio.sleep(0.1)
        assert await pay(world) == "ok"
        await asyncio.sleep(4)  # the member repeats its transaction meanwhile
        assert len(verifier.held) == max(1, validators)
        verifier.release()
        assert (await settle(world, job)).accepted

    play(story, providers=1, validators=validators, proofs=True, requesters={"never_acknowledges": 1})
    assert (verifier.in_thread, verifier.on_loop) == (max(1, validators), 0)


def test_validators_that_have_not_seen_a_proof_verify_it_in_its_block(monkeypatch: pytest.MonkeyPatch) -> None:
    verifier = SlowVerifier(monkeypatch)
    verifier.release()
    monkeypatch.setattr(Validator, "_find_missing_check", lambda validator, tx: None)

    async def story(world: World) -> None:
        assert (await settle(world, await world.submit(proved_draft(21)))).accepted

    play(story, providers=1, validators=4, proofs=True, requesters={"never_acknowledges": 1})
    assert (verifier.in_thread, verifier.on_loop) == (4, 0)


def test_the_check_of_old_blocks_verifies_proofs_anew_beside_the_loop(monkeypatch: pytest.MonkeyPatch) -> None:
    verifier = SlowVerifier(monkeypatch)
    verifier.release()

    async def story(world: World) -> None:
        await settle(world, await world.submit(proved_draft(21)))
        await asyncio.sleep(5)

    play(story, providers=1, proofs=True, requesters={"never_acknowledges": 1}, pace=FORGETFUL)
    assert (verifier.in_thread, verifier.on_loop) == (2, 0)


def test_the_proof_of_a_note_is_verified_beside_the_loop_too(monkeypatch: pytest.MonkeyPatch) -> None:
    verify = notes.is_valid_spend
    on_loop = []

    def watched(*given: Any) -> bool:
        on_loop.append(is_in_replica())
        return verify(*given)

    async def story(world: World) -> None:
        (true,) = await spends_of_one_note(world, 1)
        false = replace(true.spend, proof=b"1", receiver=world.computers["p00"].node_id)
        assert await world.post("node0", false) == "note_forged"

    monkeypatch.setattr(notes, "is_valid_spend", watched)
    play(story, providers=1, proofs=True)
    assert on_loop
    assert not any(on_loop)


def test_signers_take_turns_in_a_bounded_queue_that_survives_a_failed_check() -> None:
    async def story(world: World) -> None:
        checks = proof_checks.ProofChecks(world.computers["node0"].node)
        ended: list[tuple[str, bool]] = []

        def add(signer: str, number: int, check: Callable[[], bool] = lambda: False) -> None:
            name = f"{signer}{number}"
            tx: Any = SimpleNamespace(signer=signer.encode(), id=digest("tx", name.encode()))
            checks.add(tx, check, lambda has_verdict, turn: ended.append((name, has_verdict)))

        for number in (0, 0, 1, 2, 3, 4):
            add("a", number)
        add("b", 0, lambda: bool(1 // 0))
        await asyncio.sleep(1)
        assert ended == [("a0", True), ("b0", False), ("a1", True), ("a2", True), ("a3", True)]
        ended.clear()
        for number in range(proof_checks.WAITING_MAX + 1):
            add(f"signer {number} ", 0)
        await asyncio.sleep(1)
        assert len(ended) == proof_checks.WAITING_MAX

    play(story, providers=1)


@pytest.mark.parametrize("size_bytes", [100_000, 700_000])
def test_a_requester_that_never_acknowledges_pays_the_fee(size_bytes: int) -> None:
    async def story(world: World) -> None:
        job = await world.submit(world.draft(Random(1).randbytes(size_bytes), "trust", private=True))
        settlement = await settle(world, job)
        (price,) = (paid for paid in settlement.payments if paid.reason == "price")
        assert list_movements(world, price.account) == {"price": price.amount_micro}
        fee = world.money.state.council.burnt_micro
        assert list_movements(world, price.source)["ledger fee"] == -fee
        assert fee >= compute_fee_micro(world.money.state, size_bytes // 1_024)

    play(story, providers=1, requesters={"never_acknowledges": 1}, longest_s=5_000)


def test_a_member_that_forces_every_round_pays_and_the_requester_does_not() -> None:
    async def story(world: World) -> None:
        settlement = await settle(world, await world.submit(world.draft(Random(1).randbytes(100_000))))
        state = world.money.state
        (hasty,) = world.town.liars()
        lost = {paid.account: list_movements(world, paid.account).get("lost deposit") for paid in settlement.payments}
        assert lost.pop(hasty) == -state.council.burnt_micro == -compute_fee_micro(state, FLAT_KIB)
        assert not any(lost.values())

    play(story, providers=3, members={"hasty": 1})
