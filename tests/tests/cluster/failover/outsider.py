"""Stores uploads and their rows, and deletes some again, as PHP-FPM does beside a web server."""

import os
import sqlite3
import sys
import time


def write(mode: str) -> None:
    """Goes on until the file `stop` exists above the folder."""
    database = sqlite3.connect("app.db", isolation_level=None, timeout=60)
    database.executescript(f"pragma journal_mode={mode}; pragma synchronous=off; create table t(n)")
    number = 0
    while not os.path.exists("../../stop"):
        with open("part", "wb") as upload:
            upload.write(os.urandom(3000))
        os.rename("part", f"up{number}")
        database.execute("insert into t values (?)", [number])
        # A deletion in a pause spoils its cut, so a slow machine would get none without a break between them.
        for old in range(number - 100, number - 50) if number >= 100 and number % 50 == 0 else []:
            database.execute("delete from t where n = ?", [old])
            os.remove(f"up{old}")
        number += 1
        time.sleep(0.01)


def check() -> None:
    """Fails for a row without its file, and prints the number of rows."""
    database = sqlite3.connect("app.db")
    tables = database.execute("select name from sqlite_master").fetchall()
    rows = [row[0] for row in database.execute("select n from t")] if tables else []
    lacking = [n for n in rows if not os.path.exists(f"up{n}") or os.path.getsize(f"up{n}") != 3000]
    assert not lacking, lacking
    print(len(rows))


os.chdir(sys.argv[1])
if sys.argv[2] == "check":
    check()
else:
    write(sys.argv[2])
