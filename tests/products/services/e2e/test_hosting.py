"""A provider under systemd, and in the image of `deploy/` with the rights that the manifest gives it.

No registry and no cluster is used. The base image is the Python of this machine with the packages of this environment,
and bubblewrap plays the part of the kubelet.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
import os
import shutil
import signal
import subprocess
import sys
import sysconfig
import tempfile
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from tests.support.networks.network import children, until
from tests.support.networks.sites import COMMAND_S, answer, homes, invitation, unused_address
from tests.support.programs.native import STORE, native_visible
from tests.support.repository import ROOT

from quorate import Job, connect
from quorate.execute.machine_report import machine_report
from quorate.execute.packages.file_store import PackageFiles
from quorate.execute.sandbox.bubblewrap_program import PINNED_PACKAGES
from quorate.model.offer import Offer
from quorate.model.serialization.codec import decode
from quorate.node.deployment import control

pytestmark = pytest.mark.slow

kubernetes_validate = pytest.importorskip("kubernetes_validate", reason="needs make guests")
yaml = pytest.importorskip("yaml", reason="needs make guests")

MANIFEST = yaml.safe_load((ROOT / "deploy" / "kubernetes.yaml").read_text())
SYSTEMD = "/lib/systemd/systemd"
BORROWED = (("/usr", "/usr"), (sys.base_prefix, sys.base_prefix), (sysconfig.get_path("purelib"), "/packages"))
"""The folders of this machine that the base image has, and where."""


def needs(*tools: str) -> None:
    if os.geteuid() != 0 or not all(map(shutil.which, tools)):
        pytest.skip(f"needs root and {', '.join(tools)}")


def output(*command: object) -> str:
    done = subprocess.run(list(map(str, command)), capture_output=True, text=True, timeout=2 * COMMAND_S)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout.strip()


@pytest.fixture
def founder() -> Iterator[Path]:
    with homes() as folder:
        answer(folder / "a", "network", "create", "--listen", unused_address())
        yield folder / "a"


@contextlib.contextmanager
def hosted(command: list[str], home: Path) -> Iterator[int]:
    """Runs bubblewrap until the offer of the provider stands. Gives the first process inside, and ends it as a host
    does. The site must then have stopped in order."""
    with subprocess.Popen(command) as host:
        try:
            until(
                lambda: host.poll() is not None or ((view := control.node_view(home)) and view.capabilities), 180, 0.2
            )
            (first,) = children(host.pid)
            yield first
            os.kill(first, signal.SIGTERM)
            assert host.wait(COMMAND_S) == 0
            assert not (home / "localnet.json").exists()
        finally:
            for pid in children(host.pid):
                os.kill(pid, signal.SIGKILL)


def run_a_job_in_the_whole_jail(founder: Path) -> None:
    until(lambda: (view := control.node_view(founder)) and view.offers, 120, 0.1)
    example = ROOT / "examples" / "aggregation"
    draft = (
        Job.builder().wasm(example / "aggregation.wasm").private_input(example / "input.json").with_ownership_proof()
    )
    with connect(founder) as client:
        job = client.submit(draft.proof("trust").build())
        assert b'"sum":752200' in client.wait(job, COMMAND_S).decrypt()
        (offer,) = client.receipt(job).offers
    possible = {name for name, layer in machine_report()["layers"].items() if layer["state"] == "real"}
    assert set(decode(offer.body, Offer).isolation) == possible


@pytest.fixture
def control_group() -> Iterator[Path]:
    """A control group below our own, because systemd takes over the one that it is started in."""
    needs("bwrap", SYSTEMD)
    mounts = [line.split()[1] for line in Path("/proc/mounts").read_text().splitlines() if " cgroup2 rw" in line]
    if not mounts:
        pytest.skip("needs control groups of version 2")
    own = Path("/proc/self/cgroup").read_text().rpartition("0::/")[2].strip()
    group = Path(tempfile.mkdtemp(prefix="quorate-", dir=Path(mounts[0], own)))
    yield group
    until(lambda: "populated 0" in (group / "cgroup.events").read_text(), 60)
    for folder, _, _ in os.walk(group, topdown=False):
        os.rmdir(folder)


@pytest.mark.drawn
def test_systemd_runs_the_unit_and_the_jail_is_whole(control_group: Path, founder: Path, tmp_path: Path) -> None:
    home, unit = founder.parent / "b 100%", tmp_path / "quorate.service"
    answer(home, "node", "join", invitation(founder), "--no-start")
    answer(home, "node", "install", "--to", str(unit))
    for name in ("basic.target", "shutdown.target", "exit.target", "systemd-exit.service"):
        shutil.copy(Path("/usr/lib/systemd/user", name), tmp_path)
    # A manager of a user, which knows only these units, and sees nothing of the processes of this machine.
    manager = f"{SYSTEMD} --user --unit=quorate.service --log-target=console & trap 'kill $!' TERM; wait; wait"
    command = [
        *("sh", "-c", 'echo $$ > "$0/cgroup.procs" && exec "$@"', control_group),
        *("bwrap", "--ro-bind", "/", "/", "--dev", "/dev", "--proc", "/proc", "--bind", "/tmp", "/tmp"),
        *("--tmpfs", "/run", "--dir", "/run/systemd/system", "--dir", "/run/user"),
        *("--bind", control_group, "/sys/fs/cgroup", "--unshare-cgroup", "--unshare-pid", "--as-pid-1"),
        *("env", "XDG_RUNTIME_DIR=/run/user", f"SYSTEMD_UNIT_PATH={tmp_path}", "sh", "-c", manager),
    ]
    with hosted(list(map(str, command)), home):
        run_a_job_in_the_whole_jail(founder)


def test_the_manifest_fits_the_schema_of_kubernetes() -> None:
    kubernetes_validate.validate(MANIFEST, "1.35", strict=True)
    with pytest.raises(kubernetes_validate.ValidationError):
        kubernetes_validate.validate(MANIFEST | {"spec": MANIFEST["spec"] | {"replica": 1}}, "1.35", strict=True)


@pytest.fixture
def image(tmp_path: Path) -> Iterator[tuple[str, dict[str, Any]]]:
    """The files and the configuration of the image that buildah has built."""
    needs("buildah", "bwrap", "setpriv")
    buildah = ("buildah", "--root", tmp_path / "images", "--runroot", tmp_path / "run", "--storage-driver", "vfs")
    base = output(*buildah, "from", "scratch")
    top = Path(output(*buildah, "mount", base))
    for name in ("bin", "lib", "lib64"):
        (top / name).symlink_to(f"usr/{name}")
    for name in ("/tmp", "/proc", "/dev", *(inner for _, inner in BORROWED)):
        (top / name[1:]).mkdir(parents=True, exist_ok=True)
    variables = (f"PATH={sys.base_prefix}/bin:/usr/bin", "PYTHONPATH=/packages", "PIP_NO_INDEX=1")
    output(*buildah, "config", *(f"--env={variable}" for variable in variables), base)
    output(*buildah, "commit", base, "base")
    options = ["--isolation=chroot", "--pull-never", "--build-arg=BASE=localhost/base", "--tag=quorate"]
    options += [f"--volume={outer}:{inner}:ro" for outer, inner in sorted(set(BORROWED))]
    output(*buildah, "build", *options, "--file", ROOT / "deploy" / "Containerfile", ROOT)
    built = output(*buildah, "from", "--pull-never", "localhost/quorate")
    files = output(*buildah, "mount", built)
    (packages,) = Path(files).glob("opt/quorate/lib/*/site-packages")
    (packages / "borrowed.pth").write_text("/packages\n")  # workers ignore PYTHONPATH
    yield files, json.loads(output(*buildah, "inspect", built))["OCIv1"]["config"]
    shutil.rmtree(tmp_path / "images")


@pytest.mark.drawn
def test_a_pod_joins_once_and_serves_again_without_the_invitation(
    image: tuple[str, dict[str, Any]], founder: Path
) -> None:
    (files, config), pod = image, MANIFEST["spec"]["template"]["spec"]
    (container,), user = pod["containers"], pod["securityContext"]["runAsUser"]
    assert config["User"] == f"{user}:{user}"
    walls = ["bwrap", "--ro-bind", files, "/", "--dev", "/dev", "--proc", "/proc", "--unshare-pid", "--as-pid-1"]
    for outer, inner in BORROWED:
        walls += ["--ro-bind", outer, inner]
    for mount in container["volumeMounts"]:
        (volume := founder.parent / mount["name"]).mkdir()
        os.chown(volume, user, user)
        walls += ["--bind", str(volume), mount["mountPath"]]
    rights = [
        "/usr/bin/setpriv",
        f"--reuid={user}",
        f"--regid={user}",
        "--clear-groups",
        "--inh-caps=-all",
        "--bounding-set=-all",
        "/usr/bin/env",
        "-i",
        *config["Env"],
    ]
    home, secret = founder.parent / "data" / "site", f"{container['env'][0]['name']}={invitation(founder)}"
    with hosted([*walls, *rights, secret, *config["Entrypoint"]], home):
        run_a_job_in_the_whole_jail(founder)
    with hosted([*walls, *rights, *config["Entrypoint"]], home) as first:
        probe = container["readinessProbe"]["exec"]["command"]
        assert "its offer is posted" in output("nsenter", f"--target={first}", "--mount", "--pid", *rights, *probe)
    offer_native_scripts(walls, rights, founder.parent / "data", user)


def offer_native_scripts(walls: list[str], rights: list[str], data: Path, user: int) -> None:
    """The image has no bubblewrap. Like a container engine, `walls` masks parts of /proc, unless told otherwise."""
    with native_visible():
        for package in PINNED_PACKAGES:
            asyncio.run(PackageFiles(STORE.folder, is_permanent=True).fetch(package))
    (data / "runtimes" / "native").mkdir(parents=True)
    output("cp", "-a", STORE.root, data / "runtimes" / "native")  # unpacking it again would take long
    output("chown", "-R", f"{user}:{user}", data / "runtimes")
    walls = [*walls, "--ro-bind", os.devnull, shutil.which("bwrap"), "--ro-bind", str(STORE.folder), "/data/packages"]
    add = [*rights, "quorate", "runtime", "add", "native", "--from", "/data/packages"]
    refused = subprocess.run([*walls, *add], capture_output=True, text=True, timeout=COMMAND_S)
    assert "start the container with the options in docs/guides/machines/hosting.md" in refused.stderr
    unmasked = ["unshare", "--mount", "sh", "-c", 'mount -t proc proc /proc && exec "$@"', "sh"]
    assert "ready, self-test as published" in output(*walls, *unmasked, *add)
