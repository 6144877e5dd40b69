"""A network on one port, with members whose firewall allows nothing but a real proxy."""

from __future__ import annotations

import os
from collections.abc import Iterator

import pytest
from tests.support.machines.hosts import Host, Lan, bridged
from tests.support.machines.proxies import PROXY_PORT, lacking_proxy, put_behind_proxy, start_proxy
from tests.support.machines.spread import PATIENCE_S, all_serve, invitation, join
from tests.support.networks.network import until

pytestmark = [pytest.mark.slow, pytest.mark.skipif(bool(lacking_proxy()), reason=lacking_proxy())]


@pytest.fixture
def lan() -> Iterator[Lan]:
    with bridged() as made:
        yield made
        print(made.logs())


def count_logged(host: Host, text: str) -> int:
    return (host.home / "node" / "log.txt").read_text().count(text)


def read_refusal(host: Host, code: str, proxy_url: str) -> str:
    done = host.run("env", f"https_proxy={proxy_url}", host.python, "-m", "quorate", "node", "join", code)
    assert done.returncode
    (line,) = [line for line in done.stderr.splitlines() if "the proxy" in line]
    return line


def test_a_member_behind_a_proxy_joins_works_and_renews_on_port_443(lan: Lan) -> None:
    founder, office, hub, near = map(lan.host, ["founder", "office", "hub", "near"])
    made = founder.asks("network", "create", "--listen", "founder.test:443", "--hubs", "--one-port")
    assert made["addresses"] == ["founder.test:443"]
    listening = [line.split()[3] for line in founder.run("ss", "-Hltn").stdout.splitlines()]
    assert [address for address in listening if not address.startswith("127.")] == [f"{founder.address}:443"]
    proxy = put_behind_proxy(lan, office, made["addresses"], login="ann:sesame")
    at = f"{proxy.address}:{PROXY_PORT}"
    assert "requires a login" in read_refusal(office, made["invitation"], at)
    assert "rejected the login" in read_refusal(office, made["invitation"], f"ann:wrong@{at}")
    join(office, made["invitation"])
    join(hub, invitation(founder), "--hub", "--listen", "hub.test:7700")
    near.environment["HTTPS_PROXY"] = at  # it has no login, and needs none
    join(near, invitation(founder))
    all_serve(founder, "office", "hub", "near", given=os.urandom(200_000))
    until(lambda: count_logged(office, "refuses connections to hub.test:7700") == 1, PATIENCE_S, 0.2)
    assert count_logged(office, "through the proxy") == 1
    assert count_logged(near, "the proxy") == 0

    proxy.kill()
    start_proxy(proxy)
    until(lambda: count_logged(office, "through the proxy") == 2, PATIENCE_S, 0.2)

    office.quorate("node", "install", "--to", str(lan.folder / "office.service"))
    office.quorate("node", "stop")
    del office.environment["HTTPS_PROXY"]  # a service starts without the shell's variables
    (office.home / "node" / "tls.pem").unlink()
    office.quorate("node", "start")
    assert count_logged(office, "certificate was renewed") == 1
    all_serve(founder, "office", "hub", "near")

    for host in (office, founder):  # their supervisors restart them
        links = count_logged(office, "through the proxy")
        pid = next(one["pid"] for one in host.asks("node", "status")["processes"] if one["name"] == "node")
        host.run("sh", "-c", f"kill -KILL {pid}").check_returncode()
        until(lambda links=links: count_logged(office, "through the proxy") > links, PATIENCE_S, 0.2)
    all_serve(founder, "office", "hub", "near")
    assert count_logged(office, "sesame") == 0


def test_a_network_without_hubs_is_refused_before_the_invitation_is_spent(lan: Lan) -> None:
    founder, office, near = map(lan.host, ["founder", "office", "near"])
    create = ("network", "create", "--listen", "founder.test:7700")
    assert "add --hubs" in founder.tries(*create, "--one-port").stderr
    made = founder.asks(*create)
    put_behind_proxy(lan, office, made["addresses"])
    assert "has no hubs" in read_refusal(office, made["invitation"], office.environment["HTTPS_PROXY"])
    near.environment = office.environment
    near.quorate("node", "join", made["invitation"], "--no-start")
