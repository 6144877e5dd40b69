"""bioconda as a second channel. A server on loopback stands in for it and for conda-forge."""

import asyncio
import functools
import json
import shutil
import threading
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer

import pytest
import rattler
from msgspec.structs import replace
from tests.support.fakes.listed_channel import record, write_channel
from tests.support.programs.conda_archives import Member, build_conda

from quorate.client.drafting.request_to_job import RunRequest, builder_of
from quorate.environments.conda import summary
from quorate.environments.conda.locking import lock_conda
from quorate.environments.conda.needs import CondaNeeds
from quorate.environments.conda.project import read_conda_project
from quorate.environments.version_options import UnmetPin, VersionOptions
from quorate.errors import WorldError
from quorate.execute.native import host_requirements
from quorate.execute.native.editions import require_edition
from quorate.execute.packages.conda import BIOCONDA_VARIABLE, MIRROR_VARIABLE
from quorate.execute.packages.file_store import NotFetched, PackageFiles
from quorate.model.locks.environment_lock import EnvironmentLock
from quorate.model.serialization.codec import encode
from quorate.model.serialization.minimum_protocol import protocol_of

pytestmark = pytest.mark.slow

FORGE = [record("python", "3.13.1"), record("zlib", "1.3"), record("namesake", "1.0")]
BIO = {
    "aligner-1.0-0": ["zlib"],
    "namesake-2.0-0": [],
    "genome-1.0-0": [],
    "browser-1.0-0": ["genome"],
    "bioconductor-counts-1.0-0": [],
}
USUAL = ("conda-forge", "bioconda")


class Channels:
    """Both channels, and a project that uses them. `requests` has the paths that the server was asked for."""

    def __init__(self, folder):
        self.folder = folder
        self.requests = []
        self.packages = {}
        contents = {}
        records = []
        for stem, depends in BIO.items():
            name, version, _ = stem.rsplit("-", 2)
            path = "bin/.genome-post-link.sh" if name == "genome" else f"bin/{name}"
            package, contents[stem] = build_conda(stem, [Member(path, b"true\n")], ".tar.bz2")
            self.packages[name] = replace(package, is_bioconda=True)
            records.append(record(name, version, *depends, sha256=package.sha256.hex(), size=package.size_bytes))
        write_channel(folder / "forge", FORGE)
        write_channel(folder / "bio", records)
        for stem, content in contents.items():
            (folder / "bio/linux-64" / f"{stem}.tar.bz2").write_bytes(content)

    @property
    def has_asked_bioconda(self):
        return any(path.startswith("/bio/") for path in self.requests)

    def lock(self, *specs, channels=USUAL, nearest=False):
        declared = {"channels": channels, "dependencies": ["python", *specs]}
        (self.folder / "environment.yml").write_text(json.dumps(declared))
        return self.lock_files(nearest)

    def lock_files(self, nearest=False):
        options = VersionOptions(None, nearest)
        project = read_conda_project([self.folder], options)
        return lock_conda(project, CondaNeeds(is_python_required=True), options, lambda line: None)


@pytest.fixture
def channels(tmp_path, monkeypatch):
    made = Channels(tmp_path)

    class Handler(SimpleHTTPRequestHandler):
        def log_message(self, *arguments):
            made.requests.append(self.path)

    with ThreadingHTTPServer(("127.0.0.1", 0), functools.partial(Handler, directory=tmp_path)) as server:
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        monkeypatch.setenv(MIRROR_VARIABLE, f"http://127.0.0.1:{server.server_port}/forge")
        monkeypatch.setenv(BIOCONDA_VARIABLE, f"http://me:secret@127.0.0.1:{server.server_port}/bio")
        monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
        monkeypatch.setenv("QUORATE_RUNTIMES", str(tmp_path / "runtimes"))
        monkeypatch.setattr(summary, "last_commit_time", lambda folder: None)
        yield made
        server.shutdown()


def list_origins(lock):
    return {package.package: package.channel for package in lock.packages if package.package != "python"}


def test_a_package_that_conda_forge_lacks_comes_from_bioconda(channels):
    lock = channels.lock("aligner", "namesake")
    assert list_origins(lock) == {"aligner": "bioconda", "namesake": "conda-forge", "zlib": "conda-forge"}
    assert channels.packages["aligner"] in lock.packages
    assert ("bioconda", "aligner 1.0") in lock.summary


@pytest.mark.parametrize(
    ("spec", "order", "origin"),
    [
        ("namesake", USUAL[::-1], "bioconda"),
        ("namesake", ["defaults", "bioconda"], "bioconda"),
        ("namesake=2", USUAL, "bioconda"),
        ("bioconda::namesake", ["conda-forge"], "bioconda"),
        ("conda-forge::namesake", USUAL[::-1], "conda-forge"),
        ("namesake=1", USUAL[::-1], "conda-forge"),
    ],
)
def test_a_package_of_both_channels_comes_from_the_one_that_conda_prefers(channels, spec, order, origin):
    assert list_origins(channels.lock(spec, channels=order)) == {"namesake": origin}


