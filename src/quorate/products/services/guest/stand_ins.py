"""Modules and names of the standard library that the runtime lacks. Much code imports them, and never uses them.

Such an import gets a stand-in, whose use raises. An import under `try` fails as it is: its code has a way without."""

from __future__ import annotations

import builtins
import dis
import os
import re
import socket
import sys
import threading
from types import FrameType, ModuleType
from typing import Any, NoReturn

from .failures import NO_SOCKETS

LACKING = frozenset(
    {"asynchat", "asyncore", "crypt", "ctypes", "curses", "fcntl", "grp", "multiprocessing", "pty", "pwd"}
    | {"readline", "resource", "ssl", "syslog", "telnetlib", "termios", "tkinter", "tty", "turtle"}
)
INCOMPLETE = frozenset(
    {"errno", "ftplib", "http.client", "imaplib", "locale", "mmap", "os", "poplib", "select", "shutil", "signal"}
    | {"smtplib", "socket", "socketserver", "time", "urllib.request"}
)
"""These have fewer names than on Linux. Most must stay absent, because libraries ask for them with `hasattr`."""
_RESOLVERS = ("getaddrinfo", "getnameinfo", "gethostbyaddr", "gethostbyname_ex")
_NEVER_ASKED_FOR = {
    os: "system kill getloadavg get_terminal_size",
    socket: "getprotobyname getservbyname getservbyport SO_BROADCAST SO_ERROR SO_KEEPALIVE SO_LINGER SO_REUSEADDR",
}
_import = builtins.__import__


def install() -> None:
    """Libraries ask for the names of machine and user, as for the id of a mail."""
    vars(socket).update(dict.fromkeys(_RESOLVERS, _no_network))
    vars(socket).update(getfqdn=lambda name="": name or "localhost", gethostbyname=_address)
    vars(os).update(dict.fromkeys(("getuid", "geteuid", "getgid", "getegid"), lambda: 1000), umask=lambda mask: 0o22)
    vars(os).update(getlogin=lambda: "app", getppid=lambda: 0, getgroups=list, register_at_fork=lambda **_: None)
    vars(threading).update(get_native_id=threading.get_ident)
    for module, names in _NEVER_ASKED_FOR.items():
        vars(module).update({name: _member(module, name) for name in names.split()})
    os.environ.setdefault("LOGNAME", "app")
    versions = sys.modules.setdefault("distutils.version", ModuleType("distutils.version"))
    vars(versions).update(LooseVersion=_Version, StrictVersion=_strict_version)


class _Version(tuple[int, ...]):
    """Older libraries compare the numbers of releases with distutils, which Python 3.12 has dropped."""

    def __new__(cls, text: str) -> _Version:
        return super().__new__(cls, map(int, re.findall(r"(?:^|\.)(\d+)", text)))

    @property
    def version(self) -> list[int]:
        return list(self)


def _strict_version(text: str) -> _Version:
    return _Version(f"{text}.0" if text.count(".") == 1 else text)


def _address(host: str) -> str:
    return "127.0.0.1" if host in ("localhost", socket.gethostname()) else _no_network(host)


def _no_network(host: str, *_: Any, **__: Any) -> NoReturn:
    print(f"quorate: the app tried to reach {host}, but {NO_SOCKETS}")  # it may swallow the error
    raise OSError(NO_SOCKETS)


def lenient_import(name: str, globals: Any = None, locals: Any = None, fromlist: Any = (), level: int = 0) -> Any:  # noqa: A002
    try:
        module = _import(name, globals, locals, fromlist, level)
    except ImportError:
        top = name.partition(".")[0]
        if level or top not in LACKING or _is_under_try(sys._getframe(1)):
            raise
        return _Module(name if fromlist else top)
    asked = fromlist if fromlist and not level and name in INCOMPLETE else ()
    if all(one == "*" or hasattr(module, one) for one in asked) or _is_under_try(sys._getframe(1)):
        return module
    vars(completed := _Module(name)).update(vars(module))
    return completed


def _is_under_try(frame: FrameType) -> bool:
    handlers = vars(dis.Bytecode(frame.f_code))["exception_entries"]
    return any(handler.start <= frame.f_lasti < handler.end for handler in handlers)


def _member(owner: Any, name: str) -> Any:
    if name.startswith("__") or name in ("_is_protocol", "_fields"):
        raise AttributeError(name)
    if name.isupper() and "_" in name and not name.endswith(("_SSL", "_TLS")):
        return 0  # a flag
    if name in ("flock", "lockf"):
        return lambda *_: None  # requests run one after the other
    whole = f"{owner.__name__}.{name}"
    return type(whole, (OSError,), {}) if name.endswith("Error") else _Class(whole, (), {})


class _Module(ModuleType):
    __getattr__ = _member


class _Class(type):
    """A class, so that annotations and subclasses can name it."""

    __getattr__ = _member

    def __call__(cls, *_: Any, **__: Any) -> Any:
        lack = f"a service has no {cls.__name__}, so do without it"
        raise OSError(NO_SOCKETS if cls.__name__.startswith("ssl.") else lack)
