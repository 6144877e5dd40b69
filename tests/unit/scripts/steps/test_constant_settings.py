"""No word in a native script chooses the settings that the script can notice."""

import os

import pytest
from tests.support.programs.scripts import write

from quorate.client.drafting import native_packing
from quorate.client.drafting.request_to_job import RunRequest, builder_of
from quorate.client.drafting.runtime_choice import packed_draft
from quorate.execute.native import host_requirements
from quorate.execute.native.edition_starter import settings_of
from quorate.execute.native.program import NO_PACKAGES
from quorate.model.runs.run_settings import FileTime
from quorate.model.runs.workspace import RunInput
from quorate.model.serialization.codec import decode
from quorate.scripts.steps.job_packages import LockedPackages

TIME_NS = 1_300_000_000 * 10**9


@pytest.fixture(autouse=True)
def project(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.delenv(host_requirements.VARIABLE, raising=False)
    monkeypatch.setattr(native_packing, "lock_packages", lambda needs, note: LockedPackages(NO_PACKAGES))


def settings_for(code, **options):
    write({"job.py": code, "data.txt": "1"})
    for name in ("job.py", "data.txt"):
        os.utime(name, ns=(0, TIME_NS))
    draft = builder_of(RunRequest(program="job.py", files=["data.txt"], runtime="native", seed=1, **options)).build()
    return settings_of(decode(packed_draft(draft, draft.lanes.native.pack()).input, RunInput).workspace)


def test_a_comment_changes_neither_times_nor_observers():
    plain = settings_for("print(1)\n")
    assert FileTime("data.txt", TIME_NS) in plain.file_times
    assert settings_for("print(1)  # without tarfile, cpu_count, environ or uuid\n") == plain


def test_a_public_job_gets_no_times():
    assert settings_for("print(1)  # tarfile\n", public=True).file_times == ()
