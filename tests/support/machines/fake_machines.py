"""Machines for the tests of `network add`: a fake `ssh` runs the real installer here, with a HOME for each host.

A fake uv installs a shell script in the place of Quorate, which records its commands in `log`. Files in a host's
directory cause faults: `refusal` is what ssh prints instead of connecting, `drop` the number of the response that is
lost with the connection, `cut` the bytes of input that arrive, and `fail` a pattern of the commands that fail.
"""

from __future__ import annotations

import os
from pathlib import Path

import pytest
from msgspec.structs import asdict, replace
from tests.support.machines.ssh_lab import write_program

from quorate.api.endpoints import admission, governance
from quorate.cli.machines import managed_machines
from quorate.cli.terminal import foreground
from quorate.model.responses.admission_views import InvitationOrder, MemberView, NewInvitation
from quorate.model.responses.governance_views import GovernorsView, GovernorView

SSH = r"""#!/bin/sh
echo "$*" >> "$MACHINES/ssh.log"
while [ "$1" != -- ]; do shift; done
export HOME="$MACHINES/${2#*@}"
unset QUORATE_HOME XDG_DATA_HOME
cd "$HOME"
[ -e refusal ] && { cat refusal >&2; exit 255; }
[ -e path ] && PATH=$(cat path)
printf 'a start-up file prints this'
[ -e cut ] && { dd bs=1 count="$(cat cut)" 2>/dev/null | sh -c "$3"; exit 255; }
[ -e drop ] || exec sh -c "$3"
exec 4<&0
left=$(cat drop)
sh -c "$3" <&4 2>/dev/null | while read -r line; do
    case $line in quorate-reply*) left=$((left - 1)) ;; esac
    [ $left = 0 ] && exit
    printf '%s\n' "$line"
done &
"""
UV = r"""#!/bin/sh
[ -e "$HOME/uv-error" ] && { cat "$HOME/uv-error" >&2; exit 1; }
for last; do :; done
case "$*" in *" venv "*) mkdir -p "$last/bin" && cp "$MACHINES/python" "$last/bin/python" ;; esac
"""
PYTHON = r"""#!/bin/sh
shift 3
release=$(basename "$(cd -P "$(dirname "$0")/.." && pwd)")
name=$(basename "$HOME")
echo "$release $*" >> "$HOME/log"
if [ -e "$HOME/fail" ] && echo "$release $*" | grep -qf "$HOME/fail"; then
    echo '{"error": {"title": "PortTaken", "detail": "it broke \u001b[2J", "fix": "repair it"}}'
    exit 1
fi
state=$QUORATE_HOME
case "$1 $2" in
"node join")
    mkdir -p "$state"
    [ "$3" = - ] && cat > "$state/network.cbor" && echo serving > "$state/service"
    [ -e "$state/running" ] || echo "$release" > "$state/running"
    runtime=$(cat "$HOME/runtime" 2>/dev/null || echo ready)
    echo '{"node": "id-'$name'", "name": "'$name'", "operator": "", "service": "serving", "problems": [],
        "listen": "192.0.2.1:7720",
        "runtimes": [{"name": "native", "state": "'$runtime'"}], "unit": {"state": "unavailable", "name": "",
        "starts_at_boot": false, "detail": "no systemd runs"}}' ;;
"node status")
    problems=$(cat "$HOME/problems-$release")
    [ -e "$state/running" ] || exit 61
    echo '{"service": "'$(cat "$state/service")'", "problems": ['$problems']}' ;;
"node drain") echo drained > "$state/service" ;;
"node resume") echo serving > "$state/service" ;;
"node stop") rm -f "$state/running" ;;
"node start") echo "$release" > "$state/running" ;;
"runtime list") echo '{"runtimes": [{"name": "native", "state": "'$(cat "$HOME/$release" || echo ready)'"}]}' ;;
esac
"""
DATA = ".local/share"


class FakeMachines:
    """The hosts under `folder`, and the node of the server, whose members are the hosts that have an invitation."""

    def __init__(self, folder: Path, monkeypatch: pytest.MonkeyPatch) -> None:
        self.folder = folder
        self.invitations: list[NewInvitation] = []
        self.revoked: list[str] = []
        self.states: dict[str, str] = {}
        self.approvals_needed = 0
        self.governors = ["founder"]
        write_program(folder / "bin/ssh", SSH)
        write_program(folder / "python", PYTHON)
        (folder / "server/node").mkdir(parents=True)
        monkeypatch.setenv("PATH", f"{folder}/bin:{os.environ['PATH']}")
        monkeypatch.setenv("MACHINES", str(folder))
        monkeypatch.setenv("QUORATE_HOME", str(folder / "server"))
        monkeypatch.setattr(foreground, "ask", self.respond)
        monkeypatch.setattr(managed_machines, "read_network_id", lambda home: "ab" * 32)
        monkeypatch.setattr(managed_machines, "fetch_uv", lambda processor: UV.encode())

    def create(self, *hosts: str) -> None:
        for host in hosts:
            (self.folder / host).mkdir()

    def write(self, host: str, name: str, text: object) -> Path:
        path = self.folder / host / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(f"{text}\n")
        return path

    def read(self, host: str, name: str) -> str:
        path = self.folder / host / name
        return path.read_text().strip() if path.exists() else ""

    def read_node(self, host: str) -> tuple[str, str]:
        """Return the release that the node of `host` is running, and whether it is serving or drained."""
        return self.read(host, f"{DATA}/quorate/running"), self.read(host, f"{DATA}/quorate/service")

    def respond(self, endpoint: object, request: object) -> object:
        """Respond in the place of the server's node."""
        users = {path.read_text().strip(): path for path in self.folder.glob("**/quorate/network.cbor")}
        if isinstance(request, InvitationOrder):
            number = f"{len(self.invitations):012x}"
            terms = (number, "open", (request.role,), request.operator, "", 1, 0, 0, f"secret-{number}")
            self.invitations.append(NewInvitation(*terms, proposal=7, lacking=self.approvals_needed))
            return self.invitations[-1]
        if endpoint is admission.invitations:
            return [replace(one, lacking=0, state="used" if one.line in users else "open") for one in self.invitations]
        if endpoint is admission.revoke_invitation:
            return self.revoked.append(asdict(request)["invitation"])
        if endpoint is governance.governors:
            return GovernorsView(tuple(GovernorView(name, name, name, "") for name in self.governors), 1, "", 0, ())
        assert endpoint is admission.members
        joined = [
            (users[one.line].relative_to(self.folder).parts[0], one) for one in self.invitations if one.line in users
        ]
        return [
            MemberView(f"id-{name}", name, "provider", one.operator, "", self.states.get(name, "reachable"), 0)
            for name, one in joined
        ]
