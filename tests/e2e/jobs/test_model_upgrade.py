"""Today's providers start on a home in which the real release 0.3.0 has added a model."""

from __future__ import annotations

import shutil
import subprocess
import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest
from tests.support.commands import quorate
from tests.support.models.catalogue_models import converted
from tests.support.networks.network import until
from tests.support.older_release import has_commit, python_of
from tests.support.programs.native import STORE, native_visible
from tests.support.programs.runtimes import link_or_copy

from quorate import connect
from quorate.execute.functions.catalogue import catalogue
from quorate.execute.functions.model_build import catalogue_build
from quorate.execute.sandbox.bubblewrap_program import PINNED_ENTRY
from quorate.model.offer import prices_of
from quorate.node.deployment import control

THIRD = "4d21432c"
"""Release 0.3.0."""

pytestmark = [
    pytest.mark.slow,
    pytest.mark.skipif(not has_commit(THIRD), reason="needs the whole history: git fetch --unshallow"),
]


@pytest.fixture
def home(tmp_path: Path) -> Iterator[Path]:
    """The home has a store of its own, because other tests have converted resnet18 in the shared one."""
    pytest.importorskip("huggingface_hub")
    with native_visible(), tempfile.TemporaryDirectory(prefix="q-") as short, pytest.MonkeyPatch.context() as patch:
        entry = converted("resnet18").parent.name  # on a new machine, this adds the record
        (environment,) = STORE.cache.records()[entry].needs
        for name in (STORE.root.name, environment, PINNED_ENTRY):
            if (STORE.folder / name).exists():
                target = tmp_path / "runtimes" / "native" / name
                shutil.copytree(STORE.folder / name, target, symlinks=True, copy_function=link_or_copy)
        patch.setenv("QUORATE_RUNTIMES", str(tmp_path / "runtimes"))
        patch.setenv("QUORATE_HOME", short)
        python = python_of(THIRD, tmp_path / THIRD)
        try:
            for words in ("function add resnet18 --per-call 777", "localnet up --nodes 2", "localnet down"):
                subprocess.run([python, "-m", "quorate", *words.split()], check=True, timeout=600)
            yield Path(short)
        finally:
            control.down(Path(short), purge=True)


def test_providers_convert_a_model_of_the_third_release_as_soon_as_they_may_download_it(home, tmp_path, monkeypatch):
    store = tmp_path / "runtimes" / "native"
    (earlier,) = store.glob("model-*")
    files = sorted(earlier.rglob("*"))
    with monkeypatch.context() as offline:
        offline.setenv("HF_HUB_OFFLINE", "1")
        offline.setenv("HF_HUB_CACHE", str(tmp_path / "empty"))
        assert quorate(home, "localnet", "up", timeout_s=120).returncode == 0
        log = home / "provider-1" / "log.txt"
        until(lambda: "was not downloaded: HF_HUB_OFFLINE is set; fix: unset it" in log.read_text(), 120)
        assert "once a provider has converted it" in quorate(home, "function", "list").stdout
        assert quorate(home, "localnet", "down").returncode == 0
    assert list(store.glob("model-*")) == [earlier]

    assert quorate(home, "localnet", "up", timeout_s=120).returncode == 0
    wanted = [("resnet18", catalogue_build(catalogue()["resnet18"]).hex(), prices_of(777))] * 2
    with connect(home) as client:

        def list_offers():
            providers = client.providers().providers
            return [(one.name, one.build, one.prices) for provider in providers for one in provider.functions]

        until(lambda: list_offers() == wanted, 300, 0.2)
    assert sorted(earlier.rglob("*")) == files
