"""An outsider checks a case from its zip. The office lies in every way that we know, and the link is named."""

from __future__ import annotations

import asyncio
import base64
import dataclasses
import json
import os
from collections.abc import Callable
from importlib.util import find_spec
from random import Random
from typing import Any

import msgspec
import pytest
from msgspec.structs import replace
from tests.products.contracts.world.test_contract_calls import KEEPER
from tests.support.fakes.memory_folder import MemoryFolder
from tests.support.policy_texts import ANYTHING, authority, policy_text, rule, signed_order, signed_policy
from tests.world.jobs.test_policies import stand
from tests.world.products.offices import Office, step
from tests.world.products.witnesses import CAST, PAY, Insured
from tests.world.simulation.guests import PROGRAM
from tests.world.simulation.world import World, play

from quorate.client.credentials.store import CredentialStore
from quorate.client.keys.keyring import Keyring
from quorate.crypto.vault import Vault
from quorate.errors import BadExport, Gone, InvalidField, PolicyRefused
from quorate.model import protocols
from quorate.model.history.anchor import AnchorProof
from quorate.model.outcome import Receipt
from quorate.model.serialization.codec import decode, encode
from quorate.policy.rulebook import Rulebook
from quorate.policy.rules import Decision
from quorate.products.clauses.agent.drafts import run_builder, step_draft
from quorate.products.clauses.audit.case_check import CaseCheck, CaseRecords, check_case
from quorate.products.clauses.audit.export import Backing, proven_entries
from quorate.products.clauses.audit.export_check import ExportPins, check_export
from quorate.products.clauses.audit.links.context import Story
from quorate.products.clauses.audit.links.credentials import HeldCredentials
from quorate.products.clauses.audit.links.decision import Permit, check_permit
from quorate.products.clauses.audit.log import AuditLog
from quorate.products.clauses.audit.manifest import MANIFEST, Manifest, with_manifest
from quorate.products.clauses.audit.signed_checkpoints import NoteSigner, log_point
from quorate.products.clauses.audit.zips import unzipped, zipped
from quorate.products.clauses.client.exports import verify_case
from quorate.products.clauses.rules import log_entries as log
from quorate.products.clauses.rules.clause import Step
from quorate.products.clauses.rules.events import signed_event
from quorate.products.clauses.rules.step_files import KeptOutput
from quorate.products.clauses.rules.witness_statements import Objection, signed_testimony
from quorate.receipt.parsed_receipt import ParsedReceipt, StepFailed
from quorate.texts.in_toto import STATEMENT_TYPE
from quorate.texts.signed import SignedText, read_signed
from quorate.texts.strict_parsers import time_text
from quorate.verify import verdicts
from quorate.verify.methods import choose_proof

pytestmark = pytest.mark.slow


SECRET = b"the parcels of the farmers"
STEPS = (
    step("mirror")
    + step("parcels", "stdin", "private = true")
    + step("loss", "steps.mirror", 'private = true\ngo_on = "output.mm > 130"')
    + PAY
)
RULES = (ANYTHING, rule("not p00", deny='!job.drawn_by_ledger && offer.operator == "operator-0"'))
HAS_ARCHIVE = find_spec("pqcrypto") is not None


class Books:
    """All that the office has of its cases, and what it can make with its keys."""

    case: str
    entries: dict[int, log.Entry]
    files: dict[str, bytes]
    other_jobs: dict[str, Receipt]
    zips: dict[str, bytes]
    signer: NoteSigner
    office: Office

    def verify(self, data: bytes, **pins: str) -> CaseCheck:
        known = {"network_id": self.office.world.town.network.hex(), "log_key": self.signer.key}
        return verify_case(data, **(known | pins))

    def signed_again(self, changes: dict[str, bytes | None], signer: NoteSigner | None = None) -> bytes:
        files = unzipped(self.zips["plain"])
        head = msgspec.json.decode(files[MANIFEST] or b"", type=Manifest)
        changed = {path: files[path] for path in head.files} | changes
        listed = {path: (content, "") for path, content in changed.items() if content is not None}
        return zipped(with_manifest(head, listed, signer or self.signer))


