"""Receipts for EVM contracts: production nodes sign them, and the compiled contract checks them in a local EVM."""

from __future__ import annotations

import asyncio
import json
from collections.abc import Iterator
from hashlib import sha256
from pathlib import Path

import pytest
from msgspec.structs import replace
from tests.products.contracts.world.test_contract_calls import KEEPER
from tests.support.local_evm import LocalEvm, local_evm
from tests.support.values import made
from tests.world.attacks.test_juries import bought_from
from tests.world.ledger.test_channels import opened
from tests.world.ledger.test_validators import seated
from tests.world.simulation.genesis import identity_of
from tests.world.simulation.guests import PROGRAM
from tests.world.simulation.world import World, play

from quorate import Job, errors
from quorate.cli.jobs.evm import write_for_evm
from quorate.cli.options.global_options import PLAIN
from quorate.crypto.digests import blob_digest
from quorate.crypto.secp256k1 import ORDER, EvmKey, is_evm_signature
from quorate.ledger.evm import Unsigned, build_evm_statement, unfit_for_evm
from quorate.model.contracts.evm import EVM_RESULT_BYTES_MAX, EvmExhibit, EvmReceipt, EvmStatement
from quorate.model.job import JobCore
from quorate.model.runs.output import Output
from quorate.model.serialization.codec import encode
from quorate.model.units import DAY_MS, JobId, Millis
from quorate.model.validators import ValidatorSeat, ValidatorSet
from quorate.node.roles.requester.evm_handler import EvmHandler
from quorate.receipt.evm import (
    CONTRACT_FILE,
    contract_source,
    encode_calldata,
    encode_constructor_arguments,
    evm_digest,
)

pytestmark = pytest.mark.slow


NETWORK, JOB, OTHER = b"n" * 32, b"j" * 32, b"o" * 32
SAID = made(EvmStatement, program=b"p" * 32, task=b"t" * 32, result=b"r" * 32, output=b"s" * 32, agreed=3, height=9)
KEYS = [EvmKey(identity_of(f"v{number}")) for number in range(5)]


@pytest.fixture(scope="module")
def evm() -> Iterator[LocalEvm]:
    with local_evm() as machine:
        yield machine


def arguments(keys: list[EvmKey], powers: tuple[int, ...] = (1, 1, 1, 1), network: bytes = NETWORK) -> bytes:
    seats = tuple(made(ValidatorSeat, power=power, evm=key.public) for key, power in zip(keys, powers, strict=False))
    return encode_constructor_arguments(network, ValidatorSet(0, seats, Millis(0)))


def signed(*who: int, statement: EvmStatement | None = SAID) -> bytes:
    return b"".join(KEYS[number].sign(evm_digest(NETWORK, JOB, statement)) for number in who)


def mirrored(signature: bytes) -> bytes:
    """The second signature that `ecrecover` takes for the same key."""
    return signature[:32] + (ORDER - int.from_bytes(signature[32:64])).to_bytes(32) + bytes([55 - signature[64]])


async def settled(world: World, given: bytes = b"abc", *, private: bool = False) -> str:
    job = await world.submit(world.draft(given, private=private))
    await world.customers[0].wait_settled(job)
    return job


def test_the_contract_wants_more_than_two_thirds_of_the_power_each_signer_once(evm: LocalEvm) -> None:
    contract = evm.deploy(arguments(KEYS))
    assert evm.accepts(contract, encode_calldata(JOB, SAID, signed(3, 0, 1)))
    assert 25_000 < evm.gas < 27_000, "docs/guides/evidence/evm.md has the figure"
    assert evm.accepts(contract, encode_calldata(JOB, SAID, signed(4, 1, 1, 2, 3)))
    for name, signatures in {
        "none": b"",
        "two": signed(0, 1),
        "one thrice": signed(1, 1, 1),
        "a stranger": signed(0, 1, 4),
        "high s": signed(0, 1) + mirrored(signed(2)),
        "no key at all": signed(0, 1) + bytes(65),
        "a byte more": signed(0, 1, 2) + b"\0",
        "of a refutation": signed(0, 1, 2, statement=None),
    }.items():
        assert not evm.accepts(contract, encode_calldata(JOB, SAID, signatures)), name
    uneven = evm.deploy(arguments(KEYS, (3, 1, 1, 1)))
    verdicts = [evm.accepts(uneven, encode_calldata(JOB, SAID, signed(*who))) for who in ((1, 2, 3), (0, 1), (0, 1, 2))]
    assert verdicts == [False, False, True]
    assert [evm.send(None, arguments(keys)) for keys in ([], [KEYS[0]] * 2)] == [None, None]


