"""What a classifier learns from ledger and traffic: who has sent a job, and of which kind a job is.

The production nodes and clients run on virtual time (`tests/world`). The observer has every block, and every envelope
between nodes without its TLS. It does not have the network addresses of clients. A random forest learns from four
fifths of the jobs with their true answers, and is asked about the rest, five times over.
"""

from __future__ import annotations

import asyncio
import json
import sys
from collections import defaultdict
from collections.abc import Awaitable, Callable
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any, NamedTuple

import numpy as np
from _machine import facts
from scipy.stats import binom
from sklearn.ensemble import RandomForestClassifier
from sklearn.model_selection import GroupKFold, cross_val_predict

sys.path.insert(0, str(Path(__file__).resolve().parent.parent))

from tests.world.anonymous import fresh, padded
from tests.world.clock import START_MS
from tests.world.tenants import Person, person
from tests.world.world import World, play

from quorate.client.draft import Draft
from quorate.crypto.digests import body_digest, value_digest
from quorate.ledger.blocks import Block
from quorate.ledger.rule import read_transaction
from quorate.model.codec import decode
from quorate.model.job import Job
from quorate.model.note import AddNote, SpendNote
from quorate.model.ticket import AMOUNTS_MICRO, BuyTicket, RedeemTicket, SignTicket, TicketTerms
from quorate.model.transaction import OpenEscrow, Settle
from quorate.products.anonymity.node import holder_access

ACCOUNTS, JOBS = 20, 200
GAP_S = 0.5


class Seen(NamedTuple):
    time_ms: int
    signer: bytes
    value: Any
    body: bytes


class Observer:
    def __init__(self, world: World) -> None:
        self._world = world
        self.envelopes: list[tuple[int, bytes]] = []
        world.wire.taps.append(self._heard)

    def _heard(self, source: bytes, target: bytes, envelope: bytes) -> None:
        if b"standing" not in envelope:  # the node's question for offers, each second
            self.envelopes.append((START_MS + int(1000 * asyncio.get_running_loop().time()), envelope))

    def read_ledger(self) -> None:
        self.ledger = defaultdict[type, list[Seen]](list)
        for _, row in self._world.computers["sequencer"].node.ports.store.scan("block"):
            block = decode(row, Block)
            for tx in (read_transaction(posted.transaction) for posted in block.transactions):
                self.ledger[type(tx.value)].append(Seen(block.time_ms, tx.signer, tx.value, tx.signed.body))
        self.escrows = {body_digest("job", one.value.job.body).hex(): one for one in self.ledger[OpenEscrow]}
        self.settles = {one.value.agreement: one for one in self.ledger[Settle]}

    def job(self, job: str) -> Job:
        return decode(self.escrows[job].value.job.body, Job)

    def traffic(self, job: str) -> list[tuple[int, bytes]]:
        agreement = value_digest(self.escrows[job].value.agreement)
        return [one for one in self.envelopes if agreement in one[1] or bytes.fromhex(job) in one[1]]

    def shape(self, job: str) -> list[float]:
        """What is known of one job."""
        escrow, traffic = self.escrows[job], self.traffic(job)
        settle, sizes = self.settles[value_digest(escrow.value.agreement)], [len(data) for _, data in traffic]
        claim = settle.value.openings[0].body
        usage = claim.vote.fuel_bucket, claim.cpu_bucket_ms, claim.memory_bucket_bytes, claim.in_bucket_bytes
        written = claim.result_bytes, claim.log_bytes, claim.out_bucket_bytes
        times = settle.time_ms - escrow.time_ms, traffic[-1][0] - traffic[0][0], escrow.time_ms % 5_000
        return [self.job(job).input_bytes, *usage, *written, *times, len(sizes), sum(sizes), max(sizes)]

    def ties(self, job: str, named: dict[bytes, str]) -> list[list[float]]:
        """For each account, what ties the job to it. `named` has an earlier job of each, under its own name."""
        escrow, value, traffic = self.escrows[job], self.job(job), self.traffic(job)
        if self.ledger[SpendNote]:
            return self.ties_of_notes(escrow, value, list(named))
        own = [one for one in self.ledger[RedeemTicket] if one.signer == value.core.requester]
        when_ms, signature = (own[0].time_ms, own[0].value.signature) if own else (escrow.time_ms, bytes(256))
        turn = sum(one.time_ms < when_ms for one in self.ledger[RedeemTicket])
        rows = []
        for account, earlier in named.items():
            bought = [(at, one) for at, one in enumerate(self.ledger[BuyTicket]) if one.signer == account]
            numbers = [one.value.blinded for _, one in bought]
            numbers += [one.value.blind_signature for one in self.ledger[SignTicket] if one.value.buyer == account]
            rows.append([
                account in escrow.body,
                sum(account in data for _, data in traffic),
                min((when_ms - one.time_ms for _, one in bought if one.time_ms <= when_ms), default=-1),
                min((abs(at - turn) for at, _ in bought), default=-1),
                min(((int.from_bytes(one) ^ int.from_bytes(signature)).bit_count() for one in numbers), default=-1),
                abs(value.input_bytes - self.job(earlier).input_bytes),
            ])  # fmt: skip
        return rows

    def ties_of_notes(self, escrow: Seen, job: Job, accounts: list[bytes]) -> list[list[float]]:
        spends, added = self.ledger[SpendNote], self.ledger[AddNote]
        turn, spend = next((at, one) for at, one in enumerate(spends) if one.value.receiver == job.core.requester)
        nullifier, rows = int.from_bytes(spend.value.nullifier), []
        for account in accounts:
            own = [(at, one) for at, one in enumerate(added) if one.signer == account]
            rows.append([
                account in escrow.body + spend.body,
                any(one.value.leaf[:8] in spend.body for _, one in own),
                min(spend.time_ms - one.time_ms for _, one in own),
                min(abs(at - turn) for at, _ in own),
                min((int.from_bytes(one.value.leaf) ^ nullifier).bit_count() for _, one in own),
            ])  # fmt: skip
        return rows


