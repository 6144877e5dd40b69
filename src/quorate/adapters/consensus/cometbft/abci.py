"""An ABCI server that forwards CometBFT's calls to an `Application`."""

from __future__ import annotations

import asyncio
import contextlib
import io
import time
from collections.abc import Awaitable, Callable
from typing import Any, TypeAlias

from google.protobuf import descriptor_pb2, message_factory, proto

from quorate.adapters.consensus.cometbft.files import EngineFiles, key_kind
from quorate.errors import TooLarge
from quorate.model.nodes.consensus_port_types import Extension, Proposal, SnapshotOffer
from quorate.ports import Application

AbciAnswer: TypeAlias = dict[str, object]
ACCEPT, REJECT = 1, 2
REJECT_SNAPSHOT, RETRY_CHUNK = 3, 3
SNAPSHOT_FORMAT = 1
PRUNED_AT_ONCE = 100
STALE_S = 2.0
"""A block takes its time from the previous block's votes. If the first new entry arrives more than this long after that
block, an empty block is proposed first, so that the entry does not get an old time."""

AbciMessage: TypeAlias = Any
MESSAGE_BYTES_MAX = 128 << 20

# Each field is written as "number name type". A star marks a repeated field.
_PARTS = {
    "Time": "1 seconds int64, 2 nanos int32",
    "Key": "1 ed25519 bytes, 4 ml_dsa_65 bytes",
    "Update": "1 pub_key Key, 2 power int64",
    "Validator": "1 address bytes",
    "Vote": "1 validator Validator, 3 vote_extension bytes",
    "Votes": "2 votes *Vote",
    "Misbehavior": "2 validator Validator",
    "Result": "1 code uint32",
    "Snapshot": "1 height uint64, 2 format uint32, 3 chunks uint32, 4 hash bytes, 5 metadata bytes",
}
_BLOCK = "1 txs *bytes, 3 misbehavior *Misbehavior, 4 hash bytes, 5 height int64, 6 time Time"
_CALLS = {  # (field number of the call, request fields, response fields)
    "echo": (1, "1 message string", "1 message string"),
    "flush": (2, "", ""),
    "info": (3, "", "4 last_block_height int64, 5 last_block_app_hash bytes"),
    "init_chain": (5, "", "3 app_hash bytes"),
    "query": (6, "2 path string", "1 code uint32"),
    "check_tx": (8, "1 tx bytes", "1 code uint32"),
    "commit": (11, "", "3 retain_height int64"),
    "list_snapshots": (12, "", "1 snapshots *Snapshot"),
    "offer_snapshot": (13, "1 snapshot Snapshot, 2 app_hash bytes", "1 result int32"),
    "load_snapshot_chunk": (14, "1 height uint64, 3 chunk uint32", "1 chunk bytes"),
    "apply_snapshot_chunk": (
        15,
        "1 index uint32, 2 chunk bytes, 3 sender string",
        "1 result int32, 2 refetch_chunks *uint32, 3 reject_senders *string",
    ),
    "prepare_proposal": (
        16,
        "1 max_tx_bytes int64, 2 txs *bytes, 3 local_last_commit Votes, 5 height int64, 6 time Time",
        "1 txs *bytes",
    ),
    "process_proposal": (17, _BLOCK, "1 status int32"),
    "extend_vote": (18, "1 hash bytes, 2 height int64", "1 vote_extension bytes"),
    "verify_vote_extension": (
        19,
        "1 hash bytes, 2 validator_address bytes, 3 height int64, 4 vote_extension bytes",
        "1 status int32",
    ),
    "finalize_block": (20, _BLOCK, "2 tx_results *Result, 3 validator_updates *Update, 5 app_hash bytes"),
}


