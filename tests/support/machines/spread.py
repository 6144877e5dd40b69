"""A network over the hosts of `hosts.py`, made with the commands that users type."""

from __future__ import annotations

from tests.support.machines.hosts import Host
from tests.support.networks.network import until
from tests.support.programs import guests

import quorate
from quorate import Draft, Job, Quorate
from quorate.receipt.verify import check

PATIENCE_S = 180


def invitation(founder: Host) -> str:
    """Each has an operator of its own."""
    return str(founder.asks("network", "invite")["line"])


def join(host: Host, line: str, *options: str) -> Host:
    host.quorate("node", "join", line, "--name", host.name, *options)
    return host


def private(given: bytes, replicas: int = 3, threshold: int = 0, operators: tuple[str, ...] = ()) -> Draft:
    """A job that writes its input backwards. By default all replicas have to agree."""
    job = Job.builder().wasm(guests.REVERSE).private_input(given).with_ownership_proof().timeouts(match_ms=120_000)
    if operators:
        job = job.operators(*operators)
    if replicas == 1:
        return job.proof("trust").build()
    return job.replication(replicas).proof("quorum", threshold=threshold or replicas).build()


def ends_well(client: Quorate, job: str, given: bytes) -> None:
    assert client.wait(job, PATIENCE_S).decrypt() == given[::-1]
    assert check(client.receipt(job), network=client.parties.network).outcome == "valid"


def await_providers(requester: Host, *names: str) -> None:
    """Waits until exactly these could be drawn for a job of `requester`."""
    with quorate.connect(requester.home) as client:

        def offering() -> set[str]:
            offered = {offer.provider for offer in client.quote(private(b"", 1)).offers}
            return {member.name for member in client.members() if member.id in offered}

        until(lambda: offering() == set(names), PATIENCE_S, 0.2)


def all_serve(requester: Host, *names: str, given: bytes = b"a secret") -> None:
    """One private job runs on each of these providers, and its receipt is valid."""
    await_providers(requester, *names)
    with quorate.connect(requester.home) as client:
        ends_well(client, client.submit(private(given, len(names))), given)
