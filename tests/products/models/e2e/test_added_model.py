"""A model that is not in the catalogue, added from a directory."""

import json

import pytest
from tests.support.models.tiny_encoder import WIDTH, write_encoder
from tests.support.terminal import cli_for

import quorate
from quorate import errors
from quorate.products.models.client.openai_api.parameters import model_for

pytestmark = pytest.mark.slow


def test_an_added_model_passes_a_vote_with_a_receipt_and_is_no_default(models_home, capfd, monkeypatch, tmp_path):
    monkeypatch.chdir(tmp_path)
    cli = cli_for(capfd, monkeypatch, models_home)
    added = cli("function", "add", str(write_encoder(tmp_path / "all-minilm-l6-v2")), "--json")
    assert added.code == 0, added.err
    name = json.loads(added.out)["name"]
    try:
        with quorate.connect(models_home) as buyer:
            answer = buyer.models.embed(["the river rose"], model=model_for("embed", name), format="json")
            assert len(json.loads(answer.text)["vectors"][0]) == WIDTH
            assert buyer.wait_settled(answer.jobs[0]).agreed == 3
            assert name in [model.name for model in buyer.models.sold()]
            with pytest.raises(errors.NoSuchFunction, match="for the task embed, not chat"):
                buyer.models.chat("Hello", model=name)
        cli("receipt", answer.jobs[0], "--out", "added.receipt")
        verified = cli("verify", "added.receipt")
        assert verified.out.startswith("valid: ")
        assert name in verified.out
        for asked, chosen in ((name, name), ("embed", "all-minilm-l6-v2")):
            assert json.loads(cli("quote", asked, "the river", "--json").out)["model"] == chosen
    finally:
        assert cli("function", "remove", name, "--purge", "--yes").code == 0
