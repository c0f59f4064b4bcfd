"""The member of `bench features`: its seeded data, and a call of each interface that returns what the response counts."""

import itertools
import json
import random
import threading
from collections.abc import Iterable, Iterator
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from string import ascii_uppercase
from typing import Any

from lib import backups, fhir, pointers, prescriptions, processes, records, reindexing, services
from lib.cluster import HOST, ClusterError, LocalCluster
from lib.spinectl import Spinectl

from . import spine_people
from .fhir_data import Json, compact
from .national_requests import NRL

SEED, CODES, BATCH = 102, 20, 100
# Spreads the patients over many birth dates.
PERSON_STRIDE = 331
# Only bounds a hang.
SECONDS_MAX = 300
LOINC, UCUM = "http://loinc.org", "http://unitsofmeasure.org"
WORDS = ["serum", "plasma", "urine", "fasting", "random", "sodium", "glucose", "albumin", "ferritin", "urea"]
VIEW = {"resourceType": "ViewDefinition", "name": "results", "status": "active", "resource": "Observation", "select": [
    {"column": [{"name": "id", "path": "getResourceKey()"}, {"name": "patient", "path": "subject.getReferenceKey(Patient)"},
                {"name": "value", "path": "value.ofType(Quantity).value"}]},
    {"forEach": "code.coding", "column": [{"name": "code", "path": "code"}]}]}


def batches(items: Iterable[Any]) -> Iterator[list[Any]]:
    rest = iter(items)
    while batch := list(itertools.islice(rest, BATCH)):
        yield batch


def bundle(kind: str, resources: Iterable[Json]) -> Json:
    return {"resourceType": "Bundle", "type": kind, "entry": [
        {"resource": each, "request": {"method": "PUT", "url": f"{each['resourceType']}/{each['id']}"}} for each in resources]}


class Hook(ThreadingHTTPServer):
    """A subscriber that counts its notifications, and responds only while `is_open` is set."""

    class Handler(BaseHTTPRequestHandler):
        protocol_version = "HTTP/1.1"
        server: "Hook"

        def do_PUT(self) -> None:
            self.rfile.read(int(self.headers["Content-Length"]))
            self.server.is_open.wait(SECONDS_MAX)
            self.server.paths.add(self.path)
            self.wfile.write(b"HTTP/1.1 204 No Content\r\n\r\n")

    def __init__(self) -> None:
        super().__init__((HOST, 0), self.Handler)
        self.address, self.is_open = f"{HOST}:{self.server_port}", threading.Event()
        self.paths: set[str] = set()
        threading.Thread(target=self.serve_forever, daemon=True).start()


