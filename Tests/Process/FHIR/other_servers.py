"""Mocks of HAPI, Microsoft's server, Medplum and Blaze, and an independent check of a migration.

They follow HAPI's BinaryStorageInterceptor and BinaryAccessProvider, Microsoft's BundleFactory and DeletionService, and Medplum's
repo.ts, search.ts, rewrite.ts and response.ts.
"""

import base64
import hashlib
import http.server
import json
import re
import threading
import uuid
from collections import defaultdict
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta, timezone
from email.utils import formatdate
from urllib.parse import parse_qsl, urlencode, urlsplit

from lib.cluster import HOST

ORIGIN = "urn:spine:migration"
SOFT_DELETED = {"url": "http://azurehealthcareapis.com/data-extensions/deleted-state", "valueString": "soft-deleted"}
EXTERNALIZED = "http://hapifhir.io/fhir/StructureDefinition/externalized-binary-"


class Refusal(Exception):
    def __init__(self, status: int, text: str) -> None:
        self.status, self.outcome = status, {"resourceType": "OperationOutcome", "issue": [{"severity": "error", "details": {"text": text}}]}


def objects(value: object) -> list[dict]:
    if isinstance(value, dict):
        return [value, *objects(list(value.values()))]
    return [found for item in value for found in objects(item)] if isinstance(value, list) else []


@dataclass
class Version:
    name: str
    id: str
    seconds: int
    content: dict | None
    # Microsoft's server has no verb for the writes of $bulk-delete and other jobs.
    by_job: bool = False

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
        try:
            status, body = 200, self.server.reply(url.path.removeprefix("/fhir").strip("/"), dict(parse_qsl(url.query)), self.headers["Accept"])
        except Refusal as refusal:
            status, body = refusal.status, refusal.outcome
        body = body if isinstance(body, bytes) else json.dumps(body).encode()
        self.send_response_only(status)
        self.send_header("Date", formatdate(self.server.now, usegmt=True))
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    do_POST = do_GET


