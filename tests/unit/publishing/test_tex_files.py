"""Which files of the author's TeX are offered to a project."""

from pathlib import Path

from tests.support.programs.scripts import write

from quorate.publishing.projects import tex_files


def test_files_that_a_job_would_not_find_are_offered_but_no_link_of_the_project(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    write(dict.fromkeys(("diary", "heron.cls", "work/own.sty", "work/styles/natbib.sty"), ""))
    (tmp_path / "work/styles/logo.sty").symlink_to(tmp_path / "diary")
    monkeypatch.chdir("work")
    places = ["./own.sty", "./styles/logo.sty", "./styles/natbib.sty", f"{tmp_path}/heron.cls"]
    answers = iter([["/usr/share/texlive"], [*places, ""]])
    monkeypatch.setattr(tex_files, "_ask_kpsewhich", lambda *words: next(answers))
    assert list(tex_files._locate_own([], ["natbib.sty"])) == [Path("styles/natbib.sty"), tmp_path / "heron.cls"]
