"""What a job compiles sees the pinned processor, or the author is told why it may not."""

import pytest
from tests.support.programs.projects import open_author, read_bundle
from tests.support.programs.scripts import write

pytestmark = pytest.mark.slow

VENDOR = """
#include <cpuid.h>
#include <stdio.h>
int main(void) {
    unsigned a, b, c, d;
    __cpuid(1, a, b, c, d);
    printf("%d %d\\n", __builtin_cpu_is("haswell") != 0, __builtin_cpu_supports("avx512f") != 0);
}
"""
ROOT = "#include <math.h>\nint main(int count, char **words) { return 1 / sqrtf(count) > 2; }\n"


@pytest.fixture
def author(capfd, monkeypatch, tmp_path):
    with open_author(capfd, monkeypatch, tmp_path) as opened:
        yield opened


def test_a_job_that_is_seen_to_look_for_a_compiler_gets_one_and_its_program_sees_the_pinned_processor(author):
    write({"Makefile": "seen.txt: probe\n\t./probe > seen.txt\n", "probe.c": VENDOR})
    assert "that run was missing cc" in author.publish("make").err
    assert read_bundle("out/")["seen.txt"] == b"1 0\n"
    assert b"\x0f\x0a" in read_bundle("out/")["probe"]
    assert "was missing" not in author.publish("--force make").err
    author.require_same_rerun()


@pytest.mark.drawn
def test_fortran_and_cpp_run_in_a_later_step(author):
    write({"a.f90": "print '(i2)', 42\nend\n", "b.cpp": '#include <iostream>\nint main() { std::cout << "b"; }\n'})
    write({"build.sh": "set -e\ngfortran a.f90 -o a\ng++ b.cpp -o b\n", "run.sh": "./a && ./b"})
    assert author.publish("build.sh --then run.sh").out == "42\nb"


@pytest.mark.drawn
@pytest.mark.parametrize(
    ("flags", "warning"), [("-Ofast", "root has approximate instructions"), ("-static", "root was linked with -static")]
)
def test_what_cannot_be_pinned_is_reported(author, flags, warning):
    write({"root.c": ROOT, "a.sh": f"gcc {flags} root.c -o root -lm && ./root"})
    assert warning in " ".join(author.publish("a.sh").err.split())
    write({"a.sh": "gcc -O3 root.c -o root -lm && ./root"})
    assert warning not in " ".join(author.publish("a.sh").err.split())


@pytest.mark.drawn
def test_a_well_known_library_is_added_and_another_one_is_named(author):
    source = '#include <stdio.h>\n#include <gsl/gsl_sf.h>\nint main(void) { printf("%g", gsl_sf_fact(4)); }\n'
    write({"a.c": "#include <rare/rare.h>\n", "a.sh": "gcc a.c -lgsl -lgslcblas -o /tmp/.a && /tmp/.a"})
    author.refuse("a.sh", "did not find rare/rare.h; fix: if that belongs to a library, list its package")
    author.refuse("a.c", "into run.sh")
    write({"a.c": source})
    assert author.publish("a.sh").out == "24"


@pytest.mark.drawn
def test_an_old_python_links_an_extension(author):
    module = 'static PyModuleDef m = {PyModuleDef_HEAD_INIT, "fast"};\nPyMODINIT_FUNC PyInit_fast(void) '
    write({"fast.c": f"#include <Python.h>\n{module}{{ return PyModule_Create(&m); }}\n", ".python-version": "3.6"})
    write({"setup.py": "from setuptools import *\nsetup(name='fast', ext_modules=[Extension('fast', ['fast.c'])])"})
    write({"a.py": "import fast; print(fast.__name__)"})
    assert author.publish("a.py").out == "fast\n"
