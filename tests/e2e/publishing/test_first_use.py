"""A reader's first rerun: its stages overlap, and after any fault the next command gets the same bytes."""

import os
import pty
import shutil
import signal
import subprocess
import sys
from pathlib import Path

import pytest
from tests.support.fakes.loopback_index import loopback_index
from tests.support.programs import interrupted_rerun
from tests.support.programs.native import STORE, native_visible
from tests.support.verification.bundle_specimens import files_of, forged, packed

import quorate
from quorate.execute.native.editions import NEWEST_EDITION
from quorate.execute.native.install import list_root_files
from quorate.execute.native.rootfs import root_packages
from quorate.execute.packages.conda import download

pytestmark = pytest.mark.slow

PYTHON = next(one for one in root_packages() if one.package == "python")
STAGES = (PYTHON.file_name, "root", "a-1-py3-none-any.whl", "tools", "wheel", "conda", "bytecode", "env")
RERUN = (sys.executable, "-m", "quorate", "rerun", "study.zip")


@pytest.fixture
def index(tmp_path, monkeypatch):
    """It has the runtime's files, and the reader's cache is empty."""
    with native_visible(), loopback_index() as index, monkeypatch.context() as patch:
        paths = {one.file_name: STORE.files.path(one.sha256) for one in list_root_files()}
        index.files |= {name: path.read_bytes() for name, path in paths.items() if path.exists()}
        patch.chdir(tmp_path)
        patch.setenv("QUORATE_RUNTIMES", str(tmp_path / "cache"))
        patch.setenv("QUORATE_HOME", str(tmp_path / "home"))
        patch.setenv("QUORATE_WARM_SECONDS", "0")
        os.makedirs("cache/native")
        yield index
        shutil.rmtree("cache")


def write_bundle(index, conda=()):
    """Write a bundle that needs the wheels a and b, with the results of a run in this machine's usual cache."""

    def describe(one):
        return {"file_name": one.file_name, "sha256": one.sha256.hex(), "size_bytes": one.size_bytes}

    wheels = [index.publish(name, {f"{name}.py": "VALUE = 7"}) for name in "ab"]
    runtime = {
        "edition": NEWEST_EDITION.entry(),
        "wheels": [describe(one) | {"carried": False} for one in wheels],
        "conda": [describe(one) | {"subdir": one.subdir} for one in conda],
    }
    files = files_of("signed")
    script = b"\nimport a, b, colorsys\nprint(a.VALUE, b.VALUE, id(colorsys.ONE_THIRD))\n"
    files = forged(files, {"in/study.py": files["in/study.py"] + script}, lambda it: it["runtime"].update(runtime))
    Path("study.zip").write_bytes(packed(files))
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("QUORATE_RUNTIMES", str(STORE.folder.parent))
        usual = quorate.rerun_bundle("study.zip", out="out")
    results = {str(path): path.read_bytes() for path in Path("out").iterdir()}
    Path("study.zip").write_bytes(packed(forged(files, results | {"stdout": usual.stdout})))
    index.downloads.clear()


def run(*command):
    return subprocess.run(command, capture_output=True, text=True)


def require_same(*prefix):
    done = run(*prefix, *RERUN)
    assert (done.returncode, done.stdout[:4]) == (0, "same"), done
    return done.stderr


def interrupt_each_stage(fault, cache, *prefix):
    """Yield each stage with its failed command. Each continues in the cache that the last one has left."""
    for stage in STAGES:
        # An earlier command may have finished this stage beside the one that failed.
        downloaded = [path.parent for path in cache.glob("native/file-*/public") if path.read_text() == stage]
        for entry in (*downloaded, *cache.glob(f"native/{stage}-*")):
            shutil.rmtree(entry, ignore_errors=True)
        yield stage, run(*prefix, sys.executable, "-P", interrupted_rerun.__file__, "study.zip", fault, stage)


@pytest.mark.drawn
def test_after_a_kill_at_each_stage_the_next_command_finishes(index):
    write_bundle(index, [PYTHON])
    for stage, done in interrupt_each_stage("kill", Path("cache")):
        assert done.returncode == -signal.SIGKILL, (stage, done)
    index.downloads.clear()
    require_same()
    assert not index.downloads
    assert not list(Path("cache/native").glob("*.draft"))


