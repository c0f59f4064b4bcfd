"""Mocks of the histories and exports of HAPI, Microsoft's server and Blaze, and an independent check of a migration."""

import http.server
import json
import re
import threading
from collections import defaultdict
from dataclasses import dataclass
from datetime import UTC, datetime
from email.utils import formatdate
from urllib.parse import parse_qsl, urlencode, urlsplit

from lib.cluster import HOST

ORIGIN = "urn:spine:migration"
SOFT_DELETED = {"url": "http://azurehealthcareapis.com/data-extensions/deleted-state", "valueString": "soft-deleted"}


@dataclass
class Version:
    name: str
    id: str
    seconds: int
    content: dict | None

    @property
    def time(self):
        return datetime.fromtimestamp(self.seconds, UTC).isoformat(timespec="milliseconds")

    def resource(self, **meta):
        kind, name = self.name.split("/")
        content = self.content or {}
        return {"resourceType": kind, "id": name, **content,
                "meta": {"versionId": self.id, "lastUpdated": self.time, **content.get("meta", {}), **meta}}


class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        self.server.requests.append((self.path, self.headers["Authorization"]))
        url = urlsplit(self.path)
        body = json.dumps(self.server.reply(url.path.removeprefix("/fhir").strip("/"), dict(parse_qsl(url.query)))).encode()
        self.send_response_only(200)
        self.send_header("Date", formatdate(self.server.now, usegmt=True))
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    do_POST = do_GET


class OtherServer(http.server.ThreadingHTTPServer):
    """Pages go by offset, so writes shift them. The system's history leaves out `skipped`, as HAPI's has done for equal times."""

    def __init__(self, product):
        super().__init__((HOST, 0), Handler)
        self.product, self.versions, self.skipped, self.requests = product, [], set(), []
        self.now, self.commits = 1_500_000_000, 0
        self.url = self.public = f"http://{HOST}:{self.server_port}/fhir"
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def next_id(self, name):
        return str(1 + (self.commits if self.product == "Blaze" else sum(v.name == name for v in self.versions)))

    def commit(self, writes, after=1, late=0):
        """`writes` has the content, or None to delete, by name. Returns the first's versioned reference."""
        self.now += after
        made = [Version(name, self.next_id(name), self.now - late, content) for name, content in writes.items()]
        self.versions += made
        self.commits += 1
        return f"{made[0].name}/_history/{made[0].id}"

    def entry(self, version):
        versioned = f"{version.name}/_history/{version.id}"
        entry = {"fullUrl": f"{self.public}/{versioned if self.product == 'Microsoft' else version.name}",
                 "request": {"method": "DELETE" if version.content is None else "PUT",
                             "url": versioned if self.product == "HAPI" else version.name},
                 "response": {"etag": f'W/"{version.id}"', **({} if self.product == "HAPI" else {"lastModified": version.time})}}
        return entry | ({"resource": version.resource()} if version.content is not None or self.product == "Microsoft" else {})

    def entries(self):
        return [self.entry(version) for version in reversed(self.versions)]

    def export(self):
        """Microsoft's, with history and deletions."""
        return [v.resource(extension=[SOFT_DELETED]) if v.content is None else v.resource() for v in self.versions]

    def reply(self, path, query):
        path = query.pop("_getpages", path)
        if path == "metadata":
            types = [{"type": kind, "interaction": [{"code": "search-type"}]} for kind in ("Patient", "Observation")]
            return {"fhirVersion": "4.0.1", "software": {"name": self.product}, "rest": [{"resource": types}]}
        since = datetime.fromisoformat(query.get("_since", "2000-01-01T00:00:00Z")).timestamp()
        found = sorted((v for v in self.versions if v.seconds >= since), key=lambda v: -v.seconds)
        if path == "_history":
            found = [v for v in found if f"{v.name}/_history/{v.id}" not in self.skipped]
        elif path.endswith("/_history"):
            found = [v for v in found if path == f"{v.name}/_history"]
        else:
            found = [v for v in {v.name: v for v in self.versions}.values() if v.name.startswith(f"{path}/") and v.content is not None]
        start = int(query.get("_offset", 0))
        end = start + int(query.get("_count", 20))
        route = f"?_getpages={path}&" if self.product == "HAPI" else f"/{path}?"
        link = {"relation": "next", "url": self.public + route + urlencode(query | {"_offset": end})}
        return {"resourceType": "Bundle", "type": "history" if "_history" in path else "searchset", "total": len(found),
                "link": [link] * (end < len(found)), "entry": [self.entry(v) for v in found[start:end]]}


def history(server, path="_history"):
    entries, query = [], "_count=1000"
    while query:
        answer = server.get(f"{path}?{query}")
        assert answer.status == 200, answer
        page = json.loads(answer.body)
        entries += page.get("entry", [])
        query = next((urlsplit(link["url"]).query for link in page["link"] if link["relation"] == "next"), None)
    return entries


def by_resource(entries):
    """Name -> (version id, time, resource or None), oldest first."""
    found = defaultdict(list)
    for entry in reversed(entries):
        resource = None if entry["request"]["method"] == "DELETE" else json.loads(json.dumps(entry["resource"]))
        time = resource["meta"]["lastUpdated"] if resource else entry["response"].get("lastModified")
        name = "/".join(entry["fullUrl"].split("/_history")[0].split("/")[-2:])
        found[name].append((entry["response"]["etag"][3:-1], time, resource))
    return found


def origin(holder):
    [extension] = holder.pop("extension")
    assert extension["url"] == ORIGIN
    return {part["url"]: part["valueString"] for part in extension["extension"]}


def assert_migrated(source_entries, source_url, target):
    """Rebuilds the source's history from the target alone."""
    stored, deletions = by_resource(history(target)), defaultdict(list)
    for name in [name for name in stored if name.startswith("Provenance/migration-")]:
        [(_, _, note)] = stored.pop(name)
        deletions[note["target"][0]["identifier"]["value"]].append(origin(note))
    rebuilt, original = defaultdict(list), {}
    for name, versions in stored.items():
        deletions[name].sort(key=lambda parts: int(parts["versionId"]))
        for number, _, resource in versions:
            parts = origin(resource["meta"]) if resource else deletions[name].pop(0)
            if "status" in parts:
                assert resource["status"] == "off"
                resource["status"] = parts.pop("status")
            if resource:
                resource["meta"] |= parts
            original[f"{name}/_history/{number}"] = f"{name}/_history/{parts['versionId']}"
            rebuilt[name].append((parts["versionId"], parts.get("lastUpdated"), resource))
    assert not any(deletions.values())
    found = json.loads(re.sub(r"\b[A-Z]\w+/[\w-]+/_history/[\w-]+", lambda link: original[link[0]], json.dumps(rebuilt)))
    expected = json.loads(json.dumps(by_resource(source_entries)).replace(f"{source_url}/", ""))
    assert found.keys() == expected.keys()
    for name, versions in expected.items():
        assert found[name] == versions, name
