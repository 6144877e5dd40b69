"""The wheels of a native script, locked by the real uv from a folder or an index on the loopback address."""

from __future__ import annotations

import hashlib
import os
import subprocess
import tarfile
from pathlib import Path

import pytest
from tests.support.loopback_index import loopback_index
from tests.support.scripts import write
from tests.support.wheels import install, needing, wheel

from quorate.client.drafting.python.native.packing import native_packing
from quorate.client.drafting.python.packages.known import imported_on_demand
from quorate.client.drafting.python.script import read_script, script_at
from quorate.client.drafting.python.unsupported_calls import advice_for
from quorate.errors import BadScript, InvalidField, MissingPackage, WorldError
from quorate.execute.native.program import lock_of

OURS, OLDER = "cp313-cp313-manylinux_2_28_x86_64", "cp311-cp311-manylinux_2_28_x86_64"
FAST = f"fast-1.0-{OURS}.whl"
LOCKS = {
    "requirements.txt": "fast==1.0 \\\n    --hash=sha256:HASH\nunused==7\n",
    "pylock.toml": '[[packages]]\nname = "fast"\nversion = "1.0"\n[[packages.wheels]]\nname = "FILE"\n'
    'hashes = {sha256 = "HASH"}\n',
    "poetry.lock": '[[package]]\nname = "fast"\nversion = "1.0"\nfiles = [\n{file="FILE", hash="sha256:HASH"},\n]\n',
    "uv.lock": '[[package]]\nname = "fast"\nversion = "0.9"\nresolution-markers = ["python_version < \'3.11\'"]\n'
    '[[package]]\nname = "fast"\nversion = "1.0"\nresolution-markers = ["python_version >= \'3.11\'"]\n'
    'wheels = [\n{ url = "FILE", hash = "sha256:HASH" },\n]\n',
}


@pytest.fixture(autouse=True)
def _own_folder(tmp_path, monkeypatch) -> None:
    (tmp_path / "work" / ".git").mkdir(parents=True)
    monkeypatch.chdir(tmp_path / "work")
    for name in [name for name in os.environ if name.startswith(("UV_", "VIRTUAL_ENV", "CONDA_", "PYTHONPATH"))]:
        monkeypatch.delenv(name)
    own = {"XDG_CACHE_HOME": tmp_path / "cache", "QUORATE_RUNTIMES": tmp_path / "runtimes", "PIP_NO_INDEX": 1}
    for name, value in {**own, "PIP_FIND_LINKS": Path("wheels").absolute(), "PIP_CONFIG_FILE": os.devnull}.items():
        monkeypatch.setenv(name, str(value))
    for version, tag in (("0.9", OLDER), ("1.0", OURS), ("2.0", OURS)):
        wheel("fast", {"fast.so": ""}, version=version, tag=tag)


class Locked:
    def __init__(self, text: str, **script) -> None:
        write({"job.py": text})
        notes: list[str] = []
        self.packing = native_packing(read_script(script_at("job.py")._replace(**script), (), print), notes.append)
        self.wheels = [f"{one.package} {one.version}" for one in lock_of(self.packing.choices[0][1]).wheels]
        self.files = {file.path.removeprefix(".packages/") for file in self.packing.files}
        self.notes = "\n".join(notes)


@pytest.mark.parametrize(("name", "encoding"), list(zip(LOCKS, ("utf-16", "utf-8-sig", "utf-8", "utf-8"), strict=True)))
@pytest.mark.slow
def test_versions_and_hashes_of_a_lock_hold(name, encoding) -> None:
    text = LOCKS[name].replace("FILE", FAST)
    right = hashlib.sha256(Path("wheels", FAST).read_bytes()).hexdigest()
    Path(name).write_text(text.replace("HASH", right), encoding, newline="\r\n")
    assert Locked("import fast").wheels == ["fast 1.0"]
    Path(name).write_text(text.replace("HASH", "0" * 64))
    with pytest.raises(InvalidField, match=f"{right[:16]}.*not that in {name}; fix"):
        Locked("import fast")


