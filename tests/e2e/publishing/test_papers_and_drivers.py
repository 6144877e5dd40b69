"""Documents render without LaTeX, and workflow tools are bundled without their logs."""

import os
import subprocess

import pytest
from tests.support.programs.projects import open_author, read_bundle
from tests.support.programs.scripts import write

from quorate.cli.jobs.streamed_output import OutputStreamer

pytestmark = pytest.mark.slow

CHUNK = "```{r}\n6 * 7\n```\n"
SNAKEFILE = 'rule sum:\n    input: "eggs.txt"\n    output: "total.txt"\n    shell: "cat {input} {input} > {output}"\n'


@pytest.fixture
def author(capfd, monkeypatch, tmp_path):
    with open_author(capfd, monkeypatch, tmp_path) as opened:
        yield opened


def test_r_markdown_that_asks_for_latex_is_rendered_to_the_chosen_format(author):
    write({"paper.Rmd": f"---\ntitle: Eggs\noutput: pdf_document\n---\n{CHUNK}"})
    assert "TeX Live" not in author.publish("--render-to typst paper.Rmd").err
    assert read_bundle("out/")["paper.pdf"].startswith(b"%PDF")
    author.publish("--render-to html paper.Rmd")
    assert b"[1] 42" in read_bundle("out/")["paper.html"]


@pytest.mark.drawn
def test_a_large_earlier_rendering_is_replaced_and_the_cache_of_knitr_is_no_result(author):
    write({"paper.Rmd": "---\ntitle: Eggs\noutput: word_document\n---\n" + CHUNK.replace("{r}", "{r, cache=TRUE}")})
    write({"paper.docx": "old" * 10**6})
    author.publish("paper.Rmd")
    assert {name: content[:2] for name, content in read_bundle("out/").items()} == {"paper.docx": b"PK"}


@pytest.mark.drawn
def test_packrat_pins_versions_and_its_profile_is_not_published(author):
    lock = "PackratFormat: 1.4\r\nRVersion: 4.4.3\r\n\r\nPackage: packrat\r\nSource: CRAN\r\nVersion: 0.5.0\r\n"
    write({"packrat/packrat.lock": lock, ".Rprofile": '#### Packrat\nsource("packrat/init.R")\n'})
    write({"a.R": "cat(format(getRversion()))"})
    assert author.publish("a.R").out == "4.4.3"


@pytest.mark.drawn
def test_quarto_writes_a_pdf_through_typst_and_its_cache_is_no_result(author):
    write({"paper.qmd": f"---\ntitle: Eggs\n---\n{CHUNK}", "_quarto.yml": "format:\n  pdf:\n    toc: true\n"})
    write({"paper_files/libs/clipboard/clipboard.min.js": "old"})
    author.publish("--render-to html paper.qmd")
    assert read_bundle("out/")["paper_files/libs/clipboard/clipboard.min.js"] != b"old"
    author.publish("--render-to typst paper.qmd")
    assert read_bundle("out/")["paper.pdf"].startswith(b"%PDF")
    assert not read_bundle("out/.quarto")


@pytest.mark.drawn
def test_quarto_runs_chunks_in_python(author):
    write({"paper.qmd": "```{python}\nprint(6 * 7 * 101)\n```\n"})
    author.publish("paper.qmd")
    assert b"4242" in read_bundle("out/")["paper.html"]


@pytest.mark.drawn
def test_snakemake_computes_a_result_that_looks_current_and_its_log_is_no_result(author):
    write({"Snakefile": SNAKEFILE, "eggs.txt": "2", "total.txt": "old", ".snakemake/metadata/dG90YWwudHh0": "{}"})
    assert "could not be tested" not in author.publish("snakemake --cores all").err
    inputs = sorted(name for name in read_bundle("in/") if not name.startswith(".packages/"))
    assert inputs == ["Snakefile", "Snakefile.launcher.sh", "eggs.txt"]
    assert read_bundle("out/") == {"total.txt": b"22"}


@pytest.mark.drawn
def test_a_script_for_a_screen_copies_its_plots_to_files(author):
    lines = ["plot(1:3)", 'dev.print(pdf, "a.pdf")', "View(cars)", "windows(4, 5)", "cat(dev.size())", "x11(width = 3)"]
    write({"a.R": "\n".join([*lines, "plot(cars)", 'dev.copy(png, "b.png")', "graphics.off()"])})
    done = author.publish("a.R")
    assert ("4 5" in done.out, "a job has no screen" in done.err) == (True, True)
    assert {*read_bundle("out/")} == {"a.pdf", "b.png", "Rplots.pdf", "Rplots1.pdf", "Rplots2.pdf"}


@pytest.mark.drawn
def test_the_authors_directory_is_replaced_only_with_the_option_that_the_error_prints(author):
    write({"a.R": 'setwd("D:/ada/eggs")\nsetwd("D:\\\\ada\\\\eggs\\\\data")\ncat(readLines("n"))', "data/n": "42\n"})
    author.refuse("a.R", "--env 'QUORATE_SETWD=D:/ada/eggs'")
    author.refuse("--env QUORATE_SETWD=D:/ada/egg a.R", "cannot change working directory")
    assert author.publish("--env QUORATE_SETWD=D:/ada/eggs a.R").out == "42"
    author.require_same_rerun()


