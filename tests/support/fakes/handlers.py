"""A whole network in one object, for tests of the API and the client: `BoxedHandler` has the methods of `JobHandler`.

It is a small requester's node of its own, not a stand-in that repeats canned answers: jobs are verified and kept,
agreements and checkpoints are signed, the escrow event is proven in a real log, draws follow the beacon, and
"executors" open the input with the wraps they were given, apply a function to it, and seal what comes out. There is no
ledger state, no vote and no transport: every member drawn first agrees at once."""

from __future__ import annotations

import asyncio
import contextlib
import os
from collections.abc import AsyncIterator, Callable, Iterable, Mapping
from dataclasses import dataclass, field
from pathlib import Path

import msgspec
from tests.support.fakes.memory_blobs import MemoryBlobs
from tests.support.fakes.node_ports import node_ports
from tests.support.values import founding_account, made

from quorate.api.endpoints.registry import ACCESS, EVERY_NODE, REQUESTER, Handlers
from quorate.cohort.selection import draw_order, draw_seed, list_members, reserves_for, rounds_allowed
from quorate.crypto.checkpoints import trust_of
from quorate.crypto.digests import body_digest, value_digest
from quorate.crypto.signing import Identity
from quorate.crypto.wrapping import SealKey
from quorate.errors import IdempotencyConflict, InvalidField, NotFinished, UnknownJob
from quorate.execute.engine import Execution, RunEnd
from quorate.execute.kind import guest_of
from quorate.jobs.explain import explain
from quorate.jobs.requester import lifecycle
from quorate.jobs.requester.state import JobState, Round, Slot, Wrap, note, with_round
from quorate.ledger.storage.event_log import Journal
from quorate.messaging.batch_signatures import BatchSignatures
from quorate.messaging.envelopes import EnvelopeCodec
from quorate.messaging.evidence_verifier import Directory
from quorate.model.agreement import Agreement, EscrowOpened, Roster, RosterEntry
from quorate.model.claim import Commit
from quorate.model.job import Job, JobLimits
from quorate.model.network import Caps, Checkpoint, Genesis, Windows
from quorate.model.offer import Offer, prices_of
from quorate.model.outcome import Delivered, Outcome, Receipt, ending_of
from quorate.model.protocols import NEWEST
from quorate.model.responses.monitoring_views import JobChange
from quorate.model.responses.views import Explanation, JobList, JobView, LiveView, NetworkView, Quote
from quorate.model.runs.live_log import StreamName
from quorate.model.runs.trap import RunStatus
from quorate.model.serialization.codec import decode, encode
from quorate.model.signing.identity import KeyBundle, Suite
from quorate.model.signing.signature import Stamp
from quorate.model.signing.signed_statements import Proven, Signed
from quorate.model.submission import Accepted, Await, Draws, JobIds, QuoteRequest, Submission, Wraps
from quorate.model.submission import Draw as DrawOfOne
from quorate.model.transaction import Standing, StandingEntry
from quorate.model.units import MIB, Digest, Fuel, JobId, MicroCredits, Millis, NodeId
from quorate.model.verdict import Tally
from quorate.node.access.authentication import Authenticator
from quorate.node.node import Node
from quorate.node.roles.requester.buying.market_state import MarketState
from quorate.node.roles.requester.live_logs import LiveJobs
from quorate.node.roles.requester.monitoring import version_of
from quorate.node.roles.requester.views import view_of
from quorate.privacy.tier import OpenedInput, Place
from quorate.privacy.tiers import tier_of
from quorate.verify.methods import method_of
from quorate.verify.verdicts import build_verdict

NOW = Millis(1_800_000_000_000)
ENGINE = "wasmtime test"
CREDITS = MicroCredits(10**9)
ECHO = """(module (memory (export "memory") 1)
  (func (export "alloc") (param i32) (result i32) i32.const 0)
  (func (export "run") (param i32 i32) (result i64) local.get 1 i64.extend_i32_u))"""
"""A module that answers with the length of its input's bytes as they came: what a draft needs to be one."""


