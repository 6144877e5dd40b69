"""Sends spans to a collector as OTLP over HTTP with JSON. If the collector fails, only spans are lost."""

from __future__ import annotations

import asyncio
import contextlib
import http.client
import logging
import re
from collections.abc import Mapping, Sequence

import msgspec

from quorate.errors import InvalidField
from quorate.node.loop.error_log import ErrorLog
from quorate.node.telemetry.spans import Span, Telemetry, span_id, trace_id

EVERY_S = 1.0  # the pause between exports
ANSWER_S = 3.0
_ADDRESS = re.compile(r"(https?)://([\w.-]{1,253}|\[[0-9a-f:]+\])(:\d{1,5})?((?:/[\w.~-]+)*)/?", re.ASCII)
_INTERNAL, _ERROR = 1, 2


class Collector:
    """The trace collector that `QUORATE_TRACES` configures. Invalid settings raise InvalidField."""

    def __init__(self, environment: Mapping[str, str]) -> None:
        address = _ADDRESS.fullmatch(environment["QUORATE_TRACES"])
        if address is None:
            limit, fix = "http(s)://HOST[:PORT][/PATH]", "use a URL such as http://127.0.0.1:4318"
            raise InvalidField(
                "the value is not a valid URL of a trace collector", field="QUORATE_TRACES", limit=limit, fix=fix
            )
        one_in = environment.get("QUORATE_TRACES_ONE_IN", "1")
        if not re.fullmatch("[1-9][0-9]{0,8}", one_in):
            raise InvalidField(
                f"{one_in[:20]!r} is not a valid sampling rate",
                field="QUORATE_TRACES_ONE_IN",
                limit="1 or more",
                fix="use an integer such as 100",
            )
        self.one_in = int(one_in)
        self._connect = http.client.HTTPSConnection if address[1] == "https" else http.client.HTTPConnection
        self._host = address[2] + (address[3] or "")
        self._path = address[4].removesuffix("/v1/traces") + "/v1/traces"

    async def keep_up(self, telemetry: Telemetry, source: Mapping[str, str], fault_log: ErrorLog) -> None:
        while True:
            await asyncio.sleep(EVERY_S)
            spans, telemetry.spans = telemetry.spans, []
            if spans and (error := await asyncio.to_thread(self._post, spans, source)):
                telemetry.count("quorate_spans_lost_total", by=len(spans))
                fault_log.write(
                    logging.WARNING,
                    "traces",
                    f"the trace collector did not accept the spans: {error}",
                    kind="collector",
                )

    def _post(self, spans: Sequence[Span], source: Mapping[str, str]) -> str:
        """Send the spans. Return the reason for a failure, or "" on success."""
        try:
            with contextlib.closing(self._connect(self._host, timeout=ANSWER_S)) as connection:
                connection.request(
                    "POST", self._path, _encode_request(spans, source), {"Content-Type": "application/json"}
                )
                status = connection.getresponse().status
        except (OSError, ValueError, OverflowError, http.client.HTTPException) as error:
            return type(error).__name__
        return "" if status // 100 == 2 else f"status {status}"


def _encode_request(spans: Sequence[Span], source: Mapping[str, str]) -> bytes:
    scoped = {"scope": {"name": "quorate"}, "spans": [_encode_span(span) for span in spans]}
    resource = {"attributes": _attributes(source)}
    return msgspec.json.encode({"resourceSpans": [{"resource": resource, "scopeSpans": [scoped]}]})


def _encode_span(span: Span) -> dict[str, object]:
    return {
        "traceId": trace_id(span.job).hex(),
        "spanId": span_id(span.job, span.key).hex(),
        "parentSpanId": span_id(span.job, span.parent).hex() if span.parent else "",
        "name": span.name,
        "kind": _INTERNAL,
        "startTimeUnixNano": str(span.began_ms * 10**6),
        "endTimeUnixNano": str(max(span.began_ms, span.ended_ms) * 10**6),
        "attributes": _attributes(span.facts),
        "status": {"code": _ERROR} if span.has_failed else {},
    }


def _attributes(facts: Mapping[str, str]) -> list[dict[str, object]]:
    return [{"key": key, "value": {"stringValue": text}} for key, text in facts.items()]
