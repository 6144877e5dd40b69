"""The calls that some builds of Python lack do what the kernel promises, and no file asks Python for them."""

from __future__ import annotations

import os
import re
import signal
import subprocess

import pytest
from tests.support.patience import HUNG_S
from tests.support.repository import SOURCE

from quorate.execute import linux_calls

pytestmark = pytest.mark.slow


NOT_IN_EVERY_BUILD = re.compile(
    r"\b(os\.(memfd_create|MFD_|pidfd_open|P_PIDFD)|signal\.pidfd_send|fcntl\.F_\w*SEAL|socket\.TCP_NOTSENT_LOWAT)"
)


def test_a_sealed_file_in_memory_cannot_be_changed() -> None:
    with open(linux_calls.memfd_create("test"), "r+b", buffering=0) as file:
        assert not os.get_inheritable(file.fileno())
        file.write(b"kept")
        seals = linux_calls.SEAL_WRITE | linux_calls.SEAL_GROW | linux_calls.SEAL_SHRINK | linux_calls.SEAL_SEAL
        linux_calls.add_seals(file.fileno(), seals)
        for change in (
            lambda: os.pwrite(file.fileno(), b"lost", 0),
            lambda: file.truncate(1),
            lambda: file.truncate(9),
            lambda: linux_calls.add_seals(file.fileno(), linux_calls.SEAL_GROW),
        ):
            with pytest.raises(PermissionError):
                change()
        assert os.pread(file.fileno(), 9, 0) == b"kept"


def test_a_signal_reaches_the_process_of_a_descriptor_until_it_is_gone() -> None:
    with subprocess.Popen(["cat"], stdin=subprocess.PIPE) as child, open(linux_calls.pidfd_open(child.pid)) as named:
        linux_calls.pidfd_send_signal(named.fileno(), signal.SIGTERM)
        assert child.wait(HUNG_S) == -signal.SIGTERM
        with pytest.raises(ProcessLookupError):
            linux_calls.pidfd_send_signal(named.fileno(), signal.SIGTERM)


def test_no_file_relies_on_what_a_build_of_python_may_lack() -> None:
    assert [path.name for path in SOURCE.rglob("*.py") if NOT_IN_EVERY_BUILD.search(path.read_text())] == []
