"""Encodes speech in the formats of OpenAI's API, with PyAV."""

from __future__ import annotations

import io
import wave
from types import SimpleNamespace
from typing import Any, NamedTuple

from quorate.errors import MissingExtra

RATE = 24_000
"""The sample rate in Hz. The format `pcm` has no header, and its readers expect this rate."""


class SoundFormat(NamedTuple):
    container: str
    codec: str
    media_type: str


FORMATS = {
    "mp3": SoundFormat("mp3", "libmp3lame", "audio/mpeg"),
    "opus": SoundFormat("ogg", "libopus", "audio/ogg"),
    "aac": SoundFormat("adts", "aac", "audio/aac"),
    "flac": SoundFormat("flac", "flac", "audio/flac"),
    "wav": SoundFormat("wav", "pcm_s16le", "audio/wav"),
    "pcm": SoundFormat("s16le", "pcm_s16le", "audio/pcm"),
}


class SoundEncoder:
    """Encodes 16-bit mono WAV files as one stream. Unless `is_streamed`, `close` seeks back to write the length."""

    def __init__(self, name: str, *, is_streamed: bool) -> None:
        try:
            import av
        except ImportError:
            raise MissingExtra("av", "sound") from None
        self._written = io.BytesIO()
        self._taken_bytes = 0
        target = SimpleNamespace(write=self._written.write) if is_streamed else self._written
        self._container = av.open(target, "w", FORMATS[name].container, container_options={"flush_packets": "1"})
        self._stream: Any = self._container.add_stream(FORMATS[name].codec, RATE, layout="mono")
        self._container.start_encoding()

    def add(self, wav: bytes) -> None:
        """Append a WAV file. It comes from an untrusted provider, so FFmpeg receives only its raw samples."""
        import av

        with wave.open(io.BytesIO(wav)) as sound:
            while samples := sound.readframes(RATE):
                frame = av.AudioFrame("s16", "mono", len(samples) // 2)
                frame.sample_rate = sound.getframerate()
                frame.planes[0].update(samples)
                self._container.mux(self._stream.encode(frame))

    def close(self) -> None:
        self._container.mux(self._stream.encode(None))
        self._container.close()

    def take(self) -> bytes:
        """Return the bytes that were encoded since the last call."""
        new = self._written.getvalue()[self._taken_bytes :]
        self._taken_bytes += len(new)
        return new