class AbciServer:
    """Serves the four ABCI connections of one run of the engine. `admits` decides by id whether a peer may connect.
    `height` and `time_ms` describe this run's last block, and `chunks` counts the accepted snapshot chunks."""

    def __init__(self, application: Application, files: EngineFiles, admits: Callable[[str], bool]) -> None:
        self._application = application
        self._files = files
        self._admits = admits
        self.height = self.time_ms = self.chunks = 0
        self._committed_s = 0.0
        self._has_entries = self._is_stale = False
        self._calls: dict[str, Callable[[AbciMessage], Awaitable[AbciAnswer]]] = {
            "echo": self._echo,
            "info": self._info,
            "init_chain": self._init_chain,
            "query": self._filter_peer,
            "check_tx": self._check,
            "prepare_proposal": self._prepare,
            "process_proposal": self._process,
            "extend_vote": self._extend_vote,
            "verify_vote_extension": self._verify_vote,
            "finalize_block": self._finalize,
            "commit": self._commit,
            "list_snapshots": self._snapshots,
            "load_snapshot_chunk": self._load_chunk,
            "offer_snapshot": self._offer_snapshot,
            "apply_snapshot_chunk": self._apply_chunk,
        }

    async def serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        """Serve one connection until the engine disconnects. Exceptions from the application propagate."""
        with contextlib.closing(writer), contextlib.suppress(asyncio.IncompleteReadError, ConnectionError):
            while True:
                call, request = await read_request(reader)
                answer = {} if call == "flush" else await self._calls[call](request)
                if writer.is_closing():
                    return
                writer.write(response_bytes(call, answer))

    async def _echo(self, request: AbciMessage) -> AbciAnswer:
        return {"message": request.message}

    async def _info(self, request: AbciMessage) -> AbciAnswer:
        last = await self._application.info()
        return {"last_block_height": last.height, "last_block_app_hash": last.hash}

    async def _init_chain(self, request: AbciMessage) -> AbciAnswer:
        return {"app_hash": (await self._application.info()).hash}

    async def _filter_peer(self, request: AbciMessage) -> AbciAnswer:
        """Decide on a peer. The engine queries its address first, and its id once the peer has authenticated."""
        what, _, peer = request.path.rpartition("/")
        admitted = what == "/p2p/filter/addr" or (what == "/p2p/filter/id" and self._admits(peer))
        return {"code": int(not admitted)}

    async def _check(self, request: AbciMessage) -> AbciAnswer:
        if await self._application.check(request.tx):
            return {"code": 1}
        if not self._has_entries:  # only the first entry sets `_is_stale`, or slow blocks would stay empty forever
            self._has_entries, self._is_stale = True, time.monotonic() > self._committed_s + STALE_S
        return {}

    async def _prepare(self, request: AbciMessage) -> AbciAnswer:
        votes = [Extension(vote.validator.address, vote.vote_extension) for vote in request.local_last_commit.votes]
        entries, room = [] if self._is_stale else list(request.txs), request.max_tx_bytes
        return {"txs": await self._application.prepare(entries, [vote for vote in votes if vote.data], room)}

    async def _process(self, request: AbciMessage) -> AbciAnswer:
        return {"status": ACCEPT if await self._application.process(_proposal(request)) else REJECT}

    async def _extend_vote(self, request: AbciMessage) -> AbciAnswer:
        return {"vote_extension": await self._application.extend_vote(request.height, request.hash)}

    async def _verify_vote(self, request: AbciMessage) -> AbciAnswer:
        vote = Extension(request.validator_address, request.vote_extension)
        return {"status": ACCEPT if await self._application.verify_vote(request.height, request.hash, vote) else REJECT}

    async def _finalize(self, request: AbciMessage) -> AbciAnswer:
        decided = _proposal(request)
        agreed = await self._application.finalize(decided)
        self.height, self.time_ms = decided.height, decided.time_ms
        self._has_entries &= not decided.entries
        updates = [{"pub_key": {key_kind(voter.key): voter.key}, "power": voter.power} for voter in agreed.changes]
        return {"tx_results": [{}] * len(request.txs), "validator_updates": updates, "app_hash": agreed.hash}

    async def _commit(self, request: AbciMessage) -> AbciAnswer:
        lowest = await self._application.commit() // PRUNED_AT_ONCE * PRUNED_AT_ONCE
        self._files.note_first_block(max(self._files.first_block or self.height, lowest))
        self._committed_s, self._is_stale = time.monotonic(), False
        return {"retain_height": lowest}

    async def _snapshots(self, request: AbciMessage) -> AbciAnswer:
        offers = await self._application.snapshots()
        return {"snapshots": [{**offer._asdict(), "format": SNAPSHOT_FORMAT} for offer in offers]}

    async def _load_chunk(self, request: AbciMessage) -> AbciAnswer:
        return {"chunk": await self._application.load_chunk(request.height, request.chunk)}

    async def _offer_snapshot(self, request: AbciMessage) -> AbciAnswer:
        snapshot = request.snapshot
        offer = SnapshotOffer(snapshot.height, snapshot.chunks, snapshot.hash, snapshot.metadata)
        taken = snapshot.format == SNAPSHOT_FORMAT and await self._application.offer_snapshot(offer, request.app_hash)
        return {"result": ACCEPT if taken else REJECT_SNAPSHOT}

    async def _apply_chunk(self, request: AbciMessage) -> AbciAnswer:
        if not await self._application.apply_chunk(request.index, request.chunk):
            return {"result": RETRY_CHUNK, "refetch_chunks": [request.index], "reject_senders": [request.sender]}
        self.chunks += 1
        return {"result": ACCEPT}


