"""A program that reruns a bundle, and is killed or fills its disk during one stage of the first use.

interrupted_rerun.py BUNDLE kill|full STAGE
"""

import asyncio
import os
import shutil
import signal
import sys

from quorate.cli.main import main
from quorate.execute.packages import cache


def interrupt(fault: str, stage: str) -> None:
    """`stage` is the kind of an entry, or the name of the file for a download."""
    reserve = cache.FolderCache.reserve
    sync = cache._sync

    def kill_once_written(draft):
        if any(draft.glob("*/*")) or (draft / stage).exists():
            os.kill(os.getpid(), signal.SIGKILL)

    def watch(draft):
        kill_once_written(draft)
        asyncio.get_running_loop().call_later(0.001, watch, draft)

    async def reserve_and_fail(self, draft, record, what):
        await reserve(self, draft, record, what)
        if what != stage and not draft.name.startswith(f"{stage}-"):
            return
        if fault == "kill":
            cache._sync = lambda folder: kill_once_written(draft) or sync(folder)  # in case the stage is very short
            watch(draft)
        elif not (filler := self.folder.parent / "filler").exists():
            with filler.open("wb", buffering=0) as file:
                file.write(bytes(shutil.disk_usage(draft).free))

    cache.FolderCache.reserve = reserve_and_fail


if __name__ == "__main__":
    interrupt(*sys.argv[2:])
    sys.exit(main(["rerun", sys.argv[1]]))
