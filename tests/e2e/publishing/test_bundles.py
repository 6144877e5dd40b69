"""A bundle from an author to a reader: real runs in the jail, and votes on a local network."""

import json
import re
import shutil
import zipfile
from pathlib import Path

import pytest
from tests.support.fakes.loopback_index import built, loopback_index
from tests.support.networks.network import running
from tests.support.programs import wheels
from tests.support.programs.native import STORE, native_visible
from tests.support.programs.projects import keep_records_in
from tests.support.programs.scripts import write
from tests.support.repository import ROOT
from tests.support.terminal import cli_for
from tests.support.verification.bundle_specimens import files_of, forged, packed

import quorate
from quorate.bundle.format import sha256_of
from quorate.client.local import machine_limits
from quorate.execute.native import host_requirements
from quorate.execute.native.editions import NEWEST_EDITION
from quorate.publishing import making
from quorate.publishing.projects import confirmation

pytestmark = pytest.mark.slow

SAME, DIFFERS = 0, 18
STUDY = """\
import glob, gzip, os, random, sys, time
total = sum(float(line) for path in glob.glob("data/*.csv") for line in open(path))
print("total", total, sys.argv[1:], os.environ.get("UNIT"), sys.stdin.read())
with gzip.open("draw.gz", "wt") as file:
    file.write(f"{random.random()} {time.time()} {os.getcwd()}")
"""
STUDY_WARNINGS = (
    "warning  the script drew random numbers without a seed, so a run without Quorate draws others\n"
    "warning  the job lists directories by name, and the author's disk in an order of its own\n"
    "warning  times and durations are those that the author's run has read; a rerun repeats them, unchecked\n"
)
LARGE_STUDY = """\
text = open("tables/a.csv", "rb").read()
open("large.csv", "wb").write(b"0,0\\n" * 17 * 2**20 + text)
"""
DRAWING_STEP = """\
import os, random, sys
os.mkdir("plots")
open("draft.txt", "w").write(str(random.random()))
print("a warning", file=sys.stderr)
"""
SHOWING_STEP = """\
import os, random, time
os.rename("draft.txt", "plots/draw.txt")
print(random.random(), time.time(), os.getpid())
"""
LARGE_RUN = ("run", "large.py", "--data", "tables", "--out", "results")
"""The path after --data is a large input, whatever its size."""
RUN = ("run", "study.py", "--dir", "data")
DERIVED = ("--disclose", "draw.gz", "--disclose", "stdout")


@pytest.fixture(scope="module", autouse=True)
def _runtimes():
    with native_visible("python-small"):
        yield


@pytest.fixture
def author(capfd, monkeypatch, tmp_path, tmp_path_factory):
    (tmp_path / "work").mkdir()
    monkeypatch.chdir(tmp_path / "work")
    keep_records_in(tmp_path_factory.mktemp("records"), monkeypatch)
    write({"study.py": STUDY, "data/a.csv": "1\n2.5\n"})
    return cli_for(capfd, monkeypatch, tmp_path / "author")


@pytest.fixture
def reader(capfd, monkeypatch, tmp_path):
    return cli_for(capfd, monkeypatch, tmp_path / "reader")


def succeed(done):
    assert done.code == 0, done
    return done


def refuse(done, code, words):
    assert (done.code, words in done.err) == (code, True), done
    assert "differs " not in done.out


