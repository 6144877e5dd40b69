"""The refusal for files that a job lacks stays short."""

import pytest
from tests.support.programs.scripts import write

from quorate.errors import UnsentFiles
from quorate.scripts.file_consent import Need, with_needs
from quorate.scripts.job_files import listed
from quorate.scripts.request import RunRequest


@pytest.mark.parametrize("folder", ["", "logs/"])
def test_many_files_that_only_the_providers_name_are_sent_by_their_directory(tmp_path, monkeypatch, folder):
    monkeypatch.chdir(tmp_path)
    names = [*(f"{folder}day-{number}.txt" for number in range(40)), f"{folder}token.txt"]
    write(dict.fromkeys(names, "1"))
    needs = [Need(name, listed([name]), [("file", name)], is_hearsay=True) for name in names]
    with pytest.raises(UnsentFiles) as raised:
        with_needs(RunRequest(program="all.sh", needed="send", command_with=" ".join), "all.sh", needs)
    assert len(raised.value.message) < 500
    assert f"reads {folder}token.txt [keys or credentials], " in raised.value.message
    top = folder.rstrip("/") or "."
    assert raised.value.fix.endswith(f"the rest of their directory, type: --dir {top} --file {folder}token.txt")
    assert {file.path for file in listed(names[-1:], [top])} == set(names)
