"""Installing a runtime. Most tests take a tiny package of their own, because a real one compiles for a long time."""

import asyncio
import contextlib
import hashlib
import shutil
import zipfile
from pathlib import Path

import pytest
from msgspec.structs import replace
from tests.support.programs.runtimes import SHELF, copy_runtime, needs_runtime

from quorate.crypto.digests import blob_digest
from quorate.errors import DiskFull, InvalidField, UnreadableFile, UnsupportedMachine, WorldError
from quorate.execute.packages.file_store import PackageFiles
from quorate.execute.packages.original_file import OriginalFile
from quorate.execute.runtimes.install import SELF_TEST_OUTPUT, Installer
from quorate.execute.runtimes.published import PinnedWheel, PublishedRuntime, runtime_named
from quorate.execute.runtimes.store import RuntimeStore
from quorate.execute.wasm.wasmtime_engine import wat_to_wasm

pytestmark = pytest.mark.slow

PLENTY = 1 << 40
PRINTS = """(module (import "wasi_snapshot_preview1" "fd_write" (func $write (param i32 i32 i32 i32) (result i32)))
  (memory (export "memory") 1) (data (i32.const 0) "\\08\\00\\00\\00\\{:02x}\\00\\00\\00\\{}")
  (func (export "_start") (drop (call $write (i32.const 1) (i32.const 0) (i32.const 1) (i32.const 99)))))"""


@pytest.fixture
def shelf(tmp_path: Path) -> RuntimeStore:
    return RuntimeStore(tmp_path / "runtimes")


