"""A provider converts the models that were added under another release."""

from __future__ import annotations

import asyncio
import contextlib
import shutil
from pathlib import Path

import pytest
from msgspec.structs import replace
from tests.support.models.tiny_encoder import write_encoder
from tests.support.patience import HUNG_S

from quorate.errors import UnreadableFile, UnsupportedMachine
from quorate.execute.functions import model_install
from quorate.execute.functions.added.records import recall_model, record_model
from quorate.execute.functions.added.sources import describe_directory
from quorate.execute.functions.catalogue import catalogue, converted_folder
from quorate.execute.functions.model_install import ModelInstaller, is_outdated
from quorate.execute.functions.task import FunctionLoaded
from quorate.execute.native import host_requirements
from quorate.execute.native.store import NativeStore
from quorate.execute.native.wheel_trees import TREE
from quorate.execute.pool.placement import PoolSettings
from quorate.model.offer import prices_of
from quorate.node.deployment.saved_environment import build_environment, save_environment
from quorate.node.roles.provider import functions, model_converter
from quorate.node.roles.provider.functions import FunctionStore, SoldFunctions

RESNET = catalogue()["resnet18"]


@pytest.fixture
def store(tmp_path, monkeypatch):
    """A store with a root, on a machine that can run it."""
    monkeypatch.setenv("QUORATE_RUNTIMES", str(tmp_path / "runtimes"))
    monkeypatch.setattr(host_requirements, "lack", lambda: None)
    store = NativeStore()
    (store.root / TREE).mkdir(parents=True)
    return store


def add_earlier_conversion(name):
    (NativeStore().folder / f"model-{name}-{'0' * 32}").mkdir()


def test_a_model_is_outdated_only_if_another_release_has_installed_it(store, monkeypatch):
    add_earlier_conversion("resnet50")
    assert not is_outdated(RESNET)  # never added, or purged
    add_earlier_conversion("resnet18")
    assert is_outdated(RESNET)
    converted_folder(RESNET).mkdir(parents=True)
    assert not is_outdated(RESNET)
    shutil.rmtree(store.root)
    assert is_outdated(RESNET)
    monkeypatch.setattr(host_requirements, "lack", lambda: UnsupportedMachine("QUORATE_NATIVE is off"))
    assert not is_outdated(RESNET)


def test_an_added_model_is_converted_from_its_directory_or_else_from_the_hub(store, tmp_path, monkeypatch):
    directory, sources = write_encoder(tmp_path / "mine"), []
    model = describe_directory(directory)

    def convert(self, folder, progress, held):
        if folder:
            model_install.SourceFiles(model, folder)  # it refuses a missing directory
        sources.append(folder)
        converted_folder(model).mkdir(parents=True)

    def upgrade():
        """Leave the record and the conversion as a release with other code would find them."""
        conversion = converted_folder(model).parent
        shutil.rmtree(conversion)
        record = store.folder / f"{model.name}.json"
        record.write_text(record.read_text().replace(conversion.name, "earlier"))
        assert is_outdated(model)

    monkeypatch.setattr(ModelInstaller, "_fetch_and_convert", convert)
    monkeypatch.setattr(model_install, "compute_answer", lambda name: "answer")
    monkeypatch.chdir(tmp_path)
    ModelInstaller(model, print).install(Path("mine"), None)
    add_earlier_conversion(model.name)
    upgrade()
    converted_folder(model).mkdir(parents=True)
    assert is_outdated(model)  # a kill before the first run leaves it without an answer
    upgrade()
    model_converter.convert_again(model.name)
    assert (sources[1:], recall_model(model).answer, is_outdated(model)) == ([directory], "answer", False)

    upgrade()
    shutil.rmtree(directory)
    with pytest.raises(UnreadableFile, match=r"mine is not a directory; fix: .* to quorate function add"):
        model_converter.convert_again(model.name)
    record_model(replace(model, repository="own/tiny"), "")
    model_converter.convert_again(model.name)
    assert (sources[2:], is_outdated(model)) == ([None], False)


@contextlib.asynccontextmanager
async def provider_of(home, monkeypatch):
    """Sell an outdated resnet18 and a current resnet50. The test says how each conversion ends."""
    faults, tested = asyncio.Queue(), []

    async def convert(name):
        if not (fault := await faults.get()):
            converted_folder(RESNET).mkdir(parents=True)
        return fault

    def probed(name, *_):
        tested.append(name)
        return FunctionLoaded(bytes(32), True)

    monkeypatch.setattr(functions, "convert_in_child", convert)
    monkeypatch.setattr(functions, "probe_function", probed)
    monkeypatch.setattr(functions, "require_room", lambda model: None)
    monkeypatch.setattr(functions, "POLL_S", 0.01)
    monkeypatch.setattr(functions, "POLLS_PER_SURVEY", 10**9)
    monkeypatch.setattr(functions, "CONVERSION_RETRY_S", 0.01)
    sales = FunctionStore(home)
    for name in ("resnet18", "resnet50"):
        sales.add(name, prices_of(777))
    tested.clear()
    add_earlier_conversion("resnet18")
    sold = SoldFunctions(sales, PoolSettings())
    watching = asyncio.create_task(sold.watch(lambda offered: None))
    try:
        await wait_until(lambda: sold.offered)
        assert (tested, sold.problems) == (["resnet50"], {})
        faults.put_nowait("the hub cannot be reached; fix: check the network")
        await wait_until(lambda: sold.problems)
        yield sold, faults
    finally:
        watching.cancel()


async def wait_until(condition):
    async with asyncio.timeout(HUNG_S):
        while not condition():
            await asyncio.sleep(0.005)


async def test_a_failed_conversion_is_reported_and_retried_and_the_price_stays(store, tmp_path, monkeypatch):
    async with provider_of(tmp_path, monkeypatch) as (sold, faults):
        problem = sold.problems["resnet18"]
        assert (problem.code, problem.fix) == ("model", "check the network")
        assert problem.cause.endswith("could not be converted for this release: the hub cannot be reached")
        assert [one.name for one in sold.offered] == ["resnet50"]
        faults.put_nowait("")
        await wait_until(lambda: len(sold.offered) == 2)
        assert (sold.offered[0].name, sold.offered[0].prices, sold.problems) == ("resnet18", prices_of(777), {})


async def test_a_model_that_is_removed_during_its_conversion_stays_removed(store, tmp_path, monkeypatch):
    async with provider_of(tmp_path, monkeypatch) as (sold, faults):
        FunctionStore(tmp_path).remove("resnet18")
        await wait_until(lambda: not sold.problems)
        faults.put_nowait("")
        await asyncio.sleep(0.1)
        assert [one.name for one in (*sold.offered, *FunctionStore(tmp_path).listed())] == ["resnet50"] * 2


def test_a_unit_keeps_the_setting_that_forbids_downloads_but_no_token(tmp_path, monkeypatch):
    (tmp_path / "node").mkdir()
    with monkeypatch.context() as shell:
        shell.setenv("HF_HUB_OFFLINE", "1")
        shell.setenv("HF_TOKEN", "secret")
        assert "HF_TOKEN" not in save_environment(tmp_path)
    monkeypatch.delenv("HF_HUB_OFFLINE", raising=False)
    assert build_environment(tmp_path)["HF_HUB_OFFLINE"] == "1"
