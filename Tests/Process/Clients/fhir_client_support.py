"""Calls SpineFHIR through Guide/FHIRDriver.swift, and loses its requests or responses in a proxy."""

import http.client
import json
import socket
import subprocess
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer


def program(binaries, folder, name):
    """`clientguide` is several programs, by the name that it is started under."""
    if not (folder / name).exists():
        (folder / name).symlink_to(binaries / "clientguide")
    return folder / name


class Failure(Exception):
    def __init__(self, output):
        super().__init__(output)
        self.code, self.message, self.output = output["error"], output["message"], output


class Driver:
    """One FHIRClient. A method call is one of the driver's calls."""

    def __init__(self, path):
        self.process = subprocess.Popen([path], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        self.line = None

    def raw(self, line):
        print(line, file=self.process.stdin, flush=True)
        self.line = self.process.stdout.readline()
        assert self.line, f"the driver ended with {self.process.wait()}"
        output = json.loads(self.line)
        if "error" in output:
            raise Failure(output)
        return output.get("result")

    def __getattr__(self, call):
        return lambda **arguments: self.raw(json.dumps({"call": call} | arguments, default=str))

    def fails(self, code, call, **arguments):
        try:
            result = getattr(self, call)(**arguments)
        except Failure as failure:
            assert failure.code == code, failure.output
            return failure
        raise AssertionError(f"{call} returned {result}, instead of the error {code}")

    def end(self):
        self.process.kill()
        self.process.communicate()


class Proxy:
    """Forwards to one node's FHIR port. Links in the responses name that node, not the proxy.

    Each of `faults` applies to one write: "request" or "response" loses that, "garbage" damages the response, "silence"
    withholds it, and a number is a status to respond with instead. A pair is a fault and a function to call before it shows.
    Each of `after_reads` is a function to call before the response to one read.
    """

    def __init__(self, node):
        self.faults, self.seen, self.ended = [], [], threading.Event()
        self.after_reads = []
        proxy = self

        class Handler(BaseHTTPRequestHandler):
            protocol_version = "HTTP/1.1"

            def relay(self):
                body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
                proxy.seen.append((self.command, self.path))
                fault = proxy.faults.pop(0) if proxy.faults and self.command != "GET" else None
                fault, meanwhile = fault if isinstance(fault, tuple) else (fault, lambda: None)
                status, headers, content = fault, [("Location", node.fhir + "/metadata")], b""
                if fault != "request" and not isinstance(fault, int):
                    upstream = http.client.HTTPConnection("127.0.0.1", node.fhir_port, timeout=60)
                    upstream.request(self.command, self.path, body, {k: v for k, v in self.headers.items() if k.lower() != "host"})
                    response = upstream.getresponse()
                    status, headers, content = response.status, response.getheaders(), response.read()
                    upstream.close()
                meanwhile()
                if self.command == "GET" and proxy.after_reads:
                    proxy.after_reads.pop(0)()
                if fault == "silence":
                    proxy.ended.wait()
                if fault in ("request", "response", "silence"):
                    self.close_connection = True
                    return
                content = content[:-9] if fault == "garbage" else content
                self.send_response_only(status)
                for name, value in headers:
                    if name.lower() not in ("content-length", "transfer-encoding"):
                        self.send_header(name, value)
                self.send_header("Content-Length", len(content))
                self.end_headers()
                self.wfile.write(content)

            do_GET = do_POST = do_PUT = do_PATCH = do_DELETE = relay

        Handler.disable_nagle_algorithm = True
        self.server = ThreadingHTTPServer(("127.0.0.1", 0), Handler)
        self.url = f"http://127.0.0.1:{self.server.server_port}/{node.base}"
        threading.Thread(target=self.server.serve_forever, args=(0.02,), daemon=True).start()

    def writes(self):
        """How many have arrived since the last call."""
        count = sum(method != "GET" for method, _ in self.seen)
        self.seen.clear()
        return count

    def end(self):
        self.ended.set()
        self.server.shutdown()
        self.server.server_close()


def closed_port():
    """A socket that refuses connections for as long as it is kept, and its URL."""
    held = socket.socket()
    held.bind(("127.0.0.1", 0))
    return held, f"http://127.0.0.1:{held.getsockname()[1]}/fhir"
