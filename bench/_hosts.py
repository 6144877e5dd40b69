"""A network whose members have real addresses, and `scp` between the same hosts. It needs root.

On loopback, nodes send whole messages without flow control, so a transfer must be measured between the hosts of
`tests/support/machines/hosts.py`. Each has its own namespaces, and a veth pair to a bridge.
"""

from __future__ import annotations

import contextlib
import os
import shutil
import sys
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from _measure import ROOT, children_cpu_s, run, workplace
from _network import processor_s

sys.path.insert(0, str(ROOT))

from tests.support.machines.hosts import Host, Lan, lacking
from tests.support.machines.spread import await_providers, invitation, join
from tests.support.networks.network import until

COMMAND_S = 1200
SSHD_SETTINGS = (
    "PidFile none\nAuthenticationMethods publickey\nStrictModes no\nSubsystem sftp internal-sftp\n"
    "ForceCommand internal-sftp\nDisableForwarding yes\nLogLevel FATAL\n"
)


class RelayedLan(Lan):
    """A bridge whose slow cables pass through `_delay.py`. wirefilter cannot carry tens of megabytes a second."""

    def _slow_cable(self, port: str, delay_ms: int, bytes_per_s: int) -> None:
        relay = (sys.executable, str(Path(__file__).with_name("_delay.py")), port, "plug", delay_ms, bytes_per_s)
        run_on(self._switch, "sh", "-c", '"$@" >/dev/null 2>&1 &', "sh", *relay)
        until(lambda: {f"{port}:", "plug:"} <= set(self._switch.ip("link show").split()), 60)


@contextlib.contextmanager
def open_lan() -> Iterator[Lan]:
    """Yield a bridge without hosts. Its directory is the working directory here, and on every host."""
    if lacking():
        raise SystemExit(lacking())
    with workplace() as folder, contextlib.ExitStack() as ends:
        yield RelayedLan(folder, ends)


def run_on(host: Host, *command: object) -> str:
    """Return the output of a command on a host. If it fails, the benchmark ends."""
    done = host.run(*map(str, command), timeout_s=COMMAND_S)
    if done.returncode:
        raise SystemExit(f"{command}:\n{done.stderr}")
    return done.stdout


def start_network(requester: Host, providers: Sequence[Host], *start_options: str) -> None:
    """Create a network on `requester`, and wait until all providers have joined it and have an offer."""
    requester.environment["QUORATE_WARM_SECONDS"] = "0"
    requester.quorate("network", "create", "--listen", f"{requester.address}:7700")

    def start_provider(provider: Host) -> None:
        join(provider, invitation(requester), "--no-start")
        provider.quorate("node", "start", *start_options)

    with ThreadPoolExecutor(len(providers)) as pool:
        list(pool.map(start_provider, providers))
    await_providers(requester, *(provider.name for provider in providers))


def start_ssh_servers(folder: Path, servers: Sequence[Host]) -> list[str]:
    """Start an sshd that only a new key can use on each host, and return the `scp` command that reaches them."""
    program = os.environ.get("SSHD") or shutil.which("sshd", path="/usr/sbin")
    if not program:
        raise SystemExit("this benchmark needs sshd: apt-get install openssh-server")
    Path("/run/sshd").mkdir(exist_ok=True)  # an sshd of root confines its children there
    for name in ("host", "user"):
        run("ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", folder / name)
    (folder / "sshd_config").write_text(f"HostKey {folder}/host\nAuthorizedKeysFile {folder}/user.pub\n{SSHD_SETTINGS}")
    (folder / "known_hosts").write_text(f"* {(folder / 'host.pub').read_text()}")
    for server in servers:
        run_on(server, program, "-f", folder / "sshd_config", "-o", f"ListenAddress={server.address}")
        until(lambda server=server: ":22 " in run_on(server, "ss", "-Hltn"), 60)
    options = ("-o", f"UserKnownHostsFile={folder}/known_hosts", "-o", "BatchMode=yes", "-o", "IdentitiesOnly=yes")
    return ["scp", "-q", "-F", "none", "-i", str(folder / "user"), *options]


def read_cpu_s(hosts: Sequence[Host]) -> float:
    """Return the CPU time of the processes that stay on these hosts, with their children that have ended."""
    return sum(processor_s(pid) for host in hosts for pid in (host.pid, *host.processes()))


def measure_cpu_s(hosts: Sequence[Host], work: Callable[[], object]) -> float:
    """Return the CPU time of the commands that `work` runs, and of everything else on these hosts meanwhile."""
    before_s = children_cpu_s() + read_cpu_s(hosts)
    work()
    return children_cpu_s() + read_cpu_s(hosts) - before_s
