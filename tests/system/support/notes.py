#!/usr/bin/python3
"""The service of the guide's example. POST adds a note to an SQLite database, and each request lists all notes."""

import os
import socket
import sqlite3
from http.server import BaseHTTPRequestHandler, HTTPServer

database = sqlite3.connect(os.path.join(os.environ["STATE_DIRECTORY"], "notes.db"))
database.executescript("pragma journal_mode=wal; create table if not exists notes (text)")


class Notes(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        self.send_response(200)
        self.end_headers()
        for (text,) in database.execute("select text from notes order by rowid"):
            self.wfile.write(text + b"\n")

    def do_POST(self) -> None:
        with database:
            database.execute("insert into notes values (?)", [self.rfile.read(int(self.headers["Content-Length"]))])
        self.do_GET()


server = HTTPServer(("", 8080), Notes)
with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as systemd:
    systemd.sendto(b"READY=1", os.environ["NOTIFY_SOCKET"])
server.serve_forever()
