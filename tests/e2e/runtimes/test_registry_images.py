"""Images that the real skopeo pulls from Debian's docker-registry on loopback."""

from __future__ import annotations

import json
import os
import random
import shutil
import subprocess
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
from tests.support.commands import is_refused, quorate
from tests.support.networks.network import running
from tests.support.programs.images import busybox_image, entry, layer, require_containers
from tests.support.programs.registries import (
    INDEX,
    LOGIN,
    PASSWORD,
    Proxy,
    Registry,
    digest_of,
    running_proxy,
    running_registry,
    use_own_settings,
    write_docker_config,
)

from quorate.cli.jobs import batch_feeder
from quorate.client.batches.records import open_batch
from quorate.client.draft import Draft
from quorate.client.drafting import containers, registry_images, skopeo
from quorate.client.drafting.request_to_job import RunRequest, builder_of
from quorate.errors import DiskFull, InvalidField, PolicyRefused, WorldError
from quorate.execute.containers.packing import oci_archive
from quorate.node.deployment.configs import Switches

pytestmark = pytest.mark.slow


@pytest.fixture(scope="module")
def public(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Registry]:
    with running_registry(tmp_path_factory.mktemp("public")) as registry:
        yield registry


@pytest.fixture(scope="module")
def private(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Registry]:
    with running_registry(tmp_path_factory.mktemp("private"), needs_login=True) as registry:
        registry.push("tool", "1", make_image("private"))
        yield registry


@pytest.fixture(autouse=True)
def proxy(public: Registry, private: Registry, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Proxy]:
    monkeypatch.chdir(tmp_path)
    public.push("tool", "1", make_image("first"))
    with running_proxy(public) as started:
        use_own_settings(monkeypatch, tmp_path, private.host, started.host)
        yield started


def make_image(word: str, **settings: object) -> bytes:
    content = layer(entry("bin/tool", random.Random(word).randbytes(20_000)))
    return oci_archive([content], {"config": {"Cmd": ["tool", word]}, **settings})


def draft(name: str, **options: Any) -> Draft:
    return builder_of(RunRequest(program=name, container=True, **options)).build()


def list_cached() -> list[Path]:
    return [path for path in Path("cache/quorate/pulled").rglob("*") if path.is_file()]


@pytest.mark.parametrize("is_large", [False, True])
def test_a_digest_is_pulled_once_and_always_gives_the_same_job(
    public: Registry, proxy: Proxy, monkeypatch: pytest.MonkeyPatch, is_large: bool
) -> None:
    if is_large:
        monkeypatch.setattr(containers, "INLINE_BYTES_MAX", 100)
    digest = public.push("tool", "1", make_image("first"))["digest"]
    with ThreadPoolExecutor() as pool:
        first, second = pool.map(draft, (f"{proxy.host}/tool:1", f"docker://{proxy.host}/tool@{digest}"))
    assert (first.origin.image.digest, bool(first.local_files)) == (digest, is_large)
    assert proxy.count_blob_requests() == 2
    (archive,) = list_cached()
    assert digest.encode() in archive.read_bytes()
    archive.write_bytes(b"damaged")
    assert draft(f"{proxy.host}/tool:1").fingerprint == first.fingerprint == second.fingerprint
    public.push("tool", "1", make_image("second"))
    assert draft(f"{proxy.host}/tool:1").fingerprint != first.fingerprint


def test_a_tag_that_changes_during_the_pull_has_no_effect(public: Registry, proxy: Proxy) -> None:
    def move_tag(path: str, body: bytes) -> bytes:
        if path.endswith("/manifests/1"):
            public.push("tool", "1", make_image("second"))
        return body

    proxy.alter = move_tag
    assert draft(f"{proxy.host}/tool:1").request.arguments == ["first"]


