"""The numbers of the allow list, and what is said of a machine that cannot have a jail."""

from __future__ import annotations

import os
import re
import shlex
import subprocess
from pathlib import Path

import pytest

from quorate.errors import UnsupportedMachine
from quorate.execute.sandbox import cgroups, selftest
from quorate.execute.sandbox.host_requirements import diagnose_user_namespaces, list_apparmor_commands
from quorate.execute.sandbox.syscall_filter import allowed_calls

RESTRICTED = {"sys/kernel/apparmor_restrict_unprivileged_userns": "1"}


@pytest.mark.slow
@pytest.mark.parametrize(("machine", "folder"), [("x86_64", "x86"), ("aarch64", "aarch64")])
def test_each_call_has_the_number_of_the_kernel_s_headers(machine: str, folder: str) -> None:
    ziglang = pytest.importorskip("ziglang")
    header = Path(ziglang.__path__[0], f"lib/libc/include/{folder}-linux-any/asm/unistd_64.h").read_text()
    numbers = {name: int(number) for name, number in re.findall(r"__NR_(\w+) (\d+)", header)}
    assert allowed_calls(machine) == {name: numbers[name] for name in allowed_calls("x86_64") if name in numbers}


@pytest.mark.parametrize(
    ("files", "words"),
    [
        ({"sys/user/max_user_namespaces": "0"}, "fix: sudo sysctl user.max_user_namespaces="),
        ({"sys/kernel/unprivileged_userns_clone": "0"}, "fix: sudo sysctl kernel.unprivileged_userns_clone=1"),
        (RESTRICTED | {"self/attr/apparmor/current": "unconfined"}, "AppArmor .* quorate doctor"),
        (RESTRICTED | {"self/attr/apparmor/current": "quorate (unconfined)"}, "^(?!AppArmor)"),
    ],
)
def test_refused_user_namespaces_are_named(files: dict[str, str], words: str, tmp_path: Path) -> None:
    for name, text in files.items():
        (tmp_path / name).parent.mkdir(parents=True)
        (tmp_path / name).write_text(text + "\n")
    assert re.search(words, str(diagnose_user_namespaces(tmp_path)))


UNPRIVILEGED = {"Uid": "1000\t1000\t1000\t1000", "NoNewPrivs": "1"} | {
    f"Cap{name}": "0" * 16 for name in ("Inh", "Prm", "Eff", "Bnd", "Amb")
}


@pytest.mark.parametrize(
    ("changed", "missing"),
    [
        ({}, None),
        ({"CapBnd": f"{0b1111 << 37:016x}"}, None),
        ({"CapBnd": f"{1 << 36:016x}"}, "unprivileged"),
        ({"CapBnd": f"{1:016x}"}, "unprivileged"),
        *(({f"Cap{name}": f"{1 << 39:016x}"}, "unprivileged") for name in ("Inh", "Prm", "Eff", "Amb")),
        ({"Uid": "0\t0\t0\t0"}, "unprivileged"),
        ({"NoNewPrivs": "0"}, "no_new_privs"),
    ],
    ids=str,
)
def test_the_self_test_reads_each_privilege(changed: dict[str, str], missing: str | None, tmp_path: Path) -> None:
    (tmp_path / "status").write_text("".join(f"{name}:\t{value}\n" for name, value in (UNPRIVILEGED | changed).items()))
    script = selftest.SCRIPT.format(user=1000, bounding_set=selftest.BOUNDING_SET, processes=1, network=1, root=".")
    subprocess.run(["sh", "-c", script.replace("/proc/self/", "./")], cwd=tmp_path, capture_output=True, check=False)
    walls = {"unprivileged", "no_new_privs"}
    assert walls & set((tmp_path / "walls").read_text().split()) == walls - {missing}


def test_the_profile_names_the_file_that_the_kernel_executes() -> None:
    assert f'"{os.readlink("/proc/self/exe")}" flags=(unconfined)' in shlex.split(list_apparmor_commands()[0])[3]


def test_a_group_without_controllers_is_left_alone(tmp_path: Path) -> None:
    with pytest.raises(UnsupportedMachine, match="Delegate=memory pids"):
        cgroups.prepare_group(tmp_path)
    assert os.listdir(tmp_path) == []
