"""A small network around the ledger: identities with real keys, a clock, and the statements of one agreement by its
parties.

world = World(providers=6); deal = world.open(k=3); claims = [deal.claim(member) for member in deal.members[:3]]
world.post(world.node, deal.settle(claims))      one transaction, one block; the answer is a `Reply`
"""

from __future__ import annotations

import hashlib
from collections.abc import Mapping, Sequence
from typing import Any, NamedTuple

import msgspec
from tests.support.ledger.seal_keys import SOME_SEAL_KEY
from tests.support.values import founding_account, made, quorum

from quorate.cohort.selection import rounds_allowed
from quorate.crypto.batch import Verifier, sign_bodies
from quorate.crypto.checkpoints import trust_of
from quorate.crypto.digests import blob_digest, digest, value_digest
from quorate.crypto.signing import Identity
from quorate.errors import BadSignature
from quorate.ledger.ballots import JudgedTerms, Verify
from quorate.ledger.blocks import Block, Produced, Reply, build_next_context, encode_block, produce_block, replay_blocks
from quorate.ledger.genesis import genesis_state
from quorate.ledger.immutable_map import Table
from quorate.ledger.reputation import get_score
from quorate.ledger.rule import AuthenticatedTx
from quorate.ledger.state import State
from quorate.ledger.storage.archive import Archive, encode_rows, evict_rows
from quorate.ledger.storage.event_log import Journal
from quorate.ledger.storage.snapshot import load_snapshot, pack_snapshot, read_head, sign_head
from quorate.ledger.transactions import read_transaction
from quorate.market.pricing import price_at_most, term_ms_least
from quorate.model.agreement import Agreement, EscrowOpened, Roster, RosterEntry
from quorate.model.assignment import Assignment, CancelAck
from quorate.model.claim import ClaimBody, Commit, DeliveryAck, Opening, RoundAbort, RoundClose, Vote
from quorate.model.demands import Proof, Timeouts
from quorate.model.job import Job, JobCore, JobLimits
from quorate.model.job_parts.resources import PLAIN
from quorate.model.network import Caps, Genesis, Joining, Windows
from quorate.model.offer import Offer, Prices, prices_of
from quorate.model.program import Program
from quorate.model.protocols import NEWEST
from quorate.model.serialization.codec import Value, decode, encode, type_tag
from quorate.model.signing.identity import Suite
from quorate.model.signing.signature import SALT_BYTES, Stamp
from quorate.model.signing.signed_statements import Signed
from quorate.model.transaction import Cancel, ForceCommit, ForceReveal, ForceRound, OpenEscrow, PostOffer, Settle
from quorate.model.units import Digest, MicroCredits, NodeId
from quorate.verify.claims import commit_digest
from quorate.verify.methods import method_of

START_MS = 1_000_000
LENT, GIFT, POCKET = MicroCredits(12_000), MicroCredits(7_000), MicroCredits(30)
BOND = 5_000
BALANCE = 10_000_000
LIMITS = JobLimits(memory_bytes=1 << 20, fuel=10_000_000, run_ms=1_000, output_bytes=1 << 16)
TIMEOUTS = Timeouts(match_ms=1_000, transfer_ms=1_000, run_ms=1_000, verify_ms=1_000, prove_ms=0)
WINDOWS = Windows(commit_ms=2_000, reveal_ms=2_000, cancel_ms=2_000)
AUDIT_SEED = b"\x07" * 32


def seeded(name: str) -> Identity:
    """The same keys in every run."""
    return Identity.generate(Suite.ED25519, lambda size: hashlib.shake_256(name.encode()).digest(size))


def operator_of(who: Identity) -> str:
    """Every account has an operator of its own."""
    return who.node_id.hex()[:8]


class Signatures:
    """Real batches of one leaf each; the stamps travel beside them."""

    def __init__(self, network: Digest) -> None:
        self._network = network
        self._stamps: dict[bytes, Any] = {}
        self._bundles: dict[NodeId, Any] = {}
        self._verifier = Verifier(self._bundles, network)

    def know(self, identity: Identity) -> None:
        self._bundles[identity.node_id] = identity.bundle

    def sign(self, identity: Identity, value: Value) -> Signed:
        self.know(identity)
        body = (type_tag(value), value_digest(value), encode(value))
        (signed,), stamp = sign_bodies(identity, self._network, [body], [bytes(SALT_BYTES)])
        self._stamps[signed.stamp] = stamp
        return signed

    def under(self, block: Block) -> list[Stamp]:
        """The stamps of a block's transactions."""
        return [self._stamps[posted.transaction.stamp] for posted in block.transactions]

    def verify(self, signed: Signed) -> None:
        stamp = self._stamps.get(signed.stamp)
        if stamp is None:
            raise BadSignature("no such stamp", field="stamp")
        self._verifier.check_signed(signed, stamp)


