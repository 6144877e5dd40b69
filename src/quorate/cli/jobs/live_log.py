"""Prints the live log of a job in whole lines, with control characters replaced.

It remembers what it has printed, so that the agreed output is not printed twice and false lines are corrected.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable
from hashlib import blake2b
from typing import TYPE_CHECKING

from quorate.cli.terminal import render
from quorate.client.user_text.terminal_escapes import CONTROLS
from quorate.model.units import KIB, LOG_BYTES_MAX

if TYPE_CHECKING:
    from quorate.client.transport.live_log import Live, LiveText
    from quorate.model.runs.live_log import StreamName

LINE_BYTES_MAX = 4 * KIB
"""An incomplete line is printed as soon as it reaches this length."""
NOT_AGREED = "as one provider reports it; not agreed yet"
UNCHECKED = "as one provider reports it; unchecked"
_CONTROLS = re.compile(rf"{CONTROLS}|[\u202a-\u202e\u2066-\u2069]")  # also the bidirectional text controls


def sanitize_output(data: bytes) -> str:
    """Decode `data` as text that cannot control a terminal or overwrite earlier lines, without the final newline."""
    text = re.sub("\r\n?", "\n", data.decode(errors="replace"))
    return _CONTROLS.sub("?", text).removesuffix("\n")


def work_line(seen: Live) -> str:
    """Describe the work on a job, such as `4 running; 40 % done; 12.0 s of processor time`."""
    progress = "" if seen.progress is None else f"{100 * seen.progress:g} % done"
    spent = f"{render.duration(seen.cpu_ms)} of processor time" if seen.cpu_ms else ""
    return "; ".join(filter(None, (seen.stages, progress, spent)))


class _PrintedStream:
    """Splits a live stream into whole lines, and records what was printed.

    `pieces` has the position and digest of each printed part, `last` the last printed bytes, and `unended` the
    incomplete last line.
    """

    def __init__(self) -> None:
        self.position = 0
        self.pieces: list[tuple[slice, bytes]] = []
        self.last = self.unended = b""

    def is_start_of(self, whole: bytes) -> bool:
        return all(blake2b(whole[place]).digest() == digest for place, digest in self.pieces)

    def lines(self, text: LiveText) -> bytes:
        if text.skipped:
            self.position += len(self.unended) + text.skipped
            self.unended = b""
        data = self.unended + text.data
        size = max(data.rfind(b"\n"), data.rfind(b"\r", 0, -1)) + 1
        if len(data) - size >= LINE_BYTES_MAX:
            size = len(data)
        whole = data[:size]
        self.unended = data[size:]
        if whole:
            self.pieces.append((slice(self.position, self.position + size), blake2b(whole).digest()))
            self.position += size
            self.last = whole[-KIB:]
        return whole


class LiveLog:
    def __init__(self, streams: Iterable[StreamName], say: Callable[[str], None]) -> None:
        self._streams = {name: _PrintedStream() for name in streams}
        self._say = say
        self._begun = False

    def show(self, seen: Live) -> None:
        for text in seen.log:
            if text.stream not in self._streams:
                continue
            if text.skipped:
                render.note_field("live", f"{render.file_size(text.skipped)} of {text.stream} are omitted here")
            self._print(self._streams[text.stream].lines(text))

    def finish(self) -> None:
        """Print the incomplete last lines. Call this if no agreed output follows."""
        for stream in self._streams.values():
            self._print(stream.unended)

    def _print(self, data: bytes) -> None:
        if data and not self._begun:
            self._begun = True
            render.note_field("live", NOT_AGREED)
        if data:
            self._say(sanitize_output(data))

    def rest_unchecked(self, name: StreamName, final: bytes) -> bytes:
        """Return the unprinted part of a stream that no vote covers, after a line that says so. The live text may have
        come from another provider, so a difference is no lie; all of the stream is then returned."""
        stream = self._streams.get(name)
        if stream and stream.is_start_of(final):
            final = final[stream.position :]
        if final:
            render.note_field("log" if name == "stderr" else "output", UNCHECKED)
        return sanitize_output(final).encode()

    def rest(self, name: StreamName, agreed: bytes) -> bytes:
        """Return the unprinted part of the agreed stream. If the live text differed, warn and return all of it."""
        stream = self._streams.get(name)
        if stream is None or not stream.pieces:
            return agreed
        if stream.is_start_of(agreed):
            return agreed[stream.position :]
        if name == "stderr" and len(agreed) >= LOG_BYTES_MAX:  # the agreed log is truncated, so offsets differ
            render.note_field("note", f"the providers vote on only {render.size(LOG_BYTES_MAX)} of a log")
            _, found, after = agreed.rpartition(stream.last)
            return after if found else b""
        then = "; this is what the providers agree on" if agreed else ", or the run lost it when it reached a limit"
        render.note_field("warning", f"the live {name} above was false{then}")
        return agreed