@pytest.mark.slow
def test_a_lock_stays_without_uv_and_without_its_index(monkeypatch) -> None:
    with loopback_index() as index:
        published = index.publish("rare")
        first = Locked(needing("rare")).packing
        assert (lock_of(first.choices[0][1]).wheels, first.dependencies) == ((published,), ())
        index.close()
        monkeypatch.setenv("UV_HTTP_RETRIES", "0")
        with pytest.raises(WorldError, match="index does not answer"):
            Locked(needing("other"))
        monkeypatch.setattr(subprocess, "run", lambda *words, **_: pytest.fail(f"started {words}"))
        assert Locked(needing("rare") + "import rare").packing == first


@pytest.mark.parametrize(
    ("text", "said"),
    [
        (needing("fast==0.9"), "fast==0.9 has no wheel for Python 3.13"),
        (needing("fast>=2", "upper"), r"conflict: .*upper.* fast<2.*fast>=2"),
        (needing("fats"), "has no fats"),
        (needing("fast @ file:sources"), "builds nothing"),
        ('# /// script\n# requires-python = "<3.13"\n# ///\n', "allow 3.13"),
        ("import fast", "no package is known for the module fast"),
        ("import distutils", "has no module distutils"),
    ],
)
def test_what_cannot_be_locked_is_one_line_with_a_fix(text, said) -> None:
    wheel("upper", {"upper.py": ""}, ["fast<2"])
    with pytest.raises(MissingPackage, match=said) as refused:
        Locked(text)
    assert refused.value.fix
    assert "\n" not in str(refused.value)


def test_a_block_counts_with_spaces_at_the_ends_of_its_lines() -> None:
    assert Locked(needing("fast<2").replace("\n", " \r\n")).wheels == ["fast 1.0"]


def test_a_damaged_lock_file_is_refused() -> None:
    write({"uv.lock": LOCKS["uv.lock"] + "<<<<<<< HEAD\n"})
    with pytest.raises(MissingPackage, match=r"uv\.lock: cannot be read"):
        Locked("import fast")


def test_a_pin_of_the_project_without_a_wheel_gives_way_by_name() -> None:
    write({"pyproject.toml": '[project]\nname = "mine"\ndependencies = ["fast==0.9", "unused"]'})
    locked = Locked("import fast")
    assert locked.wheels == ["fast 2.0"]
    assert "fast 2.0 (not ==0.9)" in locked.notes


def test_a_pin_of_the_project_that_the_installed_version_breaks_is_named() -> None:
    install("fast", {"fast.so": ""})
    write({"requirements.txt": "fast==2.0"})
    assert "not what your Python has: fast 2.0 (not 1.0)" in Locked("import fast").notes


def test_constraints_and_overrides_for_uv_hold() -> None:
    wheel("upper", {}, ["fast<2"], tag=OURS)
    block = '# /// script\n# dependencies = ["{}"]\n# [tool.uv]\n# {}-dependencies = ["{}"]\n# ///\n'
    assert Locked(block.format("fast", "constraint", "fast<2")).wheels == ["fast 1.0"]
    assert Locked(block.format("upper", "override", "fast>=2")).wheels == ["fast 2.0", "upper 1.0"]


def test_an_explicit_index_serves_its_own_packages_and_no_others() -> None:
    wheel("upper", {}, ["fast", "inner"], tag=OURS)
    for version in ("1.0", "2.0"):
        wheel("inner", {}, tag=OURS, version=version)
    for path in Path("wheels").iterdir():
        name, version = path.name.split("-")[:2]
        folder = Path("side" if version == "1.0" and name != "upper" else "main", name)
        folder.mkdir(parents=True, exist_ok=True)
        with (folder / "index.html").open("a") as page:
            page.write(f'<a href="{path.absolute().as_uri()}">{path.name}</a>')
    project = '[project]\nname = "mine"\ndependencies = ["upper", "inner"]\n[tool.uv.sources]\ninner.index = "side"\n'
    for name, role in (("side", "explicit"), ("main", "default")):
        project += f'[[tool.uv.index]]\nname = "{name}"\nurl = "{Path(name).absolute().as_uri()}"\n{role} = true\n'
    write({"pyproject.toml": project})
    with pytest.MonkeyPatch.context() as patch:
        patch.delenv("PIP_NO_INDEX")
        patch.delenv("PIP_FIND_LINKS")
        assert Locked("import upper").wheels == ["fast 2.0", "inner 1.0", "upper 1.0"]


def test_a_pin_gives_way_upwards_only() -> None:
    for version, needs in (("1.0", []), ("2.0", ["fast==0.9"]), ("2.5", ["fast==2.0"])):
        wheel("checker", {}, needs, tag=OURS, version=version)
    write({"requirements.txt": "checker==2.0\nfast==0.9"})
    assert Locked("import checker").wheels == ["checker 2.5", "fast 2.0"]


