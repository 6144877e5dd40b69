"""What a release wrote gets the verdict that this release gave, whatever people are told today."""

from __future__ import annotations

import json
import subprocess
import sys
from hashlib import sha256
from pathlib import Path

import pytest
from tests.releases.frozen.files import RELEASES, list_releases
from tests.support.local_evm import local_evm
from tests.support.repository import ROOT
from tests.support.verification.frozen_receipts import RELEASE, changed_verdicts

from quorate.execute.kinds import KINDS
from quorate.model.sentences.frozen_sentences import OPTION_SENTENCES, SENTENCES
from quorate.privacy.tiers import TIERS
from quorate.verify.methods import METHODS

pytestmark = pytest.mark.slow

WITH_VERDICTS = list_releases("verified/cases.json")
SENT = ("constructor", "calldata")


def test_the_sentences_of_protocol_9_never_change() -> None:
    """After adding an entry, and only then, write the new digest here."""
    table = json.dumps(SENTENCES | OPTION_SENTENCES, sort_keys=True)
    assert sha256(table.encode()).hexdigest() == "0253b74cc06a1e49dd2532cc49da91777a16b4dfa99c00059c7ddce6fda8cd42"


def test_no_tier_kind_or_method_puts_its_own_words_into_a_receipt() -> None:
    due = {f"tier.{tier.name}.who_sees" for tier in TIERS} | {f"kind.{kind.word}.caveats" for kind in KINDS}
    assert due | {f"proof.{name}.penalty" for name in METHODS} <= OPTION_SENTENCES.keys()


@pytest.mark.parametrize("release", WITH_VERDICTS)
def test_every_verdict_stands(release: str, tmp_path: Path) -> None:
    assert changed_verdicts(tmp_path, RELEASES / release) == []


def test_every_verdict_stands_if_all_other_english_is_reworded(tmp_path: Path) -> None:
    command = [sys.executable, "-m", "tests.support.verification.reworded", tmp_path]
    done = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, timeout=600)
    assert done.returncode == 0, done.stderr
    found = json.loads(done.stdout)
    assert found["changed"] == []
    assert len(found["carried"]) == len(found["shown"]) > 10
    assert set(found["carried"]).isdisjoint(found["shown"])


def sent_to_an_evm(path: Path) -> dict[str, bytes]:
    return {key: bytes.fromhex(text[2:]) for key, text in json.loads(path.read_text()).items() if key in SENT}


def test_the_contract_of_today_takes_what_the_releases_wrote_for_an_evm() -> None:
    paid, refuted, validators = map(sent_to_an_evm, sorted((RELEASE / "evm").iterdir()))
    with local_evm() as evm:
        for each in map(sent_to_an_evm, RELEASES.glob("*/evm/paid.json")):
            assert evm.accepts(evm.deploy(each["constructor"]), each["calldata"])
        contract, other = evm.deploy(paid["constructor"]), evm.deploy(validators["constructor"])
        assert [evm.accepts(contract, one["calldata"]) for one in (paid, validators)] == [True, False]
        assert evm.accepts(other, validators["calldata"])
        evm.send(contract, refuted["calldata"])
        assert not evm.accepts(contract, paid["calldata"])