@pytest.mark.parametrize("runtime", ["native", "python-small"])
def test_a_reader_elsewhere_gets_the_same_bytes_and_signs(runtime, author, reader, monkeypatch, tmp_path):
    write({"given": "text"})
    options = ("--runtime", runtime, "--env", "UNIT=kg", "--input", "given", "--bundle", "../study.zip", "--json")
    made = json.loads(succeed(author(*RUN, *options, "--", "7")).out)["bundle"]
    assert made["signer"] == author("key", "signer").out.strip()
    monkeypatch.chdir(tmp_path)
    shutil.rmtree("work")
    monkeypatch.setenv("TZ", "Asia/Tokyo")
    warning = STUDY_WARNINGS if runtime == "native" else ""
    for signed in ("; your signature is added", ""):
        assert reader("rerun", "study.zip", "--sign").out == f"same     output and 1 file{signed}\n{warning}"
    assert {path.name for path in tmp_path.iterdir()} == {"author", "reader", "study.zip"}
    signers = ("--signer", made["signer"], "--signer", reader("key", "signer").out.strip())
    report = json.loads(succeed(reader("verify", "study.zip", "--json", *signers)).out)
    assert (report["bundle"], report["steps"], len(report["signers"])) == (made["id"], ["study.py 7"], 2)
    assert zipfile.ZipFile("study.zip").read("stdout") == b"total 3.5 ['7'] kg text\n"
    other = reader("rerun", "study.zip", "--seed", "2", "--out", "again")
    assert (other.code, "'draw.gz' differs" in other.out, Path("again/draw.gz").exists()) == (DIFFERS, True, True)


def test_a_named_seed_is_the_same_for_author_and_reader(author, reader):
    succeed(author(*RUN, "--seed", "7", "--bundle", "../study.zip"))
    assert [reader("rerun", "../study.zip", "--seed", seed).code for seed in "78"] == [SAME, DIFFERS]
    refuse(reader("rerun", "../study.zip", "--seed", "7", "--sign"), 28, "a different run")
    refuse(author(*RUN, "--bundle", "study.py"), 29, "is not a valid name for a zip")
    succeed(reader("rerun", "../study.zip", "--sign"))
    refuse(author(*RUN, "--bundle", "../study.zip"), 29, "would be lost")


def test_a_checkout_passes_until_it_gives_another_result(author, reader):
    def rerun(*options):
        return reader("rerun", "study.zip", "--from", ".", *options)

    succeed(author(*RUN, "--bundle", "study.zip"))
    assert rerun().out == f"same     output and 1 file\n{STUDY_WARNINGS}"
    write({"study.py": "# A comment changes no random number.\n" + STUDY})
    assert rerun().out == f"changed  study.py\nsame     output and 1 file\n{STUDY_WARNINGS}"
    refuse(rerun("--sign"), 28, "may differ from the bundle")
    write({"glob.py": "def glob(pattern): return []"})
    assert rerun().code == DIFFERS
    Path("glob.py").unlink()
    write({"data/b.csv": "1\n"})
    refuse(rerun(), 192, "looks for data/b.csv")
    Path("data/b.csv").replace("data/a.csv")
    done = rerun()
    assert done.code == DIFFERS
    assert "standard output differs at byte 6, in line 1" in done.out
    assert "1 number differs, by at most 2.5;" in done.out
    write({"study.py": "1 / 0"})
    assert "ZeroDivisionError" in rerun().err
    Path("data/a.csv").unlink()
    refuse(rerun(), 21, "does not contain data/a.csv")
    write({"../private": "1\n"})
    Path("data/a.csv").symlink_to("../../private")
    refuse(rerun(), 37, "outside of the checkout")


def test_the_reader_cannot_believe_that_other_data_was_used(author, reader):
    write({"given": "1", "mine/b.csv": "7\n"})
    succeed(author(*RUN, "--input", "given", "--bundle", "study.zip"))
    refuse(reader("rerun", "study.zip", "--file", "dat/a.csv=mine/b.csv"), 29, "has no input dat/a.csv")
    refuse(reader("rerun", "study.zip", "--file", "data=mine"), 21, "no file for data/a.csv")
    assert reader("rerun", "study.zip", "--file", "data/a.csv=mine/b.csv").code == DIFFERS
    refuse(reader("rerun", "study.zip", "--from", "."), 29, "--input")
    succeed(reader("rerun", "study.zip", "--from", ".", "--input", "given"))
    assert reader("rerun", "study.zip", "--from", ".", "--input", "mine/b.csv").code == DIFFERS
    whole = ("run", "study.py", "--dir", ".", "--bundle", "study.zip")
    refuse(author(*whole, "--runtime", "python-small"), 29, "an input of its own run")
    succeed(author(*whole))
    assert "in/study.zip" not in zipfile.ZipFile("study.zip").namelist()


