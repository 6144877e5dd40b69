"""Builds the Embedder's graph with a model's own pooling and normalisation. Only `convert` imports this."""

from __future__ import annotations

import json
from collections.abc import Mapping
from pathlib import Path
from typing import Any

import numpy as np

from quorate_models.bert import _build
from quorate_models.graph import Graph, Weights
from quorate_models.sessions import Array


def write_graph(source: Path, path: Path, config: Mapping[str, Any]) -> None:
    _build(_PooledGraph(source, path), _BertWeights(source), config)


class _PooledGraph(Graph):
    def __init__(self, source: Path, path: Path) -> None:
        super().__init__(path)
        pooling = json.loads((source / "1_Pooling" / "config.json").read_bytes())
        self._takes_first = pooling.get("pooling_mode") in ("cls", ["cls"]) or pooling.get("pooling_mode_cls_token")
        self._normalises = json.loads((source / "modules.json").read_bytes())[-1]["type"].endswith("Normalize")

    def op(self, kind: str, *inputs: str | Array | np.generic | None, **attributes: Any) -> str:
        if kind == "ReduceMean" and self._takes_first:
            return super().op("Gather", inputs[0], np.array(0), axis=1)
        if kind == "LpNormalization" and not self._normalises:
            return super().op("Identity", *inputs)
        return super().op(kind, *inputs, **attributes)


class _BertWeights(Weights):
    def __getitem__(self, name: str) -> Array:
        """Also accept the names of the first BERT models, which transformers 5 keeps when it saves one again."""
        original = name.replace("LayerNorm.weight", "LayerNorm.gamma").replace("LayerNorm.bias", "LayerNorm.beta")
        return super().__getitem__(name if name in self._names else original)