def test_the_signatures_hold_for_no_other_field_job_or_network(evm: LocalEvm) -> None:
    contract, signatures = evm.deploy(arguments(KEYS)), signed(0, 1, 2)
    for name in SAID.__struct_fields__:
        changed = replace(SAID, **{name: OTHER if isinstance(getattr(SAID, name), bytes) else 7})
        assert not evm.accepts(contract, encode_calldata(JOB, changed, signatures)), name
    assert not evm.accepts(contract, encode_calldata(OTHER, SAID, signatures))
    assert not evm.accepts(evm.deploy(arguments(KEYS, network=OTHER)), encode_calldata(JOB, SAID, signatures))
    for job, forged in (
        (JOB, signatures),
        (JOB, signed(0, 1, statement=None)),
        (OTHER, signed(0, 1, 2, statement=None)),
    ):
        assert evm.send(contract, encode_calldata(job, None, forged)) is None
    assert evm.accepts(contract, encode_calldata(JOB, SAID, signatures))


def test_we_take_a_signature_exactly_if_the_evm_does(evm: LocalEvm) -> None:
    contract, last_bytes = evm.deploy(arguments(KEYS, (1,))), set()
    for height in range(8):
        said = replace(SAID, height=height)
        good, digest = signed(0, statement=said), evm_digest(NETWORK, JOB, said)
        last_bytes.add(good[64])
        for signature in (good, mirrored(good), good[:64] + bytes([55 - good[64]]), good[:64], bytes(65)):
            assert is_evm_signature(KEYS[0].public, digest, signature) == (signature == good)
            assert evm.accepts(contract, encode_calldata(JOB, said, signature)) == (signature == good)
    assert last_bytes == {27, 28}
    assert not is_evm_signature(bytes(64), digest, good)


def test_the_files_of_a_job_pass_until_its_refutation_is_brought(evm: LocalEvm, tmp_path: Path) -> None:
    async def story(world: World) -> None:
        victim, accuser = world.customers
        await victim.wait_settled(job := await bought_from(world, 0))
        await write_for_evm(victim, job, tmp_path / "paid.json", PLAIN, refuted=False)
        assert (tmp_path / CONTRACT_FILE).read_text() == contract_source()
        with pytest.raises(errors.InvalidField, match="no jury has refuted this job"):
            await accuser.evm_refutation(job)
        jury = await accuser.wait_settled(await accuser.dispute(job))
        with pytest.raises(errors.AlreadyRefuted):
            await victim.evm_receipt(job)
        (tmp_path / CONTRACT_FILE).write_text("mine")
        await write_for_evm(accuser, job, tmp_path / "refuted.json", PLAIN, refuted=True)
        await write_for_evm(accuser, jury.job, tmp_path / "jury.json", PLAIN, refuted=False)

    play(story, providers=4, nodes=2, members={"wrong_byte": 1})
    paid, refuted, jury = (json.loads((tmp_path / f"{name}.json").read_text()) for name in ("paid", "refuted", "jury"))
    assert (tmp_path / CONTRACT_FILE).read_text() == "mine"
    assert (paid["receipt"]["task"], paid["receipt"]["agreed"]) == (jury["receipt"]["task"], 1)
    assert paid["stdout"] != jury["stdout"] == "0x" + b"cba".hex()
    contract = evm.deploy(bytes.fromhex(paid["constructor"][2:]))
    check, refute, check_jury = (bytes.fromhex(one["calldata"][2:]) for one in (paid, refuted, jury))
    assert evm.accepts(contract, check)
    assert evm.send(contract, refute) == "0x"
    assert (evm.accepts(contract, check), evm.accepts(contract, check_jury)) == (False, True)


def test_three_of_four_validators_sign_and_a_contract_keeps_those_of_its_era(evm: LocalEvm) -> None:
    found: list[EvmReceipt] = []

    async def story(world: World) -> None:
        client, job = world.customers[0], await settled(world)
        found.append(await client.evm_receipt(job))
        await world.join("v3")
        await seated(world, "v0", "v1", "v2", "v3")
        found.append(await client.evm_receipt(job))
        world.computers["v0"].role._evm_signer._key = KEYS[4]  # it signs with a key that no seat names
        found.append(await client.evm_receipt(job))
        await world.computers["v1"].kill()
        with pytest.raises(errors.NoNetwork, match="too few of the ledger's signers"):
            await client.evm_receipt(job)
        await world.computers["v1"].start()

    play(story, providers=3, validators=3)
    assert [len(one.signatures) for one in found] == [3, 4, 3]
    old, new = evm.deploy(found[0].constructor), evm.deploy(found[1].constructor)
    assert [evm.accepts(old, one.calldata) for one in found] == [True, True, False]
    assert [evm.accepts(new, one.calldata) for one in found] == [True, True, True]