def test_a_result_that_is_written_again_is_an_output(author):
    write({"study.py": "open('table.csv', 'w').write('1')", "table.csv": "1", "touched": ""})
    write({"run.sh": "python3 study.py; touch touched"})
    succeed(author("run", "run.sh", "--dir", ".", "--file", "touched", "--bundle", "../study.zip"))
    outputs = json.loads(author("verify", "../study.zip", "--json").out)["outputs"]
    assert [file["path"] for file in outputs] == ["table.csv"]


def current(files, changes=None, edit=lambda recipe: None):
    def update(recipe):
        recipe["runtime"]["edition"] = NEWEST_EDITION.entry()
        edit(recipe)

    return packed(forged(files, changes, update))


def test_the_example_gives_its_bytes_in_the_open_edition_too(author):
    """`tests/releases` reruns bundles under the name of their own edition."""
    write({"signed.zip": current(files_of("signed"))})
    succeed(author("rerun", "signed.zip"))
    succeed(author("rerun", "signed.zip", "--from", str(ROOT / "examples" / "study")))


def test_a_forged_result_differs_and_the_dissent_is_signed(author, reader, monkeypatch):
    monkeypatch.setattr(host_requirements, "maker", lambda: "intel")  # as the forger; another vendor cannot decide
    table = files_of("signed")["out/table.csv"].replace(b"30-39", b"30-40")
    write({"forged.zip": current(files_of("signed"), {"out/table.csv": table})})
    done = reader("rerun", "forged.zip", "--sign", "--json")
    (difference,) = json.loads(done.out)["differences"]
    assert (done.code, difference["path"], difference["line"]) == (DIFFERS, "table.csv", 2)
    assert "1 of its signers got ANOTHER RESULT" in author("verify", "forged.zip").out


def test_what_cannot_run_never_differs(author):
    wheel, content = built("gone")
    listed = {"file_name": wheel.file_name, "sha256": sha256_of(content), "size_bytes": len(content), "carried": False}
    signed = files_of("signed")
    write(
        {
            "edition.zip": current(signed, edit=lambda it: it["runtime"].update(edition="environment " + "0" * 16)),
            "gone.zip": current(signed, edit=lambda it: it["runtime"].update(wheels=[listed])),
            "small.zip": current(signed, {"in/study.py": b"print(len(bytearray(2**31)))"}),
            "large.zip": current(signed, edit=lambda it: it["limits"].update(memory_bytes=2**50)),
            "changed.zip": packed(signed | {"in/study.py": b""}),
        }
    )
    refuse(author("rerun", "edition.zip"), 49, "does not have the runtime edition")
    with loopback_index():
        refuse(author("rerun", "gone.zip"), 96, "gone-1-py3-none-any.whl could not be downloaded")
    refuse(author("rerun", "small.zip"), 51, "nothing was compared")
    refuse(author("rerun", "large.zip"), 68, "nothing was run, because the recipe asks for 1,073,741,824 MiB")
    refuse(author("rerun", "large.zip", "--allow", "less-memory"), 27, "memory")
    refuse(author("rerun", "changed.zip"), 4, "in/study.py: the file was changed")


