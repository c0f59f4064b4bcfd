"""Changes that apply to any HTTP request: other valid forms of it, and faults."""

import random
import re

from Parity.equivalence import IDS
from Parity.wire import AUTHORITY, Request

XML = "application/fhir+xml"
PAST, FUTURE = "Sat, 01 Jan 2000 00:00:00 GMT", "Fri, 01 Jan 2100 00:00:00 GMT"
# None removes the header.
HEADERS = {
    "Accept": (None, "*/*", XML, XML, "application/json", f"application/fhir+json;q=0.5, {XML}", "text/turtle", "", ";;,q=",
               "application/fhir+json; fhirVersion=5.0", "application/fhir+json;version=1", "APPLICATION/FHIR+JSON"),
    "Accept-Encoding": ("gzip", "gzip", "br, GZIP;q=0.5", "gzip;q=0, *", "*", "identity"),
    "Content-Type": (None, "application/json", XML, "text/plain", "application/fhir+json; charset=latin1", "text/\udcdc",
                     'application/fhir+json; charset="UTF-8"', "application/x-www-form-urlencoded"),
    "Content-Encoding": ("gzip", "br", "identity"),
    "X-Request-ID": (None, "", "a-1", "a b", "x" * 201, "60E0B220-8136-4CA5-AE46-1D97EF59D068", "\udcff"),
    "X-Correlation-ID": ("c-1", "", "Zoë", "\udcff", "x" * 300),
    "NHSD-Session-URID": ("555254240100", "nurse", ""),
    "NHSD-End-User-Organisation-ODS": (None, "Y05868", "rx898", "not a code", "\udcff"),
    "X-Emergency-Reason": ("collapsed", "", "x" * 201),
    "X-Sync-Wait": ("5",),
    "X-Spine-Console": ("1",),
    "X-Provenance": ('{"resourceType": "Provenance", "agent": [{"who": {"display": "Front desk"}}]}', "{"),
    "Authorization": ("Bearer a.b.c", "Bearer ..", "Bearer \udcff", ""),
    "Prefer": ("return=minimal", "return=OperationOutcome", "return=representation", "handling=lenient", "handling=strict", "=;,"),
    "If-None-Match": ("*", 'W/"2"', "nonsense"),
    "If-Match": (None, "*", 'W/"1"', '"0"', 'W/"99999999999999999999"', "nonsense"),
    "If-Modified-Since": (PAST, FUTURE, "Friday, 01-Jan-49 00:00:00 GMT", "tomorrow"),
    "Host": (None, "", "LOCALHOST", "spine.example", "spine.example:443", "[::1]:81", "a b", "a/b", "user@a", "a:port", "\udcff"),
    "Forwarded": ("host=a.example;proto=https", 'for=192.0.2.1;host="[::1]:81", host=b.example', "proto=ftp", "host=a/b", ";;="),
    "X-Forwarded-Host": ("a.example, inner", "a.example:81", "a b"),
    "X-Forwarded-Proto": ("https", "HTTP", "ftp"),
    "X-Forwarded-Port": ("443", "81", "x"),
    "X-Forwarded-Prefix": ("/r4/", "r4", "/a b"),
    "X-Forwarded-For": ("192.0.2.1", "192.0.2.1, 192.0.2.2", "2001:db8::1", "unknown"),
    "Origin": ("https://app.example", f"http://{AUTHORITY}", "null"),
    "Access-Control-Request-Method": ("PUT",),
    "User-Agent": ("Mozilla/5.0 (X11; Linux x86_64)", "\udcdc"),
    "Expect": ("100-continue", "100-Continue", "something"),
    "Connection": ("close", "keep-alive"),
    "traceparent": ("00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01", "nonsense")}
PARAMETERS = ("_format=xml", "_format=json", "_format=ttl", "_pretty=true", "_summary=true", "_summary=count", "_summary=text",
              "_elements=name,subject", "_count=0", "_count=-1", "_page=AAAA", "unknown=1", "patinet=1", "", "=", "&&", "a", "a=%",
              "a=%zz", "a=%ff", "a=%00", "a=b=c", "a=é", "a=\udcff", "a=b#c", "a+b=c+d")