def test_the_processor_is_chosen_from_an_index_and_named(
    public: Registry, proxy: Proxy, monkeypatch: pytest.MonkeyPatch
) -> None:
    listed = []
    for processor, variant in (("arm64", "v8"), ("amd64", "v3"), ("amd64", "")):
        descriptor = public.push("multi", "part", make_image(processor + variant, architecture=processor))
        listed.append(descriptor | {"platform": {"os": "linux", "architecture": processor, "variant": variant}})
    public.put_manifest("multi", "1", INDEX, json.dumps({"schemaVersion": 2, "manifests": listed}).encode())
    monkeypatch.setattr(registry_images, "machine_name", lambda: "aarch64")
    notes: list[str] = []
    assert draft(f"{proxy.host}/multi:1", note=notes.append).request.arguments == ["amd64"]
    assert f"the image is {proxy.host}/multi@{listed[2]['digest']}, for linux/amd64" in notes
    assert draft(f"{proxy.host}/multi:1", readers="").request.arguments == ["arm64v8"]
    monkeypatch.setattr(registry_images, "machine_name", lambda: "riscv64")
    with pytest.raises(InvalidField, match="no image for linux/riscv64"):
        draft(f"{proxy.host}/multi:1", readers="")


def test_an_entry_without_a_platform_is_taken_unless_another_fits(public: Registry, proxy: Proxy) -> None:
    def put_index(*listed: dict[str, object]) -> None:
        public.put_manifest("bare", "1", INDEX, json.dumps({"schemaVersion": 2, "manifests": listed}).encode())

    bare = public.push("bare", "part", make_image("bare"))
    named = public.push("bare", "part", make_image("named"))
    put_index(named | {"platform": {"os": "linux", "architecture": "s390x"}}, bare)
    assert draft(f"{proxy.host}/bare:1").request.arguments == ["bare"]
    put_index(bare, named | {"platform": {"os": "linux", "architecture": "amd64"}})
    assert draft(f"{proxy.host}/bare:1").request.arguments == ["named"]
    put_index(public.push("bare", "part", make_image("other", architecture="s390x")))
    with pytest.raises(InvalidField, match="linux/s390x"):
        draft(f"{proxy.host}/bare:1")


def test_an_archive_of_an_index_without_a_platform_is_read(public: Registry, proxy: Proxy) -> None:
    index = {"schemaVersion": 2, "manifests": [public.push("bare", "part", make_image("bare"))]}
    public.put_manifest("bare", "1", INDEX, json.dumps(index).encode())
    copy = ["skopeo", "copy", "--all", f"docker://{proxy.host}/bare:1", "oci-archive:bare.tar"]
    subprocess.run(copy, check=True, capture_output=True)
    assert draft("bare.tar").request.arguments == ["bare"]


def test_an_image_that_needs_a_login_is_published_only_with_consent(private: Registry, tmp_path: Path) -> None:
    name = f"{private.host}/tool:1"
    with pytest.raises(PolicyRefused, match=r"denies access.*skopeo login"):
        draft(name)
    write_docker_config(tmp_path, auths={private.host: {"auth": LOGIN}})
    with pytest.raises(PolicyRefused, match=r"EVERYONE.*--share-private-image"):
        draft(name, public=True)
    assert not list_cached()
    pinned = draft(name).origin.image.reference  # a sealed job needs no consent, and fills the cache
    with pytest.raises(PolicyRefused, match=r"EVERYONE.*--share-private-image"):
        draft(pinned, public=True, ask=lambda question: False)
    notes: list[str] = []
    assert draft(name, public=True, ask=lambda question: "needs a login" in question).request.arguments == ["private"]
    draft(pinned, public=True, share_private_image=True, note=notes.append)
    assert any("EVERYONE" in note for note in notes)


