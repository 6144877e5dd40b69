"""A large input and a large result on four providers, beside `scp` to four hosts and back from one.

Input and result are two jobs, each on a new network, so that the disk holds at most ten copies at once. `--megabytes N`
changes the size. The peer is Debian's openssh-server, with its own keys and settings on a port of loopback. `SSHD`
names the program if it is not installed.
"""

from __future__ import annotations

import contextlib
import getpass
import hashlib
import os
import random
import shutil
import socket
import subprocess
import sys
import time
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

from _measure import QUORATE, Figure, report, require_equal, run, sized, workplace
from _network import network

MEGABYTES = int(sys.argv[sys.argv.index("--megabytes") + 1]) if "--megabytes" in sys.argv else sized(2000, 70)
HOSTS = 4
MEMORY_GOAL_MIB = 300
MEGABYTE = random.Random(0).randbytes(10**6)
READER = """
with open("input.bin", "rb") as file:
    print(sum(len(part) for part in iter(lambda: file.read(1 << 20), b"")))
"""
WRITER = """
import random, sys
megabyte = random.Random(0).randbytes(10**6)
with open("result.bin", "wb") as file:
    for _ in range(int(sys.argv[1])):
        file.write(megabyte)
"""
METHOD = (
    "One script reads a file and another writes one, each with `quorate run --runtime native` on a new local network "
    "of four providers, without a size option. The time is that of both commands. `scp` makes four copies of the "
    "same file at once and one back, over loopback, without syncing. One run each. "
    "Memory is the peak resident size of one process."
)


class Measured(NamedTuple):
    """What one or more jobs took. Memory is the peak of the largest process of each kind."""

    seconds: float
    client_mib: float
    node_mib: float
    provider_mib: float


def write_input(megabytes: int) -> bytes:
    """Write input.bin, and return its SHA-256."""
    with Path("input.bin").open("wb") as file:
        for _ in range(megabytes):
            file.write(MEGABYTE)
    return hash_file(Path("input.bin"))


def hash_file(path: Path) -> bytes:
    with path.open("rb") as file:
        return hashlib.file_digest(file, "sha256").digest()


def read_peak_mib(pid: int) -> float:
    return int(Path(f"/proc/{pid}/status").read_text().partition("VmHWM:")[2].split()[0]) / 1024


def run_job(*words: str) -> tuple[bytes, Measured]:
    """Run one job on a new network, after a small one that has started everything."""
    with network(HOSTS) as net:
        variables = {"QUORATE_HOME": str(net.home), "QUORATE_WARM_SECONDS": "0"}
        run(QUORATE, "run", "--runtime", "native", "small.py", **variables)
        cpu_before = {name: net.cpu_s(name) for name in net.pids}
        command = [str(QUORATE), "run", "--runtime", "native", *words]
        began = time.perf_counter()
        with subprocess.Popen(command, env=os.environ | variables, stdout=subprocess.PIPE) as client:
            assert client.stdout is not None
            output = client.stdout.read()
            _, status, usage = os.wait4(client.pid, 0)
        seconds = time.perf_counter() - began
        require_equal(status, 0)
        spent = ", ".join(f"{name} {net.cpu_s(name) - before:.1f}" for name, before in cpu_before.items())
        print(
            f"{words[0]}: {seconds:.1f} s; CPU: client {usage.ru_utime + usage.ru_stime:.1f}, {spent}", file=sys.stderr
        )
        provider_mib = max(read_peak_mib(pid) for name, pid in net.pids.items() if name.startswith("provider"))
        return output, Measured(seconds, usage.ru_maxrss / 1024, read_peak_mib(net.pids["node"]), provider_mib)


def measure_jobs(megabytes: int) -> Measured:
    expected = write_input(megabytes)
    output, reading = run_job("read.py", "--file", "input.bin")
    require_equal(int(output), megabytes * len(MEGABYTE))
    Path("input.bin").unlink()
    _, writing = run_job("write.py", "--out", "results", "--", str(megabytes))
    require_equal(hash_file(Path("results/result.bin")), expected)
    shutil.rmtree("results")
    return Measured(reading.seconds + writing.seconds, *map(max, reading[1:], writing[1:]))


