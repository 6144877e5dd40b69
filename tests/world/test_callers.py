"""Ann and Ben use one node, each limited to one account. Ben asks every verb about what is Ann's."""

from __future__ import annotations

from itertools import product
from pathlib import Path
from typing import Any
from unittest.mock import patch

import msgspec
import pytest
from tests.support.values import made
from tests.world.authority import WITH_AUTHORITY, join, newcomer
from tests.world.customers import InnerDoor, customer
from tests.world.world import World, play

from quorate.client.client import Client
from quorate.client.connection import HttpAnswer
from quorate.client.courier import Courier, request_of
from quorate.doors import verbs
from quorate.doors.openapi import document
from quorate.doors.problems import error_of
from quorate.doors.verbs import OWNER, VERBS, BlobName, Caller, JobName, NamedBlob, Verb, Who
from quorate.errors import PolicyRefused, UnknownBlob, UnknownData, UnknownJob
from quorate.language.assembler import assemble
from quorate.model.admission_views import InvitationOrder, RemovalOrder
from quorate.model.dataset import ChunkList
from quorate.model.submission import JobIds
from quorate.model.units import JobId
from quorate.model.views import Ids

CONTRACT = assemble(".memory 64\n.cycles 100\n.state 64\n.func one() -> 1\n PUSH 1\n RET\n")
BY_NAME = (verbs.status, verbs.events, verbs.live, verbs.explain, verbs.cancel, verbs.result, verbs.receipt)
SERVICE = (verbs.drain, verbs.resume, verbs.leave)
"""These go to a provider, because the founder cannot leave."""
REFUSALS = {
    **dict.fromkeys(SERVICE, PolicyRefused),
    **dict.fromkeys((*BY_NAME, verbs.draws, verbs.wrap, verbs.wait), UnknownJob),
    **dict.fromkeys((verbs.submit, verbs.deploy, verbs.has_blob), PolicyRefused),
    **dict.fromkeys((verbs.check_chunk, verbs.put_chunk, verbs.get_block), UnknownData),
    **dict.fromkeys((verbs.invite, verbs.invitations, verbs.revoke_invitation, verbs.remove_member), PolicyRefused),
    verbs.get_blob: UnknownBlob,
    verbs.move: PolicyRefused,
}
FILTERED = (verbs.held_data, verbs.listing, verbs.missing_blobs)
CHANGING = (verbs.hold_data, verbs.release_data)
"""Ann asks these last, because they take her data set away."""
Answers = dict[tuple[str, Verb[Any, Any]], HttpAnswer]


def users(world: World, folder: Path) -> list[Client]:
    town = world.town
    found = {name: town.identities[name] for name in town.customers}
    return [
        customer(world.nodes[0], keys, town.genesis, folder / name, town.dice(f"{name} alone"), Caller(keys.node_id))
        for name, keys in found.items()
    ]


async def questions_of(ann: Client, world: World) -> dict[Verb[Any, Any], Any]:
    """Ann runs a private job and deploys a contract. Returns a question about them for each verb."""
    with patch.object(Courier, "ask", autospec=True, side_effect=Courier.ask) as heard:
        draft = world.draft(b"secret", private=True)
        job = await ann.submit(draft)
        assert (await ann.wait(job)).decrypt() == b"terces"
        await ann.logs(job)
        assert (await ann.result(job)).decrypt() == b"terces"
        await ann.contract(await ann.deploy(CONTRACT))
        await ann.add_data(__file__)
        await ann.list()
        await ann.add_stake(1)
        await ann.account()
    asked = {call.args[1]: call.args[2] for call in heard.call_args_list}
    blob: BlobName = asked[verbs.get_blob]
    invitation = await world.customers[0].invite()
    await join(world, invitation.line, newcomer("late"))
    return asked | {
        **dict.fromkeys((verbs.invitations, verbs.members)),
        verbs.invite: InvitationOrder(),
        verbs.revoke_invitation: verbs.invitation_named(invitation.id),
        verbs.remove_member: RemovalOrder("late"),
        **dict.fromkeys(BY_NAME, JobName(job)),
        **dict.fromkeys((verbs.network, verbs.node_state, verbs.ledger_state, verbs.genesis, verbs.problems)),
        verbs.draws: JobIds(jobs=(JobId(bytes.fromhex(job)),), wait_ms=0),
        verbs.held_data: None,
        verbs.get_block: asked[verbs.check_chunk],
        # Ann's label: Ben asks first, and neither replaces nor removes her set.
        verbs.hold_data: msgspec.structs.replace(asked[verbs.hold_data], chunks=made(ChunkList)),
        verbs.release_data: verbs.DataLabel(asked[verbs.hold_data].label.hex()),
        verbs.has_blob: blob,
        verbs.missing_blobs: Ids((blob.digest,)),
        verbs.put_blob: NamedBlob(blob.digest, await InnerDoor(world.nodes[0]).ask(verbs.get_blob, blob)),
    }


