"""What the published set of receipts is made of: every way in which a job ends, and every forgery that we know."""

from __future__ import annotations

import dataclasses
import hashlib
from collections.abc import Awaitable, Callable, Iterator
from contextlib import suppress
from random import Random
from typing import Any

import cbor2
from msgspec import to_builtins
from msgspec.structs import replace
from tests.products.shares.world.test_share_terms import FORGERIES
from tests.support.job_town import LIMITS, Play, Stream, Town
from tests.support.ledger.forced import forced, posted
from tests.support.shares.sessions import small_job
from tests.support.values import NO_DEMANDS, TRUST, quorum
from tests.support.verification import enclave_forgeries
from tests.support.verification.owner_forgeries import OwnersForge, sign_job_anew
from tests.support.verification.published_receipts import Specimen
from tests.support.verification.receipt_forge import Forge, altered, usual_receipts
from tests.unit.receipt.test_forgeries import TABLE, payments_of, with_escrow, with_settlement
from tests.unit.receipt.test_settlement import BEYOND, member_settles
from tests.world.ledger import test_handover
from tests.world.ledger.test_validators import private_job, seated
from tests.world.network.anonymous import padded
from tests.world.products import recoveries
from tests.world.products.owner_jobs import LEFT, RIGHT, Round
from tests.world.products.share_jobs import product
from tests.world.simulation.enclaves import enclave_draft, middle_in_enclave
from tests.world.simulation.world import World, play

from quorate import Job
from quorate.client.drafting.sold_functions import voted_on
from quorate.cohort.selection import panel_order
from quorate.crypto import edwards25519 as curve
from quorate.crypto.batch import _size_and_root, sign_bodies
from quorate.crypto.digests import body_digest, value_digest
from quorate.crypto.signing import _statement
from quorate.errors import QuorateError
from quorate.execute.functions.task import function_program
from quorate.language.assembler import assemble
from quorate.model.claim import ClaimBody, SegmentLink
from quorate.model.demands import ProofMethod
from quorate.model.job_parts.dataset import DataUse
from quorate.model.job_parts.job_labels import Cause, JobLabels
from quorate.model.job_parts.model_split import READABLE, SplitTerms, split_lines
from quorate.model.job_parts.mpc_plan import Plan
from quorate.model.job_parts.resources import build_resources
from quorate.model.offer import ON_RAY, FunctionOffer, TierPrice, prices_of
from quorate.model.outcome import Receipt
from quorate.model.payments.channel import Voucher
from quorate.model.runs.tensors import TENSORS
from quorate.model.sentences.sentence_wording import CARRIED
from quorate.model.serialization.codec import decode, encode
from quorate.model.signing.identity import Suite
from quorate.model.signing.signed_statements import Signed
from quorate.model.transaction import Expire
from quorate.model.units import NodeId
from quorate.model.users.key_recovery import KeysReplaced
from quorate.receipt.parsed_receipt import ParsedReceipt, list_signed_parts
from quorate.receipt.verify import STEPS, to_json
from quorate.verify.methods import choose_proof

STEP = {name: number for number, (name, _) in enumerate(STEPS)}
CASHIER = """
.memory 64
.cycles 10000
.state 64
.func change() -> 1
    PUSH 0
    SENDER
    PUSH 0
    PUSH 30
    TRANSFER
    RET
"""


class Remembering(dict[str, Receipt]):
    """Good receipts by name. It remembers the one that a forgery took first."""

    taken = ""

    def __getitem__(self, name: str) -> Receipt:
        self.taken = self.taken or name
        return super().__getitem__(name)


class Signers(Town):
    """The keys of a world, for a forge."""

    def __init__(self, world: World, receipt: Receipt) -> None:
        everybody = [one.identity for one in world.computers.values()] + [world.customers[0]._draw_verifier.identity]
        self.identities = {who.node_id: who for who in everybody}
        self.sequencer = self.identities[receipt.escrow.checkpoints[0].signer]
        self.stamps = {value_digest(stamp): stamp for stamp in receipt.stamps}
        self.network, self.draw = world.town.network, Stream("signers")


