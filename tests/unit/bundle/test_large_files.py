"""The large files beside a bundle: what a reader is told about them, how they are stored, and how they are compared."""

import asyncio
import shutil
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest
from msgspec.structs import replace
from tests.support.terminal import cli_for
from tests.support.verification.bundle_specimens import (
    FROZEN,
    LARGE_FILES,
    LARGE_NETWORK,
    files_of,
    packed,
    relisted,
)

from quorate.bundle import command
from quorate.bundle.format import InputFile, OutputFile, RecipeLimits, sha256_of
from quorate.bundle.large_folder import locate_large_folder, name_large_file, stamp_file
from quorate.bundle.reader import open_bundle
from quorate.bundle.verify import ReaderTrust, verify_bundle
from quorate.client.local.local_run import RanHere
from quorate.client.results.array_elements import Element
from quorate.client.results.large_files import COPY_BYTES, FolderSource, LargeContent, ResultFiles
from quorate.errors import ContradictoryOptions, DiskFull, UnreadableFile
from quorate.model.job import JobLimits
from quorate.model.runs.large_files import LargeFile
from quorate.model.units import HOUR_MS, MIB
from quorate.publishing import needed_limits
from quorate.publishing.differences import find_differences
from quorate.publishing.large_copies import draft_large_folder, require_space_beside
from quorate.publishing.needed_limits import choose_limits

GIB = 1024 * MIB
TRUST = ReaderTrust(network=bytes.fromhex(LARGE_NETWORK), needs_network=True)


def describe(path, content):
    return InputFile(path, sha256_of(content), len(content), beside=True)


def put_beside(bundle, path, content):
    place = locate_large_folder(bundle) / name_large_file(describe(path, content))
    place.parent.mkdir(exist_ok=True)
    place.write_bytes(content)
    return place


@pytest.fixture
def bundle(tmp_path):
    """The frozen example with its large inputs, but without its large result."""
    path = Path(shutil.copy(FROZEN / "voted-large.zip", tmp_path / "study.zip"))
    for name, content in LARGE_FILES.items():
        put_beside(path, name, content)
    return path


def list_states(report):
    return {file.name: (file.is_checked, file.is_untied) for file in report.large_files}


@pytest.mark.slow
def test_a_complete_bundle_is_valid_without_a_reservation_also_as_a_folder(bundle):
    put_beside(bundle, "zeros.bin", bytes(65 * MIB))
    shutil.unpack_archive(bundle, bundle.with_suffix(""))
    report = verify_bundle(bundle.with_suffix(""), TRUST)
    assert report.line == "valid: the files are unchanged, and confirmed by a receipt of your network"
    assert list(list_states(report).values()) == [(True, False)] * 3


@pytest.mark.slow
def test_both_commands_name_what_they_have_not_checked(bundle, capfd, monkeypatch, tmp_path):
    put_beside(bundle, "tables/b.csv", LARGE_FILES["tables/b.csv"]).unlink()
    report = verify_bundle(bundle, TRUST)
    assert report.line.endswith("; NOT CHECKED: 2 absent large files")
    expected = {"in/tables/a.bin": (True, True), "in/tables/b.csv": (False, True), "out/zeros.bin": (False, False)}
    assert list_states(report) == expected
    arguments = [str(bundle), "--network-id", LARGE_NETWORK]
    assert command.main(arguments) == 0
    alone = capfd.readouterr().out
    for out in (alone, cli_for(capfd, monkeypatch, tmp_path / "home")("verify", *arguments).out):
        assert "absent NOT CHECKED" in " ".join(out.split())
        assert "untied NOT CHECKED whether the providers read" in " ".join(out.split())


@pytest.mark.slow
@pytest.mark.parametrize("content", [b"1,3\n", b"1,2", b"1,2\n\n"])
def test_a_different_large_file_makes_the_bundle_invalid(content, bundle):
    put_beside(bundle, "tables/b.csv", LARGE_FILES["tables/b.csv"]).write_bytes(content)
    report = verify_bundle(bundle, TRUST)
    assert (report.outcome, "is not the large file in/tables/b.csv" in report.line) == ("invalid", True)


def test_an_author_cannot_exchange_a_large_input_that_providers_have_read(bundle):
    other = b"9,9\n"
    put_beside(bundle, "tables/b.csv", other)
    bundle.write_bytes(packed(relisted(files_of("voted-large"), "tables/b.csv", sha256=sha256_of(other))))
    assert "has the receipt of a job with other large inputs" in verify_bundle(bundle, TRUST).line


@pytest.mark.slow
def test_a_new_bundle_removes_only_the_files_of_the_old_one(bundle, tmp_path):
    folder, source = locate_large_folder(bundle), tmp_path / "new.csv"
    (folder / "README").write_text("mine")
    source.write_bytes(b"new")
    with draft_large_folder(bundle) as draft:
        draft.add(describe("new.csv", b"new"), stamp_file(source))
        with draft.commit():
            assert verify_bundle(bundle, TRUST).large_files[0].is_checked
    source.write_bytes(b"an edit")
    assert sorted(path.read_text() for path in folder.iterdir()) == ["mine", "new"]
    assert sorted(path.name for path in tmp_path.iterdir()) == ["new.csv", "study.large", "study.zip"]


