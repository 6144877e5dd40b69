"""Which rules the plugin refuses, and what the others ask for. The real Snakemake reads them; no network is needed."""

from __future__ import annotations

import signal
from collections.abc import Iterator
from pathlib import Path
from textwrap import dedent
from types import SimpleNamespace

import pytest

pytest.importorskip("snakemake", reason="the plugin needs the extra [snakemake]")

from snakemake.api import SnakemakeApi
from snakemake.resources import Resources
from snakemake.settings.types import DAGSettings, ResourceSettings, SchedulingSettings
from snakemake_interface_common.exceptions import WorkflowError

import quorate
from snakemake_executor_plugin_quorate import ExecutorSettings, steps
from snakemake_executor_plugin_quorate.executor import Executor
from snakemake_executor_plugin_quorate.runner import Runner
from snakemake_executor_plugin_quorate.steps import MIB, Step, build_step

pytestmark = pytest.mark.slow


@pytest.fixture(autouse=True)
def workflow_directory(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    monkeypatch.setattr(steps, "list_changed_variables", list)  # pytest sets variables after the plugin's import
    handler = signal.getsignal(signal.SIGTERM)  # Snakemake sets its own
    yield
    signal.signal(signal.SIGTERM, handler)


def fail_to_run(rules: str, *targets: str, **settings: object) -> str:
    Path("Snakefile").write_text(dedent(rules))
    resources = ResourceSettings(nodes=1, default_resources=Resources.default("full"))
    with SnakemakeApi() as api, pytest.raises(WorkflowError) as raised:
        api.workflow(resources).dag(DAGSettings(targets=frozenset(targets))).execute_workflow(
            executor="quorate",
            executor_settings=ExecutorSettings(image="tools.tar", **settings),
            scheduling_settings=SchedulingSettings(scheduler="greedy"),
        )
    return str(raised.value)


def report_inputs(executor: Executor) -> None:
    (job,) = executor.dag.needrun_jobs()
    step = build_step(job, executor._settings, {"conf/other.log", "logs"})
    raise WorkflowError(f"{sorted(step.inputs)} [{' '.join(step.notes.values())}]")


def test_all_rules_that_cannot_run_are_refused_at_once() -> None:
    rules = """
        rule code:
            output: "a"
            run: pass
        rule star:
            output: "b*"
            shell: "true"
        rule outside:
            output: "../c", "../../c"
            shell: "true"
        rule grouped:
            output: "d"
            group: "g"
            shell: "true"
        rule apptainer:
            output: "e"
            container: "library://tools"
            shell: "true"
        rule logging:
            output: "f"
            log: "f.log"
            shell: "true"
        rule reader:
            input: "f.log"
            output: "g"
            shell: "true"
        rule writer:
            output: pipe("h")
            shell: "true"
        rule piped:
            input: "h"
            output: "i"
            shell: "true"
        rule many:
            output: expand("j{number}", number=range(64))
            shell: "true"
    """
    causes = {
        "code": "has no `shell:`",
        "star": "writes b*, and a vote cannot name",
        "outside": "has ../c and ../../c, which are the same file",
        "grouped": "is in a group",
        "apptainer": "has the image library://tools",
        "reader": "reads f.log, a log on which nobody votes",
        "piped": "uses a pipe",
        "many": "has more than 63 outputs",
    }
    message = fail_to_run(rules, *causes)
    for rule, cause in causes.items():
        assert f"rule {rule} cannot run on Quorate, because it {cause}" in message
    assert "rule logging cannot" not in message


def test_an_existing_directory_is_never_replaced_by_a_file_output() -> None:
    Path("res").mkdir()
    Path("res/thesis.txt").touch()
    rules = 'rule a:\n    output: "res", "b"\n    shell: "true"\n'
    assert "has the output res, which is an existing directory" in fail_to_run(rules)


@pytest.mark.parametrize(
    ("command", "files", "expected"),
    [
        ("cat conf/plain.txt", [], ["conf/plain.txt"]),
        ("true", ["conf"], ["conf/plain.txt"]),
        ("cat conf/credentials.json", ["conf/credentials.json"], ["conf/credentials.json"]),
        ("cat conf/*.txt", ["conf"], ["conf/plain.txt"]),
        ("cat conf/credentials.json", ["conf"], "names conf/credentials.json, which is hidden or may hold a secret"),
        ("[ -f .env ] && . .env", [], "names .env, which is hidden"),
        ("cat conf/*.txt", [], "has the pattern conf/*.txt, which matches files that are not sent"),
        ("cat conf/plai?.txt", [], "has the pattern conf/plai?.txt"),
        ("cat conf/[^a]lain.txt", [], "has the pattern conf/[!a]lain.txt"),
        ("cat 'conf'/*", [], "has the pattern conf/*,"),
        ("grep -c '[A-Z]*' conf/plain.txt", [], "['conf/plain.txt'] []"),
        ("cd conf; cat *.txt", [], "names the directory 'conf', but does not see all files"),
        (
            "true",
            ["conf"],
            "leaves out 'conf/credentials.json', 'conf/env', 'conf/other.log', 'conf/unchecked-job-01234567'",
        ),
        ("cat conf/other.log", [], "reads conf/other.log, a log on which nobody votes"),
        ("cat logs/trace", [], "reads logs/trace, a log on which nobody votes"),
        ("true", ["logs"], "[] [--quorate-files leaves out 'logs', 'logs/trace',"),
    ],
)
def test_a_file_that_a_command_names_is_sent_or_the_rule_is_refused(
    command: str, files: list[str], expected: list[str] | str, monkeypatch: pytest.MonkeyPatch
) -> None:
    for name in ("plain.txt", "credentials.json", "other.log", "unchecked-job-01234567/a", "env/pyvenv.cfg", "../.env"):
        Path("conf", name).parent.mkdir(exist_ok=True)
        Path("conf", name).touch()
    Path("logs").mkdir()
    Path("logs/trace").touch()
    monkeypatch.setattr(Executor, "_check_rules", report_inputs)
    assert str(expected) in fail_to_run(f'rule a:\n    output: "a"\n    shell: "{command}"\n', files=files)


@pytest.mark.parametrize(
    ("outputs", "is_named"), [('touch("done")', True), ('touch(directory("d"))', True), ('touch("done"), "a"', False)]
)
def test_a_rule_whose_command_returns_nothing_is_named(
    outputs: str, is_named: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(Executor, "_check_rules", report_inputs)
    assert ("`localrules: a`" in fail_to_run(f'rule a:\n    output: {outputs}\n    shell: "true"\n')) == is_named


def test_a_pattern_in_the_parameters_of_a_script_is_checked(monkeypatch: pytest.MonkeyPatch) -> None:
    for name in ("one.csv", "join.sh"):
        Path(name).touch()
    monkeypatch.setattr(Executor, "_check_rules", report_inputs)
    rules = 'rule a:\n    output: "a"\n    params: tables="*.csv"\n    script: "join.sh"\n'
    assert "has the pattern *.csv" in fail_to_run(rules)


@pytest.mark.parametrize(
    ("settings", "expected"),
    [({"unchecked": ["b"]}, "has no rule b"), ({"files": ["c"]}, "c does not exist"), ({"budget": 0}, "above zero")],
)
def test_a_wrong_setting_is_refused(settings: dict[str, object], expected: str) -> None:
    assert expected in fail_to_run('rule a:\n    output: "a"\n    shell: "true"\n', **settings)


def test_stated_resources_are_limits_and_built_in_defaults_are_not(monkeypatch: pytest.MonkeyPatch) -> None:
    quoted: dict[str, Step] = {}

    def watch(runner: Runner, step: Step) -> tuple[None, SimpleNamespace]:
        quoted[step.rule] = step
        if len(quoted) == 2:
            raise quorate.UserError("the test ends here")
        return None, SimpleNamespace(offers=(), risk=None)

    monkeypatch.setattr(quorate, "connect", lambda: None, raising=False)
    monkeypatch.setattr(Runner, "quote", watch)
    rules = """
        rule plain:
            output: "a"
            shell: "true"
        rule stated:
            output: "b"
            threads: 3
            resources: mem_mib=500, disk_mib=900, runtime="2h"
            shell: "true"
    """
    assert "the test ends here" in fail_to_run(rules, "a", "b")
    limits = {rule: (step.threads, step.memory_bytes, step.disk_bytes, step.run_ms) for rule, step in quoted.items()}
    assert limits == {"plain": (1, None, None, None), "stated": (3, 500 * MIB, 900 * MIB, 7_200_000)}
