"""A sentence encoder with random weights, in the format of sentence-transformers."""

from __future__ import annotations

import json
from pathlib import Path

import numpy as np

WIDTH = 8
WORDS = ("[UNK]", "[CLS]", "[SEP]", "the", "river", "rose", "two", "garden")
CONFIG = {
    "model_type": "bert",
    "architectures": ["BertModel"],
    "hidden_size": WIDTH,
    "intermediate_size": WIDTH,
    "num_attention_heads": 2,
    "num_hidden_layers": 1,
    "max_position_embeddings": 16,
    "vocab_size": len(WORDS),
    "layer_norm_eps": 1e-12,
}
TOKENIZER = {
    "version": "1.0",
    "added_tokens": [],
    "normalizer": {
        "type": "BertNormalizer",
        "clean_text": True,
        "handle_chinese_chars": True,
        "strip_accents": None,
        "lowercase": True,
    },
    "pre_tokenizer": {"type": "BertPreTokenizer"},
    "post_processor": {"type": "BertProcessing", "sep": ["[SEP]", 2], "cls": ["[CLS]", 1]},
    "model": {
        "type": "WordPiece",
        "unk_token": "[UNK]",
        "continuing_subword_prefix": "##",
        "max_input_chars_per_word": 100,
        "vocab": {word: index for index, word in enumerate(WORDS)},
    },
}


def write_encoder(directory: Path, seed: int = 0, *, takes_first: bool = False, normalises: bool = True) -> Path:
    """Write the model's files, and return the directory."""
    modules = [("Transformer", ""), ("Pooling", "1_Pooling"), ("Normalize", "2_Normalize")][: 2 + normalises]
    files = {
        "config.json": CONFIG,
        "tokenizer.json": TOKENIZER,
        "tokenizer_config.json": {},
        "sentence_bert_config.json": {"max_seq_length": 16},
        "modules.json": [{"type": f"sentence_transformers.models.{kind}", "path": path} for kind, path in modules],
        "1_Pooling/config.json": {"pooling_mode_mean_tokens": not takes_first, "pooling_mode_cls_token": takes_first},
    }
    (directory / "1_Pooling").mkdir(parents=True)
    for path, content in files.items():
        (directory / path).write_text(json.dumps(content))
    (directory / "model.safetensors").write_bytes(_draw_weights(seed))
    return directory


def _draw_weights(seed: int) -> bytes:
    rows = {"word": len(WORDS), "position": 16, "token_type": 2}
    shapes = {f"embeddings.{kind}_embeddings.weight": (count, WIDTH) for kind, count in rows.items()}
    layer = "encoder.layer.0"
    products = ("attention.self.query", "attention.self.key", "attention.self.value", "attention.output.dense")
    for name in (*products, "intermediate.dense", "output.dense"):
        shapes |= {f"{layer}.{name}.weight": (WIDTH, WIDTH), f"{layer}.{name}.bias": (WIDTH,)}
    for name in ("embeddings", f"{layer}.attention.output", f"{layer}.output"):
        shapes |= {f"{name}.LayerNorm.weight": (WIDTH,), f"{name}.LayerNorm.bias": (WIDTH,)}
    generator = np.random.default_rng(seed)
    header, data = {}, b""
    for name, shape in shapes.items():
        tensor = generator.normal(size=shape).astype("<f4").tobytes()
        header[name] = {"dtype": "F32", "shape": shape, "data_offsets": [len(data), len(data) + len(tensor)]}
        data += tensor
    encoded = json.dumps(header).encode()
    return len(encoded).to_bytes(8, "little") + encoded + data
