"""Resets the memory of a reused instance to its image (a snapshot in a file).

Mapping the image again would do that, but the next call would then have a page fault for each page that it uses. As
long as few pages were written, only those are copied back instead. The kernel reports which pages were written; see
`Documentation/admin-guide/mm/pagemap.rst` of Linux.
"""

from __future__ import annotations

import mmap
import os
import re
import resource
from typing import TYPE_CHECKING

from quorate.execute import linux_calls
from quorate.execute.engine import WASM_PAGE_BYTES
from quorate.execute.wasm.linear_memory import PAGE_BYTES, LinearMemories, file_view, view_at
from quorate.execute.wasm.wasmtime_engine import HostFault
from quorate.model.units import MIB

if TYPE_CHECKING:
    import wasmtime

SNAPSHOT_BYTES_MAX = 256 * MIB
"""The snapshot file has this fixed size, because the jail's memory limit does not count the pages of a file."""
SNAPSHOT_FILES_BYTES_MAX = 32 * MIB
"""The limit on the files that the guest has written, because a snapshot copies them into the worker's own memory."""
COPIED_PAGES_MAX = 2_048
_ENTRY_BYTES = 8  # the size of a pagemap entry
_PRESENT, _SWAPPED, _OF_A_FILE = 0x80, 0x40, 0x20
_IS_WRITTEN = bytes(bool(top & _SWAPPED or top & (_PRESENT | _OF_A_FILE) == _PRESENT) for top in range(256))
"""Maps the highest byte of a pagemap entry to 1 if the page was written, and to 0 otherwise."""
_RUN = re.compile(b"\x01+")  # consecutive marked pages, at one byte per page
_NEAR_RUNS = re.compile(b"\x01+(?:\x00{1,3}\x01+)*")
"""Joins nearby pages. Copying a short gap is no slower than another mapping, and a process has at most 65,530
mappings."""


