"""The commands of the founder, the real admission endpoint, and certificates on a local network."""

from __future__ import annotations

import asyncio
import json
import os
import ssl
from collections.abc import Iterator

import pytest
from tests.support.commands import is_refused, quorate
from tests.support.networks.network import Network, running, until
from tests.support.transport.certificates import lifetime

from quorate.crypto.signing import Identity
from quorate.crypto.tls_certificates import CERTIFICATE_MS, Authority, TlsKey, expiry_of
from quorate.errors import InvitationRefused, NotAMember
from quorate.model.signing.identity import DEFAULT_SUITE
from quorate.model.units import DAY_MS
from quorate.node.admission.invitation import Invitation
from quorate.node.admission.newcomer import join
from quorate.node.admission.requests import Newcomer
from quorate.node.deployment import control, localnet

pytestmark = pytest.mark.slow


@pytest.fixture(scope="module")
def network() -> Iterator[Network]:
    with running(nodes=2) as made:
        yield made


def requester(name: str) -> Newcomer:
    identity, user = (Identity.generate(DEFAULT_SUITE, os.urandom) for _ in range(2))
    return Newcomer(name, "requester", identity, TlsKey.generate(os.urandom), user)


def test_a_member_is_invited_listed_and_removed(network: Network) -> None:
    def said(*words: str) -> str:
        done = quorate(network.home, "network", *words)
        assert done.returncode == 0, done
        return done.stdout

    localnet.up(network.home)  # another test may have left it down
    printed, ann = said("invite", "--operator", "acme", "--machines", "50"), requester("ann")
    assert "50 uses, 15 minutes; provider or requester of acme" in printed
    invitation = Invitation.parse(printed.split()[5])
    asyncio.run(join(invitation, ann))
    listed = " ".join(said("members").split())
    assert f"ann {ann.identity.node_id.hex()[:12]} requester acme acme - - - - - unreachable" in listed
    assert "which is now revoked" in said("remove", "ann")
    (view,) = json.loads(said("invitations", "--json"))["invitations"]
    assert (view["state"], view["used"]) == ("revoked", 1)
    assert "1 machine had joined" in said("revoke", view["id"])
    for error, who in ((NotAMember, ann), (InvitationRefused, requester("ann"))):
        with pytest.raises(error):
            asyncio.run(join(invitation, who))
    is_refused(quorate(network.home, "network", "remove", "ben"), "NotAMember", "quorate network members")
    kept = b"".join(path.read_bytes() for name in ("store.db*", "log.txt") for path in network.home.glob(f"*/{name}"))
    assert b"acme" in kept
    assert invitation.secret not in kept
    assert invitation.secret.hex().encode() not in kept


def test_a_network_comes_back_after_its_certificates_have_expired(network: Network) -> None:
    """One provider has lost its certificate. That of the other is only old, so it is renewed while the process runs."""
    home = network.home

    def days_left(certificate_pem: bytes) -> int:
        return round((expiry_of(certificate_pem) - lifetime().now_ms) / DAY_MS)

    def shown_days(name: str) -> int:
        try:
            return days_left(ssl.get_server_certificate(("127.0.0.1", network.process(name).port), timeout=10).encode())
        except OSError:
            return 0

    control.down(home)
    authority = Authority(TlsKey.from_pem((home / "authority.key").read_bytes()), (home / "authority.pem").read_bytes())
    for name, days in {"sequencer": 99, "node": 99, "provider-1": 15}.items():
        key = TlsKey.from_pem((home / name / "tls.key").read_bytes())
        old = lifetime(begins_ms_from_now=-days * DAY_MS, valid_ms=CERTIFICATE_MS)
        (home / name / "tls.pem").write_bytes(authority.issue(network.ids[name], key.public_pem, old, os.urandom))
    (home / "provider-2" / "tls.pem").unlink()
    localnet.up(home)
    until(lambda: all(shown_days(name) == 30 for name in ("sequencer", "node", *network.providers)), 90, 0.1)
    client = network.client()
    until(lambda: sum(member.state == "reachable" for member in client.members()) == 3, 60, 0.1)
    assert [days_left(path.read_bytes()) for path in home.glob("*/tls.pem")] == [30] * 4
    assert not any(process.ends for process in control.status(home))


@pytest.mark.spoils
def test_a_start_with_the_certificate_of_another_network_is_refused(network: Network) -> None:
    path, other = network.home / "node" / "tls.pem", Authority.create("other", lifetime(), os.urandom)
    control.down(network.home)
    path.write_bytes(other.issue(network.ids["node"], TlsKey.generate(os.urandom).public_pem, lifetime(), os.urandom))
    is_refused(quorate(network.home, "localnet", "up"), "WrongNetwork", "another network", "remove this file")
    path.unlink()