def test_withheld_data_stays_out_and_is_recognised(author, reader):
    succeed(author("run", *DERIVED, "study.py", "--withhold", "data", "--bundle", "../study.zip"))
    with zipfile.ZipFile("../study.zip") as archive:
        assert not [name for name in archive.namelist() if "data" in name]
        recipe = json.loads(archive.read("recipe.json"))
    assert sha256_of(b"1\n2.5\n") not in json.dumps(recipe)
    assert recipe["runtime"]["settings"]["withholds_seeds"]
    opening = ("--opening", "../study.opening")
    refuse(reader("rerun", "../study.zip"), 21, "withholds data/a.csv")
    refuse(reader("rerun", "../study.zip", "--file", "data"), 32, "--opening")
    refuse(reader("rerun", "../study.zip", "--file", "data/a.csv=study.py", *opening), 31, "not the author's file")
    refuse(reader("rerun", "../study.zip", "--file", "data", *opening, "--network"), 28, "would read them")
    succeed(reader("rerun", "../study.zip", "--file", "data", *opening))
    succeed(reader("rerun", "../study.zip", "--from", ".", *opening))
    with zipfile.ZipFile("../study.zip") as archive:
        files = {name: archive.read(name) for name in archive.namelist()}
    write({"other.zip": current(files, {"stdout": b""}, lambda it: it.update(inputs=recipe["inputs"]))})
    done = reader("rerun", "other.zip", "--file", "data", *opening, "--sign")
    assert (done.code, "nothing is signed" in done.err) == (DIFFERS, True)


def reading(files):
    """These files and a study that reads them, because a bundle has no unread file."""
    return files | {"study.py": f"{STUDY}for name in {list(files)}: open(name, 'rb').read()\n"}


@pytest.mark.parametrize(
    ("files", "options", "code", "words"),
    [
        ({"study.py": "raise SystemExit(3)"}, [], 51, "exit code 3"),
        (reading({".env": "A=1"}), ["--file", ".env"], 37, ".env (it looks like a file of keys"),
        ({".env": "A=1"}, ["--file", ".env", "--runtime", "python-small"], 37, "seems to contain a key"),
        ({}, ["--env", "API_TOKEN=x"], 37, "seems to contain a secret"),
        (reading({"db.ini": "url = pg://me:made-up@db/a"}), ["--file", "db.ini"], 37, "a password in a URL"),
        ({}, ["--env", "DB=pg://me:made-up@db/a"], 37, "variable DB has a password in a URL"),
        ({}, ["--env", "PYTHONPATH=data"], 37, "readers would reject the bundle"),
        (reading({"helper.py": ""}), ["--withhold", "helper.py"], 37, "is code"),
        ({}, ["--withhold", "typo.csv"], 29, "no input or output typo.csv"),
        (
            reading({"copy.csv": "1\n2.5\n"}),
            ["--withhold", "data", "--file", "copy.csv"],
            37,
            "copy.csv contains the withheld",
        ),
        ({}, ["--withhold", "data", "--input", "data/a.csv"], 37, "standard input contains the withheld"),
        (
            reading({"old.zip": packed({"in/a": b"1\n2.5\n"})}),
            ["--withhold", "data", "--file", "old.zip"],
            37,
            "old.zip contains",
        ),
        (reading({"tool": "#!/bin/sh"}), ["--withhold", "tool"], 37, "is code"),
        ({}, ["--withhold", "data", "--runtime", "python-small"], 37, "cannot withhold its seed"),
        ({"lines": "1\n2\n"}, ["--array", "lines"], 29, "not an array"),
        ({}, ["--public"], 28, "cannot be used with --bundle"),
    ],
)
def test_no_bundle_is_written(files, options, code, words, author):
    write(files)
    refuse(author(*RUN, *options, "--bundle", "study.zip"), code, words)
    assert not list(Path().glob("study.[zo]*"))


def test_a_withheld_input_that_the_run_changes_is_a_withheld_output(author):
    write({"study.py": "open('data/a.csv', 'a').write('3')\nprint('done')"})
    succeed(author("run", "--disclose", "stdout", *RUN[1:], "--withhold", "data", "--bundle", "study.zip"))
    assert not [name for name in zipfile.ZipFile("study.zip").namelist() if "data" in name]


