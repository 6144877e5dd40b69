"""Allocates the linear memories of a guest in place of the engine, so that a refused growth can be detected.

The engine's own limiter returns -1 from a refused `memory.grow` without reporting it, so the cause of a later trap
would be a guess. Here, `refused` records that the guest requested more than its limit. `host_failed` records that this
machine could not provide memory within the limit; the run then counts as a failure and not as a vote.

Each module of a program can have memories, and the limit applies to their sum. Their declared minimums are reserved
before any module runs, so that no start function can use them up. The engine also requests one memory for exceptions
and garbage-collected values, under the same limit. It creates that first, and then the module's memories in order. The
program's main memory (`own`) is therefore found by counting back from the newest, even in a start function.

Each memory is one private mapping, [guard | reserved | guard], that starts inaccessible. Pages become readable and
writable as it grows. The engine omits bounds checks based on the sizes that it requested, so those must be honoured.
"""

from __future__ import annotations

import ctypes
import mmap
import sys
from functools import lru_cache

PAGE_BYTES = mmap.PAGESIZE
_PROT_NONE, _PROT_READ_WRITE = 0, 3
_MAP_PRIVATE, _MAP_FIXED, _MAP_ANONYMOUS, _MAP_NORESERVE = 0x2, 0x10, 0x20, 0x4000
_MREMAP_MAYMOVE, _MREMAP_FIXED, _MREMAP_DONTUNMAP = 1, 2, 4
_MAP_FAILED = ctypes.c_void_p(-1).value

if sys.platform != "win32":  # a client on Windows only validates modules
    _libc = ctypes.CDLL(None)
    _mmap = _libc.mmap
    _mmap.restype = ctypes.c_void_p
    _mmap.argtypes = [ctypes.c_void_p, ctypes.c_size_t, ctypes.c_int, ctypes.c_int, ctypes.c_int, ctypes.c_long]
    _munmap = _libc.munmap
    _munmap.argtypes = [ctypes.c_void_p, ctypes.c_size_t]
    _mprotect = _libc.mprotect
    _mprotect.argtypes = [ctypes.c_void_p, ctypes.c_size_t, ctypes.c_int]


def _mremap(address: int, size: int, flags: int, target: int = 0) -> int | None:
    """Move pages and return their new address, or None on failure. Only Linux supports this."""
    call = getattr(_libc, "mremap", None)
    if call is None:
        return None
    call.restype = ctypes.c_void_p
    call.argtypes = [ctypes.c_void_p, ctypes.c_size_t, ctypes.c_size_t, ctypes.c_int, ctypes.c_void_p]
    moved: int = call(address, size, size, _MREMAP_MAYMOVE | flags, target)
    return None if moved == _MAP_FAILED else moved


class MemoryRefused(Exception):
    """Raised to the engine, which turns it into a failed instantiation or returns -1 to the guest."""


class Region:
    """One linear memory: its address, its current size, and the size that it can grow to."""

    __slots__ = ("address", "base", "capacity", "image", "mapped_bytes", "size", "view")

    def __init__(self, base: int, mapped_bytes: int, guard: int) -> None:
        self.base, self.mapped_bytes = base, mapped_bytes
        self.address = base + guard
        self.capacity = mapped_bytes - 2 * guard
        self.size = 0
        self.image = -1, 0
        """The descriptor of the file that was last mapped over this memory, and the number of bytes mapped."""
        self.view = view_at(base, mapped_bytes)[guard:]
        """A view of the memory. Only its first `size` bytes may be accessed."""


