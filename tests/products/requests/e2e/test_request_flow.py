"""A request from an owner's table to an auditor, with real runs in the jail, and scripts that try to leak a value."""

import base64
import json
import shutil
from pathlib import Path

import pytest
from tests.support.programs.native import native_visible
from tests.support.terminal import cli_for
from tests.support.verification.answer_scenes import approve, build_request, hold, publish, read_zip

from quorate.bundle.format import sha256_of
from quorate.cli.terminal import foreground
from quorate.products.requests.client import answers
from quorate.products.requests.client.real_runs import run_and_hold

pytestmark = pytest.mark.slow

DIFFERS = 18
STUDY = """\
import csv, random
rows = list(csv.DictReader(open("visits.csv")))
open("count.txt", "w").write(f"{len(rows)} rows, noise {random.random()}")
open("rows.csv", "w").write("age\\n" + rows[0]["age"])
"""
MARKS = ("KQZXWVJMARKED", "PYGHBTMARKEDLONGER")
LEAK_START = """\
import os, sys
mark = open("visits.csv").read().split()[1]
open("public.txt", "w").write("constant")
"""
LEAKS = {
    "log": "print(mark, file=sys.stderr)",
    "error": "if len(mark) > 15: raise KeyError(mark)",
    "exit code": "sys.exit(len(mark))",
    "file name": "os.mkdir(mark); open(f'{mark}/{mark}.txt', 'w').close()",
    "size": "open('asked.txt', 'w').write('x' * 1000 * len(mark))",
    "number of files": "[open(f'{n}.txt', 'w').close() for n in range(len(mark))]",
    "unrequested file": "open('other.txt', 'w').write(mark)",
    "existence of a requested file": "len(mark) > 15 and open('asked.txt', 'w').close()",
    "withheld outputs": "print(mark); open('asked.txt', 'w').write(mark)",
    "run record": "os.path.exists(mark + '.csv'); os.utime('public.txt', (len(mark), len(mark)))",
}


@pytest.fixture(scope="module", autouse=True)
def _runtimes():
    with native_visible():
        yield


def succeed(done):
    assert done.code == 0, done
    return done.out


def test_a_request_goes_from_the_table_to_the_auditor(capfd, monkeypatch, tmp_path):
    clinic, second, analyst = (cli_for(capfd, monkeypatch, tmp_path / name) for name in ("one", "two", "three"))
    for name in ("secure", "mail"):
        (tmp_path / name).mkdir()
    monkeypatch.chdir(tmp_path / "secure")
    real = Path("visits.csv").resolve()
    real.write_text("age\n" + "".join(f"{20 + row}\n" for row in range(37)))
    checkers = [succeed(user("key", "signer")).split()[0] for user in (clinic, second)]
    succeed(clinic("data", "describe", "visits.csv"))
    lines = Path("visits.toml").read_text().splitlines()
    kept = [line for line in lines if not line.startswith(("checkers", "threshold"))]
    Path("visits.toml").write_text("\n".join([f"checkers = {json.dumps(checkers)}", "threshold = 2", *kept]))
    succeed(clinic("data", "publish", "visits.toml", "--out", "../mail/clinic"))

    monkeypatch.chdir(tmp_path / "mail")
    Path("study.py").write_text(STUDY)
    succeed(analyst("request", "new", "clinic", "study.py", "--purpose", "count", "--out", "request.zip"))
    assert "a request, not an answer" in clinic("verify", "request.zip").out
    assert succeed(clinic("rerun", "request.zip")).startswith("same ")
    assert "nothing can be added" in clinic("rerun", "request.zip", "--sign").err
    succeed(clinic("request", "show", "request.zip"))
    held = json.loads(succeed(clinic("request", "run", "request.zip", "--yes", "--json")))["id"]
    assert "1 more checker" in succeed(clinic("request", "release", held, "count.txt", "--out", "answer.zip"))
    digest = answers.open_internal(Path("INTERNAL-answer.zip")).decision.text.digest
    succeed(second("request", "release", "INTERNAL-answer.zip", "--digest", digest))
    opening = json.loads(succeed(clinic("request", "release", "INTERNAL-answer.zip", "--json")))["opening"]

    verdict = succeed(analyst("verify", "answer.zip", "--signer", "clinic"))
    assert verdict.startswith("valid: study.py on visits (withheld) gave count.txt; not released: rows.csv\n")
    files = read_zip("answer.zip")
    assert files["out/count.txt"].startswith(b"37 rows")
    assert files["out/count.txt"].split()[-1] != files["mock/out/count.txt"].split()[-1]

    editor = cli_for(capfd, monkeypatch, tmp_path / "four")
    rerun = ("rerun", "answer.zip", "--sign", "--opening", opening, "--file")
    assert "nothing was run" in editor(*rerun, "visits.csv=clinic/visits.csv").err
    assert "does not apply" in editor(*rerun, f"visits.csv={real}", "--seed", "1").err
    assert succeed(editor(*rerun, f"visits.csv={real}")).startswith("same     1 released file and 2 withheld")
    succeed(analyst("verify", "answer.zip", "--signer", succeed(editor("key", "signer")).split()[0]))
    succeed(clinic("request", "list", "--out", "record.zip"))
    assert "1 release" in succeed(editor("request", "audit", "record.zip", "answer.zip", "--signer", "clinic"))


