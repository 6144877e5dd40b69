"""A hundred thousand random operations with crashes, and an audit after each block: money is neither made nor lost,
and every account holds exactly what a second, simple ledger says. And ten thousand random jobs, each billed to the unit
(S-D45) and never twice (S-C64). Outside the full run there is a tenth of each."""

from __future__ import annotations

import random
from collections import Counter
from collections.abc import Callable, Sequence

import msgspec
import pytest
from tests.support.ledger.ledger_auditor import Auditor, Verdicts
from tests.support.ledger.ledger_calls import CallDeal, Calls
from tests.support.ledger.ledger_channels import Bursts
from tests.support.ledger.ledger_juries import CAPABLE, accusation, case_of, votes
from tests.support.ledger.ledger_world import BOND, Claim, Deal, Notes, World
from tests.support.long_mode import LARGE
from tests.support.values import TRUST

from quorate.crypto.digests import digest, value_digest
from quorate.crypto.signing import Identity
from quorate.ledger.blocks import build_next_context, produce_block
from quorate.ledger.contract_panels import is_redraw_due
from quorate.ledger.invariants import check, held_micro
from quorate.ledger.penalties.jury import preview_dispute
from quorate.model.agreement import EscrowOpened
from quorate.model.demands import Proof
from quorate.model.dispute import Case
from quorate.model.offer import prices_of
from quorate.model.serialization.codec import Value, decode
from quorate.model.settlement import Settlement
from quorate.model.transaction import (
    CloseForced,
    DepositStake,
    Equivocation,
    Expire,
    OpenEscrow,
    Settle,
    TakeStake,
    TransferCredits,
    WithdrawOffer,
)
from quorate.model.units import DAY_MS, HOUR_MS, Digest
from quorate.verify.methods import method_of

pytestmark = pytest.mark.slow

OPERATIONS = 100_000 if LARGE else 10_000
ALONE = 1_000
"""So many of them have a block and an audit each. The others share theirs with dozens."""
CRASHES_MAX, CALM = 6, 300
"""Each crash replays all blocks, so they come in the first operations, which are alone. The last one is at the end."""
JOBS = 10_000 if LARGE else 1_000
MONTH_MS = 25 * DAY_MS
Operation = tuple[Identity, Value, str]
"""Who posts what, and the status that the auditor expects."""