async def other_jobs(world: World, office: Office, case: str) -> dict[str, Receipt]:
    """Real jobs that the office passes off as the step `mirror`."""
    client, clause = world.customers[0], office.agent_process.text_store.standing_clauses()[0]
    first = next(one for one in office.entries(log.StepVoted) if one.case == case)
    cause, mirror = ParsedReceipt(await client.receipt(first.job)).job.core.cause, clause.step("mirror")
    assert cause is not None

    def draft(given: bytes = b'{"mm":143}', program: bytes = PROGRAM.read_bytes(), **changes: Any) -> Any:
        made = step_draft(run_builder(mirror, program, {"stdin": given}), clause, mirror)
        return dataclasses.replace(made, **{"cause": cause, "left_open": frozenset(), **changes})

    drafts = {
        "input": draft(b'{"mm":499}'),
        "program": draft(program=PROGRAM.read_bytes() + b"\0\2\1x"),
        "proof": draft(proof=choose_proof("trust")),
        "thin": draft(demands=replace(draft().demands, allow=("thin-pool",))),
        "no cause": draft(cause=None),
        "case": draft(cause=replace(cause, case="0" * 64)),
        "step": draft(cause=replace(cause, step="loss")),
        "signatures": draft(cause=replace(cause, signed=2)),
        "rule": draft(cause=replace(cause, rule="other")),
        "labels": draft(labels=replace(draft().labels, region="BJ")),
    }
    found = {
        name: await client.receipt((await client.wait_settled(await client.submit(one))).job)
        for name, one in drafts.items()
    }
    await stand(world, ANYTHING, version=2)
    everybody = await client.wait_settled(await client.submit(draft(proof=choose_proof("quorum", 5))))
    return found | {"member": await client.receipt(everybody.job)}


@pytest.fixture(scope="module")
def books() -> Books:
    made = Books()

    async def story(world: World) -> None:
        insured = await Insured(world).begin(400_000, STEPS, sealed={"stdin": SECRET})
        await stand(world, *RULES)
        insured.follow()
        made.office = office = insured.office
        made.case = case = (await office.ended("ev-1")).case
        await asyncio.sleep(5)
        made.zips = {
            "plain": await office.export(case),
            "again": await office.export(case[:8]),
            "output": await office.export(case, ["loss.output"]),
            "all": await office.export(case, ["loss", "parcels"], archive=HAS_ARCHIVE),
        }
        for word in ("mirror", "nothing"):
            with pytest.raises(InvalidField, match=r"no private step .* loss, loss\.output, parcels"):
                await office.export(case, [word])
        files = office.agent_process.tools.files
        made.entries, made.signer = dict(enumerate(office.entries())), office.agent_process.log_writer.log.signer
        made.files = {name: files.get(name) or b"" for name in files.names()}
        made.other_jobs = await other_jobs(world, office, case)
        files.delete(office.entries(log.CaseStarted)[0].event)
        with pytest.raises(Gone):
            await office.export(case)

    play(story, **(CAST | {"providers": 5}))
    return made


def stated(report: CaseCheck) -> list[str]:
    return [link.name for link in report.links if link.standing != "shown"]


def test_one_id_walks_from_the_event_to_the_payment(books: Books) -> None:
    report = books.verify(books.zips["plain"])
    assert report.line == "valid: rain -> mirror -> parcels -> loss -> payment; 5 receipts; nothing missing"
    assert (report.case, report.paid_micro, report.end, report.owed) == (books.case, 143_000, "paid", None)
    said = {link.name: link.sentence for link in report.links}
    assert '1 of 5 providers left out by togo@1, rule "not p00"' in said["mirror: policy"]
    assert said["log: cosigned"].count("did:quorate:") == 3
    assert "not to the end" not in said["log: cosigned"]
    assert books.zips["again"] == books.zips["plain"]


def test_a_case_is_checked_by_the_count_that_decides_jobs(books: Books, monkeypatch: pytest.MonkeyPatch) -> None:
    assert books.verify(books.zips["plain"]).outcome == "valid"
    count = verdicts.count
    monkeypatch.setattr(verdicts, "count", lambda votes, size, _: count(votes, size, size + 1))
    report = books.verify(books.zips["plain"])
    assert report.outcome == "invalid"
    assert "pay: approval" in report.line  # the steps are checks, and only the cover's call is a vote
    assert "the verdict does not follow" in report.line


