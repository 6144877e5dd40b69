"""Detects projects that need a database server or WebSockets, which services lack, and suggests alternatives."""

from __future__ import annotations

import re
from collections.abc import Callable, Sequence

from quorate.errors import BadScript

TO_SQLITE = (
    "store the data in SQLite: use the URL sqlite:///app.db, or in Django the ENGINE django.db.backends.sqlite3; if "
    "the app reads the URL from a variable, pass it with --env"
)
_SERVERS = {
    "PostgreSQL": r"""["'=]postgres(ql)?(\+\w+)?://|backends\.postg|\b(psycopg2?|asyncpg)\.(connect|create_pool)\(""",
    "MySQL": r"""["'=](mysql|mariadb)(\+\w+)?://|backends\.mysql|\b(connector|pymysql|MySQLdb)\.connect\(|\bMySQL\(""",
    "MongoDB": r"""["'=]mongodb(\+srv)?://|\b(MongoClient|PyMongo|AsyncIOMotorClient)\(""",
}
_DJANGO_ENGINE = re.compile(r"""["']ENGINE["']\s*:\s*["']django\.[\w.]*backends\.(postg|mysql)""")
_CHOOSES_DATABASE = re.compile(r"""database_url|\.db(_url)?\(|["']ENGINE["']\s*:\s*[^\s"']""")
_WEBSOCKETS = re.compile(r"\.websocket(_route)?\(|\bWebSocketRoute\(|WebsocketConsumer\b|\b(SocketIO|Sock)\(")
_FAILED_DRIVER = re.compile(
    r"(?i)No module named '(psycopg2?|MySQLdb|pymysql|mysql|asyncpg|pymongo)\b|Error loading (psycopg|MySQLdb)"
    r"|^(psycopg2?|asyncpg|pymysql|MySQLdb|mysql|pymongo)\.[\w.]*(Error|Timeout)|\((psycopg2?|pymysql|MySQLdb)\.[\w.]+\)",
    re.MULTILINE,
)


def check_obstacles(code: str, environment: Sequence[str], note: Callable[[str], None]) -> None:
    """Warn about features that the app needs and services lack. Raises BadScript only if the app cannot start."""
    text = "\n".join((code, *environment))
    server = next((name for name, words in _SERVERS.items() if re.search(words, text)), "")
    if server and "sqlite" not in text.lower():
        message = f"the app uses {server}, but a service cannot reach a database server"
        if _DJANGO_ENGINE.search(code) and not _CHOOSES_DATABASE.search(code):
            raise BadScript(message, field="target", fix=TO_SQLITE)
        note(f"warning: {message}; fix: {TO_SQLITE}")
    if _WEBSOCKETS.search(code):
        note(
            "warning: the app has WebSocket routes, which a service cannot serve; its other routes work; fix: take "
            "messages by POST, and write events to /out/stream/NAME"
        )


def needs_database_server(log: str) -> bool:
    """Return whether the end of a failed start's log shows the driver of a database server."""
    return bool(_FAILED_DRIVER.search("\n".join(log.splitlines()[-12:])))
