"""What the client and its node refuse of a container job, before it costs anything. No container runs here."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest
from tests.support.images import entry, layer
from tests.world.world import World, play

from quorate.cli.jobs.explain_output import refusal
from quorate.cli.jobs.job_draft import draft_of
from quorate.cli.options.job_options import JobOptions
from quorate.client.draft import Draft
from quorate.client.drafting.containers import container_start
from quorate.errors import ContradictoryOptions, InvalidField, PolicyRefused, UnreadableFile, UserError
from quorate.execute.containers.packing import oci_archive
from quorate.execute.determinism.pinning import GLIBC_MIN
from quorate.model.codec import decode
from quorate.model.workspace import RunInput

START = {"Entrypoint": ["tool"], "Cmd": ["-v"], "Env": ["PATH=/opt", "A=image", "B=image"]}


@pytest.fixture(autouse=True)
def image(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    Path("tool.tar").write_bytes(oci_archive([layer(entry("opt/tool"))], {"config": START}))
    Path("su.tar").write_bytes(oci_archive([layer(entry("../su"))], {}))
    Path("lines").write_text("1\n2\n")


def drafted(*words: str, **options: Any) -> Draft:
    return draft_of(JobOptions(**{"container": "tool.tar", "input": Path("lines"), **options}), words)


def test_the_image_gives_what_the_user_leaves_out() -> None:
    own, named = (decode(draft.input, RunInput) for draft in (drafted(env=("A=mine",)), drafted("./run.sh", "x")))
    assert (own.workspace.name, own.arguments) == ("tool", ("-v",))
    assert own.workspace.environment == ("A=mine", "B=image", "HOME=/tmp", "PATH=/opt")
    assert (named.workspace.name, named.arguments) == ("./run.sh", ("x",))
    assert drafted().proof.method == drafted(replication=1).proof.method == "trust"
    assert drafted(repeatable=True).proof.replicas == 4


def test_only_plain_files_that_a_sealed_command_names_travel_along() -> None:
    def sent(**options: Any) -> list[str]:
        words = ("tool", "./lines", "a/b", "link", ".key", "/etc/passwd", "a/../su.tar", "a", "new.png")
        return [file.path for file in decode(drafted(*words, **options).input, RunInput).workspace.files]

    Path("a").mkdir()
    Path("link").symlink_to("/etc/passwd")
    for name in ("tool", ".key", "a/b"):
        Path(name).touch()
    assert sent() == ["a/b", "lines"]
    assert sent(file=("su.tar",)) == ["su.tar"]
    assert sent(public=True) == []


@pytest.mark.parametrize(
    ("options", "error", "words"),
    [
        ({"container": "alpine:3.20"}, PolicyRefused, "registry; fix: run docker save alpine:3.20"),
        ({"container": "missing.tar"}, UnreadableFile, "missing.tar"),
        ({"container": "su.tar"}, InvalidField, "outside the image"),
        ({"env": ("PATH=/bin",)}, InvalidField, "no program 'tool'"),
        ({"profile": "pure"}, ContradictoryOptions, "^profile"),
        ({"runtime": "python"}, InvalidField, "^runtime"),
        ({"container": "", "repeatable": True}, InvalidField, "^repeatable"),
    ],
)
def test_the_client_refuses(options: dict[str, Any], error: type[UserError], words: str) -> None:
    with pytest.raises(error, match=words):
        drafted("tool", **options)


def test_an_own_command_that_needs_the_root_as_its_folder_is_refused() -> None:
    Path("tool.tar").write_bytes(oci_archive([layer(entry("run"))], {"config": {"Cmd": ["./run"]}}))
    with pytest.raises(InvalidField, match="with the full path '/run'"):
        drafted()


@pytest.mark.parametrize(
    ("library", "version", "words", "kinds"),
    [
        ("ld-musl-x86_64.so.1", "", "has musl", ["container"]),
        ("other.so", "", "has no glibc", ["container"]),
        ("libc.so.6", "2.5", "older than", ["container"]),
        ("libc.so.6", GLIBC_MIN, "'/opt/tool' is a Go program", ["pinned_container", "container"]),
    ],
)
def test_what_the_pins_miss_is_named(library: str, version: str, words: str, kinds: list[str]) -> None:
    files = layer(
        entry("opt/tool", b"\x7fELF\xff Go buildinf:"), entry(f"lib/{library}", f"GLIBC_{version}\0".encode())
    )
    Path("tool.tar").write_bytes(oci_archive([files], {"config": START, "architecture": "amd64"}))
    notes: list[str] = []
    start = container_start("tool.tar", (), {}, repeatable=True, note=notes.append)
    assert [program.kind for program, _ in start.choices] == kinds
    assert words in notes[0]


def test_a_job_that_asks_for_a_gpu_is_refused() -> None:
    with pytest.raises(ContradictoryOptions, match=r"^gpu_units: .*not even a container"):
        drafted(gpu_units=1)


@pytest.mark.slow
def test_the_node_refuses_what_a_container_cannot_do_and_says_how_to_turn_them_on() -> None:
    async def story(world: World) -> None:
        client = world.customers[0]
        for words, options in (
            ("--repeatable", {"replication": 3}),
            ("--repeatable", {"proof": "quorum"}),
            ("--repeatable", {"proof": "rerun"}),
            ("^without: .*clock", {"without": ("clock",)}),
            ("^array", {"array": Path("lines"), "input": None}),
        ):
            with pytest.raises(ContradictoryOptions, match=words):
                await client.fit(drafted(**options))
        error = refusal((await client.fit(drafted())).quote)
        assert error is not None
        assert error.fix.endswith("quorate localnet up --containers")

    play(story, providers=3)