def test_a_private_value_is_only_stated_until_its_owner_discloses_it(books: Books) -> None:
    plain, output, whole = (books.verify(books.zips[name]) for name in ("plain", "output", "all"))
    assert stated(output) == ["parcels: input", "parcels: result", "loss: input"]
    assert stated(plain) == [*stated(output), "loss: result", "loss: go_on", "pay: amount"]
    assert (stated(whole), whole.outcome) == ([], "valid")
    assert "any input" in " ".join(output.trust)
    assert "any input" not in " ".join(whole.trust)
    for name, is_in in (("plain", False), ("output", False), ("all", True)):
        content = b"".join(filter(None, unzipped(books.zips[name]).values()))
        assert (SECRET in content, SECRET[::-1] in content) == (is_in, is_in)


def test_without_both_pins_a_zip_is_not_valid(books: Books) -> None:
    data, other = books.zips["plain"], NoteSigner(books.signer.name, bytes(32))
    assert books.verify(data, log_key="").outcome == books.verify(data, network_id="").outcome == "unauthenticated"
    assert "different network" in books.verify(data, network_id="0" * 64).line
    assert "different log" in books.verify(books.signed_again({}, other)).line
    assert "not signed with the given archive key" in books.verify(data, archive_key="0" * 64).line
    with pytest.raises(InvalidField, match="not the public key of a log"):
        books.verify(data, log_key="key")


def test_any_changed_byte_is_named_by_its_file(books: Books) -> None:
    files, dice = {name: content for name, content in unzipped(books.zips["all"]).items() if content}, Random(1)
    assert len(files) > 60
    for name, content in files.items():
        at = dice.randrange(len(content))
        changed = content[:at] + bytes([content[at] ^ 1 << dice.randrange(8)]) + content[at + 1 :]
        report = books.verify(zipped({**unzipped(books.zips["all"]), name: changed}))  # type: ignore[dict-item]
        assert (report.outcome, report.line) == ("invalid", f"INVALID: {name}: this file was changed")


def test_a_file_that_is_missing_or_added_is_refused_also_if_the_office_signs_that(books: Books) -> None:
    files = {name: content or b"" for name, content in unzipped(books.zips["plain"]).items()}
    for name in ("checkpoint", "manifest.json", "manifest.sig", "statements/1-loss.json"):
        with pytest.raises(BadExport, match=f"{name}: the case export is incomplete: a required file is missing"):
            books.verify(zipped({path: content for path, content in files.items() if path != name}))
    for data, said in (
        (
            zipped(files | {"readme": b"all is well"}),
            "readme: the exported zip contains a file that is not in the manifest",
        ),
        (books.signed_again({"readme": b"all is well"}), "readme: the exported zip contains a file that is not part"),
        (books.signed_again({f"files/{log.file_name(b'x')}": b"x"}), "is not part of the case"),
        (
            books.signed_again({"anchor.cbor": None}),
            "anchor.cbor: the case export is incomplete: a required file is missing",
        ),
    ):
        with pytest.raises(BadExport, match=said):
            books.verify(data)


def test_the_office_cannot_sign_another_history_or_another_statement(books: Books) -> None:
    files = {name: content or b"" for name, content in unzipped(books.zips["plain"]).items()}
    entries = {index: log.entry_bytes(entry) for index, entry in books.entries.items()}
    last = max(entries)
    entries[last] = log.entry_bytes(replace(books.entries[last], reason="all is well"))
    second = AuditLog(MemoryFolder(), books.signer)
    second.append(0, list(entries.values()))
    backing = Backing(second, books.office.world.town.genesis, decode(files["anchor.cbor"], AnchorProof))
    forked = {path: content for path, (content, _) in proven_entries(entries, backing).items()}
    statement = books.signer.envelope(STATEMENT_TYPE, b"{}").to_bytes()
    for changes, line in (
        (forked, "anchor.cbor: the ledger has a different history"),
        (
            {f"entries/{last:012}.json": entries[last]},
            f"entries/{last:012}.json: entry {last}: the inclusion proof is invalid: the entry is not at this index",
        ),
        ({"statements/1-loss.json": statement}, "statements/1-loss.json: the in-toto statement differs"),
        ({"cosigned/1.proof": base64.b64encode(bytes(32))}, "cosigned/1.json: log "),
    ):
        assert books.verify(books.signed_again(dict(changes))).line.startswith(f"INVALID: {line}")


