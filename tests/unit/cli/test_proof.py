"""`quorate proof` and `quorate verify FILE.proof`, with real proofs. Proving is slow, so tests share their proofs."""

from __future__ import annotations

import io
import json
import os
import random
import re
import runpy
import shutil
import signal
import subprocess
import sys
import time
from pathlib import Path

import pytest
from msgspec.structs import replace
from tests.support.long_mode import long_mode_only, sample
from tests.support.repository import ROOT
from tests.support.terminal import Cli, cli_for

import quorate.proofs as qp
from quorate import errors
from quorate.api import error_codes
from quorate.client.proofs.endorsements import ENDORSEMENT_TYPE, issuer_at, new_issuer
from quorate.client.proofs.prove import plan
from quorate.client.proofs.purposes import nonce_of, purpose_of
from quorate.crypto.digests import blob_digest
from quorate.files.proof_files import PROOF_FILE_BYTES_MAX, is_proof
from quorate.language.assembler import assemble
from quorate.language.binary import address_of
from quorate.model.contracts.stark import StarkProof
from quorate.model.serialization.codec import decode, encode
from quorate.model.users.grant import did_of
from quorate.texts.signed import SignedText, read_signed, sign
from quorate.verify.stark.statements import build_argument
from quorate.verify.stark.system import ProofSystem, shipped

pytestmark = pytest.mark.slow


EXAMPLES = ROOT / "examples" / "proofs"
INVENT = runpy.run_path(str(EXAMPLES / "invent.py"))
SHOWN = ("--arg", "years=9", "--arg", "bar=700")
SECRETS = ("--secret", "income=90000", "--secret", "debts=4000")
MAKE = ("proof", "make", "score.py", "at_least")
LINE = "at_least(income: hidden, debts: hidden, years=9, bar=700) = 1"
BETA = "beta: the proof system has not been audited"
ABOUT = "Ada Byron, 2026"
CLAUSE = f"""\
clause = "loan"
version = 1
region = "TG"
domain = "credit"
risk = "default"
authorities = ["did:quorate:{"ab" * 32}"]
needed = 1
on = {{ every = "0 6 * * *", missed = "none" }}
step = [{{ name = "pay", run = "pay.wasm" }}]
files = {{ "pay.wasm" = "{"cd" * 32}" }}
"""


def code_of(kind: type[errors.QuorateError]) -> int:
    return error_codes.TABLE[kind].exit_code


