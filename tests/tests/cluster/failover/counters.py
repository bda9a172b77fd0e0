"""A service that writes one number into stores of several kinds in turn, and the check of its directory.

usage: counters.py run DIRECTORY | counters.py check DIRECTORY
"""

import itertools
import mmap
import os
import sqlite3
import sys
from pathlib import Path

# The first two are so large that they are copied before the pause.
DATABASES = {
    "wal.db": ("journal_mode=WAL", 5_000_000),
    "journal.db": ("journal_mode=DELETE", 5_000_000),
    "exclusive.db": ("locking_mode=EXCLUSIVE", 0),
}
LOG_START = 9_000_000
SIZE = 100_000


def create(name: str) -> sqlite3.Connection:
    mode, padding = DATABASES[name]
    database = sqlite3.connect(name, isolation_level=None, timeout=0)
    database.executescript(f"""
        PRAGMA {mode}; PRAGMA wal_autocheckpoint=20;
        CREATE TABLE padding AS SELECT randomblob({padding});
        CREATE TABLE counter AS SELECT 0 AS number, zeroblob(9000) AS bytes;
    """)
    return database


def run() -> None:
    databases = [create(name) for name in DATABASES]
    mapped, written = (os.open(name, os.O_RDWR | os.O_CREAT) for name in ("mapped", "written"))
    os.ftruncate(mapped, SIZE)
    pages = mmap.mmap(mapped, SIZE)
    log = os.open("log", os.O_WRONLY | os.O_CREAT | os.O_APPEND)
    os.write(log, os.urandom(LOG_START))
    os.makedirs("directory.0/below")
    Path("directory.0/below/upload").write_bytes(os.urandom(SIZE))
    for number in itertools.count(1):
        pages[-8:] = b"%8d" % number
        os.pwrite(written, b"%8d" % number, SIZE)
        for database in databases:
            database.execute("UPDATE counter SET number = ?, bytes = randomblob(9000)", [number])
        os.write(log, b".")
        os.rename(f"directory.{number - 1}", f"directory.{number}")
        Path("next").write_text(str(number))
        os.rename("next", "closed")


def check() -> None:
    """Prints the last number that all stores have. Those that are written first may have the next one."""
    numbers = [int(Path(name).read_bytes()[-8:]) for name in ("mapped", "written")]
    for name in DATABASES:
        database = sqlite3.connect(name)
        assert database.execute("PRAGMA integrity_check").fetchall() == [("ok",)], name
        numbers += database.execute("SELECT number FROM counter").fetchone()
    [directory] = Path().glob("directory.*")
    assert (directory / "below/upload").stat().st_size == SIZE
    numbers += [os.path.getsize("log") - LOG_START, int(directory.suffix[1:]), int(Path("closed").read_text())]
    assert numbers == sorted(numbers, reverse=True) and numbers[0] - numbers[-1] <= 1, numbers
    print(numbers[-1])


os.chdir(sys.argv[2])
{"run": run, "check": check}[sys.argv[1]]()
