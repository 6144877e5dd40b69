"""A read-only archive of the jobs of release 0.1.0: a copy of the old node's directory, with an index of its jobs.

The jobs are not converted, because their ids are digests of values that the current node cannot read.
"""

from __future__ import annotations

import contextlib
import os
import sqlite3
from collections.abc import Iterator
from itertools import islice
from pathlib import Path

import msgspec
from msgspec.structs import replace

from quorate.crypto.batch import draw_salts, sign_bodies
from quorate.crypto.digests import body_digest, digest, value_digest
from quorate.crypto.sealing import public_result_tag
from quorate.errors import NotFinished
from quorate.legacy.balances import Books
from quorate.legacy.job_rows import JobOutline, JobRow, Round, paid_by
from quorate.legacy.keys import identity_in
from quorate.legacy.parsed_receipt import Case, signed_parts
from quorate.legacy.rules import drawn_members, verdict_of
from quorate.legacy.stores import STORE, OldStore, damaged, reading
from quorate.legacy.trust import simulated_list, trust_list
from quorate.legacy.values import Assignment, DeliveryAck, Genesis, Receipt, RoundRecord, Signed, node_id
from quorate.model.job_listing import JobFilter
from quorate.model.serialization.codec import Value, decode, encode, type_tag
from quorate.model.signing.signature import Stamp
from quorate.model.units import Digest

_BACKWARDS = bytes(reversed(range(256)))  # inverts each byte, to reverse the sort order
_LIST = "CREATE TABLE listed (place BLOB, job BLOB, state TEXT, PRIMARY KEY (place, job)) WITHOUT ROWID"
_PAID = "paid_unheard"  # the kind of row for a payment whose settlement the old node never received


def place_of(submitted_ms: int, job: bytes) -> bytes:
    """Return a job's pagination cursor, as the current node builds it. The newest job has the smallest cursor."""
    return (submitted_ms.to_bytes(6) + job[:8]).translate(_BACKWARDS)


def make_list(folder: Path, books: Books) -> int:
    """Index the jobs of a copied store, add the payments for jobs that it has as unsettled, and return the job count.

    Raises WorldError if the store has a settlement that the ledger lacks, as when the ledger is an old copy.
    """
    decoder, unsettled = msgspec.msgpack.Decoder(JobOutline), []

    def listed(database: sqlite3.Connection) -> Iterator[tuple[bytes, bytes, str]]:
        for (value,) in database.execute("SELECT value FROM rows WHERE kind = 'job'"):
            job = decoder.decode(value)
            if job.settlement and not books.has_settled(job.agreement_id):
                raise damaged("the ledger", f"it lacks the settlement of job {job.job_id.hex()[:16]}")
            if not job.settlement and (ruled := books.settlement(job.agreement_id)):
                unsettled.append((_PAID, job.job_id, paid_by(ruled).to_bytes(8)))
            yield place_of(job.submitted_ms, job.job_id), job.job_id, job.ending

    with contextlib.closing(sqlite3.connect(folder / STORE)) as database, database:
        database.execute(_LIST)
        count = database.executemany("INSERT INTO listed VALUES (?, ?, ?)", listed(database)).rowcount
        database.executemany("INSERT INTO rows VALUES (?, ?, ?)", unsettled)
    return count


