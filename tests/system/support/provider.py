"""A mock of a provider's API for floating addresses. It appends the server of each accepted request to a file."""

import json
import sys
from http.server import BaseHTTPRequestHandler, HTTPServer


class Assign(BaseHTTPRequestHandler):
    """Accepts the request of examples/provider-address/README.md."""

    def do_POST(self) -> None:
        server = json.loads(self.rfile.read(int(self.headers["Content-Length"])))["server"]
        is_json = self.headers["Content-Type"] == "application/json"
        is_allowed = is_json and self.headers["Authorization"] == "Bearer TOKEN"
        if is_allowed:
            with open(sys.argv[1], "a", encoding="utf-8") as routes:
                print(server, file=routes)
        self.send_response(201 if is_allowed else 401)
        self.end_headers()


HTTPServer(("10.0.0.50", 80), Assign).serve_forever()
