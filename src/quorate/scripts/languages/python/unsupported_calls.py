"""Lists what a script cannot do in a runtime, and what works instead.

Each obstacle is recognised by the calls in a script, and by the last lines of its log.
"""

from __future__ import annotations

import re
import sys
from typing import NamedTuple

from quorate.environments.projects.own_modules import advice_on_own
from quorate.execute.runtimes.published import published


class Obstacle(NamedTuple):
    """An operation that a script cannot perform in a runtime, and what works instead.

    `names` is a pattern for the qualified names of calls and modules. `logged` is a pattern for the error message in
    the log, followed by the traceback frame that raised it. The pattern `(?!)` never matches.
    """

    what: str
    instead: str
    names: str
    logged: str
    holds_natively: bool = False  # whether it applies to a native script too, and not only in WebAssembly


JPEG = Obstacle(
    "Pillow in the runtime has no JPEG",
    "use PNG, or a Go or Rust program",
    r"(?!)",
    r"(?i:coder jpeg not available|cannot identify image file .*\.jpe?g|KeyError: 'JPEG')",
)
NARROW = Obstacle(
    "sizes, and the integers inside libraries, have 32 bits in the runtime",
    "create arrays with dtype=np.int64, and keep sizes below 2**31",
    r"(?!)",
    r"out of bounds for int32|too large to convert to C long|to int32 is not supported|convert to C ssize_t",
)
OBSTACLES = (
    Obstacle(
        "the runtime has no pyarrow, so no Parquet or Feather",
        "use CSV, SQLite or .npy, such as pd.read_parquet(FILE).to_csv(...) on this machine",
        r".*\.(read|to)_(parquet|feather|orc)|pyarrow|fastparquet",
        r"^(Import|ModuleNotFound)Error: (?s:.*?)(pyarrow|fastparquet)",
    ),
    Obstacle(
        "threads take turns in a job, and this one cannot pause in a comprehension, a generator, a special method or "
        "a library",
        "wait in a plain loop of the thread's own function",
        r"(?!)",
        r"this one cannot pause",
    ),
    Obstacle(
        "the script waits for something that no thread or process will ever do",
        "stop the workers, such as with a last item in their queue, or give the wait a timeout",
        r"(?!)",
        r"no thread or process will ever do",
    ),
    Obstacle(
        "a job cannot start this kind of thread",
        "use threading.Thread with a function of your own, or a pool",
        r"_thread\.start_new_thread",
        r"can't start new thread|thread is not supported",
    ),
    Obstacle(
        "a job cannot start operating system processes",
        "use multiprocessing.Pool for Python functions; other programs need --container",
        r"subprocess\.(run|Popen|call|check_\w+|get\w*output)|os\.(system|fork|popen|exec[lv]\w*|spawn\w+)"
        r"|asyncio\.create_subprocess_\w+",
        r"not support processes|'_?multiprocessing[.']|_posix(subprocess|shmem)"
        r"|'os' has no attribute '(fork|system|pipe)'",
    ),
    Obstacle(
        "the runtime has no ssl, and a job has no network",
        "use --runtime native with --fetch, or download on this machine and send the file with --file",
        r"http\.client\.HTTPSConnection|httpx(\.\w+)?|urllib3\.(request|PoolManager)",
        r"(?!)",
    ),
    Obstacle(
        "a job has no sockets and no network",
        "download on this machine, and send the file with --file",
        r"(?!)",
        r"URLError|gaierror|NameResolution|'_?socket' has no attribute"
        r"|^(OS|Permission)Error(?s:.*)\n  File \".*\bsocket\.py",
        holds_natively=True,
    ),
    Obstacle(
        "SQLite cannot open a file that is missing, damaged or in WAL mode",
        'run sqlite3 FILE "pragma journal_mode=delete" on this machine, and send the file with --file',
        r"(?!)",
        r"unable to open database file|file is not a database",
    ),
    Obstacle("a job cannot map files into memory", "read them instead", r"(?!)", r"mmap is unavailable"),
    Obstacle(
        "a job has only the directories of the files that you send",
        "let the script create the directory with os.makedirs",
        r"(?!)",
        r"into a non-existent directory",
        holds_natively=True,
    ),
    Obstacle(
        "a job cannot prompt you for input",
        "supply its input with < FILE",
        r"(?!)",
        r"EOF when reading a line",
        holds_natively=True,
    ),
    Obstacle(
        "an array must be smaller than 2 GiB in the runtime", "process the data in parts", r"(?!)", r"array is too big"
    ),
    JPEG,
    NARROW,
    Obstacle(
        "numpy counts and indexes with 32 bits in the runtime",
        "convert that array with .astype(np.intp)",
        r"(?!)",
        r"Cannot cast .*dtype\('int64'\) to dtype\('int32'\)",
    ),
    Obstacle(
        "the script calls itself too deeply",
        "end the recursion, or use a loop",
        r"(?!)",
        r"^RecursionError",
        holds_natively=True,
    ),
)
GPU = Obstacle(
    "the script needs a GPU (CUDA), which a job does not have",
    "let it compute on the CPU, or run that part yourself and let the other steps read its results as data",
    r"(?!)",
    r"not compiled with CUDA|no NVIDIA driver|No CUDA GPUs|\bCUDA (driver|device|error)|CUDARuntimeError"
    r"|CudaSupportError|libcu(da|dart|blas|dnn)\.so|no CUDA-capable|Unknown backend:? '?(gpu|cuda)",
)
NATIVE_OBSTACLES = (
    GPU,
    *(obstacle for obstacle in OBSTACLES if obstacle.holds_natively),
    Obstacle("the script has too many files open", "close each when it is done", r"(?!)", r"Too many open files"),
    Obstacle("a job cannot open this database", "send the file with --file", r"(?!)", r"unable to open database file"),
)
WITHOUT_STARTER = (
    Obstacle(
        "a step cannot start threads or processes",
        "use a plain loop",
        r"threading\.(Thread|Timer)|concurrent\.futures\.(Thread|Process)PoolExecutor"
        r"|multiprocessing(\.(\w+\.)?(\w*Pool|Process|Manager))?",
        r"(?!)",
    ),
    Obstacle(
        "a job has no sockets and no network",
        "download on this machine, and send the file with --file",
        r"socket\.(socket|create_\w+)|urllib\.request\.url(open|retrieve)|http\.client\.HTTPConnection"
        r"|requests\.(get|post)|sklearn\.datasets\.fetch_\w+",
        r"(?!)",
    ),
    Obstacle("asyncio needs a socket, and a step has none", "call plain functions instead", r"asyncio\.run", r"(?!)"),
)
"""Obstacles that the starter, Quorate's startup code in a job, removes or records. A clause's step runs without it."""