@pytest.mark.parametrize(("runtime", "module"), [("native", confirmation), ("python-small", making)])
def test_no_bundle_is_written_unless_two_runs_agree(runtime, module, author, monkeypatch):
    real = module.draft_run
    monkeypatch.setattr(module, "draft_run", lambda run: real(run.with_seed(1)))
    done = author(*RUN, "--runtime", runtime, "--bundle", "study.zip")
    refuse(done, DIFFERS, "in a second run the file 'draw.gz' differs")
    assert not Path("study.zip").exists()


def test_large_files_are_kept_beside_the_bundle_and_rerun(author, reader):
    write({"large.py": LARGE_STUDY, "tables/a.csv": "1,2.5\n"})
    assert "study.large has 2 large files" in succeed(author(*LARGE_RUN, "--bundle", "study.zip")).err
    limits = json.loads(zipfile.ZipFile("study.zip").read("recipe.json"))["limits"]
    assert (limits["memory_bytes"], limits["output_bytes"]) == (2**30, 96 * 2**20)
    write({"tables/a.csv": "1,2.0\n"})
    assert reader("rerun", "study.zip", "--sign").out == "same     output and 1 file; your signature is added\n"
    changed = reader("rerun", "study.zip", "--from", ".")
    assert (changed.code, changed.out.partition("\n")[0]) == (DIFFERS, "changed  tables/a.csv")
    assert "1 number differs, by at most 0.5;" in changed.out
    shutil.rmtree("study.large")
    refuse(reader("rerun", "study.zip"), 21, "large inputs are not in study.large: tables/a.csv")
    write({"mine.csv": "1,2.5\n"})
    succeed(reader("rerun", "study.zip", "--file", "tables/a.csv=mine.csv"))
    write(reading({"results/large.csv": Path("results/large.csv").read_bytes()}))
    refuse(author(*RUN, "--withhold", "results", "--bundle", "other.zip"), 37, "results/large.csv is a large file")
    shutil.rmtree("results")


def test_a_withheld_file_is_found_in_a_large_one(author):
    secret = "".join(f"{number}\n" for number in range(100))
    write(reading({"data/a.csv": secret, "tables/all.csv": "0" * (2**20 - 50) + secret}))
    done = author("run", *DERIVED, *RUN[1:], "--data", "tables", "--withhold", "data", "--bundle", "study.zip")
    refuse(done, 37, "tables/all.csv contains the withheld file data/a.csv")
    assert not list(Path().glob("study.[zl]*"))


def test_the_second_run_has_the_recorded_memory(author, monkeypatch):
    monkeypatch.setattr(machine_limits, "machine_memory_bytes", lambda runs=1: 3 * 2**30)
    write({"study.py": "import os\nsize = os.sysconf('SC_PHYS_PAGES') * 4096\nprint(size)"})
    refuse(author("run", "study.py", "--bundle", "study.zip"), DIFFERS, "add --memory-mib 1024")
    write({"study.py": "import os\nassert os.sysconf('SC_PHYS_PAGES') * 4096 > 2**30\nprint('enough')"})
    succeed(author("run", "study.py", "--bundle", "study.zip"))
    assert json.loads(zipfile.ZipFile("study.zip").read("recipe.json"))["limits"]["memory_bytes"] == 2 * 2**30


def test_own_wheels_need_consent_and_the_cache_is_no_index(author, reader):
    wheels.wheel("mine", {"mine/__init__.py": "VALUE = 41", "mine-1.0.data/data/share/mine.txt": "text"})
    requirement = "./wheels/mine-1.0-py3-none-any.whl"
    write({"study.py": "import mine\nprint(mine.VALUE)", "requirements.txt": requirement})
    with loopback_index() as index:
        succeed(author("run", "study.py", "--bundle", "study.zip"))
        assert "mine 1.0: the author's own wheels" in reader("verify", "study.zip").out
        refuse(reader("rerun", "study.zip"), 37, "--allow carried-wheels")
        succeed(reader("rerun", "study.zip", "--allow", "carried-wheels"))
        with zipfile.ZipFile("study.zip") as archive:
            files = {name: archive.read(name) for name in archive.namelist()}
        name = "mine-1.0-py3-none-any.whl"
        claimed = current(files, {f"wheels/{name}": None}, lambda it: it["runtime"]["wheels"][0].update(carried=False))
        write({"claimed.zip": claimed})
        digest = bytes.fromhex(sha256_of(files[f"wheels/{name}"]))
        assert STORE.files.path(digest).exists()
        refuse(reader("rerun", "claimed.zip"), 96, "could not be downloaded")
        assert index.downloads == []


