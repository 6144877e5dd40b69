"""The port `Folder` in memory, with a power cut after any number of files."""

from collections.abc import Mapping

from quorate.errors import WorldError


class MemoryFolder:
    def __init__(self, files: Mapping[str, bytes] | None = None) -> None:
        self.files = dict(files or {})
        self.changes_left: int | None = None

    def read(self, name: str) -> bytes | None:
        return self.files.get(name)

    def write(self, files: Mapping[str, bytes]) -> None:
        for name, content in files.items():
            self._change()
            self.files[name] = content

    def remove(self, name: str) -> None:
        self._change()
        self.files.pop(name, None)

    def sync(self, folder: str) -> None:
        pass

    def names(self, folder: str) -> list[str]:
        return sorted(name.rpartition("/")[2] for name in self.files if name.rpartition("/")[0] == folder)

    def _change(self) -> None:
        if self.changes_left == 0:
            raise WorldError("the power is cut", field="disk")
        if self.changes_left is not None:
            self.changes_left -= 1
