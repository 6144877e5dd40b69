"""A text under proof spot, for a buyer whose machine has the model."""

import asyncio
import json
from pathlib import Path

import pytest
from tests.support.commands import quorate

from quorate import Job
from quorate.client.local.local_run import check_here

pytestmark = pytest.mark.slow

MODEL, QUESTION, SHORT = "smollm2-135m", "What is the capital of France?", "max_tokens=8"


def test_one_pass_confirms_the_honest_text_and_no_other(models_home: Path) -> None:
    done = quorate(models_home, "run", MODEL, QUESTION, "--arg", SHORT, "--proof", "spot", "--one-in", "1")
    assert "checked by one pass of this machine" in done.stderr.splitlines()[-1]
    assert "Paris" in done.stdout

    data = json.dumps({"messages": [{"role": "user", "content": QUESTION}]}).encode()
    draft = Job.builder().function(MODEL, SHORT, data=data).proof("spot").build()
    ran, is_confirmed = asyncio.run(check_here(draft, "", done.stdout.replace("Paris", "Lyon").encode()))
    assert not is_confirmed
    assert b"Paris" in ran.elements[0].written
