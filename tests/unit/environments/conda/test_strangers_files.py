"""Files that repeat themselves are read at once or refused, and the password of a mirror is not stored."""

import base64
import json
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import pytest

from quorate.environments.conda.channel import CondaForge
from quorate.environments.conda.environment_files import read_environment_file
from quorate.errors import InvalidField
from quorate.model.locks.environment_lock import CondaPackage, EnvironmentLock
from quorate.node.roles.provider.wheels import _refusal
from quorate.scripts.languages.r.usage import RUsage

pytestmark = pytest.mark.slow


def test_a_long_word_in_a_shell_script_is_passed_over():
    script = f"Rscript -e '{'a.' * 100_000}; aa::f()'"
    assert [use.package for use in RUsage({"run.sh": script.encode()}).uses] == ["aa"]


def test_a_vector_of_packages_is_followed_once():
    code = 'p <- c(p, "aa")\nlibrary(p, character.only = TRUE)\n' * 1000
    assert [use.package for use in RUsage({"a.R": code.encode()}).uses] == ["aa"] * 1000


def test_a_vector_that_was_followed_before_can_still_become_sure():
    code = b"p <- c('aa')\nlapply(p, require, character.only = TRUE)\nlapply(p, library, character.only = TRUE)"
    assert [use.is_sure for use in RUsage({"a.R": code}).uses] == [False, True]


def test_aliases_may_repeat_only_a_little(tmp_path):
    path = tmp_path / "environment.yml"
    start = f"dependencies:\n- &some\n  pip: [{'six, ' * 500}]\n"
    path.write_text(start + "- *some\n")
    assert len(read_environment_file(path).pip_lines) == 1000
    path.write_text(start + "- *some\n" * 500)
    with pytest.raises(InvalidField, match="aliases repeat more than 100,000 characters"):
        read_environment_file(path)


class _Mirror(BaseHTTPRequestHandler):
    def do_GET(self):
        record = {"name": "aa", "version": "1", "build": "0", "build_number": 0, "subdir": "noarch"}
        body = json.dumps({"packages": {"aa-1-0.tar.bz2": record} if "noarch" in self.path else {}}).encode()
        is_known = self.headers["Authorization"] == f"Basic {base64.b64encode(b'me:top/secret').decode()}"
        self.send_response(404 if not self.path.endswith("/repodata.json") else 200 if is_known else 401)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body if self.command == "GET" else b"")

    do_HEAD = do_GET  # noqa: N815

    def log_message(self, *_):
        pass


def test_the_password_of_a_mirror_is_sent_but_not_stored(tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path))
    with ThreadingHTTPServer(("127.0.0.1", 0), _Mirror) as mirror:
        threading.Thread(target=mirror.serve_forever, args=(0.01,), daemon=True).start()
        monkeypatch.setenv("QUORATE_CONDA_MIRROR", f"http://me:top%2Fsecret@127.0.0.1:{mirror.server_port}/forge")
        try:
            assert [build.version for build in CondaForge(print).builds_of("aa")] == ["1"]
        finally:
            mirror.shutdown()
    (folder,) = tmp_path.rglob("conda-forge")
    stored = b"".join(path.read_bytes() for path in folder.rglob("*") if path.is_file())
    assert (b"127.0.0.1" in stored, b"secret" in stored, folder.stat().st_mode & 0o077) == (True, False, 0)


def test_a_provider_does_not_call_a_conda_package_a_wheel():
    lock = EnvironmentLock(conda=(CondaPackage("noarch", "bomb-1-0.conda", bytes(32), 1),), wheels=())
    fault = InvalidField("bomb-1-0.conda is refused", fix="choose another")
    assert _refusal(fault, lock, Path("/cache")) == "packages: bomb 1 is refused; fix: choose another"


def test_the_vectors_of_a_block_are_read_once_for_all_its_installers():
    code = "{\n" + 'BiocManager::install(c("aa"))\n' * 500 + "}"
    usage = RUsage({"a.R": code.encode()})
    assert 0 < sum(use.package == "aa" for use in usage.uses) <= 1000


def test_a_cached_chunk_needs_codetools() -> None:
    starts = ("{r fit, cache=TRUE}", "{r}\n#| cache: true", "{r, cache = FALSE}", "{r}")
    usages = (RUsage({"a.Rmd": f"```{start}\n1\n```\n".encode()}) for start in starts)
    assert [any(use.package == "codetools" for use in one.uses) for one in usages] == [True, True, False, False]
