"""A feeder leaves a login session that systemd would end, and `submit` says what a logout would still do to it."""

from __future__ import annotations

import pytest

from quorate.client.batches import login_sessions
from quorate.client.batches.login_sessions import describe_logout, move_out_of_login

SESSION = "0::/user.slice/user-1000.slice/session-4.scope\n"
TERMINAL = "0::/user.slice/user-1000.slice/user@1000.service/app.slice/vte-spawn-1.scope\n"
OWN_SCOPE = "0::/user.slice/user-1000.slice/user@1000.service/app.slice/quorate-batch-4f1c09aa-0a.scope\n"


NODE_UNIT = "0::/user.slice/user-1000.slice/user@1000.service/app.slice/quorate-node.service\n"


def imitate(monkeypatch, cgroups: str, *, kills="no", lingers="no", has_manager=True, node=NODE_UNIT) -> None:
    """Process 2 is a node, and every other is in `cgroups`."""
    answers = {
        "show-session": f"KillUserProcesses={kills}",
        "show-user": lingers,
        "--user": "" if has_manager else None,
    }
    monkeypatch.setattr(login_sessions, "_read_cgroups", lambda process: node if process == 2 else cgroups)
    monkeypatch.setattr(
        login_sessions, "_query", lambda program, verb, *rest: "ada" if program == "id" else answers[verb]
    )


@pytest.mark.parametrize(
    ("cgroups", "settings", "is_moved"),
    [
        ("0::/system.slice/cron.service\n", {"kills": "yes"}, False),
        (SESSION, {}, False),  # the session outlives its login, and a scope would end with the user's manager
        (SESSION, {"kills": "yes"}, True),
        (SESSION, {"kills": "yes\nKillExcludeUsers=root ada"}, False),
        (SESSION, {"kills": "no\nKillOnlyUsers=ada"}, True),
        (TERMINAL, {}, True),
        (TERMINAL, {"has_manager": False}, False),
    ],
)
def test_a_feeder_gets_its_own_scope_only_if_that_helps(monkeypatch, cgroups, settings, is_moved):
    imitate(monkeypatch, cgroups, **settings)
    command = move_out_of_login(["python", "feeder"], "4f1c09aa")
    assert (command[:3] == ["systemd-run", "--user", "--scope"], command[-2:]) == (is_moved, ["python", "feeder"])
    assert move_out_of_login(["python", "/homes/$A"], "4f1c09aa") == ["python", "/homes/$A"]


@pytest.mark.parametrize(
    ("cgroups", "settings", "advice"),
    [
        (SESSION, {"node": SESSION}, ""),
        (OWN_SCOPE, {"lingers": "yes", "node": TERMINAL}, "quorate node install"),
        (OWN_SCOPE, {"lingers": "yes"}, ""),
        (OWN_SCOPE, {}, "loginctl enable-linger"),
        (SESSION, {"kills": "yes", "lingers": "yes"}, "quorate status 4f1c09aa"),
    ],
)
def test_the_advice_follows_where_the_feeder_really_is(monkeypatch, cgroups, settings, advice):
    imitate(monkeypatch, cgroups, **settings)
    line = describe_logout(1, [2], "4f1c09aa")
    assert advice in line
    assert bool(line) == bool(advice)