@pytest.mark.drawn
@pytest.mark.skipif(os.geteuid() != 0, reason="only root can mount a small disk")
def test_after_a_full_disk_at_each_stage_the_next_command_finishes(index):
    write_bundle(index, [PYTHON])
    mount = ("unshare", "--mount", "sh", "-c", "mount -t tmpfs -o size=1000m,mode=755 none cache && echo && cat")
    with subprocess.Popen(mount, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as holder:
        assert holder.stdout.readline()
        inside = ("nsenter", f"--target={holder.pid}", "--mount", "--wd")
        cache = Path(f"/proc/{holder.pid}/cwd/cache")
        for stage, done in interrupt_each_stage("full", cache, *inside):
            assert done.returncode, stage
            assert "fix: free some disk space" in done.stderr, (stage, done)
            assert "Traceback" not in done.stderr, (stage, done)
            (cache / "filler").unlink()
        require_same(*inside)


async def test_a_full_disk_is_not_blamed_on_the_channel(index):
    Path(PYTHON.file_name).symlink_to("/dev/full")
    with pytest.raises(OSError, match="No space left"):
        await download(PYTHON, Path())


def test_a_package_is_unpacked_while_another_downloads_and_one_line_says_so(index):
    write_bundle(index)
    run("cp", "-a", STORE.root, "cache/native")
    index.stalled.add("a-1-py3-none-any.whl")
    screen, terminal = pty.openpty()
    with subprocess.Popen(RERUN, stderr=terminal, env=os.environ | {"TERM": "xterm"}) as reader:
        os.close(terminal)
        shown = b""
        while b"2 of 3 unpacked" not in shown:
            shown += os.read(screen, 4096)
        reader.send_signal(signal.SIGTERM)
    os.close(screen)
    assert b"\r\x1b[Ksetup " in shown
    index.stalled.clear()
    assert "unpacked" not in require_same()
    assert index.downloads.count("b-1-py3-none-any.whl") == 1


def test_lost_and_overwritten_files_of_the_cache_are_restored(index):
    write_bundle(index)
    store = Path("cache/native")
    run("cp", "-a", STORE.root, store)
    require_same()
    for pattern in ("file-*/package", "wheel-*/inventory", "wheel-*/record.json"):
        for path in store.glob(pattern):
            path.write_bytes(b"damaged")
    for path in list(store.glob("*/usr/lib/python3.13/site-packages/a.py")):
        path.unlink()
    require_same()
    for module in ("b", "colorsys"):  # of a wheel, and of the root
        for path in store.glob(f"env-*/usr/lib/python3.13/**/{module}.*py*"):
            path.write_bytes(b"")
    assert "were overwritten" in require_same()
    assert "were overwritten" not in require_same()
    run("find", store, "-type", "f", "-exec", "touch", "{}", "+")  # as in a copy
    for entry in (*store.glob("env-*"), *store.glob("wheel-*")):  # new entries then join the copied root
        shutil.rmtree(entry)
    assert "were overwritten" not in require_same()


def test_an_overwritten_file_stays_until_its_package_can_be_downloaded(index):
    write_bundle(index)
    store = Path("cache/native")
    run("cp", "-a", STORE.root, store)
    require_same()
    copies = list(store.glob("*/usr/lib/python3.13/site-packages/**/b.*py*"))
    for path in copies:  # as in a copy that has lost its hard links
        path.unlink()
        path.write_bytes(b"")
    for entry in store.glob("file-*"):
        shutil.rmtree(entry)
    content = index.files.pop("b-1-py3-none-any.whl")
    assert run(*RERUN).returncode
    assert all(map(Path.exists, copies))
    index.files["b-1-py3-none-any.whl"] = content
    assert "were overwritten" in require_same()


def test_an_author_publishes_nothing_from_an_overwritten_file(index):
    run("cp", "-a", STORE.root, "cache/native")
    (licence,) = Path("cache/native").glob("root-*/usr/lib/python3.13/LICENSE.txt")
    size = licence.stat().st_size
    licence.write_text("damaged")
    os.mkdir("work")
    os.chdir("work")
    Path("a.py").write_text("import os\nprint(os.path.getsize(os.path.dirname(os.__file__) + '/LICENSE.txt'))")
    done = run(sys.executable, "-m", "quorate", "run", "--bundle", "../a.zip", "a.py")
    os.chdir("..")
    assert (done.returncode, done.stdout) == (0, f"{size}\n"), done
