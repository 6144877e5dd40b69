"""Python imports a contract, and its exported functions run as compiled."""

from __future__ import annotations

import inspect
import runpy
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import mhr
import pytest
from mhr import fixtures
from mhr.testing import replica_of
from tests.support.repository import ROOT

from quorate.execute.contracts.replica import account
from quorate.language.compiler.builtin_names import BUILTINS, RESERVED
from quorate.language.compiler.module import LIMITS

JAR = """
from mhr import deposit, export, sender, state, stored
total = stored(b"total", 1)
@export
def add(amount: int, twice: bool) -> bool:
    global total
    total += amount * (1 + twice)
    if total < 0:
        raise ValueError("overdrawn")
    return total > 9
@export
def pledge() -> int:
    assert deposit() > 0, "send some money"
    key = b"p:" + sender()
    state.set_number(key, state.number(key) + deposit())
    return state.number(key)
import mhr
FEES = [1, 2]
def fee() -> int:
    return FEES[0] + mhr.epoch()
@export
def end(how: int) -> int:
    if how == 1:
        raise LookupError(5)
    if how == 2:
        return len(state[b"none"])
    mhr.emit(bytes([how]))
    mhr.halt()
"""


@pytest.fixture
def jar(tmp_path: Path) -> Path:
    path = tmp_path / "jar.py"
    path.write_text(JAR)
    return path


@pytest.fixture
def names(jar: Path) -> dict[str, Any]:
    names = {}
    exec(compile(JAR, jar, "exec"), names)
    return names


def test_editors_see_what_the_compiler_takes() -> None:
    for name, builtin in BUILTINS.items():
        parameters = inspect.signature(getattr(mhr, name)).parameters.values()
        assert [(one.name, one.annotation.split()[0]) for one in parameters] == list(builtin.parameters.items())
    assert set(dir(mhr)) >= RESERVED
    assert mhr.limits.__kwdefaults__ == LIMITS
    with pytest.raises(RuntimeError, match="only in a compiled contract"):
        mhr.sender()
    with pytest.raises(RuntimeError, match="only in a compiled contract"):
        mhr.buffer(4)[:2]


def test_python_loads_a_contract_with_libraries() -> None:
    assert callable(runpy.run_path(str(ROOT / "contracts" / "wiki" / "wiki.py"))["crdt"].merge)


def test_a_direct_call_has_the_limits_and_the_rollback_of_a_contract(names: dict[str, Any]) -> None:
    assert names["add"](twice=True, amount=2) is False
    with pytest.raises(ValueError, match=r"^overdrawn$"):
        names["add"](-6, False)
    with pytest.raises(OverflowError):
        names["add"](2**62, True)
    assert names["total"] == 5
    names["total"] = 9
    assert names["add"](1, False) is True


def test_a_replica_knows_deposits_and_texts(jar: Path) -> None:
    replica, donor = replica_of(jar), account("donor")
    replica.fund(donor, 50)
    replica.fund(replica.self_id, 1000)
    assert [replica.call("pledge", sender=donor, deposit=amount).value for amount in (20, 5)] == [20, 25]
    assert replica.refuses("some money", "pledge").line == "jar.py:13"
    with pytest.raises(AssertionError, match="send some money"):
        replica.refuses("overdrawn", "pledge")


@pytest.mark.parametrize("name", ["FEES", "fee", "sender", "state", "epoch"])
def test_a_direct_call_refuses_a_patch(names: dict[str, Any], name: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setitem(names if name in names else vars(mhr), name, [9, 2] if name == "FEES" else lambda: 9)
    with pytest.raises(RuntimeError, match=f"^{name} was replaced"):
        names["add"](1, False)


def test_a_direct_call_ends_as_python_would(names: dict[str, Any]) -> None:
    assert names["end"](0) is None
    for how, error, said in ((1, LookupError, "^5$"), (2, KeyError, "no such key"), (300, ValueError, "0 to 255")):
        with pytest.raises(error, match=said):
            names["end"](how)


@pytest.mark.parametrize("stem", ["jar_test", "test_jar"])
def test_the_fixture_finds_the_contract_and_a_missing_key_its_line(jar: Path, stem: str) -> None:
    replica = inspect.unwrap(fixtures.replica)(SimpleNamespace(path=jar.with_stem(stem)))
    assert replica.refuses("no such key", "end", 2).line == "jar.py:26"