class Draw(msgspec.Struct, frozen=True):
    """One draw with all that it rests on, so that a test can change any part of it."""

    job: JobId
    agreement: Signed
    escrow: Proven
    roster: Roster
    offers: tuple[Signed, ...]
    bundles: tuple[KeyBundle, ...]
    stamps: tuple[Stamp, ...]

    @property
    def alone(self) -> DrawOfOne:
        return DrawOfOne(job=self.job, agreement=self.agreement, escrow=self.escrow)


def together(draws: Iterable[Draw]) -> Draws:
    """As they travel: what several share is there once."""
    found = tuple(draws)
    return Draws(
        handovers=(),
        draws=tuple(draw.alone for draw in found),
        rosters=tuple(dict.fromkeys(draw.roster for draw in found)),
        offers=tuple(dict.fromkeys(offer for draw in found for offer in draw.offers)),
        bundles=tuple(dict.fromkeys(bundle for draw in found for bundle in draw.bundles)),
        stamps=tuple(dict.fromkeys(stamp for draw in found for stamp in draw.stamps)),
    )


@dataclass
class Party:
    """An identity, its seal key, and an envelope codec that knows everyone."""

    identity: Identity
    seal_key: SealKey
    envelope_codec: EnvelopeCodec

    @property
    def node_id(self) -> NodeId:
        return self.identity.node_id

    def sign(self, value: msgspec.Struct) -> Signed:
        return self.envelope_codec.sign([value])[0]  # type: ignore[list-item]


@dataclass
class Box:
    """Keys and genesis of a network with `providers` providers, each its own operator."""

    genesis: Genesis
    ledger: Party
    node: Party
    client: Identity
    providers: list[Party]
    stamps: BatchSignatures

    @property
    def network(self) -> Digest:
        return value_digest(self.genesis)

    def party(self, identity: Identity, *, stamps: BatchSignatures | None = None) -> Party:
        accounts = [account.bundle for account in self.genesis.accounts]
        directory = Directory([*self.genesis.ledger, *accounts, identity.bundle])
        return _party(self.network, identity, directory, stamps or self.stamps)

    def offer(self, provider: Party, **changes: object) -> Offer:
        offer = made(
            Offer,
            network=self.network,
            provider=provider.node_id,
            prices=prices_of(base=10, mega_fuel=1, attempt=2),
            seal_key=provider.seal_key.public,
            engine=ENGINE,
            capabilities=("wasm:command", "wasm:pure"),
            isolation=("seccomp",),
            device_class="Gateway",
            region="local",
            memory_bytes_max=256 * MIB,
            fuel_max=Fuel(10**10),
            cpu_cores=2,
            storage_bytes=1 << 30,
            slots=2,
            issued_ms=NOW,
            expires_ms=Millis(1 << 50),
        )
        return msgspec.structs.replace(offer, **changes)

    def write_home(self, home: Path) -> Path:
        """What `quorate localnet up` leaves for a client under QUORATE_HOME."""
        from quorate.files.keys import write_secret

        write_secret(home / "client" / "identity.key", self.client.to_bytes())
        (home / "network.cbor").write_bytes(encode(self.genesis))
        (home / "node").mkdir(parents=True, exist_ok=True)
        return home


def make_box(providers: int = 4, suite: Suite = Suite.ED25519) -> Box:
    ledger, node, client, *others = (Identity.generate(suite, os.urandom) for _ in range(providers + 3))
    genesis = made(
        Genesis,
        version=NEWEST,
        epoch_ms=3_600_000,
        name="boxed",
        ledger=(ledger.bundle,),
        suites=(str(Suite.ED25519), str(Suite.ED25519_ML_DSA_65)),
        caps=Caps(
            limits=JobLimits(memory_bytes=256 * MIB, fuel=Fuel(10**10), run_ms=Millis(60_000), output_bytes=4 * MIB),
            input_bytes=4 * MIB,
            program_bytes=MIB,
            replicas=7,
        ),
        windows=Windows(commit_ms=Millis(1000), reveal_ms=Millis(1000), cancel_ms=Millis(1000)),
        bond_micro=MicroCredits(5),
        kibibyte_micro=MicroCredits(5),
        threshold=(7, 10),
        reputation_gate=200,
        accounts=(founding_account(client.bundle, "requester", "", CREDITS, 0),),
        created_ms=NOW,
        seed=os.urandom(32),
    )
    network, stamps = value_digest(genesis), BatchSignatures(lambda key: None)
    directory = Directory([identity.bundle for identity in (ledger, node, client, *others)])
    parties = [_party(network, identity, directory, stamps) for identity in (ledger, node, *others)]
    return Box(genesis, parties[0], parties[1], client, parties[2:], stamps)


