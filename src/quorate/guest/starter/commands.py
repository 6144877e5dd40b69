"""Prepares a job for R, shell scripts and make, and starts the steps that are not written in Python."""

import _signal  # type: ignore[import-not-found]  # the module signal is slow to import
import os

from . import append, part, working_folder

CONDA_PREFIX = "/usr/local"
LOCAL_PROGRAMS = f"{CONDA_PREFIX}/bin"
WRAPPERS = "/tmp/.programs"
TEMPORARY = "/tmp/.temporary"
"""Like all of `/tmp/.*`, it stays out of the record and the result."""
MAKE_WRAPPER = """#!/bin/bash
exec -a make {make} {before} "$@" {after}
"""
"""With the name `make`, `$(MAKE)` leads to the wrapper again."""
PANDOC_WRAPPER = r"""#!/bin/bash
{ messages=$(/usr/local/bin/pandoc "$@" 2>&1 >&3); } 3>&1
code=$?
[ -z "$messages" ] && exit $code
printf '%s\n' "$messages" >&2
names=$(sed -nE -e 's/.*Could not fetch resource ([^:]*).*/\1/p' -e 's/.*File (.*) not found in resource path.*/\1/p' \
    -e 's/^(pandoc: )?(.*): \w+File: does not exist.*/\2/p' <<< "${messages//\'/}")
while read -r name; do [ -e "$name" ]; done <<< "$names"
exit $code
"""
"""pandoc is linked statically, so the shim cannot record the files that it misses. It records those that bash tests."""
QUARTO_WRAPPER = """#!/bin/bash
[[ $1 == render && " $* " != *" --to"* && " $* " != *" -t "* ]] && set -- "$@" --to "$QUORATE_RENDER_TO"
exec /usr/local/bin/quarto "$@"
"""
ACTIVATION = "/usr/local/etc/conda/activate.d"
NOT_ACTIVATED = ("activate-r-base.sh", "activate-which.sh", "libglib_activate.sh", "libxml2-split_activate.sh")
"""Every R job has these scripts, and none needs them. The first one starts R to look for Java."""
NOT_TAKEN = ("PWD", "OLDPWD", "SHLVL", "_", "_CONDA_PYTHON_SYSCONFIGDATA_NAME")
"""Old compilers set the last one for their own Python."""
ACTIVATE = 'for script; do . "$script"; done < /dev/null > /dev/null 2>&1; env -0'
RENDER = "rmarkdown::render(Sys.getenv('_JOB_DOCUMENT'), quiet = TRUE)"
NOT_FOUND = 127