def _proposal(request: AbciMessage) -> Proposal:
    offenders = tuple(evidence.validator.address for evidence in request.misbehavior)
    return Proposal(request.height, _ms(request.time), request.hash, tuple(request.txs), offenders)


def _ms(at: AbciMessage) -> int:
    return int(at.seconds * 1000 + at.nanos // 1_000_000)


# Build the protobuf classes of ABCI 2.0 at run time, so that no generated code is needed. The tables list only the
# fields that are read or written here; the library skips all others.


def _classes() -> tuple[Any, Any]:
    table = dict(_PARTS)
    for name, (_, request, response) in _CALLS.items():
        table |= {f"Request_{name}": request, f"Response_{name}": response}
    for side, shift in (("Request", 0), ("Response", 1)):
        table[side] = ", ".join(f"{call[0] + shift} {name} {side}_{name}" for name, call in _CALLS.items())
    file = descriptor_pb2.FileDescriptorProto(name="abci.proto", syntax="proto3")
    for name, fields in table.items():
        file.message_type.add(name=name, field=[_field(*text.split()) for text in fields.split(",") if text])
    classes = message_factory.GetMessages([file])
    return classes["Request"], classes["Response"]


def _field(number: str, name: str, kind: str) -> dict[str, object]:
    label, kind = "LABEL_REPEATED" if kind.startswith("*") else "LABEL_OPTIONAL", kind.lstrip("*")
    typed = {"type": f"TYPE_{kind.upper()}"} if kind.islower() else {"type": "TYPE_MESSAGE", "type_name": f".{kind}"}
    return {"number": int(number), "name": name, "label": label, **typed}


_REQUEST, _RESPONSE = _classes()


async def read_request(reader: asyncio.StreamReader) -> tuple[str, AbciMessage]:
    """Read the next call, and return its name and arguments. Raises IncompleteReadError if the engine disconnected."""
    size = 0
    for shift in range(0, 35, 7):
        (byte,) = await reader.readexactly(1)
        size |= (byte & 0x7F) << shift
        if byte < 0x80:
            break
    if size > MESSAGE_BYTES_MAX:
        raise TooLarge(
            f"CometBFT sent a request that is too large ({size} bytes)",
            field="cometbft",
            limit=f"{MESSAGE_BYTES_MAX} bytes",
        )
    ((field, arguments),) = _REQUEST.FromString(await reader.readexactly(size)).ListFields()
    return field.name, arguments


def response_bytes(call: str, fields: dict[str, object]) -> bytes:
    output = io.BytesIO()
    proto.serialize_length_prefixed(_RESPONSE(**{call: fields}), output)
    return output.getvalue()