def test_a_credential_helper_is_used_and_never_quoted(
    private: Registry, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    write_docker_config(tmp_path, credHelpers={private.host: "test"})
    monkeypatch.setenv("PATH", f"{tmp_path}:{os.environ['PATH']}")
    helper = Path("docker-credential-test")
    helper.write_text(f"#!/bin/sh\necho '{json.dumps({'Username': 'ada', 'Secret': PASSWORD})}'\nexit $STATUS\n")
    helper.chmod(0o755)
    monkeypatch.setenv("STATUS", "1")
    with pytest.raises(PolicyRefused, match="cannot read your login") as caught:
        draft(f"{private.host}/tool:1")
    assert PASSWORD not in str(caught.value)
    monkeypatch.setenv("STATUS", "0")
    with pytest.raises(PolicyRefused, match="needs a login"):
        draft(f"{private.host}/tool:1", public=True)


@pytest.mark.parametrize(
    "place", [".docker/config.json", ".dockercfg", ".config/containers/auth.json", "xdg/containers/auth.json", "helper"]
)
def test_the_login_for_a_mirror_needs_consent_too(
    private: Registry, proxy: Proxy, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, place: str
) -> None:
    rule = f'[[registry]]\nprefix = "{proxy.host}"\nlocation = "{private.host}"\ninsecure = true\n'
    settings = use_own_settings(monkeypatch, tmp_path)
    settings.write_text("")
    drop_in = settings.with_name("registries.conf.d") / "mirror.conf"
    drop_in.parent.mkdir()
    drop_in.write_text(rule)
    logins = {private.host: {"auth": LOGIN}}
    if place == "helper":
        drop_in.write_text(f'credential-helpers = ["test"]\n{rule}')
        monkeypatch.setenv("PATH", f"{tmp_path}:{os.environ['PATH']}")
        helper = Path("docker-credential-test")
        helper.write_text(f"#!/bin/sh\necho '{json.dumps({'Username': 'ada', 'Secret': PASSWORD})}'\n")
        helper.chmod(0o755)
    else:
        Path(place).parent.mkdir(parents=True, exist_ok=True)
        Path(place).write_text(json.dumps(logins if place == ".dockercfg" else {"auths": logins}))
    if place.startswith("xdg/"):
        monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path / "xdg"))
    with pytest.raises(PolicyRefused, match="needs a login"):
        draft(f"{proxy.host}/tool:1", public=True)


@pytest.mark.parametrize("refusal", [(403, "DENIED"), (429, "TOOMANYREQUESTS"), (400, "UNHEARD_OF")])
def test_the_login_is_tried_however_the_registry_refuses(
    proxy: Proxy, tmp_path: Path, refusal: tuple[int, str]
) -> None:
    write_docker_config(tmp_path, auths={proxy.host: {"auth": LOGIN}})
    proxy.refuse_anonymous = lambda: refusal
    with pytest.raises(PolicyRefused, match="needs a login"):
        draft(f"{proxy.host}/tool:1", public=True)
    assert draft(f"{proxy.host}/tool:1").request.arguments == ["first"]


def test_a_denial_without_a_login_advises_one(proxy: Proxy) -> None:
    proxy.refuse_anonymous = lambda: (403, "DENIED")
    with pytest.raises(PolicyRefused, match=r"denies access.*skopeo login"):
        draft(f"{proxy.host}/tool:1")


def test_one_failed_request_does_not_make_an_image_private(proxy: Proxy, tmp_path: Path) -> None:
    write_docker_config(tmp_path, auths={proxy.host: {"auth": LOGIN}})
    refusals = iter([(404, "MANIFEST_UNKNOWN")])
    proxy.refuse_anonymous = lambda: next(refusals, None)
    assert draft(f"{proxy.host}/tool:1", public=True).request.arguments == ["first"]
    assert next(refusals, None) is None


def test_an_anonymous_pull_follows_the_trust_policy(proxy: Proxy) -> None:
    Path(".config/containers/policy.json").write_text(json.dumps({"default": [{"type": "reject"}]}))
    with pytest.raises(PolicyRefused, match=r"policy\.json"):
        draft(f"{proxy.host}/tool:1")


def test_a_missing_tag_and_plain_http_are_refused(public: Registry, proxy: Proxy) -> None:
    public.push("forbidden", "1", make_image("first"))
    with pytest.raises(PolicyRefused, match=r"the registry does not have .*/forbidden:2"):
        draft(f"{proxy.host}/forbidden:2")
    with pytest.raises(PolicyRefused, match=rf"does not use HTTPS.*certs\.d/{public.host}/ca\.crt"):
        draft(f"{public.host}/tool:1")


