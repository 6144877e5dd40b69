"""Puts a host of `hosts.py` behind tinyproxy, as in an office that allows only HTTPS through its proxy."""

from __future__ import annotations

import shutil
from collections.abc import Sequence

from tests.support.machines.hosts import Host, Lan, lacking
from tests.support.networks.network import until

PROXY_PORT = 3128


def lacking_proxy() -> str:
    """Return why this machine cannot put a host behind a proxy, or an empty string if it can."""
    return lacking() or ("" if shutil.which("tinyproxy") else "needs the package tinyproxy-bin")


def put_behind_proxy(lan: Lan, host: Host, hubs: Sequence[str], *, login: str = "") -> Host:
    """Drop all packets of `host` except those to a new proxy, and set HTTPS_PROXY for its later commands.

    `hubs` has the HOST:PORT of each hub and admission endpoint. The proxy allows their ports on every host, so a hub
    may move. Only the proxy resolves names. `login` is USER:PASSWORD. Return the proxy's host, whose log is `log.txt`
    in the directory `proxy` of its home.
    """
    proxy = lan.host(f"{host.name}-proxy")
    (folder := proxy.home / "proxy").mkdir(parents=True)
    settings = [f"Port {PROXY_PORT}", f"Listen {proxy.address}", "Timeout 600", "LogLevel Connect"]
    settings += [f"ConnectPort {hub.rpartition(':')[2]}" for hub in hubs]
    settings += [f'LogFile "{folder / "log.txt"}"', f"BasicAuth {login.replace(':', ' ')}" if login else ""]
    (folder / "tinyproxy.conf").write_text("\n".join(settings) + "\n")
    start_proxy(proxy)
    (folder / "hosts").write_text("127.0.0.1 localhost\n")
    host.run("mount", "--bind", str(folder / "hosts"), "/etc/hosts").check_returncode()
    allowed = f"oifname lo accept; ip daddr {proxy.address} tcp dport {PROXY_PORT} accept"
    host.nft(f"table inet proxied {{ chain out {{ type filter hook output priority 0; policy drop; {allowed}; }}; }}")
    url = f"http://{login}{'@' if login else ''}{proxy.address}:{PROXY_PORT}"
    host.environment |= {"HTTPS_PROXY": url, "https_proxy": "", "NO_PROXY": "", "no_proxy": ""}
    return proxy


def start_proxy(proxy: Host) -> None:
    """Start the proxy of `put_behind_proxy`, also after `proxy.kill()`."""
    settings = proxy.home / "proxy" / "tinyproxy.conf"
    proxy.run("sh", "-c", 'tinyproxy -d -c "$0" >/dev/null 2>&1 &', str(settings)).check_returncode()
    until(lambda: f":{PROXY_PORT}" in proxy.run("ss", "-ltn").stdout, 60, 0.1)
