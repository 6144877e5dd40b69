"""Lists the sealed copies of a result that the user's node keeps. It opens none of them and needs no key."""

from __future__ import annotations

from typing import Any

from quorate.client.address import courier_for
from quorate.client.anonymous import client_of_job
from quorate.doors import verbs
from quorate.node.config import home_folder


async def sealed_copies(job: str) -> list[dict[str, Any]]:
    """The member, digest and size of each copy. Raises NotFinished, or the JobError that ended the job."""
    anonymous = client_of_job(job)
    courier = anonymous.courier if anonymous else courier_for(home_folder())
    try:
        view = await courier.ask(verbs.result, verbs.JobName(job))
        return [
            {
                "member": copy.member.hex(),
                "blob": copy.result_digest.hex(),
                "bytes": len(await courier.get(copy.result_digest)),
            }
            for copy in view.delivered
        ]
    finally:
        await courier.close()