def test_a_dsse_library_verifies_the_statements(books: Books) -> None:
    from securesystemslib.dsse import Envelope
    from securesystemslib.exceptions import VerificationError
    from securesystemslib.signer import SSlibKey

    files = unzipped(books.zips["plain"])
    key = SSlibKey(books.signer.key, "ed25519", "ed25519", {"public": log_point(books.signer.key).hex()})
    mirror, loss = (
        Envelope.from_dict(json.loads(files[f"statements/1-{name}.json"] or b"")) for name in ("mirror", "loss")
    )
    assert mirror.verify([key], 1) == loss.verify([key], 1) == {key.keyid: key}
    made = json.loads(mirror.payload)["subject"][0]["digest"]
    assert f"files/{made['sha256']}" in files
    assert made in [one["digest"] for one in json.loads(loss.payload)["predicate"]["materials"]]
    loss.payload += b" "
    with pytest.raises(VerificationError):
        loss.verify([key], 1)


@pytest.mark.skipif(not HAS_ARCHIVE, reason="needs pqcrypto")
def test_the_seal_holds_even_if_the_key_of_the_log_is_broken(books: Books) -> None:
    files = {name: content or b"" for name, content in unzipped(books.zips["all"]).items()}
    key = json.loads(files[MANIFEST])["archive_key"]
    assert books.verify(books.zips["all"], archive_key=key).outcome == "valid"
    files[MANIFEST] += b" "
    digests = json.dumps({name: log.file_name(files[name]) for name in (MANIFEST, "archive.sig")}).encode()
    files["manifest.sig"] = books.signer.envelope(
        read_signed(files["manifest.sig"], None).payload_type, digests
    ).to_bytes()
    assert books.verify(zipped(files), archive_key=key).line == "INVALID: archive.sig: the archive signature is invalid"


# The office writes a log of lies