def test_an_archive_replaces_the_index(author, reader):
    with loopback_index() as index:
        wheel = index.publish("archived", {"archived.py": f"VALUE = {str(Path.cwd())!r}"})
        write({"study.py": "import archived\nprint(archived.VALUE)", "requirements.txt": "archived==1"})
        succeed(author("run", "study.py", "--bundle", "study.zip"))
        succeed(author("rerun", "study.zip", "--save-packages", "archive"))
    with loopback_index() as index:
        STORE.cache.discard(f"file-{wheel.sha256.hex()}")
        refuse(reader("rerun", "study.zip"), 96, "--packages")
        succeed(reader("rerun", "study.zip", "--packages", "archive"))
        Path("archive", wheel.file_name).write_bytes(bytes(wheel.size_bytes))
        refuse(reader("rerun", "study.zip", "--packages", "archive"), 29, "is altered")
        Path("archive", wheel.file_name).unlink()
        refuse(reader("rerun", "study.zip", "--packages", "archive"), 96, "archive does not contain")
    shutil.rmtree("archive")


def test_voted_jobs_become_bundles_and_providers_confirm_one(author, reader, capfd, monkeypatch):
    with running(3) as net:
        user = cli_for(capfd, monkeypatch, net.home)
        pinned = ("--network-id", json.loads(succeed(user("localnet", "status", "--json")).out)["network"])
        for name, options in {"wasm.zip": ["--runtime", "python-small"], "public.zip": ["--public"]}.items():
            succeed(user(*RUN, *options, "--out", "results"))
            succeed(user("receipt", "--bundle", name, "--disclose", "data"))
            assert "confirmed by a receipt" in succeed(reader("verify", name, *pinned)).out
            succeed(reader("rerun", name))
        refuse(author(*RUN, "--bundle", "public.zip"), 29, "would be lost")
        refuse(user("receipt", "--bundle", "wasm.zip"), 29, "would be lost")
        succeed(user(*RUN, "--env", "API_TOKEN=x", "--runtime", "python-small", "--out", "results"))
        refuse(user("receipt", "--bundle", "secret.zip"), 37, "seems to contain a secret")
        write({"draw.py": DRAWING_STEP, "show.py": SHOWING_STEP})
        succeed(author("run", "draw.py", "--then", "show.py", "--bundle", "steps.zip"))
        assert "log" in zipfile.ZipFile("steps.zip").namelist()  # only format 2 has it
        assert "the providers' receipt is added" in succeed(user("rerun", "steps.zip", "--network")).out
        succeed(reader("verify", "steps.zip", *pinned))
        succeed(author(*RUN, "--bundle", "local.zip"))
        assert reader("verify", "local.zip", *pinned).code == 12
        assert "the providers' receipt is added" in succeed(user("rerun", "local.zip", "--network")).out
        succeed(reader("verify", "local.zip", *pinned))
        succeed(user("receipt", "--bundle", "again.zip", "--disclose", "data"))
        succeed(user(*RUN, "--runtime", "python-small", "--out", "results", "--", "--token", "tulip42x"))
        refuse(user("receipt", "--bundle", "token.zip"), 37, "the value of --token seems to be a secret")
        succeed(user("receipt", "--bundle", "token.zip", "--allow", "secret-argument"))
        write({"forged.zip": current(files_of("signed"), {"stdout": b"other"})})
        assert user("rerun", "forged.zip", "--network").code == DIFFERS
        assert json.loads(reader("verify", "forged.zip", "--json").out)["receipts"] == []
        write({"large.py": LARGE_STUDY, "tables/a.csv": "1,2.5\n"})
        succeed(user(*LARGE_RUN, "--runtime", "native"))
        refuse(user("receipt", "--bundle", "large.zip"), 37, "quorate receipt --disclose tables/a.csv --bundle large")
        assert not list(Path().glob("large.[zl]*"))
        succeed(user("receipt", "--disclose", "tables/a.csv", "--bundle", "large.zip"))
        checked = json.loads(succeed(reader("verify", "large.zip", *pinned, "--json")).out)["large_files"]
        assert [(file["is_checked"], file["is_untied"]) for file in checked] == [(True, False)] * 2
        (automatic,) = re.findall(r"auto-\w+", succeed(user("data", "list")).out)
        succeed(user("data", "remove", automatic))
        write({"tables/a.csv": "1,2.0\n"})
        refuse(user("receipt", "--bundle", "large.zip"), 93, "a directory that has tables/a.csv")
        write({"tables/a.csv": "1,2.5\n"})
        succeed(user("receipt", "--bundle", "large.zip"))
        write({"study.py": "raise SystemExit(1)"})
        user("run", "study.py")
        refuse(user("receipt", "--bundle", "failed.zip"), 29, "has failed")


