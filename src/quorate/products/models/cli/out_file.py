"""The output file of --out. Its suffix selects the format, and an unsupported one is rejected before any payment."""

from __future__ import annotations

import wave
from collections.abc import Sequence
from pathlib import Path

from quorate.cli.terminal.output_files import require_place, write_whole
from quorate.errors import ContradictoryOptions, InvalidField, MalformedBytes
from quorate.products.models.client.media.encoder import FORMATS, SoundEncoder
from quorate.products.models.client.tasks.chat import has_schema

COMPRESSED = ("mp3", "opus", "aac", "flac")
SUFFIXES = {
    "transcribe": ("txt", "json", "srt", "vtt"),
    "speak": ("wav", *COMPRESSED),
    "translate": ("txt",),
    "embed": ("npy", "json"),
    "chat": ("txt", "json"),
    "classify-image": ("txt", "json"),
}
"""The file suffixes that each task can write. The first is the task's default."""
KNOWN = frozenset(
    (
        *(suffix for suffixes in SUFFIXES.values() for suffix in suffixes),
        *("m4a", "m4b", "mp4", "ogg", "oga", "webm", "aif", "aiff", "wma", "pcm", "ass", "lrc", "png", "jpg", "jpeg"),
        *("csv", "tsv", "jsonl", "xml", "npz", "pt", "pkl", "h5", "parquet", "safetensors", "gz", "zip"),
        *("pdf", "doc", "docx", "odt", "rtf", "xlsx"),
    )
)
"""The suffixes that are treated as file formats. Any other suffix, as in treaty.de, is just part of the name."""


class OutFile:
    """A validated output path. `arguments` are the model's arguments, plus the format that the suffix selects."""

    def __init__(self, path: Path, task: str, arguments: tuple[str, ...]) -> None:
        if path.is_dir():
            raise InvalidField(
                f"{path} is a directory, but a model writes a single output file",
                field="out",
                fix="pass a file name to --out",
            )
        require_place(path)
        suffix = path.suffix[1:].lower()
        self.path = path
        self.arguments = _with_format(arguments, task, suffix) if suffix in KNOWN else arguments
        self._encoder = SoundEncoder(suffix, is_streamed=False) if suffix in COMPRESSED else None
        self.media_type = FORMATS[suffix].media_type if self._encoder else ""

    def write(self, parts: Sequence[bytes]) -> int:
        """Write the parts, compressing audio if the suffix requires it, and return the file's size."""
        if self._encoder:
            try:
                self._encoder.add(b"".join(parts))
                self._encoder.close()
            except (ValueError, EOFError, wave.Error):
                raise MalformedBytes(
                    "the result is not a valid WAV file", field="result", fix="run the job again with --proof confirm"
                ) from None
            parts = [self._encoder.take()]
        write_whole(self.path, parts, secret=True)
        return sum(map(len, parts))


def _with_format(arguments: tuple[str, ...], task: str, suffix: str) -> tuple[str, ...]:
    given = next((word.removeprefix("format=").lower() for word in arguments if word.startswith("format=")), "")
    if suffix == "txt" and given not in ("", "npy"):
        return arguments
    if suffix not in SUFFIXES[task]:
        fix = f"end the file name with .{' or .'.join(SUFFIXES[task])}, or redirect the output with > FILE"
        raise InvalidField(f"the task {task} cannot write a .{suffix} file", field="out", fix=fix)
    if given not in ("", suffix):
        raise ContradictoryOptions(
            f"the suffix .{suffix} contradicts format={given[:20]}", field="out", fix="omit the format argument"
        )
    if has_schema(arguments):  # the reply itself is the JSON that the file should hold
        return arguments
    return arguments if given or suffix in (SUFFIXES[task][0], *COMPRESSED) else (*arguments, f"format={suffix}")
