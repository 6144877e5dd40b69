"""A shell script may enter the project's environment, and a run tells which modules the user's code has missed."""

import pytest
from tests.support.programs.scripts import run_script, write

pytestmark = pytest.mark.slow

PROJECT = {
    "pyproject.toml": '[project]\nname = "study"\nversion = "1"\n',
    "requirements.txt": "",
    ".venv/pyvenv.cfg": "",
    ".venv/bin/activate": "exit 3",
    "a.py": "import importlib\ntry:\n    importlib.import_module('pl' + 'ugin')\nexcept ImportError:\n    print('ran')",
}
PASSING = """set -eu
uv sync --frozen
eval "$(conda shell.bash hook)"; conda activate study
source .venv/bin/activate
python -m pip install -q -r requirements.txt
uv run --no-dev .venv/bin/python a.py
"""


def test_commands_that_enter_the_environment_pass_and_leave_no_files():
    write({**PROJECT, "all.sh": PASSING})
    element, log = run_script("all.sh", "native", needed="send")
    assert (element.status, element.written, log, dict(element.files)) == ("success", b"ran\n", "", {})
    assert b".venv" not in element.record
    assert b"imports\0plugin\0" in element.record


def test_commands_that_ask_for_more_fail_the_step_even_if_it_ignores_them():
    commands = ("uv run --with rich true", "pip install rich", "pip install -r other.txt", "uv run -p 3.8 true")
    write({**PROJECT, "all.sh": "".join(f"{command}; echo $?\n" for command in commands)})
    element, log = run_script("all.sh", "native", needed="send")
    assert element.status != "success"
    assert element.written == b"127\n" * len(commands)
    assert "but a job gets its packages before it starts" in log