def specimens() -> Iterator[Specimen]:
    for some in (
        of_the_table,
        of_other_settlers,
        of_other_jobs,
        of_native_jobs,
        of_named_votes,
        of_segments,
        of_cases,
        of_functions,
        of_splits,
        of_validators,
        of_handovers,
        of_calls,
        of_channels,
        of_later_keys,
        of_shares,
        of_packed_shares,
        of_padded_jobs,
        of_enclaves,
        of_splits_in_enclaves,
        of_several_owners,
        of_one_provider_or_none,
    ):
        yield from some()


def of_the_table() -> Iterator[Specimen]:
    forge = Forge(Town())
    good = Remembering(usual_receipts(forge.town))
    yield from (Specimen(name.replace(" ", "_"), receipt) for name, receipt in good.items() if name != "other")
    for step, cheat in TABLE:
        good.taken = ""
        yield Specimen(cheat.__name__, cheat(forge, good), step, good.taken.replace("other", "plain"))
    plain, late = good["plain"], good["cancelled late"]
    for change, _ in BEYOND:
        bad = with_settlement(forge, late, **change(forge, late, ParsedReceipt(late).settlement))
        yield Specimen(f"the_ledger_{change.__name__}", bad, STEP["settlement"], "cancelled_late")
    yield Specimen("no_network_id_is_given", plain, "unauthenticated", "plain", pinned=False)
    yield Specimen("not_settled_yet", forge.put(plain, settlement=None), "unauthenticated", "plain")
    for name, nonce, extra, expected in (
        ("a_signature_has_another_nonce", 5, curve.IDENTITY, "valid"),
        ("a_signature_holds_only_with_the_cofactor", 5, (0, curve.P - 1, 1, 0), STEP["signatures"]),
        ("a_signature_has_the_nonce_zero", 0, curve.IDENTITY, STEP["signatures"]),
    ):
        yield Specimen(name, _signed_by_hand(forge, plain, nonce, extra), expected, "plain")
    for name, old, new, expected in (
        ("other_white_space", b'"hubs": ', b'"hubs"\t:\r\n', "valid"),
        ("a_field_is_there_twice", b'"hubs": ', b'"hubs": true, "hubs": ', 0),
        ("a_field_is_unknown", b'"hubs": ', b'"more": 1, "hubs": ', 0),
        ("a_number_is_a_text", b'"round": 1', b'"round": "1"', 0),
        ("a_number_has_a_point", b'"round": 1', b'"round": 1.0', 0),
        ("a_letter_is_escaped", b'"town"', b'"\\u0074own"', "valid"),
        ("base64_lacks_its_padding", b'="', b'"', 0),
        ("the_head_names_another_network", b'"network": "', b'"network": "0', 0),
        ("the_file_is_cut", b"\n}\n", b"", 0),
    ):
        yield Specimen(name, to_json(plain).replace(old, new, 1), expected, "plain")


def _signed_by_hand(forge: Forge, receipt: Receipt, nonce: int, extra: curve.Point) -> Receipt:
    """Libraries differ in the Ed25519 signatures that they take."""
    who, stamp = forge.town.requester, forge.town.stamps[receipt.job.stamp]
    secret = int.from_bytes(hashlib.sha512(who._seeds[0]).digest()[:32], "little") & (1 << 254) - 8 | 1 << 254
    point = curve.encode(curve.add(curve.multiply(nonce, curve.BASE), extra))
    message = _statement("stamp", stamp.network, stamp.suite, stamp.signer, _size_and_root(stamp.size, stamp.root))
    challenge = int.from_bytes(hashlib.sha512(point + who.bundle.ed25519 + message).digest(), "little")
    return _restamped(forge, receipt, point + ((nonce + challenge * secret) % curve.L).to_bytes(32, "little"))


def _restamped(forge: Forge, receipt: Receipt, signature: bytes) -> Receipt:
    stamp = replace(forge.town.stamps[receipt.job.stamp], signature=signature)
    forge.town.stamps[value_digest(stamp)] = stamp
    return forge.put(receipt, job=replace(receipt.job, stamp=value_digest(stamp)))


