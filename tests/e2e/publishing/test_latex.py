"""Jobs typeset with the pinned TeX Live, and the author's own TeX tree becomes an input with consent."""

import hashlib
import os
import re
import shutil
import zlib
from pathlib import Path

import pytest
from tests.support.programs.projects import open_author, read_bundle, read_field
from tests.support.programs.scripts import write

from quorate.cli.terminal import confirmation
from quorate.execute.native.store import NativeStore

pytestmark = pytest.mark.slow

REFERENCES = "@book{heron, author={Heron}, title={Pneumatica}, year=62, publisher={Alexandria}}"
CHUNK = "```{r}\nplot(cars)\n6 * 7 * 101\n```\n"


@pytest.fixture
def author(capfd, monkeypatch, tmp_path):
    with open_author(capfd, monkeypatch, tmp_path) as opened:
        yield opened


def document(body, preamble=r"\documentclass{article}"):
    return f"{preamble}\n\\begin{{document}}\n{body}\n\\end{{document}}\n"


def read_words(pdf):
    """Return the letters and digits that pdfTeX has set, without the spaces between them."""
    streams = re.findall(rb"(?s)/FlateDecode[^>]*>>\s*stream\r?\n(.*?)endstream", pdf)
    rows = re.findall(rb"\[(\(.*?\))\] ?TJ", b"\n".join(zlib.decompressobj().decompress(one) for one in streams))
    return b"".join(piece for row in rows for piece in re.findall(rb"\(([^()]*)\)", row)).decode("latin-1")


def test_make_gets_latex_once_it_lacks_it_and_old_by_products_are_no_inputs(author):
    body = r"Seeds: \input{total} \cite{heron} \bibliographystyle{plain}\bibliography{refs}"
    rules = "paper.pdf: total.tex\n\tlatexmk -pdf paper.tex\ntotal.tex:\n\techo 4242 > total.tex\n"
    write({"paper.tex": document(body), "refs.bib": REFERENCES, "Makefile": rules})
    write({f"paper.{suffix}": r"\undefined" for suffix in ("aux", "bbl", "fls", "log", "fdb_latexmk", "pdf")})
    author.publish("make")
    results = read_bundle("out/")
    assert "Seeds:4242[1]References[1]Heron.Pneumatica" in read_words(results["paper.pdf"])
    assert sorted(results) == ["paper.aux", "paper.bbl", "paper.pdf", "total.tex"]
    assert sorted(read_bundle("in/")) == ["Makefile", "paper.tex", "refs.bib"]
    assert all(Path(name).read_bytes() == results[name] for name in ("paper.aux", "paper.bbl"))
    author.run("undo")
    assert Path("paper.bbl").read_text() == r"\undefined"
    author.require_same_rerun()


@pytest.mark.drawn
def test_the_labels_of_a_document_that_no_step_typesets_are_an_input(author):
    preamble = r"\documentclass{article}\usepackage{xr}\externaldocument{supplement}"
    write({"a.tex": document(r"Table \ref{eggs}", preamble), "supplement.tex": ""})
    write({"supplement.aux": r"\newlabel{eggs}{{42}{1}}"})
    author.publish("a.tex")
    assert read_words(read_bundle("out/")["a.pdf"]) == "Table421"


@pytest.mark.drawn
def test_labels_that_only_a_later_step_writes_are_named(author):
    preamble = r"\documentclass{article}\usepackage{xr}\externaldocument{b}"
    write({"a.tex": document(r"Table \ref{eggs}", preamble), "b.tex": document(r"\section{B}\label{eggs}")})
    assert "lacks the labels of b.aux" in author.run('run --save pdflatex a --then "pdflatex b"').err
    assert "labels" not in author.run('run --save pdflatex a --then "pdflatex b" --then "pdflatex a"').err


@pytest.mark.drawn
def test_old_by_products_are_no_inputs_of_a_step_that_cleans_up(author):
    write({"a.tex": document("Eggs"), "a.sh": "latexmk -pdf a && latexmk -c a"})
    write({f"a.{suffix}": "" for suffix in ("aux", "fls", "log", "fdb_latexmk")})
    author.publish("a.sh")
    assert sorted(read_bundle("in/")) == ["a.sh", "a.tex"]


@pytest.mark.drawn
@pytest.mark.parametrize(
    ("script", "title", "used"),
    [
        ("pdflatex a && pdflatex a && rm a.aux", "Edited", "a.bbl"),
        ("latexmk -pdf a && rm a.aux a.bbl", "Pneumatica", "refs.bib"),
    ],
    ids=["without-bibtex", "with-bibtex"],
)
def test_a_step_that_cleans_up_gets_the_old_bibliography_unless_it_makes_a_new_one(author, script, title, used):
    body = r"\cite{heron} \bibliographystyle{plain}\bibliography{refs}"
    edited = r"\begin{thebibliography}{1}\bibitem{heron} Edited\end{thebibliography}"
    write({"a.tex": document(body), "refs.bib": REFERENCES, "a.aux": "", "a.bbl": edited, "a.sh": script})
    author.publish("a.sh")
    words = read_words(read_bundle("out/")["a.pdf"])
    assert (words.startswith("[1]"), title in words) == (True, True)
    assert sorted(read_bundle("in/")) == sorted(["a.sh", "a.tex", used])