def predicted(rows: list[list[float]], truth: list[bool], groups: list[int]) -> Any:
    forest = RandomForestClassifier(100, min_samples_leaf=3, random_state=0)
    return cross_val_predict(forest, rows, truth, groups=groups, cv=GroupKFold(5), method="predict_proba")[:, 1]


async def in_turns(world: World, works: list[Callable[[], Awaitable[Any]]]) -> list[Any]:
    """Begins each work after a random pause."""
    dice, begun = world.town.dice(f"pauses {asyncio.get_running_loop().time()}"), []
    for work in works:
        await asyncio.sleep(dice.expovariate(1 / GAP_S))
        begun.append(asyncio.ensure_future(work()))
    return await asyncio.gather(*begun)


def draft_of(world: World, given: bytes, is_padded: bool) -> Draft:
    draft = padded(world, given)
    return draft if is_padded else replace(draft, privacy=())


def linked(paying: str, *, habits: bool = False, is_padded: bool = False) -> float:
    """The share of jobs whose account the classifier names. With `habits`, each account has its own size of input."""
    found = []

    async def story(world: World) -> None:
        observer, dice, owner = Observer(world), world.town.dice("who"), world.customers[0]
        await owner.tickets.terms(TicketTerms(puzzle_bits=0))
        people = [await person(world, f"person{number}", "all") for number in range(ACCOUNTS)]

        async def job_of(one: Person, paying: str) -> str:
            size = 1_000 * (people.index(one) if habits else dice.randrange(ACCOUNTS)) + dice.randrange(200)
            if paying == "at once":
                await one.client.tickets.buy()
            client = one.client if paying == "account" else await fresh(one.client)
            job = await client.submit(draft_of(world, bytes(size), is_padded and paying != "account"))
            await client.wait(job)
            await client.close()
            return job

        for one in people:
            await owner.send(JOBS * AMOUNTS_MICRO[0], one.account)
        named = {bytes.fromhex(one.account): await job_of(one, "account") for one in people}
        senders = people * (JOBS // ACCOUNTS)
        buyers = {
            "account": [],
            "at once": people[:2],
        }.get(paying, dice.sample(senders, JOBS))
        await owner.tickets.terms(TicketTerms(takes_notes=True))
        await in_turns(world, [one.client.notes.add if paying == "notes" else one.client.tickets.buy for one in buyers])
        dice.shuffle(senders)
        jobs = await in_turns(world, [partial(job_of, one, paying) for one in senders])
        observer.read_ledger()
        rows = [row for job in jobs for row in observer.ties(job, named)]
        truth = [one is other for one in senders for other in people]
        odds = predicted(rows, truth, [at // ACCOUNTS for at in range(len(rows))]).reshape(JOBS, ACCOUNTS)
        found.append(np.mean(odds.argmax(axis=1) == [people.index(one) for one in senders]))

    play(story, providers=3, proofs=paying == "notes")
    return round(float(found[0]), 3)


def told_apart(long_s: int, *, is_padded: bool) -> float:
    """The share of jobs whose kind the classifier names: a few bytes at once, or 30 kB for `long_s` seconds."""
    found = []

    async def story(world: World) -> None:
        observer, dice, client = Observer(world), world.town.dice("kinds"), world.customers[0]
        kinds = dice.sample([False, True] * (JOBS // 2), JOBS)

        async def job_of(is_large: bool) -> str:
            given = (
                b"long %d " % long_s + bytes(30_000 + dice.randrange(999)) if is_large else bytes(dice.randrange(99))
            )
            job = await client.submit(draft_of(world, given, is_padded))
            await client.wait(job)
            return job

        jobs = await in_turns(world, [partial(job_of, kind) for kind in kinds])
        observer.read_ledger()
        found.append(np.mean((predicted(list(map(observer.shape, jobs)), kinds, list(range(JOBS))) > 0.5) == kinds))

    play(story, providers=12)
    return round(float(found[0]), 3)


def main() -> None:
    holder_access.HOLDERS_AN_HOUR = JOBS  # all come to one node within minutes
    # Guessing stays at or below these shares in 99 of 100 runs.
    by_luck, kind_by_luck = (float(binom.ppf(0.99, JOBS, chance)) / JOBS for chance in (1 / ACCOUNTS, 1 / 2))
    figures = {
        "linked_by_chance": 1 / ACCOUNTS,
        "linked_anonymous": linked("ahead"),
        "linked_anonymous_goal_max": by_luck,
        "linked_with_notes": linked("notes"),
        "linked_with_notes_goal_max": by_luck,
        "linked_ordinary": linked("account"),
        "linked_if_bought_at_once": linked("at once"),
        "linked_by_habits": linked("ahead", habits=True),
        "linked_by_habits_padded": linked("ahead", habits=True, is_padded=True),
        "linked_by_habits_padded_goal_max": by_luck,
        "kind_by_chance": 0.5,
        "kind_padded": told_apart(2, is_padded=True),
        "kind_padded_goal_max": kind_by_luck,
        "kind_unpadded": told_apart(2, is_padded=False),
        "kind_padded_longer_than_a_step": told_apart(7, is_padded=True),
    }
    print(json.dumps({"figures": figures, "machine": facts(Path.cwd()), "peers": {}}))


if __name__ == "__main__":
    main()