@pytest.mark.drawn
def test_the_cache_of_rcpp_is_no_result(author):
    write({"a.R": 'Rcpp::cppFunction("int eggs() { return 42; }", cacheDir = "build")\ncat(eggs())'})
    assert (author.publish("a.R").out, read_bundle("out/")) == ("42", {})


@pytest.mark.drawn
def test_a_program_that_a_package_only_probes_for_is_not_added(author):
    probes = 'try(system("convert --version", intern = TRUE)); system2("convert", "-version")'
    write({"DESCRIPTION": "Package: clutch\nVersion: 0.1\n", "NAMESPACE": "", "a.R": "library(clutch)\ncat(1)"})
    write({"R/load.R": f".onLoad <- function(...) {{ {probes} }}\n"})
    assert author.publish("a.R").out == "1"
    assert b"imagemagick" not in read_bundle()["recipe.json"]


def test_a_profile_and_shared_formats_are_published_as_code_that_runs_first(author):
    write({".Rprofile": "eggs <- 42\n", "text/_output.yml": "md_document: default\n", "text/a.Rmd": "`r eggs`\n"})
    author.publish("--disclose .Rprofile text/a.Rmd")
    assert read_bundle("out/") == {"text/a.md": b"42\n"}
    shown = " ".join(author.ask_reader("verify").out.split())
    assert "code .Rprofile, text/_output.yml, text/a.Rmd" in shown
    assert "before the script, R ran any .Rprofile" in shown
    author.require_same_rerun()


@pytest.mark.drawn
def test_a_script_that_fails_in_the_wrong_directory_is_told_the_right_one(author):
    write({"my code/a.R": 'cat(readLines("eggs.txt"))', "my code/eggs.txt": "42\n"})
    author.refuse("'my code/a.R'", "run it from the directory 'my code', which has it")


@pytest.mark.drawn
@pytest.mark.skipif(os.cpu_count() == 1, reason="the job needs two cores")
def test_a_script_that_leaves_one_core_free_runs_with_the_option_that_is_printed(author):
    write({"a.R": "library(parallel)\nall <- makeCluster(detectCores() - 1)\ncat(length(all))\nstopCluster(all)"})
    author.refuse("a.R", "add --cores 2")
    assert author.publish("--cores 2 a.R").out == "1"


@pytest.mark.drawn
def test_a_pandoc_without_typst_names_the_format_that_works(author):
    write({"environment.yml": "dependencies: [r-base, r-rmarkdown, pandoc=2]", "a.Rmd": CHUNK})
    author.refuse("--render-to typst a.Rmd", "too old for Typst; fix: pass --render-to html")


@pytest.mark.drawn
def test_a_package_whose_absence_ends_the_run_through_a_handler_is_added(author):
    loads = 'f <- function() tryCatch(loadNamespace(paste0("code", "tools")), error = function(e) stop(e))'
    write({"a.R": f'{loads}\nenvironment(f) <- asNamespace("stats")\ncat(environmentName(f()))'})
    assert author.publish("a.R").out == "codetools"


def test_a_repeated_run_that_fails_reports_its_own_error(author, monkeypatch):
    monkeypatch.setattr(OutputStreamer, "fits", lambda *_: False)  # as if a pipe had the output of an incomplete run
    write({"a.sh": "exit 3"})
    assert "the output printed so far" in author.refuse("a.sh", "ended with exit code 3").err


def test_a_file_that_an_argument_names_is_not_said_to_be_missing(author):
    code = 'import sys\nprint(open("first.txt").read(), open(sys.argv[1]).read())'
    write({"a.py": code, "first.txt": "4", "eggs/second.abf": "2"})
    done = author.publish("a.py eggs/second.abf")
    assert done.out == "4 2\n"
    assert "not a file in the job" not in done.err


@pytest.mark.drawn
def test_only_a_failed_run_is_told_an_earlier_date(author, monkeypatch):
    write({"a.py": "import sys\nprint(sys.argv[1])"})
    monkeypatch.setenv("GIT_COMMITTER_DATE", "2020-03-01T12:00Z")
    git = ["git", "-c", "user.name=a", "-c", "user.email=a@example.org", "-c", "commit.gpgsign=false"]
    for words in (["init", "-q"], ["add", "a.py"], ["commit", "-qm", "a"]):
        subprocess.run([*git, *words], check=True)
    author.refuse("--as-of 2025-09-01 a.py", "try --as-of 2020-03-01")
    assert "try --as-of" not in author.publish("--as-of 2025-09-01 a.py 42").err


@pytest.mark.drawn
def test_a_file_that_the_project_lacks_is_named_only_if_the_error_is_about_it(author):
    write({"a.R": 'readRDS("data/eggs.rds")', "data/other.txt": ""})
    author.refuse("a.R", "did not find data/eggs.rds, and this machine")
    write({"a.R": 'if (!file.exists("data/eggs.rds")) stop("too few nests")'})
    assert "did not find" not in author.refuse("a.R", "too few nests").err


@pytest.mark.drawn
def test_old_r_draws_letters_and_not_boxes(author):
    write({"a.R": 'png("a.png"); plot.new(); cat(strwidth("WWWW") > 2 * strwidth("iiii"))'})
    assert author.publish("--as-of 2019-01-01 a.R").out == "TRUE"
