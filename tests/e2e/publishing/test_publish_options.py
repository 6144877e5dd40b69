"""Whatever options a bundle was published with, another user's rerun gives the same results.

`quorate publish` has its own options, and takes those of `quorate run` that `quorate.toml` saves.
"""

import functools
import http.server
import json
import socket
import threading
from pathlib import Path

import msgspec
import pytest
from tests.support.programs.projects import BUNDLE, list_skipped, open_author, read_bundle
from tests.support.programs.runtimes import runtimes_visible
from tests.support.programs.scripts import write

from quorate.cli import publish
from quorate.client.keys.keyring import pseudonym_folder
from quorate.publishing.saved_command import SavedCommand
from quorate.publishing.signing_key import KEY_FILE

pytestmark = pytest.mark.slow

COVERED: dict[str, set[str]] = {}
NOT_OPTIONS = {"program", "arguments", "clock", "public-inputs", "public-names", "private-outputs", "public-outputs"}
"""Keys of `quorate.toml` that cannot be typed as options. The cases set them too."""
ELSEWHERE = {
    "--on": "clients/test_clusters.py::test_a_server_gets_only_changes_and_the_laptop_signs",
    "--plain-run": "publishing/test_plain_runs.py::test_readers_get_the_names_of_what_differs_in_both_directions",
    "--slurm": "clients/test_clusters.py::test_an_array_survives_a_cut_a_killed_driver_and_a_killed_element",
}
"""Options that need a costly setting, with the test that reruns their bundle there."""


def covers(options):
    """Declare the options of a case. The fixture `author` fails the case unless it has typed them."""

    def register(test):
        COVERED[test.__name__] = set(options.split())
        return test

    return register


@pytest.fixture
def author(capfd, monkeypatch, tmp_path, request):
    with open_author(capfd, monkeypatch, tmp_path) as opened:
        typed = set()
        attempt = opened.attempt
        monkeypatch.setattr(opened, "attempt", lambda line: typed.update(line.split()) or attempt(line))
        yield opened
        assert COVERED.get(request.node.originalname, set()) <= typed


@pytest.fixture
def offline_script():
    """A script that catches a failed connection to a port which this test holds."""
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        address = f"http://127.0.0.1:{closed.getsockname()[1]}/rates"
        yield f"import urllib.request\ntry:\n    urllib.request.urlopen({address!r})\nexcept Exception:\n    print(7)\n"


def publish_and_rerun(author, saved):
    """Return what the published run has printed."""
    author.run(f"run --save {saved}")
    printed = author.run(f"publish {BUNDLE}").out
    author.require_same_rerun()
    return printed


def rerun_with_private_file(author):
    opening = max(Path("..").glob("*opening*"), key=lambda path: path.stat().st_mtime_ns)
    author.require_same_rerun(f"--file private.txt=../work/private.txt --opening {opening}")


def test_every_option_has_a_case():
    arguments = [one for one in publish.app.assemble_argument_collection() if not one.children]
    options = {one.name for one in arguments if one.name.startswith("--")}
    saved = {field.encode_name for field in msgspec.structs.fields(SavedCommand)}
    options |= {f"--{name}" for name in saved - NOT_OPTIONS}
    assert {"--force", "--json", "--skip-missing"} <= options
    assert options.difference(ELSEWHERE, *COVERED.values()) == set()
    for option, place in ELSEWHERE.items():
        file, name = place.split("::")
        source = (Path(__file__).parents[1] / file).read_text().partition(f"def {name}(")[2].partition("\n\n\n")[0]
        assert option in source, place
        assert "rerun" in source, place


