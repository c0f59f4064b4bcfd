"""Generates requests to etcd's key-value API, over gRPC and through the JSON gateway."""

import base64
from typing import Any

from lib import etcd
from Parity import callers
from Parity.session import Session
from Parity.world import KEYS

USERS = ("root", "root", "writer", "writer", "reader")


def _call(s: Session, method: str, fields: dict[str, Any], keyspace: str | None = None) -> None:
    chance = s.chance
    credentials = callers.headers(s.caller(USERS), "1", s.pair.site.logins, chance)["Authorization"]
    metadata = [chance.choice((("token", credentials.removeprefix("Bearer ")), ("authorization", credentials)))] if credentials else []
    if chance.random() < 0.05:
        keyspace = chance.choice(("default", "fhir", "missing", "Not a name"))
    metadata += [("spine-keyspace", keyspace)] if keyspace else []
    metadata += chance.choice(([], [], [("x-request-id", f"kv-{next(s.world.serials)}")], [("hasleader", "true")]))
    body = etcd.encode(etcd.METHODS[method][1], fields)
    if chance.random() < 0.08:
        # A cut message, an unknown field, a repeated key, and a key of the wrong wire type.
        body = chance.choice((body[:-1], body + b"\xf8\x07\x01", body + b"\x0a\x03a/1", b"\x08\x01" + body))
    s.pair.call(s.kind, etcd.path_of(method), body, metadata, etcd.response_of(method))


def _key(s: Session) -> bytes:
    return s.chance.choice((*KEYS, b""))


def _options(s: Session, **options: int) -> dict[str, int]:
    return dict(s.chance.sample(list(options.items()), s.chance.choice((0, 0, 1, 2))))


def _range_options(s: Session) -> dict[str, int]:
    number = s.chance.randrange
    return _options(s, limit=number(4), revision=s.chance.choice((-1, 3, 9, 10**6)), sort_order=number(3), sort_target=number(5),
                    serializable=1, keys_only=1, count_only=1, min_mod_revision=number(20), max_create_revision=number(20))


def _put(s: Session) -> dict[str, Any]:
    value = s.chance.randbytes(s.chance.choice((0, 1, 256, 256, 5000)))
    return {"key": _key(s), "value": value} | _options(s, prev_kv=1, ignore_value=s.chance.randrange(2), ignore_lease=1, lease=s.chance.choice((0, 7)))


def get(s: Session) -> None:
    _call(s, "Range", {"key": _key(s)} | _range_options(s))


def get_range(s: Session) -> None:
    _call(s, "Range", {"key": _key(s), "range_end": s.chance.choice((b"a0", b"b0", b"\0", b"a"))} | _range_options(s))


def get_resource(s: Session) -> None:
    _call(s, "Range", {"key": f"Patient/{s.population.anyone().number}".encode()}, s.configuration.base("pds"))


def put(s: Session) -> None:
    _call(s, "Put", _put(s))


def delete(s: Session) -> None:
    _call(s, "DeleteRange", {"key": _key(s), "prev_kv": s.chance.randrange(2)})


def transaction(s: Session) -> None:
    comparison = {"result": s.chance.randrange(4), "target": etcd.VERSION, "key": _key(s), "version": s.chance.randrange(3)}
    _call(s, "Txn", {"compare": [comparison], "success": [{"request_put": _put(s)}], "failure": [{"request_range": {"key": _key(s)}}]})


def gateway(s: Session) -> None:
    key = base64.b64encode(_key(s)).decode()
    verb, body = s.chance.choice((("range", {"key": key}), ("range", {"key": key, "range_end": "YjA=", "keys_only": True}),
                                  ("put", {"key": key, "value": "aGk="})))
    s.send(USERS, "POST", f"/v3/kv/{verb}", body, {"Content-Type": "application/json"}, port="client")


WEIGHTS = {get: 4, get_range: 3, get_resource: 1, put: 4, delete: 1, transaction: 1, gateway: 3}
