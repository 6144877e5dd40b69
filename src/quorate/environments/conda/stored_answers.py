"""Stores the solver's answers, so that a job gets the same packages tomorrow, without rattler and without a network."""

from __future__ import annotations

import hashlib
import importlib.util
import os
from collections.abc import Callable
from contextlib import suppress

import msgspec
from msgspec.structs import replace

from quorate.environments.conda.question import Answer, Question
from quorate.environments.stored_json import store_json
from quorate.errors import MissingPackage, UserError
from quorate.execute.packages.conda import MIRROR_VARIABLE
from quorate.files.user_cache import cache_folder

FORMAT = 3
"""Raise this when the same question must get another answer, so that stored answers no longer count."""


def answer_question(question: Question, note: Callable[[str], None], *, remembers: bool = True) -> Answer:
    """Return the stored answer to the question if it `remembers`, or solve it and store the answer.

    Raises a UserError, or a WorldError if the channel does not answer.
    """
    path = cache_folder() / "locks" / f"conda-{_key_of(question)}.json"
    with suppress(OSError, msgspec.MsgspecError, UserError):
        if remembers:
            return msgspec.json.decode(path.read_bytes(), type=Answer)
    answer = _solve(question, note)
    store_json(path, answer)
    return answer


def _solve(question: Question, note: Callable[[str], None]) -> Answer:
    if importlib.util.find_spec("rattler") is None:
        what = "this job needs packages of conda-forge, and the solver for them is not installed"
        raise MissingPackage(what, field="dependencies", fix="run pip install py-rattler")
    from quorate.environments.conda.solving import solve_question

    return solve_question(question, note)


def _key_of(question: Question) -> str:
    """Return the cache key of a question.

    The line on which a script loads a package is left out, so that an edit elsewhere keeps the versions.
    """
    requirements = tuple(
        replace(one, source=one.source if one.version else "", if_missing=one.if_missing and "reported")
        for one in question.requirements
    )
    known = (FORMAT, os.environ.get(MIRROR_VARIABLE, ""), replace(question, requirements=requirements))
    return hashlib.sha256(msgspec.json.encode(known, order="deterministic")).hexdigest()
