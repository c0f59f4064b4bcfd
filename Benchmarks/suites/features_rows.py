"""The rows of `bench features`: each feature's call, the count that it must return, and the least work that it needs."""

import base64
import itertools
import json
import subprocess
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from pathlib import Path
from urllib.parse import quote

from lib import etcd, prescriptions, records, summaries
from lib.clinical import NHS_NUMBER

from .features_member import BATCH, CODES, LOINC, SECONDS_MAX, UCUM, VIEW, Member, batches, bundle
from .fhir_data import Json
from .national_requests import NRL
from .spine_requests import PDS

PAGE = 20
XML = "application/fhir+xml"
DIRECTORY = "organisation-data-terminology-api/fhir/Organization"
KEYS = {"key": b"key/", "range_end": b"key0"}


@dataclass
class Row:
    """`work` counts the `units` that the call cannot avoid. By default, those are one request and `count` reads."""

    feature: str
    interface: str
    call: Callable[[], int]
    count: int = 1
    work: dict[str, int] | None = None
    # Runs before each call, and is not measured.
    prepare: Callable[[], object] | None = None

    @property
    def name(self) -> str:
        return f"{self.feature} ({self.interface})"

    @property
    def least_work(self) -> dict[str, int]:
        return {"request": 1, "command": int(self.interface == "spinectl")} | ({"read": self.count} if self.work is None else self.work)


def units(m: Member) -> list[Row]:
    """The cheapest way to do `count` of each unit of work."""
    def version(program: Path) -> int:
        return int(bool(subprocess.run([program, "--version"], check=True, capture_output=True).stdout))

    return [
        Row("request", "a FHIR read of one resource", lambda: m.send("GET", "fhir/Practitioner/d0").count(b'"Practitioner"')),
        Row("read", "a resource in an etcd range", lambda: len(m.client.get(timeout=SECONDS_MAX, **KEYS)["kvs"]), m.size),
        Row("command", "spinectl --version", lambda: version(m.ctl.program)),
        Row("start", "spined --version", lambda: version(m.cluster.server)),
        Row("put", "a key in an etcd transaction", lambda: m.put_keys(BATCH), BATCH),
        Row("write", "a new resource in a FHIR transaction", lambda: m.store(m.new_results(BATCH)), BATCH)]


