"""A file uses up one inode number, however the processes that meet it are scheduled."""

import pytest
from tests.support.programs.large_inputs import with_data_set
from tests.support.programs.native_steps import run_steps, run_task, steps_task

pytestmark = pytest.mark.slow

# The kernel signals a process as its own call changes the directory, which is before the shim has noted the change.
TOOLS = """
import fcntl, os, signal, time

def prepare(action, path, event=0, number=signal.SIGSTOP):
    if child := os.fork():
        os.waitpid(child, os.WUNTRACED)
        return child
    folder = os.open(".", os.O_RDONLY)
    fcntl.fcntl(folder, fcntl.F_SETSIG, number)
    fcntl.fcntl(folder, fcntl.F_NOTIFY, event)
    os.kill(os.getpid(), signal.SIGSTOP)
    action(path)
    os._exit(0)

def append(path):
    os.close(os.open(path, os.O_WRONLY | os.O_APPEND | os.O_CREAT))

def draw_number(path):
    append(path)
    return os.stat(path).st_ino
"""
RACES = """
os.stat("input")  # the original has a number of its own
for path, create, meet, event in (
    ("input", append, append, fcntl.DN_RENAME),
    ("file", append, append, fcntl.DN_CREATE),
    ("folder", os.mkdir, os.lstat, fcntl.DN_CREATE),
    ("link", lambda path: os.symlink("file", path), os.lstat, fcntl.DN_CREATE),
):
    creator = prepare(create, path, event)
    other = prepare(meet, path)
    before = draw_number(f"/tmp/tmp-before-{path}")
    os.kill(creator, signal.SIGCONT)
    assert os.WIFSTOPPED(os.waitpid(creator, os.WUNTRACED)[1])
    os.kill(other, signal.SIGCONT)
    time.sleep(0.2)
    os.kill(creator, signal.SIGCONT)
    assert [os.waitpid(child, 0)[1] for child in (creator, other)] == [0, 0]
    print(path, os.lstat(path).st_ino - before, draw_number(f"after-{path}") - before)
"""
# If each death cost the others the lock's whole timeout, this would exceed the run's time limit.
KILL = """
statuses = set()
for number in range(400):
    creator = prepare(append, f"first-{number}", fcntl.DN_CREATE, signal.SIGKILL)
    os.kill(creator, signal.SIGCONT)
    statuses.add(os.waitpid(creator, 0)[1])
print(*statuses)
print(draw_number("second") < draw_number("third"))
"""


def test_a_file_that_another_process_meets_during_its_creation_gets_one_number():
    done = run_task(with_data_set(steps_task(["main.py"], {"main.py": TOOLS + RACES}), {"input": b"large"}))
    assert done.output == b"input 1 2\nfile 1 2\nfolder 1 2\nlink 1 2\n", done


def test_a_process_that_is_killed_while_it_creates_a_file_does_not_block_the_others():
    done = run_steps(["main.py"], {"main.py": TOOLS + KILL})
    assert done.output == b"9\nTrue\n", done
