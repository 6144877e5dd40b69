"""Several machines on one: each host has its own network, processes, name and /etc/hosts, and a cable to a bridge.

    with bridged() as lan:
        a, b = lan.host("a"), lan.host("b", delay_ms=25)
        a.quorate("network", "create", "--listen", f"{a.address}:7700")
        with b.cut_off(): ...

The bridge stands in a host of its own, so nothing changes in the namespaces of this machine. No namespace has a name.
The first process of a host reads a pipe from this process. When the pipe closes, also by a crash, the kernel ends all
processes of the host, and its devices go with them.
"""

from __future__ import annotations

import contextlib
import json
import os
import shutil
import signal
import subprocess
import sys
import tempfile
from collections.abc import Iterator, Sequence
from functools import cache
from pathlib import Path
from typing import Any

from tests.support.networks.network import children, until

PACKAGES = {"ip": "iproute2", "nft": "nftables", "wirefilter": "vde-wirefilter"}
UNSHARE = ("unshare", "--net", "--uts", "--pid", "--fork", "--mount-proc", "--kill-child")
COMMAND_S = 300
LOG_LINES = 25


@cache
def lacking() -> str:
    """Why this machine cannot make hosts. Empty if it can."""
    if os.geteuid() != 0:
        return "only root can make network namespaces"
    if missing := [package for program, package in PACKAGES.items() if not shutil.which(program)]:
        return f"needs the packages {', '.join(missing)}"
    trial = "ip link add type bridge && ip link add type veth && ip tuntap add mode tap && nft add table inet trial"
    done = subprocess.run([*UNSHARE, "sh", "-c", trial], capture_output=True, text=True)
    return f"the kernel refuses: {done.stderr.strip()}" if done.returncode else ""


class Host:
    """`home` is its QUORATE_HOME. All hosts see the same files, so a test can open the API of each.
    `python` has the release that is installed on it."""

    def __init__(self, name: str, folder: Path) -> None:
        self.name, self.home = name, folder / name
        self.address = self.address6 = ""
        self.python = sys.executable
        self.environment: dict[str, str] = {}
        first = 'hostname "$0" && mount --bind "$1" /etc/hosts && ip link set lo up && echo up && read'
        command = [*UNSHARE, "bash", "-c", first, name, str(folder / "hosts")]
        self._keeper = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        assert self._keeper.stdout is not None
        assert self._keeper.stdout.readline() == b"up\n"
        (self.pid,) = children(self._keeper.pid)

    def run(
        self, *command: str, given: str = "", sees_all: bool = False, timeout_s: float = COMMAND_S
    ) -> subprocess.CompletedProcess[str]:
        """With `sees_all` the command has only the network of the host, and can name other hosts by their `pid`."""
        entered = ["--net"] if sees_all else ["--net", "--uts", "--pid", "--mount", f"--wdns={self.home.parent}"]
        env = {**os.environ, **self.environment, "QUORATE_HOME": str(self.home)}
        line = ["nsenter", f"--target={self.pid}", *entered, *command]
        return subprocess.run(line, input=given, capture_output=True, text=True, env=env, timeout=timeout_s)

    def tries(self, *arguments: str) -> subprocess.CompletedProcess[str]:
        """A command of Quorate that may fail."""
        return self.run(self.python, "-m", "quorate", *arguments)

    def quorate(self, *arguments: str) -> str:
        """What a command of Quorate prints. It has to succeed."""
        return _output(self.tries(*arguments))

    def asks(self, *arguments: str) -> Any:
        return json.loads(self.quorate(*arguments, "--json"))

    def ip(self, *lines: str) -> str:
        return _output(self.run("ip", "-batch", "-", given="\n".join(lines) + "\n", sees_all=True))

    def nft(self, rules: str) -> str:
        return _output(self.run("nft", "-f", "-", given=rules + "\n"))

    def lose(self, per_mille: int) -> None:
        """Drops so many of the packets that arrive."""
        drop = f"iifname eth0 numgen random mod 1000 <= {per_mille - 1} drop"
        self.nft(f"table inet loss {{ chain in {{ type filter hook input priority 0; {drop}; }}; }}")

    @contextlib.contextmanager
    def cut_off(self) -> Iterator[None]:
        """No packet comes or goes, and no connection is told so."""
        comes = "chain in { type filter hook input priority 0; iifname eth0 drop; }"
        goes = "chain out { type filter hook postrouting priority 0; oifname eth0 drop; }"
        self.nft(f"table inet cut {{ {comes}; {goes}; }}")
        try:
            yield
        finally:
            self.nft("delete table inet cut")

    def processes(self) -> list[int]:
        """All that stayed behind its commands. The first process of the host inherits them."""
        found = children(self.pid)
        for pid in found:
            found += children(pid)  # the loop goes on over these
        return found

    def kill(self) -> None:
        """Kills the processes of the host, supervisors too."""

        def none_left() -> bool:
            left = self.processes()
            for pid in left:
                with contextlib.suppress(ProcessLookupError):
                    os.kill(pid, signal.SIGKILL)
            return not left

        until(none_left, 60)

    def close(self) -> None:
        self._keeper.communicate(timeout=COMMAND_S)