class Member:
    """Has `size` patients with one Observation each, and as many keys and pharmacies. The first patient has `size` more
    Observations and `few` prescriptions, and the second `few` pointers. One resource and one key have `few` versions."""

    def __init__(self, folder: Path, binaries: Path, size: int) -> None:
        self.folder, self.size, self.few = folder, size, size // 10
        self.chance, self.serials, self.hook = random.Random(SEED), itertools.count(), Hook()
        self.cluster = LocalCluster(folder, binaries / "spined", 1, sandbox=True,
                                    flags=["--fhir-subscription-hosts", self.hook.address, "--scrub-bytes-per-second=0"])
        self.node = self.cluster.nodes[0]
        self.web, self.gateway = (fhir.Server(url, SECONDS_MAX) for url in (services.origin(self.node), self.node.client))
        self.client = records.Client(self.node.endpoint)
        self.ctl, self.offline = Spinectl(binaries, options=lambda: backups.endpoints(self.cluster)), Spinectl(binaries)
        self.people = spine_people.population(SEED)
        self.patients = [json.loads(self.people.resource(PERSON_STRIDE * index)) for index in range(size)]
        self.numbers = [each["id"] for each in self.patients]
        self.results = [self.observation(number) for number in self.numbers + self.numbers[:1] * size]
        self.value = compact(self.results[0]).encode()
        self.versions: list[Json] = []
        self.first_revision = 0

    def observation(self, number: str) -> Json:
        serial, chance = next(self.serials), self.chance
        code = serial % CODES
        return {"resourceType": "Observation", "id": f"o{serial}", "status": "final" if serial % 50 else "amended",
                "identifier": [{"system": "urn:lab", "value": f"{serial}"}],
                "code": prescriptions.concept(LOINC, f"{7000 + code}-{code % 10}", f"{WORDS[code % 5]} {WORDS[5 + code // 4]}"),
                "subject": {"reference": f"Patient/{number}"}, "performer": [{"reference": f"Practitioner/d{serial % self.few}"}],
                "effectiveDateTime": f"{chance.randint(1995, 2024)}-{chance.randint(1, 12):02}-{chance.randint(2, 28):02}T"
                                     f"{chance.randrange(24):02}:{chance.randrange(60):02}:{chance.randrange(60):02}Z",
                "valueQuantity": {"value": chance.randrange(10_000) / 10, "unit": "mmol/L", "system": UCUM, "code": "mmol/L"},
                "note": [{"text": " ".join(chance.choices(WORDS, k=6))}]}

    def new_results(self, count: int) -> list[Json]:
        return [self.observation(self.chance.choice(self.numbers[3:])) for _ in range(count)]

    def start(self) -> int:
        """Until a search works."""
        self.cluster.start()
        self.cluster.wait_serving()
        return self.fhir(f"Patient?_id={self.numbers[0]}")

    def stop(self) -> None:
        self.cluster.stop()
        for connection in (self.web, self.gateway):
            connection.close()

    def close(self) -> None:
        self.cluster.kill()
        self.client.close()
        self.hook.shutdown()
        self.hook.server_close()

    def load(self) -> None:
        self.start()
        reindexing.wait_complete(fhir.Server(self.node.fhir), SECONDS_MAX)
        doctors = [{"resourceType": "Practitioner", "id": f"d{index}", "name": [{"family": self.people.family(index)}]}
                   for index in range(self.few)]
        group = {"resourceType": "Group", "id": "cohort", "type": "person", "actual": True,
                 "member": [{"entity": {"reference": f"Patient/{number}"}} for number in self.numbers[-self.few:]]}
        for batch in batches([*doctors, *self.patients, *self.results, group]):
            self.store(batch)
        for index in range(self.few):
            flag = {"resourceType": "Flag", "id": "changed", "status": "active", "code": {"text": f"Version {index}"},
                    "subject": {"reference": f"Patient/{self.numbers[1]}"}}
            self.versions.append(json.loads(self.send("PUT", "fhir/Flag/changed", flag))["meta"])
            self.send("GET", f"fhir/Patient/{self.numbers[2]}")
            self.client.put(b"changed", self.value)
        self._load_services()
        self.first_revision = self.client.get(b"changed")["header"]["revision"] + 1
        for batch in batches(range(self.size)):
            self.client.write([records.put(b"key/%07d" % index, self.value, [(b"kind", b"result"), (b"ward", b"%d" % (index % 10))])
                               for index in batch], timeout=SECONDS_MAX)
        (self.folder / "view.json").write_text(json.dumps(VIEW))
        (self.folder / "results.ndjson").write_text("".join(f"{compact(each)}\n" for each in self.results[:self.size]))
        (self.folder / "pharmacies.csv").write_text("".join(
            f"F{ascii_uppercase[index // 1000]}{index % 1000:03},{self.people.family(index).upper()} PHARMACY,Y63,QWO,"
            f"1 HIGH STREET,,,LEEDS,,{self.people.postcode(index)},20100401,,ACTIVE,RO182{',' * 13}\n" for index in range(self.size)))
        self.recipient = backups.make_identity(self.folder / "identity")

    def _load_services(self) -> None:
        person = (self.people.family(0), self.people.given(0), self.people.gender(0), self.people.birth(0))
        for index in range(self.few):
            self.send("POST", NRL.format("producer"), pointers.pointer(self.numbers[1], description=f"Plan {index}"))
            order = prescriptions.Prescription(prescriptions.prescription_id(index + 1, pointers.OURS), self.numbers[0],
                                               pointers.OURS, person=person).order()
            self.send("POST", prescriptions.PRESCRIBE, order)

    def send(self, method: str, path: str, body: object = None, server: fhir.Server | None = None, **headers: str) -> bytes:
        """The body of a response that must be a success. A header's name has `_` for `-`."""
        sent = {"X-Request-ID": prescriptions.new_id(), "NHSD-End-User-Organisation-ODS": pointers.OURS}
        response = (server or self.web).request(method, path.removeprefix(services.origin(self.node)).removeprefix("/"), body,
                                                sent | {name.replace("_", "-"): value for name, value in headers.items()})
        if response.status >= 300:
            raise ClusterError(f"{method} {path}: {response.status} {response.body[:400]!r}")
        return bytes(response.headers["content-location"].encode() if response.status == 202 and method == "GET" else response.body)

    def entries(self, path: str, body: object = None, follows: bool = False, server: fhir.Server | None = None) -> int:
        """Of a Bundle, without its warnings. `follows` adds the later pages."""
        count = 0
        while path:
            page = json.loads(self.send("POST" if body else "GET", path, body, server))
            count += sum(each.get("search", {}).get("mode") != "outcome" for each in page.get("entry", []))
            path = next((link["url"] for link in page.get("link", []) if follows and link["relation"] == "next"), "")
        return count

    def fhir(self, path: str, body: object = None, follows: bool = False) -> int:
        return self.entries(f"fhir/{path}", body, follows)

    def store(self, resources: Iterable[Json], kind: str = "transaction") -> int:
        return self.commit(bundle(kind, resources))

    def commit(self, body: object, **headers: str) -> int:
        """The entries of a transaction or batch that succeeded."""
        response = json.loads(self.send("POST", "fhir", body, None, Prefer="return=minimal", **headers))
        return sum(each["response"]["status"][0] == "2" for each in response["entry"])

    def export(self, path: str) -> int:
        status = self.send("GET", f"fhir/{path}", Prefer="respond-async").decode()
        count = sum(self.send("GET", each["url"], Accept="application/fhir+ndjson").count(b"\n")
                    for each in json.loads(self.send("GET", status, Accept="application/json"))["output"])
        self.send("DELETE", status)
        return count

    def put_keys(self, count: int, **fields: int) -> int:
        return sum(len(self.client.txn(success=[
            {"request_put": {"key": b"new/%d" % next(self.serials), "value": self.value, **fields}} for _ in batch],
            timeout=SECONDS_MAX)["responses"]) for batch in batches(range(count)))

    def command(self, *words: object) -> str:
        return self.ctl.ok(*words).stdout

    def new_path(self) -> Path:
        return self.folder / f"output-{next(self.serials)}"

    def fall_behind(self) -> None:
        """Leaves `few` notifications waiting."""
        self.hook.is_open.clear()
        self.hook.paths.clear()
        self.send("PUT", "fhir/Subscription/behind", {
            "resourceType": "Subscription", "id": "behind", "status": "requested", "reason": "A copy", "criteria": "Observation?status=final,amended",
            "channel": {"type": "rest-hook", "endpoint": f"http://{self.hook.address}/copy", "payload": fhir.MEDIA_TYPE}})
        for batch in batches(self.new_results(self.few)):
            self.store(batch)

    def catch_up(self) -> int:
        self.hook.is_open.set()
        processes.wait_until("the notifications", lambda: len(self.hook.paths) >= self.few, SECONDS_MAX, pause=0.005)
        return len(self.hook.paths)