def test_a_signer_signs_only_what_its_own_state_shows_and_only_for_a_day() -> None:
    async def story(world: World) -> None:
        client, sequencer = world.customers[0], world.computers["sequencer"]
        job, other, private = await settled(world), await settled(world, b"xy"), await settled(world, private=True)
        await sequencer.kill()
        await sequencer.start()  # the escrow is now only in the archive
        found = await client.evm_receipt(job[:8])
        said, result = found.statement, encode(Output("success", 0, b"cba", ()))
        assert said is not None
        assert (found.stdout, said.output, said.agreed) == (b"cba", sha256(b"cba").digest(), 3)
        assert (said.program, said.result) == (blob_digest(PROGRAM.read_bytes()), blob_digest(result))
        assert said.task != (await client.evm_receipt(other)).statement.task
        bodies = {one: (await client.receipt(one)).job.body for one in (job, other, private)}

        def finding(key: str, body: bytes, result: bytes, now_ms: int = 0) -> EvmStatement | Unsigned:
            return build_evm_statement(
                sequencer.role.state, now_ms, JobId(bytes.fromhex(key)), EvmExhibit(body, result)
            )

        assert finding(job, bodies[job], result, said.disputable_until_s * 1000 - 1000) == said
        assert finding(job, bodies[job], result, said.disputable_until_s * 1000 + 1) == Unsigned.FORGOTTEN
        assert finding(job, bodies[other], result) == finding(other, bodies[other], result) == Unsigned.OTHER_BYTES
        assert finding(private, bodies[private], result) == Unsigned.PRIVATE
        assert finding(OTHER.hex(), bodies[job], result) == Unsigned.FORGOTTEN
        failed = await settled(world, b"exit")
        assert finding(failed, (await client.receipt(failed)).job.body, result) == Unsigned.FAILED
        with pytest.raises(errors.NeverSettled, match="the job failed"):
            await client.evm_receipt(failed)
        asyncio.get_running_loop().leap(DAY_MS / 1000)  # type: ignore[attr-defined]
        await asyncio.sleep(5)
        with pytest.raises(errors.ResultGone, match="24 hours"):
            await client.evm_receipt(job)

    play(story, providers=3, longest_s=2 * DAY_MS / 1000)


def test_jobs_without_a_public_settled_output_are_refused_by_name() -> None:
    async def story(world: World) -> None:
        client = world.customers[0]
        with pytest.raises(errors.InvalidField, match="the job is private"):
            await client.evm_receipt(await settled(world, private=True))
        with pytest.raises(errors.NotFinished, match="not settled"):
            await client.evm_receipt(await world.submit(world.draft(b"abc")))
        call = Job.builder().call(await client.contract(await client.deploy(KEEPER)), "keep", deposit_micro=1)
        with pytest.raises(errors.InvalidField, match="calls a contract"):
            await client.evm_receipt(await world.submit(call.build()))
        with pytest.raises(errors.TooLarge, match="for an EVM"):
            await client.evm_receipt(await settled(world, bytes(EVM_RESULT_BYTES_MAX)))
        await opened(world)
        with pytest.raises(errors.NeverSettled, match="through a channel"):
            await client.evm_receipt(await bought_from(world, 0))

    play(story, providers=3)
    public = made(JobCore, privacy_level="public", result_key=b"", ownership_key=b"")
    assert (unfit_for_evm(public), unfit_for_evm(replace(public, elements=2))) == (None, Unsigned.ARRAY)


def test_the_client_does_not_believe_its_node(monkeypatch: pytest.MonkeyPatch) -> None:
    async def story(world: World) -> None:
        client, job = world.customers[0], await settled(world)
        true = told = await client.evm_receipt(job)

        async def lying(*_: object) -> EvmReceipt:
            return told

        monkeypatch.setattr(EvmHandler, "receipt", lying)
        told = replace(true, constructor=arguments(KEYS), calldata=b"")
        assert await client.evm_receipt(job) == true
        for lie in ({"stdout": b"abc"}, {"statement": SAID}, {"statement": None}, {"signatures": ()}, {"job": OTHER}):
            told = replace(true, **lie)
            with pytest.raises(errors.PeerError):
                await client.evm_receipt(job)

    play(story, providers=3)