def of_other_settlers() -> Iterator[Specimen]:
    town = Town(providers=5)
    stalled = town.stalled(town.job(quorum(5)), {4: "wrong"})
    yield Specimen("settled_by_a_member", town.receipt(stalled.settle(member_settles(stalled, 4)[-1])))
    stalled = town.stalled(town.job(quorum(3)))
    openings = [slot.opening for slot in stalled.state.current.slots][:2]
    yield Specimen("forced", town.receipt(stalled.settle(forced(stalled, openings))))
    stalled = town.stalled(town.job(TRUST))
    town.now = stalled.state.terms.settle_by_ms + 1
    events = posted(stalled, town.sequencer.node_id, Expire(town.network, stalled.state.agreement_id))
    yield Specimen("expired", town.receipt(stalled.settle(events[-1])))


def of_other_jobs() -> Iterator[Specimen]:
    usual = Town(providers=1).core(TRUST).program
    script, image = replace(usual, kind="runtime", entry="it's π\n😀"), replace(usual, kind="container", entry="amd64")
    graph = replace(usual, kind="model", profile="pure", entry="run")
    offered = (*script.capabilities, *image.capabilities, *graph.capabilities, ON_RAY)
    town = Town(providers=1, offer={"capabilities": offered})
    more = {"data": (DataUse(bytes(32), 1_000_000),), "resources": build_resources({"cpu_cores": 2})}
    for name, job in {
        "array": town.job(TRUST, private=True, program=script, elements=5, **more),
        "container": town.job(TRUST, program=image, budget_micro=2**63 - 1),
        "model": town.job(TRUST, private=True, program=graph, input_media=TENSORS, output_media=TENSORS),
    }.items():
        yield Specimen(name, town.receipt(town.run(job)))
    town = Town(providers=1, offer={"simulated": ("sim-enclave",)})
    receipt = town.receipt(town.run(town.job(TRUST, demands=replace(NO_DEMANDS, allow=("sim-enclave",)))))
    yield Specimen("simulated", receipt, "valid_simulated")
    yield Specimen("a_simulated_part_is_hidden", replace(receipt, simulated=()), STEP["simulated"], "simulated")
    town = Town(providers=1, suite=Suite.ED25519_ML_DSA_65)
    receipt = town.receipt(town.run(town.job(TRUST)))
    yield Specimen("hybrid", receipt)
    own, other = (town.stamps[signed.stamp].signature for signed in (receipt.job, receipt.agreement))
    for name, signature in (("ed25519", own[:64] + other[64:]), ("ml_dsa", other[:64] + own[64:])):
        yield Specimen(f"only_{name}_holds", _restamped(Forge(town), receipt, signature), STEP["signatures"], "hybrid")


def of_native_jobs() -> Iterator[Specimen]:
    script = replace(Town(providers=1).core(TRUST).program, kind="native", entry="python 3.13 0123456789abcdef amd")
    town = Town(providers=6, offer={"capabilities": script.capabilities})
    yield Specimen("native", town.receipt(town.run(town.job(quorum(3), private=True, program=script))))
    for name, votes in {
        "split_vote_of_all": {1: "wrong", 2: "other"},
        "split_vote_in_two_rounds": {0: "wrong", 4: "wrong"},
        "split_vote_before_a_failure": {0: "wrong", 1: "fail", 3: "fail"},
    }.items():
        yield Specimen(name, town.receipt(town.run(town.job(quorum(3), program=script), votes)))


def of_named_votes() -> Iterator[Specimen]:
    image = replace(Town(providers=1).core(TRUST).program, kind="container", entry="amd64", profile="repeatable")
    town = Town(providers=3, offer={"capabilities": image.capabilities})
    receipt = town.receipt(town.run(town.job(quorum(3), private=True, program=image, votes_on_files=True)))
    yield Specimen("named_vote", receipt)
    silent = tuple(line for line in receipt.trust if line != CARRIED["named_files"])
    yield Specimen("an_unchecked_part_is_hidden", replace(receipt, trust=silent), STEP["trust"], "named_vote")