def test_a_package_that_is_bound_to_bioconda_never_comes_from_conda_forge(channels):
    with pytest.raises(UnmetPin, match=r"conda-forge with bioconda has no namesake 1; it has 2\.0"):
        channels.lock("bioconda::namesake=1")


def test_an_explicit_list_gets_the_files_of_both_channels(channels):
    files = ["conda-forge/linux-64/python-3.13.1-0.tar.bz2", "bioconda/linux-64/aligner-1.0-0.tar.bz2"]
    text = "@EXPLICIT\n" + "\n".join(f"file:///{name}" for name in files)
    (channels.folder / "spec-file.txt").write_text(f"{text}#{channels.packages['aligner'].sha256.hex()}")
    assert list_origins(channels.lock_files()) == {"aligner": "bioconda"}
    (channels.folder / "spec-file.txt").write_text(f"{text}#{'0' * 64}")
    with pytest.raises(UnmetPin, match=r"the hash of aligner 1\.0 is not that of the file"):
        channels.lock_files()


def test_bioconda_is_not_contacted_unless_it_is_named_and_needed(channels):
    assert list_origins(channels.lock("namesake")) == {"namesake": "conda-forge"}
    with pytest.raises(UnmetPin, match="conda-forge has no version of aligner"):
        channels.lock("aligner", channels=["conda-forge"])
    with pytest.raises(UnmetPin, match="cannot use the channel lab, from which conda would take aligner"):
        channels.lock("aligner", channels=["conda-forge", "lab", "bioconda"])
    assert not channels.has_asked_bioconda


@pytest.mark.parametrize(
    ("spec", "cause"),
    [("browser", "no install scripts, but bioconda has one for genome"), ("bioconductor-counts", "from their sources")],
)
def test_a_package_that_a_job_cannot_install_as_conda_does_stops_it(channels, spec, cause):
    with pytest.raises(UnmetPin, match=cause):
        channels.lock(spec)
    lock = channels.lock(spec, nearest=True)
    assert list_origins(lock) == {}
    assert any("conda-forge replaces the channel bioconda" in line for line in lock.warnings)


def test_with_nearest_versions_conda_forge_replaces_a_bioconda_that_does_not_answer(channels):
    shutil.rmtree(channels.folder / "bio")
    with pytest.raises(WorldError):
        channels.lock("aligner")
    assert any("replaces the channel bioconda" in line for line in channels.lock("aligner", nearest=True).warnings)


@pytest.mark.parametrize("setting", ["off", ""])
def test_a_machine_can_forbid_bioconda_and_one_with_only_another_mirror_does(channels, monkeypatch, setting):
    monkeypatch.setenv(BIOCONDA_VARIABLE, setting)
    # If the guard failed, the channel's name would lead to the public server.
    monkeypatch.setattr("rattler.Channel", functools.partial(_open_only_mirrors, rattler.Channel))
    with pytest.raises(UnmetPin, match="conda may take aligner from bioconda, but bioconda is turned off"):
        channels.lock("aligner")
    with pytest.raises(NotFetched, match="bioconda is turned off"):
        asyncio.run(PackageFiles(channels.folder / "store").fetch(channels.packages["aligner"]))
    assert not channels.has_asked_bioconda


def _open_only_mirrors(open_channel, address):
    assert address.startswith("http://127.0.0.1:")
    return open_channel(address)


@pytest.mark.parametrize(("spec", "oldest"), [("namesake", 2), ("aligner", 4)])
def test_providers_of_earlier_releases_get_no_job_with_bioconda(channels, monkeypatch, spec, oldest):
    monkeypatch.delenv(host_requirements.VARIABLE)
    monkeypatch.delenv("CONDA_PREFIX", raising=False)
    monkeypatch.chdir(channels.folder)
    channels.lock(spec)
    (channels.folder / "job.py").write_text("print(1)")
    packing = builder_of(RunRequest(program="job.py", needed="send")).build().lanes.native.pack()
    assert min(require_edition(one.choices[0][0].entry).number for one in (packing, *packing.older)) == oldest


async def test_a_file_of_bioconda_cannot_pass_for_one_of_conda_forge(channels):
    files = PackageFiles(channels.folder / "store")
    genuine = channels.packages["aligner"]
    claimed = replace(genuine, is_bioconda=False)
    with pytest.raises(NotFetched, match="404"):
        await files.fetch(claimed)
    assert not channels.has_asked_bioconda
    await files.fetch(genuine)
    assert files.is_confirmed(genuine)
    assert "404" in await files.confirm_source(claimed)
    assert not files.is_confirmed(claimed)


def test_a_lock_without_bioconda_keeps_its_bytes(channels):
    package = channels.packages["aligner"]
    plain = EnvironmentLock(conda=(replace(package, is_bioconda=False),), wheels=())
    assert b"bioconda" not in encode(plain)
    assert protocol_of(plain) < protocol_of(EnvironmentLock(conda=(package,), wheels=())) == 13
