"""The example models, natively. `tests/e2e/networks/test_node_credentials.py` runs them in the Python runtime."""

from __future__ import annotations

import json
import re
import runpy
import sys
from typing import Any

import pytest
from tests.support.models.example_models import MODELS, NAMES

MISTAKES = {
    "runoff": ("surface[cell] *= 1 - drains", "surface[cell] *= 1 - drains / 2"),
    "agents": ("callers[caller] > 1", "callers[caller] > 0"),
    "stocks": ("change[target] += houses", "change[target] += houses * 0.999"),
    "seir": ("r0 / infectious_days", "r0 / incubation_days"),
    "pricing": ("(full_mm - trigger_mm)", "full_mm"),
    "portfolio": ("gain + sign * extra", "gain"),
    "seasonal": ("+ trend *", "- trend *"),
    "geometry": ("% 2 == 1", "% 2 == 0"),
    "treaty": ("label - chance(weights, found)", "1 - chance(weights, found)"),
    "floodgate": ("DISCOUNT * min(costs[following])", "0"),
}


@pytest.fixture(autouse=True)
def _beside_the_inputs(monkeypatch) -> None:
    monkeypatch.chdir(MODELS)


def model(name: str, old: str = "", new: str = "") -> dict[str, Any]:
    source, names = (MODELS / f"{name}.py").read_text(), {"__name__": name}
    assert old in source
    exec(source.replace(old, new), names)
    return names


@pytest.mark.parametrize("name", NAMES)
@pytest.mark.slow
def test_a_model_meets_its_known_answer(name: str) -> None:
    assert model(name)["check"]()["passed"] is True


@pytest.mark.parametrize("name", NAMES)
def test_its_check_notices_a_mistake(name: str) -> None:
    assert model(name, *MISTAKES[name])["check"]()["passed"] is False


@pytest.mark.slow
@pytest.mark.parametrize("name", NAMES)
def test_it_is_a_short_script_from_json_to_json(name: str, monkeypatch, capsys, tmp_path) -> None:
    source = (path := MODELS / f"{name}.py").read_text()
    assert len(source.splitlines()) <= 150
    assert set(re.findall(r"^(?:import|from) ([a-z]+)(?:$| import)", source, re.M)) <= sys.stdlib_module_names
    monkeypatch.setattr(sys, "argv", [path.name])
    runpy.run_path(str(path), run_name="__main__")
    assert json.loads(capsys.readouterr().out)
    monkeypatch.chdir(tmp_path)
    with pytest.raises(FileNotFoundError):  # a missing input is a fault, and never a default
        runpy.run_path(str(path), run_name="__main__")


def test_the_known_answers_are_those_of_the_literature() -> None:
    assert round(model("agents")["never_warned_in_theory"](1), 4) == 0.2032
    assert round(model("seir")["run"](10**7, 1, 2.0, 4, 6, days=600)["infected"] / 10**7, 4) == 0.7968


def test_a_fund_is_divided_without_a_rest() -> None:
    divided = model("pricing")["divided"]
    assert divided(100, [1, 1, 1]) == [34, 33, 33]
    assert divided(7, [0, 0]) == [4, 3]
    assert divided(10, [14, 0, 86]) == [1, 0, 9]


def test_obligations_are_found_and_the_held_out_text_is_new() -> None:
    found = model("treaty")["run"](**json.loads((MODELS / "treaty.json").read_text()))
    assert [one["who"] for one in found["obligations"]] == ["Each Party", "the upstream State"]
    parts = json.loads((MODELS / "treaty_sentences.json").read_text())
    assert not {text for _, text in parts["training"]} & {text for _, text in parts["held_out"]}
