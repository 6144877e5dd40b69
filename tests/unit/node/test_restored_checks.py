"""The open checks of a user after the node has crashed."""

from __future__ import annotations

from types import SimpleNamespace

from quorate.node.loop.rows import pack
from quorate.node.roles.requester import checks
from quorate.verify.check.counting import Check, Claim, judge


def test_a_lucky_lie_does_not_stand_because_its_job_had_not_saved_the_distrust(monkeypatch):
    order = tuple("bcdefghijkl")
    lucky = Check(lead="a", order=order, claims=dict.fromkeys("abc", Claim("lie")), copies=3, is_drawn=True)
    assert judge(lucky)
    job = SimpleNamespace(
        job_id=b"job",
        stage="round",
        value=SimpleNamespace(core=SimpleNamespace(requester=b"user")),
        current=SimpleNamespace(slots=[SimpleNamespace(opening=True, opened_ms=0)]),
    )
    monkeypatch.setattr(checks, "read_check", lambda state: lucky)
    rows = SimpleNamespace(load=lambda table, user: pack(checks._Distrust({"a": 1_000})))
    restores = []
    node = SimpleNamespace(keep=lambda *given: restores.append(given[-1]), expiry_index=SimpleNamespace(rows=rows))
    kept = checks.Checks(node, SimpleNamespace(live={b"job": job}), None)
    restores[0](None)
    assert judge(kept._users[b"user"].open[b"job"]) is None