@covers("--withhold --disclose --file --out --force --json --home --as")
def test_the_options_of_publish_itself(author, monkeypatch):
    source = """import time
total = sum(int(open(name).read()) for name in ("private.txt", "../outer.txt", "old.txt"))
open("total.txt", "w").write(f"{total} {time.gmtime().tm_year > 2001}")
"""
    saved = 'program = "a.py"\nseed = 0\nclock = 2001-01-01T00:00:00Z\n'
    write({"a.py": source, "private.txt": "100", "../outer.txt": "20", "old.txt": "3", "quorate.toml": saved})
    pseudonym = Path("../other", pseudonym_folder("pen"))
    write({f"{pseudonym}/identity.key": ""})  # `key new` needs a network, and a bundle is signed with another key
    options = "--withhold private.txt --disclose ../outer.txt --disclose total.txt --file ../outer.txt --out results"
    with monkeypatch.context() as environment:
        environment.setenv("QUORATE_AS", "")  # --as sets this variable, which would outlast a command in this process
        json.loads(author.run(f"publish {BUNDLE} {options} --json --home ../other --as pen").out)
    assert (pseudonym / KEY_FILE).exists()
    assert Path("results/total.txt").read_text() == "123 False"
    assert b"100" not in read_bundle().values()
    rerun_with_private_file(author)
    Path(BUNDLE).unlink()  # the pseudonym has signed it, so the author may not replace it
    assert list_skipped(author.run(f"publish {BUNDLE} {options}")) == ["a.py"]
    rerun_with_private_file(author)
    assert list_skipped(author.run(f"publish {BUNDLE} {options} --force")) == []
    rerun_with_private_file(author)


def test_saved_answers_about_outputs(author):
    source = 'n = open("private.txt").read()\nopen("a.txt", "w").write(n)\nopen("b.txt", "w").write(str(len(n)))'
    saved = 'program = "a.py"\nwithhold = ["private.txt"]\nprivate-outputs = ["a.txt"]\npublic-outputs = ["b.txt"]\n'
    write({"a.py": source, "private.txt": "100", "quorate.toml": saved})
    author.run(f"publish {BUNDLE}")
    assert read_bundle("out/") == {"b.txt": b"3"}
    rerun_with_private_file(author)


@pytest.mark.drawn
@covers("--then --file --dir --input --input-type --output-type --env --seed --cores --hours --memory-mib --output-kib")
def test_inputs_and_limits(author):
    source = """import json, os, random, sys
seen = [open("b.txt").read(), open("d/c.txt").read(), json.load(sys.stdin), os.environ["UNIT"], os.cpu_count()]
json.dump([*seen, sys.argv[1], random.random()], open("seen.json", "w"))
"""
    write({"a.py": source, "b.py": "print(open('seen.json').read())", "a.txt": "1", "raw/c.txt": "2", "in.json": "3"})
    inputs = "--file b.txt=a.txt --dir d=raw --input in.json --env UNIT=kg --seed 5"
    types = "--input-type application/json --output-type application/json"
    limits = "--cores 2 --hours 0.5 --memory-mib 700 --output-kib 900"
    printed = publish_and_rerun(author, f"{inputs} {types} {limits} a.py word --then b.py")
    assert json.loads(printed)[:-1] == ["1", "2", 3, "kg", 2, "word"]
    assert author.run("run --seed 6").out != printed


@pytest.mark.drawn
@covers("--data --send-needed --exit-code")
def test_data_and_files_that_are_found_at_run_time(author):
    write({"a.py": "print(open('set/a.txt').read(), open(chr(98)).read())", "set/a.txt": "1", "b": "2"})
    assert publish_and_rerun(author, "--data set --send-needed --exit-code a.py") == "1 2\n"
    write({"a.py": "raise SystemExit(9)"})
    assert author.attempt("publish ../failed.zip").code == 9
    assert not Path("../failed.zip").exists()


@pytest.mark.drawn
@covers("--runtime --fuel --run-seconds --without")
def test_webassembly(author, offline_script):
    """A saved command is always native, so these options reach a bundle through `run --bundle`."""
    write({"a.py": f"{offline_script}import sys\nprint(sys.platform)"})
    options = "--runtime python-small --run-seconds 200"
    with runtimes_visible("python-small"):
        author.refuse(f"{options} --without clock a.py", "omit --without")  # no bundle can record it
        author.refuse(f"{options} --fuel 1000 a.py", "fuel")
        author.refuse(f"{options} a.py", "--allow no-network")
        assert author.publish(f"{options} --fuel 90000000000 --allow no-network a.py").out == "7\nwasi\n"
        author.require_same_rerun()


def test_a_failed_connection_that_the_author_has_accepted(author, offline_script):
    write({"a.py": offline_script})
    author.refuse("--skip-missing a.py", "--allow no-network")
    assert publish_and_rerun(author, "--allow no-network a.py") == "7\n"
    author.require_same_rerun("--from ../work")


