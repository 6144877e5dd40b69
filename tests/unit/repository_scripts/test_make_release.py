"""`make release` freezes what is open, and a new edition opens only when one of its bytes changes."""

import json
import os
import re
import shutil
import subprocess
import sys

import pytest
from scripts import make_release
from tests.support.repository import ROOT

from quorate import __version__

LIST_EDITIONS = """import json
from quorate.execute.native.editions import EDITIONS
print(json.dumps([[edition.release, edition.entry()] for edition in EDITIONS]))
"""
# The real command takes minutes, and has its own tests.
FREEZE = """import json, os, sys
with open(f"tests/releases/{sys.argv[1]}/frozen.json", "x") as file:
    json.dump({"commit": sys.argv[2]}, file)
sys.exit("DISK_IS_FULL" in os.environ)
"""


def test_each_file_that_repeats_the_version_has_it_where_the_script_looks():
    for name, prefix in make_release.NAMING_THIS_VERSION.items():
        assert re.search(f"({prefix}){re.escape(__version__)}", (ROOT / name).read_text()), name


class Checkout:
    def __init__(self, folder):
        self.folder = folder
        shutil.copytree(ROOT / "src/quorate", folder / "src/quorate")
        names = [*make_release.NAMING_THIS_VERSION, *make_release.NAMING_THE_LATEST_RELEASE]
        for name in (*names, "CHANGELOG.md", ".gitignore", "scripts/make_release.py", "scripts/shim.py"):
            (folder / name).parent.mkdir(parents=True, exist_ok=True)
            shutil.copy(ROOT / name, folder / name)
        (folder / "tests/releases").mkdir(parents=True)
        (folder / "tests/releases/freeze.py").write_text(FREEZE)
        self.git("init")
        self.git("config", "user.name", "Test")
        self.git("config", "user.email", "test@example.org")
        self.commit()

    def git(self, *arguments):
        return subprocess.check_output(["git", *arguments], cwd=self.folder, text=True).strip()

    def commit(self):
        self.git("add", "--all")
        self.git("commit", "--quiet", "--message", "Change")

    def python(self, *arguments, **variables):
        variables |= {**os.environ, "PYTHONPATH": str(self.folder / "src"), "PYTHONDONTWRITEBYTECODE": "1"}
        command = [sys.executable, *arguments]
        return subprocess.run(command, cwd=self.folder, env=variables, capture_output=True, text=True)

    def release(self, *arguments, **variables):
        """Return the error of the command, which is empty after a success."""
        return self.python("scripts/make_release.py", *arguments, **variables).stderr

    def list_editions(self):
        return json.loads(self.python("-c", LIST_EDITIONS).stdout)


@pytest.mark.slow
@pytest.mark.timeout(3600)  # it compiles the shim six times, and may share the cores with whole networks
def test_a_release_keeps_the_last_edition_unless_that_has_changed(tmp_path):
    pytest.importorskip("ziglang")
    checkout = Checkout(tmp_path)
    if make_release.read_latest_release()[0] != __version__:
        assert checkout.release() == ""
    released = checkout.list_editions()
    assert all(release for release, _ in released)
    assert "released already" in checkout.release()
    assert "no version after" in checkout.release("--next", "0.1.0")

    assert checkout.release("--next", "90.0.0") == ""
    assert "not committed" in checkout.release()
    checkout.commit()
    assert "run this command again" in checkout.release(DISK_IS_FULL="1")
    assert "v90.0.0" not in checkout.git("tag")
    assert checkout.release() == ""
    assert checkout.list_editions() == released
    commit = checkout.git("rev-parse", "--short=9", "v90.0.0^{commit}")
    assert commit in checkout.git("show", "HEAD:tests/releases/90.0.0/frozen.json")
    assert f"## 90.0.0, commit {commit}\n" in checkout.git("show", "HEAD:CHANGELOG.md")
    assert commit in checkout.git("show", "HEAD:README.md")

    assert checkout.release("--next", "91.0.0") == ""
    with (tmp_path / "src/quorate/guest/starter/r_startup.py").open("a") as file:
        file.write("# A comment.\n")
    checkout.commit()
    assert "fix: make shim" in checkout.release()
    checkout.python("scripts/shim.py")
    *earlier, (release, entry) = checkout.list_editions()
    assert (earlier, release) == (released, "")
    checkout.commit()
    assert checkout.release() == ""
    assert checkout.list_editions() == [*released, ["91.0.0", entry]]
