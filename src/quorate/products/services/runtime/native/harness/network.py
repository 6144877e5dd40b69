"""Explains the failure of each attempt to reach a database server or the network. The jail denies the attempt."""

from __future__ import annotations

import errno
import socket
import sys
import traceback
from collections.abc import Callable
from typing import Any, NoReturn

from ....guest.failures import Unsupported

NO_NETWORK = "a service cannot reach the network, so let the visitor bring the data"
NO_DATABASE = "a service cannot reach a database server, so use SQLite, which the members replicate"
DATABASE_TRIES_MAX = 3
"""An app may fall back to SQLite after a failure. One that keeps trying would wait for ever."""
_DRIVERS = frozenset(("aiomysql", "asyncmy", "asyncpg", "mysql", "pg8000", "psycopg", "pymysql", "redis", "pytds"))
_PROBES = ("_has_ipv6", "has_dualstack_ipv6")
denials: list[str] = []
"""The sentences for the attempts of this call."""


def install() -> None:
    """Put the sentence into the errors of sockets and of the resolver."""
    kind: Any = socket.socket
    create, look_up = kind.__init__, socket.getaddrinfo

    def create_socket(self: Any, *arguments: Any, **named: Any) -> None:
        try:
            create(self, *arguments, **named)
        except PermissionError:
            if sys._getframe(1).f_code.co_name in _PROBES:
                raise
            raise PermissionError(errno.EPERM, _deny(_is_of_driver())) from None

    def getaddrinfo(*arguments: Any, **named: Any) -> Any:
        try:
            return look_up(*arguments, **named)
        except socket.gaierror as fault:
            raise socket.gaierror(fault.errno, _deny(_is_of_driver())) from None

    def gethostbyname(host: str) -> Any:
        """Apps ask for their own address to print it, and the jail has no file of hosts."""
        is_own = host in ("localhost", socket.gethostname())
        return "127.0.0.1" if is_own else getaddrinfo(host, None, socket.AF_INET)[0][4][0]

    kind.__init__ = create_socket
    vars(socket).update(getaddrinfo=getaddrinfo, gethostbyname=gethostbyname)


def watch_driver(module: Any) -> None:
    """Watch a driver that connects in compiled code, or in another thread than its caller's."""
    connect: Callable[..., Any] = module.connect

    def connect_or_explain(*arguments: Any, **named: Any) -> Any:
        try:
            return connect(*arguments, **named)
        except Exception:
            _deny(is_database=True)
            raise

    module.connect = connect_or_explain


def refuse_mongodb(module: Any) -> None:
    """Fail at once, where its client would try for half a minute in other threads."""

    def refuse(*_: Any, **__: Any) -> NoReturn:
        raise Unsupported(f"the app connects to MongoDB, but {NO_DATABASE}")

    for name in ("MongoClient", "AsyncMongoClient"):
        if hasattr(module, name):
            getattr(module, name).__init__ = refuse


def advise(fault: BaseException) -> str:
    """Return the sentence for an error that follows a denied attempt, or an empty text."""
    modules = {str(frame.f_globals.get("__name__")) for frame, _ in traceback.walk_tb(fault.__traceback__)}
    if NO_DATABASE in denials or (denials and not _DRIVERS.isdisjoint(name.partition(".")[0] for name in modules)):
        return NO_DATABASE
    causes = (fault, fault.__cause__, fault.__context__)
    return NO_NETWORK if denials and any(isinstance(one, OSError) or NO_NETWORK in str(one) for one in causes) else ""


def _is_of_driver() -> bool:
    frames = traceback.walk_stack(sys._getframe())
    return any(str(frame.f_globals.get("__name__")).partition(".")[0] in _DRIVERS for frame, _ in frames)


def _deny(is_database: bool) -> str:
    sentence = NO_DATABASE if is_database else NO_NETWORK
    if sentence not in denials:
        print(f"quorate: the app tried to connect, but {sentence}")  # it may swallow the error
    denials.append(sentence)
    if is_database and denials.count(NO_DATABASE) >= DATABASE_TRIES_MAX and "redis" not in sys.modules:
        raise Unsupported(f"the app keeps trying to connect, but {NO_DATABASE}")
    return sentence