class Simulation:
    """Random operations against the ledger and the auditor at once."""

    def __init__(self, seed: int, draw_blocks: int = 0, fee_per_mille: int = 0) -> None:
        self.random = random.Random(seed)
        self.world = World(
            providers=9, signatures=Notes, nodes=3, archived=True, draw_blocks=draw_blocks, fee_per_mille=fee_per_mille
        )
        accounts = self.world.state.accounts
        self.audit = Auditor(
            {key: account.balance_micro for key, account in accounts.items()},
            {key: account.stake_micro for key, account in accounts.items()},
        )
        self.audit.fee_per_mille = fee_per_mille
        self.supply = self.audit.total()
        self.payers = [self.world.requester, self.world.node, *self.world.extra]
        self.deals: list[Deal] = []
        self.ended: list[Deal] = []
        self.done: list[tuple[Identity, Value]] = []
        self.endings: dict[str, int] = {}
        self.kinds = Counter[str]()
        self.rewards = self.freed = self.refutations = self.nonce = self.crashes = self.steps = 0
        for who in self.world.providers:
            self.stand(who)
        self.calls = Calls(self.world)
        self.contracts = [self.calls.deploy() for _ in range(3)]
        for contract in self.contracts:
            self.audit.deploy(self.world.requester.node_id, contract, self.world.genesis.kibibyte_micro)
        self.calling: list[CallDeal] = []
        self.bursts = Bursts(self.world, self.audit, random.Random(seed), self.payers)

    # every transaction goes through here

    def post(self, who: Identity, value: Value) -> str:
        """Posts, sometimes through a crash before or after the block is durable; then audits."""
        world, dice = self.world, self.random.random()
        if dice < 0.05:  # the process dies before the block is durable: nothing happened
            context = build_next_context(world.state, world.now, b"\x0c" * 32)
            lost = produce_block(world.state, world.journal, [world.tx(who, value)], context, world.signatures.verify)
            world.journal.truncate(lost.size_before)
        reply = world.post(who, value)
        # It dies after, before anyone was answered: the sender asks again.
        if reply.fresh and dice > 0.98 and self.crashes < CRASHES_MAX and not self.kinds:
            world.crash()
            self.crashes += 1
            again = world.post(who, value)
            assert (again.answer.status, again.fresh) == (reply.answer.status, False)
            assert [event.event for event in again.events] == [event.event for event in reply.events]
        if reply.answer.status == "ok":
            self.done.append((who, value))
        self.steps += 1
        return str(reply.answer.status)

    def expect(self, who: Identity, value: Value, status: str = "ok") -> None:
        found = self.post(who, value)
        assert found == status, (found, status, value)

    def check(self) -> None:
        accounts = dict(self.world.state.accounts.items())
        assert {key: account.balance_micro for key, account in accounts.items()} == self.audit.balance
        assert {key: account.stake_micro for key, account in accounts.items()} == self.audit.stake
        contracts = dict(self.world.state.contracts.items())
        assert {key: record.balance_micro for key, record in contracts.items()} == self.audit.contracts
        for key, account in accounts.items():
            assert account.leaving_micro == sum(amount for amount, _ in self.audit.leaving.get(key, ()))
        assert held_micro(self.world.state) == self.supply == self.audit.total()
        assert min(*self.audit.balance.values(), *self.audit.stake.values()) >= 0

    # operations

    def fresh_nonce(self) -> bytes:
        self.nonce += 1
        return self.nonce.to_bytes(32, "big")

    def amount(self, who: bytes) -> int:
        most = self.audit.balance[who]
        return self.random.choice([0, 1, most, most + 1, self.random.randint(0, 2_000), self.random.randint(0, most)])

    def anyone(self) -> Identity:
        return self.random.choice([*self.payers, *self.world.providers])

    def transfer(self) -> Operation:
        payer, payee = self.anyone(), self.random.choice([self.anyone(), self.anyone(), self.world.stranger])
        amount = min(self.amount(payer.node_id), 50_000)
        value = TransferCredits(
            network=self.world.network,
            to=payee.node_id,
            amount_micro=amount,  # type: ignore[arg-type]
            expires_ms=self.world.now + 3_600_000,
            nonce=self.fresh_nonce(),
        )
        return payer, value, self.audit.transfer(payer.node_id, payee.node_id, amount)

    def take(self) -> Operation:
        world, who = self.world, self.anyone()
        has = self.audit.stake[who.node_id]
        amount = self.random.choice([0, has + 1, has, *(self.random.randint(0, min(has, 5_000)) for _ in range(5))])
        stands = any(world.state.offers[one].expires_ms > world.now for one in world.state.accounts[who.node_id].offers)
        due = (world.now + 8 * DAY_MS + 6_000) // HOUR_MS * HOUR_MS + HOUR_MS
        value = TakeStake(world.network, amount, world.now + HOUR_MS, self.fresh_nonce())  # type: ignore[arg-type]
        return who, value, self.audit.take(who.node_id, amount, BOND * stands, due)

    def deposit(self) -> Operation:
        who = self.anyone()
        amount = min(self.amount(who.node_id), 5_000)
        value = DepositStake(
            network=self.world.network,
            amount_micro=amount,
            expires_ms=self.world.now + 3_600_000,
            nonce=self.fresh_nonce(),
        )  # type: ignore[arg-type]
        return who, value, self.audit.deposit(who.node_id, amount)

    def stand(self, who: Identity, **promise: int) -> None:
        """Brings a provider's stake up to the bond, then its offer."""
        missing = BOND - self.audit.stake[who.node_id]
        if missing > 0:
            payer = max(self.payers, key=lambda payer: self.audit.balance[payer.node_id])
            for signer, value in (
                (
                    payer,
                    TransferCredits(
                        network=self.world.network,
                        to=who.node_id,
                        amount_micro=missing,
                        expires_ms=self.world.now + 3_600_000,
                        nonce=self.fresh_nonce(),
                    ),
                ),  # type: ignore[arg-type]
                (
                    who,
                    DepositStake(
                        network=self.world.network,
                        amount_micro=missing,
                        expires_ms=self.world.now + 3_600_000,
                        nonce=self.fresh_nonce(),
                    ),
                ),  # type: ignore[arg-type]
            ):
                assert self.world.status(signer, value) == "ok"
            assert self.audit.transfer(payer.node_id, who.node_id, missing) == "ok"
            assert self.audit.deposit(who.node_id, missing) == "ok"
        prices = prices_of(
            base=self.random.randint(0, 300),
            mega_fuel=self.random.randint(0, 30),
            attempt=self.random.randint(0, 40),
        )
        region = f"region {self.fresh_nonce().hex()}"
        self.wait(1)  # an offer of the moment of a withdrawal is withdrawn too
        until = self.world.now + MONTH_MS
        self.world.stand(who, prices=prices, region=region, expires_ms=until, capabilities=CAPABLE, **promise)

    def renew(self) -> None:
        """Offers that have expired stand anew."""
        for who in self.world.providers:
            if value_digest(self.world.offers[who.node_id]) not in self.world.state.offers:
                self.stand(who)

    def open(self) -> None:
        world = self.world
        self.renew()
        method = self.random.choice(["trust", "rerun", "quorum", "quorum"])
        replicas = self.random.randint(1, 4) if method == "quorum" else 1
        proof = Proof(method=method, replicas=replicas, threshold=0, one_in=self.random.choice([1, 10**6]))  # type: ignore[arg-type]
        owner, node = self.random.choice(self.payers), self.random.choice(self.payers)
        job = world.job(proof=proof, requester=owner.node_id, node=node.node_id)
        roster, most = world.roster(), min(3, 9 // replicas)
        rounds = self.random.randint(1, most)
        agreement = world.agreement(job, roster, rounds=rounds, reserves=9 - rounds * replicas)
        caps = (agreement.price_max_micro, agreement.attempt_max_micro, agreement.bond_micro)
        key = value_digest(agreement)
        expected = self.audit.open(key, owner.node_id, method_of(proof).places, rounds, caps)
        value = world.order(job, agreement, roster)
        self.expect(node, value, expected)
        if expected == "ok":
            self.deals.append(Deal(world, agreement, world.state.escrows[key].opened))

    def again(self) -> None:
        """What was posted before, posted again by its signer, changes nothing."""
        if self.done:
            who, value = self.random.choice(self.done[-400:])
            before = self.world.state
            reply = self.world.post(who, value)
            assert not reply.fresh
            assert self.world.state is before

    def end(self) -> None:
        """One open agreement comes to one of its ends."""
        if not self.deals:
            return
        deal = self.deals.pop(self.random.randrange(len(self.deals)))
        ending = self.random.choice(
            [self.accept, self.accept, self.accept, self.split, self.cancel, self.expire, self.force]
        )
        self.endings[ending.__name__] = self.endings.get(ending.__name__, 0) + 1
        ending(deal)
        self.ended.append(deal)

    # calls of contracts

    def call(self) -> None:
        """Up to three calls on one head, so that some lose; each may pay in, and its contract out. One may stay open
        until it expires."""
        self.renew()
        contract = self.random.choice(self.contracts)
        if is_redraw_due(self.world.state, self.world.now, self.world.state.contracts[contract]):
            self.expect(self.world.node, self.calls.drawing(contract))
        for _ in range(self.random.randint(1, 3)):
            self.open_call(contract)
        while len(self.calling) > self.random.randint(0, 1):
            self.end_call(self.calling.pop(self.random.randrange(len(self.calling))))

    def open_call(self, contract: Digest) -> None:
        deposit = self.random.choice([0, 0, 1, 700])
        value = self.calls.opening(self.calls.call(contract, deposit))
        agreement = value.agreement
        key, payer = value_digest(agreement), self.world.requester.node_id
        caps = (agreement.price_max_micro, agreement.attempt_max_micro, agreement.bond_micro)
        if self.audit.balance[payer] < 20_000:
            return
        assert self.audit.open(key, payer, agreement.proof.replicas, 1, caps) == "ok"
        self.audit.pay_in(key, deposit)
        self.expect(self.world.node, value)
        opened, call = self.world.state.escrows[key].opened, self.world.state.escrows[key].call
        assert call is not None
        self.calling.append(CallDeal(self.world, agreement, opened, call))

    def end_call(self, deal: CallDeal) -> None:
        if deal.agreement.settle_by_ms < self.world.now:
            return self.expire(deal)
        record, call = self.world.state.contracts[deal.call.contract], deal.call
        on_head = (record.state, record.version) == (call.state, call.version)
        state = self.random.choice([bytes(call.state), self.random.randbytes(32), self.random.randbytes(32)])
        payee, most = self.anyone().node_id, call.balance(call.self_id) or 0
        amount = self.random.choice([0, min(1, most), most, most + 1])
        known = self.random.random() < 0.8
        to = bytes(payee[:16]) if known else bytes(16)
        ended = self.random.choice(["ok", "ok", "ok", "trap"])
        output = deal.output(state if ended == "ok" else call.state, *([(to, amount)] * (ended == "ok")), status=ended)
        claims = deal.claims(output)
        self.agreed(deal, claims)
        if ended == "ok" and on_head and known and amount <= most:
            self.audit.called(deal.id, call.contract, [(payee, amount)])
            self.endings["applied"] = self.endings.get("applied", 0) + 1
        self.audit.end(deal.id)
        self.expect(deal.node, msgspec.structs.replace(deal.settle(claims), outcome=output))
        return None

    # endings: what happens, told to both

    def claims(self, deal: Deal, number: int, tags: Sequence[str]) -> list[Claim]:
        width = method_of(deal.agreement.proof).places
        members = deal.members[(number - 1) * width :][: len(tags)]
        fuel = self.random.randint(0, 12_000_000)
        return [deal.claim(member, number, tag, fuel) for member, tag in zip(members, tags, strict=True)]

    def tried(self, deal: Deal, claims: Sequence[Claim]) -> None:
        for claim in claims:
            self.audit.attempt(deal.id, claim.member, self.world.offers_of(deal)[claim.member].attempt_micro)

    def agreed(self, deal: Deal, claims: Sequence[Claim]) -> None:
        for claim in claims:
            prices = self.world.offers_of(deal)[claim.member]
            tariff = (prices.base_micro, prices.per_mega_fuel_micro)
            self.audit.price(deal.id, claim.member, tariff, claim.opening.body.vote.fuel_bucket)

    def width(self, deal: Deal, number: int) -> int:
        proof = deal.agreement.proof
        if proof.method == "rerun":
            return 1 if number == 1 and proof.one_in > 1 else 2
        return proof.replicas

    def fails(self, deal: Deal, number: int) -> list[Claim] | None:
        """A round without a quorum; a single place can only fail. None when the members do not suffice."""
        width = self.width(deal, number)
        if len(deal.members) < method_of(deal.agreement.proof).places * number:
            return None
        claims = self.claims(deal, number, [f"tag {place}" for place in range(width)])
        if width > 1:
            return claims
        claim = claims[0]
        return [deal.claim(claim.member, number, "none", status="wall_clock")]

    def enough(self, deal: Deal, number: int) -> bool:
        return len(deal.members) >= method_of(deal.agreement.proof).places * number

    def accept(self, deal: Deal) -> None:
        """Some rounds split, then one agrees, perhaps with a dissenter; posted by the node or by a member."""
        number = self.random.randint(1, deal.agreement.rounds)
        if not self.enough(deal, number):
            return self.expire(deal)
        lost = [self.fails(deal, earlier) for earlier in range(1, number)]
        width = self.width(deal, number)
        needed = deal.agreement.proof.threshold if deal.agreement.proof.method == "quorum" else width
        agreeing = self.random.randint(needed, width)
        claims = self.claims(deal, number, ["right"] * agreeing + ["wrong"] * (width - agreeing))
        rounds = [*[claims for claims in lost if claims], claims]
        for earlier in rounds[:-1]:
            self.tried(deal, earlier)
        self.agreed(deal, claims[:agreeing])
        self.audit.end(deal.id)
        poster = self.random.choice([deal.node, self.world.identities[claims[0].member]])
        self.expect(poster, deal.settle(*rounds))
        self.expect(self.world.providers[0], Expire(network=self.world.network, agreement=deal.id), "already_settled")
        return None

    def split(self, deal: Deal) -> None:
        """No round agrees. With rounds left or a failure the end waits for the members, otherwise it is immediate."""
        number = self.random.randint(1, deal.agreement.rounds)
        if not self.enough(deal, number):
            return self.expire(deal)
        rounds = [claims for place in range(1, number + 1) if (claims := self.fails(deal, place))]
        self.expect(deal.node, deal.settle(*rounds, ack=False))
        waits = number < deal.agreement.rounds or any(len(claims) == 1 for claims in rounds)
        if waits:
            self.check()
        for claims in rounds:
            self.tried(deal, claims)
        self.audit.end(deal.id)
        close = CloseForced(network=self.world.network, agreement=deal.id)
        if waits:
            self.expect(self.world.sequencer, close, "too_early")
            self.wait(2_001)
            self.expect(self.world.sequencer, close)
        return None

    def cancel(self, deal: Deal) -> None:
        width = self.width(deal, 1)
        claims = self.claims(deal, 1, ["x"] * width)
        shown = [claim for claim in claims if self.random.random() < 0.5]
        late = [claim for claim in claims if claim not in shown and self.random.random() < 0.5]
        self.expect(deal.node, deal.cancel(*(claim.commit for claim in shown)))
        for claim in late:
            self.expect(self.world.identities[claim.member], deal.force_commit(claim))
        self.check()
        self.wait(2_001)
        order = {member: place for place, member in enumerate(deal.members)}
        self.tried(deal, sorted([*shown, *late], key=lambda claim: order[claim.member]))
        self.audit.end(deal.id)
        self.expect(self.anyone(), CloseForced(network=self.world.network, agreement=deal.id))

    def expire(self, deal: Deal) -> None:
        self.wait(max(0, deal.agreement.settle_by_ms - self.world.now + 1))
        self.audit.end(deal.id)
        self.expect(self.anyone(), Expire(network=self.world.network, agreement=deal.id))

    def force(self, deal: Deal) -> None:
        """The node is gone: members bring their round to the ledger, some withhold, some post no result."""
        width = self.width(deal, 1)
        claims = self.claims(deal, 1, ["right"] * width)
        more = (deal.close(claims),)
        self.expect(self.world.identities[claims[0].member], deal.force(claims[0], *more))
        for claim in claims[1:]:
            self.expect(self.world.identities[claim.member], deal.force_commit(claim))
        self.wait(2_001)
        opening = [claim for claim in claims if self.random.random() < 0.8]
        posted = self.random.random() < 0.8
        for claim in opening:
            self.expect(self.world.identities[claim.member], deal.reveal(claim, claim.result if posted else b""))
        self.wait(2_000)
        proof = deal.agreement.proof
        needed = proof.threshold if proof.method == "quorum" else width
        if len(opening) >= needed and posted:
            self.agreed(deal, opening)
        else:
            self.tried(deal, opening)
            self.wait(max(0, deal.agreement.settle_by_ms - self.world.now + 1))
        self.audit.end(deal.id)
        for claim in claims:
            if claim not in opening:
                self.audit.slash_member(deal.id, claim.member, BOND)
        self.expect(self.anyone(), CloseForced(network=self.world.network, agreement=deal.id))

    def equivocate(self) -> None:
        """A member or the node contradicts itself, in an agreement that is open or was settled lately."""
        pool = [*self.deals, *self.ended[-5:]]
        pool = [deal for deal in pool if deal.id in self.world.state.escrows]
        if not pool:
            return
        deal = self.random.choice(pool)
        world, held = self.world, self.audit.held[deal.id]
        claims = self.claims(deal, 1, ["a"] * self.width(deal, 1))
        liar = claims[0].member
        if self.random.random() < 0.5:
            known = liar in held.lost_bond
            pair = claims[0].commit, deal.claim(liar, tag="b").commit
            self.audit.slash_member(deal.id, liar, BOND)
        else:
            known = held.payer in held.lost_bond
            pair = deal.close(claims), deal.close(claims, salt=b"\x06" * 32)
            self.audit.slash_payer(deal.id, [claim.member for claim in claims], BOND)
        value = Equivocation(network=world.network, first=pair[0], second=pair[1])
        before = self.world.state
        status = self.post(self.anyone(), value)
        if known:  # by the same bytes of the same signer: then it is the first answer once more
            assert status == "already_slashed" or self.world.state is before
        else:
            assert status == "ok"

    def dispute(self) -> None:
        """A jury judges one of the last jobs or juries. It finds the same result, another one, or none."""
        world = self.world
        self.renew()
        cases = [preview_dispute(world.state, world.now, deal.agreement.job).case for deal in self.ended[-6:]]
        if not any(cases) or self.audit.balance[world.node.node_id] < 100_000:
            return
        case = self.random.choice([case for case in cases if case])
        self.expect(world.node, order := self.accusing(case, world.node))
        jury = Deal(world, order.agreement, world.state.escrows[value_digest(order.agreement)].opened)
        self.expect(jury.node, self.judging(jury, case))
        self.ended.append(jury)

    def accusing(self, case: Case, who: Identity) -> OpenEscrow:
        order, accuser = accusation(self.world, case, requester=who.node_id), who.node_id
        caps = (case.price_max_micro, case.attempt_max_micro, BOND)
        assert self.audit.open(value_digest(order.agreement), accuser, case.proof.replicas, 1, caps) == "ok"
        self.audit.pledge(case.dispute.agreement, accuser, BOND * len(case.dispute.members))
        return order

    def judging(self, jury: Deal, case: Case) -> Settle:
        held, dispute = self.audit.held[jury.id], case.dispute
        tags = self.random.choice([["right"], ["right"], [jury.id.hex()], [jury.id.hex()], [*"abcdefghi"]])
        claims, before = votes(jury, *tags), held.amount
        (self.agreed if len(tags) == 1 else self.tried)(jury, claims)
        paid, tag = before - held.amount, claims[0].opening.body.vote.tag
        self.audit.end(jury.id)
        if len(tags) == 1 and tag != dispute.tag:
            self.audit.refute(dispute.agreement, dispute.members, BOND, (held.payer, paid), tag)
            self.audit.burn_price_bonds(dispute.agreement, dispute.members, BOND, held, tag)
            held.harmed, held.judged = list(dispute.members), Verdicts(dispute.tag, dispute.sender)
            self.refutations += 1
        return jury.settle(claims)

    def lapse(self) -> None:
        """A provider promises to be always there, and then misses hours in which the ledger makes blocks."""
        absent, other = self.random.sample(self.world.providers, 2)
        self.withdraw(absent)
        self.stand(absent, uptime_per_mille=1000)
        for _ in range(hours := self.random.randint(2, 5)):
            self.wait(HOUR_MS)
            self.withdraw(other)
        self.withdraw(absent)
        self.audit.burn(absent.node_id, max(0, hours - 2) * BOND // 24)

    def withdraw(self, who: Identity) -> None:
        self.wait(1)
        assert self.world.status(who, WithdrawOffer(self.world.network, self.world.now)) == "ok"

    def wait(self, ms: int) -> None:
        """If the network has a fee, a block begins each new hour at once, so that the auditor knows when it pays."""
        world = self.world
        if (world.now + ms) // DAY_MS > world.now // DAY_MS:
            self.done.clear()  # the ledger remembers its answers only for a day
        world.wait(ms)
        if self.audit.fee_per_mille and world.now // HOUR_MS > world.state.swept_hour:
            self.rewards += len(self.audit.earned) if self.audit.pot else 0
            self.freed += self.audit.free(world.now)
            self.audit.reward({key: world.score(key) for key in self.audit.earned})
            assert world.status(world.node, WithdrawOffer(world.network, world.now)) == "ok"

    def nonsense(self) -> None:
        """Forged and mismatched evidence moves nothing."""
        if not self.deals:
            return
        deal = self.random.choice(self.deals)
        claims = self.claims(deal, 1, ["a"] * self.width(deal, 1))
        sound = deal.settle(claims)
        forged = msgspec.structs.replace(claims[0].commit, signer=deal.members[-1])
        foreign = msgspec.structs.replace(claims[0].opening, body=self.claims(deal, 1, ["z"])[0].opening.body)
        value = self.random.choice(
            [
                msgspec.structs.replace(sound, evidence=(*sound.evidence, forged)),
                msgspec.structs.replace(sound, openings=(*sound.openings, foreign)),
                msgspec.structs.replace(sound, evidence=sound.evidence[:-1]),
                Settle(network=self.world.network, agreement=digest("nothing"), evidence=(), openings=(), outcome=b""),
            ]
        )
        assert self.post(self.anyone(), value) != "ok"

    # many operations in one block

    def together(self, kind: str, operations: list[Operation]) -> None:
        replies = self.world.block([self.world.tx(who, value) for who, value, _ in operations]).replies
        assert [reply.answer.status for reply in replies] == [status for *_, status in operations]
        self.kinds[kind] += len(operations)

    def rush(self) -> None:
        """About 250 operations of all kinds, in a random order."""
        parts = [
            lambda: self.together("transfer", [self.transfer() for _ in range(45)]),
            lambda: self.together("stake", [self.random.choice([self.deposit, self.take])() for _ in range(90)]),
            lambda: self.bursts.burst(90),
            self.jobs_and_juries,
        ]
        for part in self.random.sample(parts, len(parts)):
            part()
        self.check()
        self.wait(self.random.randint(0, HOUR_MS))

    def jobs_and_juries(self) -> None:
        world = self.world
        self.renew()
        roster, owner = world.roster(), max(self.payers, key=lambda payer: self.audit.balance[payer.node_id])
        jobs = [world.job(proof=TRUST, requester=owner.node_id) for _ in range(6)]
        orders = [world.order(job, world.agreement(job, roster, rounds=1), roster) for job in jobs]
        for terms in (order.agreement for order in orders):
            caps = (terms.price_max_micro, terms.attempt_max_micro, BOND)
            assert self.audit.open(value_digest(terms), owner.node_id, 1, 1, caps) == "ok"
        deals = self.opened("job", orders)
        claims = [self.claims(deal, 1, [self.random.choice(["right", "wrong"])]) for deal in deals]
        for deal, own in zip(deals, claims, strict=True):
            self.agreed(deal, own)
            self.audit.end(deal.id)
        self.together("job", [(one.node, one.settle(own), "ok") for one, own in zip(deals, claims, strict=True)])
        cases = [case_of(deal) for deal in deals[:3]]
        juries = self.opened("jury", [self.accusing(case, owner) for case in cases])
        self.together("jury", [(world.node, self.judging(*pair), "ok") for pair in zip(juries, cases, strict=True)])

    def opened(self, kind: str, orders: list[OpenEscrow]) -> list[Deal]:
        world = self.world
        self.together(kind, [(world.node, order, "ok") for order in orders])
        return [Deal(world, one.agreement, world.state.escrows[value_digest(one.agreement)].opened) for one in orders]

    @property
    def operations(self) -> int:
        return self.steps + self.bursts.operations + self.kinds.total()

    def step(self) -> None:
        operations: list[tuple[Callable[[], None], int]] = [
            (lambda: self.expect(*self.transfer()), 16),
            (lambda: self.expect(*self.deposit()), 8),
            (lambda: self.expect(*self.take()), 4),
            (self.open, 20),
            (self.end, 19),
            (self.call, 8),
            (self.again, 10),
            (self.equivocate, 3),
            (self.dispute, 8),
            (self.lapse, 2),
            (self.nonsense, 8),
        ]
        (operation,) = self.random.choices([item for item, _ in operations], [share for _, share in operations])
        operation()
        self.check()
        self.wait(self.random.choice([0, 0, 1_000, 60_000]))


@pytest.mark.parametrize("seed", [1])
def test_money_is_conserved_over_ten_thousand_operations_with_crashes(seed: int) -> None:
    simulation = Simulation(seed, fee_per_mille=10)
    bursts = simulation.bursts
    while simulation.steps < ALONE or simulation.operations < OPERATIONS:
        simulation.step()
        while simulation.operations < OPERATIONS * (min(simulation.steps, ALONE) - CALM) // (ALONE - CALM):
            simulation.rush()
        if simulation.steps % 500 < 3:
            check(simulation.world.state)
    simulation.wait(9 * DAY_MS)  # all leaving stake is free then, and all pledges that are left are burnt
    simulation.check()
    simulation.world.crash()
    check(simulation.world.state)
    assert simulation.crashes >= 3
    assert simulation.refutations > OPERATIONS // 200
    least_percent = {"stake": 30, "transfer": 10, "job": 4, "jury": 2}
    for kind, share in least_percent.items():
        assert 100 * simulation.kinds[kind] > share * OPERATIONS, simulation.kinds
    assert 0.3 < bursts.operations / OPERATIONS < 0.45
    assert simulation.freed
    assert simulation.audit.burnt
    assert simulation.rewards > OPERATIONS // 100
    assert min(simulation.endings.values()) > ALONE // 200
    assert bursts.paid_exactly > OPERATIONS // 100
    assert len(bursts.statuses) == 11
    assert set(simulation.endings) == {"accept", "split", "cancel", "expire", "force", "applied"}


def test_money_is_conserved_where_the_next_block_draws() -> None:
    simulation = Simulation(seed=2, draw_blocks=1)
    while simulation.steps < 1_000:
        simulation.step()
    check(simulation.world.state)
    simulation.world.crash()
    check(simulation.world.state)
    assert set(simulation.endings) == {"accept", "split", "cancel", "expire", "force", "applied"}


def test_the_auditor_notices_a_ledger_that_makes_money() -> None:
    """The audit can fail: one unit too much in one account is found at once."""
    simulation = Simulation(2)
    for _ in range(50):
        simulation.step()
    state = simulation.world.state
    key = simulation.world.node.node_id
    richer = msgspec.structs.replace(state.accounts[key], balance_micro=state.accounts[key].balance_micro + 1)
    simulation.world.state = msgspec.structs.replace(state, accounts=state.accounts.put(key, richer))
    with pytest.raises(AssertionError):
        simulation.check()


def test_ten_thousand_random_jobs_are_billed_by_the_quoted_rule_to_the_unit() -> None:
    dice = random.Random(45)
    world = World(providers=8, signatures=Notes)
    for who in world.providers:
        world.stand(
            who,
            prices=prices_of(
                base=dice.randint(0, 500),
                mega_fuel=dice.randint(0, 50),
                attempt=dice.randint(0, 9),
            ),
            expires_ms=world.now + MONTH_MS,
        )
    start = {key: account.balance_micro for key, account in world.state.accounts.items()}
    earned = dict.fromkeys(start, 0)
    spent = 0
    for number in range(JOBS):
        deal = world.open("quorum" if number % 10 == 0 else "trust", k=3, terms={"rounds": 1})
        fuel = dice.choice([0, 1024, 999_999, 1_000_000, 1_000_001, dice.randint(0, 10_000_000)])
        claims = [deal.claim(member, fuel=fuel) for member in deal.cohort()]
        reply = world.post(world.node, deal.settle(claims))
        settlement = decode(reply.events[0].event, Settlement)
        for payment, claim in zip(settlement.payments, claims, strict=False):
            prices = world.offers[claim.member].prices
            quoted = prices.base_micro + prices.per_mega_fuel_micro * ((fuel + 999_999) // 1_000_000)
            if quoted:
                assert (payment.account, payment.amount_micro) == (claim.member, quoted)
            earned[claim.member] += quoted
            spent += quoted
        assert sum(payment.amount_micro for payment in settlement.payments) == deal.opened.escrow_micro
        if number % 100 == 0:  # the crash between result and payment: the sender asks again, nobody is paid twice
            again = world.post(world.node, deal.settle(claims))
            assert not again.fresh
        world.wait(5_000)
    for who in world.providers:
        assert world.balance(who) == start[who.node_id] + earned[who.node_id]
    assert world.balance(world.requester) == start[world.requester.node_id] - spent
    assert spent == sum(earned.values())
    check(world.state)
    assert isinstance(deal.opened, EscrowOpened)
