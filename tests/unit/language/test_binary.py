"""The binary: one byte form, an address, and a refusal for every byte that is changed."""

from __future__ import annotations

import msgspec
import pytest
from hypothesis import given
from hypothesis import strategies as st
from tests.support.bytecode.random_contracts import source
from tests.support.bytecode_vectors.form import vectors
from tests.support.bytecode_vectors.refusing import GOOD

from quorate.errors import BadContract
from quorate.language.assembler import assemble, parse
from quorate.language.binary import (
    CELLS_MAX,
    EMPTY_STATE_KEY,
    MEMORY_MAX,
    STATE_MAX,
    ArgumentKind,
    address_of,
    check_of,
    decode,
    encode,
)
from quorate.language.refusal_reasons import BinaryDefect
from quorate.language.state import ContractState
from quorate.language.verify import load


def fault_of(data):
    """The name of the refusal; None if it loads. Any other error goes through."""
    try:
        load(data)
    except BadContract as error:
        return error.fault
    return None


def test_encode_and_decode_are_inverse():
    binary = parse(GOOD)
    data = encode(binary)
    assert decode(data) == binary
    assert encode(decode(data)) == data
    assert binary.exports[0].parameters[1] == ("y", ArgumentKind.BYTES)
    assert binary.state_key == EMPTY_STATE_KEY == ContractState().key
    limits = {"max_memory": 128, "max_cycles": 7, "max_state_size": 33, "max_cells": 99, "reserved": 16}
    other = msgspec.structs.replace(binary, state_key=bytes(range(32)), **limits)
    assert decode(encode(other)) == other


@pytest.mark.slow
@given(st.integers(0, 2**32))
def test_round_trip_of_random_contracts(seed):
    data = assemble(source(seed))
    assert encode(decode(data)) == data


def test_a_contract_is_named_by_its_digest():
    data = assemble(GOOD)
    assert load(data, address_of(data)).address == address_of(data)
    other = assemble(GOOD.replace(".cycles 1000", ".cycles 1001"))
    assert address_of(other) != address_of(data)
    with pytest.raises(BadContract) as caught:
        load(other, address_of(data))
    assert caught.value.fault == "wrong_address"


def test_every_flipped_byte_is_refused():
    data = assemble(GOOD)
    for at in range(len(data)):
        with pytest.raises(BadContract):
            load(data[:at] + bytes([data[at] ^ 1]) + data[at + 1 :])


@pytest.mark.slow
@given(st.binary(max_size=300), st.booleans())
def test_hostile_bytes_are_refused_and_nothing_else(data, sealed):
    head = assemble(GOOD)[:64] if sealed else b""
    body = head + data
    assert fault_of(body + check_of(body)) in set(BinaryDefect)


@pytest.mark.slow
@given(st.data())
def test_a_good_binary_with_a_changed_byte_and_a_right_check_loads_or_is_refused_by_name(data):
    body = bytearray(assemble(GOOD)[:-4])
    at = data.draw(st.integers(0, len(body) - 1))
    body[at] = data.draw(st.integers(0, 255))
    whole = bytes(body) + check_of(bytes(body))
    fault = fault_of(whole)
    assert fault in set(BinaryDefect) or encode(load(whole).binary) == whole


@pytest.mark.parametrize(
    ("field", "value", "fault"),
    [
        ("max_cells", 0, "limit_cells"),
        ("max_cells", CELLS_MAX + 1, "limit_cells"),
        ("max_memory", MEMORY_MAX + 1, "limit_memory"),
        ("max_state_size", STATE_MAX + 1, "limit_state"),
        ("max_cycles", 0, "limit_cycles"),
        ("max_cycles", 2**63, "limit_cycles"),
    ],
)
def test_each_limit_has_its_own_refusal(field, value, fault):
    with pytest.raises(BadContract) as caught:
        decode(encode(msgspec.structs.replace(parse(GOOD), **{field: value})))
    assert caught.value.fault == fault
    assert field in caught.value.message


def test_a_binary_that_is_cut_off_anywhere_is_refused_as_such():
    """With a right check at its new end, so that nothing else is wrong with it."""
    body = assemble(GOOD)[:-4]
    for end in range(4, len(body)):
        assert fault_of(body[:end] + check_of(body[:end])) == "truncated", end


def test_a_refusal_says_where_and_how_to_mend_it():
    vector, binaries = next(pair for pair in vectors() if pair[0]["name"] == "refused/underflow/add_one")
    data = vector["container"]
    with pytest.raises(BadContract) as caught:
        load(bytes.fromhex(binaries.get(data, data)))
    assert caught.value.at == 2
    assert str(caught.value).startswith("code byte 2: the instruction takes 2 cells, but the stack has 1")
    assert caught.value.fix
