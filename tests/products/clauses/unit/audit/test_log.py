"""The log: it only grows, survives a power cut at every write, and names the place of any damage."""

import stat
from collections.abc import Callable
from pathlib import Path

import pytest
from tests.support.fakes.memory_folder import MemoryFolder

from quorate.adapters.disk_folder import DiskFolder
from quorate.crypto.merkle import SHA256
from quorate.errors import BrokenLog, InvalidField, LogForked, TooLarge, UnknownBlob, UnreadableFile, WorldError
from quorate.products.clauses.audit import tiles
from quorate.products.clauses.audit.attachments import LogFiles, salted, unsalted
from quorate.products.clauses.audit.log import AuditLog
from quorate.products.clauses.audit.signed_checkpoints import NoteSigner, check_growth, check_inclusion, checked_head

SIGNER = NoteSigner("office.example/log", b"\7" * 32)
ENTRIES = [b"entry %d" % index for index in range(600)]


def log_of(entries: list[bytes]) -> tuple[AuditLog, MemoryFolder]:
    folder = MemoryFolder()
    log = AuditLog(folder, SIGNER)
    log.append(0, entries)
    return log, folder


@pytest.mark.slow
def test_every_entry_and_every_earlier_size_has_a_proof() -> None:
    log, _ = log_of(ENTRIES[:34])
    other, _ = log_of([b"another", *ENTRIES[1:34]])
    for size in range(1, 35):
        head = checked_head(log.checkpoint(size), log.key)
        assert head == log_of(ENTRIES[:size])[0].head()
        check_growth(head, head, ())
        for index in range(size):
            check_inclusion(head, index, ENTRIES[index], log.inclusion(index, size))
            check_growth(log.head(index), head, log.growth(index, size))
            with pytest.raises(BrokenLog, match=f"entry {index}"):
                check_inclusion(head, index, b"forged", log.inclusion(index, size))
            proof = log.growth(index + 1, size)
            for old, new, path in (
                (other.head(index + 1), head, proof),
                (log.head(index + 1), other.head(size), other.growth(index + 1, size)),
                (log.head(index + 1), head, (*proof, head.root)),
                (head, log.head(index), ()),
            ):
                with pytest.raises(LogForked):
                    check_growth(old, new, path)


def test_a_repeated_batch_adds_nothing_and_another_history_is_refused() -> None:
    log, _ = log_of(ENTRIES[:10])
    log.append(5, ENTRIES[5:300])
    log.append(0, ENTRIES[:7])
    with pytest.raises(LogForked, match="entry 299"):
        log.append(299, [b"other", b"more"])
    with pytest.raises(LogForked, match="300 entries"):
        log.append(301, [b"after a gap"])
    with pytest.raises(TooLarge):
        log.append(300, [b"small", bytes(65_536)])
    assert list(log.entries()) == ENTRIES[:300]
    assert list(log.entries(250, 260)) == ENTRIES[250:260]


@pytest.mark.slow
def test_a_power_cut_at_any_write_leaves_the_old_log_or_the_new_one() -> None:
    sizes = set()
    for changes in range(12):
        log, folder = log_of(ENTRIES[:250])
        folder.changes_left = changes
        try:
            log.append(250, ENTRIES[250:])
        except WorldError:
            assert changes < 11
        again = AuditLog(MemoryFolder(folder.files), SIGNER)
        size = len(again)
        sizes.add(size)
        again.append(size, [b"after the cut"] * 20)
        assert list(AuditLog(again.folder, SIGNER).entries()) == ENTRIES[:size] + [b"after the cut"] * 20
    assert sizes == {250, 600}


def test_a_log_whose_checkpoint_may_be_on_disk_takes_no_other_entries() -> None:
    log, folder = log_of(ENTRIES[:3])
    folder.changes_left = 2
    with pytest.raises(WorldError):
        log.append(3, [b"one"])
    folder.changes_left = None
    with pytest.raises(LogForked, match="has signed 4"):
        log.append(3, [b"another"])
    log.append(3, [b"one", b"more"])
    assert len(AuditLog(folder, SIGNER)) == 5


