"""Providers offer a runtime while it is installed, and a script then runs privately with a valid receipt."""

import dataclasses
import json
from pathlib import Path

import pytest
from msgspec.structs import replace
from tests.support.commands import quorate
from tests.support.networks.network import running, until
from tests.support.programs.runtimes import copy_runtime, needs_runtime

from quorate.client.drafting.defaults import AskedLimits, least_demanding
from quorate.client.drafting.request_to_job import RunRequest, builder_of
from quorate.errors import ContradictoryOptions, InvalidField
from quorate.execute.runtimes.folder import VARIABLE
from quorate.execute.runtimes.store import RuntimeStore
from quorate.receipt.verify import check

pytestmark = pytest.mark.slow

SCRIPT = """import pandas, sklearn.linear_model
table = pandas.read_csv("points.csv")
print(sklearn.linear_model.LinearRegression().fit(table[["x"]], table.y).coef_.round(6))
"""


def test_a_runtime_is_added_used_and_removed_while_providers_run(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    known, shelf = needs_runtime("python"), RuntimeStore(tmp_path / "runtimes")
    monkeypatch.setenv(VARIABLE, str(shelf.folder))
    monkeypatch.chdir(tmp_path)
    Path("fit.py").write_text(SCRIPT)
    Path("points.csv").write_text("x,y\n1,5\n2,8\n3,11\n")
    draft = builder_of(RunRequest(program="fit.py", files=["points.csv"])).build()
    with running(3) as network:
        client, least = network.client(), least_demanding(draft)
        assert "quorate runtime add python" in client.fit(draft).quote.detail

        copy_runtime("python", shelf)
        assert json.loads(quorate(network.home, "runtime", "add", "python", "--json").stdout)["state"] == "ready"
        until(lambda: len(client.quote(least).offers) == 3, 60, 0.1)
        job = client.submit(client.fit(draft).draft)
        assert (client.wait(job).decrypt(), client.status(job).agreed) == (b"[3.]\n", 3)
        receipt = client.receipt(job)
        assert check(receipt, network=receipt.verdict.network).outcome == "valid"
        assert f"runtime 'python 3.15' ({draft.program.digest.hex()[:16]}) computes" in " ".join(receipt.trust)

        for wrong, error, why in (
            ({"without": ["random"]}, ContradictoryOptions, "needs random"),
            ({"limits": AskedLimits(memory_bytes=64 << 20)}, InvalidField, "128 MiB"),
        ):
            with pytest.raises(error, match=why):
                client.submit(
                    client.fit(builder_of(RunRequest(program="fit.py", needed="skip", **wrong)).build()).draft
                )
        misnamed = dataclasses.replace(client.fit(draft).draft, program=replace(known.program, entry="python 4"))
        with pytest.raises(ContradictoryOptions, match="only as published"):
            client.submit(misnamed)

        assert quorate(network.home, "runtime", "remove", "python").stdout == "python is removed\n"
        until(lambda: not client.quote(least).offers and client.network().standing_offers == 3, 60, 0.1)
