"""A workflow prints its odds, and starts no job on a pool that is too thin for them."""

from __future__ import annotations

from types import SimpleNamespace

import pytest

pytest.importorskip("snakemake", reason="the plugin needs the extra [snakemake]")

from tests.unit.snakemake_plugin.test_runner import ESCROW_MICRO, ScriptedRunner, make_step, quick_polls  # noqa: F401

from quorate.market.matching import Removal
from quorate.model.responses.views import Risk
from snakemake_executor_plugin_quorate import runner
from snakemake_executor_plugin_quorate.quoted_pool import QuotedPool

pytestmark = pytest.mark.slow


def make_quote(operators: int, rule: str = "unreachable") -> SimpleNamespace:
    """Return a quote in which the first `operators` of twelve can be drawn, and `rule` has removed the others."""
    return SimpleNamespace(
        offers=[SimpleNamespace(operator=f"o{number}") for number in range(operators)],
        removed=[Removal(bytes([number] * 32), rule, "is left out").line for number in range(operators, 12)],
        risk=Risk(operators, 3, 250, 1, 0, "", batch_wrong_ppb=10**9 // operators, thin_batch_wrong_ppb=500_000_000),
        replicas=4,
        escrow_micro=ESCROW_MICRO,
    )


class PoolRunner(ScriptedRunner):
    """It was quoted on twelve operators. Each attempt to submit a job gets the next of the `quotes`."""

    def __init__(self, *quotes: SimpleNamespace, accepts_smaller: bool = False) -> None:
        super().__init__()
        self.said: list[str] = []
        self.quotes = list(quotes)
        self._say = self.said.append
        self.pool = QuotedPool(self, self._say, accepts_smaller=accepts_smaller)
        self.pool.observe_first_quote(make_quote(12))

    def quote(self, step, budget_micro=None):
        assert not self.keys, "no job is submitted before the last quote"
        return SimpleNamespace(hold="usual"), self.quotes.pop(0)

    def providers(self):
        ready = [SimpleNamespace(node=f"{at:02x}" * 32, operator=f"o{at}", state="ready") for at in range(12)]
        return SimpleNamespace(providers=ready)


def test_a_step_waits_without_a_limit_until_two_thirds_are_back(monkeypatch):
    monkeypatch.setattr(runner, "SHORTAGE_S_MAX", 0)
    scripted = PoolRunner(make_quote(3), make_quote(7), make_quote(8))
    assert scripted.run(make_step()).has_result
    odds, *waits = scripted.said
    assert odds.startswith("if 3 of the 12 operators collude, a result is wrong in 8.33 %")
    assert [wait.split(", and ")[0] for wait in waits] == [
        f"jobs wait, because only {n} operators can be drawn" for n in (3, 7)
    ]
    assert waits[0].endswith("--quorate-accept-smaller-pool")


@pytest.mark.parametrize(("rule", "accepts_smaller"), [("unreachable", True), ("resources", False)])
def test_a_step_on_a_smaller_pool_gets_its_own_odds(rule, accepts_smaller):
    scripted = PoolRunner(make_quote(5, rule), accepts_smaller=accepts_smaller)
    assert scripted.run(make_step()).has_result
    assert scripted.said[1].startswith("if 3 of the 5 operators collude, a result is wrong in 20 %")