class JobArchive:
    def __init__(self, folder: Path) -> None:
        self._folder = folder
        self._store = OldStore(folder)

    def close(self) -> None:
        self._store.close()

    def beginning(self, text: str) -> list[bytes]:
        """Return up to two job ids that begin with these hexadecimal digits."""
        query = "SELECT key FROM rows WHERE kind = 'job' AND key BETWEEN ? AND ? LIMIT 2"
        with reading(self._folder / STORE):
            ends = [bytes.fromhex(text.ljust(64, digit)) for digit in "0f"]
            return [key for (key,) in self._store.database.execute(query, ends)]

    def listed(self, wanted: JobFilter, after: bytes, limit: int) -> list[bytes]:
        """Return the ids of the matching jobs after the cursor `after`, newest first."""
        query = "SELECT job, state FROM listed WHERE place > ? AND place <= ? ORDER BY place"
        with reading(self._folder / STORE):
            rows = self._store.database.execute(
                query, (after, place_of(min(max(wanted.since_ms, 0), 2**48 - 1), bytes(8)))
            )
            return list(islice((job for job, state in rows if wanted.admits(state, "", job)), limit))

    def row(self, job: bytes) -> JobRow:
        with reading(self._folder / STORE):
            row = msgspec.msgpack.decode(self._load_required("job", job), type=JobRow)
            if body_digest("job", row.job.body) != job:
                raise damaged(self._folder / STORE, f"job {job.hex()[:16]} has the text of another")
            return replace(row, paid_unheard_micro=int.from_bytes(self._store.load(_PAID, job) or b""))

    def blob(self, named: bytes) -> bytes | None:
        with reading(self._folder / STORE):
            return self._store.blob(named)

    def _load_required(self, kind: str, key: bytes) -> bytes:
        if (value := self._store.load(kind, key)) is None:
            raise damaged(self._folder / STORE, f"it lacks {kind} {key.hex()[:16]}")
        return value

    def receipt(self, row: JobRow) -> Receipt:
        """Build the job's receipt as release 0.1.0 did, which includes signing the node's statements again."""
        if not (row.agreement_signed and row.roster and row.escrow and row.terms and row.ended_ms):
            text = "a receipt exists only if the job has ended, and if money was reserved for it"
            raise NotFinished(text, field="job", fix="run the job again")
        with reading(self._folder / STORE):
            genesis = decode((self._folder / "network.cbor").read_bytes(), Genesis)
            own, stamps = self._sign_own_statements(row, value_digest(genesis))
            named = {entry.provider: entry.offer for entry in row.roster.entries}
            offers = [
                self._load_required("offer", named[one]) for one in drawn_members(row.terms, row.roster, row.beacon)
            ]
            draft = Receipt(
                simulated=(),
                trust=(),
                genesis=genesis,
                job=row.job,
                offers=tuple(msgspec.msgpack.decode(offer, type=Signed) for offer in offers),
                roster=row.roster,
                agreement=row.agreement_signed,
                escrow=row.escrow,
                rounds=tuple(_build_round_record(row, past, own) for past in row.rounds),
                delivery=next((signed for signed in own.values() if signed.noun == "delivery_ack"), None),
                verdict=verdict_of(row.terms, row.agreement_id, (), None, reexecuted=False),
                outcome=self._agreed_output(row) if row.value.core.call else b"",
                settlement=row.settlement,
                bundles=(),
                stamps=(),
            )
            draft = self._with_keys(replace(draft, verdict=Case(draft).ruling.verdict), stamps)
        return replace(draft, trust=trust_list(draft), simulated=simulated_list(draft))

    def _sign_own_statements(self, row: JobRow, network: Digest) -> tuple[dict[Value, Signed], dict[Digest, Stamp]]:
        statements: list[Value] = [
            one for past in row.rounds for one in (*_build_assignments(row, past), past.close, past.abort) if one
        ]
        if row.result_digest:
            statements.append(DeliveryAck(network, row.agreement_id, row.rounds[-1].number, Digest(row.result_digest)))
        if not statements:
            return {}, {}
        bodies = [(type_tag(one), value_digest(one), encode(one)) for one in statements]
        signed, stamp = sign_bodies(identity_in(self._folder), network, bodies, draw_salts(os.urandom, len(statements)))
        old = (Signed(it.noun, it.body, it.signer, it.stamp, it.index, it.salt, it.path) for it in signed)
        return dict(zip(statements, old, strict=True)), {value_digest(stamp): stamp}

    def _agreed_output(self, row: JobRow) -> bytes:
        vote = row.verdict.vote if row.verdict else None
        copies = (self._store.blob(one.result_digest) for one in row.arrivals if one.stored)
        return next((data for data in copies if data and vote and public_result_tag(data) == vote.tag), b"")

    def _with_keys(self, draft: Receipt, own: dict[Digest, Stamp]) -> Receipt:
        known = {node_id(one): one for one in (*draft.genesis.ledger, *(it.bundle for it in draft.genesis.accounts))}
        signers, stamps = ({getattr(one, name) for one in signed_parts(draft)} for name in ("signer", "stamp"))
        return replace(
            draft,
            bundles=tuple(known[key] for key in sorted(signers) if key in known),
            stamps=tuple(own.get(key) or decode(self._load_required("stamp", key), Stamp) for key in sorted(stamps)),
        )


def _build_assignments(row: JobRow, past: Round) -> list[Assignment]:
    salt, wraps = digest("cohort-salt", row.secret, past.number.to_bytes(4)), {it.member: it.sealed for it in row.wraps}
    cohort = digest("cohort", salt, *(slot.member for slot in past.slots[: past.drawn]))
    place = row.value.core.network, row.agreement_id, past.number
    return [Assignment(*place, slot.member, cohort, wraps.get(slot.member, b"")) for slot in past.slots]


def _build_round_record(row: JobRow, past: Round, own: dict[Value, Signed]) -> RoundRecord:
    opened = {slot.member: slot.opening for slot in past.slots if slot.opening}
    return RoundRecord(
        round=past.number,
        assignments=tuple(own[one] for one in _build_assignments(row, past)),
        acks=tuple(slot.ack for slot in past.slots if slot.ack),
        commits=tuple(slot.commit for slot in past.slots if slot.commit),
        close=own[past.close] if past.close else None,
        abort=own[past.abort] if past.abort else None,
        openings=tuple(opened[member] for member in (past.close.members if past.close else ()) if member in opened),
    )
