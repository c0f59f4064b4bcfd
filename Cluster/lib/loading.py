"""Loads FHIR resources, and checks that they read back as they were sent."""

import codecs
import re
import threading
from collections.abc import Callable, Iterable, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from dataclasses import dataclass
from pathlib import Path
from typing import Any, TypeVar

from . import fhir
from .cluster import Node

JSON = dict[str, Any]
# By "Type/id", each resource as the store must return it, without the meta that the server assigns.
Expected = dict[str, JSON]
# Takes the number of finished items, and the total.
Progress = Callable[[int, int], None]
Item = TypeVar("Item")
Result = TypeVar("Result")

ID = r"[A-Za-z0-9\-.]{1,64}"
INSTANT = re.compile(r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(\.\d+)?(Z|[+-]\d\d:\d\d)")
# Where a transaction replaces references to its own entries (FHIR R4, http.html, 3.1.0.11.2):
# references and elements of type uri, url, oid and uuid; never canonical ones.
URI_ELEMENTS = {"reference", "valueUri", "valueUrl", "valueOid", "valueUuid"}
NARRATIVE_LINK = re.compile(r"""(<a\b[^>]*?\bhref=|<img\b[^>]*?\bsrc=)(["'])(.*?)\2""")
# Synthea's other bundles refer to the files whose names start like this.
LOADED_FIRST = ("hospitalInformation", "practitionerInformation")
REQUESTS_IN_FLIGHT = 4
REQUEST_SECONDS = 120
READS_PER_BATCH = 200


class Wrong(Exception):
    """A check of the store failed."""


class BadInput(Exception):
    """The user's files cannot be loaded."""


@dataclass
class Bundle:
    name: str
    body: bytes


def read_bundles(folder: Path) -> list[Bundle]:
    """The transaction bundles of a directory, checked for the mistakes that need no server to find."""
    advice = "give --data a directory of FHIR transaction bundles"
    if not folder.is_dir():
        raise BadInput(f"{folder} is not a directory: {advice}")
    try:
        files = sorted(path for path in folder.iterdir() if path.suffix == ".json")
        bundles = [Bundle(path.name, path.read_bytes().removeprefix(codecs.BOM_UTF8)) for path in files]
    except OSError as error:
        raise BadInput(f"cannot read {error.filename}: {error.strerror}") from error
    if not bundles:
        raise BadInput(f"{folder} holds no *.json: {advice}")
    for bundle in bundles:
        if fault := _fault(bundle.body):
            raise BadInput(f"{folder / bundle.name} {fault}: correct the file, or move it out of the directory")
    return bundles


def _fault(body: bytes) -> str | None:
    try:
        bundle = fhir.parse(body)
    except UnicodeDecodeError:
        return "is not UTF-8"
    except (ValueError, RecursionError) as error:
        return f"is not valid JSON ({error})"
    match bundle:
        case {"resourceType": "Bundle", "type": "transaction", "entry": [_, *_] as entries}:
            for index, entry in enumerate(entries):
                match entry:
                    case {"resource": {"resourceType": str()}, "request": {"method": "POST" | "PUT"}}:
                        pass
                    case _:
                        return f"has no POST or PUT of a resource in entry[{index}]"
            return None
        case {"resourceType": "Bundle", "type": "transaction"}:
            return "has no entries"
    return "is not a FHIR Bundle of type transaction"


def each(nodes: Sequence[Node], items: Iterable[Item], work: Callable[[fhir.Server, Item], Result],
         progress: Progress) -> list[Result]:
    """Runs `work` for all items in parallel, at each node in turn. The first exception ends the run."""
    waiting = list(items)
    servers: dict[tuple[int, str], fhir.Server] = {}

    def run(index: int) -> Result:
        base = nodes[index % len(nodes)].fhir
        server = servers.setdefault((threading.get_ident(), base), fhir.Server(base, REQUEST_SECONDS))
        return work(server, waiting[index])

    results = []
    pool = ThreadPoolExecutor(REQUESTS_IN_FLIGHT)
    try:
        for result in pool.map(run, range(len(waiting))):
            results.append(result)
            progress(len(results), len(waiting))
    finally:
        pool.shutdown(cancel_futures=True)
        for server in servers.values():
            server.close()
    return results


def describe(response: fhir.Answer) -> str:
    return f"status {response.status}, {response.body[:400].decode(errors='replace')}"


def parsed(request: str, response: fhir.Answer) -> JSON:
    """The body of a response that must be a success, with its numbers as they were written."""
    if response.status not in (200, 201):
        raise Wrong(f"{request}: {describe(response)}")
    if not response.headers.get("content-type", "").startswith(fhir.MEDIA_TYPE):
        raise Wrong(f"{request}: content type {response.headers.get('content-type')!r}")
    try:
        body: JSON = fhir.parse(response.body)
    except ValueError as error:
        raise Wrong(f"{request}: {error}") from error
    return body


def errors(response: fhir.Answer) -> list[str]:
    """The reasons that an OperationOutcome gives for a rejection."""
    issues = fhir.parse(response.body)["issue"]
    return [issue["diagnostics"] for issue in issues if issue["severity"] in ("error", "fatal")]


def post_bundles(nodes: Sequence[Node], bundles: Sequence[Bundle], progress: Progress) -> Expected:
    first = [bundle for bundle in bundles if bundle.name.startswith(LOADED_FIRST)]
    rest = [bundle for bundle in bundles if not bundle.name.startswith(LOADED_FIRST)]
    with closing(fhir.Server(nodes[0].fhir, REQUEST_SECONDS)) as server:
        loaded = [post_bundle(server, bundle) for bundle in first]
    expected: Expected = {}
    for resources in loaded + each(nodes, rest, post_bundle, progress):
        add(expected, resources)
    return expected


def add(expected: Expected, created: Expected) -> None:
    if repeated := expected.keys() & created.keys():
        raise Wrong(f"an id was assigned twice: {', '.join(sorted(repeated))}")
    expected |= created


def post_bundle(server: fhir.Server, bundle: Bundle) -> Expected:
    """Posts a transaction in which every entry creates a resource."""
    response = server.post("", bundle.body)
    if response.status in (400, 422):
        raise BadInput(f"the server rejected {bundle.name} with status {response.status}: {errors(response)[0]}")
    sent, results = fhir.parse(bundle.body)["entry"], parsed(bundle.name, response)
    if results.get("type") != "transaction-response" or len(results["entry"]) != len(sent):
        raise Wrong(f"{bundle.name}: the response is not a transaction-response of {len(sent)} entries")
    paths = []
    for index, (entry, result) in enumerate(zip(sent, results["entry"], strict=True)):
        status, location = result["response"]["status"], result["response"].get("location", "")
        match = re.search(rf"(?:^|/)({entry['resource']['resourceType']}/{ID})(?:/_history/\d+)?$", location)
        if not status.startswith("201") or not match:
            raise Wrong(f"{bundle.name}: entry[{index}] must create a new resource, "
                        f"but got status {status} and location {location!r}")
        paths.append(match[1])
    if len(set(paths)) != len(paths):
        raise Wrong(f"{bundle.name}: one location was assigned twice")
    links = {entry["fullUrl"]: path for entry, path in zip(sent, paths, strict=True) if "fullUrl" in entry}
    return {path: fhir.without_server_meta(resolved(entry["resource"], links)) | {"id": path.split("/")[1]}
            for entry, path in zip(sent, paths, strict=True)}


def resolved(value: Any, links: dict[str, str], element: str = "") -> Any:
    """A parsed resource with the references to entries of its own transaction replaced."""
    if isinstance(value, dict):
        return {key: resolved(inner, links, key) for key, inner in value.items()}
    if isinstance(value, list):
        return [resolved(inner, links, element) for inner in value]
    if type(value) is str:
        if element in URI_ELEMENTS:
            return links.get(value, value)
        if element == "div":
            return NARRATIVE_LINK.sub(lambda m: m[1] + m[2] + links.get(m[3], m[3]) + m[2], value)
    return value


def read_back(nodes: Sequence[Node], expected: Expected, progress: Progress) -> None:
    """Reads every resource by its id, and compares it to the last digit.

    The reads go in batches, which cost less. One resource of each type is also read alone, for the HTTP headers.
    """
    def read_batch(server: fhir.Server, paths: list[str]) -> None:
        batch = {"resourceType": "Bundle", "type": "batch",
                 "entry": [{"request": {"method": "GET", "url": path}} for path in paths]}
        entries = parsed("a batch of reads", server.post("", batch))["entry"]
        for path, entry in zip(paths, entries, strict=True):
            if not entry["response"]["status"].startswith("200"):
                raise Wrong(f"GET {path}: {entry['response']}")
            compare(path, expected[path], entry["resource"], entry["response"].get("etag"))

    def read_alone(server: fhir.Server, path: str) -> None:
        response = server.get(path)
        compare(path, expected[path], parsed(f"GET {path}", response), response.headers.get("etag"))

    paths = list(expected)
    each(nodes, (paths[i:i + READS_PER_BATCH] for i in range(0, len(paths), READS_PER_BATCH)), read_batch, progress)
    each(nodes, {path.split("/")[0]: path for path in paths}.values(), read_alone, lambda done, total: None)


def compare(path: str, expected: JSON, found: JSON, etag: str | None) -> None:
    meta = found.get("meta", {})
    if etag != f'W/"{meta.get("versionId")}"' or not INSTANT.fullmatch(meta.get("lastUpdated", "")):
        raise Wrong(f"GET {path}: meta {meta}, ETag {etag}")
    if difference := fhir.difference(expected, fhir.without_server_meta(found)):
        raise Wrong(f"{path} reads back changed: {difference}")
