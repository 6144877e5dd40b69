"""Wheels and runtimes reach machines whose index lacks them, also for the step of a clause. Each process has a store
and an index of its own."""

from __future__ import annotations

import asyncio
import contextlib
import json
import os
import shutil
import threading
import time
from collections.abc import Iterator
from pathlib import Path

import pytest
from msgspec.structs import replace
from tests.support.commands import is_refused, quorate
from tests.support.fakes.loopback_index import LoopbackIndex, built, loopback_index
from tests.support.networks.network import QUICK_REFUNDS, Network, running, until
from tests.support.policy_texts import ANYTHING, policy_text, rule
from tests.support.programs.conda_archives import Member, build_conda
from tests.support.programs.native import STORE, native_visible
from tests.support.programs.native_steps import steps_task
from tests.support.programs.wheels import needing
from tests.support.transport.api_certificates import api_certificate

from quorate import Draft, connect
from quorate.client.drafting.builder import Builder
from quorate.client.drafting.defaults import AskedLimits
from quorate.client.teams.tenant_join import join_tenant
from quorate.client.transport.package_download import from_peers
from quorate.errors import QuorateError
from quorate.execute.native.editions import FIRST_EDITION, NEWEST_EDITION
from quorate.execute.native.local_tools import ZSTD_WHEEL
from quorate.execute.native.program import NO_WHEELS, native_program
from quorate.execute.native.rootfs import root_packages
from quorate.execute.native.store import NativeStore
from quorate.execute.packages.file_store import PackageFiles
from quorate.home.agents import stop_agents
from quorate.home.config import TcpListener
from quorate.model.locks.environment_lock import EnvironmentLock
from quorate.model.locks.wheel_lock import Wheel, WheelLock
from quorate.node.deployment.configs import Switches
from quorate.node.transfers.range_requests import PAUSE_S
from quorate.products.clauses.agent.rerun import rerun_export
from quorate.products.clauses.audit.export_check import ExportPins, check_export
from quorate.products.clauses.audit.links.context import CaseRecords, Story
from quorate.products.clauses.audit.links.job import check_program
from quorate.products.clauses.rules.parser import read_clause
from quorate.products.clauses.rules.step_files import step_workspace
from quorate.receipt.parsed_receipt import ParsedReceipt, StepFailed

pytestmark = pytest.mark.slow
INDEXES: dict[str, LoopbackIndex] = {}
CLAUSE = """\
clause = "sum"
version = 1
region = "TG"
domain = "water"
risk = "flood"
authorities = ["office"]
needed = 1
[on]
event = "rain/mono"
from = ["office"]
[[step]]
name = "depth"
run = "depth.py"
runtime = "native"
input = { "rain.json" = "event.data" }
budget = 1_000_000
"""


@pytest.fixture(scope="module")
def network(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Network]:
    """Both paths are relative, and each process works in its own folder. The user has the index of the node."""
    with native_visible(), contextlib.ExitStack() as held:
        asyncio.run(STORE.files.fetch(ZSTD_WHEEL))  # while this process still has its real index
        for name in ("provider-1", "provider-2", "node"):
            INDEXES[name] = held.enter_context(loopback_index())
        patch = held.enter_context(pytest.MonkeyPatch.context())
        patch.setenv("QUORATE_RUNTIMES", "runtimes")
        patch.chdir(tmp_path_factory.mktemp("user"))
        switches = Switches(door=TcpListener("localhost:0", *api_certificate(Path.cwd())))
        with patch.context() as of_nodes:
            of_nodes.delenv("PIP_INDEX_URL")
            of_nodes.setenv("PIP_CONFIG_FILE", "pip.conf")
            started = held.enter_context(running(3, switches=switches, forks=False, windows=QUICK_REFUNDS))
        for name in ("node", *started.providers):
            index = f"index-url = {INDEXES[name].address}" if name in INDEXES else "no-index = true"
            (started.home / name / "pip.conf").write_text(f"[global]\n{index}\nextra-index-url =\nfind-links =\n")
        for store in (NativeStore(), *(store_of(started, name) for name in started.providers)):
            give(STORE.root, store)
        patch.setenv("UV_DEFAULT_INDEX", INDEXES["node"].address)
        patch.setenv("QUORATE_HOME", str(started.home))
        client, draft = started.client(), draft_of(made("any"))
        until(lambda: len(client.quote(draft).offers) == 3, 60, 0.2)
        yield started
        stop_agents(started.home)


def store_of(network: Network, name: str) -> NativeStore:
    return NativeStore(network.home / name / "runtimes" / "native")


