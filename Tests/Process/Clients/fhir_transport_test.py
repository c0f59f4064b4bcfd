"""How spinectl's FHIR verbs retry, renew a token and overlap their requests, against a scripted server."""

import json
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest

STORED = {"resourceType": "Bundle", "type": "transaction-response", "entry": [{"response": {"status": "201"}}]}


@pytest.fixture
def serve():
    """`respond` takes a request's headers and returns a status, or None to close the connection without a response."""
    servers = []

    def start(respond):
        class Handler(BaseHTTPRequestHandler):
            def do_POST(self):
                self.rfile.read(int(self.headers["Content-Length"]))
                if (status := respond(self.headers)) is None:
                    return
                body = json.dumps(STORED).encode() if status == 200 else f"refused {self.headers['Authorization']}".encode()
                self.send_response(status)
                self.send_header("Content-Length", str(len(body)))
                self.send_header("Connection", "close")
                self.end_headers()
                self.wfile.write(body)

            def log_message(self, *_):
                """Quiet."""

        class Server(ThreadingHTTPServer):
            request_queue_size = 64

        servers.append(Server(("127.0.0.1", 0), Handler))
        threading.Thread(target=servers[-1].serve_forever, args=(0.01,), daemon=True).start()
        return f"http://127.0.0.1:{servers[-1].server_port}/fhir"

    yield start
    for server in servers:
        server.shutdown()
        server.server_close()


@pytest.fixture
def send(spinectl, folder):
    (folder / "token").write_text("first-token")

    def run(url, *options, count=1):
        (folder / "p.ndjson").write_text("\n".join(json.dumps({"resourceType": "Patient", "id": f"p{n}"}) for n in range(count)))
        return spinectl.run("fhir", "import", folder / "p.ndjson", "--url", url, "--batch-size", 1, "--token-file", folder / "token", *options)

    return run


@pytest.mark.parametrize("renewed, tokens, code", [("second-token", ["first-token", "second-token"], 0), ("first-token", ["first-token"], 1)])
def test_a_refused_token_is_replaced_if_its_file_has_changed(serve, send, folder, renewed, tokens, code):
    seen = []

    def respond(headers):
        seen.append(headers["Authorization"].removeprefix("Bearer "))
        (folder / "token").write_text(renewed)
        return 200 if seen[-1] == "second-token" else 401

    got = send(serve(respond))
    assert (seen, got.returncode) == (tokens, code) and "first-token" not in got.stderr, got


@pytest.mark.parametrize("first, tried, code", [(503, "ab", 0), (None, "ab", 0), (500, "a", 1)])
def test_only_an_outage_moves_a_request_to_the_next_url(serve, send, first, tried, code):
    seen = []
    urls = [serve(lambda _, name=name, status=status: seen.append(name) or status) for name, status in (("a", first), ("b", 200))]
    got = send(",".join(urls))
    assert ("".join(seen), got.returncode) == (tried, code), got


def test_an_unreadable_token_ends_the_retries(serve, send, folder):
    def respond(_):
        (folder / "token").write_text("two words")
        return 503

    got = send(serve(respond))
    assert got.returncode == 1 and "must hold one access token" in got.stderr and "no server is available" not in got.stderr, got


def test_a_lost_write_has_an_unknown_outcome(serve, send):
    got = send(serve(lambda _: None), "--timeout", 0.3)
    assert got.returncode == 3 and "no server is available" in got.stderr, got


def test_concurrency_is_not_limited_by_the_cores(serve, send):
    """Each request waits for all the others."""
    together = threading.Barrier(64, timeout=30)
    got = send(serve(lambda _: 200 if together.wait() >= 0 else 500), "--concurrency", 64, count=64)
    assert got.returncode == 0 and not together.broken, got
