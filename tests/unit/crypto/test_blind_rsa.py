"""Blind signatures against the vectors of RFC 9474. `rfc9474.json` names its source."""

from __future__ import annotations

import json
import os
import subprocess
import sys
from pathlib import Path

import pytest
from cryptography.hazmat.primitives.asymmetric import rsa

from quorate.crypto import blind_rsa
from quorate.errors import BadSignature

pytestmark = pytest.mark.slow


VECTORS = {
    name: {field: bytes.fromhex(text) for field, text in vector.items()}
    for name, vector in json.loads(Path(__file__).with_name("rfc9474.json").read_text()).items()
    if name != "source"
}
ONE = VECTORS["RSABSSA-SHA384-PSS-Randomized"]


@pytest.mark.parametrize("name", VECTORS)
def test_each_step_gives_what_the_rfc_says(name: str) -> None:
    given = VECTORS[name]
    n, message = given["n"], given["prepared_msg"]
    chance = iter((given["salt"], pow(int.from_bytes(given["inv"]), -1, int.from_bytes(n)).to_bytes(len(n))))
    assert blind_rsa.blinded(n, message, lambda size: next(chance)) == (given["blinded_msg"], given["inv"])
    assert blind_rsa.sign_blindly(n, given["p"], given["blinded_msg"], os.urandom) == given["blind_sig"]
    assert blind_rsa.unblinded(n, message, given["blind_sig"], given["inv"]) == given["sig"]


def test_either_prime_signs_as_the_private_exponent_of_openssl_does() -> None:
    key = rsa.generate_private_key(blind_rsa.EXPONENT, 1024).private_numbers()
    n = key.public_numbers.n
    for number in (0, 1, 2, key.p, key.q, n // 3, n - 1):
        for prime in (key.p, key.q):
            signature = blind_rsa.sign_blindly(n.to_bytes(128), prime.to_bytes(64), number.to_bytes(128), os.urandom)
            assert int.from_bytes(signature) == pow(number, key.d, n), (key.p, key.q)


def test_the_signer_gives_only_public_numbers_to_the_pow_of_python(monkeypatch: pytest.MonkeyPatch) -> None:
    seen = []
    monkeypatch.setattr(blind_rsa, "pow", lambda *numbers: seen.append(numbers) or pow(*numbers), raising=False)
    modulus, prime = blind_rsa.new_key(128)
    signature = blind_rsa.sign_blindly(modulus, prime, b"blinded", os.urandom)
    assert seen == [(int.from_bytes(signature), blind_rsa.EXPONENT, int.from_bytes(modulus))]


def test_a_number_that_is_not_below_the_modulus_is_not_signed() -> None:
    with pytest.raises(BadSignature):
        blind_rsa.sign_blindly(ONE["n"], ONE["p"], ONE["n"], os.urandom)


def test_the_signer_sees_another_number_each_time_and_never_the_signature() -> None:
    modulus, prime = blind_rsa.new_key(256)
    first, second = (
        blind_rsa.blinded(modulus, b"the same", lambda size: bytes(48) if size == 48 else os.urandom(size))
        for _ in "12"
    )
    answers = [blind_rsa.sign_blindly(modulus, prime, one.message, os.urandom) for one in (first, second)]
    signature = blind_rsa.unblinded(modulus, b"the same", answers[0], first.inverse)
    assert signature == blind_rsa.unblinded(modulus, b"the same", answers[1], second.inverse)
    assert len({*answers, signature}) == 3


def test_a_wrong_answer_or_another_message_is_refused() -> None:
    wrong = ONE["blind_sig"][:-1] + bytes([ONE["blind_sig"][-1] ^ 1])
    assert not blind_rsa.answers(ONE["n"], ONE["blinded_msg"], wrong)
    assert not blind_rsa.verifies(ONE["n"], ONE["prepared_msg"] + b"!", ONE["sig"])
    with pytest.raises(BadSignature):
        blind_rsa.unblinded(ONE["n"], ONE["prepared_msg"], wrong, ONE["inv"])


def test_a_faulty_signature_never_leaves_the_signer() -> None:
    flipped = ONE["p"][:-1] + bytes([ONE["p"][-1] ^ 2])
    with pytest.raises(BadSignature):
        blind_rsa.sign_blindly(ONE["n"], flipped, ONE["blinded_msg"], os.urandom)


def test_a_modulus_with_small_factors_gets_no_message_that_shows_them() -> None:
    smooth = (3**1292).to_bytes(256)
    for _ in range(30):
        try:
            assert int.from_bytes(blind_rsa.blinded(smooth, b"message", os.urandom).message) % 3
        except BadSignature:
            continue


DIVIDES = """import os, wasmtime
from quorate.crypto.blind_rsa import sign_blindly
store = wasmtime.Store()
text = '(module (func (export "f") (result i32) (i32.div_u (i32.const 1) (i32.const 0))))'
divide = wasmtime.Instance(store, wasmtime.Module(store.engine, text), []).exports(store)["f"]
sign_blindly({n}, {p}, {blinded_msg}, os.urandom)
try:
    divide(store)
except wasmtime.Trap as trap:
    print(trap.trap_code.name)
"""


def test_after_signing_a_guest_that_divides_by_zero_ends_no_process() -> None:
    done = subprocess.run([sys.executable, "-c", DIVIDES.format(**ONE)], capture_output=True, text=True)
    assert done.stdout == "INTEGER_DIVISION_BY_ZERO\n", done.stderr