def of_segments() -> Iterator[Specimen]:
    class Linked(Play):
        def _body(self, member: NodeId) -> ClaimBody:
            body = super()._body(member)
            following = b"\3" * 32 if self._says(member) == "relinks" else b"\2" * 32
            return replace(body, vote=replace(body.vote, link=SegmentLink(b"\1" * 32, following)))

        def output(self, says: str) -> bytes:
            return super().output("right")

    town = Town()
    for name, votes in {"segment": {}, "segment_with_a_dissenting_link": {1: "relinks"}}.items():
        yield Specimen(name, town.receipt(Linked(town, town.job(quorum(4), segment=2), votes, "").to_the_end()))


def of_cases() -> Iterator[Specimen]:
    town, labels = Town(providers=1), JobLabels("TG", "disaster-risk", "flood", "open", "-")
    cause = Cause("flood@1", bytes(32), 2, 3, "7c1e" * 16, 1, "loss", (bytes(32),), "togo@4", "l'été {step}\n")
    for name, one in {"cause": cause, "cause_without_policy": replace(cause, policy="", rule="")}.items():
        receipt = town.receipt(town.run(town.job(TRUST, cause=one, labels=labels)))
        yield Specimen(name, receipt)
        proven = tuple(line.removeprefix("The requester says: ") for line in receipt.trust)
        yield Specimen(f"{name}_told_as_proven", replace(receipt, trust=proven), STEP["trust"], name)


def of_functions() -> Iterator[Specimen]:
    """Members claim 7 seconds. The limit of one job is below that."""
    program = function_program("search")
    sold = FunctionOffer("search", program.digest, b"b" * 32, True, prices_of(3, minute=50, mebibyte=10**6))
    town = Town(providers=3, offer={"capabilities": program.capabilities, "functions": (sold,)})
    voted = town.job(quorum(3), program=voted_on(program), limits=replace(LIMITS, run_ms=9_000))
    yield Specimen("function", town.receipt(town.run(voted)))
    yield Specimen("function_at_its_limit", town.receipt(town.run(town.job(TRUST, private=True, program=program))))


def of_splits() -> Iterator[Specimen]:
    model = replace(Town(providers=1).core(TRUST).program, kind="model", profile="pure", entry="run", given=())
    town = Town(providers=1, offer={"capabilities": model.capabilities, "tiers": (TierPrice("split", 1000),)})
    job = {"program": model, "privacy": ("split",), "input_media": TENSORS, "output_media": TENSORS}
    for name, terms in {
        "obfuscate": SplitTerms("obfuscate", 1, 5, 6, 0, 100, 0, 0, b""),
        "bottleneck": SplitTerms("bottleneck", 1, 3, 4, 48, 9, 100_000, 10_000, b""),
        "after_shares": SplitTerms("bottleneck", 3, 5, 6, 64, 3, 250, 10_000, bytes(range(32))),
    }.items():
        allowed = replace(NO_DEMANDS, allow=(READABLE,))
        receipt = town.receipt(town.run(town.job(TRUST, private=True, split=terms, demands=allowed, **job)))
        yield Specimen(name, receipt)
        silent = tuple(line for line in receipt.trust if line != split_lines(terms)[1])
        yield Specimen(f"{name}_without_its_figure", replace(receipt, trust=silent), STEP["trust"], name)


def _played(story: Callable[[World], Awaitable[Receipt]], **cast: Any) -> tuple[Receipt, Forge]:
    found = []

    async def told(world: World) -> None:
        receipt = await story(world)
        found.append((receipt, Forge(Signers(world, receipt))))

    play(told, **cast)
    return found[0]


async def _four_validators(world: World) -> Receipt:
    for name in ("v1", "v2", "v3"):
        await world.join(name)
    await seated(world, "v0", "v1", "v2", "v3")
    return await private_job(world)