def searches(m: Member) -> list[Row]:
    first, middle = m.numbers[0], m.patients[m.size // 2]
    family, born = middle["name"][0]["family"], middle["birthDate"]

    def page(feature: str, query: str, matches: Iterable[object], included: int = 0) -> Row:
        return Row(feature, "FHIR", lambda: m.fhir(query), min(PAGE, sum(map(bool, matches))) + included)

    def results(feature: str, query: str, matches: Callable[[Json], object] = bool, included: int = 0) -> Row:
        return page(feature, f"Observation?{query}", map(matches, m.results), included)

    def has_code(result: Json) -> bool:
        return bool(result["code"]["coding"][0]["code"] == "7003-3")

    def is_high(result: Json) -> bool:
        return bool(result["valueQuantity"]["value"] > 900)

    born_then = {f"Patient/{each['id']}" for each in m.patients if each["birthDate"] == born}
    return [
        results("search by code", f"code={LOINC}%7C7003-3", has_code),
        results("search by date range", "date=ge2010-01-01&date=lt2013-01-01", lambda each: "2010" < each["effectiveDateTime"] < "2013"),
        results("search by quantity", f"value-quantity=gt900%7C{UCUM}%7Cmmol/L", is_high),
        results("search by composite", "code-value-quantity=7003-3$gt900", lambda each: has_code(each) and is_high(each)),
        results("search with :not", "status:not=final", lambda each: each["status"] != "final"),
        results("search with :missing", "encounter:missing=true"),
        results("search with :text", "code:text=glucose", lambda each: "glucose" in each["code"]["coding"][0]["display"]),
        results("search with _content", "_content=amended", lambda each: each["status"] == "amended"),
        results("search with _filter", "_filter=" + quote("code eq 7003-3 or status eq amended"),
                lambda each: has_code(each) or each["status"] == "amended"),
        results("search with _elements", f"patient={first}&_elements=code,value"),
        results("a patient's latest results", f"patient={first}&_sort=-date"),
        results("sort by quantity", "code=7003-3&_sort=-value-quantity", has_code),
        results("sort by _lastUpdated", "_sort=-_lastUpdated"),
        results("sort through a reference", "code=7003-3&_sort=patient.family", has_code),
        results("chain", f"patient.birthdate={born}", lambda each: each["subject"]["reference"] in born_then),
        results("_include", f"patient={first}&_include=Observation:patient", included=1),
        page("_revinclude", f"Patient?_id={','.join(m.numbers[-PAGE:])}&_revinclude=Observation:patient", m.numbers, PAGE),
        page("_has", "Patient?_has:Observation:patient:code=7003-3", {each["subject"]["reference"] for each in m.results if has_code(each)}),
        page("search by name and birth date", f"Patient?family:exact={quote(family)}&birthdate={born}",
             (each["birthDate"] == born and each["name"][0]["family"] == family for each in m.patients)),
        page("search with :contains", "Patient?address:contains=orkshir", ("Yorkshire" in each["address"][0]["line"][2] for each in m.patients)),
        page("compartment search", f"Patient/{first}/Observation", m.results),
        page("search of several types", "?_type=Patient,Observation", m.results),
        Row("_summary=count", "FHIR", lambda: json.loads(m.send("GET", "fhir/Observation?status=final&_summary=count"))["total"],
            sum(each["status"] == "final" for each in m.results)),
        Row("all pages of a search", "FHIR", lambda: m.fhir(f"Observation?patient={first}&_count=1000", follows=True), m.size + 1),
        Row("all pages by date", "FHIR", lambda: m.fhir(f"Observation?patient={first}&_sort=date&_count=100", follows=True), m.size + 1,
            {"read": m.size, "request": m.size // 100 + 1}),
        Row("a long page", "FHIR XML", lambda: m.send("GET", f"fhir/Observation?_count={m.few}", Accept=XML).count(b"<Observation"), m.few),
        Row("a long page", "console", lambda: m.entries(f"console/api/fhir/Observation?_count={m.few}", server=m.gateway), m.few),
        Row("$match", "FHIR", lambda: min(1, m.fhir("Patient/$match", {"resourceType": "Parameters", "parameter": [
            {"name": "resource", "resource": {key: middle[key] for key in ("resourceType", "name", "birthDate")}}]})))]


def operations(m: Member) -> list[Row]:
    first, everyone = m.numbers[0], len(m.results)
    collection = {"resourceType": "Bundle", "type": "collection", "entry": [
        {"fullUrl": f"https://example.org/Observation/{each['id']}", "resource": each} for each in m.results[:m.few]]}

    def bulk(feature: str, path: str, count: int) -> Row:
        """The kick-off, the manifest, the file and the deletion. The first and the last write."""
        return Row(feature, "FHIR", lambda: m.export(path.format(since=quote(m.versions[0]["lastUpdated"]))), count,
                   {"request": 4, "put": 2, "read": count})

    def export() -> int:
        m.command("fhir", "export", folder := m.new_path(), "--type", "Observation")
        return sum(path.read_bytes().count(b"\n") for path in folder.glob("*.ndjson"))

    def is_valid() -> int:
        return all(issue["severity"] != "error" for issue in json.loads(m.send("POST", "fhir/Bundle/$validate", collection))["issue"])

    return [
        Row("$everything", "FHIR", lambda: m.fhir(f"Patient/{first}/$everything?_type=Observation&_count=1000", follows=True), m.size + 1),
        Row("$everything's first page", "FHIR", lambda: min(PAGE, m.fhir(f"Patient/{first}/$everything?_count={PAGE}")), PAGE),
        Row("$everything of a small record", "FHIR", lambda: m.fhir(f"Patient/{m.numbers[-1]}/$everything"), 4),
        Row("$lastn", "FHIR", lambda: m.fhir(f"Observation/$lastn?patient={first}&status=final,amended"), CODES),
        Row("history of a resource", "FHIR", lambda: m.fhir("Flag/changed/_history?_count=1000", follows=True), m.few),
        Row("history with _at", "FHIR", lambda: min(1, m.fhir(f"Flag/changed/_history?_at={quote(m.versions[1]['lastUpdated'])}"))),
        Row("history of a type", "FHIR", lambda: m.fhir("Patient/_history"), PAGE),
        Row("history of a base", "FHIR", lambda: m.fhir("_history"), PAGE),
        Row("batch of reads", "FHIR", lambda: m.commit({"resourceType": "Bundle", "type": "batch", "entry": [
            {"request": {"method": "GET", "url": f"Observation/o{index}"}} for index in range(m.few)]}), m.few),
        Row("metadata", "FHIR", lambda: int(b'"CapabilityStatement"' in m.send("GET", "fhir/metadata")), work={"read": 1000}),
        Row("$validate", "FHIR", is_valid, work={"write": m.few}),
        Row("validate", "spinectl", lambda: int(bool(m.offline.ok("fhir", "validate", m.folder / "results.ndjson").stdout)), work={"write": m.size}),
        bulk("$export", "$export?_type=Observation", everyone),
        bulk("$export of patients", "Patient/$export?_type=Observation", everyone),
        bulk("$export of a Group", "Group/cohort/$export?_type=Observation", m.few),
        bulk("$export with _since", "$export?_type=Flag&_since={since}", 1),
        Row("export", "spinectl", export, everyone),
        Row("view", "FHIR", lambda: m.send("POST", "fhir/$sql-run?_format=ndjson", VIEW, Accept="*/*").count(b"\n"), everyone),
        Row("view", "spinectl", lambda: m.command("fhir", "view", m.folder / "view.json", "--no-header").count("\n"), everyone)]


def national_services(m: Member) -> list[Row]:
    middle = m.patients[m.size // 2]
    trace = f"{PDS}/Patient?family={quote(middle['name'][0]['family'][:2])}*&birthdate=eq{middle['birthDate']}"

    def exceptions() -> int:
        return len(json.loads(m.send("GET", f"{prescriptions.EXCEPTIONS}?organisation=Y05868"))["exceptions"][:2])

    return [
        Row("trace with a wildcard", "PDS", lambda: m.send("GET", trace).count(f'"id":"{middle["id"]}"'.encode())),
        Row("a patient's prescriptions", "EPS", lambda: min(2, len(prescriptions.statuses(json.loads(
            m.send("GET", f"{prescriptions.TRACKER}?nhsNumber={m.numbers[0]}"))))), 2, {"read": m.few}),
        Row("exceptions", "EPS", exceptions, 2, {"read": min(m.few, 100)}),
        Row("view of prescriptions", "spinectl", lambda: m.command("fhir", "view", "prescriptions", "--no-header").count("\n"), m.few),
        Row("a patient's pointers", "NRL", lambda: m.entries(
            f"{NRL.format('consumer')}?subject:identifier={NHS_NUMBER}%7C{m.numbers[1]}"), m.few)]


def key_values(m: Member) -> list[Row]:
    client, ward = m.client, [records.clause((b"kind", "exact", b"result")), records.clause((b"ward", "exact", b"3"))]
    in_json = {name: base64.b64encode(key).decode() for name, key in KEYS.items()}

    def replay(stream: Iterable[Json], field: str) -> int:
        try:
            return next(total for total in itertools.accumulate(len(each[field]) for each in stream) if total >= m.size)
        finally:
            stream.cancel()  # type: ignore[attr-defined]

    return [
        Row("range's first page", "etcd", lambda: len(client.get(limit=PAGE, **KEYS)["kvs"]), PAGE),
        Row("range by modification", "etcd", lambda: len(client.get(sort_order=2, sort_target=etcd.MOD + 1, **KEYS)["kvs"]), m.size),
        Row("range", "etcd JSON", lambda: len(json.loads(m.send("POST", "v3/kv/range", in_json, m.gateway))["kvs"]), m.size),
        Row("range", "spinectl", lambda: m.command("get", "key/", "--prefix").count('"Observation"'), m.size),
        Row("watch from the past", "etcd", lambda: replay(client.stream(
            "Watch", iter([{"create_request": {**KEYS, "start_revision": m.first_revision}}])), "events"), m.size),
        Row("feed from the past", "records", lambda: replay(client.feed(from_revision=m.first_revision, **KEYS), "changes"), m.size),
        Row("query", "records", lambda: len(client.query(ward)), m.few),
        Row("query", "spinectl", lambda: m.command("query", "kind=result", "ward=3").count("key/"), m.few),
        Row("history of a key", "records", lambda: len(client.versions(b"changed")), m.few),
        Row("history of a key", "spinectl", lambda: len(m.ctl.json("history", "changed", "--limit", m.few)), m.few)]


def administration(m: Member) -> list[Row]:
    stored, point = 4 * m.size, m.folder / "backup"

    def shows(verb: str, text: str) -> Row:
        """`doctor` has findings about a single member in a sandbox, so the exit code is not checked."""
        return Row(verb, "spinectl", lambda: int(text in m.ctl.run(verb).stdout), work={})

    def console(route: str) -> Row:
        return Row(route, "console", lambda: int(bool(json.loads(m.send("GET", f"console/api/{route}", None, m.gateway)))), work={})

    def back_up(path: Path) -> int:
        return int(bool(m.command("backup", "create", path, "--recipient", m.recipient)))

    def has_point() -> object:
        return point.exists() or back_up(point)

    return [
        Row("a patient's audit report", "spinectl", lambda: m.command(
            "audit", "search", "--patient", m.numbers[2], "--limit", m.few, "--csv").count("\n") - 1, m.few),
        Row("a patient's audit report", "FHIR", lambda: m.fhir(f"AuditEvent/$log?patient={m.numbers[2]}&_count={min(m.few, 100)}"), min(m.few, 100)),
        Row("audit verify", "spinectl", lambda: int(bool(m.command("audit", "verify"))), work={"read": stored}),
        shows("status", "--sandbox"), shows("doctor", f"--sandbox is set on {m.node.name}"), shows("capacity", m.node.name),
        *map(console, ("cluster", "findings", "capacity")),
        Row("metrics", "HTTP", lambda: int(b"spine_" in m.send("GET", "metrics", None, m.gateway, Accept="text/plain")), work={}),
        Row("backup create", "spinectl", lambda: back_up(m.new_path()), work={"read": stored}),
        Row("backup list", "spinectl", lambda: int(bool(m.command("backup", "list", "--repository", point))), work={}, prepare=has_point),
        Row("backup verify", "spinectl", lambda: int(bool(m.offline.ok("backup", "verify", point, "--identity", m.folder / "identity").stdout)),
            work={"read": stored}, prepare=has_point)]


def writes(m: Member) -> list[Row]:
    several, lease, pharmacies = {"write": m.few}, [0], m.folder / "pharmacies.csv"

    def conditionally() -> int:
        return m.commit({"resourceType": "Bundle", "type": "transaction", "entry": [
            {"resource": each, "request": {"method": "POST", "url": "Observation", "ifNoneExist": f"identifier=urn:lab|{each['id'][1:]}"}}
            for each in m.new_results(m.few)]})

    def as_xml() -> None:
        """The server writes the XML."""
        m.send("PUT", "fhir/Bundle/xml", bundle("transaction", m.new_results(m.few)) | {"id": "xml"})
        xml[:] = m.send("GET", "fhir/Bundle/xml", Accept=XML)

    def grant() -> None:
        lease[0] = m.client.call("LeaseGrant", {"TTL": SECONDS_MAX})["ID"]
        m.put_keys(m.few, lease=lease[0])

    def summary() -> int:
        sections = {f"Section {index}": m.results[index]["note"][0]["text"] for index in range(m.few)}
        number = m.numbers[3 + next(uploads) % (m.size - 3)]
        return m.send("POST", summaries.UPLOAD, summaries.upload(number, sections=sections)).count(b'"informational"')

    def import_directory() -> int:
        return int(bool(m.command("ods", "import", pharmacies)))

    xml, uploads = bytearray(), itertools.count()
    return [
        Row("batch", "FHIR", lambda: m.store(m.new_results(m.few), "batch"), m.few, several),
        Row("transaction", "FHIR", lambda: m.store(m.new_results(m.few)), m.few, several),
        Row("transaction", "FHIR XML", lambda: m.commit(bytes(xml), Content_Type=XML), m.few, several, as_xml),
        Row("conditional creates", "FHIR", conditionally, m.few, several),
        Row("conditional update", "FHIR", lambda: m.send("PUT", "fhir/Observation?identifier=urn:lab%7C7", m.results[7]).count(b'"o7"'),
            work={"write": 1}),
        Row("patch of a large Group", "FHIR", lambda: m.send(
            "PATCH", "fhir/Group/cohort", [{"op": "add", "path": "/name", "value": f"Cohort {next(m.serials)}"}],
            Content_Type="application/json-patch+json").count(b'"entity"'), m.few, {"write": 1 + m.few // 10}),
        Row("import", "spinectl", lambda: int(str(m.size) in m.command("fhir", "import", m.folder / "results.ndjson").replace(",", "")),
            work={"write": m.size}),
        Row("a long summary", "SCR", summary, work={"write": 1 + m.few // 3}),
        Row("directory import", "spinectl", import_directory, work={"put": m.size}),
        Row("search by name", "ODS", lambda: m.entries(f"{DIRECTORY}?name:contains=PHARMACY&_count={PAGE}"), PAGE,
            prepare=lambda: m.entries(f"{DIRECTORY}?_count=1") or import_directory()),
        Row("writes with terms", "records", lambda: sum(len(m.client.write(
            [records.put(b"new/%d" % next(m.serials), m.value, [(b"batch", b"%d" % index)]) for index in batch])["results"])
            for batch in batches(range(m.few))), m.few, {"put": m.few}),
        Row("lease revoke", "etcd", lambda: len(m.client.call("LeaseRevoke", {"ID": lease[0]})), 1, {"put": m.few}, grant),
        Row("Subscription's catch-up", "FHIR", m.catch_up, m.few, {"request": m.few}, m.fall_behind),
        Row("start of a member", "spined", m.start, work={"start": 1}, prepare=m.stop)]


def reads(m: Member) -> list[Row]:
    """The audit log's rows come first, because the others add to it. All run before `units` and `writes`, which change their counts."""
    return [row for group in (administration, searches, operations, national_services, key_values) for row in group(m)]
