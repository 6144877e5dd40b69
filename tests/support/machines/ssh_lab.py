"""A lab for `quorate network add`: hosts of `hosts.py` with real OpenSSH servers, and a user without root on each.

The user `ada` exists only in the mount namespace of each host, and has another home directory on each. The hosts have
their own /run, and mocks of `systemctl` and `loginctl`, so nothing reaches the systemd of this machine.
"""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
from pathlib import Path

from tests.support.machines.hosts import Host, Lan, lacking
from tests.support.networks.network import until
from tests.support.programs.native import STORE
from uv import find_uv_bin

from quorate.cli.ssh.release_wheel import Release
from quorate.execute.native.install import list_root_files
from quorate.execute.packages.file_store import PackageFiles
from quorate.model.locks.environment_lock import CondaPackage

USER_ID = 54321
SSHD = shutil.which("sshd", path=f"{os.environ['PATH']}:/usr/sbin")
SYSTEMCTL = r"""#!/bin/sh
echo "$*" >> "$HOME/systemctl.log"
for name; do :; done
pid=$HOME/$name.pid
is_active() { [ -e "$pid" ] && kill -0 "$(cat "$pid")" 2>/dev/null; }
case $2 in
is-active) is_active ;;
stop) is_active && kill "$(cat "$pid")"; while is_active; do sleep 0.1; done ;;
start)
    is_active && exit
    unit=$HOME/.config/systemd/user/$name
    eval "set -- $(sed -n 's/^Environment=\("\)/\1/p; s/^ExecStart=//p' "$unit" | tr '\n' ' ')"
    setsid env -i HOME="$HOME" PATH=/usr/bin:/bin "$@" </dev/null >>"$HOME/journal" 2>&1 &
    echo $! > "$pid" ;;
esac
"""


def explain_missing() -> str:
    """Return why this machine cannot make a lab, or nothing."""
    return lacking() or ("" if SSHD and shutil.which("ssh") else "needs the packages openssh-client and openssh-server")


def write_program(path: Path, text: str) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(text)
    path.chmod(0o755)


class Lab:
    """`variables` are in the environment of every login. All hosts have one host key, and `ada` has one key."""

    def __init__(self, lan: Lan, **variables: str) -> None:
        self.lan = lan
        self.folder = lan.folder
        self.variables = {"PATH": f"{self.folder}/bin:/usr/bin:/bin", **variables}
        self.folder.chmod(0o755)
        write_program(self.folder / "bin/systemctl", SYSTEMCTL)
        write_program(self.folder / "bin/loginctl", "#!/bin/sh\necho Linger=yes\n")
        (self.folder / f"bin/python3.{sys.version_info.minor}").symlink_to(Path(sys.executable).resolve())
        for name in ("host_key", "user_key"):
            subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", self.folder / name], check=True)

    def get_home(self, host: Host) -> Path:
        return self.folder / "users" / host.name

    def add_host(self, name: str) -> Host:
        """Return a host with the user and a running sshd, which accepts her key and would ask for a password."""
        host = self.lan.host(name)
        home = self.get_home(host)
        (home / ".ssh").mkdir(parents=True)
        shutil.copy(self.folder / "user_key", home / ".ssh/id_ed25519")
        shutil.copy(self.folder / "user_key.pub", home / ".ssh/authorized_keys")
        (home / ".ssh/known_hosts").write_text(f"*.test,127.0.0.1 {(self.folder / 'host_key.pub').read_text()}")
        (home / ".ssh/config").write_text("Host gpu* login old-desktop nas\n  HostName %h.test\n")
        subprocess.run(["chown", "-R", f"{USER_ID}:{USER_ID}", home], check=True)
        accounts = self.folder / f"{name}.passwd"
        system = "root:*:0:0::/:/bin/sh\nsshd:*:104:65534::/run/sshd:/bin/false\n"
        accounts.write_text(f"{system}ada:*:{USER_ID}:{USER_ID}::{home}:/bin/sh\n")
        settings = self.folder / f"{name}.sshd"
        variables = " ".join(f"{key}={value}" for key, value in self.variables.items())
        settings.write_text(f"HostKey {self.folder}/host_key\nStrictModes no\nUsePAM no\nSetEnv {variables}\n")
        start = (
            'mount --bind "$0" /etc/passwd && mount -t tmpfs -o mode=755 run /run && mkdir /run/sshd && "$1" -f "$2"'
        )
        done = host.run("sh", "-c", start, str(accounts), str(SSHD), str(settings))
        assert done.returncode == 0, done.stderr
        return host

    def run_as_user(self, host: Host, *command: str) -> subprocess.CompletedProcess[str]:
        """Run `command` in the user's home directory on `host`, without a terminal."""
        home = self.get_home(host)
        variables = [f"{key}={value}" for key, value in {"HOME": home, **self.variables}.items()]
        user = ["setpriv", f"--reuid={USER_ID}", f"--regid={USER_ID}", "--clear-groups"]
        return host.run(*user, "env", "-i", f"--chdir={home}", *variables, *command, timeout_s=1800)

    def measure_cpu_s(self) -> float:
        """Return the CPU time of all processes of the hosts, and of the commands that this process has run."""
        ticks = 0
        for pid in (pid for host in self.lan.hosts.values() for pid in (host.pid, *host.processes())):
            try:
                ticks += sum(map(int, Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[11:15]))
            except (FileNotFoundError, ProcessLookupError):
                continue
        return ticks / os.sysconf("SC_CLK_TCK") + os.times().children_user + os.times().children_system


