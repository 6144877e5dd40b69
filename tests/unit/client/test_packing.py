"""What goes into a release, and what never does without a word."""

from __future__ import annotations

from pathlib import Path

import pytest
from tests.support.fakes.apps import COUNTER

from quorate.errors import UserError
from quorate.execute.runtimes.published import runtime_named
from quorate.hosting.merkle_dag import walk_files
from quorate.products.services.client.release_builder import PackOptions, packed

pytestmark = pytest.mark.slow


SECRETS = {
    ".env": "A=b",
    ".git/config": "",
    "book.db": "",
    "server.pem": "",
    "backup": "SQLite format 3\0",
    "notes.txt": "-----BEGIN OPENSSH PRIVATE " + "KEY-----\nabc",
}


@pytest.fixture(autouse=True)
def _in_a_folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)


def write(files: dict[str, str], under: str = ".") -> None:
    for path, text in files.items():
        Path(under, path).parent.mkdir(parents=True, exist_ok=True)
        Path(under, path).write_text(text)


def paths(path: str, options: PackOptions | None = None) -> list[str]:
    release, pieces, _ = packed(path, options)
    return [name for name, _ in walk_files(pieces, release.files)]


def test_a_site_leaves_out_secrets_and_says_so() -> None:
    write({**SECRETS, "index.html": "a", ".well-known/security.txt": "b"}, "site")
    Path("site/innocent").symlink_to(".env")
    notes: list[str] = []
    assert paths("site", PackOptions(note=notes.append)) == [".well-known/security.txt", "index.html"]
    assert notes == ["not uploading hidden files, keys or databases: .env, .git, backup and 4 more"]
    assert "book.db" in paths("site", PackOptions(files=("book.db=site/book.db",)))
    assert (packed("site").release.kind, packed("site").needs) == ("site", ())


def test_keys_inside_other_files_and_copies_of_databases_stay_behind() -> None:
    begin, key = "-----BEGIN PRIVATE " + "KEY-----", "M" * 64
    inside = {"account.json": f'{{"key": "{begin}\\n{key}"}}', "config.yml": f"key: |\n  {begin}\n  {key}"}
    copies = dict.fromkeys(("book.sqlite3-wal", "prod.env.bak", "book.db~", "terraform.tfstate"), "")
    write({**inside, **copies, "pem.js": f'head = "{begin}\\n" + key'}, "site")
    assert paths("site") == ["pem.js"]


def test_a_python_app_brings_its_modules_its_pages_and_flask() -> None:
    source = "import flask, helper\nfrom shop import views\nsite = flask.Flask('a')\nopen('schema.sql'), 'notes.txt'"
    beside = ("helper.py", "schema.sql", "shop/templates/a.html", "shop/views.py", "static/a.css", "templates/b.html")
    write({**SECRETS, "app.py": source, "unused.py": "", "static/.env": "", **dict.fromkeys(beside, "")})
    found = paths("app.py")
    assert [path for path in found if not path.startswith(".packages/")] == ["app.py", *beside, "unused.py"]
    assert {".packages/flask/app.py", ".packages/werkzeug/__init__.py"} < set(found)
    release, _, needs = packed(".")
    assert (release.entry, needs) == ("app:site", (runtime_named("python").capability,))
    assert packed("app.py:other").release.entry == "app:other"


@pytest.mark.parametrize("imported", ["net/http", "net/http/cgi"])
def test_a_go_server_hears_of_cgi_before_it_is_built(imported: str, monkeypatch: pytest.MonkeyPatch) -> None:
    write({"main.go": f'import "{imported}"\nhttp.ListenAndServe(":80", nil)'})
    monkeypatch.setenv("PATH", "")
    notes: list[str] = []
    with pytest.raises(UserError):
        packed("main.go", PackOptions(note=notes.append))
    assert (notes[-1], "cgi.Serve(handler)" in notes[0]) == ("building main.go", imported == "net/http")


@pytest.mark.parametrize(
    ("path", "options", "why"),
    [
        ("none.py", PackOptions(), "No such file"),
        ("plain.py", PackOptions(), "plain.py:NAME"),
        ("plain.py:a b", PackOptions(), "module:name"),
        ("fast.py", PackOptions(), "pydantic-core, which is machine code"),
        ("unknown.py", PackOptions(), "no module unheard_of"),
        ("site/index.html", PackOptions(), "pass its directory"),
        ("site", PackOptions(every_ms=50), "runs no program"),
        ("linked", PackOptions(), "points outside the directory"),
        ("hidden", PackOptions(), "no file to serve"),
        ("pure.wat", PackOptions(), "_start"),
        ("app.wat", PackOptions(every_ms=1), "at least 20 ms"),
        ("app.wat", PackOptions(fuel=1), "fuel"),
        ("app.wat", PackOptions(label="two\nlines"), "limit: one line of 64"),
        ("app.wat", PackOptions(label="v" * 65), "limit: one line of 64"),
        ("app.wat", PackOptions(environment=("A",)), "NAME=value"),
        ("app.wat", PackOptions(environment=("A=" + "b" * 5000,)), "4 KiB"),
        ("app.wat", PackOptions(files=("app.wasm=plain.py",)), "already contains"),
    ],
)
def test_what_cannot_be_served_is_refused_by_name(path: str, options: PackOptions, why: str) -> None:
    write({"plain.py": "", "fast.py": "from fastapi import app", "unknown.py": "import unheard_of as app\napp = 1"})
    write({"site/index.html": "", "linked/a": "", "hidden/.a": "", "pure.wat": "(module)", "app.wat": COUNTER})
    Path("linked/out").symlink_to("../plain.py")
    with pytest.raises(UserError) as refusal:
        packed(path, options, edition=2)
    assert why in str(refusal.value)


def test_an_unknown_module_of_an_app_belongs_in_its_requirements() -> None:
    write({"unknown.py": "import unheard_of as app\napp = 1"})
    with pytest.raises(UserError, match=r"unheard_of.*list its package in requirements\.txt"):
        packed("unknown.py", edition=None)
