"""All files that a native app can change: its project, `/out`, its temporary files, and the files in `/call`.

The *template* is the process that has imported the app; each request runs in a fork of it. The *harness* is our code in
it, which uses `/call` to exchange requests and replies with the *supervisor*, the process that manages the jail.
"""

from __future__ import annotations

import contextlib
import os
import re
from collections.abc import Collection

from quorate.execute.sandbox import scratch
from quorate.hosting.merkle_dag import ITEM_BYTES, HeldPieces, Pieces, put_folder
from quorate.model.services.service_slot import SENT_BYTES_MAX, SENT_MAX
from quorate.model.units import Digest
from quorate.products.services.runtime.native.folder_watches import FileRecord, FolderRecord, FolderWatches
from quorate.products.services.runtime.native.live_folder import CODE_MODE, LiveFolder, write_at
from quorate.products.services.runtime.native.messages import NativeSetup, SentFiles
from quorate.products.services.runtime.native.state_layers import CallFailed, Layers, StateDraft

PROJECT = "/app"
PINS = ".pins"
"""The determinism shim's own file in /dev/shm. The harness resets it for each fork."""
_FIXED_FOLDERS = ("/", "/etc", "/call")  # the directories that the app must not change
_SENT_NAME = re.compile(r"[A-Za-z0-9][A-Za-z0-9._-]{0,62}")  # a valid file name in a directory of `/out`