class Liar:
    """Changes entries and files before they are in any log."""

    def __init__(self, books: Books) -> None:
        self.books, self.entries, self.files = books, dict(books.entries), dict(books.files)

    def at(self, kind: type, name: str = "") -> int:
        fitting = (at for at, one in self.entries.items() if isinstance(one, kind))
        return next(at for at in fitting if name in ("", getattr(self.entries[at], "step", "")))

    def change(self, kind: type, name: str = "", /, **changes: Any) -> None:
        at = self.at(kind, name)
        self.entries[at] = replace(self.entries[at], **changes)

    def get(self, kind: type, name: str = "") -> Any:
        return self.entries[self.at(kind, name)]

    def put(self, content: bytes) -> str:
        self.files[log.file_name(content)] = content
        return log.file_name(content)

    def cut(self, kind: type, name: str = "") -> None:
        """Leaves out this entry and all after it."""
        self.entries = {at: one for at, one in self.entries.items() if at < self.at(kind, name)}

    def end(self, kind: type, name: str, end: str) -> None:
        ended = replace(self.get(log.CaseEnded), end=end)
        self.cut(kind, name)
        self.entries[999] = ended

    def event(self, sender: Any = None, data: object = None, **more: str) -> None:
        old = json.loads(read_signed(self.files[self.get(log.CaseStarted).event], None).payload)
        payload = json.dumps(old | more | {"data": data or old["data"]}).encode()
        self.change(
            log.CaseStarted, event=self.put(signed_event(payload, sender or self.books.office.met, 0).to_bytes())
        )

    def job(self, name: str) -> None:
        job = ParsedReceipt(receipt := self.books.other_jobs[name]).job_id.hex()
        self.change(log.StepSubmitted, "mirror", job=job)
        self.change(log.StepVoted, "mirror", job=job, receipt=self.put(encode(receipt)))

    def output(self, name: str) -> None:
        kept = KeptOutput.of(self.files[self.get(log.StepVoted, name).output], private=name != "mirror")
        other = kept._replace(canonical=encode(replace(kept.output, stdout=b'{"mm":499}')))
        self.change(log.StepVoted, name, output=self.put(other.file))

    def input(self, name: str, content: bytes) -> None:
        (given,) = self.get(log.StepSubmitted, name).inputs
        self.change(log.StepSubmitted, name, inputs=(replace(given, digest=self.put(content)),))

    def unsigned_clause(self) -> None:
        text = replace(read_signed(self.files[self.get(log.TextPublished).envelope], None), signatures=())
        self.change(log.TextPublished, envelope=self.put(text.signed_by(authority("x")).to_bytes()))

    def withdrawn_clause(self) -> None:
        self.entries = {2 * at: one for at, one in self.entries.items()}
        start = self.get(log.CaseStarted)
        self.entries[self.at(log.CaseStarted) - 1] = log.TextWithdrawn(
            at_ms=0, labels=start.labels, digest=start.clause
        )

    def question(self, **job: str) -> None:
        asked = json.loads(self.files[self.get(log.StepJudged, "loss").question])
        self.change(log.StepJudged, "loss", question=self.put(json.dumps(asked | {"job": asked["job"] | job}).encode()))

    def later(self, by_ms: int) -> None:
        """Dates the event and all entries so much later."""
        self.event(time=time_text(self.get(log.CaseStarted).at_ms + by_ms))
        self.entries |= {at: replace(one, at_ms=one.at_ms + by_ms) for at, one in self.entries.items() if at}

    def published(self, text: SignedText, kind: Any, name: str, before: int) -> None:
        self.entries = {at + (at >= before): one for at, one in self.entries.items()}
        more = {"text": kind, "name": name, "digest": text.digest, "envelope": self.put(text.to_bytes())}
        self.entries[before] = replace(self.get(log.TextPublished), **more)

    def withdrawn_order(self) -> None:
        start, policy = self.at(log.CaseStarted), policy_text(ANYTHING, head="quota = { TG = 1 }", of="ab")
        order = signed_order(self.entries[start].at_ms + 60_000, "ab")
        self.entries = {at + (at >= start): one for at, one in self.entries.items()}
        self.entries[start] = log.TextWithdrawn(at_ms=0, labels=log.NO_LABELS, digest=order.digest)
        self.published(order, "order", "flood", start)
        self.published(signed_policy(policy, "ab"), "policy", "togo", start)

    def check(self) -> CaseCheck:
        entries = {at: log.entry_bytes(one) for at, one in self.entries.items()}
        return check_case(CaseRecords(entries, self.files.get, self.books.office.world.town.network), self.books.case)


