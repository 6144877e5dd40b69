"""Makes a ledger that its sequencer has handed over to a validator, and a provider that sells an added model."""

from __future__ import annotations

import json
import os
import shutil
from pathlib import Path
from typing import Any

from tests.releases.frozen.homes import reserve_frozen_addresses
from tests.releases.makers.workplace import (
    OUT,
    WORK,
    answers,
    ask,
    attempt,
    buy_job,
    freeze_network,
    keep_receipt,
    quorate,
    settled,
    until,
    write_archive,
)
from tests.support.models.tiny_encoder import write_encoder

from quorate.adapters.consensus.cometbft.process import find_engine
from quorate.execute.native.store import NativeStore

MODEL_SEED = 40
"""No other test adds a model with these weights, so none has its name."""


def fill_network() -> dict[str, Any]:
    os.environ["QUORATE_COMETBFT"] = str(shutil.copy(find_engine(), WORK))  # the settings keep this path
    quorate("server", "network create --listen 127.0.30.5:10300")
    quorate("provider", f"node join {ask('server', 'network invite')['line']} --name lab-1")
    jobs = [buy_job("server")]
    quorate("server", "ledger hand-over")
    jobs.append(buy_job("server"))
    write_encoder(Path("encoder"), MODEL_SEED)
    model = ask("provider", "function add ./encoder")["name"]
    line = f"{model} 'the river rose' --proof trust"
    until(lambda: attempt("server", f"quote {line}")[0] == 0)
    embedded = ask("server", f"run {line}")
    *_, newest = sorted(set(settled("server")) - set(jobs))
    for job, name in zip((*jobs, newest), ("before_a_handover", "after_a_handover", "added_model"), strict=True):
        keep_receipt("server", f"receipt {job}", f"{name}.json")
    write_archive("home/model.tar.xz", NativeStore().folder, f"{model}.json", f"model-{model}-*")
    lines = ("ledger status", "network governors", "network members", "account", "list")
    said = answers("server", *lines, *(f"{verb} {job}" for job in jobs for verb in ("status", "result")))
    return {"jobs": jobs, "model": model, "embedded": embedded, "answers": said}


def make() -> None:
    with reserve_frozen_addresses():
        freeze_network(fill_network, running=("provider", "server"), kept=("provider", "server", "files"))
        model = json.loads((OUT / "home/handed_over.json").read_text())["model"]
        quorate("provider", f"function remove {model} --purge --yes")  # it is in the runtime folder of this machine