class Notes:
    """Instead of signatures, a list of what was said: for long simulations. Nothing else verifies."""

    def __init__(self, network: Digest) -> None:
        self._said: set[tuple[bytes, str, bytes]] = set()

    def sign(self, identity: Identity, value: Value) -> Signed:
        self._said.add((identity.node_id, type_tag(value), encode(value)))
        return Signed(
            noun=type_tag(value),
            body=encode(value),
            signer=identity.node_id,
            stamp=bytes(32),
            index=0,
            salt=bytes(SALT_BYTES),
            path=(),
        )

    def under(self, block: Block) -> list[Stamp]:
        return []

    def verify(self, signed: Signed) -> None:
        if (signed.signer, signed.noun, signed.body) not in self._said:
            raise BadSignature("never said", field="signature")


class Claim(NamedTuple):
    """One member's claim with everything around it."""

    member: NodeId
    round: int
    assignment: Signed
    commit: Signed
    opening: Opening
    result: bytes

    @property
    def commitment(self) -> Digest:
        return decode(self.commit.body, Commit).commit


class World:
    """`rows` are the blocks as they would be on disk: `crash()` forgets everything else. `archived`: what nothing
    changes any more leaves the state for `disk` after each block, as with the sequencer."""

    def __init__(
        self,
        providers: int = 6,
        gate: int = 0,
        signatures: type[Signatures] | type[Notes] = Signatures,
        nodes: int = 1,
        archived: bool = False,
        draw_blocks: int = 0,
        fee_per_mille: int = 0,
        verifier: Digest | None = None,
        protocol: int = NEWEST,
        caps: JobLimits = LIMITS,
        kibibyte_micro: int = 10,
    ) -> None:
        self.sequencer, self.requester = seeded("sequencer"), seeded("requester")
        self.node, self.stranger = seeded("node"), seeded("stranger")
        self.providers = [seeded(f"provider {place}") for place in range(providers)]
        self.extra = [seeded(f"extra {place}") for place in range(nodes - 1)]
        registered = [self.requester, self.node, *self.extra]
        accounts = [founding_account(who.bundle, "requester", operator_of(who), BALANCE, 20_000) for who in registered]
        accounts += [
            founding_account(who.bundle, "provider", operator_of(who), 1_000, 20_000) for who in self.providers
        ]
        self.genesis = made(
            Genesis,
            version=protocol,
            epoch_ms=3_600_000,
            channel_window_ms=900_000,
            name="test",
            ledger=(self.sequencer.bundle,),
            suites=(Suite.ED25519,),
            caps=Caps(limits=caps, input_bytes=1 << 20, program_bytes=1 << 20, replicas=16),
            windows=WINDOWS,
            bond_micro=BOND,
            kibibyte_micro=kibibyte_micro,
            threshold=(7, 10),
            reputation_gate=gate,
            draw_blocks=draw_blocks,
            fee_per_mille=fee_per_mille,
            verifier=verifier,
            accounts=tuple(accounts),
            joining=Joining(self.node.node_id, self.node.node_id, LENT, GIFT, POCKET, puzzle_bits=8),
            created_ms=START_MS,
            seed=b"\x01" * 32,
        )
        self.network = value_digest(self.genesis)
        self.signatures = signatures(self.network)
        self.identities = {who.node_id: who for who in (*registered, *self.providers, self.stranger, self.sequencer)}
        self.disk: dict[tuple[str, bytes], bytes] = {}
        self.archive = Archive(lambda kind, key: self.disk.get((kind, key))) if archived else None
        self.state: State = genesis_state(self.genesis, self.archive)
        self.journal = Journal(self.archive.tile) if self.archive else Journal()
        self.rows: list[bytes] = []
        self.now = START_MS
        self.offers: dict[NodeId, Offer] = {}
        self._jobs = 0

    def tx(self, who: Identity, value: Value) -> AuthenticatedTx:
        return read_transaction(self.signatures.sign(who, value))

    def post(self, who: Identity, value: Value, verify: Verify | None = None) -> Reply:
        """One transaction in a block of its own. If its answer waits for the next block, that one is made too."""
        reply = self.block([self.tx(who, value)], verify).replies[0]
        return next(iter(self.block().drawn), reply) if self.state.awaits_block else reply

    def block(self, batch: Sequence[AuthenticatedTx] = (), verify: Verify | None = None) -> Produced:
        """The next block, as the sequencer would make and save it."""
        entropy = digest("test entropy", len(self.rows).to_bytes(8, "big"))
        context = build_next_context(self.state, self.now, entropy)
        made = produce_block(self.state, self.journal, batch, context, verify or self.signatures.verify)
        self.state = made.state
        if made.block:
            self.rows.append(encode_block(made.block, self.signatures.under(made.block)))
        if made.block and self.archive:
            for kind, key, row in encode_rows(made.final, made.block.height, self.journal.full_tiles()):
                self.disk[kind, key] = row
            self.state = evict_rows(self.state, made.final)
            self.journal.evict_tiles(made.block.size)
        return made

    def status(self, who: Identity, value: Value) -> str:
        return str(self.post(who, value).answer.status)

    def wait(self, ms: int) -> None:
        self.now += ms

    def crash(self) -> None:
        """The process is gone; the rows lead back to the same state. With an archive, it goes on from a snapshot."""
        before, root = self.state, self.journal.root()
        content = pack_snapshot(before, self.journal.edge())
        self.state, self.journal = replay_blocks(self.genesis, self.rows, archive=self.archive)
        assert pack_snapshot(self.state, self.journal.edge()) == content
        if self.archive:
            head = read_head(sign_head(before, content, root, self.sequencer), self.genesis)
            self.state, self.journal = load_snapshot(head, content, self.genesis, self.archive)
        assert (_comparable(self.state), self.journal.root()) == (_comparable(before), root)

    def balance(self, who: Identity | NodeId) -> int:
        return self.state.accounts[who if isinstance(who, bytes) else who.node_id].balance_micro

    def stake(self, who: Identity | NodeId) -> int:
        return self.state.accounts[who if isinstance(who, bytes) else who.node_id].stake_micro

    def score(self, who: NodeId) -> int:
        return get_score(self.state, who)

    def offer(self, who: Identity, **changes: Any) -> Offer:
        offer = made(
            Offer,
            network=self.network,
            provider=who.node_id,
            prices=prices_of(base=100, mega_fuel=10, attempt=20),
            seal_key=SOME_SEAL_KEY,
            engine="engine 1",
            capabilities=("bytecode:contract",),
            device_class="Community",
            memory_bytes_max=1 << 30,
            fuel_max=10**12,
            cpu_cores=2,
            storage_bytes=1 << 30,
            slots=1,
            issued_ms=self.now,
            expires_ms=self.now + 10_000_000,
            protocol=self.state.protocol,
        )
        return msgspec.structs.replace(offer, **changes)

    def stand(self, who: Identity, **changes: Any) -> Offer:
        """Posts an offer; the provider's newest goes into rosters."""
        offer = self.offer(who, **changes)
        value = PostOffer(network=self.network, offer=self.signatures.sign(who, offer))
        assert self.status(who, value) == "ok"
        self.offers[who.node_id] = offer
        return offer

    def offers_of(self, deal: Deal) -> Mapping[NodeId, Prices]:
        """The prices under which the members of a deal work, whatever they offer now."""
        return self.state.escrows[deal.id].terms.prices

    def roster(self) -> Roster:
        entries = [
            RosterEntry(
                offer=value_digest(offer),
                provider=key,
                operator=self.state.accounts[key].operator,
                neighbourhood=self.state.accounts[key].neighbourhood,
                weight=100,
            )
            for key, offer in sorted(self.offers.items())
        ]
        return Roster(network=self.network, entries=tuple(entries))

    def job(self, **changes: Any) -> Job:
        """A public job; a change goes to the core, or to the job for one of its own fields."""
        self._jobs += 1
        core = made(
            JobCore,
            network=self.network,
            requester=self.requester.node_id,
            node=self.node.node_id,
            program=made(Program, kind="wasm", digest=b"\x02" * 32, size_bytes=100, entry="run", wasm_tier="light"),
            limits=LIMITS,
            resources=PLAIN,
            proof=quorum(3),
            budget_micro=1_000_000,
            timeouts=TIMEOUTS,
            expires_ms=self.now + 100_000_000,
            nonce=self._jobs.to_bytes(32, "big"),
        )
        own = {name: changes.pop(name) for name in ("input_bytes",) if name in changes}
        core = msgspec.structs.replace(core, **changes)
        job = made(Job, core=core, input_digest=b"\x03" * 32, input_bytes=10)
        return msgspec.structs.replace(job, **own)

    def agreement(self, job: Job, roster: Roster, /, **changes: Any) -> Agreement:
        proof = method_of(job.core.proof).agreed(self.genesis)
        rounds = changes.get("rounds") or rounds_allowed(roster, proof.replicas)
        tariffs = [offer.prices for offer in self.offers.values()]
        agreement = made(
            Agreement,
            network=self.network,
            job=value_digest(job),
            requester=job.core.requester,
            node=job.core.node,
            roster=value_digest(roster),
            proof=proof,
            rounds=rounds,
            timeouts=job.core.timeouts,
            price_max_micro=max(price_at_most(tariff, job.core.fuel_most) for tariff in tariffs),
            attempt_max_micro=max(tariff.attempt_micro for tariff in tariffs),
            bond_micro=BOND,
            engine="engine 1",
            ledger_trust=trust_of(self.genesis),
            audit_commitment=digest("audit-seed", AUDIT_SEED),
            settle_by_ms=self.now
            + term_ms_least(job.core.timeouts, method_of(proof).runs_in_a_row(rounds), WINDOWS)
            + 10_000,
        )
        return msgspec.structs.replace(agreement, **changes)

    def order(self, job: Job, agreement: Agreement, roster: Roster | None) -> OpenEscrow:
        """The transaction that opens the escrow."""
        owner = self.identities[job.core.requester]
        return OpenEscrow(
            network=self.network,
            job=self.signatures.sign(owner, job),
            agreement=agreement,
            roster=roster,
            ask=None,
            offers=(),
        )

    def open(
        self,
        method: str = "quorum",
        k: int = 3,
        threshold: int = 0,
        one_in: int = 1,
        terms: dict[str, Any] | None = None,
    ) -> Deal:
        """An agreement with its escrow open."""
        if not self.offers:
            for who in self.providers:
                self.stand(who)
        proof = Proof(method=method, replicas=k if method == "quorum" else 1, threshold=threshold, one_in=one_in)  # type: ignore[arg-type]
        job, roster = self.job(proof=proof), self.roster()
        agreement = self.agreement(job, roster, **(terms or {}))
        reply = self.post(self.node, self.order(job, agreement, roster))
        assert reply.answer.status == "ok", reply.answer
        return Deal(self, agreement, decode(reply.events[0].event, EscrowOpened))


