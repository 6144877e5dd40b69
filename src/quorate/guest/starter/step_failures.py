"""Says why a step has failed. A step that lacked a package, a program or the network fails even if it ignores that."""

import os

from .environment_tools import BUILD_FAILED

LICENSED_FIX = "run that part yourself, and let the other steps read its results as data"
_OTHER_COMPILERS = ("clang", "clang++", "f77", "f95", "icc", "icpc", "ifort")
_LICENSED = {
    **dict.fromkeys(("stata", "stata-mp", "stata-se", "xstata"), "Stata"),
    "matlab": "MATLAB",
    "mplus": "Mplus",
    "sas": "SAS",
}
_DOWNLOADERS = ("curl", "wget")
_INSTALLERS = ("pip", "pip3", "conda", "mamba", "micromamba", "uv", "poetry", "pipenv", "pdm", "apt", "apt-get", "sudo")
_R_KINDS = ("r", "r_markdown", "r_notebook")
_PROBES_OF_R = ("timedatectl", "lscpu", "fc-list", "sysctl", "ldconfig", "lsb_release", "hostname", "free", "ps")
"""R and its packages ask these about the machine, and do without."""
_SKIP = "or accept the result with --allow missing-packages"
_SEND_DOWNLOAD = "download the file beforehand, and let the step read it"


def lack_of(kind: str, is_command: bool, entries: "list[tuple[str, str]]") -> str:
    """Return what the step lacked and the fix, or an empty string. `entries` are its part of the journal. They are
    sorted, because parallel processes append in any order. A Python step gets only a note about a missing program."""
    environments = sorted({text for name, text in entries if name == "environment"} - {"base"})
    if environments[1:]:
        return f"enters the environments {' and '.join(environments)}, but a job has one; fix: run a job for each"
    if ("refusal", BUILD_FAILED) in entries:  # what is missing afterwards follows from this
        return BUILD_FAILED
    # The name of a host says more than the death that follows.
    for name, text in sorted(entries, key=lambda entry: (entry[0] == "K", entry)):
        if name == "K":
            return f"needs the network in {text}, but a job has none; fix: {_SEND_DOWNLOAD}"
        if name == "refusal":
            return text
        if name == "kernel":
            fix = "choose the kernel python3 in the notebook or in the command that runs it"
            return f"needs the Jupyter kernel {text}, which the job lacks; fix: {fix}, {_SKIP}"
        if name == "kernel_option":
            return f"passes {text} to a Jupyter kernel, which a job does not support; fix: remove it, {_SKIP}"
        if name == "python_package":
            fix = "install its package and activate that environment, or add it to requirements.txt"
            return f"needs the Python module {text}, which the job lacks; fix: {fix}, {_SKIP}"
        if name == "r_package":
            fix = f"if the job does not run again with it, add library({text}) to the script"
            return f"needs the R package {text}, which the job lacks; fix: {fix}, {_SKIP}"
        if name == "N" and is_command:
            return f"tried to reach {text}, but a job has no network; fix: {_SEND_DOWNLOAD}"
        if name == "X" and is_command and not (kind in _R_KINDS and os.path.basename(text) in _PROBES_OF_R):
            return _lack_of_program(text)
    return ""


def _lack_of_program(path: str) -> str:
    name = os.path.basename(path)
    if name in _OTHER_COMPILERS:
        return f"needs the compiler {name}, but a job has gcc, g++ and gfortran; fix: name one, as in make CC=gcc"
    if name == "biber":
        return "runs biber, which a job does not have; fix: load biblatex with the option backend=bibtex"
    if name.lower() in _LICENSED:
        return f"runs {_LICENSED[name.lower()]}, which needs a licence, so a job cannot have it; fix: {LICENSED_FIX}"
    if name == "nvidia-smi":
        return f"looks for a GPU (CUDA), which a job does not have; fix: remove that command, {_SKIP}"
    if name == "nvcc":
        return "compiles for a GPU, which a job does not have; fix: build the program for the CPU"
    if name in _DOWNLOADERS:
        return f"runs {name}, but a job has no network; fix: {_SEND_DOWNLOAD}"
    if name in _INSTALLERS:
        fix = "remove that command, and name the packages in requirements.txt or environment.yml"
        return f"runs {name}, but a job gets its packages before it starts; fix: {fix}"
    is_own = "/" in path and not os.path.realpath(path).startswith(("/usr/", "/bin/", "/tmp/.environment/"))
    fix = "install it in a conda environment and activate that, or add its package to environment.yml"
    fix = "send it with --file, and check its first line" if is_own else fix
    return f"needs the program {path}, which the job lacks; fix: {fix}, {_SKIP}"


def report(number: int, step_count: int, name: str, code: int, lack: str) -> None:
    """Write the line that ends the log of a failed job. `number` counts from 0."""
    subject = f"step {number + 1} of {step_count} ({name})" if step_count > 1 else name
    line = f"quorate: {subject} {lack or f'failed with exit code {code}'}"
    os.write(2, os.fsencode("".join(letter if letter.isprintable() else "?" for letter in line) + "\n"))