def give(entry: Path, store: NativeStore) -> None:
    store.folder.mkdir(parents=True, exist_ok=True)
    copy = os.link if entry.stat().st_dev == store.folder.stat().st_dev else shutil.copy2
    shutil.copytree(entry, store.folder / "copy", symlinks=True, copy_function=copy).rename(store.folder / entry.name)


def made(name: str, *parties: str, filling: str = "filling") -> Wheel:
    """A wheel of three ranges, in the user's folder and in the indexes of `parties`."""
    members = {f"{name}.py": f"NAME = {name!r}", filling: os.urandom(2_500_000)}
    wheel, content = built(name, members, "py3-none-manylinux2014_x86_64")
    Path(wheel.file_name).write_bytes(content)
    for party in parties:
        INDEXES[party].files[wheel.file_name] = content
    return wheel


def draft_of(wheel: Wheel, *providers: int) -> Draft:
    source = f"from {wheel.package} import NAME; print(NAME, end='')".encode()
    builder = Builder().program(*native_program(WheelLock((wheel,)))).public_input(b"")
    builder.workspace(step_workspace("main.py", {"main.py": source})).everyday(AskedLimits(fuel=10**11))
    return builder.proof("trust").operators(*(f"operator-{number}" for number in providers)).away().build()


def ran(network: Network, wheel: Wheel, provider: int) -> bytes:
    client = network.client()
    return client.wait(client.submit(draft_of(wheel, provider)), 120).decrypt()


def said(network: Network, command: str) -> str:
    done = quorate(network.home, *command.split(), timeout_s=180)
    assert done.returncode == 0, done
    return done.stdout


def downloaders(wheel: Wheel) -> list[str]:
    return [party for party, index in INDEXES.items() if wheel.file_name in index.downloads]


def cancel_while_fetching(network: Network, wheel: Wheel, silent: str) -> None:
    client = network.client()
    INDEXES[silent].shutdown()
    try:
        job = client.submit(draft_of(wheel, 1))
        until(lambda: list(store_of(network, silent).folder.glob("*.draft")), 60)
        until(lambda: [member.stage for member in client.live(job).members] == ["fetching"], 10)
        assert client.cancel(job).state == "cancelled"
        client.wait_settled(job, 30)
        time.sleep(2 * PAUSE_S)
    finally:
        threading.Thread(target=INDEXES[silent].serve_forever, args=(0.01,), daemon=True).start()


def test_the_own_index_and_then_a_peer_cost_the_requester_nothing(network: Network) -> None:
    wheel = made("usual", "provider-1", "node")
    assert ran(network, wheel, 1) == ran(network, wheel, 3) == b"usual"
    assert downloaders(wheel) == ["provider-1"]


def test_a_wheel_of_the_owner_goes_only_to_members_of_the_owners_jobs(network: Network) -> None:
    wheel, files = made("inhouse"), store_of(network, "node").files
    asyncio.run(files.add(wheel, Path(wheel.file_name)))
    access, home = network.client().access, Path("tenant").absolute()
    asyncio.run(join_tenant(access.invite(access.add_tenant("lab").name, "submitter").invitation, home))
    with connect(home) as tenant, pytest.raises(QuorateError, match="inhouse 1 was not fetched"):
        tenant.run(draft_of(wheel, 1))
    assert ran(network, wheel, 1) == b"inhouse"
    shutil.rmtree(files.path(wheel.sha256).parent)
    with pytest.raises(QuorateError, match=r"inhouse 1 was not fetched: .*; fix: "):
        ran(network, wheel, 2)


def test_a_conda_package_and_its_decompressor_come_through_the_requester(network: Network) -> None:
    """No channel has the package, and the third provider has no index."""
    package, content = build_conda("relayed-1-0", [Member("share/words", b"from conda")])
    lock = EnvironmentLock(conda=(package,), wheels=())
    workspace = steps_task(["show.sh"], {"show.sh": "cat /usr/local/share/words"}, lock).workspace
    builder = Builder().program(*native_program(lock, edition=NEWEST_EDITION)).public_input(b"").workspace(workspace)
    draft = builder.everyday(AskedLimits(fuel=10**11)).proof("trust").operators("operator-3").away().build()
    INDEXES["node"].files[ZSTD_WHEEL.file_name] = STORE.files.path(ZSTD_WHEEL.sha256).read_bytes()
    client = network.client()
    with pytest.raises(QuorateError, match="relayed 1 was not fetched"):
        client.wait(client.submit(draft), 120).decrypt()
    Path(package.file_name).write_bytes(content)
    asyncio.run(store_of(network, "node").files.add(package, Path(package.file_name)))
    assert client.wait(client.submit(draft), 120).decrypt() == b"from conda"
    assert downloaders(ZSTD_WHEEL) == ["node"]


