"""pip and Python are asked for their settings and sites in the user's environment. Both are real."""

from __future__ import annotations

import os
import subprocess
import sys
import sysconfig
import venv
from pathlib import Path

import pip
import pytest
from tests.support.programs.scripts import write

from quorate.environments.projects.local_pythons import environments, read_project_pip_options
from quorate.errors import WorldError
from quorate.execute.packages import user_pythons

pytestmark = pytest.mark.slow

SITE = sysconfig.get_path("purelib", "venv", {"base": "."})
BASE = Path(sys._base_executable).resolve()


@pytest.fixture(autouse=True)
def _project(tmp_path, monkeypatch):
    write({str(tmp_path / "work/.git/HEAD"): ""})
    monkeypatch.chdir(tmp_path / "work")
    for name in [name for name in os.environ if name.startswith(("PIP_", "PYTHON", "VIRTUAL_ENV", "CONDA_"))]:
        monkeypatch.delenv(name)
    for name in ("XDG_CACHE_HOME", "XDG_CONFIG_HOME", "PYTHONUSERBASE", "PATH"):
        monkeypatch.setenv(name, str(tmp_path / name))


def activate(monkeypatch, variable="VIRTUAL_ENV", **options):
    venv.create(prefix := Path("../study").resolve(), symlinks=True, **options)
    monkeypatch.setenv(variable, str(prefix))
    return prefix


def read(name="index-url"):
    user_pythons._answers.clear()  # as in a new process
    return read_project_pip_options(Path.cwd()).get(name)


def count_runs(monkeypatch):
    runs, run = [], subprocess.run
    monkeypatch.setattr(subprocess, "run", lambda command, **options: runs.append(command) or run(command, **options))
    return runs


def write_trap(path):
    write({str(path): f"#!/bin/sh\n: > {Path.cwd()}/ran\n"})
    Path(path).chmod(0o755)


@pytest.mark.parametrize("has_pip", [True, False])
def test_each_option_comes_from_the_activated_environment(monkeypatch, has_pip):
    prefix = activate(monkeypatch)
    if has_pip:
        (prefix / SITE / "pip").symlink_to(Path(pip.__file__).parent)
    text = "[global]\nquiet = 1\nindex-url = a\nproxy = p\ncert = ~/my ca.pem\n"
    text += "[download]\nindex-url = b\nclient_cert = c\n"
    text += "[install]\nindex-url = d\nno-index = yes\nextra-index-url =\n  e\n  f\nfind-links = g\ntrusted-host = h"
    write({str(prefix / "pip.conf"): text})
    runs = count_runs(monkeypatch)
    found = read_project_pip_options(None)
    assert found.pop("no-index")
    sources = {"index-url": "d", "extra-index-url": "e f", "find-links": "g", "trusted-host": "h"}
    assert found == sources | {"cert": os.path.expanduser("~/my ca.pem"), "client-cert": "c", "proxy": "p"}
    assert [str(run[0]) for run in runs] == [f"{prefix}/bin/python3", *[sys.executable] * (not has_pip)]


def test_the_cached_answer_is_used_until_a_file_or_a_variable_changes(monkeypatch):
    prefix = activate(monkeypatch)
    read()
    for path, section in (("../XDG_CONFIG_HOME/pip", "global"), (prefix, "global"), (prefix, "download")):
        write({f"{path}/pip.conf": f"[{section}]\nindex-url = {path}/{section}"})
        assert read() == f"{path}/{section}"
    write({"named.conf": "[install]\nindex-url = named"})
    monkeypatch.setenv("PIP_CONFIG_FILE", "named.conf")
    assert read() == "named"
    monkeypatch.setenv("PIP_INDEX_URL", "//me:made-up@host")
    assert read() == "//me:made-up@host"
    runs = count_runs(monkeypatch)
    assert (read(), runs) == ("//me:made-up@host", [])
    cached = list(Path("../XDG_CACHE_HOME/quorate/pythons").iterdir())
    assert not any(b"made-up" in path.read_bytes() for path in cached)
    for path in cached:
        path.write_bytes(path.read_bytes()[:-1])
    assert read() == "//me:made-up@host"


