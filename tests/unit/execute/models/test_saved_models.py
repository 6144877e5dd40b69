"""Directories that the newest and an old release of each library have saved give the outputs of that release."""

import json
import pkgutil

import numpy as np
import pytest
from tests.support.models.saved_models import PIXELS, QUESTION, SOUND, TEXTS, WHISPER_START, restore_model
from tests.support.programs.native import native_visible
from tests.support.terminal import cli_for

from quorate.errors import InvalidField
from quorate.execute.functions.added.sources import describe_directory
from quorate.execute.functions.catalogue.source_files import SourceFiles
from quorate.products.models.client.precision import precision_of
from quorate_models import llama, whisper_sound
from quorate_models.chat_request import read_request
from quorate_models.whisper_defaults import read_defaults

pytestmark = pytest.mark.slow

AGES = pytest.mark.parametrize("age", ["old", "new"])


def load(directory, age, name):
    """Return the model, converted from only the files that its name covers, and the library's output."""
    saved, pinned, converted = (directory / part for part in ("saved", "pinned", "converted"))
    expected = restore_model(age, name, saved)
    entry = describe_directory(saved)
    assert precision_of(entry)
    SourceFiles(entry, saved).copy_checked(pinned)
    converted.mkdir()
    model = pkgutil.resolve_name(entry.target)(converted)
    model.convert(pinned, converted)
    model.load()
    return model, expected


def change(file, values):
    file.write_text(json.dumps((json.loads(file.read_text()) if file.exists() else {}) | values))


@AGES
@pytest.mark.parametrize("name", ["bert", "bert-cased"])
def test_an_encoder_gives_the_vectors_of_sentence_transformers(tmp_path, age, name):
    model, expected = load(tmp_path, age, name)
    output = model.call("\n".join(TEXTS).encode(), ["format=json", "truncate=yes"], {})
    np.testing.assert_allclose(json.loads(output)["vectors"], expected, atol=1e-5)


@pytest.mark.parametrize(
    ("age", "name"),
    [*((age, name) for age in ("old", "new") for name in ("llama", "llama-sharded")), ("new", "llama-metaspace")],
)
def test_a_llama_gives_the_prompt_and_the_scores_of_transformers(tmp_path, age, name):
    model, expected = load(tmp_path, age, name)
    request = json.dumps({"messages": [{"role": "user", "content": QUESTION}]})
    tokens = model.prompt(read_request(request.encode(), [], {}))
    assert tokens == expected["tokens"]
    scores = llama.Context(model._model, len(tokens)).scores(tokens)[-1]
    assert scores[:8] == pytest.approx(expected["scores"], abs=0.08 * float(scores.std()))  # The weights have 8 bits.


@AGES
@pytest.mark.parametrize("name", ["t5", "t5-padded", "t5-truncated"])
def test_a_t5_gives_the_scores_of_transformers(tmp_path, age, name):
    model, expected = load(tmp_path, age, name)
    model.generate([QUESTION], "German")
    assert np.frombuffer(model.fingerprint(), np.float32)[:8] == pytest.approx(expected, abs=1e-5)


@AGES
def test_a_whisper_gives_the_scores_of_transformers_and_keeps_its_language(tmp_path, age):
    model, expected = load(tmp_path, age, "whisper")
    power = whisper_sound.mel_power(np.pad(SOUND, (0, 1600)), model._filters)
    model._network.encode(whisper_sound.log_mel(power))
    assert model._network.logits(WHISPER_START, 0)[:8] == pytest.approx(expected, abs=1e-5)
    assert len(model._decoder.prompt_tokens("a")) == 3
    silence = whisper_sound.write_wav(0 * SOUND)
    for arguments, language in (([], "de"), (["language=en"], "en"), (["language=auto"], "")):
        assert json.loads(model.call(silence, ["format=json", *arguments], {}))["language"] == language


@pytest.mark.parametrize(
    ("settings", "defaults"),
    [
        ({"forced_decoder_ids": [[1, None], [2, 9]]}, {}),
        ({"forced_decoder_ids": [[1, 7], [2, 8]]}, {"language": "de", "task": "translate"}),
        ({"forced_decoder_ids": [[1, 7], [2, 8]], "language": "<|fr|>"}, {"language": "fr"}),
    ],
)
def test_the_forced_tokens_of_a_whisper_are_its_defaults(settings, defaults):
    tokens = {"lang_to_id": {"<|de|>": 7}, "task_to_id": {"translate": 8, "transcribe": 9}}
    assert read_defaults(tokens | settings) == defaults


def test_a_language_that_only_config_json_forces_is_refused(tmp_path):
    restore_model("new", "whisper", tmp_path)
    generation = tmp_path / "generation_config.json"
    change(tmp_path / "config.json", {"forced_decoder_ids": [[1, 50261]]})
    unset = dict.fromkeys(("language", "task", "forced_decoder_ids"))
    change(generation, unset)
    with pytest.raises(InvalidField, match='set "language": "de" in generation_config'):
        describe_directory(tmp_path)
    for settings in ({"language": "de"}, {"task": "transcribe"}, {"forced_decoder_ids": [[1, None]]}):
        change(generation, unset | settings)
        describe_directory(tmp_path)


