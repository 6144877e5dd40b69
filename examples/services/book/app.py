"""A guest book. It is an ordinary Flask app: `quorate serve app.py --name book`, or `flask run`."""

import sqlite3

from flask import Flask, g, redirect, render_template, request

app = Flask(__name__)


def book():
    if "book" not in g:
        g.book = sqlite3.connect("book.db")
        g.book.execute("CREATE TABLE IF NOT EXISTS lines (number INTEGER PRIMARY KEY, name TEXT, line TEXT)")
    return g.book


@app.teardown_appcontext
def close(_error):
    if "book" in g:
        g.pop("book").close()


@app.get("/")
def show():
    lines = book().execute("SELECT number, name, line FROM lines ORDER BY number DESC LIMIT 20").fetchall()
    return render_template("book.html", lines=lines)


@app.post("/sign")
def sign():
    name, line = request.form.get("name") or "a guest", request.form["line"]
    with book() as lines:
        number = lines.execute("INSERT INTO lines (name, line) VALUES (?, ?)", (name[:60], line[:500])).lastrowid
    if "text/html" in request.headers.get("Accept", ""):
        return redirect("/", 303)
    return f"signed as line {number}\n"
