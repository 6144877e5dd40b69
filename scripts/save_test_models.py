"""Has the real libraries save tiny random models, and records the files and the libraries' outputs for the tests.

Run `python -m scripts.save_test_models new` in an environment with torch and the newest sentence-transformers,
transformers and timm. For `old`, install the releases that tests/support/models/saved_model_records/old.json lists.
"""

from __future__ import annotations

import contextlib
import hashlib
import importlib
import json
import string
import sys
import tempfile
from functools import partial
from pathlib import Path
from typing import Any

from tests.support.models.saved_models import PIXELS, QUESTION, RECORDS, SOUND, TEXTS, WHISPER_START, draw_tensor

# The project's own environment lacks most of these, so the type checker must not look for them.
torch = importlib.import_module("torch")
for decorator in ("script", "interface"):  # An old timm needs these at import, and the newest torch has dropped them.
    vars(torch.jit).setdefault(decorator, lambda decorated: decorated)
LIBRARIES = list(map(importlib.import_module, ("sentence_transformers", "timm", "tokenizers", "transformers")))
sentence_transformers, timm, tokenizers, transformers = LIBRARIES
LETTERS = string.ascii_lowercase + "EGIRT12.:?"
TEMPLATE = "{% for one in messages %}{{ bos_token + one.role }}: {{ one.content + eos_token }}{% endfor %}answer:"


def fill_weights(model: Any) -> Any:
    """Give each tensor the values that the tests can restore from its name."""
    saved = model.state_dict()
    for name, tensor in (*model.named_parameters(), *model.named_buffers()):
        if name in saved:
            tensor.copy_(torch.tensor(draw_tensor(name, list(tensor.shape))))
    return model.eval()


def save_as_trained(model: Any, directory: str) -> None:
    """Save a model with the defaults that an evaluation by Seq2SeqTrainer adds in transformers 5."""
    if list_defaults := getattr(model.generation_config, "_get_default_generation_params", None):
        model.generation_config.update(**list_defaults(), defaults_only=True)
    model.save_pretrained(directory)


def load_tokenizer(kind: str, backend: Any, **options: Any) -> Any:
    """Load a tokenizer from a file, as a user loads that of a base model."""
    with tempfile.TemporaryDirectory() as base:
        backend.save(f"{base}/tokenizer.json")
        Path(base, "tokenizer_config.json").write_text(json.dumps({"tokenizer_class": kind} | options))
        return transformers.AutoTokenizer.from_pretrained(base)


def make_byte_tokenizer(*marks: str) -> Any:
    vocabulary = {token: at for at, token in enumerate([*marks, *LETTERS, "\u0120", "th"])}
    return tokenizers.ByteLevelBPETokenizer(vocabulary, [("t", "h")])


def save_bert(directory: str, *, pooling: str, length: int | None, kind: str, dtype: str, is_cased: bool) -> Any:
    words = ["[PAD]", "[UNK]", "[CLS]", "[SEP]", "[MASK]", "the", "The", "river", "River", "rose", "a", "cafe", "we"]
    backend = tokenizers.BertWordPieceTokenizer({word: at for at, word in enumerate(words)}, lowercase=not is_cased)
    shape = {"hidden_size": 8, "intermediate_size": 16, "num_hidden_layers": 1, "num_attention_heads": 2}
    config = transformers.BertConfig(vocab_size=len(words), max_position_embeddings=24, **shape)
    fill_weights(transformers.BertModel(config)).save_pretrained("base")
    if is_cased:  # Google's original checkpoints have these names.
        files = importlib.import_module("safetensors.torch")
        tensors = {
            name.replace("Norm.weight", "Norm.gamma").replace("Norm.bias", "Norm.beta"): tensor.clone()
            for name, tensor in files.load_file("base/model.safetensors").items()
        }
        files.save_file(tensors, "base/model.safetensors", {"format": "pt"})
    load_tokenizer(kind, backend, do_lower_case=not is_cased, pad_token=words[0]).save_pretrained("base")
    steps = importlib.import_module("sentence_transformers.models")
    modules = [steps.Transformer("base"), steps.Pooling(8, pooling_mode=pooling)]
    if pooling == "mean":
        modules.append(steps.Normalize())
    model = sentence_transformers.SentenceTransformer(modules=modules, prompts={"query": "a "})
    if length:
        model.max_seq_length = length
    model.encode(TEXTS)
    model.to(getattr(torch, dtype)).save(directory, create_model_card=False)
    return sentence_transformers.SentenceTransformer(directory).float().encode(TEXTS).tolist()


