"""Waiting for a condition, and single gRPC and HTTP calls."""

import json
import urllib.error
import urllib.request

import grpc
from lib import processes

# Seconds for what takes one on a quiet machine.
PATIENCE = 90


def eventually(what, condition, pause=0.2):
    return processes.wait_until(what, condition, PATIENCE, pause)


def failure(call, *arguments, **named):
    """The status code's name and the message of a gRPC call that must fail."""
    try:
        result = call(*arguments, **named)
    except grpc.RpcError as error:
        return error.code().name, error.details()
    raise AssertionError(f"the call succeeded: {result!r:.300}")


def http(method, url, body=None, token=None, content_type="application/json"):
    """The status and the first line of the body, which for a stream is its first message."""
    headers = {"content-type": content_type} | ({"authorization": f"Bearer {token}"} if token else {})
    data = None if body is None else json.dumps(body).encode()
    request = urllib.request.Request(url, data, headers, method=method)
    try:
        with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request, timeout=60) as response:
            return response.status, response.readline().decode()
    except urllib.error.HTTPError as error:
        return error.code, error.read().decode()
