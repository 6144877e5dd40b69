"""Installed packages work in a job as they do here."""

from __future__ import annotations

import pytest
from tests.support.programs.scripts import output_of, write
from tests.support.programs.wheels import install

from quorate.errors import MissingPackage

pytestmark = pytest.mark.slow


@pytest.fixture(autouse=True)
def _own_environment(tmp_path, monkeypatch) -> None:
    monkeypatch.setenv("VIRTUAL_ENV", str(tmp_path / "work" / ".venv"))


def test_a_package_finds_its_version_and_its_data() -> None:
    source = """
from importlib import metadata, resources
said = metadata.version("Word-List"), (resources.files(__name__) / "data" / "words.txt").read_text()
"""
    install("word_list", {"words/__init__.py": source, "words/data/words.txt": "fig"}, version="3.1")
    assert output_of("import words\nprint(*words.said)") == "3.1 fig\n"


def test_a_real_package_runs_without_its_compiled_part() -> None:
    assert output_of("import jinja2\nprint(jinja2.Template('{{ a | e }}').render(a='<'))") == "&lt;\n"


@pytest.mark.parametrize("name", ["__editable__.shelf-2.0.pth", "__editable___shelf_2_0_finder.py"])
def test_an_editable_install_is_the_users_own_code(name, tmp_path) -> None:
    source = "import importlib.metadata, inner\nsaid = importlib.metadata.version('shelf'), inner.said"
    write({"../lib/shelf/__init__.py": source, "../lib/shelf/unused.py": "", "../lib/shelf/.env": ""})
    mapping = f"MAPPING: dict[str, str] = {{'shelf': '{tmp_path}/lib/shelf'}}\n"
    link = {name: f"{tmp_path}/lib\n" if name.endswith(".pth") else mapping}
    install("shelf", {**link, "shelf-2.0.dist-info/direct_url.json": "{}"}, version="2.0")
    install("inner", {"inner.py": "said = 7"})
    text = "import os, shelf\nprint(*shelf.said, os.listdir(shelf.__path__[0]))"
    assert output_of(text) == "2.0 7 ['__init__.py']\n"


def test_an_uploaded_script_gets_nothing_of_this_machine() -> None:
    install("inner", {"inner.py": ""})
    with pytest.raises(MissingPackage, match="no module inner"):
        output_of("import inner", is_uploaded=True)