class MemoryImage:
    """The image in the file `descriptor`, which may be empty until first used. Create it before entering the jail."""

    def __init__(self, descriptor: int) -> None:
        self._descriptor = descriptor
        self._view: memoryview | None = None
        self._last = 0, b""
        self._faults = 0
        """This process's count of page faults when `_copies` was last known to be complete, or 0."""
        self._copies: list[tuple[memoryview, memoryview]] = []
        try:
            self._pages = os.open("/proc/self/pagemap", os.O_RDONLY | os.O_CLOEXEC)
        except OSError:
            self._pages = -1

    @property
    def size_bytes(self) -> int:
        return os.lseek(self._descriptor, 0, os.SEEK_END)

    def cover(self, memory: LinearMemories) -> None:
        """Map the image over the guest's main memory, `memory.own`. Raises HostFault."""
        self._faults = 0
        if not memory.cover(self._descriptor):
            raise HostFault(
                "the image cannot be mapped: this machine failed to load the snapshot of the program's memory"
            )

    def restore(self, memory: LinearMemories) -> None:
        """Reset a memory over which `cover` has mapped the image."""
        # The first write to a page causes a page fault. Without a new one, the pagemap need not be read again.
        usage = resource.getrusage(resource.RUSAGE_SELF)
        faults = usage.ru_minflt + usage.ru_majflt
        if not 0 < faults == self._faults and not self._find_copies(memory):
            return self.cover(memory)
        self._faults = faults
        for pages, clean in self._copies:
            pages[:] = clean
        return None

    def _find_copies(self, memory: LinearMemories) -> bool:
        """Update `_copies` with the written pages. Return False if they are unknown or too many."""
        assert memory.own is not None
        address, size = memory.own.address, memory.own.size
        written = self._written(address, size)
        # Every call writes something, so no written pages means that the kernel provides no pagemap.
        if not 0 < written.count(1) <= COPIED_PAGES_MAX:
            return False
        if self._last != (address, written):  # written pages stay marked, so the set soon stops growing
            target, copies = view_at(address, size), []
            for image, pages in self._divide_by_file(written):
                if image is None:
                    return False
                copies += [(target[span], image[span]) for span in _find_spans(pages)]
            self._last, self._copies = (address, written), copies
        return True

    def _divide_by_file(self, pages: bytes) -> list[tuple[memoryview | None, bytes]]:
        """Return each file of the image, paired with the mask of those `pages` that it holds."""
        self._view = self._view or file_view(self._descriptor, self.size_bytes)
        return [(self._view, pages)]

    def _written(self, address: int, size: int) -> bytes:
        """Return one byte for each page, 1 if it was written, or b"" if the pagemap cannot be read."""
        wanted = size // PAGE_BYTES * _ENTRY_BYTES
        try:
            entries = os.pread(self._pages, wanted, address // PAGE_BYTES * _ENTRY_BYTES)
        except OSError:
            return b""
        return entries[_ENTRY_BYTES - 1 :: _ENTRY_BYTES].translate(_IS_WRITTEN) if len(entries) == wanted else b""


class _PatchedImage(MemoryImage):
    """An image whose file holds only the pages that differ from a base, which is the runtime's image."""

    def __init__(self, descriptor: int) -> None:
        super().__init__(descriptor)
        self._base = -1, 0
        self._base_views: dict[tuple[int, int], memoryview | None] = {}
        self._own_pages = b""

    def find_differences(self, memory: LinearMemories) -> list[slice]:
        """Use the file that is mapped over `memory` as the base, and return the spans that this image must store."""
        assert memory.own is not None
        self._base, self._last = memory.own.image, (0, b"")
        written = self._written(memory.own.address, self._base[1])
        # Pages beyond the base are stored too. If the kernel reports no written pages, all pages are stored.
        marked = (written if 1 in written else b"").ljust(memory.own.size // PAGE_BYTES, b"\x01")
        self._own_pages = _NEAR_RUNS.sub(lambda run: b"\x01" * len(run[0]), marked)
        return _find_spans(self._own_pages)

    def cover_differences(self, memory: LinearMemories) -> None:
        self._faults = 0
        for span in _find_spans(self._own_pages):
            if not memory.cover_part(self._descriptor, span.start, span.stop):
                raise HostFault(
                    "the snapshot cannot be mapped: this machine failed to restore the program's saved memory"
                )

    def cover(self, memory: LinearMemories) -> None:
        base, base_bytes = self._base
        if base_bytes and not memory.cover_part(base, 0, base_bytes):
            raise HostFault(
                "the image cannot be mapped: this machine failed to load the snapshot of the program's memory"
            )
        self.cover_differences(memory)

    def _divide_by_file(self, pages: bytes) -> list[tuple[memoryview | None, bytes]]:
        marked, own = int.from_bytes(pages), int.from_bytes(self._own_pages)
        files = super()._divide_by_file((marked & own).to_bytes(len(pages)))
        if in_base := marked & ~own:
            view = self._base_views[self._base] = self._base_views.get(self._base) or file_view(*self._base)
            files.append((view, in_base.to_bytes(len(pages))))
        return files


def _find_spans(pages: bytes) -> list[slice]:
    return [slice(run.start() * PAGE_BYTES, run.end() * PAGE_BYTES) for run in _RUN.finditer(pages)]


class MemorySnapshot:
    """A snapshot that a worker takes of its running guest. Create it before entering the jail.

    A guest that started from its runtime's image has written few of its pages, and only those are copied.
    """

    def __init__(self, memory: LinearMemories) -> None:
        self._memory = memory
        descriptor = linux_calls.memfd_create("snapshot")
        os.ftruncate(descriptor, SNAPSHOT_BYTES_MAX)
        linux_calls.add_seals(descriptor, linux_calls.SEAL_SHRINK | linux_calls.SEAL_GROW | linux_calls.SEAL_SEAL)
        self._file = mmap.mmap(descriptor, SNAPSHOT_BYTES_MAX)
        self._image = _PatchedImage(descriptor)
        self._size = self._files_bytes = 0
        self._was_refused = False

    def take(self) -> bool:
        """Take the snapshot, or return False if the guest's memory or files are too large."""
        memory = self._memory
        assert memory.own is not None
        self._files_bytes = memory.held_bytes - memory.mapped_bytes
        if memory.own.size > SNAPSHOT_BYTES_MAX or self._files_bytes > SNAPSHOT_FILES_BYTES_MAX:
            return False
        self._size = memory.own.size
        self._was_refused = memory.refused
        for span in self._image.find_differences(memory):
            self._file[span] = memory.own.view[span]
        self._file.madvise(mmap.MADV_DONTNEED)  # the file keeps the pages
        self._image.cover_differences(memory)
        return True

    def cover_new(self, store: wasmtime.Store, exported: wasmtime.Memory) -> bool:
        """Load the snapshot into a new instance. Return False if it exceeds the memory limit. Raises HostFault."""
        lacking_bytes = self._size - exported.data_len(store)
        if self._memory.held_bytes + lacking_bytes > self._memory.limit_bytes:
            return False
        exported.grow(store, lacking_bytes // WASM_PAGE_BYTES)
        self._image.cover(self._memory)
        return True

    def restore(self, store: wasmtime.Store, exported: wasmtime.Memory) -> None:
        """Reset the memory to the snapshot, including its size. Raises HostFault."""
        memory = self._memory
        assert memory.own is not None
        if memory.own.size > self._size:
            # WebAssembly memory cannot shrink, but growing it by 0 makes the engine query the size again.
            has_shrunk = memory.shrink(self._size)
            exported.grow(store, 0)
            if not has_shrunk or exported.data_len(store) != self._size:
                raise HostFault(
                    "the program's memory cannot be reset to its snapshot for the next call, which is a failure of "
                    "this machine"
                )
        self._image.restore(memory)
        memory.held_bytes = memory.mapped_bytes + self._files_bytes
        memory.refused = self._was_refused

    def forget(self) -> None:
        self._file.madvise(mmap.MADV_REMOVE)