@pytest.mark.parametrize("part", ["/blobs/", "/manifests/"])
def test_wrong_data_is_never_cached(public: Registry, proxy: Proxy, part: str) -> None:
    digest = public.push("tool", "1", make_image("first"))["digest"]
    proxy.alter = lambda path, body: body[:-1] + b" " if part in path else body
    with pytest.raises(InvalidField, match="does not match the digests"):
        draft(f"{proxy.host}/tool@{digest}")
    assert not list_cached()


def test_a_stalled_pull_shows_progress_and_ends(proxy: Proxy, monkeypatch: pytest.MonkeyPatch) -> None:
    released = threading.Event()

    def stall(path: str, body: bytes) -> bytes:
        if "/blobs/" in path and body.startswith(b"\x1f\x8b"):
            monkeypatch.setattr(skopeo, "STALL_S", 0.5)
            (scratch,) = Path("cache").rglob("tmp*")
            (scratch / "blobs" / digest_of(body)).write_bytes(body[:100])
            released.wait(60)
        return body

    proxy.alter = stall
    monkeypatch.setattr(registry_images, "FIRST_NOTE_S", 0.1)
    notes: list[str] = []
    with pytest.raises(WorldError, match="has sent nothing"):
        draft(f"{proxy.host}/tool:1", note=notes.append)
    released.set()
    assert any(note.startswith(f"pulling {proxy.host}/tool:1: ") for note in notes)
    assert not list_cached()


def test_the_cache_is_bounded_and_a_full_disk_stops_the_pull(
    public: Registry, proxy: Proxy, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(registry_images, "CACHE_BYTES_MAX", 100)
    for word in ("old", "recent", "new"):
        public.push("tool", word, make_image(word))
    draft(f"{proxy.host}/tool:old")
    (old,) = list_cached()
    draft(f"{proxy.host}/tool:recent")
    (recent,) = set(list_cached()) - {old}
    os.utime(old.parent, (0, 0))
    monkeypatch.setattr(shutil, "disk_usage", lambda folder: SimpleNamespace(free=1000))
    with pytest.raises(DiskFull, match="of free space"):
        draft(f"{proxy.host}/tool:new")
    assert list_cached() == [recent]


def test_jobs_name_the_digest_and_a_batch_stays_on_it(
    private: Registry, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    require_containers()
    write_docker_config(tmp_path, auths={private.host: {"auth": LOGIN}})
    digest = private.push("box", "1", busybox_image(config={"Env": ["WORD=first"]}))["digest"]
    Path("a.txt").touch()
    command = (
        "--container",
        f"{private.host}/box:1",
        "--proof",
        "trust",
        "--json",
        "--",
        "sh",
        "-c",
        "echo $WORD > word",
    )
    with running(1, switches=Switches(containers=True)) as net:
        refused = quorate(net.home, "run", "--public", *(word for word in command if word != "--json"))
        is_refused(refused, "PolicyRefused", "pass --share-private-image")
        done = quorate(net.home, "run", "--key", "k", *command)
        assert json.loads(done.stdout)["image"]["digest"] == digest, done.stderr
        assert Path("word").read_text() == "first\n"
        started = json.loads(quorate(net.home, "submit", "--each", "*.txt", *command).stdout)
        assert started["image"]["digest"] == digest
        private.push("box", "1", busybox_image(config={"Env": ["WORD=second"]}))
        assert quorate(net.home, "status", started["batch"], "--watch").returncode == 0
        assert Path("elements/a/word").read_text() == "first\n"
        again = quorate(net.home, "submit", "--key", "k", *command)
        assert "IdempotencyConflict" in again.stdout + again.stderr
        monkeypatch.setenv("QUORATE_HOME", str(net.home))
        batch = open_batch(started["batch"])
        shutil.rmtree("cache/quorate/pulled")
        monkeypatch.setattr("quorate.cli.terminal.standard_input.is_redirected", lambda: False)
        drafts = batch_feeder._redraft(batch, batch.read_order())
        assert b"WORD=first" in drafts.draft([0]).input
