"""The endpoints of an agent that need no account, asked by strangers, and by senders and witnesses who sign
nonsense."""

from __future__ import annotations

import asyncio
import contextlib
import json
from random import Random
from types import SimpleNamespace
from typing import Any

import pytest
from tests.support.long_mode import sample
from tests.world.products.witnesses import CAST, Insured, until
from tests.world.simulation.world import World, play

from quorate.api import routes
from quorate.errors import QuorateError
from quorate.model.units import MIB
from quorate.products.clauses.api import clauses, logs, witnesses
from quorate.products.clauses.api.agent_relay import RELAY
from quorate.products.clauses.rules.witness_statements import TESTIMONY_TYPE
from quorate.texts.signed import EVENT_TYPE, read_signed, sign
from quorate.texts.strict_parsers import json_bytes

pytestmark = pytest.mark.slow


ODD = (None, True, -1, 0, 2, 2**32, 2**63, 1e308, "", "0000", "pay", "late", "AAAA", "\n\n", "\u2014 a b\n", [], {})
TIMES = ("0001-01-01T00:00:00+23:59", "9999-12-31T23:59:59-23:59", "2030-02-30T00:00:00Z")


def altered(value: Any, dice: Random) -> Any:
    if isinstance(value, dict) and value:
        key = dice.choice(sorted(value))
        return value | {key: altered(value[key], dice)}
    if isinstance(value, list) and value and dice.randrange(2):
        return [altered(value[0], dice)] * dice.randrange(1, 3)
    if isinstance(value, str) and value and dice.randrange(3):
        at = dice.randrange(len(value))
        return dice.choice((value[:at], value[:at] + dice.choice("Aa0/+ \n") + value[at + 1 :], "A" * len(value)))
    return dice.choice(ODD + TIMES)


def test_no_signed_nonsense_finds_the_agent_at_a_loss() -> None:
    async def story(world: World) -> None:
        insured, dice, heard = await Insured(world).begin(10**6), Random(1), {}
        office, (ann, ben, _) = insured.office, insured.witnesses
        ask = office.ask

        async def listening(verb: Any, question: Any) -> Any:
            heard[verb.name] = (verb, question)
            return await ask(verb, question)

        office.ask = listening
        ann.follow(insured.envelope)
        case = (await office.report("ev")).case
        await until(lambda: ann.said("approved"))
        await ann.kill()
        office.ask = ask
        signed = [one for one in heard.values() if isinstance(one[1], bytes)]
        about = {"kind": "objection", "log": office.agent_process.log_writer.log.key, "case": case, "attempt": 1}
        objection = sign(TESTIMONY_TYPE, json_bytes(about | {"step": "pay", "rule": "no"}), ben.identity)
        signed.append((witnesses.object_to_step, objection.to_bytes()))
        assert len(signed) == 5
        office.agent_process.cases.open_max = 0
        for _ in range(sample(100, large=400)):
            verb, envelope = dice.choice(signed)
            kind, signer = (EVENT_TYPE, office.met) if verb is clauses.send_event else (TESTIMONY_TYPE, ben.identity)
            payload = json_bytes(altered(json.loads(read_signed(envelope, None).payload), dice))
            for one, question in (
                (verb, sign(kind, payload, signer).to_bytes()),
                (verb, json_bytes(altered(json.loads(envelope), dice))),
                (logs.log_tile, logs.TileName(str(altered(dice.choice(("entries/000.p/3", "0/x001/000")), dice)))),
            ):
                with contextlib.suppress(QuorateError):
                    await office.ask(one, question)
        assert ((await office.case(case)).state, await insured.got()) == ("owed", 0)

    play(story, **CAST)


def test_strangers_who_do_not_read_their_answers_cannot_fill_the_memory(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(routes, "STRANGERS_BYTES_MAX", 4 * MIB)

    async def large_file(*_: Any) -> bytes:
        return bytes(MIB)

    async def story(world: World) -> None:
        world.nodes[0].handlers[RELAY] = SimpleNamespace(relay=large_file)
        door = routes.ApiApp(world.nodes[0].handlers)
        statuses = []

        async def stalled(message: Any) -> None:
            statuses.append(message["status"])
            await asyncio.sleep(5)
            raise ConnectionResetError

        path = f"/v1/log/files/{'0' * 64}"
        scope = {"type": "http", "method": "GET", "path": path, "query_string": b"", "headers": []}
        asking = (door.over_tcp(scope | {"client": (address, 1)}, None, stalled) for address in "aaabbc")
        await asyncio.gather(*asking, return_exceptions=True)
        assert statuses == [200, 200, 429, 200, 200, 429]

    play(story, providers=1)
