"""Sentence embeddings from the files that sentence-transformers has saved since its release 5.4."""

from __future__ import annotations

import json
import shutil
from pathlib import Path

from quorate_models.bert import Embedder


class SentenceEncoderV2(Embedder):
    @staticmethod
    def convert(source: Path, target: Path) -> None:
        """Write the graph, and save the maximum length where the Embedder reads it."""
        from quorate_models.sentence_encoder_v2_graph import write_graph

        config, sentences, tokenizer = (
            json.loads((source / f"{name}.json").read_bytes())
            for name in ("config", "sentence_bert_config", "tokenizer_config")
        )
        positions = config["max_position_embeddings"]
        length = sentences.get("max_seq_length") or min(positions, tokenizer.get("model_max_length", positions))
        (target / "sentence_bert_config.json").write_text(json.dumps({"max_seq_length": length}))
        for name in ("config.json", "tokenizer.json"):
            shutil.copyfile(source / name, target / name)
        write_graph(source, target / "encoder.onnx", config)
