"""Runs the shell lines and script cells of a notebook.

IPython would poll a terminal for the former, and read the latter in a thread. Either would make each run differ.
"""
# mypy: disable-error-code="import-not-found"

import os
import re
import shlex
import subprocess
import sys
from importlib.util import find_spec
from typing import Any

from IPython import get_ipython
from IPython.core import interactiveshell
from IPython.core.error import UsageError
from IPython.utils.process import arg_split

from . import PACKAGES, ipython_outputs

_INSTALLERS = ("pip", "conda", "mamba", "micromamba", "uv")
_INSTALL = re.compile(r"\s*(?:\S*python[\d.]* -m |uv )?(?:pip3?|conda|mamba|micromamba) (?:-q\w* )?install (.*)")
_OPTIONS_WITH_VALUE = ("-r", "-c", "--channel", "-p", "--prefix")
_CONDA_AFFIXES = re.compile(r"^py(thon)?_?|_(base|core|cpu|python)$")
"""With these, conda's name of a package differs from that of its distribution."""
_REQUIREMENT = re.compile(r"(?:conda-forge::)?([a-zA-Z][\w.-]*|\d+[a-zA-Z][\w.-]*)")
_UPPER_BOUND = re.compile(r"<|(?<![>!])=")
_READ_BY_CLIENT = re.compile(
    r"(?m)^[ \t]*[!%]?\s*(?:(?:python3?|\{sys\.executable\}) -m |uv )?(?:pip3?|conda|mamba|micromamba) (.*)"
)
"""The client has locked the versions in such a line, or the user has accepted the nearest ones."""


def install(shell: Any) -> None:
    interactiveshell.system = _run_line
    for name in _INSTALLERS:
        shell.register_magic_function(lambda line, name=name: shell.system(f"{name} {line}"), "line", name)
    magics = shell.find_cell_magic("script").__self__
    magics.shebang = _script_runner(shell, magics.shebang)  # `%%bash` and its kind call this attribute
    shell.register_magic_function(magics.shebang, "cell", "script")


def _run_line(command: str) -> int:
    """Return the exit code. In Jupyter, the command writes to a terminal, which ends each line with CR and LF."""
    installation = _INSTALL.fullmatch(command)
    if installation:
        _require_packages(shlex.split(installation[1], comments=True))
        return 0
    pipes: Any = {"stdin": subprocess.DEVNULL, "stdout": subprocess.PIPE, "stderr": subprocess.STDOUT}
    process: Any = subprocess.Popen(command, shell=True, **pipes)
    with process:
        for line in process.stdout:
            text = line.decode(errors="replace")
            ipython_outputs.print_each(to_job=text, to_cell=text.replace("\n", "\r\n"))
    return int(process.returncode)


def _require_packages(words: "list[str]") -> None:
    """The client has put the packages into the job, unless the text of the cell did not show them."""
    folders = [folder for folder in sys.path if folder.startswith(("/usr/", PACKAGES)) and os.path.isdir(folder)]
    entries = [entry for folder in folders for entry in os.listdir(folder) if entry.endswith("-info")]
    installed = {_normalise(entry.partition("-")[0]) for entry in entries} | {"pip"}
    releases = {_normalise(entry.rpartition(".")[0]) for entry in entries}
    cell = get_ipython().history_manager.input_hist_raw[-1].replace("\\\n", "")
    locked_text = " ".join(_READ_BY_CLIENT.findall(cell))
    for at, word in enumerate(words):
        found = _REQUIREMENT.match(word)
        if found and not (at and words[at - 1] in _OPTIONS_WITH_VALUE):
            name = _normalise(found[1])
            is_present = installed & {name, _CONDA_AFFIXES.sub("", name), f"{name}_python"} or find_spec(name)
            is_same_release = _normalise(name + "-" + word.partition("==")[2]) in releases
            has_version = is_same_release or word in locked_text or not _UPPER_BOUND.search(word)
            if not (is_present and has_version):
                raise UsageError(f"a job cannot install {word} while it runs; fix: write a line %pip install {word}")


def _normalise(name: str) -> str:
    return re.sub(r"[-_.]+", "_", name).lower()


def _script_runner(shell: Any, original: Any) -> Any:
    def run_script(line: str, cell: str) -> None:
        options, words = original.parser.parse_known_args(arg_split(line, posix=True))
        if options.bg:
            original(line, cell)
            return
        script = cell if cell.endswith("\n") else cell + "\n"
        pipes: Any = {"stdout": subprocess.PIPE, "stderr": subprocess.PIPE}
        ended = subprocess.run(words, input=script.encode(), **pipes)
        for variable, stream, content in (
            (options.out, sys.stdout, ended.stdout),
            (options.err, sys.stderr, ended.stderr),
        ):
            if variable:
                shell.user_ns[variable] = content.decode(errors="replace")
            else:
                stream.write(content.decode(errors="replace"))
        if ended.returncode and getattr(options, "raise_error", False):  # IPython has this option since release 7
            raise subprocess.CalledProcessError(ended.returncode, script.encode())

    return run_script
