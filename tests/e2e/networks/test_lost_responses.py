"""A team's member loses a request, or the response of a real node. No job runs twice, and nothing is paid twice."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from tests.support.fakes.handlers import ECHO
from tests.support.networks.sites import answer, homes

from quorate import Job, Quorate, connect
from quorate.client.teams.tenant_join import join_tenant
from quorate.client.transport.connection import Connection, HttpAnswer
from quorate.errors import NoNetwork, PolicyRefused

pytestmark = pytest.mark.slow

WAIT_S = 240
CREDITS_MICRO = 50_000_000
DRAFT = Job.builder().wasm(ECHO).public_input(b"hello").proof("trust").build()


class Cutter:
    """Aborts the connection of the next POST to each path in `moments`, `before` or `after` the node handles it."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        self.moments: dict[str, str] = {}
        self.refusals: dict[str, Exception] = {}
        ask = Connection.ask

        async def ask_and_cut(connection: Connection, method: str, path: str, *more: Any) -> HttpAnswer:
            moment = self.moments.pop(path, "") if method == "POST" else ""
            if moment == "after":
                assert (await ask(connection, method, path, *more)).status < 400
            if moment:
                connection._writer.transport.abort()
            elif path in self.refusals:
                raise self.refusals.pop(path)
            return await ask(connection, method, path, *more)

        monkeypatch.setattr(Connection, "ask", ask_and_cut)


@pytest.fixture
def cutter(monkeypatch: pytest.MonkeyPatch) -> Iterator[Cutter]:
    cutter = Cutter(monkeypatch)
    yield cutter
    assert not cutter.moments


@pytest.fixture(scope="module")
def folder() -> Iterator[Path]:
    with homes() as folder:
        answer(folder / "owner", "localnet", "up", "--nodes", "1", "--door", "127.0.0.1:0")
        yield folder


def invite(folder: Path, name: str) -> str:
    with connect(folder / "owner") as owner:
        owner.access.add_tenant(name, credits_micro=CREDITS_MICRO)
        return owner.access.invite(name, "submitter").invitation


def join(folder: Path, name: str) -> Quorate:
    asyncio.run(join_tenant(invite(folder, name), folder / name))
    return connect(folder / name)


@pytest.mark.parametrize("moment", ["before", "after"])
def test_a_cut_submission_is_one_job_and_one_payment(folder: Path, cutter: Cutter, moment: str) -> None:
    with join(folder, f"job-{moment}") as member:
        cutter.moments["/v1/jobs"] = moment
        view = member.wait_settled(member.submit(DRAFT), WAIT_S)
        assert view.state == "completed"
        assert [listed.job for listed in member.list()] == [view.job]
        assert view.paid_micro
        assert member.account().balance_micro == CREDITS_MICRO - view.paid_micro


@pytest.mark.parametrize("moment", ["before", "after"])
def test_a_cut_join_sign_in_and_transfer_each_take_effect_once(folder: Path, cutter: Cutter, moment: str) -> None:
    cutter.moments = dict.fromkeys(("/v1/tenant-joins", "/v1/sessions", "/v1/grantees", "/v1/moves"), moment)
    with join(folder, f"money-{moment}") as member, connect(folder / "owner") as owner:
        member.send(1_000, owner.account().account)
        assert member.account().balance_micro == CREDITS_MICRO - 1_000


def test_the_key_of_an_accepted_job_is_kept_although_its_copy_is_refused(folder: Path, cutter: Cutter) -> None:
    with join(folder, "refused") as member:
        cutter.moments["/v1/jobs"] = "after"
        cutter.refusals["/v1/jobs"] = PolicyRefused("a new policy forbids the job")
        with pytest.raises(PolicyRefused, match=r"not known whether.*quorate list"):
            member.submit(DRAFT, "invoice 7")
        (accepted,) = member.list()
        assert member.submit(DRAFT, "invoice 7") == accepted.job


def test_a_cut_request_that_could_act_twice_stops_with_a_message(folder: Path, cutter: Cutter) -> None:
    with connect(folder / "owner") as owner:
        cutter.moments["/v1/tokens"] = "after"
        with pytest.raises(NoNetwork, match="not known whether the node carried out the request"):
            owner.access.new_token("once", ["jobs:read"])
        assert [token.name for token in owner.access.tokens()] == ["once"]
