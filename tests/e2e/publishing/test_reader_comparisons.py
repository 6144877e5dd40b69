"""`quorate diff`, the effect of `rerun --seed`, `rerun --report`, and both commands on an archive's download."""

import html
import json
import re
import shutil
import zipfile
from pathlib import Path

import pytest
from tests.support.programs.projects import BUNDLE, open_author
from tests.support.programs.scripts import write
from tests.support.repository import ROOT

import quorate
from quorate.cli.hosts import connection, following, starting
from quorate.cli.hosts.tickets import Ticket
from quorate.client.results.array_elements import Element
from quorate.publishing.reruns import rerunning

pytestmark = pytest.mark.slow

DIFFERS = 18
RELEASED = ROOT / "tests/releases/0.4.0/bundles"
STUDY = {
    "a.py": "n = sum(map(int, open('v.csv')))\nprint('done')\nopen('<b>t.csv', 'w').write(f'sum,{n}')",
    "v.csv": "1\n3\n",
    "CITATION.cff": "cff-version: 1.2.0\nmessage: m\ntitle: <script>x</script>\nauthors:\n- name: Ada\n",
}


@pytest.fixture
def author(capfd, monkeypatch, tmp_path):
    with open_author(capfd, monkeypatch, tmp_path) as opened:
        write(STUDY)
        yield opened


def report(author, options="", code=0, bundle=BUNDLE):
    """Rerun the bundle, and return the text of its report."""
    done = author.attempt(f"rerun {bundle} --report ../r.html {options}")
    assert done.code == code, done
    page = Path("../r.html").read_text()
    assert not [text for text in ("<script", "<b>", str(Path.cwd().parent)) if text in page]
    return " ".join(html.unescape(re.sub("<[^>]*>", " ", page.partition("<body>")[2])).split())


def end_runs_with(monkeypatch, result, log=b""):
    monkeypatch.setattr(rerunning, "_run_here", lambda *_: rerunning.RerunEnd(result, log))


def pack_download():
    with zipfile.ZipFile("../download.zip", "w") as archive:
        archive.write(BUNDLE, "code/paper.zip")
        archive.writestr("README.md", "text")


def test_diff_names_each_change(author):
    author.publish("a.py")
    shutil.move(BUNDLE, "../old.zip")
    author.run("diff ../old.zip ../old.zip")
    write({"v.csv": "1\n4\n", "CITATION.cff": STUDY["CITATION.cff"].replace("Ada", "Bo")})
    author.publish("a.py --seed 5")
    done = author.attempt(f"diff ../old.zip {BUNDLE}")
    assert done.code == DIFFERS
    for words in ("code     same", "v.csv changed (first in line 2)", "settings seed ", "authors Ada -> Bo"):
        assert words in done.out
    results = json.loads(author.attempt(f"diff ../old.zip {BUNDLE} --json").out)["parts"]["results"]
    assert (results["same_count"], results["changes"][0]["difference"]["numbers"]["relative_max"]) == (1, 0.2)
    with zipfile.ZipFile(BUNDLE, "a") as archive:
        archive.writestr("out/more.csv", "1")
    assert BUNDLE in author.attempt(f"diff ../old.zip {BUNDLE}").err


def test_diff_says_only_what_it_knows_of_withheld_and_absent_files(author):
    for name in ("one", "two"):
        author.run(f"run --bundle ../{name}.zip a.py --withhold v.csv")
    done = author.attempt("diff ../one.zip ../two.zip")
    assert (done.code, "v.csv NOT COMPARED (withheld)" in done.out) == (DIFFERS, True)
    shutil.copy(RELEASED / "python-voted-large.zip", "large.zip")
    assert "absent   compared only by the digests" in author.run("diff large.zip large.zip").out


def test_diff_compares_released_bundles_of_every_kind(author):
    for other in RELEASED.glob("*.zip"):
        assert author.attempt(f"diff {RELEASED}/python.zip {other}").code == DIFFERS * (other.stem != "python")
    assert re.search("packages .* added", author.attempt(f"diff {RELEASED}/python.zip {RELEASED}/r.zip").out)


@pytest.mark.parametrize(
    ("name", "text", "use"),
    [
        ("s.py", "print(1)", "unseen"),
        ("s.py", "import random; random.seed(7); print(random.random())", "unseen"),
        ("s.py", "import random; print(random.random() < 2)", "drawn"),
        ("s.py", "import numpy; print(numpy.random.default_rng(7).random())", "unseen"),
        ("s.py", "import numpy; print(numpy.random.default_rng().random() < 2)", "drawn"),
        ("s.R", "set.seed(1); print(runif(1))", "unseen"),
        ("s.R", "print(runif(1) < 2)", "drawn"),
    ],
)
def test_a_seed_without_effect_is_named(author, name, text, use):
    write({name: text})
    author.publish(name)
    found = json.loads(author.run(f"rerun {BUNDLE} --seed 2 --json").out)
    assert (found["same"], found["seed"]["use"], "NO EFFECT" in found["seed"]["caution"]) == (True, use, use != "drawn")