def save_llama(directory: str, *, kind: str, dtype: str, shard: str, **settings: Any) -> Any:
    marks = {"unk_token": "<unk>", "bos_token": "<s>", "eos_token": "</s>"}
    backend = make_byte_tokenizer(*marks.values())
    if kind == "LlamaTokenizer":
        vocabulary = {token.replace("\u0120", "\u2581"): at for token, at in backend.get_vocab().items()}
        backend = tokenizers.SentencePieceBPETokenizer(vocabulary, [("t", "h")])
    tokenizer = load_tokenizer(kind, backend, chat_template=TEMPLATE, pad_token=marks["eos_token"], **marks)
    tokenizer(QUESTION, truncation=True, padding="max_length", max_length=8)
    tokenizer.save_pretrained(directory)
    shape = {"hidden_size": 64, "intermediate_size": 64, "num_hidden_layers": 1, "num_attention_heads": 4}
    config = transformers.LlamaConfig(vocab_size=len(tokenizer), num_key_value_heads=2, **shape, **settings)
    model = fill_weights(transformers.LlamaForCausalLM(config))
    model.to(getattr(torch, dtype)).save_pretrained(directory, max_shard_size=shard)
    tokens = transformers.AutoTokenizer.from_pretrained(directory).apply_chat_template(
        [{"role": "user", "content": QUESTION}], add_generation_prompt=True, return_dict=False
    )
    model = transformers.AutoModelForCausalLM.from_pretrained(directory).float()
    return {"tokens": tokens, "scores": model(torch.tensor([tokens])).logits[0, -1, :8].tolist()}


def save_t5(directory: str, *, has_own_head: bool = False, **last_call: Any) -> Any:
    pieces = [(piece, -1.0) for piece in ("<pad>", "</s>", "<unk>", "\u2581", *LETTERS)]
    backend = tokenizers.Tokenizer(tokenizers.models.Unigram(pieces, 2, False))
    backend.pre_tokenizer = tokenizers.pre_tokenizers.Metaspace()
    backend.post_processor = tokenizers.processors.TemplateProcessing("$A </s>", "$A </s> $B </s>", [("</s>", 1)])
    tokenizer = load_tokenizer("T5Tokenizer", backend, extra_ids=0)
    tokenizer(QUESTION, **last_call)
    tokenizer.save_pretrained(directory)
    languages = {"de": "German", "fr": "French", "ro": "Romanian"}
    tasks = {f"translation_en_to_{code}": {"prefix": f"translate English to {to}: "} for code, to in languages.items()}
    shape = {"d_model": 8, "d_kv": 4, "d_ff": 16, "num_heads": 2, "num_layers": 1, "vocab_size": len(pieces)}
    config = transformers.T5Config(task_specific_params=tasks, decoder_start_token_id=0, **shape)
    model = transformers.T5ForConditionalGeneration(config)
    if has_own_head:
        model.lm_head.weight = torch.nn.Parameter(model.shared.weight.clone())
    save_as_trained(fill_weights(model), directory)
    tokens = transformers.AutoTokenizer.from_pretrained(directory)(f"translate English to German: {QUESTION}").input_ids
    answer = transformers.AutoModelForSeq2SeqLM.from_pretrained(directory).generate(
        torch.tensor([tokens]), max_new_tokens=2 * len(tokens) + 10, output_scores=True, return_dict_in_generate=True
    )
    return answer.scores[-1][0, :8].tolist()


