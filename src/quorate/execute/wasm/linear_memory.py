"""Allocates the linear memories of a guest. The engine could do it, but then nobody would notice a refused growth.

The engine's own limiter answers a refused `memory.grow` with -1 and does not report it. One could then only guess
whether the memory limit caused a later trap. This code handles the growth itself: `refused` says that the guest asked
for more than its limit. `host_failed` says that this machine could not provide what the limit allows; the run is then a
failure and not a vote.

Each module of a program can have memories. The limit holds for all of them together. Their declared minimums are
reserved before any module runs, so that no start function can use them up. The engine asks for one more memory, the
heap of thrown and collected values, which the same limit bounds. It does so before it makes the memories of the module,
in their order. So the program's `own` memory is known by its distance from the newest, also in a start function.

Layout of each: one private mapping, [guard | reserved | guard], inaccessible at first; the guest's pages become
readable and writable as it grows. The engine elides bounds checks on the strength of the sizes it asked for, so they
are honoured exactly or not at all.
"""

from __future__ import annotations

import ctypes
import mmap
from functools import lru_cache

PAGE_BYTES = mmap.PAGESIZE
_PROT_NONE, _PROT_READ_WRITE = 0, 3
_MAP_PRIVATE, _MAP_FIXED, _MAP_ANONYMOUS, _MAP_NORESERVE = 0x2, 0x10, 0x20, 0x4000
_MREMAP_MAYMOVE, _MREMAP_FIXED, _MREMAP_DONTUNMAP = 1, 2, 4
_MAP_FAILED = ctypes.c_void_p(-1).value

_libc = ctypes.CDLL(None)
_mmap = _libc.mmap
_mmap.restype = ctypes.c_void_p
_mmap.argtypes = [ctypes.c_void_p, ctypes.c_size_t, ctypes.c_int, ctypes.c_int, ctypes.c_int, ctypes.c_long]
_munmap = _libc.munmap
_munmap.argtypes = [ctypes.c_void_p, ctypes.c_size_t]
_mprotect = _libc.mprotect
_mprotect.argtypes = [ctypes.c_void_p, ctypes.c_size_t, ctypes.c_int]


def _mremap(address: int, size: int, flags: int, target: int = 0) -> int | None:
    """Move pages, and return their new address, or None. Only Linux can do that."""
    call = getattr(_libc, "mremap", None)
    if call is None:
        return None
    call.restype = ctypes.c_void_p
    call.argtypes = [ctypes.c_void_p, ctypes.c_size_t, ctypes.c_size_t, ctypes.c_int, ctypes.c_void_p]
    moved: int = call(address, size, size, _MREMAP_MAYMOVE | flags, target)
    return None if moved == _MAP_FAILED else moved


class MemoryRefused(Exception):
    """The engine turns it into a failed instantiation or into -1 for the guest."""


class Region:
    """One memory: its address, its present size, and the size that it can grow to."""

    __slots__ = ("address", "base", "capacity", "image", "mapped_bytes", "size", "view")

    def __init__(self, base: int, mapped_bytes: int, guard: int) -> None:
        self.base, self.mapped_bytes = base, mapped_bytes
        self.address = base + guard
        self.capacity = mapped_bytes - 2 * guard
        self.size = 0
        self.image = -1, 0
        """The file that last covered this memory, and how many bytes it covered."""
        self.view = view_at(base, mapped_bytes)[guard:]
        """Only its first `size` bytes may be touched."""


class LinearMemories:
    """The memories of the present run. `begin` starts a new run. The engine creates, grows and frees memories by
    calling this class. `held_bytes` is the memory that the run has now, with its files."""

    def __init__(self) -> None:
        self._regions: dict[int, Region] = {}
        self._serial = 0
        self._spare_address = self._spare_bytes = 0
        self.begin(0, 0)

    def begin(self, limit_bytes: int, minimum_bytes: int) -> None:
        """Starts a run that may use `limit_bytes`. `minimum_bytes` of them are reserved from the start."""
        self.limit_bytes = limit_bytes
        self.held_bytes = self.peak_bytes = minimum_bytes
        self.refused = False
        self.host_failed = False
        self.will_be_covered = False
        self.own: Region | None = None
        self.memories_after_own = 0

    def create(self, minimum: int, reserved: int, guard: int) -> int:
        """Maps a new memory of `minimum` bytes, set aside by `begin`, and returns its handle."""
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
        """Keep the pages of a new instance for the next memory that will be covered. Call it before the guest runs.

        The engine copies the module's data into each new memory, even if an image replaces them at once. For Python
        that takes 4,000 page faults in new pages, and none in these. No guest ever reads or writes them. Linux before
        5.7 refuses the move, which only costs that time."""
        assert self.own is not None
        if self._spare_bytes:
            _munmap(self._spare_address, self._spare_bytes)
        self._spare_address = _mremap(self.own.address, self.own.size, _MREMAP_DONTUNMAP) or 0
        self._spare_bytes = self.own.size if self._spare_address else 0

    def grow(self, handle: int, size: int) -> None:
        """Makes the memory `size` bytes long, or raises and leaves it as it is."""
        region = self._regions[handle]
        held_bytes = self.held_bytes + size - region.size
        if held_bytes > self.limit_bytes:
            self.refused = True
            raise MemoryRefused("above the limit")
        self._commit(region, size)
        self.hold(held_bytes - self.held_bytes)

    def hold(self, size: int) -> bool:
        """Counts `size` more bytes towards the limit, or fewer if it is negative. False if they do not fit."""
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
        """The present size of all memories."""
        return sum(region.size for region in self._regions.values())

    def choose(self, address: int) -> None:
        """Takes the memory at `address`, which the program exports, as its own."""
        self.own = next(region for region in self._regions.values() if region.address == address)

    def cover(self, descriptor: int) -> bool:
        """Replaces all of the program's own memory by the start of a file. The guest's writes never reach the file."""
        assert self.own is not None
        self.own.image = descriptor, self.own.size
        return self.cover_part(descriptor, 0, self.own.size)

    def cover_part(self, descriptor: int, start: int, end: int) -> bool:
        """Replace whole pages of the program's own memory by the same pages of a file."""
        assert self.own is not None
        assert 0 <= start < end <= self.own.size
        address, flags = self.own.address + start, _MAP_PRIVATE | _MAP_FIXED | _MAP_NORESERVE
        return bool(_mmap(address, end - start, _PROT_READ_WRITE, flags, descriptor, start) == address)

    def shrink(self, size: int) -> bool:
        """Drops the end of the program's own memory. The engine must then ask for the size again."""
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
        """The bytes [pointer, pointer + size) of the program's own memory. None if some are outside of it."""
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
    """The start of a file, mapped for good. Python's `mmap` copies the descriptor, which a jail does not allow."""
    address = _mmap(None, size, mmap.PROT_READ, _MAP_PRIVATE, descriptor, 0)
    return None if address == _MAP_FAILED else view_at(address, size).toreadonly()


def view_at(address: int, size: int) -> memoryview:
    return memoryview(_bytes_type(size).from_address(address)).cast("B")


@lru_cache(maxsize=8)
def _bytes_type(size: int) -> type[ctypes.Array[ctypes.c_ubyte]]:
    """Making a type is slow, and each run needs one."""
    return ctypes.c_ubyte * size


def _whole_pages(size: int) -> int:
    return -(-size // PAGE_BYTES) * PAGE_BYTES