@pytest.mark.parametrize(
    ("change", "said"),
    [
        (lambda held: [*held[:44], b"entry 3OO", *held[45:]], "entry 300: this log entry was edited"),
        (lambda held: [*held[:44], *held[45:]], "entry 300: this log entry was removed"),
        (
            lambda held: [*held[:44], *held[45:50], held[44], *held[50:]],
            "entry 300: this log entry was moved to index 305",
        ),
        (lambda held: [*held[:44], b"new", *held[44:]], "entry 300: this log entry was added"),
        (lambda held: [], "entry 256: this log entry was removed"),
    ],
)
def test_damage_is_found_and_located(change: Callable[[list[bytes]], list[bytes]], said: str) -> None:
    log, folder = log_of(ENTRIES)
    folder.files["tile/entries/001"] = tiles.bundle_of(change(ENTRIES[256:512]))
    with pytest.raises(BrokenLog, match=said):
        AuditLog(folder, SIGNER)
    with pytest.raises(BrokenLog, match=said):
        log.entry(300)


def test_a_forger_who_mends_the_tile_or_removes_a_file_is_found_too() -> None:
    _, folder = log_of(ENTRIES)
    _, forged = log_of([*ENTRIES[:300], b"forged", *ENTRIES[301:]])
    mended = {path: forged.files[path] for path in ("tile/entries/001", "tile/0/001")}
    with pytest.raises(BrokenLog, match="entries 256 to 511: one of these log entries was changed"):
        AuditLog(MemoryFolder(folder.files | mended), SIGNER)
    with pytest.raises(BrokenLog, match="signed root"):
        AuditLog(MemoryFolder(forged.files | {"checkpoint": folder.files["checkpoint"]}), SIGNER)
    for lost, said in (
        ("tile/entries/001", "entries 256 to 511: these log entries were removed"),
        ("checkpoint", "is missing"),
    ):
        with pytest.raises(BrokenLog, match=said):
            AuditLog(MemoryFolder({name: data for name, data in folder.files.items() if name != lost}), SIGNER)


def test_a_damaged_tile_is_made_again_from_the_entries() -> None:
    _, folder = log_of(ENTRIES)
    damaged = MemoryFolder(folder.files | {"tile/0/000": b"rubbish"})
    AuditLog(damaged, SIGNER)
    assert damaged.files == folder.files


def test_tiles_are_served_in_every_width_and_never_beyond_the_checkpoint() -> None:
    log, _ = log_of(ENTRIES)
    assert log.tile("tile/entries/001.p/2") == b"\0\x09entry 256\0\x09entry 257"
    assert log.tile("tile/0/002.p/1") == SHA256.leaf(b"entry 512")
    assert log.tile("tile/1/000.p/1") == log.head(256).root
    assert tiles.TilePlace(0, 1234067, 8).path == "tile/0/x001/x234/067.p/8"
    for path in ("tile/0/002", "tile/entries/002.p/89", "tile/2/000.p/1"):
        with pytest.raises(UnknownBlob):
            log.tile(path)
    for path in ("../log.key", "tile/0/x000/001", "tile/0/000.p/0", "tile/0/000.p/256", "tile/0/000.p/01", "tile/0/1"):
        with pytest.raises(InvalidField):
            log.tile(path)


def test_on_disk_all_is_private_and_only_the_widest_tiles_stay(tmp_path: Path) -> None:
    log = AuditLog(DiskFolder(tmp_path / "log"), SIGNER)
    for first in range(0, 300, 100):
        log.append(first, ENTRIES[first : first + 100])
    files = [path for path in (tmp_path / "log").rglob("*") if path.is_file()]
    assert {stat.S_IMODE(path.stat().st_mode) for path in files} == {0o600}
    assert {str(path.relative_to(tmp_path / "log")) for path in files} == set(log_of(ENTRIES[:300])[1].files)
    assert AuditLog(DiskFolder(tmp_path / "log"), SIGNER).head() == log.head()


def test_a_private_file_is_hidden_from_outsiders_and_a_changed_one_is_refused(tmp_path: Path) -> None:
    files = LogFiles(DiskFolder(tmp_path))
    public, private = files.put(b"rain"), files.put(salted(bytes(32), b"parcels"), private=True)
    assert (files.public(public), files.public(private)) == (b"rain", None)
    assert unsalted(files.get(private) or b"") == b"parcels"
    with pytest.raises(InvalidField):
        files.public(f"../private/{private}")
    files.delete(private)
    assert (files.get(private), files.names()) == (None, {public})
    (tmp_path / "public" / public).write_bytes(b"snow")
    with pytest.raises(BrokenLog, match=public):
        files.get(public)


def test_a_key_that_others_can_read_is_refused(tmp_path: Path) -> None:
    folder = DiskFolder(tmp_path)
    assert folder.read("log.key") is None
    folder.write({"log.key": b"seed"})
    assert folder.read("log.key") == b"seed"
    (tmp_path / "log.key").chmod(0o644)
    with pytest.raises(UnreadableFile, match="chmod 600"):
        folder.read("log.key")