def use_wheels(lab: Lab, host: Host) -> None:
    """Give the user pip settings with the lab's directory of wheels as the only source."""
    settings = lab.get_home(host) / ".pip/pip.conf"
    settings.parent.mkdir()
    settings.write_text(f"[global]\nno-index = true\nfind-links = {lab.folder}/wheels\n")


def _download(lab: Lab, *words: str) -> None:
    pip = [sys.executable, "-m", "pip", "download", "--quiet", "--only-binary=:all:", f"--dest={lab.folder}/wheels"]
    subprocess.run([*pip, *words], check=True)


def download_wheels(lab: Lab, *options: str) -> None:
    """Add the dependencies of the release to the lab's directory of wheels."""
    _download(lab, *options, "--no-deps", "-r", f"{lab.folder}/pins.txt")


def prepare_packages(lab: Lab, release: Release, *wanted: str) -> None:
    """Fill the lab's directories with all that its hosts would download: dependencies, the runtime, and `wanted`."""
    directory = lab.folder / "wheels"
    (lab.folder / "pins.txt").write_text(release.constraints)
    download_wheels(lab)
    if wanted:
        platforms = ("--platform=manylinux_2_28_x86_64", "--platform=manylinux2014_x86_64")
        _download(lab, "--python-version=3.13", *platforms, *wanted)
    for package in list_root_files():
        place = lab.folder / "mirror" / package.subdir if isinstance(package, CondaPackage) else directory
        place.mkdir(parents=True, exist_ok=True)
        if (stored := PackageFiles(STORE.folder).path(package.sha256)).exists():
            shutil.copyfile(stored, place / package.file_name)


def install_on_server(lab: Lab, server: Host, release: Release) -> Path:
    """Install the release from its wheel, start the mirror of conda-forge, and return the installed package."""
    wheel = lab.folder / release.wheel_name
    wheel.write_bytes(release.wheel)
    environment = lab.folder / "server-venv"
    uv = [find_uv_bin(), "--quiet", "--no-config", f"--cache-dir={lab.folder}/uv"]
    subprocess.run([*uv, "venv", f"--python={Path(sys.executable).resolve()}", environment], check=True)
    sources = ["--no-index", f"--find-links={lab.folder}/wheels", f"--constraint={lab.folder}/pins.txt"]
    subprocess.run([*uv, "pip", "install", f"--python={environment}", *sources, wheel], check=True)
    subprocess.run(["chown", "-R", str(USER_ID), environment], check=True)
    server.run("sh", "-c", '"$0" -m http.server -d mirror 8000 </dev/null >/dev/null 2>&1 &', sys.executable)
    until(lambda: ":8000" in server.run("ss", "-ltn").stdout, 60, 0.2)
    return next(environment.glob("lib/*/site-packages/quorate"))
