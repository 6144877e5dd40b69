"""Writes samples in the formats in which people have their sound."""

from __future__ import annotations

import io

import av
import numpy as np


def encoded(samples: np.ndarray, rate: int, container: str, codec: str, pause_s: int = 0) -> bytes:
    """`samples` are floats, with a row for each channel. The recorder pauses halfway for `pause_s`."""
    file, layout = io.BytesIO(), {1: "mono", 2: "stereo", 6: "5.1"}[len(samples)]
    with av.open(file, "w", container) as output:
        stream = output.add_stream(codec, rate, layout=layout)
        frame = av.AudioFrame.from_ndarray(samples.astype(np.float32), "fltp", layout)
        frame.sample_rate, frame.pts = rate, 0
        packets = [*stream.encode(frame), *stream.encode(None)]
        for packet in packets[len(packets) // 2 :] if pause_s else ():
            packet.pts = packet.dts = packet.pts + pause_s * rate
        output.mux(packets)
    return file.getvalue()
