"""A bundle names its authors, and says which step made each result from which files."""

import json
import shlex
import shutil
import subprocess

import pytest
from tests.support.programs.projects import BUNDLE, open_author, read_bundle, read_field
from tests.support.programs.scripts import write

from quorate.client.keys.keyring import AS_VARIABLE
from quorate.errors import InvalidField
from quorate.publishing.citation import parse_citation, read_citation

pytestmark = pytest.mark.slow

CFF = """title: >
  Eggs of
  the north
version: 1.10
license: [MIT, CC0-1.0]
identifiers: [{type: url, value: x}, {type: doi, value: 10.0000/eggs}]
authors:
  - {given-names: Given, name-particle: von, family-names: Family, email: a@example.org,
     orcid: "https://orcid.org/0000-0000-0000-000X"}
  - name: The Example Group
preferred-citation: {title: Another work}
"""


@pytest.fixture
def author(capfd, monkeypatch, tmp_path):
    with open_author(capfd, monkeypatch, tmp_path) as opened:
        yield opened


def verify(author):
    return json.loads(author.ask_reader("verify", "--json").out)


def test_the_citation_is_signed_and_a_library_reads_its_crate(author, tmp_path):
    from rocrate.rocrate import ROCrate

    write({"CITATION.cff": CFF, "a.py": "open('größe #1.csv', 'w').write('1')"})
    assert "CITATION.cff" in json.loads(author.publish("--json a.py").out)["bundle"]["public"]
    done = author.publish("a.py")
    assert "authors of CITATION.cff" in read_field(done, "public")
    assert author.ask_reader("verify", shlex.join(done.err.split("`")[-2].split()[-2:])).code == 0
    said = " ".join(author.ask_reader("verify").out.split())
    assert 'claims "Eggs of the north" by Given von Family (ORCID 0000-0000-0000-000X), The Example Group;' in said
    assert "version 1.10; licence MIT or CC0-1.0; DOI 10.0000/eggs" in said
    assert not any(b"a@example.org" in content for content in read_bundle().values())
    crate = ROCrate(shutil.copy(BUNDLE, tmp_path / "crate.zip"))
    assert (crate.name, crate.root_dataset["author"][0]["name"]) == ("Eggs of the north", "Given von Family")
    crate.write(tmp_path / "indexed")
    assert (tmp_path / "indexed/out/größe #1.csv").read_text() == "1"
    author.require_same_rerun("--sign")


def test_a_withheld_or_faulty_citation_names_nobody(author):
    write({"CITATION.cff": CFF, "a.py": "print(1)"})
    author.publish("--withhold CITATION.cff a.py")
    assert not any(b"Family" in content for content in read_bundle().values())
    write({"CITATION.cff": "title: a: b"})
    assert "names no authors" in author.publish("a.py").err
    assert "not valid YAML in line 1" in author.publish("--disclose CITATION.cff a.py").err
    assert verify(author)["citation"] is None


@pytest.mark.parametrize("text", ["", "[]", "title: a", "title: [a]", CFF + "doi: soon", CFF + 'version: "\\ud800"'])
def test_a_faulty_citation_is_refused(text):
    with pytest.raises(InvalidField):
        parse_citation(text)


def test_only_the_projects_own_public_citation_is_read(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    write({"CITATION.cff": CFF, "code/a.py": ""})
    monkeypatch.chdir("code")
    assert read_citation((), print) is None
    subprocess.run(["git", "init", "-q", ".."], check=True)
    assert read_citation((), print).version == "1.10"
    monkeypatch.setenv(AS_VARIABLE, "review")
    assert read_citation((), print) is None
    monkeypatch.delenv(AS_VARIABLE)
    (tmp_path / ".gitignore").write_text("*.cff")
    assert read_citation((), print) is None


def test_a_result_is_traced_through_a_removed_file_and_through_skipped_steps(author):
    write({"raw.csv": "1", "other.csv": "2", "tools.py": "def copy(a, b): open(b, 'w').write(open(a).read() + b)"})
    calls = ["copy('raw.csv', 'id-7.tmp')", "copy('other.csv', 'table.csv')"]
    calls += ["copy('id-7.tmp', 'fit.csv'); os.remove('id-7.tmp')", "copy('fit.csv', 'figure.svg')"]
    write({f"s{number}.py": f"import os; from tools import copy; {call}" for number, call in enumerate(calls, 1)})
    for _ in range(2):
        author.publish("s1.py --then s2.py --then s3.py --then s4.py")
        said = " ".join(author.ask_reader("verify").out.split())
        assert "wrote figure.svg; code: s4.py, tools.py; results: fit.csv; through steps 1, 3: raw.csv " in said
        assert "wrote table.csv; code: s2.py, tools.py; data: other.csv " in said
        assert b"id-7" not in read_bundle()["outcome.json"]


def test_the_elements_of_an_array_are_one_step(author):
    write(
        {"a.py": "open('x.txt', 'w').write('1')", "b.py": "open('y.txt', 'w').write(open('elements/2/x.txt').read())"}
    )
    author.publish("--seeds 1-2 a.py --then b.py")
    first, second = verify(author)["sources"]
    assert (first["outputs"], second["results"]) == (["elements/1/x.txt", "elements/2/x.txt"], ["elements/2/x.txt"])


def test_an_unchanged_bundle_keeps_its_signatures_and_a_new_id_is_announced(author):
    write({"a.py": "print(1)"})
    author.publish("--memory-mib 512 a.py")
    author.run(f"rerun {BUNDLE} --sign")
    assert "another id" not in author.publish("--memory-mib 512 a.py").err
    assert len(verify(author)["signers"]) == 2
    write({"CITATION.cff": CFF.replace("license: [MIT, CC0-1.0]", "license-url: https://example.org/terms")})
    assert "another id to cite, and lacks" in author.publish("--memory-mib 512 a.py").err
    assert verify(author)["citation"]["licenses"] == ["https://example.org/terms"]