def _party(network: Digest, identity: Identity, directory: Directory, stamps: BatchSignatures) -> Party:
    return Party(
        identity, SealKey.generate(os.urandom), EnvelopeCodec(identity, network, directory, stamps, os.urandom)
    )


@dataclass
class BoxedHandler:
    """`run` is what the guest does to its input. `alter_draw` and `alter_copy` let a test be the liar."""

    box: Box
    run: Callable[[bytes], bytes] = bytes.upper
    alter_draw: Callable[[Draw], Draw] = lambda draw: draw
    alter_copy: Callable[[int, bytes], bytes] = lambda place, blob: blob
    hold: bool = False
    jobs: dict[JobId, JobState] = field(default_factory=dict)
    keys: dict[str, JobId] = field(default_factory=dict)
    wrapped: list[Wraps] = field(default_factory=list)
    cancelled: list[JobId] = field(default_factory=list)
    submissions: list[Submission] = field(default_factory=list)
    results: dict[JobId, Outcome] = field(default_factory=dict)
    told: int = 0
    """How many changes its watchers have been sent."""

    def __post_init__(self) -> None:
        self.genesis, self.network, self.node_id = self.box.genesis, self.box.network, self.box.node.node_id
        self.blobs = MemoryBlobs()
        self.journal = Journal()
        self.offers = [(provider, self.box.offer(provider)) for provider in self.box.providers]

    def granted(self, caller: object, job: bytes) -> tuple[bytes, ...]:
        return ()

    def raise_if_lost(self, text: str, accounts: object) -> None:
        """This node was never restored, so it has lost no job."""

    def require_room(self) -> None:
        """There is always enough."""

    async def submit(self, submission: Submission) -> Accepted:
        self.submissions.append(submission)
        for stamp in submission.stamps:
            self.box.stamps.add(stamp)
        admitted = [self._admit(order.job, order.key) for order in submission.orders]
        await self.blobs.put_many(submission.blobs)
        for (job_id, signed, key), order in zip(admitted, submission.orders, strict=True):
            if key:
                self.keys[key] = job_id
            if job_id not in self.jobs:
                self.jobs[job_id], _ = lifecycle.begin(signed, job_id, os.urandom(32), NOW, order.kept)
                await self._agree(job_id)
        return Accepted(jobs=tuple(job_id for job_id, _, _ in admitted), draws=together(()))

    def _admit(self, signed: Signed, key: str) -> tuple[JobId, Signed, str]:
        self.box.node.envelope_codec.verify(signed)
        job, job_id = decode(signed.body, Job), JobId(body_digest("job", signed.body))
        if signed.signer != job.core.requester or job.core.node != self.node_id:
            raise InvalidField("not of this node's requester", field="requester")
        if key and self.keys.get(key, job_id) != job_id:
            raise IdempotencyConflict("this idempotency key was already used for another job", field="key")
        return job_id, signed, key

    async def _agree(self, job_id: JobId) -> None:
        state = self.jobs[job_id]
        draw = self.make_draw(state)
        event = decode(draw.escrow.event, EscrowOpened)
        state = msgspec.structs.replace(
            state,
            stage="wraps",
            agreement=draw.agreement.body,
            agreement_signed=draw.agreement,
            roster=draw.roster,
            escrow=draw.escrow,
            beacon=event.beacon,
        )
        self.jobs[job_id] = state
        if not state.value.private:
            await self._execute(job_id, ())

    def make_draw(self, state: JobState) -> Draw:
        core, envelope_codec = state.value.core, self.box.node.envelope_codec
        offers = sorted(
            ((party.node_id, party.sign(offer), offer) for party, offer in self.offers), key=lambda item: item[0]
        )
        entries = tuple(
            RosterEntry(
                offer=body_digest("offer", signed.body),
                provider=provider,
                operator=provider.hex()[:6],
                neighbourhood=provider.hex()[:6],
                weight=100,
            )
            for provider, signed, _ in offers
        )
        roster = Roster(network=self.network, entries=entries)
        size = 2 if core.proof.method == "rerun" else core.proof.replicas
        rounds = rounds_allowed(roster, size)
        terms = made(
            Agreement,
            network=self.network,
            job=state.job_id,
            requester=core.requester,
            node=core.node,
            roster=value_digest(roster),
            proof=method_of(core.proof).agreed(self.genesis),
            rounds=rounds,
            reserves=reserves_for(roster, size, rounds),
            timeouts=core.timeouts,
            price_max_micro=MicroCredits(1000),
            attempt_max_micro=MicroCredits(2),
            bond_micro=MicroCredits(5),
            engine=ENGINE,
            ledger_trust=trust_of(self.box.genesis),
            audit_commitment=Digest(bytes(32)),
            settle_by_ms=Millis(1 << 50),
        )
        agreement = self.box.node.sign(terms)
        escrow = self.prove(body_digest("agreement", agreement.body), state.job_id)
        quoted = (agreement, *escrow.checkpoints, *(signed for _, signed, _ in offers))
        return Draw(
            job=state.job_id,
            agreement=agreement,
            escrow=escrow,
            roster=roster,
            offers=tuple(signed for _, signed, _ in offers),
            bundles=tuple(envelope_codec.directory[signer] for signer in dict.fromkeys(item.signer for item in quoted)),
            stamps=self.box.stamps.of(quoted),
        )

    def prove(self, agreement: Digest, job: JobId, signer: Party | None = None) -> Proven:
        """An escrow event in the log, under a checkpoint of the ledger (or of whoever claims to be it)."""
        event = encode(
            EscrowOpened(
                network=self.network,
                agreement=agreement,
                job=job,
                beacon=os.urandom(32),
                panel=None,
                escrow_micro=MicroCredits(5000),
                height=1,
                time_ms=NOW,
            )
        )
        self.journal.extend([event])
        signer = signer or self.box.ledger
        place = len(self.journal) - 1
        checkpoint = Checkpoint(
            era=0,
            network=self.network,
            height=1,
            size=len(self.journal),
            root=self.journal.root(),
            state=Digest(bytes(32)),
            time_ms=NOW,
        )
        return Proven(event=event, index=place, path=self.journal.path(place), checkpoints=(signer.sign(checkpoint),))

    async def draws(self, ask: JobIds) -> Draws:
        ready = [self.jobs[job] for job in map(JobId, ask.jobs) if job in self.jobs and self.jobs[job].stage == "wraps"]
        if not ready and not any(self.jobs[JobId(job)].stage == "done" for job in ask.jobs):
            await asyncio.sleep(ask.wait_ms / 1000)
        return together(self.alter_draw(self._draw(state)) for state in ready)

    def _draw(self, state: JobState) -> Draw:
        assert state.agreement_signed is not None
        assert state.escrow is not None
        assert state.roster is not None
        offers = tuple(party.sign(offer) for party, offer in self.offers)
        quoted = (state.agreement_signed, *state.escrow.checkpoints, *offers)
        return Draw(
            job=state.job_id,
            agreement=state.agreement_signed,
            escrow=state.escrow,
            roster=state.roster,
            offers=offers,
            bundles=tuple(self.box.node.envelope_codec.directory[item.signer] for item in quoted),
            stamps=self.box.stamps.of(quoted),
        )

    def live(self, state: JobState, after: Mapping[StreamName, int]) -> LiveView:
        return LiveJobs().view(state, after, {}, NOW)

    async def wrap(self, wraps: Wraps) -> None:
        self.wrapped.append(wraps)
        for entry in wraps.jobs:
            given = tuple(Wrap(wrap.member, wrap.sealed) for wrap in entry.wraps)
            await self._execute(JobId(entry.job), given)

    def members(self, state: JobState) -> tuple[NodeId, ...]:
        order = draw_order(state.roster, draw_seed(state.agreement_id, state.beacon)) if state.roster else ()
        return list_members(order, state.terms)

    async def _execute(self, job_id: JobId, wraps: tuple[Wrap, ...]) -> None:
        """Each member of the first cohort opens, runs, seals; then the job is settled."""
        state = self.jobs[job_id]
        chosen = self.members(state)[: state.value.core.proof.replicas]
        current = Round(number=1, width=len(chosen), drawn=len(chosen), slots=tuple(map(self._slot, chosen)))
        state = msgspec.structs.replace(state, wraps=wraps, stage="round", begun=True, rounds=(current,))
        self.jobs[job_id] = state = note(state, NOW, "executing")
        if self.hold:
            return
        copies = [await self._copy(place, member, state) for place, member in enumerate(chosen)]
        _, vote = copies[0]
        self.results[job_id] = Outcome(
            job=job_id,
            agreement=state.agreement_id,
            ending=ending_of(vote),
            vote=vote,
            delivered=tuple(delivered for delivered, _ in copies),
            evidence=(),
            paid_micro=MicroCredits(30),
            settlement=b"",
        )
        counted = Tally(round=1, outcome="accepted", agreed=chosen, dissented=(), failed=(), silent=())
        verdict = build_verdict(state.terms, state.agreement_id, [counted], vote, reexecuted=False)
        rounds = (msgspec.structs.replace(current, tally=counted),)
        self.jobs[job_id] = msgspec.structs.replace(state, stage="done", rounds=rounds, verdict=verdict, ended_ms=NOW)

    def _slot(self, member: NodeId) -> Slot:
        """A member that has started."""
        return Slot(member=member, assigned_ms=NOW, probed_ms=NOW, heard_ms=NOW, started_ms=NOW)

    def commit(self, job: JobId, places: int) -> None:
        """The first `places` members commit to something, as their signatures say."""
        state = self.jobs[job]
        slots = tuple(
            msgspec.structs.replace(slot, commit=self._signed_commit(state, slot.member)) if place < places else slot
            for place, slot in enumerate(state.current.slots)
        )
        self.jobs[job] = with_round(state, msgspec.structs.replace(state.current, slots=slots))

    def _signed_commit(self, state: JobState, member: NodeId) -> Signed:
        party = next(party for party, _ in self.offers if party.node_id == member)
        zero = Digest(bytes(32))
        return party.sign(
            Commit(
                network=self.network, agreement=state.agreement_id, round=1, assignment=zero, member=member, commit=zero
            )
        )

    async def _copy(self, place: int, member: NodeId, state: JobState):  # type: ignore[no-untyped-def]
        party = next(party for party, _ in self.offers if party.node_id == member)
        job, where = state.value, Place(member, state.agreement_id, party.seal_key)
        blob = await self.blobs.get(Digest(job.input_digest))
        assert blob is not None
        wrapped = next((wrap.sealed for wrap in state.wraps if wrap.member == member), b"")
        opened: OpenedInput = tier_of(job.core).member.open(job, where, wrapped, blob)
        ends = [self._end(item) for item in guest_of(job.core, opened.plaintext, (), {}).inputs]
        execution = Execution(status=RunStatus.SUCCESS, output=ends[0].output, log=ends[0].log, fuel_used=1)
        if job.core.is_array:
            execution = msgspec.structs.replace(execution, ends=tuple(ends))
        sealed = tier_of(job.core).member.seal(job, where, opened, execution, os.urandom)
        digests = await self.blobs.put_many([self.alter_copy(place, sealed.result), self.alter_copy(place, sealed.log)])
        return Delivered(member=member, result_digest=digests[0], log_digest=digests[1]), sealed.body.vote

    def _end(self, given: bytes) -> RunEnd:
        """An input of the word `trap` has the end that it names."""
        trapped = given == b"trap"
        output = b"" if trapped else self.run(given)
        return RunEnd(RunStatus.UNREACHABLE if trapped else RunStatus.SUCCESS, 1, output, b"log of " + given[:8])

    def state(self, job: JobId) -> JobState:
        if job not in self.jobs:
            raise UnknownJob(f"no job {job.hex()[:16]} here", field="job")
        return self.jobs[job]

    async def refresh_waits(self, states) -> None:
        """No job waits for a slot here."""

    async def once_saved(self, state: JobState) -> JobState:
        return state

    def beginning(self, text: str) -> Iterable[JobState]:
        return [state for job, state in self.jobs.items() if job.hex().startswith(text)]

    async def page(self, accounts: object, wanted: object, after: bytes, limit: int) -> JobList:
        return JobList(tuple(self.view(state, notes=False) for state in reversed(self.jobs.values()))[:limit])

    @property
    def watch(self) -> BoxedHandler:
        return self

    async def events(self, job: JobId, seen: str) -> AsyncIterator[JobChange]:
        while True:
            view = self.view(self.state(job))
            if version_of(view) != seen:
                yield JobChange(seen := version_of(view), view)
                self.told += 1
            if view.settled:
                return
            await asyncio.sleep(0.01)

    async def wait(self, ask: Await) -> list[JobState]:
        until = asyncio.get_running_loop().time() + ask.wait_ms / 1000
        while True:
            states = [self.state(JobId(job)) for job in ask.jobs]
            if all(state.stage == "done" for state in states) or asyncio.get_running_loop().time() >= until:
                return states
            await asyncio.sleep(0.01)

    async def cancel(self, job: JobId) -> JobState:
        self.cancelled.append(job)
        self.end(job, "cancelled", "JobCancelled", "cancelled by the requester")
        return self.jobs[job]

    def end(self, job: JobId, ending: str, error: str, detail: str) -> None:
        changes = {"stage": "done", "ending": ending, "error": error, "detail": detail, "ended_ms": NOW}
        self.jobs[job] = msgspec.structs.replace(self.state(job), **changes)

    async def receipt(self, job: JobId) -> Receipt:
        self.state(job)
        raise NotFinished("no receipts in a box", field="job")

    def result(self, job: JobId) -> Outcome:
        state = self.state(job)
        if not state.ended_ms:
            raise NotFinished(f"the job is {state.state}", field="job", fix="wait for it")
        return self.results[job]

    async def quote(self, request: QuoteRequest) -> Quote:
        trade = MarketState(self.genesis, self.network, self.node_id, lambda sender: True)
        for party, offer in self.offers:
            trade.learn(party.sign(offer), offer)
        entries = tuple(
            made(StandingEntry, offer=value_digest(offer), provider=party.node_id, operator=str(at), reputation=5_000)
            for at, (party, offer) in enumerate(self.offers)
        )
        trade.standing(self.box.ledger.node_id, encode(made(Standing, network=self.network, entries=entries)))
        return trade.quote(request, (), NOW)

    async def views(self, states):
        return tuple(self.view(state, notes=False) for state in states)

    def view(self, state: JobState, *, notes: bool = True) -> JobView:
        return view_of(state, NOW, notes=notes)

    def explain(self, state: JobState) -> Explanation:
        return explain(state, NOW)

    @property
    def handlers(self) -> Handlers:
        idle = Node(self.genesis, self.network, self.box.node.identity, node_ports(self.genesis, self.node_id))
        handlers = Handlers()
        handlers[EVERY_NODE] = handlers[REQUESTER] = self
        handlers[ACCESS] = Authenticator(idle)
        return handlers

    def overview(self) -> NetworkView:
        names = self.network.hex(), self.genesis.name, self.node_id.hex(), self.box.ledger.node_id.hex()
        return NetworkView(*names, len(self.offers) + 1, len(self.offers), len(self.jobs), 1, "", {})


@contextlib.asynccontextmanager
async def open_api(desk: BoxedHandler, home: Path) -> AsyncIterator[Path]:
    """The API of `desk` on its socket under `home`."""
    from quorate.api.rest import serve

    path = home / "node" / "door.sock"
    serving = asyncio.create_task(serve(desk.handlers, path))
    while not path.exists():
        assert not serving.done(), serving.exception()
        await asyncio.sleep(0.01)
    try:
        yield path
    finally:
        serving.cancel()
        with contextlib.suppress(asyncio.CancelledError):
            await serving
