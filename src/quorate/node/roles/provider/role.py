"""The provider role: it makes offers, checks assignments, runs guests in the jail, and makes claims (protocol messages
1 and 5 to 10). A *brief* describes a job to a provider, and a *lease* is the provider's state machine for that job."""

from __future__ import annotations

import asyncio
import contextlib
import logging
from collections.abc import Mapping, Sequence
from functools import partial
from typing import Any, NamedTuple, TypeVar

import msgspec

from quorate.crypto.digests import blob_digest, body_digest
from quorate.crypto.sealed_backups import seal_backup
from quorate.errors import WorldError
from quorate.execute.arrays import Arrays
from quorate.jobs.member import lease
from quorate.jobs.member.lease import LeaseEvent, LeaseState
from quorate.jobs.member.state import LeaseStage, WindowsDuringRelay, brief_of
from quorate.jobs.member.statements import build_idle_cancel_ack, build_own_claim
from quorate.market.asks.answers import Seller
from quorate.messaging.envelopes import Message
from quorate.messaging.fair_share_cache import FairShareCache
from quorate.messaging.registry import VALUES, event_type
from quorate.model.assignment import Assignment, Brief, CancelOrder
from quorate.model.checks import AskClaim
from quorate.model.claim import INLINE_BYTES_MAX, Commit, Delivery, DeliveryAck, Opening, RoundAbort, RoundClose
from quorate.model.effects import Bill, Check, Effect, Fetch, Post, Prove, Run, Send, Stop
from quorate.model.enclave import EnclaveChallenge
from quorate.model.history.ledger_events import WindowsOpened
from quorate.model.job_parts.dataset import DataUse
from quorate.model.market.slot_queue import AskQueue
from quorate.model.networks.node_departure import Obligations
from quorate.model.nodes.node_problems import NodeProblem
from quorate.model.offer import FunctionOffer, Offer
from quorate.model.runs.live_log import AskLog
from quorate.model.serialization.codec import Value, decode, encode, type_tag
from quorate.model.settlement import Settlement
from quorate.model.signing.signature import Stamp
from quorate.model.signing.signed_statements import Proven, Signed
from quorate.model.transaction import (
    POSTED_RESULT_BYTES_MAX,
    Answer,
    AskOffer,
    CheckProof,
    Expire,
    ForceCommit,
    ForceReveal,
    ForceRound,
    Present,
    Settle,
)
from quorate.model.units import MIB, Digest, Millis, NodeId
from quorate.node.loop.error_log import ends_node
from quorate.node.loop.loop_turn import Turn
from quorate.node.node import Node
from quorate.node.plugins import ProviderPlugin
from quorate.node.role import MessageHandler, Role, RoleCondition
from quorate.node.roles.provider.assignment_checks import policy_refusal, refusal_of
from quorate.node.roles.provider.blob_access import JobBlobs
from quorate.node.roles.provider.blob_cache import BlobCache
from quorate.node.roles.provider.credential_publisher import CredentialPublisher
from quorate.node.roles.provider.dependencies import ProviderResources
from quorate.node.roles.provider.enclave import EnclaveHost
from quorate.node.roles.provider.functions import warn_of_small_guests
from quorate.node.roles.provider.job_heartbeats import JobHeartbeats
from quorate.node.roles.provider.lease_spans import LeaseSpans
from quorate.node.roles.provider.lease_storage import LEASE, lost_reveals, uncounted_rows
from quorate.node.roles.provider.offer_publisher import OfferPublisher
from quorate.node.roles.provider.proof_queue import ProofQueue
from quorate.node.roles.provider.result_uploads import ResultUploads
from quorate.node.roles.provider.reveal_routes import RevealRoutes
from quorate.node.roles.provider.runs import Ended, Runs, named
from quorate.node.roles.provider.runtime_recompiler import recompile_runtimes
from quorate.node.roles.provider.selling.bids import Answers
from quorate.node.roles.provider.selling.channels import PayeeChannels
from quorate.node.roles.provider.selling.prices import OwnPrices
from quorate.node.roles.provider.selling.queue_reports import QueueReports
from quorate.node.roles.provider.selling.sale_modes import SaleModes
from quorate.node.roles.provider.stale_leases import StaleLeases
from quorate.node.roles.provider.storage_queue import StorageQueue
from quorate.node.roles.provider.work_history import WorkHistory
from quorate.node.state_machines import Machines
from quorate.node.telemetry.meters import by_stage
from quorate.node.transfers.kept_results import answer_requester