def test_pandas_gets_pyarrow_only_where_the_user_has_it() -> None:
    for name in ("pandas", "pyarrow"):
        wheel(name, {}, tag=OURS)
    install("pandas", {"pandas.so": ""})
    assert Locked("import pandas").wheels == ["pandas 1.0"]
    install("pyarrow", {"pyarrow.so": ""})
    assert Locked("import pandas").wheels == ["pandas 1.0", "pyarrow 1.0"]


def test_a_well_known_import_gets_the_installed_version_or_else_the_newest() -> None:
    for version in ("1.0", "2.0"):
        wheel("opencv_python_headless", {"cv2.so": ""}, tag=OURS, version=version)
    wheel("xgboost", {"xgboost.so": ""}, ["nvidia-nccl-cu12"], tag=OURS)
    wheel("nvidia_nccl_cu12", {}, tag=OURS)
    write({"xgboost/example.py": ""})
    newest = Locked("import cv2, xgboost")
    assert newest.wheels == ["opencv-python-headless 2.0", "xgboost 1.0"]
    assert "no GPU" in newest.notes
    install("opencv_python", {"cv2/__init__.py": ""})
    assert Locked("import cv2").wheels == ["opencv-python-headless 1.0"]


def test_an_installed_package_is_not_taken_for_a_strangers_of_its_name() -> None:
    wheel("acme", {"acme.py": "", "theirs.py": ""})
    install("acme", {"acme.py": ""}, ["fast"])
    install("fast", {"fast.so": ""})
    locked = Locked("import acme")
    assert locked.wheels == ["fast 1.0"]
    assert locked.files == {"acme.py", "acme-1.0.dist-info/METADATA"}


def test_a_source_package_is_never_built_and_its_installed_copy_serves() -> None:
    write({"plain-1.0/setup.py": f"open({os.path.abspath('built')!r}, 'w')"})
    with tarfile.open("wheels/plain-1.0.tar.gz", "w:gz") as archive:
        archive.add("plain-1.0")
    wheel("tool", {}, tag=OURS)
    wheel("tool", {}, ["plain"], tag=OURS, version="2.0")
    assert "tool 1.0, not 2.0: plain has no wheel" in Locked(needing("tool")).notes
    install("plain", {"plain.py": ""})
    locked = Locked(needing("tool"))
    assert locked.wheels == ["tool 2.0"]
    assert "plain.py" in locked.files
    assert not Path("built").exists()


def test_local_wheels_travel_and_a_pure_one_is_sealed(monkeypatch) -> None:
    monkeypatch.delenv("PIP_FIND_LINKS")
    wheel("mine", {"mine.py": ""})
    write({"requirements.txt": f"./wheels/{FAST}\nmine @ file:wheels/mine-1.0-py3-none-any.whl\n"})
    for content in ("first", "built again"):
        wheel("fast", {"fast.so": content}, tag=OURS)
        locked = Locked("import fast, mine")
        assert locked.packing.dependencies == (Path("wheels", FAST).read_bytes(),)
    assert locked.wheels == ["fast 1.0"]
    assert "mine.py" in locked.files
    assert "not sealed" in locked.notes
    with pytest.raises(InvalidField, match="address"):
        Locked(needing(f"fast @ file:wheels/{FAST}"), is_alone=True)


def test_libraries_get_what_they_import_on_demand() -> None:
    assert imported_on_demand({"pandas"}, "pd.read_csv('a').sum()") == []
    assert imported_on_demand({"duckdb"}, "sql(q).df().to_markdown()") == ["pandas", "tabulate"]
    assert imported_on_demand({"pandas"}, "pd.read_parquet(a).plot()") == ["matplotlib", "pyarrow"]


def test_of_the_obstacles_in_webassembly_only_the_network_remains() -> None:
    assert not Locked("import subprocess\nsubprocess.run(['python'])\nhash(t.to_parquet('a'))").notes
    with pytest.raises(BadScript, match="no sockets"):
        Locked("import socket\nsocket.socket()")
    log = b"Traceback (most recent call last):\nModuleNotFoundError: No module named 'pyarrow'"
    assert advice_for(log, is_native=True).startswith("the job has no module pyarrow: import")