def _set_header(request: Request, chance: random.Random) -> None:
    name = chance.choice(list(HEADERS))
    request.set(name, chance.choice(HEADERS[name]))


def _repeat_header(request: Request, chance: random.Random) -> None:
    name, value = chance.choice(request.headers)
    request.headers.insert(chance.choice((0, len(request.headers))), (name, chance.choice((value, *HEADERS.get(name, ()))) or ""))


def _respell_headers(request: Request, chance: random.Random) -> None:
    spell, space = chance.choice((str.lower, str.upper)), chance.choice(("", " \t"))
    request.headers = [(spell(name), space + value.replace("Bearer", spell("Bearer")) + space) for name, value in request.headers]
    chance.shuffle(request.headers)


def _accept_gzip(request: Request, _: random.Random) -> None:
    request.set("Accept-Encoding", "gzip")


def _change_method(request: Request, chance: random.Random) -> None:
    request.method = chance.choice(("HEAD", "HEAD", "HEAD", "OPTIONS", "GET", "POST", "PUT", "PATCH", "TRACE"))


def _change_path(request: Request, chance: random.Random) -> None:
    path, mark, query = request.target.partition("?")
    head, _, last = path.rpartition("/")
    # Each server gets an id in its own form, so it must stay recognisable.
    escaped = last if IDS.match(last) else "".join(f"%{byte:02X}" for byte in last.encode(errors="surrogateescape")[:2]) + last[2:]
    request.target = chance.choice((
        f"{path}/", f"/{path}", f"{head}//{last}", f"{head}/./{last}", f"{head}/x/../{last}", f"{head}%2F{last}", f"{head}/{escaped}",
        f"{path}/more", f"{path}0", f"{path}%20", f"{path}%", f"{path}%ff", f"{path};a=b", f"{path}é", path.lower(), head or "/",
        f"http://{AUTHORITY}{path}")) + mark + query


def _change_query(request: Request, chance: random.Random) -> None:
    path, _, query = request.target.partition("?")
    items = query.split("&") if query else []
    if items and chance.random() < 0.5:
        item = items.pop(chance.randrange(len(items)))
        name = item.partition("=")[0]
        items += chance.choice(([], [item, item], [f"{name}="], [item.upper()], [f"{item},x"], [f"{item}%20"], [item.replace("%20", "+")]))
    else:
        items.append(chance.choice(PARAMETERS))
    request.target = f"{path}?{'&'.join(items)}"


def _encode_body(request: Request, chance: random.Random) -> None:
    request.chunk_bytes, request.is_gzip = chance.choice(((97, False), (4096, False), (0, True), (50, True)))


def _damage_body(request: Request, chance: random.Random) -> None:
    body = request.body or b"{}"
    # Not within an id, which each server gets in its own form.
    quote = max(0, body.find(b'"', chance.randrange(len(body))))
    request.body = chance.choice((
        b"", b"null", b"[]", b"{}", b"[" * 200 + b"]" * 200, body[:quote], body + b" x", body + b"\n", b"\xef\xbb\xbf" + body,
        *(body[:quote] + text + body[quote:] for text in (b"x", b"\xff", b"\\ud800", b"\\u0000", b"\\", b"\t")),
        *(body.replace(b"{", b"{" + member, 1) for member in (b'"resourceType":"Patient",', b'"unknown":1,', b'"a":01,', b'"id":null,'))))


VARIATIONS = {_set_header: 12, _repeat_header: 2, _respell_headers: 1, _accept_gzip: 2, _change_method: 2, _change_path: 2,
              _change_query: 3}
OF_BODIES = {_encode_body: 4, _damage_body: 6}


def vary(request: Request, chance: random.Random) -> None:
    is_terminology = request.target.endswith("?mode=terminology")
    weights = VARIATIONS | (OF_BODIES if request.body else {})
    for variation in chance.choices(list(weights), list(weights.values()), k=chance.choice((1, 1, 2, 3))):
        variation(request, chance)
    # With any other mode the response is the CapabilityStatement, which names the release and so must differ.
    if is_terminology and not re.search("[?&]mode=terminology(&|$)", request.target):
        request.target = request.target.partition("?")[0] + "?mode=terminology"
