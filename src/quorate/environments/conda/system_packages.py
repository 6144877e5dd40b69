"""Classifies the conda packages that are neither for Python nor for R: programs, compilers and libraries."""

from __future__ import annotations

import re
from collections.abc import Sequence

from quorate.environments.conda.requirement import Requirement
from quorate.files.file_formatting import some

EXPORT_LIBRARIES_MIN = 3
SHELL_TOOLS = ("diffutils", "findutils", "gawk", "make", "tar", "which")
"""Packages that shell scripts assume to exist, and that the native runtime's root file system lacks."""
PROGRAMS_OF_SHELL_TOOLS = ("awk", "cmp", "diff", "find", "gawk", "make", "tar", "which", "xargs")
_PROGRAMS_OF_PACKAGE = {
    "bc": "bc dc",
    "cmake": "cmake",
    "datamash": "datamash",
    "dos2unix": "dos2unix unix2dos",
    "duckdb-cli": "duckdb",
    "file": "file",
    "gettext": "envsubst",
    "ghostscript": "gs ps2pdf",
    "gnuplot": "gnuplot",
    "graphviz": "dot neato",
    "imagemagick": "convert magick mogrify montage",
    "jq": "jq",
    "libiconv": "iconv",
    "m4": "m4",
    "miller": "mlr",
    "moreutils": "sponge",
    "octave": "octave octave-cli",
    "p7zip": "7z 7za",
    "pandoc": "pandoc",
    "parallel": "parallel",
    "patch": "patch",
    "perl": "perl",
    "pigz": "pigz unpigz",
    "poppler": "pdftotext pdftoppm pdfinfo pdfunite",
    "quarto": "quarto",
    "ripgrep": "rg",
    "rsync": "rsync",
    "sqlite": "sqlite3",
    "tree": "tree",
    "typst": "typst",
    "unzip": "unzip",
    "util-linux": "column rev hexdump getopt",
    "xz": "xz unxz xzcat",
    "zip": "zip",
    "zstd": "zstd unzstd zstdcat",
}
PACKAGE_OF_PROGRAM = {program: name for name, programs in _PROGRAMS_OF_PACKAGE.items() for program in programs.split()}
COMPILER_PROGRAMS = frozenset({"cc", "gcc", "c++", "g++", "gfortran"})

_COMPILERS = re.compile(
    r"(sysroot|kernel-headers|binutils|gcc|gxx|gfortran|ld|clang(xx)?|lib(gcc|stdcxx)-devel)(_impl|_bootstrap)?_\w+-\w+"
    r"|libsanitizer|binutils|gcc|gxx|gfortran|clang(xx)?(-\d+)?|compilers|(c|cxx|fortran)-compiler|conda-gcc-specs"
)
_OF_OTHER_SYSTEMS = re.compile(
    r"appnope|appscript|python\.app|pyobjc.*|libcxx(abi|-devel)?|cctools.*|ld64.*|tapi|sigtool|compiler-rt.*|xlwings"
    r"|vc|vc\d+_runtime|vcomp\d+|vs\d+_(runtime|win-64)|ucrt|m2w?(64)?-.*|msys2-.*|pywin32.*|pywinpty|winpty|wincertstore"
    r"|win_inet_pton|win_unicode_console|win32_setctime|icc_rt|comtypes|menuinst|\w+_shortcut|pyreadline3?|libwinpthread"
)
_OF_ANACONDA = re.compile(
    r"anaconda([-_].*)?|_anaconda_depends|navigator-updater|conda([-_].*)?|_\w+_(mutex|select)|_r-mutex|_ipyw_jlab_nb_ext_conf"
    r"|mkl([-_].*)?|intel-openmp|intel-cmplr-lib-rt|blas|numpy-base|python_abi|pip|wheel"
)
_LIBRARIES = re.compile(
    r"lib(?!rosa|pysal|cst|gdal|geos|svm|linear|xgboost|torch|sass|clang$|arrow|rdkit)[\w.-]+|xorg-.*|xcb-.*|fonts?-.*"
    r"|aws-(c-.*|checksums|crt-cpp|sdk-cpp)|azure-.*-cpp|(gst|qt|llvm)(-.*)?|qt[56]?-main|gstreamer|glib(-tools)?|gtk\d"
    r"|ca-certificates|openssl|ncurses|readline|tk|tktable|bwidget|xz(-.*)?|zlib(-ng)?|bzip2|zstd|lz4-c|lzo|snappy|sqlite"
    r"|icu|jpeg|openjpeg|giflib|lcms2|lerc|jbig|jxrlib|freetype|fontconfig|fribidi|graphite2|harfbuzz|cairo|pango|pixman"
    r"|expat|pcre2?|dbus|krb5|keyutils|cyrus-sasl|openldap|curl|c-ares|gettext(-tools)?|yaml|zeromq|tzdata|tbb(-devel)?"
    r"|openblas|brotli-bin|blosc|c-blosc2|gmp|mpfr|mpc|isl|nspr|nss|mysql(-common|-libs)?|alsa-lib|pulseaudio.*|attr|lame"
    r"|mpg123|pthread-stubs|wayland|xkeyboard-config|double-conversion|qhull|hdf[45]|unixodbc|jack|gdk-pixbuf|atk-1\.0"
)


def is_compiler(name: str) -> bool:
    return bool(_COMPILERS.fullmatch(name))


def is_for_other_system(name: str) -> bool:
    """Return whether the package exists only to make programs run on macOS or Windows."""
    return bool(_OF_OTHER_SYSTEMS.fullmatch(name))


def is_unusable(name: str) -> bool:
    """Return whether the package is for another system, or is clang: only programs that gcc links are deterministic."""
    return (name.startswith("clang") and is_compiler(name)) or is_for_other_system(name)


def is_system_package(name: str) -> bool:
    """Return whether the package is a compiler, a system library, or specific to Anaconda or another system."""
    return any(pattern.fullmatch(name) for pattern in (_COMPILERS, _OF_OTHER_SYSTEMS, _OF_ANACONDA, _LIBRARIES))


def is_well_known_program(name: str) -> bool:
    return name in _PROGRAMS_OF_PACKAGE or name in (*SHELL_TOOLS, "bash", "coreutils", "git", "grep", "sed", "wget")


def is_program_or_library(name: str) -> bool:
    return is_system_package(name) or is_well_known_program(name)


def is_export(requirements: Sequence[Requirement]) -> bool:
    """Return whether conda seems to have exported the list. People do not pin several system libraries by hand."""
    return sum(one.is_exact and bool(_LIBRARIES.fullmatch(one.name)) for one in requirements) >= EXPORT_LIBRARIES_MIN


def without_system_packages(requirements: Sequence[Requirement]) -> tuple[list[Requirement], list[str]]:
    """Drop the system packages from an exported environment, and return the other requirements and a warning.

    They were built for Anaconda or for another system, so conda-forge's builds for Linux cannot link against them.
    """
    dropped = [one for one in requirements if one.need == "declared" and is_system_package(one.name)]
    kept = [one for one in requirements if one not in dropped]
    kept += [Requirement(one.name, need="optional") for one in dropped if is_well_known_program(one.name)]
    names = sorted((one.name for one in dropped), key=lambda name: "mkl" not in name and "blas" not in name)
    warnings = [
        f"{one.source} was exported from Anaconda's builds or on another system, so conda-forge's builds for Linux "
        f"bring their own system libraries in place of {some(names, 3)}"
        for one in dropped[:1]
    ]
    return kept, warnings