def save_whisper(directory: str) -> Any:
    end = "<|endoftext|>"
    tokenizer = load_tokenizer(
        "WhisperTokenizer", make_byte_tokenizer(end, "<|startoftranscript|>", "<|notimestamps|>"), pad_token=end
    )
    tokenizer.save_pretrained("base")
    transformers.WhisperFeatureExtractor().save_pretrained("base")
    transformers.WhisperProcessor.from_pretrained("base").save_pretrained(directory)
    # An old processor saves no tokenizer.json. This line is what `quorate function add` advises then.
    tokenizer = transformers.AutoTokenizer.from_pretrained("base")
    tokenizer(QUESTION, padding="max_length", max_length=64)
    tokenizer.save_pretrained(directory)
    sizes = {"layers": 1, "attention_heads": 1, "ffn_dim": 16}
    shape = {f"{part}_{key}": size for part in ("encoder", "decoder") for key, size in sizes.items()}
    config = transformers.WhisperConfig(d_model=64, eos_token_id=50257, decoder_start_token_id=50258, **shape)
    model = fill_weights(transformers.WhisperForConditionalGeneration(config))
    model.generation_config.lang_to_id = {"<|en|>": 50259, "<|de|>": 50261}
    model.generation_config.task_to_id = {"translate": 50358, "transcribe": 50359}
    model.generation_config.suppress_tokens = []
    model.generation_config.language = "german"
    model.generation_config.task = "transcribe"
    save_as_trained(model, directory)
    extractor = transformers.AutoFeatureExtractor.from_pretrained(directory)
    features = extractor(SOUND / 32768, sampling_rate=16_000, return_tensors="pt").input_features
    model = transformers.WhisperForConditionalGeneration.from_pretrained(directory)
    return model(features, decoder_input_ids=torch.tensor([WHISPER_START])).logits[0, -1, :8].tolist()


def save_resnet(directory: str) -> Any:
    photo = {"input_size": (3, 32, 32), "crop_pct": 1.0, "mean": (0.4, 0.5, 0.6)}
    model = fill_weights(timm.create_model("resnet18", num_classes=3, pretrained_cfg_overlay=photo))
    hub = importlib.import_module("timm.models._hub")
    hub.save_for_hf(model, directory, model_config={"label_names": ["ash", "elm", "oak"]}, safe_serialization=True)
    prepare = timm.data.create_transform(**timm.data.resolve_model_data_config(model))
    return model(prepare(importlib.import_module("PIL.Image").fromarray(PIXELS))[None]).softmax(1)[0].tolist()


PLAIN = "PreTrainedTokenizerFast"
ROPE: dict[str, Any] = {"rope_theta": 50.0, "rope_scaling": {"type": "linear", "factor": 2.0}}
MODELS: dict[str, Any] = {
    "bert": partial(save_bert, pooling="mean", length=10, kind="BertTokenizer", dtype="float32", is_cased=False),
    "bert-cased": partial(save_bert, pooling="cls", length=None, kind=PLAIN, dtype="bfloat16", is_cased=True),
    "llama": partial(save_llama, kind="GPT2Tokenizer", dtype="bfloat16", shard="1GB", tie_word_embeddings=True),
    "llama-sharded": partial(save_llama, kind=PLAIN, dtype="float16", shard="40KB", **ROPE),
    "t5": partial(save_t5, truncation=True, max_length=512),
    "t5-padded": partial(save_t5, padding="max_length", max_length=64),
    "t5-truncated": partial(save_t5, truncation=True, max_length=32),
    "whisper": save_whisper,
    "resnet": save_resnet,
}
NEW_MODELS = {
    "llama-metaspace": partial(save_llama, kind="LlamaTokenizer", dtype="float32", shard="1GB"),
    "t5-untied": partial(save_t5, has_own_head=True),
}


def record_files(directory: Path) -> dict[str, Any]:
    texts = {}
    weights = {}
    for file in sorted(filter(Path.is_file, directory.rglob("*"))):
        content = file.read_bytes()
        if file.suffix == ".safetensors":
            header = content[8 : 8 + int.from_bytes(content[:8], "little")]
            weights[file.name] = [header.decode(), hashlib.sha256(content).hexdigest()]
        else:
            texts[str(file.relative_to(directory))] = content.decode()
    return {"texts": texts, "weights": weights}


def main(age: str) -> None:
    models = {}
    for name, save in (MODELS | NEW_MODELS if age == "new" else MODELS).items():
        # Relative paths keep this machine's directories out of the saved files.
        with tempfile.TemporaryDirectory() as scratch, contextlib.chdir(scratch), torch.no_grad():
            models[name] = {"output": save(name)} | record_files(Path(name))
    releases = {library.__name__: library.__version__ for library in LIBRARIES}
    (RECORDS / f"{age}.json").write_text(json.dumps({"releases": releases, "models": models}, indent=1) + "\n")


if __name__ == "__main__":
    main(sys.argv[1])
