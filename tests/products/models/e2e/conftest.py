"""One network for all tests of this folder. Each provider loads six models and runs every job, so it has only the three
that a vote needs. The guide of models runs on four."""

from collections.abc import Iterator
from pathlib import Path

import pytest
from tests.support.commands import quorate
from tests.support.e2e_fixtures import *  # noqa: F403
from tests.support.networks.network import running, until
from tests.support.programs.native import native_visible

SMALLEST = ("whisper-tiny", "piper-tts", "t5-small", "all-minilm-l6-v2", "smollm2-135m", "resnet18")


@pytest.fixture(scope="package")
def models_home() -> Iterator[Path]:
    """Sound costs one micro-credit a second. The other models have the default prices."""
    with native_visible(), running(3) as network:
        for name in SMALLEST:
            prices = ("--per-minute", "60") if name in ("whisper-tiny", "piper-tts") else ()
            added = quorate(network.home, "function", "add", name, *prices, timeout_s=600)
            assert added.returncode == 0, added.stderr
        client = network.client()
        until(lambda: all(len(one.functions) == len(SMALLEST) for one in client.providers().providers), 300, 0.2)
        yield network.home
