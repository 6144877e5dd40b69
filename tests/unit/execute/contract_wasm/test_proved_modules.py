"""A run of a module is proved, and the proof holds for that module alone."""

from __future__ import annotations

import pytest
from msgspec.structs import replace
from tests.support.i32_modules import agreed, wasm

import quorate.proofs as qp
from quorate.model.codec import decode, encode
from quorate.model.stark import StarkProof

pytestmark = pytest.mark.slow


MIXER = """(module (memory 17) (global $top (mut i32) (i32.const 1048576)) (data (i32.const 1048576) "proof")
  (func (export "mix") (param $seed i32) (param $at i32) (result i32)
    (global.set $top (i32.sub (global.get $top) (i32.const 16)))
    (i32.store (global.get $top) (i32.mul (local.get $seed) (i32.const 0x9e3779b1)))
    (i32.div_s (i32.rotl (i32.load (global.get $top)) (i32.load8_s offset=1048576 (local.get $at))) (i32.const -7))))"""


def test_a_module_is_proved_and_no_other_module_passes_for_it():
    module = wasm(MIXER)
    [(result,)] = agreed(module, [(-123_456_789, 2)], ["mix"])
    proof = qp.make(module, "mix", {"seed": -123_456_789, "at": 2})
    assert qp.verify(proof.data, module, qp.Expected(result=result))
    assert qp.verify(proof.data, module, qp.Expected(result=result + 1)).outcome == "invalid"
    assert qp.verify(proof.data, wasm(MIXER.replace('"proof"', '"prooF"'))).differs == "program"
    true = decode(proof.data, StarkProof)
    forged = replace(true, statement=replace(true.statement, results=(result + 1,)))
    assert qp.verify(encode(forged), module, qp.Expected(result=result + 1)).differs == "proof"
