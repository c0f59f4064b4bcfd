"""Faults that come from one client, one record or one bucket. Each may hurt only itself."""

from functools import partial
from random import Random

from lib import documents
from NHS import people

from . import greedy
from .bucket import MOODS
from .connections import OVERLOAD, Connections
from .deployment import CARE_BASE, PDS_BASE
from .lives import PDS
from .model import now
from .rest import REST
from .timing import COMMAND_SECONDS, POLL_SECONDS
from .waiting import Failure, concurrently, eventually, in_background, require
from .world import ROLE, World

GREEDY_USER = "greedy"
IDENTIFIERS = 60_000
UPLOADS = 3


def _others_progress(world: World) -> None:
    """Every keyspace accepts a write, and every member serves a PDS read within a client's usual time limit."""
    path = f"{PDS}/{world.pds_events.patients[0]['id']}"
    concurrently(world.await_writes, *(partial(REST(world.deployment, world.connections, only=node).request, "GET", path)
                                       for node in world.deployment.healthy))


def greedy_client(world: World, chance: Random) -> None:
    """Batches of letters, costly searches, stalled uploads and unread responses, all at one member."""
    deployment = world.deployment
    if not deployment.password_file(GREEDY_USER).exists():
        _prepare_greed(world)
    client = greedy.Greedy(Connections(deployment, GREEDY_USER), chance.choice(deployment.nodes), CARE_BASE)
    OVERLOAD.set()
    with client.pressing():
        _others_progress(world)
    _others_progress(world)
    OVERLOAD.clear()
    world.log(f"  {client.node.name} gave the greedy client {dict(client.outcomes)}")


def _prepare_greed(world: World) -> None:
    def add_user() -> None:
        if all(user["name"] != GREEDY_USER for user in world.ctl("user", "list")):
            world.ctl("user", "add", GREEDY_USER, "--password-file", world.deployment.password_file(GREEDY_USER))

    world.deployment.make_password(GREEDY_USER)
    eventually("the greedy user", add_user, pause=POLL_SECONDS)
    world.insist("user", "grant-role", GREEDY_USER, ROLE)
    # The default limit on a user's bytes would refuse the requests before they test the member's own defences.
    world.insist("auth", "limit", GREEDY_USER, "--rate", 1_000_000)
    REST(world.deployment, world.root_connections, COMMAND_SECONDS).request(
        "POST", f"/{CARE_BASE}", body=greedy.records(), headers={"Prefer": "return=minimal"})


def huge_record(world: World, chance: Random) -> None:
    """It must be indexed whole. It stays, so that later faults, the backups and the restores meet it too."""
    writer, patient = REST(world.deployment, world.root_connections, COMMAND_SECONDS), people.patient()
    system = f"urn:huge:{patient['id']}"
    patient["identifier"] = [{"system": system, "value": str(number)} for number in range(IDENTIFIERS)]
    # 412 follows an attempt whose outcome was unknown.
    write = in_background(partial(writer.request, "PUT", f"/{PDS_BASE}/Patient/{patient['id']}", (201, 412), patient,
                                  {"If-None-Match": "*", "Prefer": "return=minimal"}))
    _others_progress(world)
    write.result()
    for number in (0, chance.randrange(IDENTIFIERS), IDENTIFIERS - 1):
        found = writer.request("GET", f"/{PDS_BASE}/Patient?identifier={system}%7C{number}&_elements=id")
        if [entry["resource"]["id"] for entry in found.get("entry", [])] != [patient["id"]]:
            raise Failure(f"a search for identifier {number} of the huge record finds {found}")
    _others_progress(world)


def misbehaving_bucket(world: World, chance: Random) -> None:
    """Uploads wait or fail with 503 meanwhile, and succeed afterwards."""
    if not world.documents:
        return
    bucket = world.documents.bucket
    for mood in chance.sample(list(MOODS), len(MOODS)):
        world.log(f"  the bucket responds with {mood}")
        with bucket.misbehaving(mood):
            keys = [f"Binary/{mood}-{now()}-{number}" for number in range(UPLOADS)]
            uploads = [in_background(partial(world.documents.store, key, documents.content(key))) for key in keys]
            eventually("requests to the bucket", lambda: require(bucket.mistreated >= UPLOADS, bucket.mistreated))
            _others_progress(world)
        for upload in uploads:
            upload.result()