def of_validators() -> Iterator[Specimen]:
    receipt, forge = _played(_four_validators, validators=1, providers=3)
    yield Specimen("validators", receipt)
    (*earlier, last), one = receipt.handovers, receipt.escrow.checkpoints[:1]
    for name, changes in {
        "a_handover_is_left_out": {"handovers": tuple(earlier)},
        "a_handover_is_there_twice": {"handovers": (*earlier, last, last)},
        "nobody_endorses_a_handover": {"handovers": (*earlier, replace(last, endorsements=()))},
        "a_handover_lacks_the_new_keys": {"handovers": (*earlier, replace(last, bundles=()))},
        "a_handover_is_altered": {
            "handovers": (*earlier, replace(last, validators=replace(last.validators, time_ms=1)))
        },
        "one_of_four_validators_signs": {"escrow": replace(receipt.escrow, checkpoints=one)},
        "one_validator_signs_twice": {"escrow": replace(receipt.escrow, checkpoints=one * 2)},
    }.items():
        yield Specimen(name, forge.put(receipt, **changes), STEP["escrow"], "validators")


async def _after_handover(world: World) -> Receipt:
    await test_handover.hand_over(world)
    await test_handover.grow(world)
    return await private_job(world)


def of_handovers() -> Iterator[Specimen]:
    yield Specimen("handed_over", _played(_after_handover, providers=3)[0])
    receipt, forge = _played(test_handover.spanning_job, providers=3)
    yield Specimen("across_the_handover", receipt)
    unproved = forge.put(receipt, handovers=())
    yield Specimen("the_sequencers_handover_is_left_out", unproved, "invalid", "across_the_handover")


async def _through_channel(world: World) -> Receipt:
    client = world.customers[0]
    await client.channels.open("p00", 1_000_000)
    result = await client.run(world.draft(b"abc", "trust", private=True))
    return await client.receipt(result.job)


def of_channels() -> Iterator[Specimen]:
    receipt, forge = _played(_through_channel, providers=2)
    yield Specimen("channel", receipt)
    opened, paid, payee = (
        ParsedReceipt(receipt).opened,
        ParsedReceipt(receipt).voucher,
        forge.town.identities[receipt.offers[0].signer],
    )
    for name, changes, expected in (
        ("the_voucher_pays_less", {"part_micro": paid.part_micro - 1}, "unauthenticated"),
        ("the_voucher_pays_more", {"part_micro": paid.part_micro + 1, "paid_micro": 9_999}, STEP["settlement"]),
        ("the_voucher_is_above_the_channel", {"paid_micro": opened.amount_micro + 1}, STEP["settlement"]),
        ("the_voucher_is_of_another_channel", {"channel": bytes(32)}, STEP["settlement"]),
        ("the_voucher_is_of_another_job", {"agreement": bytes(32)}, STEP["settlement"]),
        ("the_payee_signs_the_voucher", {"who": payee}, STEP["settlement"]),
    ):
        voucher = forge.said(receipt.voucher, Voucher, **changes)
        yield Specimen(name, forge.put(receipt, voucher=voucher), expected, "channel")
    yield Specimen("the_voucher_is_left_out", forge.put(receipt, voucher=None), "unauthenticated", "channel")
    forged = replace(receipt.voucher, body=encode(replace(paid, paid_micro=9_999)))
    yield Specimen("the_voucher_is_forged", replace(receipt, voucher=forged), STEP["signatures"], "channel")
    for field, other in (*dict.fromkeys(("channel", "payer", "node", "payee"), bytes(32)).items(), ("amount_micro", 1)):
        proven = forge.proven(replace(opened, **{field: other}), receipt.escrow)
        yield Specimen(f"the_channel_has_another_{field}", forge.put(receipt, escrow=proven), STEP["escrow"], "channel")


async def _after_recovery(world: World) -> Receipt:
    ann = await recoveries.device(world, "ann")
    client = (await recoveries.recovered(world, "phone", ann, await recoveries.shared(world, ann, 2))).client
    return await client.receipt((await client.run(world.draft(b"abc", private=True))).job)