class JailFiles:
    """The writable directories of one jail. Create it in the supervisor, after that has entered its namespaces."""

    def __init__(self, setup: NativeSetup, pieces: Pieces) -> None:
        self._setup = setup
        self._pieces = pieces
        room_bytes = setup.room_bytes
        scratch.fill(setup.command, room_bytes, entries_max=scratch.ENTRIES_MAX + room_bytes // (4 * ITEM_BYTES))
        for path in ("/etc", "/call", "/out", "/release"):
            scratch.place(path).mkdir()
        self._call_files = {
            name: os.open(scratch.place("/call") / name, os.O_RDWR | os.O_CREAT, 0o644)
            for name in ("setup", "request", "reply", "opened")
        }
        for path in _FIXED_FOLDERS:
            scratch.place(path).chmod(CODE_MODE)
        self._fixed_times: list[int] = []
        self._watches = FolderWatches()
        self._project = LiveFolder(scratch.place(PROJECT), self._watches, room_bytes)
        self._release = LiveFolder(scratch.place("/release"), self._watches, room_bytes)
        self._out = LiveFolder(scratch.place("/out"), self._watches, room_bytes)
        self._folders = {
            PROJECT: self._project,
            "/release": self._release,
            "/out": self._out,
            "/tmp": LiveFolder(scratch.place("/tmp"), self._watches, room_bytes),
            "/dev/shm": LiveFolder(scratch.SHARED, self._watches, room_bytes, ignored=(PINS,)),
        }
        self._open_inodes: dict[str, int] = {}
        self._mapped_paths: Collection[str] = ()
        self._own_pieces = HeldPieces()
        self._own_layers: dict[str, Layers] = {}
        self._clear_template()

    @property
    def is_spoiled(self) -> bool:
        """Whether the app has left something that only a new jail removes."""
        has_changed = bool(self._fixed_times) and self._fixed_times != _read_fixed_times()
        return has_changed or any(folder.is_spoiled for folder in self._folders.values())

    def write_call_file(self, name: str, content: bytes) -> None:
        """Replace the content of a file of /call."""
        os.ftruncate(self._call_files[name], 0)
        write_at(self._call_files[name], content, 0)

    def read_reply(self, size_bytes_max: int) -> bytes:
        """Return up to `size_bytes_max` bytes of the harness's reply."""
        file = self._call_files["reply"]
        return os.pread(file, min(size_bytes_max, os.fstat(file).st_size), 0)

    def restore(self, state: Digest, shows_release: bool = False) -> None:
        """Reset the project to this state, and all other directories to their content after the import."""
        for path, layers in self._own_layers.items():
            self._folders[path].move(self._own_pieces, layers)
        self._release.move(self._pieces, Layers(self._setup.files, is_code=True) if shows_release else Layers())
        self._project.move(self._pieces, Layers(self._setup.files, state))
        self.write_call_file("reply", b"")
        self._watches.discard()

    def scan(self) -> None:
        """Detect what the app has changed. Its processes must be dead or stopped."""
        self._watches.collect()
        for path in self._mapped_paths:
            if found := self._split_path(path):
                found[0].suspect(found[1])
        for folder in self._folders.values():
            folder.scan()

    def adopt_template(self, state: Digest, open_paths: Collection[str], mapped_paths: Collection[str]) -> None:
        """Keep the temporary files of a template's import. Undo its project writes, which the first start has saved."""
        self._mapped_paths = mapped_paths
        self.scan()
        if self.is_spoiled:
            raise CallFailed("its import made a hard link, or a directory that is too deep or badly named")
        held = set(map(self._find_inode, open_paths))
        for folder in self._folders.values():
            folder.held = held
        for path in ("/tmp", "/dev/shm"):
            draft = StateDraft(self._own_pieces, skips_refused=True)
            self._own_layers[path] = Layers(stored=draft.put_difference(self._folders[path].root, Layers())[0])
            self._folders[path].save(draft, self._own_pieces)
        self.restore(state)
        self._open_inodes = {path: self._find_inode(path) for path in open_paths if self._split_path(path)}
        self._fixed_times = _read_fixed_times()

    def has_open_files(self) -> bool:
        """Return whether each file that the template has open is still the one at its path."""
        return all(self._find_inode(path) == inode for path, inode in self._open_inodes.items())

    def forget_template(self) -> None:
        """Discard the record of the template process, after all processes of the jail have died."""
        self.scan()
        self._project.is_spoiled |= self.is_spoiled
        self._clear_template()
        with contextlib.suppress(FileNotFoundError):
            (scratch.SHARED / PINS).unlink()

    def draft_state(self, state: Digest, size_bytes: int, is_kept: bool) -> tuple[Digest, int]:
        """Return the state that the last scan has found, and store it if it `is_kept`. Raises CallFailed."""
        layers = Layers(self._setup.files, state)
        if self._project.root.source == layers:
            return state, size_bytes
        draft = StateDraft(self._pieces)
        after, after_bytes = draft.put_difference(self._project.root, layers)
        if after_bytes > max(self._setup.state_bytes, size_bytes):  # a state above a lowered limit must not grow
            raise CallFailed(f"the state is full: it may have {self._setup.state_bytes:,} bytes", 507)
        if is_kept and after != state:
            self._project.save(draft, self._pieces)
        return after, after_bytes

    def read_sent(self, kind: str) -> SentFiles:
        """Return the files of `/out/stream` or `/out/send`, sorted by name. Raises CallFailed."""
        folder = self._out.find(kind)
        entries = folder.entries if isinstance(folder, FolderRecord) else {}
        if len(entries) > SENT_MAX:
            raise CallFailed(f"the app wrote more than {SENT_MAX} files into /out/{kind}")
        for name, file in entries.items():
            if not isinstance(file, FileRecord) or not _SENT_NAME.fullmatch(name) or file.size_bytes > SENT_BYTES_MAX:
                raise CallFailed(
                    f"/out/{kind} takes files of up to {SENT_BYTES_MAX:,} bytes, named with letters, digits and ._-"
                )
        return tuple((name, self._out.read(f"{kind}/{name}", SENT_BYTES_MAX)) for name in sorted(entries))

    def _clear_template(self) -> None:
        self._open_inodes = {}
        self._mapped_paths = ()
        self._fixed_times = []
        self._own_pieces = HeldPieces()
        out, _ = put_folder(self._own_pieces, {"stream/": b"", "send/": b""})
        self._own_layers = {"/out": Layers(stored=out), "/tmp": Layers(), "/dev/shm": Layers()}
        for folder in self._folders.values():
            folder.release_files()

    def _split_path(self, path: str) -> tuple[LiveFolder, str] | None:
        """Return the tracked directory that contains this path of the jail, and the path relative to it."""
        tops = (top for top in self._folders if path.startswith(top + "/"))
        return next(((self._folders[top], path[len(top) + 1 :]) for top in tops), None)

    def _find_inode(self, path: str) -> int:
        found = self._split_path(path)
        file = found[0].find(found[1]) if found else None
        return file.inode if isinstance(file, FileRecord) else 0


def _read_fixed_times() -> list[int]:
    """Return the fixed directories' ctimes. The app owns them and could make them writable, which changes the ctime."""
    return [os.lstat(f"{scratch.TREE}{path}").st_ctime_ns for path in _FIXED_FOLDERS]
