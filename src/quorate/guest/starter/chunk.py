"""Runs a chunk of calls natively. This process hands each call to `chunk_template`, takes what the call has left, and
puts the files back. While a call runs, it must not read the clock or look at files: the shim shares both with the call.
"""

import _signal  # type: ignore[import-not-found]
import marshal
import os
import select
import sys
from _blake2 import blake2b
from stat import S_ISREG, S_IXUSR

from . import JOURNAL, PACKAGES, RECORD, ROOT, append, native, part, working_folder
from . import chunk_template as template
from .chunk_tree import describe_tree
from .saved_files import SavedFiles, content_of, entries, nameless_file

FUEL_PER_CPU_MS = 5 * 10**6
OUTPUT_BYTES_MAX = 64 << 20
READ_BYTES = 65_536
REPORT_BYTES = 4


def fork(patterns: "list[str]") -> int:
    """Returns 0 in the template. Here it returns the template's process id, when all calls have ended."""
    (their_orders, orders), *pipes = (os.pipe() for _ in range(4))
    readers, writers = zip(*pipes, strict=True)
    theirs = (their_orders, *writers, nameless_file(), nameless_file())
    for source, target in zip(theirs, template.DESCRIPTORS, strict=True):
        os.dup2(source, target, inheritable=False)
        os.close(source)
    child = os.fork()
    if not child:
        os.closerange(3, template.ORDERS)
        for descriptor in template.DESCRIPTORS:  # the template may go on in the job's own Python
            os.set_inheritable(descriptor, True)
        return 0
    os.closerange(template.ORDERS, template.CALL)
    if os.read(readers[0], REPORT_BYTES):
        _Chunk(child, orders, readers, patterns).run()
        os.close(orders)
    return child


