"""Drafts the segments of a chain: the first from an ordinary draft, and each later one from the result before it."""

from __future__ import annotations

import dataclasses
import posixpath
from collections.abc import Sequence
from hmac import compare_digest

from msgspec.structs import replace

from quorate.client.draft import Draft, select_large_entries
from quorate.client.keys.sealing import Parties, quoted_core
from quorate.client.results.array_elements import packed, with_workspace
from quorate.crypto.data_sealing import uses_of
from quorate.crypto.segment_links import tag_input
from quorate.errors import BadCommitment, InvalidField
from quorate.execute.kind import build_segment_refusal
from quorate.jobs.admission import require_possible_segment
from quorate.model.claim import Vote
from quorate.model.job_parts.dataset import DataSet
from quorate.model.runs.large_files import LocalFile
from quorate.model.runs.output import Output
from quorate.model.runs.segments import build_input_filter, next_input
from quorate.model.runs.workspace import NO_WORKSPACE, RUN_INPUT, RunInput, Segment
from quorate.model.serialization.codec import decode, encode
from quorate.model.units import DIGEST_BYTES, Digest, Millis, NodeId

RESERVED_EXIT_CODES = (1, 126, 127, 137)
"""Shells and runtimes end a failed run with these, possibly without its files. A chain would then lose its state."""
_ZEROS = bytes(DIGEST_BYTES)


def draft_first_segment(draft: Draft, exit_code: int, key: bytes, *, keeps_symlinks: bool = False) -> Draft:
    """Return the draft of a single run as segment 1 of a chain. Raises a UserError if it cannot be one.

    `exit_code` asks for another segment. `key` has 32 random bytes, and is part of the draft's fingerprint. The draft
    can be fitted before or afterwards.
    """
    if type(exit_code) is not int or not 1 <= exit_code <= 255 or exit_code in RESERVED_EXIT_CODES:
        raise InvalidField(
            f"the exit code {exit_code!r} cannot ask for another segment",
            field="checkpoint_exit_code",
            limit="2 to 255, except 126, 127 and 137, which report failures",
            fix="have the program exit with another code, such as 85",
        )
    for is_given, what in (
        (draft.model or draft.vote or draft.split, "a model"),
        (draft.continues, "a job that resumes a preempted one"),
        (draft.input_media not in ("", RUN_INPUT), "a job whose input has a media type"),
    ):
        if is_given:
            raise build_segment_refusal(what)
    first = dataclasses.replace(draft, segment=1, input_media=RUN_INPUT)
    require_possible_segment(quoted_core(first, Parties(Digest(_ZEROS), NodeId(_ZEROS), NodeId(_ZEROS)), Millis(0)))
    given = decode(draft.input, RunInput) if draft.input_media else RunInput(NO_WORKSPACE, (), (draft.input,))
    segment = Segment(number=1, exit_code=exit_code, key=key, carried=(), digests=())
    segment = replace(segment, keeps_symlinks=keeps_symlinks, kept_folders=_list_kept_folders(draft))
    workspace = replace(given.workspace, segment=segment, tree=None)
    content = with_workspace(packed(draft.private, given.inputs), workspace, given.arguments)
    return dataclasses.replace(first, input=content, named_choices=select_large_entries(draft.named_choices))


def _list_kept_folders(draft: Draft) -> tuple[str, ...]:
    if not (draft.request and draft.request.kept_folders):
        return ()
    if not draft.request.container:
        fix = "omit it: a script's tmp/ and resume/ pass on anyway, and a module must use another directory"
        raise InvalidField("this option applies only to containers", field="keep-dir", fix=fix)
    return tuple(sorted(set(map(posixpath.normpath, draft.request.kept_folders))))


def draft_next_segment(
    draft: Draft, output: Output, state: DataSet | None = None, local_state: Sequence[LocalFile] = ()
) -> Draft:
    """Return the segment that follows `draft`, which has ended with `output`. Raises what `next_input` raises.

    On a network, `draft` must have the input that was sealed, so its local files must be data sets already, and `state`
    is the data set of the result's large files. For a local run, `local_state` has those files instead.
    """
    given = decode(draft.input, RunInput)
    assert given.workspace.segment is not None
    following = next_input(given, output, state)
    stays = build_input_filter(given.workspace.segment, output)
    assert following.workspace.segment is not None
    carried = set(following.workspace.segment.carried)
    local_files = [file for file in draft.local_files if stays(file.path)]
    local_files += [file for file in local_state if file.path in carried]
    return dataclasses.replace(
        draft,
        segment=draft.segment + 1,
        input=encode(following),
        data=uses_of(following.workspace.data),
        local_files=tuple(sorted(local_files)),
    )


def require_voted_input(following: RunInput, vote: Vote) -> None:
    """Raise BadCommitment unless the members of the previous segment, who agreed on `vote`, voted for this input."""
    if vote.link is None or not compare_digest(vote.link.next, tag_input(following)):
        raise BadCommitment(
            "the input of the next segment is not the one that the providers of the previous segment voted for",
            field="link",
            fix="run the same command again, which repeats the segment",
        )
