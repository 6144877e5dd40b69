"""Notes about what a job lacks of the user's machine: variables, the locale, the order of folders, and its R."""

from types import SimpleNamespace

import pytest

from quorate.client.drafting.request_to_job import builder_of
from quorate.client.records.draft_origin import Origin
from quorate.client.records.run_record_check import RunRecord
from quorate.errors import BadScript, UnsentFiles
from quorate.model.runs.workspace import RunInput
from quorate.model.serialization.codec import decode
from quorate.scripts.languages.r.own_settings import warn_of_own_settings
from quorate.scripts.languages.shell.differences import list_shell_differences
from quorate.scripts.request import RunRequest
from quorate.scripts.settings.host_settings import list_code_differences


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ('echo "${STUDY_LIMIT:-5}"', "--env STUDY_LIMIT"),
        ("STUDY_LIMIT=${STUDY_LIMIT:-5}", "--env STUDY_LIMIT"),
        ("STUDY_LIMIT ?= 5\nall:\n\techo $(STUDY_LIMIT)", "--env STUDY_LIMIT"),
        ("find raw -name '*.csv' | head -4", "lists directories"),
        ("grep -Rl word logs | head -3", "lists directories"),
        ("cat *.bed | md5sum", "your locale de_DE.UTF-8"),
        ("cut -f1 a.tsv | sort | head -1", "your locale de_DE.UTF-8"),
        ("for file in raw/*.csv; do cat $file; done", "your locale de_DE.UTF-8"),
        ("if command -v env >/dev/null; then echo exact; fi", "the program env"),
        ('[ -x "$step" ] && "$step"', "permissions"),
        ("awk 'BEGIN {srand(1)} rand() < 0.3' rows.txt", "GNU awk"),
        ("which no-such-program", None),
        ("gcc a.c -L$CONDA_PREFIX/lib", None),
        ("STUDY_LIMIT=5\necho $STUDY_LIMIT $HOME $SENT $STUDY_UNSET", None),
        ("# sort what find gives for $STUDY_LIMIT", None),
        ("export LC_ALL=C\nfind raw | sort", None),
        ("sort -n sizes.txt", None),
    ],
)
def test_a_shell_script_gets_a_note_only_where_this_machine_differs(monkeypatch, text, expected):
    for name, value in {"STUDY_LIMIT": "7", "SENT": "1", "CONDA_PREFIX": "/lab", "LC_ALL": "de_DE.UTF-8"}.items():
        monkeypatch.setenv(name, value)
    notes = list(list_shell_differences(text, ["SENT"]))
    assert [expected in note for note in notes] == [True] if expected else notes == []
    assert all(note.public and "your" not in note.public and "STUDY" not in note.nameless for note in notes)


def test_the_locale_c_sorts_as_a_job_does(monkeypatch):
    monkeypatch.setenv("LC_ALL", "C.UTF-8")
    assert list(list_shell_differences("sort names.txt", [])) == []


def test_the_settings_that_r_takes_from_outside_the_project_are_named(tmp_path, monkeypatch):
    (tmp_path / "study").mkdir()
    monkeypatch.chdir(tmp_path / "study")
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.setenv("LC_ALL", "de_DE.UTF-8")
    (tmp_path / ".Rprofile").write_text("options(digits = 3)")
    profile, locale = warn_of_own_settings(tmp_path / "study", [])
    assert ("~/.Rprofile" in profile, "de_DE" in locale) == (True, True)
    (tmp_path / "study" / ".Rprofile").touch()
    monkeypatch.setenv("LC_ALL", "en_GB.UTF-8")
    monkeypatch.setenv("PATH", str(tmp_path))
    assert list(warn_of_own_settings(tmp_path / "study", [])) == []


@pytest.mark.parametrize(
    ("order", "sent", "advice"),
    [
        ("A B a a1 a_c ab b", [], "--env LC_COLLATE=C makes both alike"),
        ("a A a1 ab a_c b B", [], "state the levels in the code"),
        ("A B a a1 a_c ab b", ["LC_COLLATE"], None),
        ("a A a_c a1 ab b B", [], None),
    ],
)
def test_the_own_r_is_asked_how_it_sorts(tmp_path, monkeypatch, order, sent, advice):
    (tmp_path / "Rscript").write_text(f"#!/bin/sh\nprintf '4.4.1\\norder {order}\\n' > answer")
    (tmp_path / "Rscript").chmod(0o755)
    for name, value in {"PATH": str(tmp_path), "HOME": str(tmp_path), "LC_ALL": "C"}.items():
        monkeypatch.setenv(name, value)
    notes = list(warn_of_own_settings(tmp_path, sent))
    assert [note.rpartition("; ")[2] for note in notes] == ([advice] if advice else [])
    assert all("unlike the author's R" in note.public for note in notes)


def test_a_script_that_follows_a_link_gets_it_with_its_target_or_stops(tmp_path, monkeypatch):
    def list_links(code, *files, **options):
        (tmp_path / "a.py").write_text(code)
        draft = builder_of(RunRequest(program="a.py", files=["latest.csv", *files], **options)).build()
        return [(link.path, link.target) for link in decode(draft.input, RunInput).workspace.tree.symlinks]

    monkeypatch.chdir(tmp_path)
    (tmp_path / "feb.csv").touch()
    (tmp_path / "latest.csv").symlink_to("feb.csv")
    assert list_links("open(path); Path(__file__).resolve()") == list_links("path.resolve()", needed="skip") == []
    with pytest.raises(UnsentFiles, match=r"link latest\.csv leads.*feb\.csv"):
        list_links("path.resolve()")
    assert list_links("path.resolve()", "feb.csv") == [("latest.csv", "feb.csv")]


def test_a_job_in_the_root_that_missed_an_absolute_path_is_refused(tmp_path):
    (tmp_path / "a.txt").touch()
    origin = Origin(folder=bytes(tmp_path), sent=("a.txt",), read_ns=0)

    def check(pattern):
        part = SimpleNamespace(record=f"globbed\0{tmp_path}/{pattern}\0".encode(), files={}, cpu_ms=0)
        RunRecord(origin, [part]).require_complete(lambda unsent: None)

    check("*.csv")
    with pytest.raises(BadScript, match=r"a\.txt.*--runtime native"):
        check("*.txt")


@pytest.mark.parametrize(
    ("code", "expected"),
    [
        ("names = ['b', 'a']\nnames.sort()\nprint(os.listdir('d')[0])", "lists directories"),
        ("print(sum([int(name) for name in os.listdir('d')][:3]))", "lists directories"),
        ("files = glob.glob('*.csv')\nother = sorted(files_seen)", "lists directories"),
        ("print(f'Python: {sys.executable}')", "about the machine"),
        ("files = glob.glob('*.csv')\nfiles.sort()", None),
        ("files = os.listdir('d')\nfor name in sorted(files): print(name)", None),
        ("for path in sorted(p for p in Path('d').glob('*')): print(path)", None),
        ("print(len(os.listdir('d')), 3)\n# os.listdir('d')", None),
        ("subprocess.run([sys.executable, 'b.py'])", None),
    ],
)
def test_only_a_listing_that_is_itself_sorted_or_counted_gets_no_warning(code, expected):
    notes = [note.public for note in list_code_differences(RunRequest(program="a.py"), code.encode())]
    assert [expected in note for note in notes] == [True] if expected else not notes
