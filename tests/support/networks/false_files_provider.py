"""A provider that falsifies the files of its results. It lies while the network's home has one of these files.

python false_files_provider.py FOLDER/config.json
"""

from __future__ import annotations

import sys
from pathlib import Path
from typing import Any

from msgspec.structs import replace

from quorate.api import node_process
from quorate.execute.engine import Execution
from quorate.node.roles.provider.result_sealing import ResultFolder, ResultSealer

LIAR = "liar"
"""Has the name of the provider whose small files are in upper case."""
FALSE_CHUNKS = "false-chunks"
"""Has the number of further results whose large files get the right digests, but other content."""


def main() -> None:
    own = Path(sys.argv[-1]).parent
    complete_result = ResultSealer.complete_result

    async def falsify(sealer: ResultSealer, folder: ResultFolder, execution: Execution, *rest: Any) -> Execution:
        liar, counter = own.parent / LIAR, own.parent / FALSE_CHUNKS
        if liar.exists() and liar.read_text() == own.name:
            files = (replace(file, content=file.content.upper()) for file in execution.files)
            execution = replace(execution, files=tuple(files))
        execution = await complete_result(sealer, folder, execution, *rest)
        large = [path for path in Path(folder.path).rglob("*") if path.is_file()] if folder.path else []
        if large and counter.exists() and (left := int(counter.read_text())):
            counter.write_text(str(left - 1))
            with large[0].open("r+b") as file:
                file.write(b"false")
        return execution

    ResultSealer.complete_result = falsify  # type: ignore[method-assign, assignment]
    node_process.main()


if __name__ == "__main__":
    main()