def test_a_local_wheel_travels_with_the_job(network: Network) -> None:
    address = Path(made("local").file_name).absolute().as_uri()
    Path("own.py").write_text(needing(f"local @ {address}") + "import local; print(local.NAME)")
    assert said(network, "run own.py --runtime native --proof trust") == "local\n"


def test_a_wheel_that_cannot_be_prepared_is_named(network: Network) -> None:
    with pytest.raises(QuorateError, match=r"bad 1 is refused: .*\.\./up"):
        ran(network, made("bad", "provider-1", filling="../up"), 1)


def test_the_node_downloads_nothing_for_a_cancelled_job(network: Network) -> None:
    cancel_while_fetching(network, wheel := made("slow", "node"), "node")
    until(lambda: not list(network.home.glob("*/runtimes/native/*.draft")), 20)
    assert downloaders(wheel) == []


def test_a_member_that_is_stopped_still_gets_ready_for_the_next_job(network: Network) -> None:
    cancel_while_fetching(network, made("late", "provider-1"), "provider-1")
    until(lambda: list(store_of(network, "provider-1").folder.glob("env-*/*/lib/*/site-packages/late.py")), 30)


def test_a_package_of_a_runtime_comes_from_any_peer(network: Network) -> None:
    package, files = root_packages()[0], PackageFiles(Path("other").absolute(), is_permanent=True)
    with pytest.raises(QuorateError, match="was not fetched"):
        asyncio.run(files.fetch(package, from_peers))
    give(STORE.files.path(package.sha256).parent, store_of(network, "sequencer"))
    assert asyncio.run(files.fetch(package, from_peers)).read_bytes() == STORE.files.path(package.sha256).read_bytes()


def test_a_step_runs_with_the_signed_wheels_which_only_the_offices_index_has(network: Network) -> None:
    wheel = made("model", "node")
    source = (
        "import json, model, random\nprint(json.dumps([model.NAME, json.load(open('rain.json')), random.random()]))"
    )
    event = {"specversion": "1.0", "id": "1", "source": "rain/mono", "type": "rain", "region": "TG", "data": {"mm": 7}}
    Path("depth.py").write_text(needing("model") + source)
    Path("sum.toml").write_text(CLAUSE)
    Path("rain.json").write_text(json.dumps(event))
    said(network, "key new office")
    said(network, "clause sign sum.toml --as office")
    signed = Path("depth.py.wheels").read_text()
    assert signed == f"{wheel.file_name} {wheel.size_bytes} {wheel.sha256.hex()}\n"
    Path("depth.py.wheels").write_text("")
    is_refused(quorate(network.home, "clause", "publish", "sum.toml"), "BadText", "depth.py.wheels", "the file differs")
    Path("depth.py.wheels").write_text(signed)
    said(network, "clause publish sum.toml")
    said(network, "event send rain.json --as office")
    clauses = network.client().clauses
    case = clauses.wait(clauses.cases().cases[0].case)
    assert case.state == "done", case
    export = clauses.export(case.case)
    assert check_export(export, ExportPins()).outcome != "invalid"
    assert asyncio.run(rerun_export(export)).digest
    only_the_signed_program_passes(ParsedReceipt(network.client().receipt(network.client().list()[0].job)), wheel)


def only_the_signed_program_passes(exam: ParsedReceipt, wheel: Wheel) -> None:
    core = exam.job.core
    story = Story(CaseRecords({}, lambda name: Path("depth.py.wheels").read_bytes(), core.network), {})
    story.clause = read_clause(Path("sum.toml").read_bytes())
    (step,) = story.clause.steps
    check_program(story, step, core)
    for change in (
        {"program": native_program(NO_WHEELS)[0]},
        {"program": native_program(WheelLock((replace(wheel, sha256=bytes(32)),)))[0]},
        {"program": replace(core.program, entry=FIRST_EDITION.entry("amd"))},
        {"resources": replace(core.resources, cpu_cores=2)},
    ):
        with pytest.raises(StepFailed, match=r"used different wheels|cores or a processor"):
            check_program(story, step, replace(core, **change))
    with pytest.raises(StepFailed, match="the runtime is not that of the clause"):
        check_program(story, replace(step, runtime=""), core)


@pytest.mark.spoils
def test_a_providers_policy_against_containers_refuses_before_any_download(network: Network) -> None:
    Path("house.toml").write_bytes(policy_text(rule("no kernel", deny='job.kind == "container"'), ANYTHING))
    said(network, "policy publish house.toml --of provider-2")
    with pytest.raises(QuorateError, match="no kernel"):
        ran(network, wheel := made("unwelcome", "provider-2"), 2)
    assert downloaders(wheel) == []
