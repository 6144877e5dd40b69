"""What holds for every test: markers, the profiles of hypothesis, and no skips in continuous integration.

On a user's machine a test whose system package is absent skips with the reason. Where the environment says
`CI=true` all packages are there, so a skip is a failure, unless the test needs `../shared/evidence`.
"""

from __future__ import annotations

import atexit
import gc
import os
import random
import re
import signal
import sys
import tempfile
from collections.abc import Generator, Iterator
from functools import cache, lru_cache
from pathlib import Path
from typing import Any

import pytest
from hypothesis import HealthCheck, settings
from nacl.bindings import crypto_sign_open

from quorate.crypto import signing
from quorate.execute.runtimes.store import RuntimeStore

IN_CI = os.environ.get("CI", "").lower() == "true"
if "HF_HUB_ETAG_TIMEOUT" in os.environ:  # for tools such as `hf`: a timeout of years overflows in httpcore2 2.19
    os.environ["HF_HUB_ETAG_TIMEOUT"] = str(min(int(os.environ["HF_HUB_ETAG_TIMEOUT"]), 86_400))
MARKERS = (
    "slow: is costly, or needs more than `make test` installs, so only `make test-slow` runs it",
    "alone: checks a time limit that the product promises, so nothing runs beside it; it must be slow too",
    "fresh: needs the fixtures of its module as no other test has used them, so they are made anew",
    "spoils: leaves the fixtures of its module unfit for other tests, so they are made anew after it",
    "drawn: a costly variant of a flow; without QUORATE_LONG, a run draws a third of a file's variants",
)

settings.register_profile("user", max_examples=50, deadline=None, print_blob=True)
settings.register_profile(
    "ci",
    max_examples=100,
    deadline=None,
    derandomize=True,
    database=None,
    print_blob=True,
    suppress_health_check=[HealthCheck.too_slow],
)
settings.load_profile("ci" if IN_CI else "user")


FRESH_SEED = os.environ.setdefault("QUORATE_SEED", str(random.SystemRandom().randrange(1 << 32)))
"""Here, so that all processes of a run share it."""
os.environ.setdefault("QUORATE_TEST_RUNTIMES", str(RuntimeStore().folder))
os.environ["QUORATE_RUNTIMES"] = os.devnull
"""A test sees the runtimes of this machine only if it asks for them: see `tests/support/programs/runtimes.py`."""
os.environ["QUORATE_NATIVE"] = "off"
"""Likewise the native lane: see `tests/support/programs/native.py`. Without it, a function must name its runtime."""
for variable in ("VIRTUAL_ENV", "CONDA_PREFIX"):  # jobs would get the packages of whoever runs the tests
    os.environ.pop(variable, None)
for origin in ("CRAN", "BIOCONDUCTOR", "GITHUB", "GITLAB", "BITBUCKET"):  # nothing listens there
    os.environ[f"QUORATE_{origin}_MIRROR"] = "http://127.0.0.1:1"
os.environ["QUORATE_BIOCONDA_MIRROR"] = "off"
os.environ["QUORATE_DEBIAN_SNAPSHOT"] = "off"
SOCKETS = tempfile.TemporaryDirectory(prefix="q-", dir="/tmp")
os.environ["XDG_RUNTIME_DIR"] = SOCKETS.name
"""The warm process of `run --here` ends when this folder goes, at the end of the tests."""
atexit.register(SOCKETS.cleanup)
os.environ["QUORATE_GATEWAY_PORT"] = "0"
"""Tests run beside each other, and beside the user's own node. Only one of them could have the usual port."""
os.environ["QUORATE_ALLOW_UNRELEASED"] = "1"
"""Commands print the same lines before and after a release."""
os.environ["QUORATE_BACKUP_KEY"] = "the passphrase of the tests"
"""A test has no terminal, on which a backup could print the node's own key."""
ON_ONE_NETWORK = "tests/products/models/e2e/"
NO_EVIDENCE = "genuine evidence is not in ../shared/evidence"
RESTORED_VARIABLES = ("PIP_", "UV_", "QUORATE_")
MAKES_OWN = ("ARGS", "MAKEFLAGS", "MAKELEVEL", "MFLAGS", "MAKEOVERRIDES")


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--rewrite", action="store_true", help="write the transcripts in tests/transcripts anew")
    parser.addoption("--all-pages", action="store_true", help="run every page of the documentation, and record passes")
    parser.addoption("--reverse", action="store_true", help="run the last test first; none may depend on the order")