LIES: list[tuple[str, Callable[[Liar], object]]] = [
    ("log: entry 0: the log's owner has not", lambda lie: lie.change(log.LogOpened, owner="did:quorate:" + "0" * 64)),
    ("clause: flood@1: only 0 of 1 authorities", Liar.unsigned_clause),
    ("clause: flood@1 was not published, or was no longer in force", Liar.withdrawn_clause),
    ("trigger: sender:", lambda lie: lie.event(lie.books.office.owner)),
    ("trigger: region:", lambda lie: lie.event(region="BJ")),
    ("trigger: time:", lambda lie: lie.event(time="2020-01-01T00:00:00Z")),
    ("trigger: the event does not meet", lambda lie: lie.event(data={"mm": 120})),
    ("trigger: data: event.data.mm is missing", lambda lie: lie.event(data={"cm": 143})),
    ("trigger: the entry specifies a different event", lambda lie: lie.event(id="ev-2")),
    (
        "trigger: the case id does not match",
        lambda lie: (lie.event(id="ev-2"), lie.change(log.CaseStarted, event_id="ev-2")),
    ),
    ("trigger: the event is not the file", lambda lie: lie.files.update({lie.get(log.CaseStarted).event: b"{}"})),
    ("trigger: the records cannot be parsed", lambda lie: lie.change(log.CaseStarted, at_ms=2**62)),
    ("mirror: input: stdin does not come from", lambda lie: lie.event(data={"mm": 499})),
    ("mirror: run: the ledger dates the job", lambda lie: lie.later(3_600_000)),
    ("mirror: policy: the agent's owner withdrew a policy", Liar.withdrawn_order),
    (
        "loss: policy: the audit log entry lists different policies",
        lambda lie: lie.change(log.StepJudged, "loss", policies=()),
    ),
    ("mirror: policy: the entry differs", lambda lie: lie.change(log.StepJudged, "mirror", providers=5, left_out={})),
    ("mirror: policy: the step is allowed", lambda lie: lie.change(log.StepJudged, "mirror", allowed=False)),
    (
        "loss: policy: the policy was evaluated with a different data_class",
        lambda lie: lie.question(data_class="public"),
    ),
    ("mirror: input: the job received a different input", lambda lie: lie.job("input")),
    ("mirror: run: the job ran a different module", lambda lie: lie.job("program")),
    ("mirror: run: the clause requires a quorum", lambda lie: lie.job("proof")),
    ("mirror: run: the job allows thin-pool", lambda lie: lie.job("thin")),
    ("mirror: run: the job refers to no clause", lambda lie: lie.job("no cause")),
    ("mirror: run: the job specifies a different case", lambda lie: lie.job("case")),
    ("mirror: run: the job specifies a different attempt or step", lambda lie: lie.job("step")),
    ("mirror: run: the job specifies a different count", lambda lie: lie.job("signatures")),
    ("mirror: run: the job has different labels", lambda lie: lie.job("labels")),
    ("mirror: members: the receipt cites a different rule", lambda lie: lie.job("rule")),
    ("mirror: members: the member", lambda lie: lie.job("member")),
    ("mirror: run: 3 members have agreed, not 9", lambda lie: lie.change(log.StepVoted, "mirror", agreed=9)),
    ("mirror: run: the receipt of mirror is missing", lambda lie: lie.change(log.StepVoted, "mirror", receipt=None)),
    ("mirror: result: result: this output is not the accepted", lambda lie: lie.output("mirror")),
    ("loss: result: result: this output is not the accepted", lambda lie: lie.output("loss")),
    ("loss: input: stdin does not come from steps.mirror", lambda lie: lie.input("loss", b"other")),
    ("parcels: input: the job received a different input", lambda lie: lie.input("parcels", bytes(32) + b"other")),
    (
        "pay: amount: the payment requests 0.499 credits, but the clause gives 0.143 credits",
        lambda lie: lie.change(log.PaymentAsked, amount_micro=499_000),
    ),
    ("pay: amount: the receiver", lambda lie: lie.change(log.PaymentAsked, to="0" * 64)),
    (
        "pay: amount: the payment is requested from a different contract",
        lambda lie: lie.change(log.PaymentAsked, contract="0" * 64),
    ),
    (
        "pay: amount: the payment is requested for a different event",
        lambda lie: lie.change(log.PaymentAsked, event="0" * 64),
    ),
    ("pay: amount: the payment's trail", lambda lie: lie.change(log.StepVoted, "loss", reason="added later")),
    (
        "pay: approval: the receipt belongs to a different witness",
        lambda lie: lie.change(log.PaymentApproved, witness="x"),
    ),
    ("pay: payment: the transfer on the ledger differs", lambda lie: lie.change(log.PaymentMade, amount_micro=499_000)),
    ("pay: payment: no receipt shows", lambda lie: lie.entries.pop(lie.at(log.PaymentMade) - 1)),
    ("end: the clause owes a payment", lambda lie: lie.end(log.PaymentAsked, "pay", "done")),
    (
        "end: the case ends as not met, but no condition was false",
        lambda lie: lie.end(log.StepJudged, "pay", "not met"),
    ),
    ("end: no witness has objected", lambda lie: lie.end(log.StepJudged, "pay", "stopped")),
    ("end: the way the case ends does not match the payments", lambda lie: lie.end(log.PaymentMade, "pay", "paid")),
    ("end: the step loss is missing", lambda lie: lie.end(log.StepJudged, "loss", "done")),
]