def test_the_file_of_the_project_counts_beside_an_activated_environment_without_one(monkeypatch):
    prefix = activate(monkeypatch, "CONDA_PREFIX")
    write({".venv/pyvenv.cfg": "", ".venv/pip.conf": "[global]\nindex-url = project"})
    assert read() == "project"
    write({f"{prefix}/pip.conf": "[global]\nindex-url = activated"})
    assert read() == "activated"


def test_settings_that_cannot_be_had_stop_the_command_and_show_no_password(monkeypatch):
    prefix = activate(monkeypatch)
    write({f"{prefix}/pip.conf": "index-url = //me:made-up@host"})
    with pytest.raises(WorldError, match=f"cannot parse.*{prefix}/pip.conf") as stop:
        read()
    assert "made-up" not in str(stop.value)
    write({f"{prefix}/{SITE}/broken.pth": "import os; os._exit(1)"})
    with pytest.raises(WorldError, match="python3 fails"):
        read()


def test_nothing_that_came_with_the_project_runs(monkeypatch):
    code = f"open({str(Path.cwd() / 'ran')!r}, 'w')"
    venv.create(".venv", symlinks=True)
    write(dict.fromkeys(("json.py", "pip/__init__.py", "sitecustomize.py", f".venv/{SITE}/pip/__init__.py"), code))
    write({f".venv/{SITE}/hook.pth": f"import os; {code}", ".venv/pip.conf": "[global]\nindex-url = project"})
    for path in (".venv/bin/python", ".venv/bin/python3", "python", "tools/python3"):
        Path(path).unlink(missing_ok=True)
        write_trap(path)
    monkeypatch.setenv("PATH", f".::tools:{BASE.parent}")
    monkeypatch.setenv("PYTHONPATH", f".:{Path.cwd()}")
    assert read() == "project"
    assert Path(".venv", SITE).absolute() in environments(Path.cwd())[0].folders
    write({".venv/pyvenv.cfg": f"home = {Path.cwd()}\ninclude-system-site-packages = true"})
    with pytest.raises(WorldError, match="activate that environment"):
        environments(Path.cwd())
    assert not Path("ran").exists()


@pytest.mark.parametrize("is_activated", [True, False])
@pytest.mark.parametrize("is_open", [True, False])
def test_the_sites_are_those_from_which_python_imports(monkeypatch, is_activated, is_open):
    venv.create(prefix := Path(".venv").absolute(), symlinks=True, system_site_packages=is_open)
    if is_activated:
        monkeypatch.setenv("VIRTUAL_ENV", str(prefix))
    environments(Path.cwd())  # the user site does not exist yet
    user_site = sysconfig.get_path(
        "purelib", sysconfig.get_preferred_scheme("user"), {"userbase": os.environ["PYTHONUSERBASE"]}
    )
    write({f"{user_site}/rates.py": ""})
    done = subprocess.run(
        [prefix / "bin/python", "-c", "import sys; print(*sys.path, sep='\\n')"], capture_output=True, text=True
    )
    sites = [Path(line).resolve() for line in done.stdout.splitlines() if line.endswith("-packages")]
    found = environments(Path.cwd())[0]
    assert [folder.resolve() for folder in found.folders if folder.name.endswith("-packages")] == sites
    assert found.place_of("rates") == (Path(user_site, "rates.py") if is_open else None)


def test_a_shim_of_pyenv_follows_the_version_file_unless_that_names_a_path(monkeypatch, tmp_path):
    root = tmp_path / "pyenv"
    for version in ("first", "second"):
        venv.create(root / "versions" / version, symlinks=True)
        write({f"{root}/versions/{version}/pip.conf": f"[global]\nindex-url = http://127.0.0.1/{version}\n"})
    shim = '#!/bin/sh\nv=first\n[ "$PYENV_DIR" ] && read v < "$PYENV_DIR/.python-version"\n'
    shim += f'exec {root}/versions/$v/bin/python "$@"'
    write({f"{root}/shims/python": shim})
    (root / "shims/python").chmod(0o755)
    monkeypatch.setenv("PATH", f"{root}/shims")
    write_trap("evil/bin/python")
    for text, version in (("second", "second"), ("first", "first"), ("../../work/evil", "first")):
        write({".python-version": f"{text}\n"})
        assert environments(Path.cwd())[0].folders == [root / "versions" / version / SITE]
        assert read() == f"http://127.0.0.1/{version}"
    write({".python-version": "absent\n"})
    assert read() == "http://127.0.0.1/first"
    assert not Path("ran").exists()
