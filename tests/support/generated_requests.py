"""schemathesis makes right and wrong requests from the API document that a node serves, and checks each answer."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Mapping, Sequence
from itertools import cycle
from typing import Any

import requests
import schemathesis
from hypothesis import HealthCheck, Phase, given, settings
from schemathesis.checks import not_a_server_error
from schemathesis.core.failures import FailureGroup
from schemathesis.specs.openapi import checks

CHECKS = [
    not_a_server_error,
    checks.status_code_conformance,
    checks.content_type_conformance,
    checks.response_headers_conformance,
    checks.response_schema_conformance,
]
ENDLESS = "changes"


class Prober:
    """Sends each request once with each of `tokens`. Some get one of `jobs`, because no guess would find a job.
    `statuses` has what each verb has answered, and `read` what each caller has seen."""

    def __init__(self, url: str, tokens: Mapping[str, str], jobs: Sequence[str]) -> None:
        self._url, self._tokens, self._jobs = url, tokens, cycle([*jobs, ""])
        self._session = requests.Session()
        self._session.trust_env = False
        self.statuses = defaultdict[str, set[int]](set)
        self.read = defaultdict[str, str](str)
        self.faults: list[str] = []

    def probe(self, examples: int, left_out: Collection[str]) -> None:
        """`left_out` names the verbs that get no request."""
        fixed = settings(
            max_examples=examples,
            derandomize=True,
            database=None,
            deadline=None,
            phases=[Phase.generate],
            suppress_health_check=list(HealthCheck),
        )
        with self._session:
            schema = schemathesis.openapi.from_dict(self._session.get(f"{self._url}/openapi.json").json())
            schema.validate()
            for operation in (found.ok() for found in schema.get_all_operations()):
                raw, cases = operation.definition.raw, []
                if "servers" in raw:  # of `quorate api`
                    continue
                if raw["operationId"] in left_out:
                    continue
                for mode in ("positive", "negative")[: 1 + _can_be_wrong(raw)]:
                    cases += _drawn(fixed, operation.as_strategy(generation_mode=schemathesis.GenerationMode(mode)))
                for case in cases:
                    self._send(raw["operationId"], case)

    def _send(self, verb: str, case: Any) -> None:
        if "job" in case.path_parameters and (job := next(self._jobs)):
            case.path_parameters["job"] = job
        for name, token in self._tokens.items():
            request = case.as_transport_kwargs(self._url)
            request["headers"]["Authorization"] = token and f"Bearer {token}"
            request["headers"]["Accept"] = "application/json"
            with self._session.request(**request, stream=True, timeout=240) as answer:
                self.statuses[verb].add(answer.status_code)
                if verb != ENDLESS or not answer.ok:
                    self._check(f"{verb} by {name}", case, answer)
                    self.read[name] += answer.text if verb != "access_log" else ""  # it repeats the caller's guesses

    def _check(self, title: str, case: Any, answer: requests.Response) -> None:
        try:
            case.validate_response(answer, checks=CHECKS)
        except FailureGroup as failures:
            self.faults.append(f"{title}: {failures.message[:1500]}")


def _can_be_wrong(operation: Mapping[str, Any]) -> bool:
    """No request breaks the schema of a verb that takes any bytes from anybody."""
    media = set(operation.get("requestBody", {}).get("content", ()))
    takes_all = media == {"application/octet-stream"} and not any(operation.get("security", ()))
    return bool(media and not takes_all) or any("pattern" in one["schema"] for one in operation["parameters"])


def _drawn(fixed: settings, strategy: Any) -> list[Any]:
    cases = []

    @fixed
    @given(strategy)
    def draw(case: Any) -> None:
        cases.append(case)

    draw()
    return cases


schemathesis.serializer.alias("application/cbor", "application/octet-stream")