class _Chunk:
    def __init__(self, child: int, orders: int, readers: "tuple[int, ...]", patterns: "list[str]") -> None:
        sys.path[:] = [PACKAGES, *(path for path in sys.path if path.startswith("/usr/"))]
        self._guest = __import__("quorate.chunks")
        self._calls, output_bytes, fuel, run_ms = self._guest.values.unpack(sys.stdin.buffer.read()[1:])
        self._output_bytes = output_bytes or OUTPUT_BYTES_MAX
        self._limits = (-(-fuel // FUEL_PER_CPU_MS)).to_bytes(8, "little") + run_ms.to_bytes(8, "little")
        self._own_processes = {"1", os.readlink("/proc/self"), str(child)}
        self._orders = orders
        self._reports, self._output, self._log = readers
        self._poll = select.poll()
        for reader in readers:
            self._poll.register(reader, select.POLLIN)
        self._patterns = patterns
        part("journal")  # or each fork would compile it
        self._journal = os.open(JOURNAL, os.O_RDWR)
        self._records: dict[bytes, dict[str, bytes]] = {b"": {}}
        os.path.exists("/dev/job/show-links")  # the shim hides those of large inputs, which must not be saved
        self._files = SavedFiles(template.shim)
        # The starter has the seed of the job.
        self._seed = blake2b(ascii(sorted(os.environ.items())).encode(), digest_size=32)
        for path in (native.STARTER, f"{PACKAGES}/function.value", *sorted(working_folder.arrived)):
            self._seed.update(self._files.content(path) or b"")

    def run(self) -> None:
        ends = self._guest.chunks.ChunkEnds(self._output_bytes)
        of_imports = content_of(JOURNAL)
        os.ftruncate(self._journal, 0)
        for call in self._calls:
            if not ends.add(*self._run_call(call)):
                break
        os.pwrite(self._journal, of_imports, 0)
        with open(f"{ROOT}/{self._guest.chunks.ENDS}", "wb") as file:
            file.write(ends.packed())

    def _run_call(self, call: bytes) -> "tuple[str, int, bytes, bytes, dict[str, bytes]]":
        template.put(template.CALL, call)
        template.put(template.ANSWER, b"")
        key = self._seed.copy()
        key.update(call)
        os.write(self._orders, key.digest() + self._limits)
        report, output, log = self._watch()
        code = os.waitstatus_to_exitcode(int.from_bytes(report[:2], "little"))
        limit = "wall_clock" if report[2] else "out_of_fuel" if code == -_signal.SIGXCPU else ""
        if len(output) > self._output_bytes or int.from_bytes(os.pread(template.ANSWER, 8, 0)) > self._output_bytes:
            limit = "output_limit"
        if limit:  # each provider stops it at another moment, so it leaves nothing
            self._restore()
            return limit, 0, b"", b"", {}
        path, _, content = template.get(template.ANSWER).partition(b"\0")
        files = self._files_left()
        if files is None:
            return "output_limit", 0, b"", b"", {}
        if path:
            files[path.decode()] = content
        return "nonzero_exit" if code else "success", code if code >= 0 else 128 - code, output, log, files

    def _watch(self) -> "tuple[bytes, bytes, bytes]":
        """`struct report` of calls.c, and the two streams. No process of the call is left then."""
        report, output, log = bytearray(), bytearray(), bytearray()
        streams = {self._reports: report, self._output: output, self._log: log}
        half = self._guest.chunks.LOG_BYTES // 2
        while ready := self._poll.poll(0 if report else None):
            for reader, _ in ready:
                streams[reader] += os.read(reader, READ_BYTES) or os._exit(137)  # the call has killed the template
            del log[half:-half]
            # A call that has succeeded in time, but left a process. After the first kill, none is left.
            if report == b"\0\0\0\1" and part("orphans").is_any_working(native.processes() - self._own_processes):
                append("orphans", "working")
            if len(output) > self._output_bytes or (report and report[3]):
                self._kill()
        return bytes(report), bytes(output), bytes(log)

    def _kill(self) -> None:
        while True:
            for name in set(filter(str.isdigit, os.listdir("/proc"))) - self._own_processes:
                try:  # noqa: SIM105  contextlib is slow to import
                    os.kill(int(name), _signal.SIGKILL)
                except ProcessLookupError:
                    pass
            if native.processes() <= self._own_processes:
                return

    def _files_left(self) -> "dict[str, bytes] | None":
        """Like `_collected`, with the record. Most calls change no file, and record nothing new."""
        journal = os.pread(self._journal, os.lseek(self._journal, 0, os.SEEK_END), 0)
        have_changed = self._files.have_changed()
        if not have_changed and journal in self._records:
            os.ftruncate(self._journal, 0)
            return dict(self._records[journal])
        child = os.fork()  # the starter can end a run only once
        if not child:
            native.bring_back(self._patterns)
            template.put(template.ANSWER, marshal.dumps(self._collected()))
            os._exit(0)
        if os.waitpid(child, 0)[1]:
            os._exit(1)
        files: dict[str, bytes] | None = marshal.loads(template.get(template.ANSWER))
        self._restore()
        if not have_changed and files is not None:
            self._records[journal] = dict(files)
        return files

    def _collected(self) -> "dict[str, bytes] | None":
        """The new and changed files, with their tree in the record, or None if they are too large."""
        files, room_bytes = {}, self._output_bytes
        left = {path[len(ROOT) + 1 :]: status for path, status in entries(ROOT) if path != ROOT}
        for name, status in left.items():
            if not S_ISREG(status.st_mode):
                continue
            path, place = f"{ROOT}/{name}", working_folder.place(name)
            before = self._files.content(place)
            if status.st_size > max(room_bytes, len(before or b"")):
                return None
            os.chmod(path, 0o600)
            content = content_of(path)
            if content != before or (status.st_mode ^ self._files.statuses[place].st_mode) & S_IXUSR:
                files[name] = content
                room_bytes -= len(content)
        if tree := describe_tree(self._files, left, files):
            files[RECORD] = tree + files.get(RECORD, b"")
        return files

    def _restore(self) -> None:
        os.ftruncate(template.ANSWER, 0)
        os.ftruncate(self._journal, 0)
        self._files.restore()