@pytest.fixture(scope="module")
def answers(tmp_path_factory: pytest.TempPathFactory) -> Answers:
    found: Answers = {}

    async def story(world: World) -> None:
        ann, ben = users(world, tmp_path_factory.mktemp("keys"))
        asked = await questions_of(ann, world)
        callers = {"ben": Caller(ben.parties.requester), "ann": Caller(ann.parties.requester), "owner": OWNER}
        for name, caller in callers.items():
            door = InnerDoor(world.nodes[0], caller)
            for verb in (verb for verb in VERBS if verb not in SERVICE and (name == "ben" or verb not in CHANGING)):
                found[name, verb] = await door._answer(verb.method, *request_of(verb, asked[verb]), 30)
        for name, verb in product(("ann", "owner"), CHANGING):
            door = InnerDoor(world.nodes[0], callers[name])
            found[name, verb] = await door._answer(verb.method, *request_of(verb, asked[verb]), 30)
        for name, verb in product(callers, SERVICE):
            door = InnerDoor(world.computers["p00"], callers[name])
            found[name, verb] = await door._answer(verb.method, *request_of(verb, None), 30)

    play(story, providers=4, nodes=2, roles=WITH_AUTHORITY)
    return found


@pytest.mark.parametrize("verb", VERBS, ids=lambda verb: verb.name)
def test_who_may_ask_gets_the_status_of_the_document(answers: Answers, verb: Verb[Any, Any]) -> None:
    allowed = {Who.ANYBODY: ("owner", "ann", "ben"), Who.OWN: ("owner", "ann"), Who.OWNER_ONLY: ("owner",)}
    status, promised = next(iter(document()["paths"][verb.path][verb.method.lower()]["responses"].items()))
    for name in allowed[verb.who]:
        answer = answers[name, verb]
        assert (answer.status, bool(answer.body)) == (int(status), "content" in promised), answer


@pytest.mark.parametrize("verb", REFUSALS, ids=lambda verb: verb.name)
def test_another_account_is_refused(answers: Answers, verb: Verb[Any, Any]) -> None:
    status, body = answers["ben", verb]
    assert type(error_of(body, status)) is REFUSALS[verb]


def test_lists_say_nothing_about_another_account(answers: Answers) -> None:
    def count(name: str, verb: Verb[Any, Any], field: str) -> int:
        return len(msgspec.json.decode(answers[name, verb].body)[field])

    assert [count(name, verbs.listing, "jobs") for name in ("owner", "ann", "ben")] == [1, 1, 0]
    assert [count(name, verbs.missing_blobs, "digests") for name in ("owner", "ben")] == [0, 1]
    (hers,) = msgspec.json.decode(answers["ann", verbs.held_data].body)
    assert hers["size_bytes"]
    assert hers not in msgspec.json.decode(answers["ben", verbs.held_data].body)


def test_every_verb_that_is_not_for_anybody_has_its_refusal() -> None:
    assert {verb for verb in VERBS if verb.who is not Who.ANYBODY} == {*REFUSALS, *FILTERED}


def test_a_running_job_of_another_account_looks_like_no_job_and_goes_on(tmp_path: Path) -> None:
    async def story(world: World) -> None:
        ann, ben = users(world, tmp_path)
        draft = world.draft(b"abc")
        job = await ann.submit(draft)
        said = []
        for name in (job, job[:16] + "0" * 48, job[:8]):
            with pytest.raises(UnknownJob) as refusal:
                await ben.cancel(name)
            said.append(str(refusal.value))
        assert said[0] == said[1]
        assert not (await ann.status(job[:8])).ended
        assert (await ann.wait(job)).decrypt() == b"cba"

    play(story, providers=3, nodes=2)
