"""Authors and readers learn what a run looked for in vain, if the author's machine has it."""

import os

import pytest
from tests.support.programs.projects import open_author, read_bundle
from tests.support.programs.scripts import write

from quorate.files.user_cache import cache_folder
from quorate.publishing import project_view
from quorate.publishing.projects import missed_lookups
from quorate.scripts.settings import user_variables

pytestmark = pytest.mark.slow

LOOKUPS = """
import ctypes, os, shutil
ctypes.CDLL(None).getenv(b"STUDY_DRAWS")
ctypes.CDLL(None).getenv(b"STUDY_SENT")
ctypes.CDLL(None).getenv(b"STUDY_ABSENT")
eval("os.getenv('STUDY_MODE')", {"os": os, "__file__": "/usr/lib/library.py"})
shutil.get_terminal_size()
for name in (b"~/.aws/config", b"~/.absent.ini", b"~/.cache", b"/usr/share/doc"):
    ctypes.CDLL(None).access(os.path.expanduser(name), 0)
print("done")
"""


@pytest.fixture
def author(capfd, monkeypatch, tmp_path):
    with open_author(capfd, monkeypatch, tmp_path) as opened:
        for name in ("STUDY_DRAWS", "STUDY_MODE", "STUDY_UNUSED"):
            monkeypatch.setenv(name, "confidential")
        yield opened


def read_warnings(author):
    done = author.ask_reader("verify")
    return " ".join((done.out + done.err).split())


def test_variables_and_paths_that_only_the_author_has_are_named_without_values(author, monkeypatch, tmp_path):
    monkeypatch.setenv("COLUMNS", "100")
    monkeypatch.setenv("STUDY_SENT", "1")
    monkeypatch.setenv("XDG_CACHE_HOME", str(cache_folder().parent))  # the runtime must not move with HOME
    monkeypatch.setenv("HOME", str(tmp_path / "home"))
    write({"a.py": LOOKUPS, "../home/.aws/config": "", "../home/.cache/entry": ""})

    told = " ".join(author.publish("--allow unsent-variables --env STUDY_SENT a.py").err.split())

    warnings = read_warnings(author)
    assert "/usr/share/doc, ~/.aws/config, which you have" in told
    assert "the readers of a bundle are told" in told
    assert "/usr/share/doc and 1 other path, which the job lacked but the machine that made the bundle has" in warnings
    for text in (told, warnings):
        assert "looked for the variable STUDY_DRAWS, STUDY_MODE, which" in text
        assert "~/.cache" not in text
        assert "confidential" not in text
    assert not any(b"confidential" in content for content in read_bundle().values())
    author.require_same_rerun()


def test_a_variable_that_compiled_code_reads_for_the_script_stops_the_run(author):
    write({"a.py": "import ctypes\nprint(bool(ctypes.CDLL(None).getenv(b'STUDY_MODE')))"})
    author.refuse("a.py", "--env STUDY_MODE")
    assert author.publish("--env STUDY_MODE a.py").out == "True\n"


def test_readers_get_only_a_count_if_a_name_may_come_from_withheld_data(author):
    write({"a.py": "import ctypes\nctypes.CDLL(None).getenv(open('key.txt', 'rb').read())\nprint(7)"})
    write({"key.txt": "STUDY_MODE"})

    assert "STUDY_MODE" in author.publish("--withhold key.txt --disclose stdout a.py").err

    assert "the run looked for 1 variable, which" in read_warnings(author)
    assert not any(b"STUDY_MODE" in content for content in read_bundle().values())


def test_with_withheld_data_the_variables_of_a_shell_script_are_counted_too(author):
    write({"run.sh": 'read -r key < key.txt\necho "${STUDY_MODE:-plain}"', "key.txt": "7\n"})

    line = "--withhold key.txt --disclose stdout run.sh"
    author.refuse(line, "--env STUDY_MODE")
    assert "the variable STUDY_MODE" in author.publish(f"--allow unsent-variables {line}").err

    warnings = read_warnings(author)
    assert "the script uses 1 variable, which" in warnings
    assert "STUDY_MODE" not in warnings


