"""Makes the programs that a job compiles as repeatable as its packages, or records why they may not be.

gcc prefers a program `real-ld` in COMPILER_PATH to its linker. That one links, and then examines the result.
"""

import os

from . import JOURNAL

FOLDER = "/tmp/.programs/compilers"
_LINKER = r"""#!/bin/bash
words=()
for word; do  # Python up to 3.8 links its extensions with the system's C library, and a job has only the compiler's
    [ "$word" = --sysroot=/ ] || words+=("$word")
done
"{tools}ld" "${words[@]}" -L/usr/local/lib -rpath /usr/local/lib || exit
output=a.out previous=
for word; do
    [[ $word == @* && -f ${word#@} ]] && mapfile -t lines < "${word#@}" && set -- "$@" "${lines[@]}"
done
for word; do
    case $word in -r | --relocatable | --version | --help) exit 0 ;; esac
    [ "$previous" = -o ] && output=$word
    previous=$word
done
[ -f "$output" ] || exit 0
record() { printf '%s\0%s\0' "$1" "${output##*/}" >> {journal}; }
if [ -z "$("{tools}objdump" -h "$output" | grep -F .interp)" ] && [[ " $* " != *" -shared "* ]]; then
    record static_programs  # it starts without the loader that would answer a rewritten cpuid
    exit 0
fi
found=$("{tools}objdump" -dF --no-show-raw-insn "$output" |
    grep -E $'^[0-9a-f]+ <.*File Offset|\t(cpuid|v?(rsqrt|rcp)(14|28)?[ps][sdh])\\b' |
    grep -B1 $'\t' | grep -v '^--$')
while read -r address word rest; do
    if [ "$word" = cpuid ]; then
        printf '\x0f\x0a' | dd of="$output" bs=1 seek=$((16#${address%:} + shift)) conv=notrunc status=none
    elif [[ $word == "<"* ]]; then
        offset=${rest##*0x}
        offset=${offset%??}
        shift=$((16#$offset - 16#$address))
    elif [ -n "$word" ]; then
        is_approximate=yes
    fi
done <<< "$found"
[ -z "$is_approximate" ] || record approximate_programs
"""
"""It writes the same trap for `cpuid` as `determinism/cpuid.py`, whose disassembler a job does not have. `-Ofast` uses
instructions for reciprocals, whose last digits differ between the makers of processors."""


def prepare(names: "list[str]") -> None:
    """`names` are the programs in /usr/local/bin."""
    linkers = [name for name in sorted(names) if name.startswith("x86_64-conda") and name.endswith("-linux-gnu-ld")]
    if not linkers:
        return
    os.makedirs(FOLDER)
    with open(f"{FOLDER}/real-ld", "w") as file:
        file.write(_LINKER.replace("{tools}", f"/usr/local/bin/{linkers[0][:-2]}").replace("{journal}", JOURNAL))
    os.chmod(f"{FOLDER}/real-ld", 0o755)
    for name, folder in (
        ("COMPILER_PATH", FOLDER),
        ("C_INCLUDE_PATH", "/usr/local/include"),
        ("CPLUS_INCLUDE_PATH", "/usr/local/include"),
    ):
        os.environ[name] = ":".join(filter(None, (os.environ.get(name), folder)))
    # Only with these variables does RcppParallel tell rstan that conda-forge's TBB has the new interface.
    if os.path.isdir("/usr/local/lib/R/library/RcppParallel") and os.path.exists("/usr/local/include/tbb/version.h"):
        os.environ.setdefault("TBB_INC", "/usr/local/include")
        os.environ.setdefault("TBB_LIB", "/usr/local/lib")
