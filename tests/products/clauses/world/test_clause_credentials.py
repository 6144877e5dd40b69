"""Clauses that demand credentials of their programs, and senders with a did:web."""

from __future__ import annotations

import asyncio
import json

import pytest
from tests.support.verification.evidence_bundles import proved_by
from tests.world.products.offices import FILES, Office, step
from tests.world.simulation.world import World, play

from quorate.client.credentials.store import CredentialStore
from quorate.errors import BadCredential, BadEvent, BadText, PolicyRefused, RevokedCredential
from quorate.model.responses.credential_views import CredentialCheck, CredentialOrder, PresentationOrder, StatusOrder
from quorate.products.clauses.api import credentials as verbs
from quorate.products.clauses.audit.data_subject_rights import Consents, access_export, copies_of
from quorate.products.clauses.rules import log_entries as told
from quorate.products.clauses.rules.events import signed_event

pytest.importorskip("openvc")
PROGRAM = FILES["reverse.wasm"]


def cabinet_of(office: Office, user: str) -> CredentialStore:
    tools = office.agent_process.tools
    return CredentialStore(tools.folder.parents[1], user, tools.clock.now_ms)


def demanding(issuer: str, kind: str = "model") -> str:
    return step("model", more=f'credentials = [{{ type = "{kind}", from = ["{issuer}"] }}]') + step(
        "next", "steps.model"
    )


@pytest.mark.slow
def test_a_program_without_the_demanded_credential_cannot_feed_a_clause() -> None:
    async def story(world: World) -> None:
        office = await Office(world).start()
        university, stranger = cabinet_of(office, "university"), cabinet_of(office, "stranger")
        issuer = university.issuer().issuer
        with pytest.raises(BadText, match="type"):
            await office.enact(demanding(issuer, "node"))
        await office.enact(demanding(issuer))
        stranger.issue("model", PROGRAM, {})
        university.issue("program", PROGRAM, {})
        university.issue("model", PROGRAM + b"another", {})
        await office.ended("ev-1")
        assert office.entries(told.CaseEnded)[-1].end == "denied"
        assert "reverse.wasm: a credential of the kind model is required" in office.entries(told.CaseEnded)[-1].reason
        assert not office.entries(told.StepSubmitted)

        held = university.issue("model", PROGRAM, {"reviewer": "Ama"})
        await office.ended("ev-2")
        assert office.entries(told.CaseEnded)[-1].end == "done"
        decision = office.entries(told.StepJudged)[-1]
        (dossier,) = map(office.agent_process.tools.files.public, decision.credentials)
        found = proved_by(dossier, [issuer], decision.at_ms)
        assert (found.id, found.claims) == (held.id, {})

    play(story)


def test_a_credential_that_is_revoked_in_mid_case_stops_the_next_step() -> None:
    async def story(world: World) -> None:
        office = await Office(world).start()
        university = cabinet_of(office, "university")
        held = university.issue("model", PROGRAM, {})
        await office.enact(demanding(held.issuer))
        case = (await office.report("ev-1")).case
        while not office.entries(told.StepJudged):
            await asyncio.sleep(0.001)
        university.revoke(held.id)
        await office.wait(case)
        (ended,) = office.entries(told.CaseEnded)
        assert ended.end == "denied"
        assert ended.reason.startswith(f"step next: credential {held.id} of reverse.wasm: the credential is revoked")
        assert [one.step for one in office.entries(told.StepSubmitted)] == ["model"]

    play(story)


@pytest.mark.slow
def test_a_did_web_sends_events_until_its_key_is_revoked() -> None:
    async def story(world: World) -> None:
        office, web = await Office(world).start(), "did:web:met.example"
        tools = office.agent_process.tools
        keys = tools.folder.parents[1] / "met"
        keys.mkdir()
        (keys / "identity.key").touch(0o600)
        (keys / "identity.key").write_bytes(office.met.to_bytes())
        office.names["met"] = web
        await office.enact(step("mirror"))

        def event(name: str) -> bytes:
            fields = {"specversion": "1.0", "id": name, "source": "rain/mono", "type": "rain", "region": "TG"}
            payload = json.dumps(fields | {"data": {"mm": 1}}).encode()
            return signed_event(payload, office.met, tools.now_ms(), did=web).to_bytes()

        with pytest.raises(BadEvent):
            await office.send_event(event("before its document"))
        cabinet_of(office, "met").issuer(web=web)
        await office.send_event(event("ev-1"))
        cabinet_of(office, "met").issuer(revoke_key="key-2")
        with pytest.raises(BadEvent):
            await office.send_event(event("ev-2"))
        assert [one.event_id for one in office.entries(told.EventReceived)] == ["ev-1"]

    play(story)


@pytest.mark.slow
def test_consent_limits_purpose_and_retention_and_the_log_tells_each_use() -> None:
    async def story(world: World) -> None:
        office, data = await Office(world).start(), b"Ama,maize,1200"
        farmer, files = cabinet_of(office, "farmer"), office.agent_process.tools.files
        consent = farmer.issue("consent", data, {"purposes": "insurance, research"}, days=30)
        farmer.issue("model", data, {"purposes": "advertising"})
        cabinet_of(office, "office").issue("consent", data, {"purposes": "advertising"})
        steps = step("loss", "stdin", 'private = true\npurpose = "insurance"') + step("other")
        await office.enact(steps, sealed={"stdin": data})
        case = await office.ended("ev-1")
        now_ms, entries = office.clock.now_ms(), office.entries()

        def consents() -> Consents:
            return Consents(consent.issuer, farmer.folder.held(), farmer.folder.trust())

        assert consents().require(data, "research", now_ms).id == consent.id
        for other, purpose in ((data, "advertising"), (data, "search"), (b"Kofi", "insurance")):
            with pytest.raises(PolicyRefused, match="no consent"):
                consents().require(other, purpose, now_ms)
        (copy,) = copies_of(data, entries, files.get)
        assert copy != told.file_name(data)
        assert consents().overdue(data, entries, files.get, now_ms) == []
        assert consents().overdue(data, entries, files.get, consent.expires_ms) == [copy]
        farmer.revoke(consent.id)
        assert consents().overdue(data, entries, files.get, now_ms) == [copy]
        (use,) = access_export([copy], entries, files.get).uses
        assert (use.case, use.step, use.purpose, use.private) == (case.case, "loss", "insurance", True)

    play(story)


@pytest.mark.slow
def test_the_agent_issues_presents_checks_and_revokes() -> None:
    async def story(world: World) -> None:
        office = await Office(world).start()
        order = CredentialOrder("person", office.names["met"], {"role": "auditor", "born": "1970"})
        made = await office.ask(verbs.issue_credential, order)
        assert (await office.ask(verbs.list_credentials, None)).credentials == (made,)
        shown = await office.ask(verbs.present_credential, PresentationOrder(made.id[:6], ("role",)))
        check = CredentialCheck(shown.text, ((await office.ask(verbs.issuer_papers, None)).issuer,))
        assert (await office.ask(verbs.check_credential, check)).claims == {"role": "auditor"}
        with pytest.raises(BadCredential):
            await office.ask(verbs.check_credential, CredentialCheck(made.id, check.issuers))
        papers = await office.ask(verbs.set_credential_status, StatusOrder(made.id, "revoked"))
        assert "status list" in (await office.ask(verbs.add_credential_file, papers.status_list.encode())).added
        with pytest.raises(RevokedCredential):
            await office.ask(verbs.check_credential, check)

    play(story)