class OtherServer(http.server.ThreadingHTTPServer):
    """Pages go by offset, so writes shift them. The system's history leaves out `skipped`, as HAPI's has done for equal times.

    `unrecorded` versions are in no history, `garbled` ones have other content there, and `lost` content is not in HAPI's storage.
    """

    def __init__(self, product):
        super().__init__((HOST, 0), Handler)
        self.product, self.versions, self.skipped, self.requests = product, [], set(), []
        self.unrecorded, self.garbled, self.lost = set(), {}, set()
        self.types = ["Patient", "Observation", *(["DocumentReference", "Binary", "Bundle"] if product == "Medplum" else [])]
        self.inflated_max, self.has_binary_access, self.pages_histories = 10 << 20, True, True
        self.now, self.commits = 1_500_000_000, 0
        self.url = self.public = f"http://{HOST}:{self.server_port}/fhir"
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def next_id(self, name):
        if self.product == "Medplum":
            return str(uuid.uuid5(uuid.NAMESPACE_URL, f"{name} {self.commits}"))
        return str(1 + (self.commits if self.product == "Blaze" else sum(v.name == name for v in self.versions)))

    def commit(self, writes, after=1, late=0, by_job=False):
        """`writes` has the content, or None to delete, by name. Returns the first's versioned reference."""
        self.now += after
        made = [Version(name, self.next_id(name), self.now - late, content, by_job) for name, content in writes.items()]
        self.versions += made
        self.commits += 1
        return f"{made[0].name}/_history/{made[0].id}"

    def entry(self, version):
        """With all content, and a request that says what happened."""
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

    def history_entry(self, version: Version) -> dict:
        entry, versioned = self.entry(version), f"{version.name}/_history/{version.id}"
        if versioned in self.garbled:
            entry["resource"] |= self.garbled[versioned]
        if version.by_job:
            del entry["request"], entry["response"]
        if self.product == "Medplum":
            entry |= {"request": {"method": "GET", "url": versioned}, "response": {"status": "200"}}
            if version.content is None:
                local = datetime.fromtimestamp(version.seconds, timezone(-timedelta(hours=3, minutes=30)))
                text = local.strftime("Deleted on %a %b %d %Y %H:%M:%S GMT%z (Newfoundland Standard Time)")
                entry["response"] = {"status": "410", "outcome": Refusal(410, text).outcome}
        return entry

    def shown(self, response: dict) -> dict:
        """HAPI fills in content until a response has its allowance. Medplum shows none, and signs each link to a Binary anew."""
        response, inflated = json.loads(json.dumps(response)), 0
        for item in objects(response):
            if self.product == "HAPI" and "data" in item:
                data = base64.b64decode(item["data"])
                digest = hashlib.sha256(data).hexdigest()
                item["_data"] = {"extension": [{"url": EXTERNALIZED + "id", "valueString": digest[:20]},
                                               {"url": EXTERNALIZED + "hash-sha256", "valueString": digest}]}
                if inflated + len(data) < self.inflated_max:
                    inflated += len(data)
                else:
                    del item["data"]
            elif self.product == "Medplum" and item.get("resourceType") == "Binary":
                item.pop("data", None)
            elif self.product == "Medplum" and "method" not in item and (binary := self.current().get(item.get("url"))):
                item["url"] = f"{self.url.removesuffix('fhir')}storage/{binary.name[7:]}/{binary.id}?Expires={len(self.requests)}&Signature=x"
        return response

    def current(self) -> dict[str, Version]:
        return {version.name: version for version in self.versions}

    def read(self, steps: list[str], query: dict, accept: str) -> dict | bytes:
        name, operation = "/".join(steps[:2]), steps.pop() if steps[-1].startswith("$") else None
        found = [v for v in self.versions if v.name == name and steps[3:] in ([], [v.id])]
        if not found or found[-1].content is None:
            raise Refusal(410 if found else 404, "Not found")
        if not operation and (self.product != "Medplum" or accept.startswith("application/fhir+json")):
            return self.shown(found[-1].resource())
        if operation and not self.has_binary_access:
            raise Refusal(400, "HAPI-0302: The FHIR endpoint on this server does not know how to handle this operation")
        holder = found[-1].content
        for element, index in re.findall(r"\.(\w+)(?:\[(\d+)])?", query.get("path", "")):
            if element.endswith("Attachment"):
                raise Refusal(400, "HAPI-1335: Unable to find content at this path")
            holder = holder.get(element) or holder[element + "Attachment"]
            holder = holder[int(index)] if index else holder
        if holder["data"] in self.lost:
            raise Refusal(400, "HAPI-1331: Can not find the requested binary content. It may have been deleted.")
        return base64.b64decode(holder["data"])

    def reply(self, path, query, accept="application/fhir+json"):
        path = query.pop("_getpages", path)
        steps, is_medplum = path.split("/"), self.product == "Medplum"
        if path == "metadata":
            types = [{"type": kind, "interaction": [{"code": "search-type"}]} for kind in self.types]
            return {"fhirVersion": "4.0.1", "software": {"name": "medplum" if is_medplum else self.product}, "rest": [{"resource": types}]}
        if len(steps) > 1 and steps[-1] != "_history":
            return self.read(steps, query, accept)
        if is_medplum and path in ("_history", "Binary"):
            raise Refusal(400, "Cannot search on Binary resource type" if path == "Binary" else "Unknown resource type")
        since = datetime.fromisoformat(query.get("_since", query.get("_lastUpdated", "ge2000-01-01T00:00:00Z")).removeprefix("ge")).timestamp()
        start, count = int(query.get("_offset", query.get("_cursor", 0))), int(query.get("_count", 20))
        if steps[-1] == "_history":
            hidden = self.unrecorded | (self.skipped if path == "_history" else set())
            found = [v for v in sorted(self.versions[::-1] if is_medplum else self.versions, key=lambda v: -v.seconds)
                     if path in ("_history", f"{v.name}/_history") and f"{v.name}/_history/{v.id}" not in hidden and v.seconds >= since]
            if is_medplum and not self.pages_histories:
                return self.shown({"resourceType": "Bundle", "type": "history", "entry": [self.history_entry(v) for v in found[:100]]})
            entries, total = [self.history_entry(v) for v in found[start:start + count]], len(found)
        else:
            found = [v for v in self.current().values() if v.name.startswith(f"{path}/") and v.content is not None and v.seconds >= since]
            found, total = [v for v in found if v.name not in self.skipped], len(found)
            entries = [{"resource": Version(v.name, v.id, v.seconds, {}).resource()} for v in found[start:start + count]]
        # Medplum links no pages of a history, and limits offsets: to 10,000, or here to 20.
        has_cursor = is_medplum and query.get("_sort") == "_lastUpdated" and count >= 20
        if is_medplum and len(steps) == 1 and int(query.get("_offset", 0)) > 20:
            raise Refusal(400, "Search offset exceeds maximum")
        route = f"?_getpages={path}&" if self.product == "HAPI" else f"/{path}?"
        link = {"relation": "next", "url": self.public + route + urlencode(query | {"_cursor" if has_cursor else "_offset": start + count})}
        has_link = start + count < len(found) and not (is_medplum and len(steps) > 1)
        return self.shown({"resourceType": "Bundle", "type": "history" if "_history" in path else "searchset", "total": total,
                           "link": [link] * has_link, "entry": entries})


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
        deletions[name].sort(key=lambda parts: int(parts["versionId"]) if parts["versionId"].isdigit() else parts["lastUpdated"])
        for number, _, resource in versions:
            parts = origin(resource["meta"]) if resource else deletions[name].pop(0)
            if "status" in parts:
                assert resource["status"] == ("off" if name.startswith("Subscription/") else "draft")
                resource["status"] = parts.pop("status")
            if resource:
                resource["meta"] |= parts
            elif not parts["versionId"].isdigit():
                # Medplum tells only the second of a deletion.
                parts["lastUpdated"] = parts["lastUpdated"].replace(".999Z", ".000+00:00")
            original[f"{name}/_history/{number}"] = f"{name}/_history/{parts['versionId']}"
            rebuilt[name].append((parts["versionId"], parts.get("lastUpdated"), resource))
    assert not any(deletions.values())
    found = json.loads(re.sub(r"\b[A-Z]\w+/[\w-]+/_history/[\w-]+", lambda link: original[link[0]], json.dumps(rebuilt)))
    expected = json.loads(json.dumps(by_resource(source_entries)).replace(f"{source_url}/", ""))
    assert found.keys() == expected.keys()
    for name, versions in expected.items():
        assert found[name] == versions, name