def test_a_rerun_does_not_confirm_a_result_that_the_owner_invented(capfd, monkeypatch, tmp_path):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("QUORATE_HOME", str(tmp_path / "owner"))
    own = publish(tmp_path, "note\nword\n")
    request = build_request([own], "clinic/visits.csv", ("public.txt",), LEAK_START.encode())
    editor = cli_for(capfd, monkeypatch, tmp_path / "editor")
    inventions = {"public.txt": {"public.txt": b"invented"}, "an output": {"public.txt": b"constant", "stdout": b"1"}}
    for number, (named, outputs) in enumerate(inventions.items()):
        monkeypatch.setenv("QUORATE_HOME", str(tmp_path / "owner"))
        held = hold(request, own, outputs)
        path, _, _, opening = answers.release_files(held, approve(held, "public.txt"), Path(f"{number}.zip"))
        done = editor("rerun", str(path), "--file", "visits.csv=real.csv", "--opening", str(opening), "--sign")
        assert (done.code, done.out.startswith(f"differs  {named}")) == (DIFFERS, True), done
        assert "reruns.json" not in read_zip(path)


def list_encodings(data):
    """Return forms of which a text contains one if it has `data` in plain, hexadecimal, UTF-16 or Base64."""
    shifted = (base64.b64encode(bytes(shift) + data)[4:-4] for shift in range(3))
    return [data, data.hex().encode(), data.decode().encode("utf-16-le"), sha256_of(data).encode(), *shifted]


def read_answer(path, secrets):
    """Require that an answer has none of `secrets`, and return it without its salted digests and its signatures."""
    files = read_zip(path)
    envelopes = {name: json.loads(files[name]) for name in ("decision.json", "answer.json")}
    payloads = {name: base64.b64decode(envelope["payload"]) for name, envelope in envelopes.items()}
    everything = b"\n".join([path.read_bytes(), *map(str.encode, files), *files.values(), *payloads.values()])
    assert [secret for secret in secrets if any(form in everything for form in list_encodings(secret))] == []
    sizes = {name: len(data) for name, data in files.items()}
    salted = dict.fromkeys(("description", "seed", "outcome", "decision", "entry"))
    for name, envelope in envelopes.items():
        files[name] = (json.loads(payloads[name]) | salted, [one["keyid"] for one in envelope["signatures"]])
    return files, sizes


@pytest.mark.parametrize("leak", LEAKS)
def test_answers_about_two_secrets_differ_only_in_salted_digests_and_signatures(monkeypatch, tmp_path, leak):
    owners = []
    for number, mark in enumerate(MARKS):
        monkeypatch.setenv("QUORATE_HOME", str(tmp_path / f"home{number}"))
        if number:
            (tmp_path / "home1").mkdir(mode=0o700)
            shutil.copy(tmp_path / "home0/signing-key.pem", tmp_path / "home1")
        owners.append(publish(tmp_path / str(number), "note\n" + f"{mark}\n" * len(mark)))
    script = (LEAK_START + LEAKS[leak]).encode()
    request = build_request(owners, tmp_path / "0/clinic/visits.csv", ("public.txt", "asked.txt", "stdout"), script)
    seen, refusals, releases = [], [], []
    for number, (mark, own) in enumerate(zip(MARKS, owners, strict=True)):
        monkeypatch.setenv("QUORATE_HOME", str(tmp_path / f"home{number}"))
        held = foreground.run(lambda own=own: run_and_hold(request, own, request.bundle.recipe.limits))
        seen.append((held.facts.failure, {name: one.sha256 for name, one in held.outputs.items()}))
        withheld = [one.sha256 for one in held.facts.outputs if one.size_bytes and one.name != "public.txt"]
        secrets = [mark, held.id, held.facts.seed, *own.salts.values(), *withheld]
        refusal = answers.refuse_request(held, "No.", tmp_path / f"refusal{number}.zip")
        refusals.append(read_answer(refusal.path, [*map(str.encode, secrets)]))
        if not held.facts.failure:
            answer = answers.release_files(held, approve(held, "public.txt"), tmp_path / f"answer{number}.zip")
            secrets.append(json.loads(answer.opening.read_bytes())["salt"])
            releases.append(read_answer(answer.path, [*map(str.encode, secrets)]))
    assert seen[0] != seen[1] or leak == "run record"
    assert refusals[0] == refusals[1]
    assert len(releases) == {"error": 1, "exit code": 0}.get(leak, 2)
    assert all(release == releases[0] for release in releases)