@pytest.fixture
def wheel(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Where pip finds the package, and nowhere else."""
    monkeypatch.setenv("PIP_NO_INDEX", "1")
    monkeypatch.setenv("PIP_FIND_LINKS", str(tmp_path))
    return tmp_path / "tiny-1-py3-none-any.whl"


def tiny(wheel: Path, output: bytes = SELF_TEST_OUTPUT) -> PublishedRuntime:
    """Writes a package whose interpreter prints `output` for every script, and pins it."""
    module = wat_to_wasm(PRINTS.format(len(output), output.hex("\\")))
    with zipfile.ZipFile(wheel, "w") as archive:
        archive.writestr("tiny.wasm", module)
        archive.writestr("legal/NOTICE", "by somebody")
        archive.writestr("tiny-1.dist-info/METADATA", "Metadata-Version: 2.1\nName: tiny\nVersion: 1\n")
        archive.writestr("tiny-1.dist-info/WHEEL", "Wheel-Version: 1.0\n")
    data, known = wheel.read_bytes(), runtime_named("python-small")
    pin = PinnedWheel("tiny", "1", hashlib.sha256(data).hexdigest(), len(data), "tiny.wasm", "", "legal/")
    return known._replace(wheel=pin, runtime=replace(known.runtime, module=blob_digest(module)))


async def add(shelf: RuntimeStore, known: PublishedRuntime, wheel: Path | None = None) -> list[str]:
    """The first word of each step."""
    notes: list[str] = []
    await Installer(shelf, known, notes.append).add(wheel, PLENTY)
    return [note.split()[0] for note in notes]


async def test_two_commands_at_once_download_and_compile_once(shelf: RuntimeStore, wheel: Path) -> None:
    known = tiny(wheel)
    assert await asyncio.gather(add(shelf, known), add(shelf, known)) == [["downloading", "compiling"], ["waiting"]]
    assert shelf.has(known)
    assert (shelf.folder / known.name / "licences/NOTICE").read_text() == "by somebody"
    assert not list(shelf.folder.rglob("*.whl"))
    assert [await Installer(shelf, known, print).remove() for _ in range(2)] == [True, False]
    assert not shelf.has(known)


async def test_an_interrupted_command_leaves_no_runtime_and_the_next_goes_on(shelf: RuntimeStore, wheel: Path) -> None:
    known = tiny(wheel)
    adding = asyncio.create_task(Installer(shelf, known, lambda line: adding.cancel()).add(wheel, PLENTY))
    with contextlib.suppress(asyncio.CancelledError):
        await adding
    left_by_a_kill = shelf.folder / known.name / "artefacts/half.draft"
    left_by_a_kill.write_bytes(b"\x7fELF")
    assert not shelf.has(known)
    assert await add(shelf, known, wheel) == ["compiling"]
    assert shelf.has(known)
    assert not left_by_a_kill.exists()


async def test_a_wheel_that_is_gone_is_not_to_be_downloaded_elsewhere(shelf: RuntimeStore, wheel: Path) -> None:
    known = tiny(wheel)
    wheel.unlink()
    with pytest.raises(WorldError, match="No matching distribution") as raised:
        await add(shelf, known)
    assert "pip download" not in raised.value.fix
    assert all(way in raised.value.fix for way in ("peers", wheel.name, "python-3.12.0.wasm", "vmware-labs"))


async def test_a_file_that_is_not_the_pinned_one_is_refused(shelf: RuntimeStore, wheel: Path) -> None:
    known, data = tiny(wheel), wheel.read_bytes()
    for wrong, why in ((data[:-1], "cut off"), (data + b"1", "another version"), (data[:-1] + b"1", "altered")):
        wheel.write_bytes(wrong)
        with pytest.raises(InvalidField, match=f"{why}.*pip download"):
            await add(shelf, known, wheel)
    with pytest.raises(UnreadableFile):
        await add(shelf, known, wheel.parent)
    assert not shelf.folder.exists()
    with pytest.raises(WorldError, match=r"the download is cut off or altered.*--from"):
        await add(shelf, known)
    assert not shelf.has(known)


async def test_the_makers_own_module_needs_no_wheel_now_or_for_a_repair(shelf: RuntimeStore, wheel: Path) -> None:
    known, original = tiny(wheel), wheel.with_name("tiny.wasm")
    module = zipfile.ZipFile(wheel).read(original.name)
    wheel.unlink()
    pin = OriginalFile(original.name, "its makers", hashlib.sha256(module).digest(), len(module))
    known = known._replace(original=pin)
    original.write_bytes(module[:-1] + b"?")
    with pytest.raises(InvalidField, match=r"is altered.*get tiny\.wasm from its makers"):
        await add(shelf, known, original)
    original.write_bytes(module)
    assert await add(shelf, known, original.rename(original.with_name("renamed"))) == ["compiling"]
    shutil.rmtree(shelf.folder / known.name)
    assert await add(shelf, known) == ["compiling"]
    assert shelf.has(known)
    await Installer(shelf, known, print).remove()
    assert not list(shelf.packages_folder.iterdir())

    async def peer(sha256: bytes, size_bytes: int, target: Path) -> bool:
        return sha256 == pin.sha256 and bool(target.write_bytes(module))

    await Installer(shelf, known, print).add(None, PLENTY, peer)
    assert shelf.has(known)


def test_the_wheel_of_python_small_holds_the_makers_file() -> None:
    known = needs_runtime("python-small")
    wheel = PackageFiles(SHELF.packages_folder).path(bytes.fromhex(known.wheel.sha256))
    module = zipfile.ZipFile(wheel).read(known.wheel.module)
    assert (hashlib.sha256(module).digest(), len(module)) == (known.original.sha256, known.original.size_bytes)


async def test_memory_and_disk_are_checked_before_the_download(shelf: RuntimeStore, wheel: Path) -> None:
    known = runtime_named("python")
    with pytest.raises(UnsupportedMachine, match=r"2\.0 GiB of memory are free.*2\.4 GiB"):
        await Installer(shelf, known, pytest.fail).add(None, 2 << 30)
    with pytest.raises(DiskFull, match="QUORATE_RUNTIMES"):
        await add(shelf, known._replace(wheel=known.wheel._replace(size_bytes=1 << 62)))


async def test_a_runtime_that_computes_wrongly_is_not_offered(shelf: RuntimeStore, wheel: Path) -> None:
    known = tiny(wheel, b"7\n")
    with pytest.raises(UnsupportedMachine, match="differ from the published ones"):
        await add(shelf, known, wheel)
    assert not shelf.has(known)


async def test_this_machine_makes_the_published_image_and_accepts_no_other(shelf: RuntimeStore) -> None:
    """If the image has changed on purpose: python scripts/pin_runtimes.py"""
    known = needs_runtime("python")
    copy_runtime("python", shelf)
    other = known._replace(runtime=replace(known.runtime, image=bytes(32)))
    with pytest.raises(UnsupportedMachine, match=f"its image is {known.runtime.image.hex()[:16]} here, and 0000"):
        await add(shelf, other)
    assert not shelf.has(other)
    await Installer(shelf, other, print).remove()


def test_damaged_machine_code_is_never_used_and_ends_the_offer(shelf: RuntimeStore) -> None:
    known = copy_runtime("python-small", shelf)
    least = known.runtime.memory_bytes_min
    offered = tuple(one.capability for one in known.variants)
    assert (shelf.capabilities(least), shelf.capabilities(least - 1)) == (offered, ())
    for path in list(shelf.folder.rglob("*.artefact")):
        data = path.read_bytes()
        path.unlink()
        path.write_bytes(b"?" + data[1:])
    assert shelf.files(known.program.digest) is None
    assert shelf.capabilities(least) == ()
