"""Models that are added from a directory or from a mock of the hub."""

from __future__ import annotations

import hashlib
import json
import threading
from http.server import BaseHTTPRequestHandler, HTTPServer
from types import SimpleNamespace
from urllib.parse import unquote

import numpy as np
import pytest
from msgspec.structs import replace
from tests.support.models.catalogue_models import source_of
from tests.support.models.tiny_encoder import write_encoder
from tests.support.programs.native import native_visible
from tests.support.terminal import cli_for

from quorate import errors
from quorate.execute.functions.added import records, sources
from quorate.execute.functions.added.names import find_model
from quorate.execute.functions.added.records import recall_model, record_model
from quorate.execute.functions.added.sources import describe_directory, describe_hub_model
from quorate.execute.functions.catalogue import converted_folder, models_of
from quorate.execute.functions.model_build import catalogue_build
from quorate.node.roles.provider.functions import model_named

OLD, NEW = "a" * 40, "b" * 40
POOLING = "1_Pooling/config.json"


class Hub(BaseHTTPRequestHandler):
    def do_HEAD(self):
        revision, path = unquote(self.path).removeprefix("/own/tiny/resolve/").split("/", 1)
        commit = self.server.revisions.get(revision, "none")
        file = self.server.directory / commit / path
        content = file.read_bytes() if file.is_file() else b""
        self.send_response_only(200 if content else 404)
        # Like the real hub, it states the SHA-256 of large files only.
        tag = hashlib.new("sha256" if path.endswith("safetensors") else "sha1", content).hexdigest()
        for header in {"X-Repo-Commit": commit, "ETag": tag, "Content-Length": len(content)}.items():
            self.send_header(*header)
        self.end_headers()
        return content

    def do_GET(self):
        self.server.downloads.append(self.path.rpartition("/")[2])
        self.wfile.write(self.do_HEAD())


@pytest.fixture
def hub(tmp_path, monkeypatch):
    constants = pytest.importorskip("huggingface_hub.constants")
    sources._describe_commit.cache_clear()
    with HTTPServer(("127.0.0.1", 0), Hub) as server:
        server.directory, server.downloads, server.revisions = tmp_path, [], {"main": NEW, NEW: NEW, OLD: OLD}
        write_encoder(tmp_path / OLD, 1)
        write_encoder(tmp_path / NEW, 2)
        address = f"http://127.0.0.1:{server.server_port}"
        template = constants.HUGGINGFACE_CO_URL_TEMPLATE.replace(constants.ENDPOINT, address)
        monkeypatch.setattr(constants, "HUGGINGFACE_CO_URL_TEMPLATE", template)
        monkeypatch.setattr(constants, "ENDPOINT", address)
        monkeypatch.setattr(constants, "HF_HUB_CACHE", str(tmp_path / "cache"))
        monkeypatch.setattr(constants, "HF_HUB_OFFLINE", False)
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        yield server
        server.shutdown()


def change(file, **values):
    file.write_text(json.dumps((json.loads(file.read_text()) if file.exists() else {}) | values))


def test_the_name_and_the_build_follow_from_the_contents_alone(tmp_path):
    first, same = (describe_directory(write_encoder(tmp_path / name)) for name in ("resnet18", "other"))
    assert first == same
    assert first.name.startswith("bert-1m-")
    assert catalogue_build(find_model(first.name)) == catalogue_build(first)
    builds = {catalogue_build(first)}
    for file in first.files:
        with (tmp_path / "other" / file.path).open("ab") as changed:
            changed.write(b" ")
        builds.add(catalogue_build(describe_directory(tmp_path / "other")))
    assert len(builds) == 1 + len(first.files) == 7
    assert first.name not in [model.name for model in (*models_of("embed"), model_named("embed"))]


@pytest.mark.parametrize("start", ["bert-0m-", "bert-4001m-", "bert-01m-", "bert-1m-x-", "gpt2-1m-", "bert-1m-1"])
def test_a_malformed_name_is_no_model(start):
    assert find_model("bert-4000m-".ljust(40, "a"))
    assert find_model(start.ljust(40, "a")) is None


@pytest.mark.slow
@pytest.mark.parametrize(
    ("path", "values", "said"),
    [
        ("config.json", {"model_type": "mpnet"}, "architecture 'mpnet' is not supported"),
        ("config.json", {"hidden_act": "relu"}, "sets hidden_act to 'relu'"),
        ("config.json", {"auto_map": {"AutoModel": "own.Model"}}, "unsupported key 'auto_map'"),
        ("config.json", {"num_hidden_layers": 49}, "num_hidden_layers to 49"),
        ("config.json", {"layer_norm_eps": float("nan")}, "layer_norm_eps to nan"),
        (POOLING, {"pooling_mode_max_tokens": True}, "pooling_mode_max_tokens"),
        ("sentence_bert_config.json", {"max_seq_length": 17}, "max_seq_length to 17"),
        ("tokenizer_config.json", {"do_lower_case": False}, "do_lower_case to False"),
        ("config_sentence_transformers.json", {"default_prompt_name": "query"}, "default_prompt_name"),
        ("modules.json", b'[{"type": "sentence_transformers.models.Dense"}]', "lists 'Dense'"),
        ("modules.json", None, "has no modules.json"),
        ("model.safetensors", None, "has no model.safetensors, and weights in other formats are not read; fix: load"),
        ("config.json", b"{", "not valid JSON"),
    ],
)
def test_what_would_change_the_result_is_refused_by_name(tmp_path, path, values, said):
    file = write_encoder(tmp_path) / path
    if values is None:
        file.unlink()
    elif isinstance(values, bytes):
        file.write_bytes(values)
    else:
        change(file, **values)
    with pytest.raises(errors.InvalidField, match=said):
        describe_directory(tmp_path)


