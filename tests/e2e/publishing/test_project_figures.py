"""The author's settings, styles and fonts for matplotlib become inputs with consent, and are otherwise named."""

import os
import shutil
from pathlib import Path

import pytest
from tests.support.programs.projects import list_skipped, open_author, read_bundle, read_field
from tests.support.programs.scripts import write

from quorate.cli.terminal import confirmation

pytestmark = pytest.mark.slow

BINS = 'import matplotlib\nprint(matplotlib.rcParams["hist.bins"])'
DRAWS = """import matplotlib.font_manager as fonts, matplotlib.pyplot as plt, os
plt.style.use("ggplot")
plt.rc("font", family="serif", serif=["Absent", "Heron", "Stork", "DejaVu Serif"])
found = fonts.findfont(fonts.FontProperties(weight="bold"))
print(plt.rcParams["hist.bins"], plt.rcParams["lines.markersize"], os.path.basename(found))
"""
MAKES_FONTS = """from fontTools.fontBuilder import FontBuilder
from fontTools.pens.ttGlyphPen import TTGlyphPen
import matplotlib
for family, face, weight in (("Heron", "Regular", 400), ("Heron", "Bold", 700), ("Stork", "Regular", 400)):
    font = FontBuilder(1000)
    font.setupGlyphOrder([".notdef"])
    font.setupCharacterMap({})
    font.setupGlyf({".notdef": TTGlyphPen(None).glyph()})
    font.setupHorizontalMetrics({".notdef": (500, 0)})
    font.setupHorizontalHeader(ascent=800, descent=-200)
    font.setupNameTable({"familyName": family, "styleName": face})
    font.setupOS2(usWeightClass=weight)
    font.setupPost()
    font.save(f"{family}-{face}.ttf")
"""


@pytest.fixture
def author(capfd, monkeypatch, tmp_path):
    monkeypatch.delenv("MATPLOTLIBRC", raising=False)
    monkeypatch.setenv("MPLCONFIGDIR", str(tmp_path / "own"))
    with open_author(capfd, monkeypatch, tmp_path) as opened:
        write({"../own/matplotlibrc": "hist.bins: 25\nbackend: module://absent\n", "requirements.txt": "matplotlib"})
        yield opened


def answer(monkeypatch, is_yes):
    """Give the author a terminal, and return the list that gets its questions."""
    questions = []
    monkeypatch.setattr(confirmation, "asker", lambda **_: lambda question: questions.append(question) or is_yes)
    return questions


def test_without_a_terminal_the_run_goes_on_and_names_an_option_that_works(author):
    write({"a.py": BINS})
    done = author.publish("a.py")
    assert (done.out, list(read_bundle("in/"))) == ("10\n", ["a.py"])
    option = read_field(done, "note").partition("to include that, add ")[2].splitlines()[0]
    done = author.publish(f"{option} a.py")
    assert (done.out, "defaults" in done.err) == ("25\n", False)
    assert not os.path.exists("matplotlib-config")


def test_a_refusal_is_remembered_and_the_projects_own_file_takes_precedence(author, monkeypatch):
    write({"a.py": BINS})
    questions = answer(monkeypatch, False)
    author.run("run --save a.py")
    done = author.run()
    assert (len(questions), list_skipped(done), "own/matplotlibrc" in done.err) == (1, ["a.py"], True)
    write({"matplotlib-config/matplotlibrc": "hist.bins: 7"})
    done = author.run()
    assert (done.out, "differs from your" in done.err) == ("7\n", True)
    write({"matplotlibrc": "hist.bins: 3"})
    done = author.run()
    assert (done.out, "own/matplotlibrc" in done.err) == ("3\n", False)


def test_nothing_is_copied_through_a_link_that_leaves_the_project(author, monkeypatch):
    write({"a.py": BINS})
    os.mkdir("../elsewhere")
    os.symlink("../elsewhere", "matplotlib-config")
    answer(monkeypatch, True)
    done = author.attempt("run --save --skip-missing a.py")
    assert ("leads out of the project" in done.err, os.listdir("../elsewhere")) == (True, [])


def test_the_files_that_a_run_asks_for_are_copied_and_reach_the_reader(author, monkeypatch, tmp_path):
    write({"fonts.py": MAKES_FONTS})
    author.run("run --here --runtime native --out ../own/fonts fonts.py")
    write({"../fonts.conf": f"<fontconfig><dir>{tmp_path}/own/fonts</dir><cachedir>{tmp_path}</cachedir></fontconfig>"})
    monkeypatch.setenv("FONTCONFIG_FILE", str(tmp_path / "fonts.conf"))
    write({"../own/stylelib/ggplot.mplstyle": "lines.markersize: 2", "../own/stylelib/unused.mplstyle": ""})
    write({"a.py": DRAWS})
    questions = answer(monkeypatch, True)
    assert author.publish("a.py").out.endswith("25 2.0 Heron-Bold.ttf\n")
    assert ["licence" in question for question in questions] == [True]
    copies = ["fonts/Heron-Bold.ttf", "fonts/Heron-Regular.ttf", "matplotlibrc", "stylelib/ggplot.mplstyle"]
    assert sorted(read_bundle("in/matplotlib-config/")) == copies
    shutil.rmtree(Path("../own"))
    author.require_same_rerun()
