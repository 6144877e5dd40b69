"""The processes of a job reach each other over its own loopback network, and reach nothing else."""

from __future__ import annotations

import socket

import pytest
from tests.e2e.publishing.test_r_and_make_steps import last_line, lock, run_r
from tests.support.programs.native_steps import record_of, run_steps

pytestmark = pytest.mark.slow

CLUSTERS = """
library(parallel)
for (type in c("PSOCK", "FORK")) {
  cluster <- makeCluster(2, type = type, master = Sys.info()[["nodename"]])
  drawn <- clusterApplyLB(cluster, c(0.2, 0, 0, 0), function(pause) { Sys.sleep(pause); runif(1) })
  clusterSetRNGStream(cluster, 1)
  cat(unlist(drawn), unlist(parLapply(cluster, 1:2, function(i) runif(1))), "\\n")
  stopCluster(cluster)
}
"""
LATE_SERVER = """
system("bash -c ': < /dev/tcp/localhost/5000'", ignore.stderr = TRUE)
try(socketConnection(port = 5000), silent = TRUE)
server <- serverSocket(5000)
system("bash -c 'echo hello > /dev/tcp/localhost/5000'")
cat(readLines(socketAccept(server, blocking = TRUE)))
"""


def test_clusters_repeat_their_draws() -> None:
    first, again = run_r(CLUSTERS), run_r(CLUSTERS)
    assert (first.exit_code, first.log) == (0, b"")
    assert (again.output, record_of(again)) == (first.output, record_of(first))
    assert not record_of(first).keys() & {"hosts", "sockets"}
    sockets, forks = (line.split() for line in first.output.decode().splitlines())
    assert len({*sockets[:4], *forks[:4]}) == 8
    assert sockets[4:] == forks[4:] == ["0.6775328", "0.3136978"]


def test_a_client_may_try_before_its_server_listens() -> None:
    done = run_r(LATE_SERVER)
    assert (done.exit_code, done.output) == (0, b"hello"), done.log
    assert not record_of(done).keys() & {"hosts", "sockets"}


def test_a_server_outside_the_job_is_not_reached_and_stops_the_step() -> None:
    with socket.create_server(("127.0.0.1", 0)) as server:
        script = f"Rscript -e 'serverSocket(5000)'; echo a > /dev/tcp/localhost/{server.getsockname()[1]}; true"
        done = run_steps(["a.sh"], {"a.sh": script}, lock())
        server.setblocking(False)
        with pytest.raises(BlockingIOError):
            server.accept()
    assert (record_of(done)["hosts"], record_of(done)["sockets"]) == (["localhost"], ["bash"])
    assert last_line(done).startswith("quorate: a.sh tried to reach localhost, but a job has no network")