def test_weights_that_are_too_large_for_the_configuration_are_refused(tmp_path):
    with (write_encoder(tmp_path) / "model.safetensors").open("ab") as file:
        file.truncate(8_000_001)
    with pytest.raises(errors.InvalidField, match="8,000,001 bytes, but at most 8,000,000"):
        describe_directory(tmp_path)


@pytest.mark.slow
def test_a_revision_gives_the_entry_of_its_files_without_a_download_of_the_weights(hub, tmp_path):
    new, old = describe_hub_model("hf:own/tiny@main"), describe_hub_model(f"hf:own/tiny@{OLD}")
    assert (new.revision, old.revision) == (NEW, OLD)
    assert new.name == describe_directory(tmp_path / NEW).name != old.name
    assert "config.json" in hub.downloads
    assert "model.safetensors" not in hub.downloads
    for missing in ("v2", "c" * 40):
        with pytest.raises(errors.NoSuchFunction, match=f"at the revision {missing}"):
            describe_hub_model(f"hf:own/tiny@{missing}")
    hub.revisions["d" * 40] = NEW
    with pytest.raises(errors.WorldError, match="another revision"):
        describe_hub_model(f"hf:own/tiny@{'d' * 40}")
    with pytest.raises(errors.InvalidField, match="hf:OWNER/NAME@REVISION"):
        describe_hub_model("hf:tiny")


@pytest.mark.slow
def test_a_model_is_added_tested_against_its_record_listed_and_purged(hub, tmp_path, capfd, monkeypatch):
    cli, model = cli_for(capfd, monkeypatch, tmp_path / "home"), describe_directory(tmp_path / NEW)
    with native_visible():
        try:
            added = cli("function", "add", "hf:own/tiny")
            assert added.code == 0, added.err
            assert f"own/tiny@{NEW}" in added.err
            listed = json.loads(cli("function", "list", "--json").out)["models"]
            (row,) = (one for one in listed if one["name"] == model.name)
            assert (row["revision"], row["default"], row["sold"]["build"]) == (NEW, False, catalogue_build(model).hex())
            record_model(recall_model(model), "0" * 64)
            assert "computes different results" in cli("function", "add", model.name).err
        finally:
            removed = cli("function", "remove", "hf:own/tiny", "--purge", "--yes")
        assert "is no longer for sale" in removed.out
        assert not converted_folder(model).exists()
        assert "are not on this machine" in cli("function", "add", model.name).err


@pytest.mark.slow
def test_pooling_and_normalisation_are_those_of_the_files(tmp_path):
    from quorate_models.sentence_encoder import SentenceEncoder

    def embed(name, **options):
        source = write_encoder(tmp_path / name, **options)
        (target := source / "converted").mkdir()
        SentenceEncoder.convert(source, target)
        model = SentenceEncoder(target)
        model.load()
        return np.array(json.loads(model.call(b"the river rose", ["format=json"], {}))["vectors"][0])

    mean, first = embed("mean", normalises=False), embed("first", takes_first=True, normalises=False)
    assert embed("unit") == pytest.approx(mean / np.linalg.norm(mean), abs=1e-6)
    assert abs(np.linalg.norm(mean) - 1) > 0.1
    assert first.shape == mean.shape
    assert first != pytest.approx(mean, abs=0.01)


@pytest.mark.slow
def test_whisper_is_described_and_its_english_vocabulary_is_refused(tmp_path):
    for file in source_of("whisper-tiny").glob("*.json"):
        (tmp_path / file.name).write_bytes(file.read_bytes())
    (tmp_path / "model.safetensors").touch()
    model = describe_directory(tmp_path)
    assert (model.name[:12], model.task) == ("whisper-38m-", "transcribe")
    change(tmp_path / "config.json", vocab_size=51864)
    with pytest.raises(errors.InvalidField, match="vocab_size to 51864"):
        describe_directory(tmp_path)


def test_a_known_answer_counts_only_for_its_own_model_and_conversion(tmp_path, monkeypatch):
    monkeypatch.setattr(records, "NativeStore", lambda: SimpleNamespace(folder=tmp_path))
    model, other = (describe_directory(write_encoder(tmp_path / str(seed), seed)) for seed in (1, 2))
    record_model(model, "1" * 64)
    assert recall_model(find_model(model.name)) == replace(model, answer="1" * 64)
    assert recall_model(find_model(other.name)).answer == ""
    assert recall_model(replace(model, target="quorate_models.chat:Chat")).answer == ""