class LinearMemories:
    """The memories of the current run. `begin` starts a new run. The engine creates, grows and frees memories by
    calling this class. `held_bytes` is the run's current memory use, including its files."""

    def __init__(self) -> None:
        self._regions: dict[int, Region] = {}
        self._serial = 0
        self._spare_address = self._spare_bytes = 0
        self.begin(0, 0)

    def begin(self, limit_bytes: int, minimum_bytes: int) -> None:
        """Start a run that may use `limit_bytes`, of which `minimum_bytes` are reserved at once."""
        self.limit_bytes = limit_bytes
        self.held_bytes = self.peak_bytes = minimum_bytes
        self.refused = False
        self.host_failed = False
        self.will_be_covered = False
        self.own: Region | None = None
        self.memories_after_own = 0

    def create(self, minimum: int, reserved: int, guard: int) -> int:
        """Map a new memory of `minimum` bytes, which `begin` has reserved, and return its handle."""
        if minimum > self.held_bytes:
            self.refused = True
            raise MemoryRefused("the declared minimum was not set aside")
        guard = _whole_pages(guard)
        total = _whole_pages(max(reserved, self.limit_bytes)) + 2 * guard
        base = _mmap(None, total, _PROT_NONE, _MAP_PRIVATE | _MAP_ANONYMOUS | _MAP_NORESERVE, -1, 0)
        if base == _MAP_FAILED:
            self.host_failed = True
            raise MemoryRefused("the host has no address space left")
        self._serial += 1
        region = self._regions[self._serial] = Region(base, total, guard)
        self.own = self._regions.get(self._serial - self.memories_after_own, region)
        self._commit(region, minimum)
        if self.will_be_covered and 0 < minimum == self._spare_bytes:
            self._spare_bytes = 0
            if _mremap(self._spare_address, minimum, _MREMAP_FIXED, region.address) != region.address:
                self.host_failed = True
                raise MemoryRefused("the host cannot move its spare pages")
        return self._serial

    def set_pages_aside(self) -> None:
        """Save a new instance's pages for the next memory that `cover` will replace. Call this before the guest runs.

        The engine copies the module's data into each new memory, even if `cover` maps a snapshot over it at once. For
        Python that copy causes 4,000 page faults in fresh pages, and none in reused ones. No guest ever accesses these
        pages. Linux before 5.7 refuses the move, which only loses the speed-up.
        """
        assert self.own is not None
        if self._spare_bytes:
            _munmap(self._spare_address, self._spare_bytes)
        self._spare_address = _mremap(self.own.address, self.own.size, _MREMAP_DONTUNMAP) or 0
        self._spare_bytes = self.own.size if self._spare_address else 0

    def grow(self, handle: int, size: int) -> None:
        """Grow the memory to `size` bytes, or raise MemoryRefused and leave it unchanged."""
        region = self._regions[handle]
        held_bytes = self.held_bytes + size - region.size
        if held_bytes > self.limit_bytes:
            self.refused = True
            raise MemoryRefused("above the limit")
        self._commit(region, size)
        self.hold(held_bytes - self.held_bytes)

    def hold(self, size: int) -> bool:
        """Count `size` more bytes towards the limit (fewer if negative). Return False if they do not fit."""
        if self.held_bytes + size > self.limit_bytes:
            return False
        self.held_bytes += size
        self.peak_bytes = max(self.peak_bytes, self.held_bytes)
        return True

    @property
    def count(self) -> int:
        return len(self._regions)

    @property
    def mapped_bytes(self) -> int:
        """The current size of all memories together."""
        return sum(region.size for region in self._regions.values())

    def choose(self, address: int) -> None:
        """Make the memory at `address`, which the program exports, its main memory."""
        self.own = next(region for region in self._regions.values() if region.address == address)

    def cover(self, descriptor: int) -> bool:
        """Map the start of a file over the whole main memory. The guest's writes never reach the file."""
        assert self.own is not None
        self.own.image = descriptor, self.own.size
        return self.cover_part(descriptor, 0, self.own.size)

    def cover_part(self, descriptor: int, start: int, end: int) -> bool:
        """Map whole pages of a file over the same range of the main memory."""
        assert self.own is not None
        assert 0 <= start < end <= self.own.size
        address, flags = self.own.address + start, _MAP_PRIVATE | _MAP_FIXED | _MAP_NORESERVE
        return bool(_mmap(address, end - start, _PROT_READ_WRITE, flags, descriptor, start) == address)

    def shrink(self, size: int) -> bool:
        """Shrink the main memory to `size`. The engine must then be made to query the size again."""
        assert self.own is not None
        end, flags = self.own.address + size, _MAP_PRIVATE | _MAP_FIXED | _MAP_ANONYMOUS | _MAP_NORESERVE
        dropped = self.own.size - size
        self.own.size = size
        self.held_bytes -= dropped
        return bool(_mmap(end, dropped, _PROT_NONE, flags, -1, 0) == end)

    def region(self, handle: int) -> Region:
        return self._regions[handle]

    def release(self, handle: int) -> None:
        region = self._regions.pop(handle)
        region.view.release()
        _munmap(region.base, region.mapped_bytes)

    def read(self, pointer: int, size: int) -> bytes | None:
        """Return `size` bytes at `pointer` in the main memory, or None if the range is out of bounds."""
        region = self.own
        if region is None or pointer < 0 or size < 0 or pointer + size > region.size:
            return None
        return region.view[pointer : pointer + size].tobytes()

    def write(self, pointer: int, data: bytes) -> bool:
        region = self.own
        if region is None or pointer < 0 or pointer + len(data) > region.size:
            return False
        region.view[pointer : pointer + len(data)] = data
        return True

    def _commit(self, region: Region, size: int) -> None:
        if size > region.size and _mprotect(region.address, _whole_pages(size), _PROT_READ_WRITE) != 0:
            self.host_failed = True
            raise MemoryRefused("the host has no memory left")
        region.size = size


def file_view(descriptor: int, size: int) -> memoryview | None:
    """Map the start of a file permanently. Python's `mmap` duplicates the descriptor, which a jail forbids."""
    address = _mmap(None, size, mmap.PROT_READ, _MAP_PRIVATE, descriptor, 0)
    return None if address == _MAP_FAILED else view_at(address, size).toreadonly()


def view_at(address: int, size: int) -> memoryview:
    return memoryview(_bytes_type(size).from_address(address)).cast("B")


@lru_cache(maxsize=8)
def _bytes_type(size: int) -> type[ctypes.Array[ctypes.c_ubyte]]:
    """Return a ctypes array type. It is cached, because creating a type is slow and each run needs one."""
    return ctypes.c_ubyte * size


def _whole_pages(size: int) -> int:
    return -(-size // PAGE_BYTES) * PAGE_BYTES
