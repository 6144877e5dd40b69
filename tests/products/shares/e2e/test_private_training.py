"""The example of DP-SGD, with Opacus and real providers. Its first run installs PyTorch."""

import json
import os
import re
import subprocess

import pytest
from tests.support.models.opacus_python import PYTHONPATH, install_python
from tests.support.repository import ROOT

from quorate.client.pseudonyms import new_pseudonym

pytestmark = [pytest.mark.slow, pytest.mark.timeout(1200)]

NODES = 3
WATCHED_RUN = """
import json, sys
import torch
from opacus import PrivacyEngine
import private_training as example

# Each site keeps one engine for all rounds. Its accountant counts the steps that the optimizer really takes.
engines = {name: PrivacyEngine(accountant="rdp") for name in example.SITES}
train_round = example.Site.train_round

def train_watched(site, weights):
    example.PrivacyEngine = lambda accountant: engines[site.name]
    return train_round(site, weights)

loss, steps = torch.nn.functional.binary_cross_entropy_with_logits, []

def loss_watched(scores, labels):
    steps.append((len(labels), torch.initial_seed()))
    return loss(scores, labels)

torch.nn.functional.binary_cross_entropy_with_logits = loss_watched
example.Site.train_round = train_watched
for _ in range(2):
    example.main(sys.argv[1])
    print("---")
sizes, seeds = map(set, zip(*steps))
assert len(sizes) > 5, "the accountant assumes Poisson sampling"
assert len(seeds) > len(steps) / 2, "each step has its own noise"
print(json.dumps([engine.get_epsilon(example.DELTA) for engine in engines.values()]))
example.Site("site-1", sys.argv[1]).train_round([0, 0, 0])
"""


def test_the_budget_of_all_rounds_is_that_of_opacus_and_ends_the_training(network, tmp_path):
    for number in (1, 2, 3):
        new_pseudonym(f"site-{number}", network.home)
    done = subprocess.run(
        [install_python(), "-c", WATCHED_RUN, tmp_path],
        cwd=ROOT / "examples" / "owners",
        env=os.environ | {"QUORATE_HOME": str(network.home), "PYTHONPATH": PYTHONPATH, "OMP_NUM_THREADS": "1"},
        capture_output=True,
        text=True,
    )
    assert done.stderr.endswith("site-1 has spent its privacy budget\n"), done.stderr
    first, repeated, counted = done.stdout.split("---\n")
    spent = [float(epsilon) for epsilon in re.findall(r"epsilon (\S+)", first)]
    assert spent == pytest.approx(json.loads(counted), abs=1e-4)
    assert spent[2] <= 1.3 < spent[0] <= 1.6
    assert re.findall(r"(\d) sites", first) == ["3", "3", "2"], "the last round goes on without the silent site"
    assert float(re.findall(r"accuracy ([\d.]+)", first)[-1]) > 0.8
    assert repeated.splitlines() == first.splitlines()[-3:], "a second run finds the budgets spent"