@pytest.fixture(scope="module")
def papers(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A bank has vouched for Ada, and she has proved her score for a clause. low.proof hides nothing, and says no."""
    folder = tmp_path_factory.mktemp("papers")
    shutil.copytree(EXAMPLES, folder, dirs_exist_ok=True)
    for name in ("bank.key", "other.key"):
        (folder / name).write_bytes(new_issuer().to_bytes())
        (folder / name).chmod(0o600)
    opening = qp.commit({"income": 90000, "debts": 4000})
    (folder / "ada.opening").write_bytes(opening.to_bytes())
    (folder / "ada.endorsement").write_bytes(qp.endorse(opening, ABOUT, folder / "bank.key"))
    (folder / "loan.toml").write_text(CLAUSE)
    (folder / "loan-2.toml").write_text(CLAUSE.replace("version = 1", "version = 2"))
    options = qp.ProofOptions(clause=folder / "loan.toml", nonce="first")
    ada = qp.make(folder / "score.py", "at_least", {"years": 9, "bar": 700}, opening, options)
    (folder / "ada.proof").write_bytes(ada.data)
    low = qp.make(folder / "score.py", "at_least", {"income": 1, "debts": 4000, "years": 9, "bar": 700})
    (folder / "low.proof").write_bytes(low.data)
    (folder / "rule.mhb").write_bytes(low.program)
    return folder


@pytest.fixture
def run(capfd: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch, tmp_path: Path, papers: Path) -> Cli:
    shutil.copytree(papers, tmp_path / "work")
    monkeypatch.chdir(tmp_path / "work")
    return cli_for(capfd, monkeypatch, tmp_path / "home")


def proof_in(name: str) -> StarkProof:
    return decode(Path(name).read_bytes(), StarkProof)


def restated(name: str, **fields: object) -> str:
    """The same proof under another statement."""
    proof = proof_in(name)
    Path("forged.proof").write_bytes(encode(replace(proof, statement=replace(proof.statement, **fields))))
    return "forged.proof"


def did_in(key: str) -> str:
    return did_of(issuer_at(key).node_id)


def test_a_lender_learns_that_the_score_is_reached_and_no_figure(run: Cli) -> None:
    made = run(*MAKE, "--secret", "income=1234567890123", "--secret", "debts=4000", *SHOWN)
    wrote = r"wrote score.proof, 1,024 rows, [\d,]+ KiB; nobody but this machine saw the hidden values"
    assert made.code == 0
    assert re.fullmatch(rf"proved    {re.escape(LINE)}\n{wrote}\n", made.out)
    assert all(said in made.err for said in ("does not say that it is true", BETA, "is visible in ps"))
    checked = run("verify", "score.proof", "--program", "score.mhb")
    commitment = proof_in("score.proof").statement.commitment
    assert commitment is not None
    committed = f"committed input {commitment.hex()}: the proof does not say that it is true; ask who signed it"
    assert checked == (0, f"valid: {LINE}\n{committed}\n{BETA}\n", "")
    assert (1234567890123).to_bytes(8, "little") not in Path("score.proof").read_bytes()
    assert Path("score.proof").stat().st_size == Path("ada.proof").stat().st_size, "other figures, the same size"


def test_the_lender_sees_who_vouched(run: Cli) -> None:
    vouching = ("--endorsement", "ada.endorsement", "--about", ABOUT)
    demands = ("--function", "at_least", *SHOWN, "--expect", "1", "--clause", "loan.toml", "--nonce", "first")
    done = run("verify", "ada.proof", "--program", "score.py", *demands, *vouching, "--issuer", did_in("bank.key"))
    first, committed, endorsed, beta = done.out.splitlines()
    assert (done.code, first, beta) == (0, f"valid: {LINE}", BETA)
    assert "the proof does not say that it is true" in committed
    assert re.fullmatch(rf"endorsed by {did_in('bank.key')} at \S+Z, about: {ABOUT}", endorsed)
    unnamed = run("verify", "ada.proof", "--program", "score.py", *vouching)
    assert (unnamed.code, "anybody can sign" in unnamed.out) == (error_codes.UNAUTHENTICATED, True)


@pytest.mark.parametrize(
    ("demand", "field"),
    [
        (("--function", "at_most"), "function"),
        (("--arg", "bar=701"), "arguments.bar"),
        (("--arg", "income=90000"), "arguments.income"),
        (("--arg", "age=30"), "arguments"),
        (("--expect", "0"), "output"),
        (("--expect", "1,1"), "output"),
        (("--expect", "aborted"), "output"),
        (("--clause", "loan-2.toml"), "clause"),
        (("--challenge", "loan-4711"), "challenge"),
        (("--job", "ab" * 32), "job"),
        (("--nonce", "second"), "nonce"),
        (("--commitment", "ab" * 32), "commitment"),
        (("--endorsement", "ada.endorsement", "--issuer", "did:quorate:" + "ab" * 32), "issuer"),
        (("--endorsement", "ada.endorsement", "--about", "Bob"), "about"),
        (("--endorsement", "ada.opening"), "endorsement"),
        (("--verifier-id", "ab" * 32), "verifier"),
    ],
    ids=lambda given: given if isinstance(given, str) else given[0],
)
def test_what_differs_is_named(run: Cli, demand: tuple[str, ...], field: str) -> None:
    done = run("verify", "ada.proof", "--program", "rule.mhb", *demand, "--json")
    told = json.loads(done.out)
    assert (done.code, told["outcome"], told["differs"], told["statement"]) == (12, "invalid", field, None)
    assert told["line"].startswith(f"invalid: {field}: ")


def test_a_no_is_valid_unless_a_yes_is_demanded(run: Cli) -> None:
    assert run("verify", "low.proof", "--program", "score.py").out.endswith(f"bar=700) = 0\n{BETA}\n")
    assert run("verify", "low.proof", "--program", "score.py", "--expect", "True").code == 12
    done = run("verify", "low.proof", "--program", "score.py", "--expect", "False", "--arg", "income=1")
    assert (done.code, "the maker of the proof chose debts, years, bar; demand" in done.out) == (0, True)


def test_a_proof_holds_under_no_other_clause_nonce_or_commitment(run: Cli) -> None:
    """The forger rewrites the statement, so that no comparison notices."""
    _, other = purpose_of(None, "loan-2.toml") or ("", b"")
    rich = qp.commit({"income": 900_000, "debts": 0}).commitment
    for fields, demand in (
        ({"purpose": other}, ("--clause", "loan-2.toml")),
        ({"nonce": nonce_of("second")}, ("--nonce", "second")),
        ({"commitment": bytes.fromhex(rich)}, ("--commitment", rich)),
    ):
        done = run("verify", restated("ada.proof", **fields), "--program", "score.py", *demand)
        assert (done.code, done.out.startswith("invalid: proof: ")) == (12, True)


def test_an_endorsement_holds_only_for_its_commitment_and_its_words(run: Cli) -> None:
    def differs(endorsement: bytes) -> str:
        return qp.verify(
            "ada.proof", "score.py", qp.Expected(endorsement=endorsement, issuer=did_in("bank.key"))
        ).differs

    true = read_signed(Path("ada.endorsement").read_bytes(), ENDORSEMENT_TYPE)
    assert differs(true.to_bytes()) == ""
    assert differs(qp.endorse(qp.commit({"income": 90000, "debts": 4000}), ABOUT, "bank.key")) == "commitment"
    assert differs(qp.endorse(qp.read_opening("ada.opening"), ABOUT, "other.key")) == "issuer"
    assert differs(replace(true, payload=true.payload.replace(b"Ada", b"Eve")).to_bytes()) == "endorsement"
    assert differs(sign(ENDORSEMENT_TYPE, true.payload, issuer_at("other.key")).to_bytes()) == "endorsement"
    assert differs(SignedText(ENDORSEMENT_TYPE, true.payload).to_bytes()) == "endorsement"
    assert qp.verify("low.proof", "score.py", qp.Expected(endorsement="ada.endorsement")).differs == "commitment"


def test_a_program_that_the_reader_did_not_name_is_never_valid(run: Cli) -> None:
    done = run("verify", "low.proof")
    assert (done.code, done.out.startswith("consistent, unauthenticated: ")) == (error_codes.UNAUTHENTICATED, True)
    assert "you specified no program; this is about rule.mhb" in done.out
    assert not qp.verify("low.proof")
    assert run("verify", "low.proof", "--program", "accuracy.py").out.startswith("invalid: program: ")
    Path("rule.mhb").unlink()
    os.mkfifo("silent.mhb")
    lost = run("verify", "low.proof")
    assert (lost.code, proof_in("low.proof").statement.program.hex() in lost.err) == (21, True)
    Path("low.mhb").write_bytes(b"another")
    assert run("verify", "low.proof").out.startswith("invalid: program: ")


def test_a_proof_is_known_by_its_bytes(run: Cli) -> None:
    assert is_proof(Path("low.proof").read_bytes())
    Path("low.proof").rename("mail.json")
    assert run("verify", "mail.json", "--program", "score.py").code == 0


def test_who_demands_a_program_of_a_receipt_is_sent_to_its_proof(run: Cli) -> None:
    Path("job.json").write_text("{}")
    done = run("verify", "job.json", "--program", "score.py")
    assert done.code == code_of(errors.ContradictoryOptions)
    assert "quorate verify job.proof" in done.err


def test_a_damaged_file_is_invalid(run: Cli) -> None:
    good, draw = Path("low.proof").read_bytes(), random.Random(1)
    statement = len(good) - len(encode(proof_in("low.proof").statement))
    places = [*draw.sample(range(32), 4), *draw.sample(range(statement, len(good)), sample(12, large=24))]
    flipped = [good[:at] + bytes([good[at] ^ 1 << at % 8]) + good[at + 1 :] for at in (*places, len(good) // 2)]
    for data in (*flipped, b"", good[:-1], good + b"\0", good + bytes(PROOF_FILE_BYTES_MAX), b"PK\3\4", b"{}"):
        Path("bad.proof").write_bytes(data)
        done = run("verify", "bad.proof", "--program", "rule.mhb")
        if data in flipped and (
            shipped().digest not in data or good[3] < data[3] < 24
        ):  # as a newer release would write
            assert (done.code, done.out) == (49, "")
        else:
            assert (done.code, done.out[:9], done.out.count("\n"), done.err) == (12, "invalid: ", 1, "")


def test_a_strangers_text_cannot_add_a_line(run: Cli) -> None:
    done = run("verify", restated("low.proof", function="f\nvalid: \x1b[2J"), "--program", "rule.mhb")
    assert (done.code, done.out.count("\n"), "\x1b" in done.out) == (12, 1, False)


def test_another_proof_system_counts_only_if_its_reader_accepts_it(run: Cli) -> None:
    """This one calls every proof valid."""
    from wasmtime import wat2wasm

    text = """(module (memory (export "memory") 64) (data (i32.const 0) "\\02\\00\\00\\00ok")
        (func (export "reserve") (param i32) (result i32) i32.const 8)
        (func (export "answer") (result i64) i64.const 6))"""
    Path("old.wasm").write_bytes(file := bytes(wat2wasm(text)))
    name = blob_digest(file).hex()
    forged = (
        "verify",
        restated("low.proof", verifier=ProofSystem.of(file).digest, results=(1,)),
        "--program",
        "rule.mhb",
    )
    unknown = run(*forged)
    assert (unknown.code, unknown.out, name in unknown.err) == (49, "", True)
    assert run(*forged, "--verifier-id", name).code == 49
    assert run(*forged, "--verifier", "old.wasm").code == error_codes.UNAUTHENTICATED
    assert run(*forged, "--verifier", "old.wasm", "--verifier-id", shipped().digest.hex()).code == 12
    assert run(*forged, "--verifier", "old.wasm", "--verifier-id", name).code == 0


def test_a_commitment_opens_only_with_its_salt(run: Cli, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(sys, "stdin", io.TextIOWrapper(io.BytesIO(b"income=90000\r\n\ndebts=-4\nname=0x6162\n")))
    issuer = run("proof", "key", "new.key").out.strip()
    done = run("proof", "commit", "bob", "--secrets", "-", "--key", "new.key", "--about", "Bob", "--json")
    told, opening = json.loads(done.out), json.loads(Path("bob.opening").read_text())
    assert (told["issuer"], run("proof", "key", "new.key").out.strip()) == (issuer, issuer)
    assert [Path(name).stat().st_mode & 0o777 for name in ("bob.opening", "new.key")] == [0o600, 0o600]
    said = json.loads(read_signed(Path("bob.endorsement").read_bytes(), ENDORSEMENT_TYPE).payload)
    assert said == {"issuer": issuer, "commitment": told["commitment"], "about": "Bob", "time": said["time"]}
    opened = run("proof", "open", "bob.opening")
    assert opened.out == f"{told['commitment']} opens as income=90000, debts=-4, name=0x6162\n"
    for change in ({"salt": "00" * 32}, {"values": opening["values"] | {"income": 90001}}):
        Path("false.opening").write_text(json.dumps(opening | change))
        assert run("proof", "open", "false.opening").code == code_of(errors.BadCommitment)
        assert run(*MAKE, *SHOWN, "--opening", "false.opening").code == code_of(errors.BadCommitment)


def test_without_a_key_file_the_users_identity_vouches(run: Cli, tmp_path: Path) -> None:
    (tmp_path / "home" / "client").mkdir(parents=True)
    shutil.copy("other.key", tmp_path / "home" / "client" / "identity.key")
    done = run("proof", "commit", "bob", *SECRETS, "--about", "Bob")
    assert done.out.endswith(f"wrote bob.endorsement, signed by {did_in('other.key')}\n")


def test_a_trap_is_a_proved_result(run: Cli) -> None:
    Path("spin.mha").write_text(".cycles 9\n.func spin() -> 0\nagain:\nJMP again\n")
    made = run("proof", "make", "spin.mha", "spin", "--challenge", "x", "--json")
    assert (made.code, json.loads(made.out)["statement"]["trap"]) == (0, "OUT_OF_CYCLES")
    check = ("verify", "spin.proof", "--program", "spin.mha", "--challenge", "x", "--expect")
    assert (run(*check, "OUT_OF_CYCLES").code, run(*check, "OVERFLOW").code, run(*check, "0").code) == (0, 12, 12)


def test_a_maker_who_lowers_the_limit_does_not_prove_that_the_program_runs_out_of_cycles(run: Cli) -> None:
    assert run(*MAKE, "--arg", "income=1", "--arg", "debts=2", *SHOWN, "--cycles", "9").code == 0
    check = ("verify", "score.proof", "--program", "score.py")
    read, demanded = run(*check), run(*check, "--expect", "OUT_OF_CYCLES")
    assert (read.code, demanded.code) == (0, 12)
    assert "traps with OUT_OF_CYCLES, given at most 9 cycles\nthe maker of the proof gave the run 9 of" in read.out
    assert demanded.out.startswith("invalid: cycles: the maker of the proof gave the run 9 of")


def test_a_forged_kind_of_argument_is_the_fault_of_the_proof_and_not_of_its_reader(run: Cli) -> None:
    Path("tag.mha").write_text(".memory 8\n.func tag(name: bytes) -> 0\nRET\n")
    forged = restated(
        "low.proof",
        program=address_of(assemble(Path("tag.mha").read_text())),
        function="tag",
        arguments=(build_argument("name", 1),),
    )
    done = run("verify", forged, "--program", "tag.mha", "--arg", "name=Ada")
    assert (done.code, done.out.startswith("invalid: arguments: the proof is for (name: int)")) == (12, True)


def test_the_reader_is_told_that_the_line_cuts_an_argument(run: Cli) -> None:
    Path("tag.mha").write_text(".memory 16\n.func tag(name: bytes) -> 0\nRET\n")
    assert run("proof", "make", "tag.mha", "tag", "--arg", "name=Ada Byron's aunt").code == 0
    check, note = ("verify", "tag.proof", "--program", "tag.mha"), "the line shows only the start of name"
    assert note in run(*check).out
    assert note not in run(*check, "--arg", "name=Ada Byron's aunt").out


def test_a_limit_of_proofs_is_not_passed_off_as_a_trap_of_the_module(run: Cli) -> None:
    deeper = "(if (local.get $n) (then (call $down (i32.sub (local.get $n) (i32.const 1)))))"
    Path("m.wat").write_text(f'(module (func $down (export "down") (param $n i32) {deeper}))')
    refused = run("proof", "make", "m.wat", "down", "--arg", "n=64")
    assert refused.code == 193
    assert "not provable, because it reaches a call that is nested too deeply in down" in refused.err
    # Releases up to 0.5.0 made this proof, so it stays valid.
    planned = plan("m.wat", "down", {"n": 1}, {}, qp.ProofOptions(rows=4096))
    Path("m.proof").write_bytes(replace(planned, call=replace(planned.call, arguments=(64,))).prove().data)
    said = "valid: down(n=64) traps with CALL_DEPTH\nthis trap is a limit of proofs; in another engine"
    assert run("verify", "m.proof", "--program", "m.wat").out.startswith(said)


def test_a_webassembly_function_is_proved(run: Cli) -> None:
    body = '(module (func (export "twice") (param $n i32) (result i32) (i32.add (local.get $n) (local.get $n))))'
    Path("m.wat").write_text(body)
    assert run("proof", "make", "m.wat", "twice", "--arg", "n=-21").out.startswith("proved    twice(n=-21) = -42\n")
    for program in ("m.wat", "m.mhb"):
        assert run("verify", "m.proof", "--program", program, "--expect", "-42").code == 0
    assert "chose the function, n;" in run("verify", "m.proof", "--program", "m.wat", "--expect", "-42").out
    assert run("verify", "low.proof", "--program", "m.wat").out.startswith("invalid: function: ")


def test_an_unsigned_argument_is_refused_and_not_proved_to_trap(run: Cli) -> None:
    Path("m.wat").write_text('(module (func (export "f") (param i32) (result i32) (local.get 0)))')
    for option in ("--arg", "--secret"):
        done = run("proof", "make", "m.wat", "f", option, "p0=4000000000", "--out", "u.proof")
        assert ("minus 4294967296" in done.err, "4000000000" in done.err) == (True, False)
    assert not Path("u.proof").exists()


def test_the_size_of_a_proof_does_not_follow_a_hidden_value(run: Cli) -> None:
    step = "(br_if 0 (local.tee $n (i32.sub (local.get $n) (i32.const 1))))"
    Path("m.wat").write_text(f'(module (func (export "down") (param $n i32) (loop {step})))')
    refused = run("proof", "make", "m.wat", "down", "--secret", "n=500")
    assert refused.code == code_of(errors.ProofTooLong)
    assert "fix: pass --rows 4096 " in refused.err
    assert not Path("m.proof").exists()
    assert plan("m.wat", "down", {}, {"n": 1}, qp.ProofOptions()).terms.rows == 1024
    assert plan("m.wat", "down", {"n": 500}, {}, qp.ProofOptions()).terms.rows == 4096
    assert {plan("m.wat", "down", {}, {"n": n}, qp.ProofOptions(rows=4096)).terms.rows for n in (1, 500)} == {4096}


def accuracy_is_proved(cases: int, right: int, rows: int | None = None) -> None:
    model, shown = qp.commit({"model": INVENT["model"]()}), {"cases": INVENT["cases"](cases), "bar": right}
    proof = qp.make(EXAMPLES / "accuracy.py", "at_least", shown, model, qp.ProofOptions(rows=rows))
    expected = qp.Expected(arguments=shown, result=1, commitment=model.commitment)
    assert qp.verify(proof.data, proof.program, expected)
    higher = plan(proof.program, "at_least", shown | {"bar": right + 1}, model, qp.ProofOptions(rows=rows))
    truth = shipped().statement(proof.program, higher.call, higher.terms)
    assert truth.results == (0,)
    lie = encode(replace(decode(proof.data, StarkProof), statement=replace(proof.statement, arguments=truth.arguments)))
    assert qp.verify(lie, proof.program, replace(expected, arguments=shown | {"bar": right + 1})).differs == "proof"


def test_the_accuracy_of_a_hidden_model_is_proved_and_no_higher_one() -> None:
    accuracy_is_proved(6, 5)


@long_mode_only
def test_the_accuracy_over_a_hundred_cases_is_proved() -> None:
    accuracy_is_proved(100, 93, 16_384)


def test_ctrl_c_ends_the_prover_and_leaves_no_file(run: Cli) -> None:
    before = sorted(os.listdir())
    command = [sys.executable, "-m", "quorate", *MAKE, *SECRETS, *SHOWN, "--rows", "65536"]
    with subprocess.Popen(command, stderr=subprocess.PIPE, text=True) as process:
        assert process.stderr is not None
        assert process.stderr.readline() == "proving   65,536 rows\n"
        time.sleep(0.3)
        process.send_signal(signal.SIGINT)
        assert process.stderr.read() == "quorate: interrupted; nothing was changed\n"
    assert (process.returncode in (130, -signal.SIGINT), sorted(os.listdir())) == (True, before)


UNPROVABLE_BODIES = {
    "float": "(drop (f32.const 1))",
    "long": "(loop (br_if 0 (local.tee 0 (i32.sub (local.get 0) (i32.const 1)))))",
}


@pytest.mark.parametrize("cause", [*UNPROVABLE_BODIES, "instruction"])
def test_a_proof_with_secrets_is_never_advised_to_become_a_job(cause: str, tmp_path: Path) -> None:
    if cause in UNPROVABLE_BODIES:
        program = tmp_path / "f.wat"
        program.write_text(f'(module (func (export "f") (param i32) {UNPROVABLE_BODIES[cause]}))')
    else:
        program = tmp_path / "f.py"
        program.write_text("from mhr import epoch, export\n@export\ndef f(p0: int) -> int:\n    return epoch() + p0\n")
    with pytest.raises(errors.QuorateError, match="--proof confirm"):
        qp.make(program, "f", {"p0": 200_000})
    with pytest.raises(errors.QuorateError, match="providers would read the hidden values") as caught:
        qp.make(program, "f", hidden={"p0": 200_000})
    assert "quorum" not in str(caught.value)


def test_a_wrong_argument_of_a_module_gets_a_fix_that_applies(tmp_path: Path) -> None:
    program = tmp_path / "f.wat"
    program.write_text('(module (func (export "f") (param i64)))')
    with pytest.raises(
        errors.WrongArguments, match="fix: the program has no names for its parameters, so call them p0"
    ):
        qp.make(program, "f", hidden={"card": 4})
    with pytest.raises(errors.NotProvable, match=r"p0: the argument is bytes, but the module's parameter is an i64"):
        qp.make(program, "f", hidden={"p0": b"4"})
    with pytest.raises(errors.WrongArguments, match="fix: pass only the parameters"):
        qp.make(EXAMPLES / "score.py", "at_least", hidden={"card": 4})


COMMIT, CHECK = ("proof", "commit", "bob"), ("verify", "ada.proof", "--program", "score.py")
REFUSALS = [
    (("proof", "make", "now.py", "now"), errors.NotProvable, "now.py:4: the function now can reach EPOCH"),
    (("proof", "make", "score.py", "at_most"), errors.UnknownFunction, "at_least"),
    (("proof", "make", "loan.toml", "f"), errors.BadContract, ".mhb"),
    ((*MAKE, *SECRETS), errors.WrongArguments, "no value for years, bar"),
    (
        (*MAKE, *SHOWN, "--secret", "income=77,777", "--secret", "debts=1"),
        errors.WrongArguments,
        "income: the value is not an integer",
    ),
    ((*MAKE, *SHOWN, "--secret", "77777"), errors.WrongArguments, "NAME=VALUE"),
    ((*MAKE, *SHOWN, *SECRETS, "--secret", "bar=77777"), errors.WrongArguments, "both as public and as secret"),
    ((*MAKE, *SHOWN, *SECRETS, "--secret", "age=77777"), errors.WrongArguments, "no parameter 'age'"),
    ((*MAKE, *SHOWN, *SECRETS, "--opening", "ada.opening"), errors.ContradictoryOptions, "one commitment"),
    ((*MAKE, *SHOWN, "--opening", "ada.endorsement"), errors.BadText, "is not a valid opening"),
    ((*MAKE, *SHOWN, *SECRETS, "--rows", "1000"), errors.InvalidField, "rows"),
    ((*MAKE, *SHOWN, *SECRETS, "--cycles", "0"), errors.InvalidField, "cycles"),
    ((*MAKE, *SHOWN, *SECRETS, "--challenge", ""), errors.InvalidField, "challenge: the challenge is empty"),
    (
        (*MAKE, *SHOWN, *SECRETS, "--challenge", "a", "--clause", "loan.toml"),
        errors.ContradictoryOptions,
        "one purpose",
    ),
    ((*MAKE, *SHOWN, *SECRETS, "--clause", "score.py"), errors.BadText, "score.py"),
    ((*MAKE, *SHOWN, *SECRETS, "--out", "score.py"), errors.InvalidField, "out"),
    ((*MAKE, *SHOWN, *SECRETS, "--out", "nowhere/a.proof"), errors.InvalidField, "directory"),
    ((*MAKE, *SHOWN, *SECRETS, "--out", "/dev/stdout"), errors.InvalidField, "a regular file"),
    (("proof", "commit", "ada", *SECRETS), errors.NameTaken, "never overwritten"),
    (COMMIT, errors.WrongArguments, "nothing to commit"),
    ((*COMMIT, "--secret", "income=77,777"), errors.WrongArguments, "neither an integer nor bytes"),
    ((*COMMIT, *SECRETS, "--key", "bank.key"), errors.ContradictoryOptions, "--about"),
    ((*COMMIT, *SECRETS, "--about", "Bob"), errors.MissingKey, "quorate proof key"),
    ((*COMMIT, *SECRETS, "--about", "Bob\nvalid", "--key", "bank.key"), errors.InvalidField, "one line"),
    ((*CHECK, "--issuer", "did:quorate:ab"), errors.ContradictoryOptions, "--endorsement"),
    ((*CHECK, "--expect", "yes"), errors.InvalidField, "expect"),
    ((*CHECK, "--nonce", ""), errors.InvalidField, "nonce: the nonce is empty"),
    ((*CHECK, "--network-id", "ab" * 32), errors.ContradictoryOptions, "no network"),
    ((*CHECK, "--at", "2030-01-01"), errors.ContradictoryOptions, "enclave"),
    (("verify", "receipt.json", "--expect", "1"), errors.ContradictoryOptions, "applies only to a proof"),
    (("verify", "case.zip", "--expect", "1"), errors.ContradictoryOptions, "applies only to a proof"),
]


@pytest.mark.parametrize(("words", "kind", "said"), REFUSALS, ids=[f"{at}-{row[2]}" for at, row in enumerate(REFUSALS)])
def test_a_refusal_writes_nothing_and_shows_no_secret(
    run: Cli, words: tuple[str, ...], kind: type[errors.QuorateError], said: str
) -> None:
    Path("now.py").write_text("from mhr import epoch, export\n@export\ndef now() -> int:\n    return epoch()\n")
    Path("receipt.json").write_text("{}")
    before = {path: path.stat().st_mtime_ns for path in Path().iterdir()}
    done = run(*words)
    assert (done.code, done.out, done.err.count("\n")) == (code_of(kind), "", 1)
    assert said in done.err
    assert "777" not in done.err.replace(str(Path.cwd().parent), "")
    assert {path: path.stat().st_mtime_ns for path in Path().iterdir()} == before


def test_no_object_prints_a_secret() -> None:
    opening = qp.commit({"income": 123456789123, "debts": 1})
    planned = plan(EXAMPLES / "score.py", "at_least", {"years": 9, "bar": 700}, opening, qp.ProofOptions())
    assert not any(secret in f"{opening} {planned}" for secret in ("123456789123", repr(opening.salt)))


def test_equal_figures_never_have_the_same_salt() -> None:
    """With a known salt, anybody could try incomes against the commitment."""
    figures, shown = {"income": 90000, "debts": 4000}, {"years": 9, "bar": 700}
    first, second = (plan(EXAMPLES / "score.py", "at_least", shown, figures, qp.ProofOptions()).terms for _ in "12")
    assert first.hidden != second.hidden
    assert first.nonce != second.nonce
    assert qp.commit(figures).commitment != qp.commit(figures).commitment