def of_later_keys() -> Iterator[Specimen]:
    receipt, forge = _played(_after_recovery, providers=3)
    yield Specimen("later_keys", receipt)
    proven, event = receipt.replaced, decode(receipt.replaced.event, KeysReplaced)

    def showing(other: Any) -> Receipt:
        made, stamps = replace(receipt, replaced=other), forge.town.stamps
        return replace(
            made, stamps=tuple(stamps[key] for key in sorted({one.stamp for one in list_signed_parts(made)}))
        )

    both = tuple(sorted((*receipt.bundles, event.former), key=value_digest))
    stolen = tuple(one for one in both if one != event.bundle)
    late, foreign = replace(event, height=ParsedReceipt(receipt).opened.height), replace(event, network=bytes(32))
    for name, forged, step in (
        ("the_replacement_is_left_out", showing(None), "keys"),
        ("the_former_keys_are_shown_too", replace(receipt, bundles=both), "keys"),
        ("the_former_keys_are_shown_instead", replace(receipt, bundles=stolen), "signatures"),
        (
            "the_replacement_is_not_in_the_log",
            showing(replace(proven, event=encode(replace(event, number=9)))),
            "escrow",
        ),
        ("the_keys_were_replaced_after_the_escrow", showing(forge.proven(late, proven)), "escrow"),
        ("the_replacement_is_of_another_network", showing(forge.proven(foreign, proven)), "escrow"),
    ):
        yield Specimen(name, forged, STEP[step], "later_keys")


async def _call(world: World) -> Receipt:
    client = world.customers[0]
    head = await client.contract(await client.deploy(assemble(CASHIER)))
    result = await client.run(Job.builder().call(head, "change", deposit_micro=100).build())
    return await client.receipt(result.job)


def of_calls() -> Iterator[Specimen]:
    receipt, forge = _played(_call, providers=4)
    yield Specimen("call", receipt)
    panel, call = ParsedReceipt(receipt).opened.panel, ParsedReceipt(receipt).settlement.call
    latest = panel_order((at.to_bytes(32) for at in range(10_000)), panel.beacon)[-1:]
    *others, deposit, transfer = payments_of(receipt)
    for name, changes in {
        "the_ledger_named_other_members": {"roster": replace(panel.roster, entries=panel.roster.entries[1:])},
        "a_member_of_the_panel_was_passed_over": {"passed_over": (panel.roster.entries[0].provider,)},
        "the_beacon_orders_the_panel_otherwise": {"passed_over": latest},
        "the_panel_is_younger_than_the_call": {"drawn_ms": 2**60},
    }.items():
        yield Specimen(name, with_escrow(forge, receipt, panel=replace(panel, **changes)), STEP["roster"], "call")
    for name, changes in {
        "the_call_is_not_settled": {"call": None},
        "the_call_is_settled_as_failed": {"call": replace(call, result="failed")},
        "the_head_is_another": {"call": replace(call, state=bytes(32))},
        "the_deposit_is_less": {"payments": (*others, replace(deposit, amount_micro=1), transfer)},
        "the_transfer_goes_elsewhere": {"payments": (*others, deposit, replace(transfer, account=bytes(32)))},
    }.items():
        yield Specimen(name, with_settlement(forge, receipt, **changes), STEP["settlement"], "call")
    other = replace(receipt, outcome=receipt.outcome.replace(b"exit_code\0", b"exit_code\1"))
    yield Specimen("the_outcome_is_another", other, STEP["settlement"], "call")


async def _product(world: World) -> Receipt:
    client = world.customers[0]
    return await client.receipt((await client.run(product())).job)


async def _comparison(world: World) -> Receipt:
    client = world.customers[0]
    return await client.receipt((await client.run(small_job())).job)