def test_python_makes_verifies_and_reruns_a_bundle_without_printing(author, capfd, monkeypatch, tmp_path):
    monkeypatch.setenv("QUORATE_HOME", str(tmp_path / "author"))
    options = {"arguments": iter(["7"]), "env": {"UNIT": "kg"}, "stdin": b"text", "withhold": Path("data").glob("a*")}
    made = quorate.make_bundle("study.py", "study.zip", dirs=["data"], disclose=DERIVED[1::2], out="results", **options)
    assert (made.stdout, Path("results/draw.gz").exists()) == (b"total 3.5 ['7'] kg text\n", True)
    assert "in/data/a.csv" not in zipfile.ZipFile("study.zip").namelist()
    assert quorate.verify_bundle("study.zip", signers=[made.signer])
    unsigned = quorate.verify_bundle("study.zip")
    assert (bool(unsigned), unsigned.outcome, unsigned.bundle) == (False, "unauthenticated", made.report.bundle)
    given = {"files": ["data/a.csv"], "opening": made.opening}
    assert quorate.rerun_bundle("study.zip", **given).same
    other = quorate.rerun_bundle("study.zip", seed=2, **given)
    assert (bool(other), [one.path for one in other.differences]) == (False, ["draw.gz"])
    assert capfd.readouterr() == ("", "")
    succeed(author("rerun", "study.zip", "--file", "data/a.csv", "--opening", str(made.opening)))


def test_python_writes_no_bundle_of_a_failed_run_or_from_wrong_arguments(author, monkeypatch, tmp_path):
    monkeypatch.setenv("QUORATE_HOME", str(tmp_path / "author"))
    write({"fails.py": "1 / 0"})
    with pytest.raises(quorate.JobError, match="ZeroDivisionError"):
        quorate.make_bundle("fails.py", "study.zip")
    with pytest.raises(quorate.UserError, match="not a list"):
        quorate.make_bundle("study.py", "study.zip", withhold="data")
    with pytest.raises(quorate.UserError, match="True or False"):
        quorate.rerun_bundle("study.zip", sign="no")
    with pytest.raises(quorate.UserError, match="only scripts"):
        quorate.make_bundle("data/a.csv", "study.zip")
    assert not Path("study.zip").exists()


def test_a_checkout_supplies_the_authors_own_file_with_the_name_of_a_launcher(author):
    write({"own.launcher.sh": "echo 1", "show.py": "print(open('own.launcher.sh').read())"})
    succeed(author("run", "show.py", "--bundle", "study.zip"))
    write({"own.launcher.sh": "echo 2"})
    assert author("rerun", "study.zip", "--from", ".").code == DIFFERS