def obstacle_named(name: str, among: tuple[Obstacle, ...] = OBSTACLES) -> Obstacle | None:
    return next((obstacle for obstacle in among if re.fullmatch(obstacle.names, name)), None)


def where_to_get(module: str) -> str:
    """Return the fix for a module that a runtime lacks."""
    for known in published():
        if module in known.modules:
            return f"--runtime {known.name} has it"
    if module in sys.stdlib_module_names:
        return "do without it, or use --container"
    if own := advice_on_own(module):
        return own
    return "install its package here, or list it in a `# /// script` block; a compiled one needs --container"


def advice_for(log: bytes, *, is_native: bool = False) -> str:
    """Return one line of advice on the error that ended a script, or "" if its log shows no known cause."""
    _, traced, end = log[-16_000:].decode(errors="replace").rpartition("Traceback (most recent call last)")
    if not traced:
        return ""
    # Traceback frames are indented, and the error's first line is not. Its further lines may be indented.
    lines = re.sub(r"(?m)^ +\| ", "", end).split("\n")[1:]  # strip the margin of an exception group
    first = next((place for place, line in enumerate(lines) if line[:1].strip() and line != "..."), len(lines))
    places = [line for line in lines[:first] if line.startswith("  File ")]
    end = "\n".join(["\n".join(lines[first:])[:1500], *places[-1:]])
    if end.startswith("FileNotFoundError"):  # the rest is the user's file name, which could match any pattern
        return ""
    for obstacle in NATIVE_OBSTACLES if is_native else OBSTACLES:
        if re.search(obstacle.logged, end):
            return f"{obstacle.what}: {obstacle.instead}"
    missing = re.search(r"ModuleNotFoundError: No module named '(\w{1,60})'", end)
    if is_native and (missing or re.match(r"(Import|ModuleNotFound)Error: (?s:.*)(install|required)", end)):
        what = f"no module {missing[1]}" if missing else "only the packages that the script names"
        return f"the job has {what}: import the missing one at the top of the script"
    return f"the runtime has no module {missing[1]}: {where_to_get(missing[1])}" if missing else ""
