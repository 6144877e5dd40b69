"""Altered receipts: the check answers for each, and none is valid that says something else than the true one.

The forger has the keys of one member of the cohort, sees three receipts of one network, puts parts of one into another,
and repairs the lists of stamps and keys after each change.
"""

from __future__ import annotations

from collections import Counter
from random import Random
from typing import Any, NamedTuple

import msgspec
import pytest
from tests.hostile.mutants import resigned
from tests.hostile.mutations import Mutator
from tests.support.long_mode import seeds
from tests.world.simulation.world import World, play

from quorate.crypto.signing import Identity, node_id
from quorate.errors import OtherVersion, QuorateError
from quorate.messaging.batch_signatures import BatchSignatures
from quorate.messaging.envelopes import EnvelopeCodec
from quorate.messaging.evidence_verifier import Directory
from quorate.model.outcome import Receipt
from quorate.model.serialization.codec import Value
from quorate.model.signing.signed_statements import quoted
from quorate.model.units import Digest
from quorate.receipt.parsed_receipt import StepFailed
from quorate.receipt.trust_assumptions import simulated_list, trust_list
from quorate.receipt.verify import check, check_json, from_json, to_json

pytestmark = pytest.mark.slow


FORGERIES = 400


class Shown(NamedTuple):
    """What a reader has, and whose keys the forger has."""

    network: Digest
    receipts: list[Receipt]
    forger: Identity


@pytest.fixture(scope="module")
def shown() -> Shown:
    receipts: list[Receipt] = []
    world: Any = None

    async def story(here: World) -> None:
        for draft in (here.draft(b"one"), here.draft(b"two", "trust"), here.draft(b"three", private=True)):
            job = await here.submit(draft)
            await here.result(job)
            await here.customers[0].wait(job)
            receipts.append(await here.customers[0].receipt(job))

    world = play(story, providers=4)
    member = receipts[0].rounds[0].commits[0].signer
    forger = next(one for one in world.town.identities.values() if one.node_id == member)
    return Shown(world.town.network, receipts, forger)


def meaning(receipt: Receipt) -> tuple[object, ...]:
    """All that a reader learns from it. Acknowledgements and stamps may be missing or others."""
    settled = receipt.settlement.event if receipt.settlement else b""
    said = (receipt.job.body, receipt.agreement.body, receipt.escrow.event, settled)
    return (*said, receipt.genesis, receipt.verdict, receipt.outcome, receipt.simulated)


def versioned(receipt: Receipt) -> tuple[object, ...]:
    """The parts that can make a receipt one of another release."""
    return receipt.genesis.version, {one.body for one in quoted(receipt) if one.noun in ("checkpoint", "offer")}


class Forger:
    """Alters receipts, and keeps them in form."""

    def __init__(self, shown: Shown, dice: Random) -> None:
        self._stamps = BatchSignatures(lambda key: None)
        self._bundles = {node_id(bundle): bundle for receipt in shown.receipts for bundle in receipt.bundles}
        directory = Directory(self._bundles.values())
        self._envelope_codec = EnvelopeCodec(shown.forger, shown.network, directory, self._stamps, dice.randbytes)
        self._mutator = Mutator(dice)
        for receipt in shown.receipts:
            self._mutator.see(receipt)
            for stamp in receipt.stamps:
                self._stamps.add(stamp)

    def forged(self, receipt: Receipt) -> Receipt:
        altered = resigned(self._envelope_codec, self._mutator.mutated(receipt))
        assert isinstance(altered, Receipt)
        try:
            return self._in_form(altered)
        except (StepFailed, QuorateError, msgspec.MsgspecError, LookupError, ValueError):
            return altered

    def _in_form(self, receipt: Receipt) -> Receipt:
        evidence = list(quoted(receipt))
        signers = sorted({signed.signer for signed in evidence})
        stamps = sorted({signed.stamp for signed in evidence})
        return msgspec.structs.replace(
            receipt,
            bundles=tuple(self._bundles[signer] for signer in signers if signer in self._bundles),
            stamps=tuple(stamp for key in stamps if (stamp := self._stamps.find(key)) is not None),
            trust=trust_list(receipt),
            simulated=simulated_list(receipt),
        )


@pytest.mark.parametrize("seed", seeds(5))
def test_no_forged_receipt_is_valid_with_another_meaning(shown: Shown, seed: int) -> None:
    print(f"seed {seed}")
    dice, failed = Random(seed), Counter[int]()
    forger = Forger(shown, dice)
    assert all(check(receipt, network=shown.network).outcome == "valid" for receipt in shown.receipts)
    for _ in range(FORGERIES):
        true = dice.choice(shown.receipts)
        forged = forger.forged(true)
        try:
            report = check(forged, network=shown.network)
        except OtherVersion:  # it now names another protocol
            assert versioned(forged) != versioned(true)
            continue
        failed[report.step] += 1
        if report.outcome != "invalid" and report.settled:
            assert meaning(forged) == meaning(true), report
    assert len(failed) > 5, failed


@pytest.mark.parametrize("seed", seeds(1))
def test_the_file_of_a_receipt_may_hold_any_bytes(shown: Shown, seed: int) -> None:
    print(f"seed {seed}")
    dice, true = Random(seed), to_json(shown.receipts[0])
    for _ in range(FORGERIES // 4):
        at, size = dice.randrange(len(true)), dice.choice((0, 1, 1, 40))
        data = true[:at] + dice.randbytes(size) + true[at + dice.choice((1, size, 400)) :]
        if check_json(data, network=shown.network).outcome != "invalid":
            assert from_json(data) == shown.receipts[0], "only white space is another"


def test_values_of_other_kinds_are_no_receipts(shown: Shown) -> None:
    value: Value = shown.receipts[0].roster
    assert check_json(msgspec.json.encode(value), network=shown.network).step == 0
