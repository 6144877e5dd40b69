"""What follows if a run has tried to use the network: with the user's consent, the responses to its plain GET requests
become files of the job. The starter's module `downloads` describes those files, and answers from them."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from dataclasses import replace

from quorate.client.records.draft_origin import Unsent
from quorate.client.records.network_attempts import SEND_DOWNLOAD, unreached_error
from quorate.errors import UnsentFiles
from quorate.files.file_formatting import some
from quorate.files.user_notes import ImportantNote
from quorate.guest.starter import SENT_DOWNLOADS
from quorate.model.job import INPUT_BYTES_MAX
from quorate.scripts.request import RunRequest

ADDRESSES_MAX = 100
"""The most addresses that are fetched after one run."""
INDEX = f"{SENT_DOWNLOADS}/index"


def with_downloads(request: RunRequest, script: str, attempts: Sequence[Unsent], own_words: str) -> RunRequest:
    """Return the request with the responses that the run lacked. `own_words` has the user's code and arguments.
    Raises a UserError if there is nothing to fetch, if the user does not agree, or if fetching fails."""
    fetched = _list_fetched(request.downloads)
    urls = [each.source for each in attempts if each.network == "url" and each.source not in fetched]
    if not urls or request.command_with is None or len(urls) > ADDRESSES_MAX:
        option = "--skip-missing" if request.command_with else "skip_missing=True"
        option += " in place of --fetch" if request.fetch else ""
        raise unreached_error(script, attempts, f"{SEND_DOWNLOAD}, or accept the result with {option}")
    if not _has_consent(request, script, urls, own_words):
        fix = f"to fetch it on this machine, type: {request.command_with(['--fetch'])}"
        if request.fetch and not request.ask:
            fix = "run the command in a terminal and confirm the download, because only the providers report that URL"
        raise unreached_error(script, attempts, f"to accept the result, add --skip-missing; {fix}")
    return replace(request, downloads=_fetch_all(request, urls))


def _has_consent(request: RunRequest, script: str, urls: Sequence[str], own_words: str) -> bool:
    if request.fetch and not (request.readers and any(_is_hearsay(request, url, own_words) for url in urls)):
        request.note(f"{script} downloads {some(urls)}: this machine requests that, without credentials")
        return True
    readers = f" {request.readers}." if request.readers else ""
    question = f"{script} downloads {', '.join(urls)}. The responses become files of the job.{readers} Fetch them here?"
    return bool(request.ask and request.ask(question))


def _is_hearsay(request: RunRequest, url: str, own_words: str) -> bool:
    """Whether only the providers name the server. Where private servers may be asked, the whole address counts."""
    named = url if request.fetch == "anywhere" else "/".join(url.partition("?")[0].split("/")[:3])
    return not re.search(rf"{re.escape(named)}(?![\w.:-])", own_words)


def _list_fetched(downloads: Mapping[str, bytes]) -> list[str]:
    return [line.split("\t")[2] for line in downloads.get(INDEX, b"").decode().splitlines()]


def _fetch_all(request: RunRequest, urls: Sequence[str]) -> dict[str, bytes]:
    from quorate.client.drafting.http_fetch import fetch  # ssl and http.client are slow to import

    files = {INDEX: b"", **request.downloads}
    for url in urls:
        fetched = _list_fetched(files)
        if url in fetched:  # an earlier address has redirected to it
            continue
        room = INPUT_BYTES_MAX - sum(map(len, files.values()))
        if room < 0:
            raise UnsentFiles(
                "the downloads do not fit into a job: the files that the script fetches from the web are too large",
                fix="download them, and use `quorate data add`",
            )
        responses = fetch(url, room, allows_private=request.fetch == "anywhere")
        if any("?" in response.url for response in responses[1:]):
            said = f"{some([url])} redirects to a URL with a query, which may contain an access token"
            request.note(ImportantNote(f"{said}; providers and the readers of a bundle see that URL"))
        last = len(fetched) + len(responses)
        for number, response in enumerate(responses, len(fetched) + 1):
            files[INDEX] += f"{number}\t{last}\t{response.url}\n".encode()
            files[f"{SENT_DOWNLOADS}/{number}.head"] = response.head
            files[f"{SENT_DOWNLOADS}/{number}.body"] = response.body
    return files
