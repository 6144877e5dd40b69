"""Documents the routes of `quorate api` for running scripts. `client/runs_api.py` serves them, with the user's keys."""

from __future__ import annotations

from typing import NamedTuple

import msgspec

from quorate.api.http_forms import BYTES, JSON
from quorate.model.units import Small

PORT = 7172
ADDRESS = f"http://127.0.0.1:{PORT}"
RUNS = "/v1/runs"
SERVED_BY = "`quorate api` serves this on your own machine, because it needs your keys."
UPLOADS = ("program", "file")  # the form fields that must be files
REPEATED = ("file", "env", "allow")  # the form fields that may occur more than once
FIELDS = {
    "program": "The Python script or notebook.",
    "file": "A data file or module that the script uses. Its file name is its path, such as data/may.csv.",
    "input": "Standard input, as text or a file.",
    "arguments": "Command-line arguments, quoted as in a shell.",
    "env": "NAME=value.",
    "name": "A name to show in job lists. Your node can read it.",
    "proof": "confirm (the default, which needs three operators), quorum, rerun, or trust for no check.",
    "replication": "How many runs must at least agree. With `quorum`, how many providers vote.",
    "operators": "The only operators that may run the job and read its files, such as acme,north,uni.",
    "allow": "A weakness to accept, as for `quorate run --allow`, such as `thin-pool`.",
    "budget": "The maximum cost of the job, in micro-credits.",
    "runtime": "A name from `quorate runtime list`.",
    "seed": "The seed of the script's random numbers.",
    "fuel": "The fuel limit: about one unit for each instruction.",
    "memory-mib": "The memory limit, in MiB.",
    "run-seconds": "The time limit, in seconds.",
    "output-kib": "The size limit of output and files together, in KiB.",
    "skip-missing": "`yes` accepts the run even if the script looks for files that were not uploaded.",
}
"""The fields of the multipart form that starts a run, with their descriptions."""


class StartedRun(msgspec.Struct, frozen=True):
    """A submitted run. `url` is the address of its result. `warnings` lists problems found before the script ran."""

    job: str
    url: str
    proof: str
    replicas: Small
    warnings: tuple[str, ...] = ()


class ResultFile(msgspec.Struct, frozen=True):
    """A file that the script has made or changed."""

    path: str
    size_bytes: Small
    url: str


class RunResult(msgspec.Struct, frozen=True, kw_only=True):
    """The result of a run. `ok` means that the script succeeded and found all that it looked for; otherwise `error`
    gives the reason. `output` is standard output (null unless it is UTF-8), and `log` is standard error. `voted` means
    that several providers agreed on this result, and `vote` states how many. If a jury has refuted the result,
    `refuted_by` is the id of the jury's job."""

    job: str
    state: str
    ok: bool = False
    error: str = ""
    exit_code: Small | None = None
    output: str | None = None
    log: str = ""
    files: tuple[ResultFile, ...] = ()
    voted: bool = False
    vote: str = ""
    warnings: tuple[str, ...] = ()
    paid_micro: int = 0
    refuted_by: str = ""


class RunRoute(NamedTuple):
    """The documentation of one route. `options` are the curl options of its example, and `example` is the response."""

    method: str
    path: str
    about: str
    options: str = ""
    example: StartedRun | RunResult | str | None = None
    media: str = JSON
    status: int = 200

    @property
    def curl(self) -> str:
        url = ADDRESS + self.path.format(job="$JOB", path=_FILE.path)
        return f'curl -H "Authorization: Bearer $KEY" {url} {self.options}'.rstrip()


_JOB = "5e" * 32  # the job id in the examples
_URL = f"{ADDRESS}{RUNS}/{_JOB}"
_TABLE = "region,sum\nnorth,12.50\n"
_FILE = ResultFile("by_region.csv", len(_TABLE), f"{_URL}/files/by_region.csv")
_RESULT = RunResult(
    job=_JOB,
    state="completed",
    ok=True,
    exit_code=0,
    output="north 12.50\n",
    files=(_FILE,),
    voted=True,
    vote="3 of 3 agree",
    paid_micro=3_600,
)
FORM_EXAMPLE = {"program": "print(open('sales.csv').read())", "file": [_TABLE], "arguments": "--year 2026"}
ROUTES = {
    "start_run": RunRoute(
        "POST",
        RUNS,
        "Seals, signs and submits a script with its files. Repeating an `Idempotency-Key` returns the same job.",
        "-F program=@sales.py -F file=@sales.csv",
        StartedRun(_JOB, _URL, "confirm", 3),
        status=202,
    ),
    "run_result": RunRoute(
        "GET",
        RUNS + "/{job}",
        "Waits for the job, and decrypts its result. If it is still running after `wait` seconds, returns 202 and its "
        "state.",
        example=_RESULT,
    ),
    "run_output": RunRoute(
        "GET",
        RUNS + "/{job}/output",
        "Returns standard output, once the script has succeeded.",
        "",
        _RESULT.output,
        BYTES,
    ),
    "run_file": RunRoute(
        "GET",
        RUNS + "/{job}/files/{path}",
        "Returns a file of the result, once the script has succeeded.",
        "-O",
        _TABLE,
        BYTES,
    ),
    "run_receipt": RunRoute(
        "GET",
        RUNS + "/{job}/receipt",
        "Returns the receipt for `quorate verify`, once the job is settled.",
        "-o receipt.json",
    ),
    "cancel_run": RunRoute(
        "POST",
        RUNS + "/{job}/cancel",
        "Cancels the job. You pay for what it has used.",
        "-X POST",
        RunResult(job=_JOB, state="cancelled", error="cancelled by the requester"),
    ),
}