def test_a_figure_that_a_step_draws_is_not_offered_as_a_file_of_the_authors_tex(author, monkeypatch):
    monkeypatch.setenv("TEXINPUTS", ".//:")
    monkeypatch.setattr(confirmation, "asker", lambda **_: lambda question: True)
    preamble = r"\documentclass{article}\usepackage{graphicx}\graphicspath{{figures/}}"
    write({"a.tex": document(r"\includegraphics{plot}", preamble), "plot.tex": document("Eggs")})
    write({"draw.sh": "pdflatex -output-directory=figures plot", "figures/plot.pdf": ""})
    author.run('run --save draw.sh --then "pdflatex a"')
    assert not Path("tex-inputs").exists()


@pytest.mark.drawn
def test_a_script_that_starts_latexmk_still_can_after_the_packages_are_chosen_again(author, monkeypatch):
    own = {"latexmk": "/opt/tex/latexmk"}
    which = shutil.which
    monkeypatch.setattr(shutil, "which", lambda name, **options: own.get(name, which(name, **options)))
    write({"a.tex": document("Eggs"), "a.py": 'import os\nprint(os.system("latexmk -pdf a > /dev/null"))'})
    assert author.run("run --save a.py").out.split()[-1] == "0"
    shutil.copytree(".", "../clone")
    os.chdir("../clone")
    write({"requirements.txt": "six"})
    assert author.run("run").out.split()[-1] == "0"


@pytest.mark.drawn
def test_an_old_log_stays_a_by_product_once_the_aux_file_is_a_result(author):
    write({"a.tex": document("Eggs"), "a.aux": "", "a.log": "old"})
    author.run("run --save pdflatex a")
    author.run("run --force")
    assert [path.name for path in Path().glob("*.log")] == ["a.log"]


@pytest.mark.drawn
def test_each_pass_is_a_step_with_its_own_sandbox_and_all_sizes_of_cm_super_exist(author):
    write({"a.tex": document(r"\small\texttt{Eggs}", r"\documentclass{article}\usepackage[T1]{fontenc}")})
    assert "one sandbox" not in author.publish('pdflatex a --then "pdflatex a"').err
    assert (read_words(read_bundle("out/")["a.pdf"]), sorted(read_bundle("out/"))) == ("Eggs1", ["a.aux", "a.pdf"])


@pytest.mark.drawn
def test_a_single_pass_that_needed_the_old_labels_is_named_and_data_is_shown_again(author):
    body = r"\section{A}\label{a}\ref{a} \InputIfFileExists{a.out}{}{}"
    write({"a.tex": document(body), "a.aux": "", "a.out": "Result"})
    assert "needs another pass; use latexmk" in author.publish("pdflatex a").err
    assert "Result" in read_words(read_bundle("out/")["a.pdf"])


@pytest.mark.drawn
def test_a_latexmkrc_chooses_the_engine_and_an_eps_figure_is_converted_behind_a_pipe(author):
    figure = "%!PS-Adobe-3.0 EPSF-3.0\n%%BoundingBox: 0 0 9 9\n0 0 9 9 rectfill\n"
    preamble = r"\documentclass{article}\usepackage{graphicx}"
    write({"a.tex": document(r"\includegraphics{f.eps}", preamble), "f.eps": figure})
    assert "This is pdfTeX" in author.publish("a.tex").out
    write({"a.tex": document("Eggs"), ".latexmkrc": "$pdf_mode = 5;"})
    assert "This is XeTeX" in author.run("run --save a.tex").out


@pytest.mark.drawn
def test_a_makefile_whose_paper_is_not_built_gets_no_latex(author):
    write({"Makefile": "total:\n\techo 42 > total\npaper.pdf:\n\tpdflatex paper\n"})
    write({"paper.tex": "", "paper.aux": "42"})
    done = author.publish('make --then "cat paper.aux"')
    assert ("TeX Live" in done.err, done.out.endswith("42")) == (False, True)


def test_the_formats_have_the_bytes_with_which_bundles_were_made(author):
    write({"a.tex": document("Eggs")})
    author.run("run --save a.tex")
    assert read_words(Path("a.pdf").read_bytes()) == "Eggs1"
    newest = max(NativeStore().folder.glob("formats-*/usr"), key=os.path.getctime)
    files = [(str(path.relative_to(newest)), path.read_bytes()) for path in sorted(newest.rglob("*")) if path.is_file()]
    digest = hashlib.sha256(b"".join(name.encode() + hashlib.sha256(data).digest() for name, data in files))
    assert digest.hexdigest()[:16] == "7b7aff1344527f5d"