log = logging.getLogger("quorate.node")
Plugin = TypeVar("Plugin", bound=ProviderPlugin)

RUNTIMES_POLL_S = 0.5

BRIEF_BYTES_MAX = 32 * MIB
"""The limit for all pending briefs. It must exceed the largest envelope, whose briefs are all read first."""
BRIEF_WAIT_MS = 60_000
"""How long a brief waits for its assignment. This can be short, as the brief is resent with each assignment."""


class Provider(Role):
    """Feeds events to the lease state machines (`jobs/member/lease.py`), and carries out their effects."""

    name = "provider"

    def __init__(self, node: Node, resources: ProviderResources) -> None:
        self.node = node
        self.engine = resources.engine
        self._seal_key = resources.seal_key
        self._resources = resources
        self._sold = resources.functions
        self._credentials = CredentialPublisher(node, resources.credentials) if resources.credentials else None
        self.enclave = EnclaveHost(node, resources.enclave) if resources.enclave else None
        self._plugins = [plugin for make in resources.plugins if (plugin := make(node))]
        self.publisher: OfferPublisher
        self.runs: Runs
        self.held = BlobCache(node)
        self._job_blobs = JobBlobs(node, lambda key: self.leases.live.get(key))
        self._uploads = ResultUploads(node, self.held)
        self.earning = PayeeChannels(
            node, lambda: self.leases, self._on_round_close, lambda state: self.pulses.paid(state)
        )
        self._spans = LeaseSpans(node)
        self.leases = Machines(node, LEASE, self._carry_out, self._changed)
        self.history = WorkHistory(node, self.leases.live)
        self._reveal_routes = RevealRoutes(node, self.leases.live)
        self._stale_leases = StaleLeases(node, self.leases.live, self._post)
        self.proving = ProofQueue(node, self.held, resources.prover, resources.cores, self.leases.step)
        node.telemetry.read["quorate_leases_open"] = lambda: by_stage(LeaseStage, self.leases.live.values())
        node.telemetry.read["quorate_workers"] = lambda: self.publisher.offer.slots
        self.prices = OwnPrices(node, self._busy, lambda prices, turn: self.publisher.offer_prices(prices, turn))
        self.answers = Answers(node, self._seller, lambda offer: self.publisher.has_made(offer))
        self.briefs = Briefs()
        # the ways in which it sells work
        self.ways = SaleModes(node, self.leases.live, self.earning, self.answers, lambda: self.publisher.offer)
        self.pulses = JobHeartbeats(
            node, self.leases.live, lambda key: self.runs.glimpse(key), lambda key: self.runs.is_fetching(key)
        )
        self._queue_reports = QueueReports(node, self.leases.live, lambda: self.runs.holds)
        self._storage = node.part(StorageQueue)
        node.data.needs.append(self._data_in_use)
        node.package_sources.append(partial(answer_requester, node.data))
        self._forget_briefs = node.alarm("briefs", self._forget_old_briefs)

    def plugin(self, kind: type[Plugin]) -> Plugin | None:
        return next((plugin for plugin in self._plugins if isinstance(plugin, kind)), None)

    async def open(self) -> None:
        self._job_blobs.open()
        await self.engine.start()
        if self.enclave is None:
            measured = await self._resources.measure(self.engine)
        else:
            measured, _ = await asyncio.gather(self._resources.measure(self.engine), self.enclave.open())
            measured = msgspec.structs.replace(measured, enclave=self.enclave.launcher.offer)
        for plugin in self._plugins:
            self.engine = plugin.wrap(self.engine, measured)
            measured = plugin.extend(measured)
        if self._sold is not None:
            measured = msgspec.structs.replace(measured, functions=await self._sold.survey())
        if self._credentials is not None:
            measured = msgspec.structs.replace(measured, credentials=await self._credentials.digests())
        self.publisher = OfferPublisher(
            self.node, self.prices.open(measured, self.proving.known_prices()), self._installed(measured)
        )
        arrays = Arrays(self.engine, self.publisher.offer.slots)
        self.runs = Runs(self.node, self.held, arrays, self._resources, self._notify, self.enclave)
        self.ways.open(self.runs.holds)

    def restore(self, turn: Turn) -> None:
        self.publisher.begin(turn)
        for plugin in self._plugins:
            plugin.restore(turn)
        if not self.publisher.offer.prices.prove_micro:
            self.node.spawn(self.proving.test(self.prices.add_proofs))
        if self.enclave is not None:
            self.node.spawn(self.enclave.serve())
        if (runtimes := self._resources.runtimes) is not None:
            self.node.spawn(self._watch_runtimes())
            self.node.spawn(recompile_runtimes(runtimes, self.publisher.offer.memory_bytes_max))
        if self._credentials is not None:
            self.node.spawn(self._credentials.watch(self.publisher))
        if self._sold is not None:
            self.node.spawn(self._sold.watch(self._sell))

    def _sell(self, sold: tuple[FunctionOffer, ...]) -> None:
        warn_of_small_guests(self.publisher.offer, sold)
        self.node.put(partial(self.publisher.offer_functions, sold))

    def _installed(self, offer: Offer) -> tuple[str, ...]:
        added = tuple(capability for plugin in self._plugins for capability in plugin.capabilities())
        if enclave := self.enclave and self.enclave.launcher.offer:
            added += (enclave.family,)
        return added + self._resources.installed(offer.memory_bytes_max)

    async def _watch_runtimes(self) -> None:
        """Update the offer when the operator adds or removes a runtime, or when a plugin loses a capability."""
        while True:
            await asyncio.sleep(RUNTIMES_POLL_S)
            if (installed := self._installed(self.publisher.offer)) != self.publisher.runtimes:
                self.node.put(partial(self.publisher.offer_runtimes, installed))

    async def close(self) -> None:
        """Stop the guests, and save that their runs ended without a crash."""
        with contextlib.suppress(WorldError):
            await self.node.ports.store.save(uncounted_rows(self.leases.live))
        for plugin in self._plugins:
            await plugin.close()
        await self.proving.close()
        await self.engine.close()
        if self.enclave is not None:
            await self.enclave.launcher.close()

    def on_turn_end(self, turn: Turn) -> None:
        for plugin in self._plugins:
            plugin.on_turn_end(turn)

    def on_stake_added(self, turn: Turn) -> None:
        self.publisher.renew(turn)

    def on_disk_space_changed(self, turn: Turn) -> None:
        self.publisher.reconsider(turn)

    def list_retractions(self) -> Sequence[Value]:
        return (self.publisher.retraction(),)

    def condition(self) -> RoleCondition:
        offered = self.publisher.offer.capabilities if self.publisher.status == "ok" else ()
        return RoleCondition(self.publisher.awaited(), len(self.leases.live), offered)

    def list_problems(self) -> Sequence[NodeProblem]:
        checks = self._resources.checks
        of_machine = checks.list_problems(self.publisher.offer.memory_bytes_max) if checks else ()
        return (*of_machine, *(self._sold.problems.values() if self._sold else ()))

    def on_drain_state_changed(self, turn: Turn) -> None:
        self.publisher.reconsider(turn)

    def wind_up(self, found: Obligations, turn: Turn) -> None:
        """Withdraw offers that are still active. Reveal commitments whose leases are lost, to save their bonds."""
        self.earning.wind_up(found, turn)
        if found.offered_ms:
            self.publisher.withdraw(Millis(found.offered_ms), turn)
        for reveal in lost_reveals(found, self.leases.live, self._seal_key, self.node.ports.clock.now_ms()):
            self._post(reveal.agreement, Post(reveal), turn)

    def on_peer_connected(self, peer: NodeId, turn: Turn) -> None:
        self.earning.on_peer_connected(peer, turn)
        if peer == self.node.ports.chain.address:
            self._stale_leases.ask_soon()
            self.publisher.check_age_soon()

    def on_members_changed(self, turn: Turn) -> None:
        self.publisher.publish()  # discovery needs the neighbourhood (operator group) from a newcomer's admission

    def may_download(self, peer: NodeId, digest: Digest) -> bool:
        return self._job_blobs.may_download(peer, digest)

    def list_awaiting_peers(self) -> frozenset[NodeId]:
        return frozenset(state.node for state in self.leases.live.values() if lease.is_at_work(state))

    def _busy(self) -> int:
        """Return the share of the slots that is in use, in thousandths."""
        at_work = sum(map(lease.is_at_work, self.leases.live.values()))
        return min(1000, 1000 * at_work // max(1, self.publisher.offer.slots))

    def _seller(self) -> Seller | None:
        return self.prices.seller(self.publisher.offer) if self.publisher.status == "ok" else None

    def _data_in_use(self) -> list[DataUse]:
        if self.node.data.offered_bytes:  # a job that waits for space must not prevent the eviction of data sets
            return self._storage.list_in_use()
        return [use for state in self.leases.live.values() if lease.is_at_work(state) for use in state.job.core.data]

    # Messages

    def message_handlers(self) -> Mapping[type[Value], MessageHandler]:
        return {
            AskOffer: lambda message, turn: self.publisher.asked(message, turn),
            AskLog: self.pulses.asked,
            AskQueue: self._queue_reports.respond,
            **({EnclaveChallenge: self.enclave.challenged} if self.enclave else {}),
            **self.answers.message_handlers(),
            Brief: self._on_brief,
            Assignment: self._on_assignment,
            CancelOrder: self._on_cancel,
            RoundClose: self._on_round_close,
            RoundAbort: self._on_message,
            AskClaim: self._on_message,
            Opening: self._on_message,
            DeliveryAck: self._on_message,
        }

    def on_inline_blob(self, sender: NodeId, data: bytes) -> None:
        digest = blob_digest(data)
        self.held.hold_inline(digest, data)
        self._job_blobs.note_inline(sender, digest)

    def _on_brief(self, message: Message, turn: Turn) -> None:
        """Keep a brief until its assignment arrives, usually in the same envelope."""
        brief = brief_of(message.body)
        stamps = self.node.stamps.known_of((brief.job, brief.agreement, *brief.escrow.checkpoints))
        agreement = body_digest("agreement", brief.agreement.body)
        self.briefs.hold(message.sender, agreement, HeldBrief(message.body, stamps, self.node.now()))
        self._forget_old_briefs(b"", turn)

    def _forget_old_briefs(self, key: bytes, turn: Turn) -> None:
        self._forget_briefs.set(self.briefs.forget_old(self.node.now()))

    def _on_assignment(self, message: Message, turn: Turn) -> None:
        value = decode(message.body, Assignment)
        if value.member != self.node.node_id or value.network != self.node.network:
            return
        if self.leases.knows(value.agreement):
            self._received(value.agreement, message, value, turn)
            return
        brief = self.briefs.take(message.sender, value.agreement)
        if brief is None:
            return
        self.node.stamps.add_unverified(brief.stamps, message.sender)
        self.leases.begin(value.agreement, *lease.begin(message.evidence, brief.body, self.node.now()), turn)
        after = self.leases.get(value.agreement)
        if after is not None and after.refusal:
            # Forget it, so that a forged assignment can neither fill the disk nor block the real one.
            self.leases.forget(value.agreement, turn)

    def _on_cancel(self, message: Message, turn: Turn) -> None:
        order = decode(message.body, CancelOrder)
        if not self.leases.knows(order.agreement):
            turn.send(message.sender, build_idle_cancel_ack(order, self.node.node_id), after_save=False)
        self._received(order.agreement, message, order, turn)

    def _on_message(self, message: Message, turn: Turn) -> None:
        value: Any = decode(message.body, VALUES[message.type_tag])
        self._received(value.agreement, message, value, turn)

    def _on_round_close(self, message: Message, turn: Turn) -> None:
        if not self.earning.withholds(decode(message.body, RoundClose).agreement, message, turn):
            self._on_message(message, turn)

    def _received(self, key: bytes, message: Message, value: Value, turn: Turn) -> None:
        self.leases.step(key, lease.Received(message.sender, value, message.signed), turn)
        state = self.leases.live.get(key)
        if state is not None and message.signed is not None and message.signed in (state.close, state.delivery_ack):
            self.node.evidence.keep((message.signed,))

    # Effects

    def _changed(self, key: bytes, state: LeaseState, turn: Turn) -> None:
        self._spans.changed(key, state, turn)
        self.history.note_state(key, state, turn)
        self._job_blobs.note_state(state, turn)
        self.earning.changed(key, state, turn)
        self._reveal_routes.note_state(state, turn)
        self._stale_leases.watch()
        if not lease.is_at_work(state):
            self.runs.forget(key)
        if state.stage == "done" and key in self.node.data.kept and lease.owes_no_result(state):
            turn.after.append(partial(self.node.data.drop_kept, key))

    def _carry_out(self, key: bytes, effects: tuple[Effect, ...], turn: Turn) -> None:
        for effect in effects:
            if isinstance(effect, Send):
                self._send(key, effect, turn)
            elif isinstance(effect, Post):
                self._post(key, effect, turn)
            elif isinstance(effect, Check):
                self._check(key, turn)
            elif isinstance(effect, Fetch):
                self._fetch(key, effect, turn)
            elif isinstance(effect, Run):
                self._begin_run(key, turn)
            elif isinstance(effect, Prove):
                self.proving.begin(self.leases.live[key], effect.ran, turn)
            elif isinstance(effect, Bill):
                self.earning.bill(key, effect.amount_micro, turn)
                self.history.note_bill(key, effect.amount_micro, turn)
            elif isinstance(effect, Stop):
                turn.after.append(lambda: self._stop(key))

    def _send(self, key: bytes, effect: Send, turn: Turn) -> None:
        value = effect.value
        if isinstance(value, Opening) and self._reveal_routes.relay(value, effect.to, turn):
            return
        if isinstance(value, Delivery):
            result, written = self.held.in_memory(value.result_digest), self.held.in_memory(value.log_digest)
            if result is None or written is None:
                self.node.spawn_contained(key, self._deliver_result(effect.to, value))
                return
            value = msgspec.structs.replace(value, result=result, log=written)
        if isinstance(value, Commit) and effect.after_save:
            turn.signed.append(lambda signed: self._own_commit(key, signed[id(value)]))
        turn.send(effect.to, value, after_save=effect.after_save)

    def _own_commit(self, key: bytes, signed: Signed) -> None:
        def keep(turn: Turn) -> None:
            state = self.leases.live.get(key)
            if state is not None and state.commit is None:
                self.node.evidence.keep((signed,))
                self.leases.step(key, lease.OwnCommit(signed), turn)

        self.node.put(keep)

    async def _deliver_result(self, to: NodeId, value: Delivery) -> None:
        """Send a delivery from disk. A small result is included; a larger one is fetched by its digest."""
        parts = {}
        for field, digest in (("result", value.result_digest), ("log", value.log_digest)):
            data = await self.held.get(digest)
            if data is not None and len(data) <= INLINE_BYTES_MAX:
                parts[field] = data
        filled = msgspec.structs.replace(value, **parts)
        self.node.send(to, filled)

    def _post(self, key: bytes, effect: Post, turn: Turn) -> None:
        """Post a transaction. Some types must include an output, which is read after the save."""
        transaction = effect.transaction
        if isinstance(transaction, ForceReveal):
            turn.after.append(lambda: self._post_result(key, transaction))
        elif isinstance(transaction, CheckProof):
            turn.after.append(partial(self.proving.show, self.leases.live[key], transaction, self._post_later))
        elif isinstance(transaction, ForceRound | ForceCommit):
            sealed = seal_backup(self._seal_key, encode(build_own_claim(self.leases.live[key]).opening), key)
            self.node.transactions.post(
                self, key, Post(msgspec.structs.replace(transaction, sealed_opening=sealed)), turn
            )
        elif isinstance(transaction, Settle) and self.leases.live[key].job.core.effective_call:
            turn.after.append(lambda: self._post_call(key, effect))
        else:
            self.node.transactions.post(self, key, effect, turn)

    def _post_later(self, key: bytes, effect: Post) -> None:
        self.node.put(lambda turn: self.node.transactions.post(self, key, effect, turn))

    async def _post_result(self, key: bytes, reveal: ForceReveal) -> None:
        """Post an opening, with the encrypted result if it is small. The posted result replaces a DeliveryAck."""
        data = await self.held.get(Digest(reveal.opening.body.result_digest))
        if data is not None and len(data) <= POSTED_RESULT_BYTES_MAX:
            reveal = msgspec.structs.replace(reveal, result=data)
        self._post_later(key, Post(reveal))
        if data is not None:
            self._uploads.begin(reveal.opening)

    async def _post_call(self, key: bytes, post: Post) -> None:
        """Post the settlement of a contract call with its output, because the ledger applies the effects in it."""
        state = self.leases.get(key)
        data = await self.held.get(state.body.result_digest) if state and state.body else None
        shown = msgspec.structs.replace(post.transaction, outcome=data or b"")
        self._post_later(key, Post(shown, post.own))

    def _check(self, key: bytes, turn: Turn) -> None:
        state, node = self.leases.live[key], self.node
        now_ms = node.ports.clock.now_ms()
        refusal = "disk full" if node.disk.lack else ""
        refusal = refusal or refusal_of(
            state, self.publisher.offer, node.validator_history, node.envelope_codec, now_ms
        )
        if not refusal and not (self.publisher.is_in(state.context.roster) or self.answers.is_in(state.context.roster)):
            refusal = "its offer is from before a restore, or of a lost store"
        refusal = refusal or policy_refusal(state, node)
        refusal = refusal or self.earning.refusal(state, turn) or self.ways.refusal(state)
        if refusal:
            node.fault_log.write(logging.INFO, state.node.hex()[:8], f"assignment refused: {refusal}", kind=refusal)
        else:
            context = state.context
            node.evidence.keep((state.assignment, context.job, context.agreement, *context.escrow.checkpoints))
            self.pulses.wake()
        self.leases.step(key, lease.Checked(refusal), turn)

    def _fetch(self, key: bytes, effect: Fetch, turn: Turn) -> None:
        def is_ready(digest: Digest) -> bool:
            # Check access, or a job could name the digest of somebody else's blob and have its program print it.
            return self.held.has(digest) and self._job_blobs.may_read(state.node, digest)

        state = self.leases.live[key]
        lacking = tuple(digest for digest in effect.digests if not is_ready(digest))
        if lacking:
            self.leases.step(key, lease.Lingering(), turn)
            turn.after.append(lambda: self._download(state, lacking))
        else:
            self.leases.step(key, lease.Fetched(()), turn)

    async def _download(self, state: LeaseState, digests: tuple[Digest, ...]) -> None:
        missing = await self._job_blobs.fetch(state, digests)
        self._notify(state.agreement_id, lease.Fetched(missing))

    def _notify(self, key: bytes, event: LeaseEvent) -> None:
        self.node.put(lambda turn: self.leases.step(key, event, turn))

    def _begin_run(self, key: bytes, turn: Turn) -> None:
        """Start a first run without waiting for the save. A repeated run may follow a crash that this job caused, so it
        waits until the run count is on disk."""
        if self.leases.live[key].runs > 1:
            turn.after.append(lambda: self._run(key))
        else:
            self.node.spawn_contained(key, self._run(key))

    async def _run(self, key: bytes) -> None:
        def is_wanted() -> bool:
            return key in self.leases.live and self.leases.live[key].stage == "running"

        if not is_wanted():
            return
        try:
            event, blobs = await self.runs.run(key, self.leases.live[key], is_wanted)
        except Exception as error:
            if ends_node(error):
                raise
            # Report an unexpected failure to the requester's node, so that it asks another provider.
            self.node.fault_log.note(key, error)
            event, blobs = Ended(lease.Unopenable(named(error)))
        if event is None:
            return

        def ran(turn: Turn) -> None:
            turn.blobs.extend(blob for blob in blobs if blob)
            self.leases.step(key, event, turn)
            if (after := self.leases.live.get(key)) is not None:
                self.ways.friend_sales.ran(after, turn)
            if after is not None and after.body is not None and after.job.core.effective_call:
                # A jury needs the arguments even if the caller withholds them, and they may only be in memory.
                turn.blobs.extend(filter(None, [self.held.in_memory(after.job.input_digest)]))
                # Keep the contract's new state: the lease does not list it, and it may become current unnoticed.
                self.node.expiry_index.hold(key, map(blob_digest, blobs))

        self.node.put(ran)

    async def _stop(self, key: bytes) -> None:
        use = await self.runs.cancel(key)
        await self.proving.cancel(key)
        self._notify(key, lease.Stopped(use))

    # The ledger

    def _list_plugins_for(self, state: lease.LeaseState) -> Sequence[ProviderPlugin]:
        """Return the plugins to notify of a job's end, or none if it never ran. Plugins keep and publish the job's
        blobs, and only a run proves that the requester had those blobs."""
        return self._plugins if state.runs else ()

    def on_ledger_response(self, key: bytes, transaction: Value, answer: Answer, turn: Turn) -> None:
        if answer.status == "unknown_agreement" and (state := self.leases.live.get(key)):
            for plugin in self._list_plugins_for(state):
                plugin.missed_settlement(state.job, key)
        if answer.status != "ok" and not (isinstance(transaction, Expire) and answer.status == "too_early"):
            log.info("ledger on %s: %s %s", key.hex()[:8], answer.status, answer.detail)
            self.leases.step(key, lease.TransactionRefused(type_tag(transaction), answer.status, answer.detail), turn)

    def on_ledger_event(self, event: bytes, proven: Proven, turn: Turn) -> None:
        self.earning.on_ledger_event(event, proven, turn)
        kind = event_type(event)
        if kind is Settlement:
            settlement = decode(event, Settlement)
            self.history.note_settlement(settlement, turn)
            state = self.leases.get(settlement.agreement)
            if state is not None and state.use and not settlement.accepted:
                self.pulses.use_settled(settlement)
            if state is not None and state.stage != "done":
                self.node.evidence.keep(proven.checkpoints)
                if settlement.accepted:
                    self.pulses.paid(state)
                self.leases.step(settlement.agreement, lease.Settled(settlement, proven), turn)
                for plugin in self._list_plugins_for(state):
                    plugin.settled(state.job, settlement)
        elif kind is WindowsOpened:
            opened = decode(event, WindowsOpened)
            self.history.note_windows(opened, turn)
            if opened.cause == "roll":
                here = Present(network=self.node.network, agreement=opened.agreement, answer_by_ms=opened.commit_by_ms)
                self.node.transactions.post(self, opened.agreement, Post(here), turn)
            elif opened.agreement in self._reveal_routes.strangers:
                self.leases.step(opened.agreement, WindowsDuringRelay(opened), turn)
            else:
                self.leases.step(opened.agreement, opened, turn)


class HeldBrief(NamedTuple):
    """A brief whose assignment has not come yet, and the stamps that came with it."""

    body: bytes
    stamps: tuple[Stamp, ...]
    came_ms: Millis


def _bytes_of(brief: HeldBrief) -> int:
    return len(brief.body) + sum(len(stamp.signature) for stamp in brief.stamps)


class Briefs:
    """The briefs that wait for their assignments, by sender and agreement. When the cache is full, the sender that uses
    the most loses its own briefs first."""

    def __init__(self) -> None:
        self._held: FairShareCache[NodeId, tuple[NodeId, Digest], HeldBrief] = FairShareCache(
            BRIEF_BYTES_MAX, _bytes_of
        )

    @property
    def size(self) -> int:
        return self._held.size

    def hold(self, sender: NodeId, agreement: Digest, brief: HeldBrief) -> None:
        self._held.pop((sender, agreement))  # reinsert, to keep the entries in arrival order
        self._held.put(sender, (sender, agreement), brief)

    def take(self, sender: NodeId, agreement: Digest) -> HeldBrief | None:
        return self._held.pop((sender, agreement))

    def forget_old(self, now: Millis) -> Millis | None:
        """Drop the briefs that waited too long. Return when to call this again, or None if no brief is left."""
        while oldest := next(self._held.items(), None):
            key, brief = oldest
            if brief.came_ms + BRIEF_WAIT_MS > now:
                return Millis(brief.came_ms + BRIEF_WAIT_MS)
            self._held.pop(key)
        return None
