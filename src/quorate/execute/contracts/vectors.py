"""Conformance vectors (docs/spec/bytecode.md, section 9): turns their JSON into requests, and outcomes back into JSON.

An engine that gives the expected JSON for every vector runs contracts like the reference.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Any, Final, NamedTuple

from quorate.errors import BadContract, InvalidField, TooLarge, UnknownFunction, WrongArguments
from quorate.execute.contracts.engines import CallEngine, CallRequest
from quorate.language.host import Argument, Call, CallEnd, CallStatus, Context
from quorate.language.opcodes import CELL_MAX
from quorate.language.state import ContractState

SELF_ID: Final = b"\xaa" * 16
SENDER: Final = b"\xbb" * 16
Json = dict[str, Any]
REJECTIONS: Final = {UnknownFunction: "function", WrongArguments: "arguments", TooLarge: "state"}


class Difference(NamedTuple):
    name: str
    expected: Json
    seen: Json


def _argument(form: Json) -> Argument:
    return bytes.fromhex(form["bytes"]) if "bytes" in form else int(form["int"])


def request_of(vector: Json, binaries: Json) -> CallRequest:
    """Build the request of `vector`. `binaries` holds the contracts of the vector's file by name."""
    call, context = vector["call"], vector.get("context", {})
    balances = {bytes.fromhex(account): int(amount) for account, amount in context.get("balances", {}).items()}
    entries, binary = vector.get("state", {}), str(vector["container"])
    return CallRequest(
        bytes.fromhex(binaries.get(binary, binary)),
        bytes.fromhex(vector["address"]) if "address" in vector else None,
        Call(call["function"], tuple(map(_argument, call["arguments"])), int(call.get("cycles_max", CELL_MAX))),
        None if entries is None else ContractState.of({bytes.fromhex(k): bytes.fromhex(v) for k, v in entries.items()}),
        Context.of(
            bytes.fromhex(context.get("self", SELF_ID.hex())),
            bytes.fromhex(context.get("sender", SENDER.hex())),
            int(context.get("epoch", 0)),
            balances,
        ),
    )


def entries_form(entries: Iterable[tuple[bytes, bytes]]) -> Json:
    return {key.hex(): value.hex() for key, value in entries}


def expectation_of(outcome: CallEnd, state: ContractState | None) -> Json:
    """Return the outcome as JSON. Zero or empty fields are left out, except for status, trap, pc and cycles."""
    form: Json = {
        "status": str(outcome.status),
        "trap": outcome.trap.name,
        "pc": outcome.pc,
        "cycles": str(outcome.cycles),
        "code": str(outcome.code) if outcome.code else None,
        "results": [str(cell) for cell in outcome.results],
        "logs": [record.hex() for record in outcome.logs],
        "emitted": outcome.emitted.hex(),
        "transfers": [[item.to.hex(), str(item.amount)] for item in outcome.transfers],
    }
    if outcome.status is CallStatus.OK and state is not None:
        form["state"] = entries_form(state.updated(outcome.changes).entries)
    return {name: value for name, value in form.items() if value or name == "pc"}


def observe(vector: Json, binaries: Json, engine: CallEngine) -> Json:
    """Run `vector` on `engine`, and return the result in the format of the vector's expected result."""
    request = request_of(vector, binaries)
    try:
        return expectation_of(engine(request), request.state)
    except BadContract as error:
        return {"refused": error.fault, "at": error.at}
    except (UnknownFunction, WrongArguments, TooLarge) as error:
        return {"rejected": REJECTIONS[type(error)]}


def differences(file: Json, engine: CallEngine) -> Iterator[Difference]:
    """Yield each vector that `engine` gets wrong. Raise InvalidField if `file` is not a valid file of vectors."""
    try:
        binaries, vectors = file["containers"], file["vectors"]
        for vector in vectors:
            seen = observe(vector, binaries, engine)
            if seen != vector["expect"]:
                yield Difference(vector["name"], vector["expect"], seen)
    except (KeyError, TypeError, ValueError, AttributeError) as error:
        detail = f"{type(error).__name__}: {str(error)[:100]}"
        raise InvalidField(
            f"this is not a file of vectors for the conformance test: {detail}",
            field="vectors",
            fix="see section 9 of docs/spec/bytecode.md",
        ) from None
