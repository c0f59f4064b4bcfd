"""PostgreSQL with two standbys and quorum commit, doing only the storage work of the national mix.

Each request becomes one prepared statement with the same documents. There is no HTTP, TLS, token, validation, policy,
audit log, encryption or archive, and there are only the indexes that the mix uses.
"""

import json
import math
import re
import time
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, contextmanager
from pathlib import Path
from queue import LifoQueue
from urllib.parse import parse_qsl, urlsplit

from lib.cluster import ClusterError

from . import libpq, load, postgresql
from .national_phases import Window
from .national_requests import PRACTICE, SCOPES, STATUSES, STEPS, National
from .spine_people import Population
from .spine_requests import Request

SESSIONS = 16
BIRTH, FAMILY, GIVEN = "(resource->>'birthDate')", "lower(resource#>>'{name,0,family}')", "lower(resource#>>'{name,0,given,0}')"
SCHEMA = """
CREATE EXTENSION fuzzystrmatch;
CREATE TABLE resources (resource jsonb NOT NULL, id text GENERATED ALWAYS AS (resource->>'id') STORED, version int DEFAULT 1);
CREATE TABLE history (id text, version int, resource jsonb, PRIMARY KEY (id, version));
CREATE TABLE prescriptions (id text PRIMARY KEY, patient text, state jsonb);
CREATE TABLE messages (prescription text, step int, resource jsonb, PRIMARY KEY (prescription, step));
CREATE TABLE summaries (patient text, version serial, id text, resource jsonb, PRIMARY KEY (patient, version));
CREATE TABLE pointers (id serial PRIMARY KEY, patient text, resource jsonb);
CREATE TABLE observations (id text PRIMARY KEY, patient text, resource jsonb);
CREATE INDEX ON prescriptions (patient);
CREATE INDEX ON pointers (patient);
CREATE INDEX ON observations (patient, (resource#>>'{code,coding,0,code}'), (resource->>'effectiveDateTime'));
"""
AFTER_LOAD = f"""
ALTER TABLE resources RENAME TO patients;
ALTER TABLE patients ADD PRIMARY KEY (id);
CREATE INDEX ON patients ({BIRTH}, {FAMILY});
CREATE INDEX ON patients ({BIRTH}, soundex({FAMILY}));
CREATE INDEX ON patients ({BIRTH}, soundex({GIVEN}));
"""


def step(index: int, result: str) -> str:
    return f"""WITH moved AS (UPDATE prescriptions SET state = state || '{{"status":"{STATUSES[index]}"}}'
                              WHERE id = :prescription AND state->>'status' = '{STATUSES[index - 1]}' RETURNING id),
               kept AS (INSERT INTO messages SELECT id, {index}, :body FROM moved) {result}"""


SEARCH = f"SELECT resource FROM patients WHERE {BIRTH} = :birthdate AND "
STATEMENTS = {
    "PDS read": "SELECT resource FROM patients WHERE id = :patient",
    "PDS search": SEARCH + f"{FAMILY} = lower(:family)",
    "PDS detailed search": SEARCH + f"""{FAMILY} = lower(:family) AND {GIVEN} = lower(:given) AND resource->>'gender' = :gender
                                        AND resource#>>'{{address,0,postalCode}}' = :address-postalcode""",
    # The candidates that an application would score.
    "PDS fuzzy search": SEARCH + f"""(soundex({FAMILY}) IN (soundex(:family), soundex(:given)) OR soundex({GIVEN}) IN (soundex(:family), soundex(:given)))
                                     AND least(levenshtein({FAMILY} || {GIVEN}, lower(:family || :given)),
                                               levenshtein({GIVEN} || {FAMILY}, lower(:family || :given))) <= 4""",
    "PDS update": """WITH kept AS (INSERT INTO history SELECT id, version, resource FROM patients WHERE id = :patient)
                     UPDATE patients SET version = version + 1,
                         resource = jsonb_set(resource, '{telecom,0,value}', CAST(:body AS jsonb)#>'{patches,1,value}')
                     WHERE id = :patient RETURNING resource""",
    "EPS order": f"""WITH kept AS (INSERT INTO messages VALUES (:prescription, 0, :body))
                     INSERT INTO prescriptions VALUES (:prescription, :patient, '{{"status":"{STATUSES[0]}"}}') RETURNING id""",
    "EPS release": step(1, "SELECT resource FROM messages, moved WHERE prescription = :prescription AND step = 0"),
    "EPS dispense": step(2, "SELECT id FROM moved"),
    "EPS claim": step(3, "SELECT id FROM moved"),
    "EPS tracker": "SELECT id, state FROM prescriptions WHERE patient = :patient",
    "SCR latest": "SELECT id FROM summaries WHERE patient = :patient ORDER BY version DESC LIMIT 1",
    "SCR read": "SELECT resource FROM summaries WHERE patient = :patient ORDER BY version DESC LIMIT 1",
    "SCR upload": "INSERT INTO summaries VALUES (:patient, DEFAULT, CAST(:body AS jsonb)#>>'{entry,0,resource,identifier,value}', :body) RETURNING id",
    "NRL search": "SELECT resource FROM pointers WHERE patient = :patient",
    "NRL create": "INSERT INTO pointers VALUES (DEFAULT, :patient, :body) RETURNING id",
    "FHIR read": "SELECT resource FROM observations WHERE id = :id",
    "FHIR search": """SELECT resource FROM observations WHERE patient = :patient AND resource#>>'{code,coding,0,code}' = split_part(:code, '|', 2)
                      ORDER BY resource->>'effectiveDateTime' DESC LIMIT 100""",
    "FHIR write": "INSERT INTO observations VALUES (:id, :patient, :body) RETURNING resource"}