def of_packed_shares() -> Iterator[Specimen]:
    receipt, forge = _played(_comparison, providers=3, shares=True)
    yield Specimen("packed_shares", receipt)
    core, unmarked = ParsedReceipt(receipt).job.core, encode(replace(decode(receipt.program, Plan), is_packed=False))
    assert core.program.entry == "packed"
    for name, program, changes, step in (
        ("a_job_signed_anew", receipt.program, {}, "agreement"),  # shows that the others fail for their own reasons
        ("the_entry_run", receipt.program, {"program": replace(core.program, entry="run")}, "job"),
        ("the_entry_study", receipt.program, {"program": replace(core.program, entry="study")}, "job"),
        ("twice_the_fuel", receipt.program, {"limits": replace(core.limits, fuel=2 * core.limits.fuel)}, "job"),
    ):
        forged = sign_job_anew(forge, receipt, program, replace(core, **changes))
        yield Specimen(f"packed_shares_with_{name}", forged, STEP[step], "packed_shares")
    yield Specimen("packed_shares_without_the_mark", replace(receipt, program=unmarked), STEP["job"], "packed_shares")


def of_shares() -> Iterator[Specimen]:
    receipt, forge = _played(_product, providers=5, shares=True)
    yield Specimen("shares", receipt)
    for name, (step, changes) in FORGERIES.items():
        yield Specimen(
            f"shares_with_{name.replace(' ', '_')}", replace(receipt, **changes(receipt)), STEP[step], "shares"
        )
    first, *rest, refund = payments_of(receipt)
    for name, more, expected in (
        ("the_fee_of_the_tier", 0, "valid"),
        ("above_the_fee_of_the_tier", 1, STEP["settlement"]),
    ):
        fee = ParsedReceipt(receipt).terms.prices[first.account].attempt_micro + more
        back = replace(refund, amount_micro=refund.amount_micro + first.amount_micro - fee)
        paid = (replace(first, reason="attempt", amount_micro=fee), *rest, back)
        yield Specimen(name, with_settlement(forge, receipt, cause="force", payments=paid), expected, "shares")


async def _padded(world: World) -> Receipt:
    client = world.customers[0]
    return await client.receipt((await client.run(padded(world, b"abc"))).job)


def of_padded_jobs() -> Iterator[Specimen]:
    yield Specimen("padded", _played(_padded, providers=3)[0])


def _in_enclaves(proof: ProofMethod) -> tuple[Receipt, Forge]:
    async def story(world: World) -> Receipt:
        client = world.customers[0]
        return await client.receipt((await client.run(enclave_draft(b"a diagnosis", proof))).job)

    return _played(story, providers=3, enclaves=True)


def of_one_provider_or_none() -> Iterator[Specimen]:
    for proof, expected in (("spot", "valid"), ("own", "unauthenticated")):

        async def story(world: World, proof: Any = proof) -> Receipt:
            client, draft = world.customers[0], dataclasses.replace(world.draft(b"abc"), proof=choose_proof(proof))
            return await client.receipt((await client.run(draft)).job)

        yield Specimen(f"proof_{proof}", _played(story, providers=1, both=1)[0], expected)


def of_enclaves() -> Iterator[Specimen]:
    receipt, forge = _in_enclaves("attestation")
    yield Specimen("enclave", receipt, "valid_simulated")
    first = enclave_forgeries.resigned(receipt, receipt.evidence[0])
    yield Specimen(
        "evidence_of_another_chip",
        replace(receipt, evidence=(first, receipt.evidence[1])),
        "valid_simulated",
        "enclave",
    )
    for name, forged, step in enclave_forgeries.forgeries(forge, receipt):
        yield Specimen(name, forged, STEP[step], "enclave")
    yield Specimen("enclave_quorum", _in_enclaves("quorum")[0], "valid_simulated")


async def _middle_in_enclave(world: World) -> Receipt:
    client = world.customers[0]
    return await client.receipt((await client.wait_settled(await client.submit(middle_in_enclave()))).job)


