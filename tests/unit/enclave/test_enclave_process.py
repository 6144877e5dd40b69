"""The simulated enclave as a real process: its self-test, what is measured, and what it refuses of its own host."""

from __future__ import annotations

import asyncio
import os
import shutil
import subprocess
import sys
import time
from pathlib import Path

import pytest
from msgspec.structs import replace
from tests.support.values import made
from tests.world.simulation.enclaves import enclave_draft

from quorate.client.checks.draw_verifier import Drawn
from quorate.client.keys.sealing import Parties, seal, wraps_of
from quorate.enclave import messages
from quorate.enclave.launcher import CHANGED, Launcher, launcher_of
from quorate.enclave.measurement import PACKAGE, measured_files, own_code
from quorate.errors import WorldError
from quorate.execute.engine import FULL
from quorate.execute.kinds.wasm import EXITS
from quorate.model.enclave import EnclaveChallenge
from quorate.model.offer import Offer
from quorate.privacy.enclave_evidence import verified

pytestmark = pytest.mark.slow

AGREEMENT, MEMBER = b"a" * 32, b"m" * 32


def now_ms() -> int:
    return time.time_ns() // 10**6


def launcher(package: Path = PACKAGE, note: Path | None = None, memory_bytes: int = FULL.memory_bytes) -> Launcher:
    return launcher_of(messages.EnclaveSetup(1, memory_bytes, "/nowhere"), now_ms, package, note)


def copied(folder: Path) -> Path:
    return shutil.copytree(PACKAGE, folder / "quorate")


async def sealed_for(chip: Launcher) -> messages.RunSealed:
    draft = enclave_draft(b"a diagnosis")
    sealed = seal(draft, Parties(bytes(32), bytes(32), bytes(32)), now_ms(), os.urandom)
    found = await chip.answer(MEMBER, EnclaveChallenge(AGREEMENT, draft.program.digest, os.urandom(32), 0))
    verified(sealed.job.core, AGREEMENT, MEMBER, found)
    (wrap,) = wraps_of(
        sealed.job, sealed.keys, Drawn(AGREEMENT, (made(Offer, provider=MEMBER),), evidence=(found,))
    ).wraps
    return messages.RunSealed(sealed.body, AGREEMENT, MEMBER, wrap.sealed, sealed.blobs[0], (draft.module,), ())


async def test_the_enclave_runs_only_what_the_job_names_and_ends_when_its_code_changes(tmp_path: Path) -> None:
    chip = launcher(package := copied(tmp_path))
    assert await chip.self_test() == ""
    assert (chip.offer.measurement, chip.enclave) == (own_code(), None)
    try:
        order = await sealed_for(chip)
        process = chip.enclave.process
        done = await chip.ask(order)
        assert (done.body.vote.status, "rlimits" in done.body.isolation) == ("success", True)
        assert b"sisongaid a" not in done.result
        for change in ({"modules": (*order.modules, EXITS)}, {"modules": (EXITS,)}, {"further": (b"more",)}):
            refusal = await chip.ask(replace(order, **change))
            assert "cannot open" in refusal.reason, "other code is refused before the input is opened"
        for change in (
            {"agreement": bytes(32)},
            {"member": bytes(32)},
            {"sealed": order.sealed[:-1]},
            {"job": order.job[:-1]},
        ):
            assert isinstance(await chip.ask(replace(order, **change)), messages.NoRun), change
        assert isinstance(await chip.ask(messages.TryOut(order.wrap)), messages.NoRun)
        (package / "crypto" / "more.py").write_text("")
        with pytest.raises(WorldError, match=CHANGED):
            await chip.vouch(order, bytes(32), done.body, done.key)
        assert (chip.offer, process.poll() is not None) == (None, True)
    finally:
        await chip.close()


async def test_launchers_with_one_note_share_a_trial_until_code_or_size_changes(tmp_path: Path) -> None:
    package, note = copied(tmp_path), tmp_path / "cache" / "note"
    assert await launcher(package, note).self_test() == ""
    (file,) = note.parent.glob("note*")
    noted = file.read_bytes(), file.stat().st_mtime_ns
    assert await (second := launcher(package, note)).self_test() == ""
    assert second.offer.measurement == own_code()
    assert "did not decrypt a secret" in await launcher(package, note, memory_bytes=65_536).self_test()
    (package / "enclave" / "process.py").write_text("")
    assert "has ended" in await (third := launcher(package, note)).self_test()
    assert third.offer is None
    assert (file.read_bytes(), file.stat().st_mtime_ns) == noted


async def test_a_killed_enclave_comes_back_without_its_keys() -> None:
    chip = launcher()
    await chip.self_test()
    try:
        order = await sealed_for(chip)
        chip.enclave.process.kill()
        with pytest.raises(WorldError, match="has ended"):
            await chip.ask(order)
        fresh = await sealed_for(chip)
        assert "may have restarted" in (await chip.ask(order)).reason
        assert isinstance(await chip.ask(fresh), messages.SealedRun)
    finally:
        await chip.close()


@pytest.mark.parametrize(
    ("old", "new"),
    [("import asyncio", "raise SystemExit"), pytest.param("await engine.start()", "pass")],
)
async def test_an_enclave_that_does_not_work_is_not_offered(old: str, new: str, tmp_path: Path) -> None:
    """This also shows that the measured files are those that run."""
    code = copied(tmp_path) / "enclave" / "process.py"
    code.write_text(code.read_text().replace(old, new))
    chip = launcher(tmp_path / "quorate")
    assert await chip.self_test()
    assert (chip.offer, chip.enclave) == (None, None)


async def test_nobody_but_root_can_look_into_the_process() -> None:
    """The kernel refuses a reader of the same user, if that one has no capabilities."""
    chip = launcher()
    await chip.self_test()
    try:
        await sealed_for(chip)
        look = (
            "import ctypes, struct, sys; "
            "ctypes.CDLL(None).capset(struct.pack('=Ii', 0x20080522, 0), bytes(24)); open(f'/proc/{sys.argv[1]}/mem')"
        )
        command = [sys.executable, "-c", look, str(chip.enclave.process.pid)]
        assert b"PermissionError" in (await asyncio.to_thread(subprocess.run, command, capture_output=True)).stderr
        assert "0                    0" in next(
            line for line in Path(f"/proc/{command[-1]}/limits").read_text().splitlines() if "core" in line
        )
    finally:
        await chip.close()


def test_all_that_the_enclave_and_its_workers_import_is_measured() -> None:
    modules = "quorate.enclave.process, quorate.execute.worker, quorate.execute.models.process"
    listing = "print(*(one.__file__ for name, one in sys.modules.items() if name.split('.')[0] == 'quorate'))"
    loaded = subprocess.check_output([sys.executable, "-c", f"import sys, {modules}; {listing}"], text=True).split()
    assert {str(Path(file).relative_to(PACKAGE)) for file in loaded} - set(measured_files(PACKAGE)) == set()