@pytest.mark.drawn
@pytest.mark.parametrize("engine", ["xelatex", "lualatex"])
def test_unicode_engines_find_fonts_by_name(author, engine):
    preamble = r"\documentclass{article}\usepackage{fontspec}\setmainfont{TeX Gyre Pagella}"
    write({"a.tex": document(r"Żółw \typeout{font \fontname\font}", preamble)})
    assert re.search("(?i)font .*pagella", author.publish(f"{engine} a.tex").out)
    assert read_bundle("out/")["a.pdf"].startswith(b"%PDF")


@pytest.mark.drawn
def test_matplotlib_gets_latex_for_usetex(author):
    lines = ["import matplotlib.pyplot as plt", 'plt.rc("text", usetex=True)', 'plt.figtext(0.5, 0.5, "$x^2$")']
    lines += ['plt.savefig("a.pdf")', 'plt.savefig("a.png")', "from matplotlib.backends.backend_pdf import PdfFile"]
    lines += ["print(len({*map(PdfFile._get_subset_prefix, [{1: 2}.values(), {1: 2}.values()])}))"]
    write({"a.py": "\n".join(lines)})
    assert author.publish("a.py").out.split()[-1] == "1"  # the name of a font must not depend on an address
    assert (b"CMMI" in read_bundle("out/")["a.pdf"], sorted(read_bundle("out/"))) == (True, ["a.pdf", "a.png"])


@pytest.mark.drawn
@pytest.mark.parametrize("has_latex", [False, True])
@pytest.mark.parametrize(
    ("name", "text"),
    [
        ("a.py", 'import shutil\nprint(bool(shutil.which("latex")))'),
        ("a.sh", "which latex > /dev/null 2>&1 && echo True || echo False"),
    ],
    ids=["python", "shell"],
)
def test_a_script_that_only_asks_for_latex_finds_it_if_the_author_has_it(author, monkeypatch, name, text, has_latex):
    write({name: text})
    own = {"latex": "/opt/tex/latex" if has_latex else None}
    which = shutil.which
    monkeypatch.setattr(shutil, "which", lambda name, **options: own.get(name, which(name, **options)))
    assert author.run(f"run --save {name}").out.split()[-1] == str(has_latex)
    own["latex"] = None  # a co-author without LaTeX follows the lock
    assert author.run("run --force").out == f"{has_latex}\n"


@pytest.mark.drawn
@pytest.mark.parametrize(
    ("name", "text", "command"),
    [
        ("a.Rmd", f"---\noutput: pdf_document\n---\n{CHUNK}", "a.Rmd"),
        ("a.qmd", f"---\nformat:\n  pdf:\n    pdf-engine: pdflatex\n---\n{CHUNK}", "a.qmd"),
        ("a.Rnw", document("<<>>=\n6 * 7 * 101\n@"), "R CMD Sweave --pdf a.Rnw"),
    ],
    ids=["markdown", "quarto", "sweave"],
)
def test_documents_with_r_become_pdf_files(author, name, text, command):
    write({name: text})
    author.publish(command)
    assert "[1]4242" in read_words(read_bundle("out/")["a.pdf"])


def test_a_class_and_a_changed_style_of_the_authors_tree_are_named_and_then_copied(author, monkeypatch, tmp_path):
    own_class = r"\ProvidesClass{heron}\LoadClass{article}\RequirePackage{lipsum}"
    write(
        {
            "../own/tex/latex/heron.cls": own_class,
            "../own/tex/latex/lipsum.sty": r"\def\lipsum{Mine}",
        }
    )
    monkeypatch.setenv("TEXMFHOME", str(tmp_path / "own"))
    write({"a.tex": document(r"\lipsum", r"\documentclass{heron}")})
    done = author.refuse("a.tex", "TeX found heron.cls neither in the project nor in the job's TeX Live 2022")
    assert f"--file tex-inputs/heron.cls={tmp_path}/own/tex/latex/heron.cls" in read_field(done, "note")
    monkeypatch.setattr(confirmation, "asker", lambda **_: lambda question: True)
    author.publish("a.tex")
    assert read_words(read_bundle("out/")["a.pdf"]) == "Mine1"
    assert sorted(read_bundle("in/tex-inputs/")) == ["heron.cls", "lipsum.sty"]
    monkeypatch.delenv("TEXMFHOME")
    author.require_same_rerun()


@pytest.mark.drawn
@pytest.mark.parametrize(
    ("body", "words"),
    [(r"\typein[\name]{Who?}", "TeX waited for an answer"), (r"\font\own=heron10 \own A", "lacks the font heron10")],
)
def test_what_stops_tex_is_named(author, body, words):
    write({"a.tex": document(body)})
    author.refuse("pdflatex a.tex", words)