def of_splits_in_enclaves() -> Iterator[Specimen]:
    receipt, _ = _played(_middle_in_enclave, providers=1, enclaves=True, models=True)
    yield Specimen("split_enclave", receipt, "valid_simulated")
    figure = split_lines(ParsedReceipt(receipt).job.core.split)[1]
    for name, step, changes in (
        ("evidence", "ballots", {"evidence": ()}),
        ("figure", "trust", {"trust": tuple(line for line in receipt.trust if line != figure)}),
        ("label", "simulated", {"simulated": ()}),
    ):
        yield Specimen(f"split_enclave_without_its_{name}", replace(receipt, **changes), STEP[step], "split_enclave")


async def _average(world: World) -> Receipt:
    """Of four owners, one never joins and one gives no keys. Their shares need two primes and two chunks."""
    made = await Round(world).of_average(4, 2, 5000, range=(-2 * 10**9, 2 * 10**9), places=8)
    for name in ("o1", "o2", "o3"):
        made.owner(name).join([1.0] * 5000)
    return await made.client.receipt((await made.finished(["o1", "o3"])).job)


def of_several_owners() -> Iterator[Specimen]:
    second = []

    async def study(world: World) -> Receipt:
        made = await Round(world).of_study()
        made.owner("b").join(RIGHT)
        second.append(made.identity("b"))
        return await made.client.receipt((await made.finished(["b"], LEFT)).job)

    receipt, forge = _played(study, providers=3, shares=True)
    yield Specimen("several_owners", receipt)
    for name, forged, step in OwnersForge(forge, receipt, second[0]).forgeries():
        yield Specimen(f"owners_with_{name}", forged, STEP[step], "several_owners")
    receipt, _ = _played(_average, providers=3, shares=True)
    yield Specimen("owners_drop_out", receipt)
    for name, old, new in (
        ("an_absent_owner_is_said_to_have_signed", "has not joined.", "signed the proposal."),
        ("a_silent_owner_is_said_to_have_given_keys", "signed the proposal.", "signed the proposal and gave its keys."),
    ):
        trust = tuple(line.replace(old, new) for line in receipt.trust)
        yield Specimen(name, replace(receipt, trust=trust), STEP["trust"], "owners_drop_out")


def at_random(dice: Random, count: int) -> Iterator[Specimen]:
    """Receipts with one thing altered, mostly by the party that signs it. Nothing is expected of them but that all
    verifiers find the same."""
    forge = Forge(Town())
    usual = usual_receipts(forge.town)
    some = [(usual[name], forge) for name in ("private", "split", "cancelled late", "audited", "aborted")]
    some += [_played(_four_validators, validators=1, providers=3), _played(_call), _played(_product, shares=True)]
    some.append(_in_enclaves("rerun"))
    for number, (receipt, forge) in enumerate(some):
        yield Specimen(f"good-{number}", receipt)
        for turn in range(count):
            with suppress(QuorateError):  # the change has left no receipt
                yield Specimen(f"altered-{number}-{turn}", _altered(forge, receipt, dice), None, f"good-{number}")


def _altered(forge: Forge, receipt: Receipt, dice: Random) -> Receipt:
    def other(data: bytes) -> bytes:
        return cbor2.dumps(dice.choice(list(altered(cbor2.loads(data))))[1], canonical=True)

    def inside(value: Signed) -> bytes:
        return cbor2.dumps(to_builtins(value, builtin_types=(bytes,)), canonical=True)

    part = dice.choice(("unsigned", "signed", "signed", "signed", "escrow", "settlement"))
    if part == "unsigned":
        return forge.canonical(decode(other(encode(receipt)), Receipt))
    if part != "signed":
        proven = getattr(receipt, part)
        return forge.put(receipt, **{part: forge.proven(other(proven.event), proven)})
    old = dice.choice((*list_signed_parts(receipt), *(receipt.job, receipt.agreement) * 4))
    body, town = other(old.body), forge.town
    said = (old.noun, body_digest(old.noun, body), body)
    (new,), stamp = sign_bodies(town.identities[old.signer], town.network, [said], [old.salt])
    town.stamps[new.stamp] = stamp
    return forge.canonical(decode(encode(receipt).replace(inside(old), inside(new)), Receipt))