def test_a_file_that_changes_or_does_not_fit_is_not_stored(tmp_path):
    source = tmp_path / "new.csv"
    source.write_bytes(b"new")
    stamped = stamp_file(source)
    source.write_bytes(b"newer")
    with pytest.raises(UnreadableFile, match="changed while"), draft_large_folder(tmp_path / "study.zip") as draft:
        draft.add(describe("new.csv", b"new"), stamped)
    with pytest.raises(DiskFull, match="the large files need"):
        require_space_beside(tmp_path / "study.zip", 2**62)
    assert list(tmp_path.iterdir()) == [source]


def test_a_name_is_harmless_and_keeps_its_suffix():
    assert name_large_file(OutputFile("a/größe: 1.csv", "ab" * 32, 1)) == "ab" * 8 + "-gr__e__1.csv"


def result_in(folder, content):
    folder.mkdir()
    (folder / "table.csv").write_bytes(content)
    file = LargeFile("table.csv", len(content), bytes.fromhex(sha256_of(content)))
    return Element(0, "success", 0, b"", ResultFiles({"table.csv": LargeContent(file, FolderSource(folder))}))


def test_large_results_are_compared_by_digest_and_then_by_content(tmp_path):
    rows = b"0,0.000\n" * (COPY_BYTES // 8)
    first, again = result_in(tmp_path / "first", rows + b"1,2.5\n"), result_in(tmp_path / "again", rows + b"1,2.0\n")
    (found,) = find_differences(first, again)
    assert (found.line, found.first, found.again) == (COPY_BYTES // 8 + 1, "1,2.5", "1,2.0")
    assert (found.numbers.count, found.numbers.absolute_max) == (1, 0.5)
    shutil.rmtree(tmp_path / "first")
    assert not list(find_differences(first, first))
    assert "has another SHA-256" in next(find_differences(first, again)).summary


@pytest.mark.parametrize(
    ("peak_bytes", "recorded_bytes"),
    [(50 * MIB, GIB), (GIB, 1536 * MIB), (1100 * MIB, 1536 * MIB), (5 * GIB, 8 * GIB), (19 * GIB, 20 * GIB)],
)
def test_the_recipe_records_a_rounded_need_and_not_the_machine(peak_bytes, recorded_bytes):
    usual = RecipeLimits(GIB, 1, 0, 64 * MIB, HOUR_MS, 10**13)
    offered = JobLimits(memory_bytes=20 * GIB, fuel=10**15, run_ms=24 * HOUR_MS, output_bytes=50 * GIB)
    ran = RanHere((Element(0, "success", 0, b"1"),), (b"",), 10**9)
    ran.memory_peak_bytes = peak_bytes
    assert choose_limits(usual, offered, ran, elapsed_ms=1000) == replace(usual, memory_bytes=recorded_bytes)


def test_the_recorded_memory_lets_providers_hold_the_written_files():
    usual = RecipeLimits(GIB, 1, 0, 64 * MIB, HOUR_MS, 10**13)
    offered = JobLimits(memory_bytes=20 * GIB, fuel=10**15, run_ms=24 * HOUR_MS, output_bytes=50 * GIB)
    ran = RanHere((Element(0, "success", 0, b"1"),), (b"",), 10**9)
    ran.memory_peak_bytes, ran.disk_peak_bytes = 50 * MIB, 2 * GIB
    assert choose_limits(usual, offered, ran, elapsed_ms=1000).memory_bytes == 3 * GIB


def test_large_results_count_as_memory_on_providers_but_not_on_this_machine(monkeypatch):
    monkeypatch.setattr(needed_limits, "machine_memory_bytes", lambda: 2 * GIB)
    with open_bundle(FROZEN / "voted-large.zip") as bundle:
        recipe, outcome = bundle.recipe, bundle.outcome
    outcome = replace(outcome, files=tuple(replace(one, size_bytes=4 * GIB) for one in outcome.files if one.beside))
    roomy, tight = (replace(recipe, limits=replace(recipe.limits, memory_bytes=size * GIB)) for size in (6, 4))
    assert needed_limits.check_memory(roomy, outcome, may_try=False) == ""

    def require_room(recipe, scratch_bytes):
        fit = AsyncMock(return_value=SimpleNamespace(scratch_bytes=scratch_bytes))
        asyncio.run(needed_limits.require_room_on_providers(recipe, outcome, fit))

    require_room(roomy, 0)
    require_room(tight, 2**40)
    with pytest.raises(ContradictoryOptions, match="without --network"):
        require_room(tight, 0)
