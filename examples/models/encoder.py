"""Downloads a real text encoder, all-MiniLM-L6-v2 (Apache 2.0, 90 MB), and saves it with its tokenizer as encoder.onnx.

It needs the package huggingface_hub, and reaches huggingface.co.
"""

from pathlib import Path

import onnx
from huggingface_hub import hf_hub_download

NAME = "Xenova/all-MiniLM-L6-v2"


def save(folder=Path()):
    model = onnx.load(hf_hub_download(NAME, "onnx/model.onnx"))
    onnx.helper.set_model_props(model, {"tokenizer": Path(hf_hub_download(NAME, "tokenizer.json")).read_text("utf-8")})
    onnx.save(model, folder / "encoder.onnx")


if __name__ == "__main__":
    save()
    print("wrote encoder.onnx")