def test_the_bundles_own_seed_varies_nothing(author):
    write({"s.py": "import random; print(random.random())"})
    author.publish("s.py --seed 7")
    assert "seed     7 is the bundle's own seed" in author.run(f"rerun {BUNDLE} --seed 7").out
    assert "seed " not in author.attempt(f"rerun {BUNDLE} --seed 8").out


def test_a_report_has_a_verdict_for_each_output(author, monkeypatch):
    author.publish("a.py")
    text = report(author)
    for words in ("Same results Every", "Claimed title <script>x</script>", "<b>t.csv same", "changes none"):
        assert words in text
    assert quorate.verify_bundle(BUNDLE).bundle in text
    assert re.search("Same results, with the reader's changes.*NO EFFECT", report(author, "--seed 2"))
    write({"other.csv": "5", "broken.csv": "x"})
    text = report(author, f"--file v.csv={Path.cwd()}/other.csv", DIFFERS)
    assert re.search("neither confirms.*for v.csv.*t.csv differs (?!.*number differs).*standard output same", text)
    assert re.search("The run failed.*t.csv missing", report(author, "--file v.csv=broken.csv", DIFFERS))
    end_runs_with(monkeypatch, Element(0, "nonzero_exit", 3, b""), b"<b>Error")
    assert re.search("exit code 3.*log <b>Error", report(author, code=DIFFERS))
    monkeypatch.setattr(rerunning, "_explain_inconclusive", lambda *_: f"it cannot read {Path.cwd()}")
    assert "Inconclusive" in report(author, code=DIFFERS)
    end_runs_with(monkeypatch, Element(0, "out_of_memory", 0, b""))
    code = author.attempt(f"rerun {BUNDLE}").code
    assert re.search(r"No verdict.*out of memory.*\(not checked: 2\)", report(author, code=code))


def test_a_report_on_a_sample_leaves_the_rest_open(author):
    author.publish("--seeds 1-3 a.py")
    text = report(author, "--sample 1")
    assert "Same results in a sample" in text
    assert (text.count("t.csv same"), text.count("t.csv not checked")) == (1, 2)


def test_a_report_reveals_nothing_withheld(author, monkeypatch):
    author.publish("a.py --withhold v.csv")
    end_runs_with(monkeypatch, Element(0, "nonzero_exit", 1, b"Smith", {"Smith": b"", "<b>t.csv": b"sum,9"}), b"Smith")
    assert not re.search("Smith|at most", report(author, "--file v.csv --opening ../paper.opening", DIFFERS))


def test_a_bad_place_for_a_report_is_refused_before_the_run(author, monkeypatch):
    author.publish("a.py")
    shutil.unpack_archive(BUNDLE, "paper")
    write({"own.html": "mine"})
    Path("link.html").symlink_to("nowhere")
    monkeypatch.setattr(rerunning, "_prepare", None)
    for place in ("own.html", "link.html", "r.pdf", "no/r.html", "paper/r.html", "x" * 300 + ".html"):
        assert "choose another path" in author.attempt(f"rerun paper --report {place}").err
    assert Path("own.html").read_text() == "mine"
    write({"request/mock/recipe.json": ""})
    assert "omit --report" in author.attempt("rerun request --report r.html").err


def test_a_host_returns_the_report(author, monkeypatch, tmp_path):
    def connect(ticket, is_quiet):
        return connection.connect(Ticket(id=ticket.id, host="", directory=""), is_quiet=is_quiet)

    for module in (following, starting):
        monkeypatch.setattr(module, "connect", connect)
    monkeypatch.setenv("QUORATE_RUNS", str(tmp_path / "runs"))
    author.publish("a.py")
    pack_download()
    assert "Same results Every" in report(author, "--on lab", bundle="../download.zip")
    assert "NO EFFECT" in report(author, "--on lab --seed 2", bundle="../download.zip")


def test_a_bundle_is_found_in_a_download(author):
    author.publish("a.py")
    pack_download()
    assert author.run("rerun ../download.zip").err.count("only the bundle code/paper.zip") == 1
    assert "code/paper.zip" in quorate.rerun_bundle("../download.zip").notes[0]
    assert "(code/paper.zip in the archive)" in author.run(f"diff ../download.zip {BUNDLE}").out
    for option in ("--sign", "--network"):
        assert f"{option} cannot add to code/paper.zip" in author.attempt(f"rerun ../download.zip {option}").err
    shutil.unpack_archive("../download.zip", "../unpacked")
    author.run("rerun ../unpacked --sign")
    assert len(quorate.verify_bundle("../unpacked/code/paper.zip").signers) == 2