@pytest.mark.parametrize(("line", "tell"), LIES, ids=[line for line, _ in LIES])
def test_the_first_link_that_fails_is_named(books: Books, line: str, tell: Callable[[Liar], object]) -> None:
    tell(liar := Liar(books))
    report = liar.check()
    assert report.line.startswith(f"INVALID: {line}")
    assert (report.outcome, report.links[-1].standing, report.owed) == ("invalid", "broken", None)


def test_an_entry_that_is_left_out_is_noticed(books: Books) -> None:
    """Only the first approval can go: the ledger has paid with or without that entry."""
    unnoticed = []
    for index, entry in books.entries.items():
        (liar := Liar(books)).entries.pop(index)
        unnoticed += [entry] * ("nothing missing" in liar.check().line)
    assert unnoticed == [Liar(books).get(log.PaymentApproved)]


def test_an_objection_of_the_office_to_itself_does_not_show_that_witnesses_have_stopped_a_case(books: Books) -> None:
    judged, at = (liar := Liar(books)).get(log.StepJudged, "pay"), liar.at(log.StepJudged, "pay")
    liar.end(log.StepJudged, "pay", "stopped")
    heading = {name: getattr(judged, name) for name in ("case", "attempt", "step", "rule")}
    said = signed_testimony(Objection(log=books.signer.key, **heading), books.office.owner)
    more = {"at_ms": judged.at_ms, "labels": judged.labels, "witness": books.office.names["office"]}
    liar.entries[at] = log.StepObjected(**heading, **more, envelope=liar.put(said))
    assert stated(liar.check()) == ["end"]


def test_a_credential_in_its_offer_excuses_no_member_that_a_rule_refuses_for_another_reason(books: Books) -> None:
    exam = ParsedReceipt(books.other_jobs["member"])
    exam.offers.update({one: replace(offer, credentials=(bytes(32),)) for one, offer in exam.offers.items()})
    story = Story(CaseRecords({}, books.files.get, books.office.world.town.network), {})

    def check(refusing: str) -> None:
        book = Rulebook.of([signed_policy(policy_text(ANYTHING, refusing, head='issuers = ["did:web:x.example"]'))])
        check_permit(story, Permit(book, 0, 0, Decision(True, "togo@1", "anything"), HeldCredentials()), exam)

    check(rule("in TG", deny='offer.proven.region != "TG"'))
    assert "no credential of 5" in story.links[-1].sentence
    with pytest.raises(StepFailed, match="not p00"):
        check(RULES[1])


def test_a_witness_learns_whether_the_amount_was_worked_out(books: Books) -> None:
    asked = (liar := Liar(books)).get(log.PaymentAsked)
    liar.cut(log.PaymentApproved)
    assert (liar.check().owed, liar.check().is_owed_shown) == (asked, True)
    del liar.files[liar.get(log.StepVoted, "loss").output]
    assert (liar.check().owed, liar.check().is_owed_shown) == (asked, False)


def test_a_call_that_one_provider_decides_needs_the_word_of_the_signers(monkeypatch: pytest.MonkeyPatch) -> None:
    async def story(world: World) -> None:
        office, call = await Office(world).start(), '[[step]]\nname = "keep"\ncall = "keeper.keep"\n'
        pins = {"network_id": world.town.network.hex(), "log_key": office.agent_process.log_writer.log.key}
        office.names["keeper"] = await world.customers[0].deploy(KEEPER, proof=choose_proof("trust"))
        with pytest.raises(PolicyRefused, match='proof = "trust"'):
            await office.enact(call)
        with monkeypatch.context() as patch:  # as an agent without the rule
            patch.setattr(Step, "accepts_contract", lambda *_: True)
            await office.enact(call)
            unchecked = await office.export((await office.ended("ev-1")).case)
        assert "one provider alone decided" in verify_case(unchecked, **pins).line
        with monkeypatch.context() as patch:  # as under an earlier protocol
            patch.setitem(protocols.RULES, protocols.NEWEST, protocols.RULES[15])
            assert verify_case(unchecked, **pins).outcome == "valid"
        jobs = len(world.jobs.states)
        assert ((await office.ended("ev-2")).state, len(world.jobs.states)) == ("denied", jobs)
        await office.enact(call + 'proof = "trust"\n', version=2)
        done = await office.ended("ev-3")
        assert (done.state, verify_case(await office.export(done.case), **pins).outcome) == ("done", "valid")

    play(story, providers=4)


