"""What the client and its node refuse of a container job, before it costs anything. No container runs here."""

from __future__ import annotations

import dataclasses
import json
import os
import re
import tarfile
from pathlib import Path
from typing import Any

import pytest
from msgspec.structs import replace
from tests.support.job_drafts import draft_of
from tests.support.programs.images import entry, join_archives, layer, link
from tests.world.simulation.world import World, play

from quorate import Job
from quorate.cli.jobs.each_run import draft_each
from quorate.cli.jobs.explain_output import refusal
from quorate.cli.options.job_options import JobOptions
from quorate.client.chains.rules import identify_chain
from quorate.client.draft import Draft, as_named
from quorate.client.drafting import containers
from quorate.client.drafting.containers import container_start
from quorate.client.drafting.defaults import CONFIRM
from quorate.client.drafting.request_to_job import RunRequest, builder_of
from quorate.client.each.file_drafts import describe_files
from quorate.client.formatting import run_endings
from quorate.errors import ContradictoryOptions, InvalidField, PolicyRefused, UnreadableFile, UnsentFiles, UserError
from quorate.execute.containers.packing import oci_archive
from quorate.execute.containers.task import entry_version
from quorate.execute.determinism.pinning import GLIBC_MIN, pins_digest
from quorate.execute.kinds import is_v3_container
from quorate.model.runs.workspace import RunInput
from quorate.model.serialization.codec import decode
from quorate.node.roles.provider import offer_publisher

START = {"Entrypoint": ["tool"], "Cmd": ["-v"], "Env": ["PATH=/opt", "A=image", "B=image"]}


@pytest.fixture(autouse=True)
def image(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / ".cache"))
    Path("tool.tar").write_bytes(oci_archive([layer(entry("opt/tool"))], {"config": START}))
    Path("su.tar").write_bytes(oci_archive([layer(entry("../su"))], {}))
    Path("lines").write_text("1\n2\n")


def drafted(*words: str, **options: Any) -> Draft:
    return draft_of(JobOptions(**{"container": "tool.tar", "input": Path("lines"), **options}), words)


def list_versions(draft: Draft) -> list[int]:
    """Return the versions of the entries that name the draft. It may be submitted only with the newest."""
    assert {entry_version(one.program.entry) for one in (draft, *draft.variants)} == {3}
    return [entry_version(variant.program.entry) for variant in as_named(draft).variants]


def test_the_image_gives_what_the_user_leaves_out() -> None:
    Path("run.sh").touch()
    drafts = (drafted(env=("A=mine",)), drafted("x", entrypoint="./run.sh"))
    own, named = (decode(draft.input, RunInput) for draft in drafts)
    assert (own.workspace.name, own.arguments) == ("tool", ("-v",))
    assert own.workspace.environment == ("A=mine", "B=image", "HOME=/tmp", "PATH=/opt")
    assert (named.workspace.name, named.arguments) == ("./run.sh", ("x",))
    assert drafted(replication=1).proof.method == "trust"
    assert drafted().proof == drafted(repeatable=True).proof == CONFIRM


def test_only_plain_files_that_a_sealed_command_names_travel_along() -> None:
    def sent(**options: Any) -> list[str]:
        words = ("tool", "./lines", "a/b", "link", ".key", "/etc/passwd", "a/../su.tar", "a", "new.png")
        return [file.path for file in decode(drafted(*words, entrypoint="", **options).input, RunInput).workspace.files]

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
        ({"container": "alpine:3.20"}, PolicyRefused, "not a file; fix: .* pass docker://alpine:3.20"),
        ({"container": "missing.tar"}, UnreadableFile, "missing.tar"),
        ({"container": "su.tar"}, InvalidField, "outside the image"),
        ({"env": ("PATH=/bin",)}, InvalidField, "no program 'tool'"),
        ({"data": ("lines",), "public": True}, ContradictoryOptions, "^public: lines must be sent as a data set"),
        ({"container": "", "entrypoint": ""}, InvalidField, "^entrypoint"),
        ({"profile": "pure"}, ContradictoryOptions, "^profile"),
        ({"runtime": "python"}, InvalidField, "^runtime"),
        ({"container": "", "repeatable": True}, InvalidField, "^repeatable"),
    ],
)
def test_the_client_refuses(options: dict[str, Any], error: type[UserError], words: str) -> None:
    with pytest.raises(error, match=words):
        drafted("tool", **options)


