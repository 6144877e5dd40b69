"""Lists the sealed copies of a result that the user's node stores. This decrypts nothing and needs no key."""

from __future__ import annotations

import contextlib
from typing import Any

from quorate.api import endpoints
from quorate.cli.jobs.job_ids import client_of_job
from quorate.client.node_address import api_client_for
from quorate.home.config import home_folder
from quorate.home.paths import FIRST_JOBS
from quorate.model.outcome import Delivered


async def sealed_copies(job: str) -> list[dict[str, Any]]:
    """Return the member, digest and size of each copy. Raise NotFinished, or the JobError that ended the job. The
    directory `FIRST_JOBS` has the jobs that release 0.1.0 stored."""
    if (folder := home_folder() / FIRST_JOBS).is_dir():
        from quorate.legacy.archive import JobArchive
        from quorate.legacy.job_rows import outcome_of

        with contextlib.closing(JobArchive(folder)) as archive:
            for old in archive.beginning(job):
                copies = outcome_of(archive.row(old)).delivered
                return [_described(copy, archive.blob(copy.result_digest) or b"") for copy in copies]
    sender = client_of_job(job)
    api = sender.api if sender else api_client_for(home_folder())
    try:
        view = await api.ask(endpoints.result, endpoints.JobName(job))
        return [_described(copy, await api.get(copy.result_digest)) for copy in view.delivered]
    finally:
        await api.close()


def _described(copy: Delivered, blob: bytes) -> dict[str, Any]:
    return {"member": copy.member.hex(), "blob": copy.result_digest.hex(), "bytes": len(blob)}