def test_every_kind_of_trigger_and_end_is_exported() -> None:
    async def story(world: World) -> None:
        office, client = await Office(world).start(), world.customers[0]

        async def line(case: str) -> str:
            data, key = await office.export((await office.wait(case)).case), office.agent_process.log_writer.log.key
            return verify_case(data, network_id=world.town.network.hex(), log_key=key).line

        office.names["keeper"] = await client.deploy(KEEPER)
        await office.enact(step("there") + step("back", "steps.there", 'go_on = "output.mm > 130"'))
        await office.enact('[[step]]\nname = "keep"\ncall = "keeper.keep"', 'after = "flood"', name="then")
        dry = (await office.ended("ev-1", {"mm": 125})).case
        assert await line(dry) == "valid: rain -> there -> back -> not met; 2 receipts; nothing missing"
        await office.rewind(dry, "back", "once more")
        assert await line(dry) == "valid: rain -> there -> back -> not met; 3 receipts; nothing missing"
        await office.ended("ev-2")
        (after,) = (await office.cases("then")).cases
        assert await line(after.case) == "valid: flood -> keep; 3 receipts; nothing missing"
        await stand(world, rule("never", deny="true"))
        await office.enact(step("tick"), 'every = "* * * * *"\nmissed = "last"', name="clock")
        await asyncio.sleep(62)
        assert (
            await line((await office.cases("clock")).cases[0].case)
            == "valid: schedule -> denied; 0 receipts; nothing missing"
        )

    play(story, providers=4)


def test_credentials_are_checked_as_of_the_decision() -> None:
    pytest.importorskip("openvc")

    async def story(world: World) -> None:
        office = await Office(world).start()
        tools = office.agent_process.tools
        Keyring(tools.folder.parents[1] / "university").begin(authority("university"), Vault.generate(os.urandom))
        university = CredentialStore(tools.folder.parents[1], "university", tools.clock.now_ms)
        issuer = university.issuer(web="did:web:university.example").issuer
        held = university.issue("model", PROGRAM.read_bytes(), {})
        await office.enact(step("model", more=f'credentials = [{{ type = "model", from = ["{issuer}"] }}]'))
        case = (await office.ended("ev-1")).case
        await asyncio.sleep(60)
        university.revoke(held.id)
        data, pins = await office.export(case), ExportPins(world.town.network, office.agent_process.log_writer.log.key)
        own = tools.trust_folder.trust()
        assert stated(check_export(data, pins)) == ["model: credentials"]  # its keys come from the office
        known = check_export(data, pins._replace(trust=own))
        assert (known.outcome, stated(known)) == ("valid", [])

        def line(later_ms: int = 0, **changes: Any) -> str:
            entries = office.entries()
            at = entries.index(decision := office.entries(log.StepJudged)[0])
            entries[at] = replace(decision, at_ms=decision.at_ms + later_ms, **changes)
            records = CaseRecords(dict(enumerate(map(log.entry_bytes, entries))), tools.files.get, tools.network, own)
            return check_case(records, case).line

        assert line(credentials=()) == (
            "INVALID: model: credentials: reverse.wasm: the program has no credential of the type model from an "
            "issuer that the clause accepts"
        )
        assert line(120_000).startswith(f"INVALID: model: credentials: credential {held.id}: the credential is revoked")

        # The office uses a revoked credential with an old list, and dates the whole case before the revocation.
        old = min(own.lists, key=lambda one: one.fields.issued_ms)
        await asyncio.sleep(60)
        for path in tools.trust_folder.path.glob("*.list"):
            if path.read_text() != old.token:
                path.unlink()
        second = (await office.ended("ev-2", time=time_text(old.fields.issued_ms))).case
        dated = (replace(one, at_ms=min(one.at_ms, old.fields.issued_ms)) for one in office.entries())
        records = CaseRecords(dict(enumerate(map(log.entry_bytes, dated))), tools.files.get, tools.network, own)
        (link,) = (one for one in check_case(records, second).links if one.standing != "shown")
        assert (link.name, link.sentence.endswith(f"the end of the credential {held.id}")) == ("model: date", True)

    play(story)