class Lan:
    """The addresses are from the ranges for documentation. Each host on the bridge is also known as NAME.test."""

    def __init__(self, folder: Path, ends: contextlib.ExitStack) -> None:
        self.folder, self._ends = folder, ends
        self.hosts: dict[str, Host] = {}
        (folder / "hosts").write_text("127.0.0.1 localhost\n")
        self._switch = self._bare("switch")
        self._switch.ip("link add lan type bridge mcast_snooping 0", "link set lan up")

    def _bare(self, name: str) -> Host:
        host = self.hosts[name] = Host(name, self.folder)
        self._ends.callback(host.close)
        return host

    def host(self, name: str, *, delay_ms: int = 0, bytes_per_s: int = 0, ipv4: bool = True) -> Host:
        """A host on the bridge. Its cable takes `delay_ms` each way, so the delays of two hosts add up. Such a cable
        can also be limited to `bytes_per_s`."""
        number = len(self.hosts)
        host, port = self._bare(name), f"port{number}"
        if delay_ms:
            self._slow_cable(port, delay_ms, bytes_per_s)
        else:
            self._switch.ip(f"link add {port} type veth peer name plug")
        self._switch.ip(f"link set {port} master lan up", "link set plug down", f"link set plug netns {host.pid}")
        host.address6 = f"2001:db8::{number}"
        host.ip("link set plug name eth0", "link set eth0 up", f"address add {host.address6}/64 dev eth0 nodad")
        if ipv4:
            host.address = f"192.0.2.{number}"
            host.ip(f"address add {host.address}/24 dev eth0")
        with (self.folder / "hosts").open("a") as names:
            names.write(f"{host.address or host.address6} {name}.test\n")
        return host

    def _slow_cable(self, port: str, delay_ms: int, bytes_per_s: int) -> None:
        """Two taps with wirefilter between them, because a kernel may lack netem."""
        narrow = f" --band {bytes_per_s}" if bytes_per_s else ""
        # wirefilter must open the taps itself. Behind pipes, it and vde_plug block each other for ever once a burst has
        # filled both directions. It splits its argument at a colon, so it reads the taps' addresses from files.
        for tap in (port, "plug"):
            (self.folder / f"{tap}.url").write_text(f"tap://{tap}\n")
        cable = f"wirefilter --vde-plug {port}.url:plug.url --delay {delay_ms}{narrow}"
        _output(self._switch.run("sh", "-c", f"(sleep infinity | {cable}) >/dev/null 2>&1 &"))  # it ends with its input
        until(lambda: {f"{port}:", "plug:"} <= set(self._switch.ip("link show").split()), 60)

    def behind_nat(self, name: str) -> Host:
        """A host at home. Its router lets connections out and none in, and all homes use the same addresses."""
        router, host = self.host(f"{name}-router"), self._bare(name)
        router.ip(f"link add home up type veth peer name eth0 netns {host.pid}", "address add 192.168.1.1/24 dev home")
        _output(router.run("sh", "-c", "echo 1 > /proc/sys/net/ipv4/ip_forward"))
        router.nft("table ip nat { chain out { type nat hook postrouting priority 100; oifname eth0 masquerade; }; }")
        host.address = "192.168.1.2"
        host.ip("link set eth0 up", f"address add {host.address}/24 dev eth0", "route add default via 192.168.1.1")
        return host

    @contextlib.contextmanager
    def partitioned(self, left: Sequence[Host], right: Sequence[Host]) -> Iterator[None]:
        """Drops all IPv4 packets between two groups. The hosts of each group still reach each other."""
        for group, others in ((left, right), (right, left)):
            drop = f"ip saddr {{ {', '.join(host.address for host in others)} }} drop"
            for host in group:
                host.nft(f"table inet split {{ chain in {{ type filter hook input priority 0; {drop}; }}; }}")
        try:
            yield
        finally:
            for host in (*left, *right):
                host.nft("delete table inet split")

    def logs(self) -> str:
        """The last lines of each process of each host."""
        tails = {path: path.read_text(errors="replace").splitlines() for path in self.folder.glob("*/*/log.txt")}
        return "\n".join(line for path in sorted(tails) for line in (f"-- {path}", *tails[path][-LOG_LINES:]))


@contextlib.contextmanager
def bridged() -> Iterator[Lan]:
    """A bridge without hosts. The folder has a short name, because a socket's path has 107 bytes at most."""
    with tempfile.TemporaryDirectory(prefix="q-", dir="/tmp") as folder, contextlib.ExitStack() as ends:
        yield Lan(Path(folder), ends)


def _output(done: subprocess.CompletedProcess[str]) -> str:
    assert done.returncode == 0, f"{done.args} ended with {done.returncode}:\n{done.stdout}{done.stderr}"
    return done.stdout
