"""`quorate function add` for a model of the catalogue, and how a provider follows it."""

from __future__ import annotations

import asyncio
import json
import os
import platform
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest
from msgspec.structs import replace
from tests.support.models.catalogue_models import source_of
from tests.support.patience import HUNG_S
from tests.support.programs.native import STORE, native_visible

from quorate.cli.main import main
from quorate.cli.terminal import foreground
from quorate.errors import BrokenFunction
from quorate.execute.functions import model_install
from quorate.execute.functions.catalogue import catalogue, converted_folder
from quorate.execute.functions.task import FunctionLoaded
from quorate.execute.pool.placement import PoolSettings
from quorate.model.offer import prices_of
from quorate.node.roles.provider import functions
from quorate.node.roles.provider.functions import FunctionStore, SoldFunctions

pytestmark = pytest.mark.slow


@pytest.fixture
def function(tmp_path, monkeypatch, capsys):
    """Runs `quorate function`, and returns what it has printed."""
    monkeypatch.setenv("QUORATE_HOME", str(tmp_path))
    monkeypatch.setattr(foreground, "_farewell", foreground.NOTHING_DONE)

    def run(*words, fails=False):
        code, printed = main(["function", *map(str, words)]), capsys.readouterr()
        assert bool(code) is fails, printed.err
        return printed.err + printed.out

    return run


@pytest.fixture
def model(monkeypatch):
    """resnet18 under a name of its own, because other tests use the same store."""
    pytest.importorskip("huggingface_hub")
    copy = replace(catalogue()["resnet18"], name=f"copy-{os.getpid()}")
    monkeypatch.setitem(catalogue(), copy.name, copy)
    with native_visible():
        yield copy
        model_install.delete_model(copy)
        (STORE.folder / f"{copy.name}.lock").unlink(missing_ok=True)


def test_a_model_is_converted_once_mended_and_purged(function, model, tmp_path):
    source, notes = source_of("resnet18"), []
    with ThreadPoolExecutor() as threads:
        list(threads.map(lambda _: model_install.ModelInstaller(model, notes.append).install(source, None), range(2)))
    assert notes.count("converting it, once") == 1
    with max(converted_folder(model).iterdir(), key=os.path.getsize).open("r+b") as weights:
        weights.write(b"damage")
    for file in model.files:
        (tmp_path / os.path.basename(file.path)).touch()
    assert "has 0 bytes" in function("add", model.name, "--from", tmp_path, fails=True)
    assert converted_folder(model).exists()
    (of_other_version := STORE.folder / f"model-{model.name}-0").mkdir()
    said = function("add", model.name, "--from", source, "--per-call", 7)
    assert (
        said.index("apache-2.0") < said.index("are damaged") < said.index("is for sale: 0.000007 credits a call; exact")
    )
    assert of_other_version.exists()
    (listed,) = (one for one in json.loads(function("list", "--json"))["models"] if one["sold"])
    assert (listed["name"], listed["installed"]) == (model.name, True)
    assert "--purge" in function("remove", model.name)
    assert json.loads(function("remove", model.name, "--purge", "--json"))["freed_bytes"] == model.converted_bytes
    assert not converted_folder(model).exists()


def test_an_add_that_ends_early_leaves_nothing(function, model, monkeypatch, tmp_path):
    async def interrupted(model, source, target):
        target.mkdir()
        raise KeyboardInterrupt

    add = ("add", model.name, "--from", source_of("resnet18"))
    monkeypatch.setattr(model_install, "convert", interrupted)
    assert "interrupted; completed downloads are kept" in function(*add, fails=True)
    monkeypatch.setitem(catalogue(), model.name, replace(model, converted_bytes=1 << 60))
    assert "MiB free; limit: 256 MiB must stay free; fix: free some disk space" in function(*add, fails=True)
    assert [name for name in STORE.cache.records() if model.name in name] == []
    assert FunctionStore(tmp_path).listed() == ()


@pytest.mark.parametrize(
    ("words", "said"),
    [
        ("add embed", "all-minilm-l6-v2: the native runtime needs Linux on x86-64; fix: sell models on Linux"),
        ("add embed --per-call=-1", "base_micro: -1"),
        ("add openai/whisper-small", "fix: add whisper-small or "),
        ("add search --from .", "search is not a model in the catalogue; fix: omit --from"),
        ("remove search --purge", "fix: omit --purge"),
    ],
)
def test_a_refusal_comes_before_any_download(function, monkeypatch, words, said):
    monkeypatch.delenv("QUORATE_NATIVE")
    monkeypatch.setattr(platform, "machine", lambda: "aarch64")
    assert said in function(*words.split(), fails=True).splitlines()[-1]


async def test_a_provider_works_while_a_model_loads_and_tries_again_when_it_is_added_again(tmp_path, monkeypatch):
    may_end, faults = threading.Event(), [BrokenFunction("damaged")]

    def probed(name, *_):
        if name == "resnet18" and threading.current_thread() is not threading.main_thread():
            assert may_end.wait(HUNG_S)
            if faults:
                raise faults.pop()
        return FunctionLoaded(bytes(32), True)

    monkeypatch.setattr(functions, "probe_function", probed)
    monkeypatch.setattr(functions, "POLL_S", 0.01)
    store, offers = FunctionStore(tmp_path), asyncio.Queue()
    model, search = (store.add(name, prices_of(1)) for name in ("resnet18", "search"))
    sold = SoldFunctions(store, PoolSettings())
    assert await sold.survey() == (search,)
    watching = asyncio.create_task(sold.watch(offers.put_nowait))
    store.remove("search")
    assert await offers.get() == ()
    may_end.set()
    assert await offers.get() == ()
    store.add("resnet18", prices_of(1))
    async with asyncio.timeout(HUNG_S):
        while not (offered := await offers.get()):
            pass
    assert (offered, faults) == ((model,), [])
    watching.cancel()
