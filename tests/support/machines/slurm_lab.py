"""A laptop, and a cluster with Debian's Slurm: a login node and two compute nodes, which share the user's home.

The compute nodes have no user namespaces, and reach only the login node, so no source of packages. The laptop's Python
lacks what only Linux has.
"""

import contextlib
import shlex
import shutil
import subprocess
import sys
from pathlib import Path
from unittest import mock

from tests.support.machines import ssh_lab
from tests.support.machines.hosts import bridged
from tests.support.machines.ssh_lab import USER_ID, Lab
from tests.support.networks.network import until
from tests.support.programs.native import native_visible
from tests.support.repository import ROOT

from quorate.cli.ssh.release_wheel import Release
from quorate.execute.native.rootfs import PYTHON_VERSION

SETTINGS = """ClusterName=lab
SlurmctldHost=login(login.test)
AuthInfo=socket={folder}/munge.socket
StateSaveLocation={folder}/state
SlurmdSpoolDir=/run/slurmd
SlurmctldLogFile={folder}/controller.log
SlurmdLogFile={folder}/%n.log
MailProg=/bin/true
ProctrackType=proctrack/linuxproc
TaskPlugin=task/none
SelectType=select/cons_tres
SelectTypeParameters=CR_CPU_Memory
SlurmdParameters=config_overrides
ReturnToService=2
NodeName=node1 NodeAddr=node1.test CPUs={slots} RealMemory=4000
NodeName=node2 NodeAddr=node2.test CPUs={slots} RealMemory=4000
PartitionName=long Nodes=ALL Default=YES
"""


def explain_missing():
    is_installed = all(shutil.which(name, path="/usr/sbin") for name in ("munged", "slurmctld", "slurmd"))
    return ssh_lab.explain_missing() or ("" if is_installed else "needs the packages munge, slurmctld and slurmd")


class Cluster:
    """Only the laptop has Quorate. `project` is the user's directory there, and `home` her home on the cluster."""

    def __init__(self, lan, wheels, settings, slots=1):
        folder = lan.folder / "slurm"
        self._settings = f"SLURM_CONF={folder}/slurm.conf"
        self.lab = lab = Lab(
            lan,
            QUORATE_CONDA_MIRROR="http://laptop.test:8000",
            QUORATE_WARM_SECONDS="0",
            SLURM_CONF=f"{folder}/slurm.conf",
        )
        self.laptop, self.login = lab.add_host("laptop"), lab.add_host("login")
        self.home = lab.get_home(self.login)
        if wheels is None:
            (lab.folder / "wheels").mkdir()
        else:
            self._install_quorate(wheels)
        (folder / "state").mkdir(parents=True)
        (folder / "slurm.conf").write_text(SETTINGS.format(folder=folder, slots=slots) + settings)
        self.nodes = [lan.host("node1"), lan.host("node2")]
        files = " ".join(f"--{name}-file={folder}/munge.{name}" for name in ("key", "pid", "log", "seed"))
        munge = f"mungekey -k {folder}/munge.key && munged --force --socket={folder}/munge.socket {files}"
        self.administer(f"{munge} && slurmctld")
        for node in self.nodes:
            node.ip(f"route add unreachable {self.laptop.address}")
            mounts = f"mount --bind {lab.folder}/login.passwd /etc/passwd && mount -t tmpfs -o mode=755 run /run"
            mounts += f" && mount -t tmpfs none {lab.folder}/wheels && mkdir /run/slurmd"
            self.administer(
                f"{mounts} && cd {ROOT} && {sys.executable} -m tests.support.machines.confined container / slurmd", node
            )
        until(lambda: self.administer("sinfo -h -t idle -o %D").strip() == "2", 120, 0.5)

    def _install_quorate(self, wheels):
        """Install Quorate on the laptop, and give the login node its dependencies and these further wheels."""
        lab = self.lab
        release = Release()
        with native_visible():
            ssh_lab.prepare_packages(lab, release, *wheels)
        self.package = ssh_lab.install_on_server(lab, self.laptop, release)
        ssh_lab.use_wheels(lab, self.login)
        like_macos = (
            (ROOT / "tests/support/machines/without_linux.py").read_text().replace("sys.modules[module] = None", "pass")
        )
        ssh_lab.write_program(lab.folder / "macos/sitecustomize.py", f"{like_macos}\n")

    def administer(self, script, host=None):
        done = (host or self.login).run("env", self._settings, "PATH=/usr/sbin:/usr/bin:/bin", "sh", "-c", script)
        assert done.returncode == 0, done
        return done.stdout

    def add_host_without_python(self, name):
        """Return a server whose PATH has all programs but Python, and which finds the wheels for Quorate's own."""
        folder = self.lab.folder
        (folder / "no-python").mkdir()
        for program in Path("/usr/bin").iterdir():
            if not program.name.startswith(("python", "bwrap")):  # a sandbox cannot follow a link in /tmp
                (folder / "no-python" / program.name).symlink_to(program)
        ssh_lab.download_wheels(self.lab, f"--python-version={PYTHON_VERSION}")
        with mock.patch.dict(self.lab.variables, PATH=f"{folder}/no-python"):
            host = self.lab.add_host(name)
        ssh_lab.use_wheels(self.lab, host)
        return host

    def write(self, name, files, host=None):
        """Make `name` the current project, and write these files into it."""
        self.project = self.lab.get_home(host or self.laptop) / name
        for path, text in files.items():
            (self.project / path).parent.mkdir(parents=True, exist_ok=True)
            (self.project / path).write_text(text)
        subprocess.run(["chown", "-R", f"{USER_ID}:{USER_ID}", self.project], check=True)

    def attempt(self, line, host=None):
        """Type a command without its leading `quorate`, on the laptop by default."""
        system = [] if host else [f"PYTHONPATH={self.lab.folder}/macos"]
        command = ("env", f"--chdir={self.project}", *system, f"{self.lab.folder}/server-venv/bin/quorate")
        return self.lab.run_as_user(host or self.laptop, *command, *shlex.split(line))

    def run(self, line, host=None):
        done = self.attempt(line, host)
        assert done.returncode == 0, done.stdout + done.stderr
        return done

    def kill(self, host, pattern):
        """A host sees only its own processes."""
        self.administer(f"pkill -KILL -U {USER_ID} -f {shlex.quote(pattern)}", host)


@contextlib.contextmanager
def open_cluster(*wheels, settings=""):
    """Yield a cluster with these further lines in its slurm.conf."""
    with bridged() as lan:
        yield Cluster(lan, wheels, settings)


@contextlib.contextmanager
def open_plain_cluster(slots):
    """Yield a cluster with this many slots on each node, where no host has Quorate."""
    with bridged() as lan:
        yield Cluster(lan, None, "", slots)