def _comparable(state: State) -> list[object]:
    return [dict(part.items()) if isinstance(part, Table) else part for part in msgspec.structs.astuple(state)]


class Deal:
    """One agreement and what its parties may say about it."""

    def __init__(self, world: World, agreement: Agreement, opened: EscrowOpened) -> None:
        self.world, self.agreement, self.opened = world, agreement, opened
        self.id = opened.agreement
        self.node = world.identities[agreement.node]

    @property
    def terms(self) -> JudgedTerms:
        return self.world.state.escrows[self.id].terms

    @property
    def members(self) -> tuple[NodeId, ...]:
        """Who may be asked, in draw order."""
        return self.terms.members

    def cohort(self, number: int = 1) -> tuple[NodeId, ...]:
        width = method_of(self.agreement.proof).places
        return self.members[(number - 1) * width : number * width]

    def _place(self, number: int) -> dict[str, Any]:
        return {"network": self.world.network, "agreement": self.id, "round": number}

    def sign(self, who: NodeId | Identity, value: Value) -> Signed:
        identity = who if isinstance(who, Identity) else self.world.identities[who]
        return self.world.signatures.sign(identity, value)

    def assignment(self, member: NodeId, number: int = 1) -> Signed:
        value = Assignment(**self._place(number), member=member, cohort=Digest(b"\x04" * 32), wrap=b"")
        return self.sign(self.node, value)

    def claim(
        self, member: NodeId, number: int = 1, tag: str = "right", fuel: int = 1_000_000, status: str = "success"
    ) -> Claim:
        result = f"result {tag} of {member.hex()}".encode()
        body = made(
            ClaimBody,
            vote=Vote(status=status, tag=digest("tag", tag.encode()), log_tag=digest("log"), fuel_bucket=fuel),  # type: ignore[arg-type]
            result_digest=blob_digest(result),
            result_bytes=len(result),
            log_digest=blob_digest(b""),
        )
        return self.claim_of(member, number, body, result)

    def claim_of(self, member: NodeId, number: int, body: ClaimBody, result: bytes, nonce: bytes = b"") -> Claim:
        assignment = self.assignment(member, number)
        assigned, nonce = digest("assignment", assignment.body), nonce or digest("nonce", self.id, member)
        commit = Commit(
            **self._place(number),
            assignment=assigned,
            member=member,
            commit=commit_digest(self.world.network, assigned, member, body, nonce),
        )
        opening = Opening(**self._place(number), assignment=assigned, member=member, body=body, nonce=nonce)
        return Claim(member, number, assignment, self.sign(member, commit), opening, result)

    def close(self, claims: Sequence[Claim], number: int = 1, **changes: Any) -> Signed:
        ordered = sorted(claims, key=lambda claim: self.members.index(claim.member))
        value = RoundClose(
            **self._place(number),
            members=tuple(claim.member for claim in ordered),
            commits=tuple(claim.commitment for claim in ordered),
            salt=b"\x05" * 32,
            audit_seed=AUDIT_SEED,
        )
        return self.sign(self.node, msgspec.structs.replace(value, **changes))

    def abort(self, number: int = 1, reason: str = "too few") -> Signed:
        return self.sign(self.node, RoundAbort(**self._place(number), reason=reason))

    def ack(self, claim: Claim, number: int | None = None) -> Signed:
        value = DeliveryAck(
            **self._place(claim.round if number is None else number), result_digest=claim.opening.body.result_digest
        )
        return self.sign(self.node, value)

    def cancel_ack(self, member: NodeId, started: bool) -> Signed:
        value = CancelAck(network=self.world.network, agreement=self.id, member=member, started=started)
        return self.sign(member, value)

    def had_started(self, member: NodeId, *evidence: Signed) -> Cancel:
        """What a member posts when its run is cancelled."""
        return self.cancel(*(evidence or (self.assignment(member),)), self.cancel_ack(member, started=True))

    def round(self, claims: Sequence[Claim]) -> list[Signed]:
        """All signed statements of one closed round."""
        said = [item for claim in claims for item in (claim.assignment, claim.commit)]
        return [*said, self.close(claims, claims[0].round)]

    def settle(
        self, *rounds: Sequence[Claim], ack: bool = True, drop: Sequence[Signed] = (), add: Sequence[Signed] = ()
    ) -> Settle:
        """The whole evidence; with `ack`, of a delivery by the first member of the last round."""
        evidence = [item for claims in rounds for item in self.round(claims)]
        evidence += [self.ack(rounds[-1][0])] if ack else []
        kept = tuple(item for item in (*evidence, *add) if item not in drop)
        openings = tuple(claim.opening for claims in rounds for claim in claims)
        return Settle(network=self.world.network, agreement=self.id, evidence=kept, openings=openings, outcome=b"")

    def cancel(self, *evidence: Signed) -> Cancel:
        return Cancel(network=self.world.network, agreement=self.id, evidence=evidence)

    def force(self, claim: Claim, *more: Signed) -> ForceRound:
        return ForceRound(
            **self._place(claim.round), sealed_opening=b"", evidence=(claim.assignment, claim.commit, *more)
        )

    def force_commit(self, claim: Claim) -> ForceCommit:
        return ForceCommit(**self._place(claim.round), sealed_opening=b"", evidence=(claim.assignment, claim.commit))

    def pin(self, close: Signed, number: int = 1) -> ForceCommit:
        return ForceCommit(**self._place(number), sealed_opening=b"", evidence=(close,))

    def reveal(self, claim: Claim, result: bytes | None = None) -> ForceReveal:
        data = claim.result if result is None else result
        return ForceReveal(**self._place(claim.round), opening=claim.opening, result=data)