def pytest_configure(config: pytest.Config) -> None:
    for name in MAKES_OWN:  # a `make` inside a test is not a part of the `make test` around it
        os.environ.pop(name, None)
    # `nohup` and a shell's background ignore signals, and the processes of tests would inherit that. They do not
    # inherit a handler, so they get the default while this process still survives the end of its terminal.
    for number in (signal.SIGINT, signal.SIGHUP, signal.SIGQUIT, signal.SIGTERM):
        if signal.getsignal(number) is signal.SIG_IGN:
            signal.signal(number, signal.default_int_handler if number == signal.SIGINT else lambda *_: None)
    gc.set_threshold(50_000, 20, 20)  # as in a node's process
    # The nodes of a world share a process, and would each give libsodium the same signature. Only the bytes that it
    # has accepted are remembered: a refusal is an exception.
    vars(signing)["crypto_sign_open"] = lru_cache(maxsize=4096)(crypto_sign_open)
    for marker in MARKERS:
        config.addinivalue_line("markers", marker)


@pytest.hookimpl(trylast=True)
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    _deselect_undrawn(config, items)
    if config.getoption("--reverse"):
        items.reverse()


@cache
def _list_named_markers(path: Path) -> set[str]:
    return set(re.findall(r"mark\.(\w+)", path.read_text(encoding="utf-8")))


def pytest_itemcollected(item: pytest.Item) -> None:
    """Refuse a test that `scripts/run_tests.py` would never run. This comes before `-m` has deselected it."""
    markers = {marker.name for marker in item.iter_markers()} & {"slow", "alone"}
    if markers == {"alone"}:
        raise pytest.UsageError(f"{item.nodeid} must be marked slow, because quick tests never run alone")
    for marker in markers:
        if marker not in _list_named_markers(item.path):
            raise pytest.UsageError(f"{item.path} has {marker} tests, so it must name `pytest.mark.{marker}` itself")


def _deselect_undrawn(config: pytest.Config, items: list[pytest.Item]) -> None:
    """Draw from the tests with the marker `drawn`, unless the command line asks for them by name or by that marker."""
    if config.getoption("keyword") or "drawn" in config.getoption("markexpr"):
        return
    requested = {argument.partition("[")[0].partition("::")[2] for argument in config.args}
    cases_by_file: dict[Path, list[str]] = {}
    for item in items:
        if item.get_closest_marker("drawn") and item.name.partition("[")[0] not in requested:
            cases_by_file.setdefault(item.path, []).append(item.nodeid)
    if not cases_by_file:
        return
    from tests.support import long_mode  # it reads the seed on import, so it must come after this file has set it

    if long_mode.LARGE:
        return
    undrawn = {case for cases in cases_by_file.values() for case in long_mode.list_undrawn(cases, long_mode.FRESH)}
    config.hook.pytest_deselected(items=[item for item in items if item.nodeid in undrawn])
    items[:] = [item for item in items if item.nodeid not in undrawn]


@pytest.hookimpl(optionalhook=True)
def pytest_xdist_make_scheduler(config: pytest.Config, log: Any) -> Any:
    """The files that share the network of models go to one process, as if they were one file."""
    from xdist.scheduler import LoadFileScheduling

    class Scheduling(LoadFileScheduling):
        def _split_scope(self, nodeid: str) -> str:
            return ON_ONE_NETWORK if nodeid.startswith(ON_ONE_NETWORK) else super()._split_scope(nodeid)

    return Scheduling(config, log) if config.getvalue("dist") == "loadfile" else None