def prepare(file_times: "dict[str, int] | None", has_commands: bool) -> None:
    """Set up the programs that the job has. A Python step may start them too."""
    _activate()
    has_r = os.path.exists(f"{LOCAL_PROGRAMS}/Rscript")
    if has_commands or has_r:
        os.mkdir(TEMPORARY)
        os.environ.setdefault("TMPDIR", TEMPORARY)
    if has_r:
        part("r_startup").install()
    if os.path.exists(f"{LOCAL_PROGRAMS}/pandoc"):
        _add_wrapper("pandoc", PANDOC_WRAPPER)
        os.environ.setdefault("SOURCE_DATE_EPOCH", str(_start_ns() // 10**9))  # or it would read the real clock
    if os.path.exists(f"{LOCAL_PROGRAMS}/make"):
        _wrap_make(remakes_all=not file_times or os.environ.get("QUORATE_ALWAYS_MAKE") == "1")
        _move_into_the_past(file_times or {})
    if os.environ.get("QUORATE_RENDER_TO") and os.path.exists(f"{LOCAL_PROGRAMS}/quarto"):
        _add_wrapper("quarto", QUARTO_WRAPPER)
    if os.path.isdir("/usr/local/texlive"):
        part("latex").prepare()
    if os.path.isdir("/usr/local/lib/gcc"):
        part("compilers").prepare(os.listdir(LOCAL_PROGRAMS))


def _activate() -> None:
    """Take the variables that `conda activate` would set. The user's own variables win."""
    if os.path.isdir(LOCAL_PROGRAMS):
        os.environ.setdefault("CONDA_PREFIX", CONDA_PREFIX)
    names = os.listdir(ACTIVATION) if os.path.isdir(ACTIVATION) else ()
    scripts = [f"{ACTIVATION}/{name}" for name in sorted(names) if name.endswith(".sh") and name not in NOT_ACTIVATED]
    if not scripts:
        return
    reader, writer = os.pipe()
    variables = {"PATH": os.environ["PATH"], "HOME": "/tmp", "CONDA_PREFIX": CONDA_PREFIX}
    words = ["bash", "-c", ACTIVATE, "activate", *scripts]
    child = os.posix_spawn("/usr/bin/bash", words, variables, file_actions=[(os.POSIX_SPAWN_DUP2, writer, 1)])
    os.close(writer)
    with open(reader, "rb") as output:
        entries = os.fsdecode(output.read()).split("\0")[:-1]
    os.waitpid(child, 0)
    for name, _, value in (entry.partition("=") for entry in entries):
        if name not in NOT_TAKEN:
            os.environ.setdefault(name, value)


def _start_ns() -> int:
    return os.stat("/usr").st_mtime_ns  # reading the clock would move it


def _wrap_make(remakes_all: bool) -> None:
    """Wrap make. Without the user's times it must remake all, because all files are then equally old."""
    before = ["--always-make"] if remakes_all else []
    # With this variable, make passes each command to the shell, which records the programs that it lacks.
    before.append("IFS=,")
    # On one core, parallel recipes gain nothing, and the order of their output would split the vote.
    after = "--jobs=1" if os.cpu_count() == 1 else ""
    for name in ("make", "gmake"):
        _add_wrapper(name, MAKE_WRAPPER.format(make=f"{LOCAL_PROGRAMS}/make", before=" ".join(before), after=after))


def _add_wrapper(name: str, script: str) -> None:
    if not os.path.isdir(WRAPPERS):
        os.mkdir(WRAPPERS)
        os.environ["PATH"] = f"{WRAPPERS}:{os.environ['PATH']}"
    with open(f"{WRAPPERS}/{name}", "w") as file:
        file.write(script)
    os.chmod(f"{WRAPPERS}/{name}", 0o755)


def _move_into_the_past(file_times: "dict[str, int]") -> None:
    """Make each sent file older than what the job writes, even if the user's clock is ahead. Their order stays."""
    moved: dict[int, int] = {}
    limit_ns = _start_ns()
    for time_ns in sorted(set(file_times.values()), reverse=True):
        # Many programs compare times as floats or whole seconds, in which a smaller gap would vanish.
        limit_ns = time_ns if time_ns < limit_ns else limit_ns - 10**9
        moved[time_ns] = limit_ns
    for path, time_ns in file_times.items():
        if moved[time_ns] != time_ns and os.path.exists(working_folder.place(path)):
            os.utime(working_folder.place(path), ns=(moved[time_ns], moved[time_ns]))


def execute(kind: str, script: str, arguments: "list[str]") -> None:
    """Run the program of the step in place of this process, so this function does not return."""
    if kind == "r_notebook":
        os._exit(part("r_notebook").run_notebook(script, arguments))
    replace_process([*_command(kind, f"./{script}" if script.startswith("-") else script), *arguments])


def replace_process(words: "list[str]") -> None:
    for number in (_signal.SIGPIPE, _signal.SIGXFSZ):  # Python ignores them, so `sort | head` would complain
        _signal.signal(number, _signal.SIG_DFL)
    try:
        os.execvp(words[0], words)
    except FileNotFoundError:
        append("X", words[0])
        os._exit(NOT_FOUND)


def _command(kind: str, script: str) -> "list[str]":
    if kind == "make":
        return ["make"]
    if kind == "r":
        return ["Rscript", script]
    if kind == "r_markdown":
        os.environ["_JOB_DOCUMENT"] = script  # `Rscript -e` does not keep all characters of its expression
        return ["Rscript", "-e", RENDER]
    return [*_shell_of(script), script]


def _shell_of(script: str) -> "list[str]":
    """Return the shell and the flags that the first line of the script names."""
    try:
        with open(script, "rb") as file:
            line = os.fsdecode(file.readline(256))
    except OSError:  # bash says what is wrong
        line = ""
    words = line[2:].split() if line.startswith("#!") else []
    if words and os.path.basename(words[0]) == "env":
        words = words[2:] if words[1:2] == ["-S"] else words[1:]
    if not words:
        return ["bash"]
    shell = os.path.basename(words[0])
    return ["sh" if shell == "dash" else shell, *words[1:]]
