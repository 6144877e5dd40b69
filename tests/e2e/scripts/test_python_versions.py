"""The guarantees of scripts hold in a job's own Python. QUORATE_LONG=1 adds every other version, and old libraries."""

import json
import os

import pytest
from tests.e2e.scripts.test_notebooks import notebook_of
from tests.support.programs.native import native_visible
from tests.support.programs.scripts import run_script, write

from quorate.client.drafting.request_to_job import RunRequest, builder_of
from quorate.client.records.clock_and_seed_check import UNSEEDED_DRAWS
from quorate.client.records.run_record_check import RunRecord

pytestmark = pytest.mark.slow

IS_LONG = bool(os.environ.get("QUORATE_LONG"))
VERSIONS = ["3.6", "3.7", "3.8", "3.9", "3.10", "3.11", "3.12", "3.14", "3.15"] if IS_LONG else ["3.6", "3.15"]
OLD_LIBRARIES = {
    "3.6": "pandas==0.23.4\nmatplotlib==2.2.5\nipython==5.10.0\npillow==5.4.1",
    "3.8": "pandas==1.0.3\nmatplotlib==3.2.2\nipython==7.13.0\npillow==7.1.2",
}
LOOKUPS = {
    "try: open(name)\nexcept OSError: pass": ("read.txt", ["read.txt"]),
    "open(name, 'a')": ("appended.txt", ["appended.txt"]),
    "os.path.exists(name) or open(name, 'w')": ("checked.txt", ["checked.txt"]),
    "pathlib.Path(name).is_file()": ("path.txt", ["path.txt"]),
    "sqlite3.connect(name)": ("base.db", ["base.db"]),
    "glob.glob(name)": ("globbed/*.csv", ["globbed/a.csv"]),
    "list(pathlib.Path().rglob(name))": ("*.tsv", ["deep/er/a.tsv"]),
    "list(os.walk(name))": ("walked", ["walked/a.txt"]),
    "try: os.remove(name)\nexcept OSError: pass": ("removed.txt", ["removed.txt"]),
    "try: __import__(name)\nexcept ImportError: pass": ("near", ["near.py"]),
    "open(name, 'w').write('new'); pathlib.Path(name).read_text()": ("replaced.txt", []),
    "shutil.copyfile(__file__, name)": ("copy.txt", []),
    "shutil.rmtree(tempfile.mkdtemp(dir='.')); tempfile.NamedTemporaryFile(dir='.').close()": ("", []),
}
"""For each statement: the name that it gets, and the files of the user that it has then missed."""


def run_on(version, files, program="job.py", **request):
    """Return the element, the log and the record of a run."""
    write({".python-version": version, **files})
    element, log = run_script(program, "native", **request)
    with native_visible():
        origin = builder_of(RunRequest(program=program, runtime="native", **request)).build().origin
    return element, log, RunRecord(origin, [element])


@pytest.mark.parametrize("version", VERSIONS)
def test_what_a_script_looks_for_in_vain_is_named(version):
    source = """import glob, json, os, pathlib, shutil, sqlite3, sys, tempfile
for statement, name in json.load(sys.stdin):
    exec(statement)
print("%d.%d" % sys.version_info[:2])"""
    missed = sorted(path for _, paths in LOOKUPS.values() for path in paths)
    write(dict.fromkeys([*missed, "replaced.txt", "copy.txt", "globbed/b.txt", "unrelated.txt"], ""))
    given = json.dumps([(statement, name) for statement, (name, _) in LOOKUPS.items()]).encode()
    element, log, record = run_on(version, {"job.py": source}, inputs=[given])
    assert (element.written.decode(), log) == (f"{version}\n", "")
    assert sorted(each.source for each in record.unsent()) == missed


@pytest.mark.parametrize("version", VERSIONS)
def test_pools_and_other_pythons_work_and_their_random_numbers_are_noted(version):
    source = """import multiprocessing, os, quorate, subprocess, sys
def draw(n):
    return __import__("random").random() < n
if __name__ == "__main__":
    print("first")
    subprocess.check_call([sys.executable, "-c", "import sys; print('_starter' in sys.modules)"])
    with multiprocessing.Pool(2) as pool:
        print(pool.map(draw, [0, 1]), pool.map(os.stat, ["."])[0].st_mode > 0)
    quorate.progress(1)"""
    element, log, record = run_on(version, {"job.py": source})
    assert (element.written, log) == (b"first\nTrue\n[False, True] True\n", "")
    assert UNSEEDED_DRAWS in record.list_reader_notes()


@pytest.mark.parametrize("version", VERSIONS)
def test_a_traceback_has_only_the_frames_of_the_script(version):
    source = "import os, sys\ntry: os.stat(sys.stdin.read())\nfinally: os.listdir(sys.stdin.read())"
    element, log, _ = run_on(version, {"job.py": source})
    frames = [line.rpartition("job.py")[2] for line in log.splitlines() if "File " in line]
    assert (element.ok, frames) == (False, [f'", line {line}, in <module>' for line in (2, 3)])


def test_figures_come_back_in_the_order_of_steps_and_commands():
    show = "import sys\nsys.modules['_starter'].part('figures').deliver(sys.argv[1].encode())"
    files = {"job.py": show, "all.sh": "for name in b c d e; do python3 job.py $name; done"}
    element, log, _ = run_on("3.6", files, arguments=["a"], then=["all.sh", "job.py f"])
    assert (log, element.files) == ("", {f"figure-{n}.png": name.encode() for n, name in enumerate("abcdef", 1)})


if IS_LONG:

    @pytest.mark.parametrize("version", OLD_LIBRARIES)
    def test_old_libraries_show_their_figures(version):
        source = """import matplotlib; matplotlib.use("TkAgg")
import matplotlib.pyplot as plt, numpy, pandas, PIL.Image
pandas.Series(numpy.random.rand(3)).plot(); plt.show()
plt.ion(); plt.plot([1, 2]); plt.pause(0.1)
PIL.Image.new("RGB", (2, 2)).show()"""
        element, log, record = run_on(version, {"job.py": source, "requirements.txt": OLD_LIBRARIES[version]})
        assert (log, sorted(element.files)) == ("", ["figure-1.png", "figure-2.png", "figure-3.png"])
        assert UNSEEDED_DRAWS in record.list_reader_notes()

    @pytest.mark.parametrize("version", OLD_LIBRARIES)
    def test_a_notebook_runs_on_an_old_ipython(version):
        cells = (
            "%matplotlib inline\nimport pandas\npandas.Series([1, 2]).plot();",
            "%load_ext autoreload\n!echo a\n1 + 1",
        )
        files = {"a.ipynb": notebook_of(*cells), "requirements.txt": OLD_LIBRARIES[version]}
        element, log, _ = run_on(version, files, "a.ipynb")
        _, drawing, counting = json.loads(element.files["a.ipynb"])["cells"]
        assert (log, element.written) == ("", b"a\n")
        assert [sorted(output["data"]) for output in drawing["outputs"]] == [["image/png", "text/plain"]]
        assert counting["outputs"][1]["data"] == {"text/plain": ["2"]}