def list_notes(*layers: bytes) -> list[str]:
    Path("tool.tar").write_bytes(oci_archive([layer(entry("opt/tool")), *layers], {"config": START}))
    notes: list[str] = []
    builder_of(RunRequest(program="tool.tar", container=True, note=notes.append)).build().note_choice()
    return notes


def test_a_note_names_the_files_of_an_image_that_no_run_sees() -> None:
    names = ("tmp/tax/rate", "tmp/gone", "dev/shm/table", "dev/shm/gone", "proc/x", "var/tmp/kept")
    first = layer(*(entry(name, b"7") for name in names), entry("dev/console"), link("dev/fd", "/proc/self/fd"))
    (note,) = list_notes(first, layer(entry("tmp/.wh.gone"), entry("dev/shm/.wh.gone")))
    assert "a new /dev and /proc, " in note
    assert "the image's '/dev/shm/table', '/proc/x';" in note
    assert "'/proc/4' and 2 more;" in list_notes(layer(*(entry(f"proc/{number}") for number in range(7))))[0]
    assert list_notes(layer(link("tmp", "tmp"))) == []
    assert list_notes(layer(entry("tmp/rate"))) == []


def list_entries(image: bytes, *words: str) -> list[str]:
    Path("tool.tar").write_bytes(image)
    return [variant.program.entry for variant in as_named(drafted(*words, entrypoint="" if words else None)).variants]


def test_an_image_is_named_by_the_entries_that_can_run_it() -> None:
    tool, settings = layer(entry("opt/tool"), entry("tmp/app/run")), {"config": START, "architecture": "amd64"}
    assert list_entries(oci_archive([tool], settings)) == ["amd64 v3", "amd64 v2", "amd64"]
    assert list_entries(oci_archive([tool], settings), "/tmp/app/run") == ["amd64 v3"]
    assert list_entries(oci_archive([tool, b""], settings)) == ["amd64 v3"]


def test_an_archive_offers_each_processor_whose_image_starts_alike(capfd: pytest.CaptureFixture[str]) -> None:
    def part(processor: str, start: dict[str, list[str]]) -> tuple[bytes, dict[str, object]]:
        return oci_archive([layer(entry("opt/tool"))], {"config": start, "architecture": processor}), {}

    assert len(list_entries(join_archives(part("arm64", START | {"Cmd": ["-x"]}), part("amd64", START)))) == 1
    assert sorted(list_entries(join_archives(part("arm64", START), part("amd64", START)))) == ["amd64 v3", "arm64 v3"]
    (chosen,) = (variant for variant in drafted().variants if variant.program.entry == "arm64 v3")
    chosen.note_choice()
    chosen.note_choice()
    assert capfd.readouterr().err.count("has images for amd64 and arm64; the job uses arm64") == 1