def test_a_project_saves_that_its_script_runs_without_a_variable(author, monkeypatch):
    monkeypatch.setenv("STUDY_MODE", "fast")
    monkeypatch.setenv("NAME", "laptop")
    write({"run.sh": 'for NAME in a; do echo "$NAME ${STUDY_MODE:-slow}"; done'})
    assert "variable STUDY_MODE, which" in " ".join(author.attempt("run --save run.sh").err.split())
    author.run("run --save --allow unsent-variables run.sh")
    assert author.run().out == "a slow\n"


def test_settings_that_only_resemble_harmless_ones_are_reported():
    settings = ["TERMINATION_TOL", "TERMS_FILE", "COLORADO_DATA", "COLOR_THRESHOLD", "LESSON_ID", "INCOME_PROXY"]
    usual = ["TERM", "NO_COLOR", "LESSOPEN", "https_proxy"]
    assert list(filter(user_variables._HARMLESS.fullmatch, settings + usual)) == usual
    assert list(filter(missed_lookups._HARMLESS_PATHS.fullmatch, ["/tmp/params.json", "/tmp"])) == ["/tmp"]


def test_a_path_with_a_secret_name_is_private_even_if_it_is_not_hidden():
    paths = ["/srv/keys/id_rsa", "/srv/table.csv"]
    assert list(map(missed_lookups._is_private, paths)) == [True, False]


def test_conda_prefix_leads_to_the_packages_of_the_job(author):
    write({"run.sh": 'seq 3 | awk "END {print NR}"\nls "$CONDA_PREFIX/bin/awk"'})
    assert author.publish("run.sh").out == "3\n/usr/local/bin/awk\n"


def test_readers_get_only_the_number_of_variables_with_secret_names(author, monkeypatch):
    monkeypatch.setenv("CLINIC_TOKEN", "confidential")
    write({"a.py": 'import os\nprint(os.getenv("CLINIC" + "_TOKEN"), os.getenv("STUDY_MODE"))'})
    assert "CLINIC_TOKEN" in author.publish("--allow unsent-variables a.py").err
    assert "the variable STUDY_MODE and 1 other variable, which" in read_warnings(author)
    assert not any(b"CLINIC_TOKEN" in content for content in read_bundle().values())


def test_readers_learn_that_a_python_script_depends_on_the_order_of_a_directory(author):
    write({"a.py": 'import os\nprint(os.listdir("sites")[0])', "sites/a": "1", "sites/b": "2"})
    assert author.publish("a.py").err.count("lists directories by name") == 1
    assert "the author's disk in an order of its own" in read_warnings(author)


def test_a_path_that_is_not_utf_8_can_be_missed(author):
    write({"a.py": 'import os\nprint(os.path.exists(b"b\\xff"), os.path.exists(b"/b\\xff"))'})
    assert author.publish("a.py").out == "False False\n"


def test_a_name_from_withheld_data_is_not_published_as_a_tested_path(author):
    source = 'import os\nprint(os.path.exists("../scans/" + open("people.txt").read()))'
    write({"a.py": source, "people.txt": "Zelda", "../scans/Zelda": "image"})
    options = "--send-needed --withhold people.txt --disclose stdout"
    author.refuse(f"{options} a.py", "so the bundle would publish those names")


@pytest.mark.parametrize(
    "files",
    [
        {"lib/scales/__init__.py": "SCALE = 10"},
        {"lib/scales.py": "SCALE = 10", "scales.py": "SCALE = 2"},
        {"lib/scales/__init__.py": "SCALE = 10", "scales.py": "SCALE = 2"},
    ],
    ids=["empty namespace package", "another module", "another module for a package"],
)
def test_a_module_beyond_the_visible_files_is_added_even_if_its_import_succeeds(author, monkeypatch, files):
    script = "import sys\nsys.path.insert(0, open('where').read())\nimport scales\nprint(getattr(scales, 'SCALE', 1))\n"
    write({"a.py": script, "where": "lib", **files})
    monkeypatch.setattr(project_view, "ENTRIES_MAX", len(os.listdir()) + (len(files) == 1))

    assert author.publish("a.py").out == "10\n"