def pytest_collection_finish() -> None:
    gc.freeze()  # thousands of collected tests are no garbage, so the collector need not search them again and again


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_setup(item: pytest.Item) -> None:
    if item.get_closest_marker("fresh"):
        _end_fixtures_of_the_module(item)


@pytest.hookimpl(trylast=True)
def pytest_runtest_teardown(item: pytest.Item, nextitem: pytest.Item | None) -> None:
    """The cases of one function must bear each other."""
    is_last_case = nextitem is None or nextitem.nodeid.partition("[")[0] != item.nodeid.partition("[")[0]
    if item.get_closest_marker("spoils") and is_last_case:
        _end_fixtures_of_the_module(item)


def _end_fixtures_of_the_module(item: pytest.Item) -> None:
    """As at the end of a file. pytest has no public way to do this."""
    item.session._setupstate.teardown_exact(item.session)


@pytest.fixture(autouse=True)
def _options_of_commands_are_forgotten() -> Iterator[None]:
    """A command that runs in this process keeps its `--home` and `--as` in the environment."""
    before = {name: os.environ.get(name) for name in ("QUORATE_HOME", "QUORATE_AS")}
    yield
    for name, value in before.items():
        os.environ.pop(name, None)
        if value is not None:
            os.environ[name] = value


@pytest.fixture(scope="module", autouse=True)
def _other_tests_are_no_part_of_the_program(request: pytest.FixtureRequest) -> Iterator[None]:
    """`quorate.job` examines every module of the calling program, and a worker has imported all files of tests."""
    with pytest.MonkeyPatch.context() as patch:
        if "quorate.job" in request.path.read_text(encoding="utf-8").replace("quorate.jobs", ""):
            for name in [name for name in sys.modules if re.match(r"tests\..*\btest_\w+$", name)]:
                if name != request.module.__name__:
                    patch.delitem(sys.modules, name)
        yield


def pytest_report_header() -> str:
    return f"fresh seeds: QUORATE_SEED={FRESH_SEED} repeats them"


def _fail_if_skipped(report: Any, what: str) -> None:
    """Turn a skip into a failure that gives the reason. An expected failure (xfail) is no skip."""
    if not IN_CI or report.outcome != "skipped" or hasattr(report, "wasxfail"):
        return
    reason = report.longrepr[2] if isinstance(report.longrepr, tuple) else report.longrepr
    if reason.endswith(NO_EVIDENCE):  # a clone cannot get those files, so `.ci/run` names these tests instead
        return
    report.outcome = "failed"
    report.longrepr = f"{what} was skipped, which CI=true forbids: {reason}"


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item: pytest.Item) -> Generator[None, pytest.TestReport, pytest.TestReport]:
    report = yield
    _fail_if_skipped(report, item.nodeid)
    return report


@pytest.hookimpl(wrapper=True)
def pytest_make_collect_report(
    collector: pytest.Collector,
) -> Generator[None, pytest.CollectReport, pytest.CollectReport]:
    report = yield
    _fail_if_skipped(report, collector.nodeid)
    return report


@pytest.fixture
def monkeypatch() -> Iterator[pytest.MonkeyPatch]:
    """pytest's fixture, which also restores the settings of Quorate and of package indexes.

    A test may change a variable that another fixture has set, such as `loopback_index`. That change is undone after the
    other fixture has ended, which would leave its value to all later tests of the process."""
    before = {name: value for name, value in os.environ.items() if name.startswith(RESTORED_VARIABLES)}
    with pytest.MonkeyPatch.context() as patch:
        yield patch
    for name in [name for name in os.environ if name.startswith(RESTORED_VARIABLES)]:
        del os.environ[name]
    os.environ.update(before)