PARAMETER = re.compile(r":([a-z][a-z-]*)")
PARAMETERS = {kind: sorted(set(PARAMETER.findall(text))) for kind, text in STATEMENTS.items()}
# The rows of these go through the request's own check, as a resource or as a Bundle. Other kinds must return a row.
RESOURCES = ("PDS read", "PDS update", "FHIR read", "FHIR write")
BUNDLES = ("PDS search", "PDS detailed search", "PDS fuzzy search", "NRL search", "FHIR search")


def numbered(kind: str) -> str:
    return PARAMETER.sub(lambda name: f"${PARAMETERS[kind].index(name[1]) + 1}", STATEMENTS[kind])


def check(request: Request, rows: list[bytes]) -> None:
    if request.kind in BUNDLES:
        is_right = request.is_right({"total": len(rows), "entry": [{"resource": json.loads(row)} for row in rows]})
    elif request.kind in RESOURCES:
        is_right = len(rows) == 1 and request.is_right(json.loads(rows[0]) | {"meta": {"versionId": ""}})
    else:
        is_right = bool(rows) and all(rows)
    if not is_right:
        raise ClusterError(f"wrong rows from PostgreSQL for {request.encoded.splitlines()[0].decode()}: {rows!r:.600}")


class Peer:
    def __init__(self, database: postgresql.PostgreSQL, workload: National, stack: ExitStack) -> None:
        self.database, self.workload = database, workload
        self.steady: list[Window] = []
        # The session that was used last has the warmest caches.
        self.idle: LifoQueue[libpq.Session] = LifoQueue()
        for _ in range(SESSIONS):
            self.idle.put(stack.enter_context(closing(libpq.Session(database, {kind: numbered(kind) for kind in STATEMENTS}))))
        self.pool = stack.enter_context(ThreadPoolExecutor(SESSIONS))

    def parameters(self, request: Request) -> list[bytes]:
        head, _, body = request.encoded.decode().partition("\r\n\r\n")
        url, people = urlsplit(head.split()[1]), self.workload.people
        values = dict(parse_qsl(url.query)) | {"body": body, "id": url.path.rpartition("/")[2]}
        if request.person >= 0:
            values |= {"patient": people.number(request.person), "birthdate": people.birth(request.person)}
        if request.kind in STEPS:
            values["prescription"] = re.findall(rf"\w{{6}}-{PRACTICE}-[\w+]{{6}}", body)[0]
        return [values[name].encode() for name in PARAMETERS[request.kind]]

    def execute(self, kind: str, parameters: list[bytes], due: float) -> tuple[list[bytes], float]:
        session = self.idle.get()
        try:
            return session.execute(kind, parameters), time.monotonic() - due
        finally:
            self.idle.put(session)

    def send(self, requests: Sequence[Request]) -> None:
        for request, (rows, _) in zip(requests, self.pool.map(lambda each: self.execute(each.kind, self.parameters(each), 0), requests)):
            check(request, rows)

    def measure_mix(self, rate: float, lead_in: float, seconds: float, other_servers_cpu: Callable[[], float]) -> Window:
        """In an open loop, as `Subject.measure_mix`."""
        def mark() -> tuple[float, ...]:
            return time.monotonic(), self.database.cpu(), time.process_time(), load.machine_cpu(), other_servers_cpu()

        first, count = math.floor(rate * lead_in), math.ceil(rate * (lead_in + seconds))
        kinds = self.workload.kinds(math.ceil(count / 100))[:count]
        requests = self.workload.phase(kinds, self.send)
        parameters, pending, lateness, began = list(map(self.parameters, requests)), [], [], time.monotonic()
        for index, kind in enumerate(kinds):
            if index == first:
                start = mark()
            due = began + index / rate
            time.sleep(max(0, due - time.monotonic()))
            lateness.append(time.monotonic() - due)
            pending.append(self.pool.submit(self.execute, kind, parameters[index], due))
        outcomes = [each.result() for each in pending]
        elapsed, servers, generator, machine, others = (after - before for before, after in zip(start, mark()))
        for request, (rows, _) in zip(requests, outcomes):
            check(request, rows)
        return Window(kinds[first:], [latency for _, latency in outcomes[first:]], lateness[first:], 0, servers, generator / elapsed,
                      machine / elapsed, max(0, machine - servers - generator - others) / elapsed)


@contextmanager
def serving(folder: Path, people: Population, size: int) -> Iterator[Peer]:
    people.write(folder, size, postgresql.SESSIONS)
    # A plan that was made while a table was small must not scan it once it has grown.
    with postgresql.running(folder.parent, SCHEMA, postgresql.TUNED | {"enable_seqscan": "off"}) as database, ExitStack() as stack:
        database.load(folder)
        database.run(AFTER_LOAD)
        peer = Peer(database, National(people, size, dict.fromkeys(SCOPES, ""), folder.with_name("prescribers")), stack)
        peer.workload.seed(peer.send)
        database.run("VACUUM ANALYZE")
        database.add_standbys()
        yield peer
