"""A stand-in for a schema registry on loopback, with the part of Confluent's REST API that serializers use.

It prints its URL, and keeps schemas as they were registered. It checks neither their syntax nor their compatibility.
"""

import argparse
import base64
import json
import ssl
import threading
import uuid
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import unquote, urlsplit


class RejectedError(Exception):
    """Has Confluent's error code, whose first three digits are the HTTP status, and the message."""


class Store:
    def __init__(self) -> None:
        self.schemas = []
        self.subjects = {}

    def serve(self, method: str, path: list[str], body: bytes) -> dict | list:
        match method, path:
            case "GET", ["schemas", "ids", number]:
                return self.schema(int(number))
            case "GET", ["schemas", "ids", number, "versions"]:
                return self.uses(int(number))
            case "GET", ["schemas", "ids", number, "subjects"]:
                return [use["subject"] for use in self.uses(int(number))]
            case "GET", ["schemas", "guids", guid]:
                return self.schema(uuid.UUID(guid).int & 0xFFFFFFFF)
            case "GET", ["subjects"]:
                return sorted(self.subjects)
            case "GET", ["subjects", subject, "versions"]:
                return list(range(1, len(self.ids(subject)) + 1))
            case "GET", ["subjects", subject, "versions", version]:
                return self.version(subject, len(self.ids(subject)) if version in ("latest", "-1") else int(version))
            case "POST", ["subjects", subject, "versions"]:
                return self.register(subject, definition(body))
            case "POST", ["subjects", subject]:
                return self.look_up(subject, definition(body))
        raise RejectedError(404, "HTTP 404 Not Found")

    def schema(self, number: int) -> dict:
        if not 0 < number <= len(self.schemas):
            raise RejectedError(40403, f"Schema {number} not found")
        return {**self.schemas[number - 1], "guid": str(uuid.UUID(int=0x5C4E << 112 | number))}

    def uses(self, number: int) -> list[dict]:
        self.schema(number)
        found = ((subject, ids) for subject, ids in self.subjects.items() if number in ids)
        return [{"subject": subject, "version": ids.index(number) + 1} for subject, ids in found]

    def ids(self, subject: str) -> list[int]:
        if subject not in self.subjects:
            raise RejectedError(40401, f"Subject '{subject}' not found.")
        return self.subjects[subject]

    def version(self, subject: str, version: int) -> dict:
        ids = self.ids(subject)
        if not 0 < version <= len(ids):
            raise RejectedError(40402, f"Version {version} not found.")
        return {"subject": subject, "version": version, "id": ids[version - 1], **self.schema(ids[version - 1])}

    def look_up(self, subject: str, schema: dict) -> dict:
        for index, number in enumerate(self.ids(subject)):
            if self.schemas[number - 1] == schema:
                return self.version(subject, index + 1)
        raise RejectedError(40403, "Schema not found")

    def register(self, subject: str, schema: dict) -> dict:
        if schema not in self.schemas:
            self.schemas.append(schema)
        number, ids = self.schemas.index(schema) + 1, self.subjects.setdefault(subject, [])
        if number not in ids:
            ids.append(number)
        return self.look_up(subject, schema)


def definition(body: bytes) -> dict:
    """Confluent's responses omit the type AVRO and an empty list of references."""
    fields = json.loads(body)
    return {key: fields[key] for key in ("schema", "schemaType", "references") if fields.get(key) not in (None, [], "AVRO")}


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def respond(self) -> None:
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        path = [unquote(part) for part in urlsplit(self.path).path.strip("/").split("/")]
        try:
            if self.server.logins and self.headers.get("Authorization") not in self.server.logins:
                raise RejectedError(401, "Unauthorized")
            with self.server.lock:
                status, result = 200, self.server.store.serve(self.command, path, body)
        except RejectedError as error:
            status, result = int(str(error.args[0])[:3]), {"error_code": error.args[0], "message": error.args[1]}
        except ValueError as error:
            status, result = 422, {"error_code": 422, "message": str(error)}
        content = json.dumps(result).encode()
        self.send_response(status)
        self.send_header("Content-Type", "application/vnd.schemaregistry.v1+json")
        self.send_header("Content-Length", str(len(content)))
        self.end_headers()
        self.wfile.write(content)

    def do_GET(self) -> None:
        self.respond()

    def do_POST(self) -> None:
        self.respond()

    def log_message(self, *_: object) -> None:
        pass


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--port", type=int, default=0)
    parser.add_argument("--basic", metavar="USER:PASSWORD")
    parser.add_argument("--bearer", metavar="TOKEN")
    parser.add_argument("--certificate", metavar="PEM")
    parser.add_argument("--key", metavar="PEM")
    options = parser.parse_args()
    server = ThreadingHTTPServer(("127.0.0.1", options.port), Handler)
    server.store, server.lock, server.logins = Store(), threading.Lock(), []
    if options.basic:
        server.logins.append("Basic " + base64.b64encode(options.basic.encode()).decode())
    if options.bearer:
        server.logins.append("Bearer " + options.bearer)
    if options.certificate:
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(options.certificate, options.key)
        server.socket = context.wrap_socket(server.socket, server_side=True)
    print(f"{'https' if options.certificate else 'http'}://127.0.0.1:{server.server_port}", flush=True)
    server.serve_forever()


if __name__ == "__main__":
    main()
