"""What `quorate contract deploy` says of who will run the calls, and of who could own them."""

from __future__ import annotations

import pytest
from tests.support.values import TRUST, quorum

from quorate.model.contracts.contract import FunctionSignature, Parameter
from quorate.model.demands import Proof
from quorate.model.responses.views import Risk
from quorate.products.contracts.cli.calls import describe_collusion_risk, example_of, members
from quorate.verify.collusion_odds import panel_odds


@pytest.mark.parametrize(
    ("proof", "said"),
    [
        (quorum(4, 3), "4 providers, drawn by the ledger; 3 must agree"),
        (quorum(3, 3), "3 providers, drawn by the ledger; all must agree"),
        (TRUST, "one provider, drawn by the ledger, and nobody checks it"),
    ],
    ids=["usual", "small network", "trust"],
)
def test_it_says_who_runs_a_call(proof: Proof, said: str) -> None:
    assert members(proof) == said


@pytest.mark.parametrize(
    ("pool", "colluders", "said"),
    [
        (4, 3, "if 3 of the 4 operators collude, they control its calls"),
        (12, 4, "if 4 of the 12 operators collude, they control its calls with a chance of 10.1 % on any one day"),
        (
            100,
            10,
            "if 10 of the 100 operators collude, they control its calls with a chance of 1 in 339 on any one day",
        ),
    ],
)
def test_it_says_who_could_own_the_calls(pool: int, colluders: int, said: str) -> None:
    wrong_ppb = panel_odds(pool, colluders, 4, 3).wrong_ppb
    assert describe_collusion_risk(Risk(pool, colluders, 0, wrong_ppb, 0, "")) == said


def test_the_example_of_a_call_has_every_argument() -> None:
    parameters = (Parameter(name="name", kind="bytes"), Parameter(name="epochs", kind="int"))
    assert example_of(FunctionSignature(name="register", parameters=parameters)) == (
        "register --arg name=... --arg epochs=..."
    )
    assert example_of(FunctionSignature(name="count", parameters=())) == "count"