def test_each_version_states_the_size_of_its_own_root(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(containers, "INLINE_BYTES_MAX", 0)
    list_entries(oci_archive([layer(entry("opt/tool"), entry("tmp/rate", b"7"))], {"config": START}))
    sizes = [json.loads(variant.module)["disk_bytes"] for variant in as_named(drafted()).variants]
    assert sizes == [7 * 4096 + 1, 6 * 4096]


@pytest.mark.parametrize("options", [{}, {"file": ("large",)}, {"dir": (".",)}, {"data": ("large",)}])
def test_a_large_input_stays_on_the_disk_and_needs_the_third_entry(options: dict[str, Any]) -> None:
    Path("large").touch()
    os.truncate("large", 70_000_000)
    draft = drafted("tool", "large", **options)
    assert [file.path for file in draft.local_files] == ["large"]
    assert list_versions(draft) == [3]


def test_only_a_job_without_large_limits_is_named_by_older_entries() -> None:
    assert list_versions(drafted()) == [3, 2, 1]
    assert list_versions(drafted(output_kib=100_000)) == list_versions(drafted(memory_mib=5000)) == [3]


@pytest.mark.parametrize("inline_bytes_max", [0, 1 << 20])
def test_the_third_entry_changes_no_idempotency_key(inline_bytes_max: int, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(containers, "INLINE_BYTES_MAX", inline_bytes_max)
    draft = drafted()
    released = dataclasses.replace(draft, choices=draft.named_choices[1:], named_choices=())
    assert draft.fingerprint == draft.variants[0].fingerprint == released.fingerprint


def test_a_job_gets_the_measuring_shim_and_is_named_by_the_released_ones() -> None:
    files = layer(entry("opt/tool"), entry("lib/libc.so.6", f"GLIBC_{GLIBC_MIN}\0".encode()))
    Path("tool.tar").write_bytes(oci_archive([files], {"config": START, "architecture": "amd64"}))
    draft = drafted()
    first, fifth, sixth = (pins_digest(edition).hex()[:16] for edition in (1, 5, 6))
    assert [program.entry for program, _ in draft.choices] == [f"amd64 v3 {sixth}", "amd64 v3"]
    named = [program.entry for program, _ in draft.named_choices]
    assert named == [f"amd64 v3 {fifth}", f"amd64 v2 {first}", f"amd64 {first}", "amd64 v3", "amd64 v2", "amd64"]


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
    start = container_start(RunRequest(program="tool.tar", repeatable=True, note=notes.append))
    assert [program.kind for program, _ in start.choices if is_v3_container(program)] == kinds
    assert words in notes[0]


@pytest.mark.parametrize(
    ("words", "entrypoint", "command", "sent"),
    [
        ("-r lines", None, "tool -q -r lines", ["lines"]),
        ("lines", None, "tool -q lines", ["lines"]),
        ("serve", None, "tool -q serve", []),
        ("./run.sh", None, "tool -q ./run.sh", ["run.sh"]),
        ("sh -c :", None, "tool -q sh -c :", []),
        ("sh -c :", "", "sh -c :", []),
        ("lines", "sh", "sh lines", ["lines"]),
        ("", "./run.sh", "./run.sh", ["run.sh"]),
    ],
)
def test_the_command_is_put_together_as_in_docker(
    words: str, entrypoint: str | None, command: str, sent: list[str]
) -> None:
    start = START | {"Entrypoint": ["tool", "-q"]}
    Path("tool.tar").write_bytes(oci_archive([layer(entry("opt/tool"), entry("opt/sh"))], {"config": start}))
    Path("run.sh").write_text("echo")
    given = decode(drafted(*words.split(), entrypoint=entrypoint).input, RunInput)
    assert " ".join((given.workspace.name, *given.arguments)) == command
    assert [file.path for file in given.workspace.files] == sent


@pytest.mark.parametrize("entrypoint", [None, [""]])
def test_without_an_entry_point_the_arguments_must_name_a_program(entrypoint: list[str] | None) -> None:
    Path("tool.tar").write_bytes(oci_archive([layer(entry("opt/tool"))], {"config": {"Entrypoint": entrypoint}}))
    with pytest.raises(InvalidField, match="no program '-r'"):
        drafted("-r")


def test_an_entry_point_starts_in_the_working_folder() -> None:
    start = {"Entrypoint": ["./tool"], "WorkingDir": "/opt"}
    Path("tool.tar").write_bytes(oci_archive([layer(entry("opt/tool"), entry("bin/sh"))], {"config": start}))
    assert "PWD=/opt" in decode(drafted("-r").input, RunInput).workspace.environment
    assert (
        "PWD=/opt" not in decode(drafted("sh", entrypoint="", env=("PWD=/opt",)).input, RunInput).workspace.environment
    )


def test_an_image_is_checked_again_only_if_it_has_changed(monkeypatch: pytest.MonkeyPatch) -> None:
    checks: list[object] = []
    check = containers._check
    monkeypatch.setattr(containers, "_check", lambda stream: checks.append(stream) or check(stream))
    first = drafted("tool")
    containers._loaded.clear()  # as in a new process
    assert drafted("tool").program == first.program
    assert len(checks) == 1
    before = os.stat("tool.tar")
    Path("tool.tar").write_bytes(oci_archive([layer(entry("opt/else"))], {"config": START}))
    os.utime("tool.tar", ns=(before.st_atime_ns, before.st_mtime_ns))
    assert os.path.getsize("tool.tar") == before.st_size
    with pytest.raises(InvalidField, match="no program 'tool'"):
        drafted()


@pytest.mark.parametrize("limit", ["INLINE_BYTES_MAX", "INLINE_UNPACKED_BYTES_MAX", "INLINE_ENTRIES_MAX"])
def test_a_large_image_stays_on_the_disk(limit: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(containers, limit, 0)
    draft = builder_of(RunRequest(program="tool.tar", container=True, public=True)).build()
    assert [file.source for file in draft.local_files] == [os.path.abspath("tool.tar")]
    assert list_versions(draft) == [3, 2]
    assert len(draft.module) < 200


def test_a_job_that_asks_for_a_gpu_is_refused() -> None:
    with pytest.raises(ContradictoryOptions, match=r"^gpu_units: .*not even a container"):
        drafted(gpu_units=1)


@pytest.mark.slow
def test_the_node_refuses_what_a_container_cannot_do_and_says_how_to_turn_them_on() -> None:
    async def story(world: World) -> None:
        client = world.customers[0]
        for words, options in (
            ("^without: .*clock", {"without": ("clock",), "proof": "trust"}),
            ("^array", {"array": Path("lines"), "input": None}),
        ):
            with pytest.raises(ContradictoryOptions, match=words):
                await client.fit(drafted(**options))
        error = refusal((await client.fit(drafted())).quote)
        assert error is not None
        assert error.fix.endswith("quorate localnet up --containers")

    play(story, providers=3)


@pytest.mark.parametrize(
    ("words", "options", "advice"),
    [
        (["sh", "-c", "tool <ref.fa | tool -db db/nt"], {}, "--file ref.fa --dir db"),
        (["bash", "-e", "-lc", 'tool --in="db/nt.idx" *.fa'], {}, "--file db/nt.idx --file ref.fa"),
        (["sh", "run.sh"], {}, "--file ref.fa --file run.sh"),
        (["sh", "-c", "tool -o out/a.bam"], {}, "--dir out"),
        (["sh", "-c", "mkdir -p out && tool > out/a.bam && tool out/a.bam # ref.fa"], {}, ""),
        (["sh", "-c", "tool > ref.fa; tool ref.fa /db missing"], {}, ""),
        (["sh", "run.sh"], {"dir": (".",)}, ""),
        (["tool", "-c", "cat ref.fa"], {}, ""),
    ],
)
def test_a_note_names_the_unsent_files_of_a_shell_command(
    words: list[str], options: dict[str, Any], advice: str, capfd: pytest.CaptureFixture[str]
) -> None:
    programs = layer(entry("opt/tool"), entry("opt/sh"), entry("opt/bash"))
    Path("tool.tar").write_bytes(oci_archive([programs], {"config": {"Env": ["PATH=/opt"]}}))
    for name in ("ref.fa", "db/nt.idx", "out/a.bam", "run.sh"):
        Path(name).parent.mkdir(exist_ok=True)
        Path(name).write_text("tool ref.fa\n")
    sent = decode(drafted(*words, **options).input, RunInput).workspace.files
    assert capfd.readouterr().err.partition("to send that, pass ")[2].partition("\n")[0] == advice
    assert options or {file.path for file in sent} <= {"run.sh"}


@pytest.mark.parametrize(
    ("count", "folder", "script", "index", "advice"),
    [
        (2, "reads/", "tool $1", "bam.bai", "--file reads/0.bam.bai --file reads/1.bam.bai --file run.sh"),
        (9, "reads/", "tool $1", "bam.bai", "--dir reads --file run.sh"),
        (9, "", "tool $1", "bam.bai", "--dir ., and --out with a directory outside this one"),
        (1, "reads/", "tool ${1%.bam}.bai", "bai", "--file reads/0.bai --file run.sh"),
        (1, "reads/", "tool $1", "txt", ""),
        (1, "reads/", "tool $1 > $1.bai", "bam.bai", ""),
    ],
)
def test_a_note_names_the_index_beside_each_input_with_options_that_send_it(
    count: int, folder: str, script: str, index: str, advice: str, capfd: pytest.CaptureFixture[str]
) -> None:
    def list_sent(**options: Any) -> set[str]:
        typed = JobOptions(container="tool.tar", input=Path("/dev/null"), **options)
        drafts = draft_each(files, ["sh", "run.sh"], typed, Path("../out"), here=False)
        return {file.path for file in decode(drafts.draft([0]).input, RunInput).workspace.files}

    Path("tool.tar").write_bytes(oci_archive([layer(entry("opt/sh"))], {"config": {"Env": ["PATH=/opt"]}}))
    Path("run.sh").write_text(script)
    Path("reads").mkdir()
    for number in range(count):
        Path(f"{folder}{number}.bam").touch()
        Path(f"{folder}{number}.{index}").touch()
    files = describe_files([f"{folder}{number}.bam" for number in range(count)])
    assert f"{folder}0.{index}" not in list_sent(skip_missing=True)
    assert capfd.readouterr().err.partition("to send that, pass ")[2].partition("\n")[0] == advice
    if advice:
        with pytest.raises(UnsentFiles, match="may look beside its input"):
            list_sent()
        options = {name: tuple(re.findall(rf"--{name} ([^ ,]+)", advice)) for name in ("file", "dir")}
        assert {"run.sh", f"{folder}0.bam", f"{folder}0.{index}"} <= list_sent(**options)
        assert "to send that" not in capfd.readouterr().err


@pytest.mark.parametrize(
    ("code", "is_silent"),
    [
        ("[ -e lines ] && echo found", True),
        ("if ! test -s './lines'; then echo none; fi", True),
        ("echo new >> lines", True),
        ("echo new | tee -a lines", True),
        ("cat lines 2>/dev/null || echo none", True),
        ("cat lines", False),
        ("echo new > lines; cp /etc/hosts lines", False),
        ("[ -e absent ] || echo new >> absent 2>/dev/null", False),
    ],
)
def test_a_job_stops_if_its_shell_would_go_on_without_a_file_in_silence(code: str, is_silent: bool) -> None:
    Path("tool.tar").write_bytes(oci_archive([layer(entry("bin/sh"))], {"config": {}}))
    if is_silent:
        with pytest.raises(UnsentFiles, match=r"names lines.*--file lines.*skip.missing"):
            drafted("sh", "-c", code)
        assert drafted("sh", "-c", code, file=("lines",)).origin.sent == ("lines",)
    assert drafted("sh", "-c", code, skip_missing=is_silent).origin.sent == ()


def test_a_hidden_file_for_which_the_shell_tests_stops_the_job_too() -> None:
    Path("tool.tar").write_bytes(oci_archive([layer(entry("bin/sh"))], {"config": {}}))
    Path(".done").touch()
    drafted("sh", "-c", "[ -d . ] && [ -d .. ] && [ -d /etc ]")
    with pytest.raises(UnsentFiles, match=r"names \.done"):
        drafted("sh", "-c", "[ -e .done ] || echo again")


def test_a_file_that_the_image_has_needs_no_note(capfd: pytest.CaptureFixture[str]) -> None:
    start = {"Cmd": ["/bin/sh", "-c", "cat lines"], "WorkingDir": "/app"}
    Path("tool.tar").write_bytes(oci_archive([layer(entry("bin/sh"), entry("app/lines"))], {"config": start}))
    drafted()
    assert "the shell command names" not in capfd.readouterr().err


def test_the_python_call_drafts_the_job_of_the_command_line() -> None:
    tool = Job.container("tool.tar", ["tool", "lines"], files=["lines"], stdin=b"1\n2\n", vote_on=["out/*"])
    draft, typed = tool.build(), drafted("tool", "lines", vote_on=("out/*",))
    given, other = (decode(one.input, RunInput) for one in (draft, typed))
    assert given == replace(other, workspace=replace(other.workspace, seed=given.workspace.seed)) != other
    assert (draft.choices, draft.proof) == (typed.choices, typed.proof)
    with pytest.raises(InvalidField, match=r"^command: this must be a list"):
        Job.container("tool.tar", "tool lines")


def test_each_notices_a_change_of_a_large_shared_file() -> None:
    def identify(first: bytes) -> bytes:
        Path("large").write_bytes(first)
        os.truncate("large", 70_000_000)
        options = JobOptions(container="tool.tar", file=("large",), input=Path("/dev/null"))
        return draft_each(describe_files(["lines"]), ["tool"], options, Path("out"), here=False).identity

    assert identify(b"a") == identify(b"a") != identify(b"b")


def test_a_named_file_that_a_data_set_has_is_not_sent_again() -> None:
    draft = drafted("tool", "lines", data=("lines",))
    assert ([file.path for file in draft.local_files], decode(draft.input, RunInput).workspace.files) == (["lines"], ())


def offer_entries(monkeypatch: pytest.MonkeyPatch, variants: list[Draft]) -> None:
    """Let the simulated providers offer the programs of these drafts."""
    entries = tuple(variant.program.capabilities[0] for variant in variants)
    build = offer_publisher._with_capabilities
    monkeypatch.setattr(
        offer_publisher, "_with_capabilities", lambda offer, words, rules: build(offer, words + entries, rules)
    )


@pytest.mark.slow
def test_a_new_job_does_not_fall_back_to_the_entry_of_older_providers(monkeypatch: pytest.MonkeyPatch) -> None:
    offer_entries(monkeypatch, as_named(drafted()).variants[1:])

    async def story(world: World) -> None:
        client = world.customers[0]
        draft, quote = await client.fit(drafted())
        assert entry_version(draft.program.entry) == 3
        assert "no provider is new enough" in str(refusal(quote))

    play(story, providers=1)


def test_each_needs_the_third_entry_only_for_its_large_files() -> None:
    Path("large").touch()
    os.truncate("large", 70_000_000)
    options = JobOptions(container="tool.tar", input=Path("/dev/null"))
    drafts = draft_each(describe_files(["large", "lines"]), ["tool"], options, Path("out"), here=False)
    assert [list_versions(drafts.draft([place])) for place in (0, 1)] == [[3], [3, 2, 1]]


ACCOUNTS = b"root:x:0:0::/root:/bin/sh\nada:x:7:7::/srv/ada:/bin/sh\nbare:x:8:8::/srv/bare:/bin/sh\n"


@pytest.mark.parametrize(
    ("settings", "variable"),
    [
        ({}, "HOME=/root"),
        ({"User": "ada"}, "HOME=/srv/ada"),
        ({"User": "7:0"}, "HOME=/srv/ada"),
        ({"User": "bare"}, "HOME=/tmp"),
        ({"User": ["no text"], "Env": ["HOME=/opt"]}, "HOME=/opt"),
        ({"WorkingDir": "/data"}, "PWD=/data"),
    ],
)
def test_a_container_gets_the_home_and_the_empty_workdir_of_its_image_and_keeps_its_name(
    settings: dict[str, Any], variable: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    def draft_with_names() -> tuple[Draft, bytes, bytes]:
        draft = drafted("/opt/tool")
        return draft, draft.fingerprint, identify_chain(draft, [], {"checkpoint_exit_code": 85})

    files = [entry(name) for name in ("opt/tool", "root/.toolrc", "srv/ada/.toolrc")]
    content = layer(*files, entry("etc/passwd", ACCOUNTS), entry("data", type=tarfile.DIRTYPE))
    Path("tool.tar").write_bytes(oci_archive([content], {"config": settings}))
    monkeypatch.setattr("secrets.token_bytes", bytes)
    draft, *names = draft_with_names()
    assert variable in decode(draft.input, RunInput).workspace.environment
    monkeypatch.setattr(containers, "_find_home", lambda image, note: "")  # as in release 0.8.0
    monkeypatch.setattr(containers.RootTree, "list_folder", lambda tree, path: ["full"])
    assert draft_with_names()[1:] == tuple(names)


def test_a_program_that_fails_at_ptrace_is_told_that_no_job_may_use_it() -> None:
    log = b"strace: ptrace(PTRACE_TRACEME, ...): Function not implemented\nstrace: Process 5 detached\n"
    assert "called ptrace, which no job may use" in run_endings._from_log("ended", log, is_native=False)[0]