@pytest.mark.parametrize(
    ("file", "values", "option"),
    [
        ("tokenizer", {"normalizer": {"type": "Sequence", "normalizers": [{"type": "Lowercase"}]}}, "do_lower_case"),
        ("sentence_bert_config", {"do_lower_case": True}, "do_lower_case"),
        ("config_sentence_transformers", {"truncate_dim": 4}, "truncate_dim"),
    ],
)
def test_a_refused_encoder_is_told_which_option_to_omit(tmp_path, file, values, option):
    restore_model("new", "bert", tmp_path)
    change(tmp_path / f"{file}.json", values)
    with pytest.raises(InvalidField, match=f"save it .*without {option}"):
        describe_directory(tmp_path)


@AGES
def test_a_resnet_gives_the_probabilities_of_timm(tmp_path, age):
    model, expected = load(tmp_path, age, "resnet")
    labels = json.loads(model.call(b"P6 32 32 255\n" + PIXELS.tobytes(), ["format=json"], {}))["labels"]
    found = {one["label"]: one["probability"] for one in labels}
    assert [found["ash"], found["elm"], found["oak"]] == pytest.approx(expected, rel=1e-3, abs=0)


@pytest.mark.parametrize(
    ("name", "target"),
    [
        ("bert-1m-vmpyeoxducpmpdcwkmnkjqmc5ggh4mwb", "sentence_encoder:SentenceEncoder"),
        ("llama-1m-k1-mhkspglffq5fkslqua3ha5zsg5so", "chat:Chat"),
        ("t5-1m-wcesbbuqvcn24zz2genen3unohmbfgks3i", "translate:Translator"),
        ("resnet-12m-32c32-lzxwjjqtpkbyfm4lfhy7w3z", "resnet:ImageClassifier"),
    ],
)
def test_a_model_keeps_the_name_and_the_class_that_release_0_4_gave_it(tmp_path, name, target):
    restore_model("old", name.partition("-")[0], tmp_path)
    entry = describe_directory(tmp_path)
    assert (entry.name, entry.target) == (name, f"quorate_models.{target}")


@pytest.mark.parametrize(
    ("name", "file", "key", "value"),
    [
        ("bert", "1_Pooling/config", "pooling_mode", ["mean", "max"]),
        ("bert", "1_Pooling/config", "pooling_mode", "lasttoken"),
        ("bert", "1_Pooling/config", "pooling_mode_cls_token", True),
        ("bert", "2_Normalize/config", "module_input_name", "token_embeddings"),
        ("bert", "config_sentence_transformers", "truncate_dim", 4),
        ("bert", "config_sentence_transformers", "default_prompt_name", "query"),
        ("bert", "sentence_bert_config", "processing_kwargs", {"text": {"max_length": 5}}),
        ("bert", "sentence_bert_config", "modality_config", {"text": {"method_output_name": "pooler_output"}}),
        ("bert", "sentence_bert_config", "transformer_task", "fill-mask"),
        ("bert", "sentence_bert_config", "query_length", 5),
        ("bert", "tokenizer", "truncation", {"direction": "Left"}),
        ("bert", "tokenizer", "normalizer", {"type": "Sequence"}),
        ("bert", "tokenizer_config", "model_max_length", 2),
        ("llama", "adapter_config", "peft", "LORA"),
        ("whisper", "processor_config", "feature_extractor", {"hop_length": 80}),
        ("whisper", "generation_config", "language", ["de", "en"]),
        ("whisper", "generation_config", "task", "summarize"),
        ("whisper", "generation_config", "num_beams", 5),
        ("whisper", "generation_config", "do_sample", True),
        ("t5", "generation_config", "encoder_repetition_penalty", 1.5),
        ("resnet", "config", "model_args", {"global_pool": "max"}),
    ],
)
def test_a_setting_that_is_not_followed_is_refused_by_name(tmp_path, name, file, key, value):
    restore_model("new", name, tmp_path)
    change(tmp_path / f"{file}.json", {key: value})
    with pytest.raises(InvalidField, match=key):
        describe_directory(tmp_path)


@pytest.mark.parametrize("options", [{"turn_token": "</s>"}, {"extra_special_tokens": {"turn_token": "</s>"}}])
def test_a_token_with_its_own_name_is_refused_only_if_the_template_uses_it(tmp_path, options):
    restore_model("new", "llama", tmp_path)
    change(tmp_path / "tokenizer_config.json", options)
    describe_directory(tmp_path)
    (tmp_path / "chat_template.jinja").write_text("{{ turn_token }}")
    with pytest.raises(InvalidField, match="turn_token"):
        describe_directory(tmp_path)


@pytest.mark.parametrize(("name", "said"), [("bert", "is for sale"), ("t5-untied", "lm_head.weight differs")])
def test_the_command_checks_and_converts_the_weights_in_the_jail(tmp_path, capfd, monkeypatch, name, said):
    cli = cli_for(capfd, monkeypatch, tmp_path / "home")
    restore_model("new", name, tmp_path / name)
    with native_visible():
        added = cli("function", "add", str(tmp_path / name))
        cli("function", "remove", describe_directory(tmp_path / name).name, "--purge", "--yes")
    assert said in added.out + added.err