def test_a_changed_rerun_may_fail_to_connect_only_if_the_author_has_accepted_that(author, offline_script):
    write({"a.py": "print(7)", "../edited.py": f"{offline_script}# edited"})
    author.publish("a.py")
    refused = author.ask_reader("rerun", "--file a.py=../edited.py")
    assert (refused.code, "tried to reach" in refused.err) == (192, True)
    write({"a.py": offline_script})
    author.publish("--allow no-network a.py")
    assert "has accepted failed connections" in author.require_same_rerun("--file a.py=../edited.py").err


@covers("--skip-missing")
def test_a_missing_program_and_a_missing_file(author):
    write({"a.sh": "absent-program; cat ../outer.txt; echo 7", "../outer.txt": "1"})
    assert publish_and_rerun(author, "--skip-missing a.sh") == "7\n"


@covers("--fetch --fetch-private")
def test_downloads(author, tmp_path):
    """A test has no public server, so --fetch takes effect only together with --fetch-private."""
    write({"../served/rate": "19"})
    handler = functools.partial(http.server.SimpleHTTPRequestHandler, directory=tmp_path / "served")
    with http.server.HTTPServer(("127.0.0.1", 0), handler) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        address = f"http://127.0.0.1:{server.server_port}/rate"
        write({"a.py": f"import urllib.request\nprint(int(urllib.request.urlopen({address!r}).read()))"})
        try:
            author.run("run --save --fetch --fetch-private a.py")
            assert author.run(f"publish {BUNDLE}").out == "19\n"
        finally:
            server.shutdown()
    author.require_same_rerun()


@pytest.mark.drawn
@covers("--seeds --each")
def test_arrays(author, offline_script):
    counts = "import glob\nprint(len(glob.glob('elements/*/x.txt')))"
    source = f"{offline_script}import random\nopen('x.txt', 'w').write(str(random.random()))"
    write({"a.py": source, "b.py": counts, "in/p.txt": "1", "in/q.txt": "2"})
    for option, count in (("--seeds 1-3", "3"), ("--each in/*.txt", "2")):
        assert publish_and_rerun(author, f"--allow no-network {option} a.py --then b.py").split()[-1] == count
    author.require_same_rerun("--sample 1")


@pytest.mark.drawn
@covers("--python-version --packages-from --package --as-of --nearest-versions")
def test_packages(author):
    source = "import idna, six, sys\nprint(sys.version_info[1], idna.__version__, six.__version__)"
    write({"a.py": source, "requirements.txt": "idna==3.6", "other.txt": "idna==3.4.0.1"})
    options = "--python-version 3.11 --packages-from other.txt --package six --as-of 2024-01-01"
    author.refuse(f"{options} a.py", "--nearest-versions")
    assert publish_and_rerun(author, f"{options} --nearest-versions a.py") == "11 3.4 1.16.0\n"


@pytest.mark.drawn
@covers("--octave")
def test_octave(author):
    write({"a.m": "disp(6 * 7)"})
    assert publish_and_rerun(author, "--octave a.m") == "42\n"


@pytest.mark.drawn
@covers("--render-to")
def test_another_format_of_a_document(author):
    write({"paper.Rmd": "---\ntitle: Eggs\noutput: pdf_document\n---\n```{r}\n6 * 7\n```\n"})
    publish_and_rerun(author, "--render-to html paper.Rmd")
    assert b"[1] 42" in read_bundle("out/")["paper.html"]


@covers("--allow")
def test_an_argument_that_only_looks_secret(author):
    write({"a.py": "import sys\nprint(sys.argv[2])\n"})
    author.run("run --save --allow secret-argument a.py -- --token noun")
    assert author.run(f"publish {BUNDLE} --allow secret-argument").out == "noun\n"
    author.require_same_rerun()


@covers("--each-row")
def test_the_rows_of_a_table_are_published(author):
    write({"a.py": "import sys\nprint(2 * int(sys.argv[1]))\n", "t.csv": "number\n3\n04\n"})
    publish_and_rerun(author, "--each-row t.csv a.py {number}")
    assert Path("elements/04/printed-output.txt").read_text() == "8\n"
