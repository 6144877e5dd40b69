"""A module starts with the same memory whether its data segments are joined or not."""

import random

import pytest
import wasmtime

from quorate.execute.wasm.data_segments import GAP_BYTES_MAX, PADDING_BYTES_MAX, joined
from quorate.execute.wasm.sections import DATA, Reader, sections_of
from quorate.execute.wasm.wasmtime_engine import WasmtimeEngine, wat_to_wasm

pytestmark = pytest.mark.slow


def module_of(addresses, more=""):
    segments = "".join(f'(data (i32.const {at}) "{str(at)[: at % 7]}")' for at in addresses)
    return wat_to_wasm(f'(module (memory (export "memory") 16) {segments} {more})')


def memory_of(module):
    store = wasmtime.Store()
    return wasmtime.Instance(store, wasmtime.Module(store.engine, module), []).exports(store)["memory"].read(store)


@pytest.mark.parametrize("seed", range(8))
def test_the_memory_is_the_same(seed):
    module = module_of(random.Random(seed).sample(range(0, 1 << 20, 8), 40), '(data "passive")')
    few = joined(module)
    assert Reader(few, *sections_of(few)[DATA]).count() < 10
    assert memory_of(few) == memory_of(module)


@pytest.mark.parametrize(
    "more",
    [
        '(data (i32.const 7) "overlaps")',
        '(data (i32.const -8) "x")',
        '(data (offset (i32.add (i32.const 900) (i32.const 1))) "x")',
        "(func (data.drop 3))",
    ],
)
def test_segments_whose_order_or_number_may_matter_stay(more):
    module = module_of(range(0, 800, 8), more)
    assert joined(module) is module


def test_gaps_cannot_blow_a_module_up():
    module = module_of(range(0, 3_000 * GAP_BYTES_MAX, GAP_BYTES_MAX))
    assert len(joined(module)) < PADDING_BYTES_MAX + 2 * len(module)


def test_the_engine_compiles_no_code_for_each_segment():
    engine = WasmtimeEngine()
    assert len(engine.artefact(engine.compile(module_of(range(0, 80_000, 8))))) < 400_000