@contextlib.contextmanager
def ssh_server(folder: Path) -> Iterator[list[str]]:
    """Start an sshd that only a new key can use, and yield the `scp` command that reaches it."""
    program = os.environ.get("SSHD") or shutil.which("sshd", path="/usr/sbin")
    if not program:
        raise SystemExit("this benchmark needs sshd: apt-get install openssh-server")
    if os.geteuid() == 0:
        Path("/run/sshd").mkdir(exist_ok=True)  # an sshd of root confines its children there
    for name in ("host", "user"):
        run("ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", folder / name)
    with socket.create_server(("127.0.0.1", 0)) as free:
        port = free.getsockname()[1]
    settings = (
        f"ListenAddress 127.0.0.1:{port}\nHostKey {folder}/host\nAuthorizedKeysFile {folder}/user.pub\nPidFile none\n"
        "AuthenticationMethods publickey\nStrictModes no\nSubsystem sftp internal-sftp\nForceCommand internal-sftp\n"
        "DisableForwarding yes\nLogLevel FATAL\n"
    )
    (folder / "sshd_config").write_text(settings)
    (folder / "known_hosts").write_text(f"[127.0.0.1]:{port} {(folder / 'host.pub').read_text()}")
    options = ("-o", f"UserKnownHostsFile={folder}/known_hosts", "-o", "BatchMode=yes", "-o", "IdentitiesOnly=yes")
    with subprocess.Popen([program, "-D", "-e", "-f", folder / "sshd_config"]) as server:
        try:
            while server.poll() is None and not is_listening(port):
                time.sleep(0.05)
            yield ["scp", "-q", "-F", "none", "-i", str(folder / "user"), "-P", str(port), *options]
        finally:
            server.terminate()


def is_listening(port: int) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


def measure_scp(folder: Path, megabytes: int) -> float:
    expected = write_input(megabytes)
    copies = [f"{getpass.getuser()}@127.0.0.1:{folder}/copy-{number}.bin" for number in range(HOSTS)]
    with ssh_server(folder) as scp:
        began = time.perf_counter()
        sending = [subprocess.Popen([*scp, "input.bin", copy]) for copy in copies]
        require_equal([process.wait() for process in sending], [0] * HOSTS)
        run(*scp, copies[0], "back.bin")
        seconds = time.perf_counter() - began
    print(f"scp: {seconds:.1f} s", file=sys.stderr)
    require_equal(hash_file(Path("back.bin")), expected)
    for path in folder.glob("*.bin"):
        path.unlink()
    return seconds


def main() -> None:
    run(QUORATE, "runtime", "add", "native")
    with workplace() as folder:
        for name, text in (("read.py", READER), ("write.py", WRITER), ("small.py", "print(1)")):
            Path(name).write_text(text)
        scp_s = measure_scp(folder, MEGABYTES)
        large = measure_jobs(MEGABYTES)
        tenth = measure_jobs(MEGABYTES // 10)
    size, smaller, goal = f"{MEGABYTES:,} MB", f"{MEGABYTES // 10:,} MB", MEMORY_GOAL_MIB
    figures = [
        Figure(f"{size} in and {size} out, four providers", "s", large.seconds, "scp", scp_s, at_most=2),
        Figure("Peak memory of the client", "MiB", large.client_mib, "the goal", goal, at_most=1),
        Figure("Peak memory of the requester's node", "MiB", large.node_mib, "the goal", goal, at_most=1),
        Figure("Peak memory of a provider's node", "MiB", large.provider_mib, "the goal", goal, at_most=1),
        Figure("Time at ten times the size", "s", large.seconds, smaller, tenth.seconds, at_most=10),
        Figure("Largest peak at ten times the size", "MiB", max(large[1:]), smaller, max(tenth[1:]), at_most=10),
    ]
    report(METHOD, figures)


if __name__ == "__main__":
    main()
