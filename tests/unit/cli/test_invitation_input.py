"""Invitations of each kind survive mail and chat."""

from __future__ import annotations

import os
import quopri
import textwrap
from pathlib import Path
from typing import Any

import pytest

from quorate.access.invitations import InvitationLine, read_line
from quorate.cli.main import main
from quorate.cli.terminal.invitation_input import invitation_from
from quorate.errors import InvalidField, TooLarge
from quorate.node.admission.invitation import Invitation

pytestmark = pytest.mark.slow


HASH, SECRET = bytes(range(100, 132)), bytes(range(200, 216))
TENANT = InvitationLine(HASH, HASH, SECRET * 2, "https://lab.example:7070", "certificate " * 20, "lab")
MACHINES = [Invitation(f"{host}:7700", HASH, SECRET) for host in ("10.20.30.40", "[fd00::1]", "big-lab.example", "lab")]
KINDS = [(str(one), "node", Invitation.parse, one) for one in (*MACHINES, Invitation("lab:7700", HASH))]
KINDS.append((TENANT.text, "tenant", read_line, TENANT))
each_kind = pytest.mark.parametrize(("line", "group", "parse", "meant"), KINDS, ids=range(len(KINDS)))
FRAMES = (
    *('"@"', "'@'", "`@`", "```sh\n@\n```", "“@”", "<@>", "(@).", "[@]", "**@**", "\ufeff@\u200b", "line:@"),
    *('{"line": "@"}', "QUORATE_INVITATION=@", "Ann, see lab.example\n@\nbe quick", "@\n\n> @", "--\n@\n--"),
)


@each_kind
def test_quotes_and_other_lines_do_not_matter(line: str, group: str, parse: Any, meant: object) -> None:
    for frame in FRAMES:
        assert invitation_from(frame.replace("@", line), parse) == meant, frame


@each_kind
def test_the_line_may_be_broken_anywhere(line: str, group: str, parse: Any, meant: object) -> None:
    printed = f"join with: quorate {group} join {line} --role requester"
    for width in range(20, 110):
        for text in (printed, line):
            folded = [text[at : at + width] for at in range(0, len(text), width)]
            for parts in (folded, textwrap.wrap(text, width)):
                assert parse("\r\n> > ".join(["Ben wrote:", *parts, "face it"])) == meant, parts
    assert parse(quopri.encodestring(printed.encode()).decode()) == meant
    assert parse(f"{line[:72]} {line[72:]}") == meant


@each_kind
def test_a_damaged_line_is_refused_unquoted(line: str, group: str, parse: Any, meant: object) -> None:
    for text in (line[:-1], line[:-9], line + "0", line[:40] + line[41:]):
        with pytest.raises(InvalidField) as refused:
            parse(text)
        assert line[-20:-10] not in str(refused.value)


@each_kind
def test_a_saved_mail_is_read(line: str, group: str, parse: Any, meant: object, tmp_path: Path) -> None:
    for encoding in ("utf-8-sig", "utf-16", "cp1252"):
        (tmp_path / "mail").write_text("Grüße\r\n" * 900 + f"„{line}“\r\n", encoding)
        assert invitation_from(str(tmp_path / "mail"), parse) == meant


def test_standard_input_need_not_end(monkeypatch: pytest.MonkeyPatch) -> None:
    reading, writing = os.pipe()
    with open(reading) as source, open(writing, "w") as sink:
        monkeypatch.setattr("sys.stdin", source)
        print(f"Hello\n{MACHINES[0]}", file=sink, flush=True)
        assert invitation_from("-", Invitation.parse) == MACHINES[0]


def test_several_invitations_the_other_kind_and_a_long_text_are_refused() -> None:
    with pytest.raises(InvalidField, match="2 different"):
        Invitation.parse(f"{MACHINES[0]}\n{MACHINES[1]}")
    with pytest.raises(InvalidField, match="quorate tenant join"):
        Invitation.parse(TENANT.text)
    with pytest.raises(TooLarge):
        read_line("a" * (2 << 20))


@pytest.mark.parametrize("group", ["tenant", "node", "ledger"])
def test_the_home_may_stand_before_the_invitation(group: str, tmp_path, monkeypatch, capsys) -> None:
    monkeypatch.setenv("QUORATE_HOME", str(tmp_path / "other"))
    for options in (["--home", str(tmp_path)], ["--json", f"--home={tmp_path}"]):
        main([group, "join", *options, "missing"])
        assert "neither an existing file nor an invitation code" in capsys.readouterr().err
        assert os.environ["QUORATE_HOME"] == str(tmp_path)
