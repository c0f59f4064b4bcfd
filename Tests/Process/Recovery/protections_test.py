"""A revert puts back the protection that an intruder took from patients and Binaries (docs/reference/recovery.md)."""

import json
import re
from base64 import b64decode

import pytest
from Harness.calls import eventually
from Harness.checks import check
from lib import attack, services
from lib.backups import endpoints, now, wait_archived
from lib.secured import SecuredCluster

pytestmark = pytest.mark.full

INTRUDER = "lab-feed"
LABEL = {"security": [{"system": "http://terminology.hl7.org/CodeSystem/v3-Confidentiality", "code": "R"}]}


def link(target):
    return [{"type": "replaced-by", "other": {"reference": f"Patient/{target}"}}]


class Base:
    def __init__(self, clusters, name):
        self.scene = attack.Scene(clusters.folder, lambda: clusters.serving(SecuredCluster, tls=False, nodes=1), 0, name)
        self.send, self.cluster = self.scene.send, self.scene.cluster
        self.parts = [f"{name}.{number + 1}" for number in range(attack.PARTITIONS)] if name == attack.PARTITIONED else [name]

    def ctl(self, *words):
        return self.cluster.ctl(self.scene.actor).json(*words, *endpoints(self.cluster))

    def records(self):
        """By key, the value of each record of protection."""
        return {b64decode(each["key"]).decode(): b64decode(each["value"]).decode()
                for part in self.parts for prefix in ("$identity/", "$binary/")
                for each in self.ctl("get", prefix, "--prefix", "--keyspace", part).get("kvs", [])}

    def values(self):
        return {key: json.loads(value) for key, value in self.records().items() if value != "{}"}

    def store(self, name, **more):
        self.send("PUT", f"Patient/{name}", {"resourceType": "Patient", "id": name, "name": [{"family": "Ash", "given": ["Ada"]}],
                                             "gender": "female", "birthDate": "1970-01-01", **more})

    def delete(self, *names):
        for name in names:
            self.send("DELETE", f"Patient/{name}")

    def lift(self, name):
        self.store(name)
        self.send("POST", f"Patient/{name}/$meta-delete", {"resourceType": "Parameters", "parameter": [{"name": "meta", "valueMeta": LABEL}]})
        self.delete(name)

    def unprotect(self, name):
        client = services.Client(self.cluster.nodes, self.cluster.login(self.scene.actor))
        assert eventually("the migration", lambda: (status := client.send("POST", f"/{self.scene.base}/Binary/{name}/$unprotect").status) != 503 and status) == 200


@pytest.mark.parametrize(("tool", "name"), [("revert", "fhir"), ("revert", attack.PARTITIONED), ("recover", "fhir"), ("recover", attack.PARTITIONED)])
def test_the_protection_returns(clusters, tool, name):
    base = Base(clusters, name)
    scene = base.scene
    base.ctl("keyspace", "create", "fhir-gp", "--replicas", 1, *(["--partitions", 2] if name == attack.PARTITIONED else []))
    base.ctl("role", "add", "spine/override")
    for user in (INTRUDER, attack.CLERK):
        base.ctl("user", "grant-role", user, "spine/override")
    restricted = ["lifted", "twice", "returned", "cleared", "dropped", "garbled", "blanked", "spoilt"]
    for each in restricted:
        base.store(each, meta=LABEL)
    base.store("alive", meta=LABEL)
    for each in ("survivor", "heir"):
        base.store(each)
        base.store(f"into-{each}", link=link(each))
    base.store("kin")
    stored_again = ["revived"] + ([] if name == attack.PARTITIONED else ["forgotten"])
    for each in stored_again:
        base.store(each, link=link("kin"), deceasedBoolean=True)
    base.delete(*restricted, *stored_again, "into-survivor", "into-heir", "heir")
    for each in ("opened", "freed", "removed", "unowned"):
        base.send("PUT", f"Binary/{each}", {"resourceType": "Binary", "id": each, "contentType": "text/plain", "data": "YQ=="})
    base.send("PUT", "DocumentReference/letter", {
        "resourceType": "DocumentReference", "id": "letter", "meta": LABEL, "status": "current", "subject": {"reference": "Patient/p0"},
        "content": [{"attachment": {"url": f"Binary/{each}"}} for each in ("opened", "freed", "removed")]})
    expected, start = base.values(), now()
    with scene.acting(INTRUDER, is_forged=True):
        for each in ("lifted", "twice", "returned", "cleared"):
            base.lift(each)
        base.store("twice")
        base.store("heir")
        for each in ("survivor", "heir"):
            base.store(f"into-{each}", link=link(each))
            base.send("POST", f"Patient/$unmerge?source-patient=Patient/into-{each}&target-patient=Patient/{each}")
        base.store("revived", link=link("kin"), deceasedBoolean=True)
        base.send("POST", "Patient/$unmerge?source-patient=Patient/revived&target-patient=Patient/kin")
        base.store("revived")
        base.store("forged", link=link("survivor"), deceasedBoolean=True)
        base.delete("into-survivor", "into-heir", "heir", "forged", "revived")
        for each in ("opened", "freed", "unowned"):
            base.unprotect(each)
        for key, words in (("$identity/dropped", ["del"]), ("$identity/alive", ["del"]), ("$binary/removed", ["del"]),
                           ("$identity/garbled", ["put", "x"]), ("$identity/blanked", ["put", "{}"]), ("$identity/forgotten", ["del"]),
                           ("$identity/spoilt", ["put", json.dumps({"patient": {"meta": LABEL, "deceasedBoolean": True}})])):
            # A partitioned base takes no key-value write.
            if name != attack.PARTITIONED:
                base.ctl(words[0], key, *words[1:], "--keyspace", name)
        base.ctl("keyspace", "set", "fhir-gp", "--patients", "other")
    end = now()
    with scene.acting(attack.CLERK):
        for each in ("returned", *stored_again):
            base.store(each)
        if name != attack.PARTITIONED:
            base.ctl("put", "$identity/spoilt", "x", "--keyspace", name)
        base.store("cleared", meta=LABEL)
        base.lift("cleared")
        base.unprotect("freed")
    del expected["$identity/cleared"]
    expected |= {"$binary/freed": {"owned": True, "subjects": ["p0"]}, "$binary/unowned": {"owned": False},
                 "$identity/forged": {"patient": {}}}
    wait_archived(scene.team, base.cluster)
    revert = ["backup", "revert", *scene.trust, "--from", start, "--to", end, "--actor", INTRUDER, *endpoints(base.cluster)]
    if tool == "revert":
        damaged = base.records()
        scene.team.ok(*revert, "--dry-run")
        assert "outside --prefix" in scene.team.ok(*revert, "--prefix", "Basic/").stderr
        assert base.records() == damaged
        assert "does not undo" not in scene.team.ok(*revert).stderr
    else:
        scene.recover("revert", clusters.folder / "incident", scene.exclusions)
    with check("the intruder's changes are undone, and the later honest ones stay"):
        assert base.values() == expected
        assert base.ctl("keyspace", "show", "fhir-gp")["patients"] == "nhs"
        assert base.send("GET", "Patient/returned")["meta"]["security"] == LABEL["security"]
        for each in stored_again:
            patient = base.send("GET", f"Patient/{each}")
            assert (patient["link"], patient["deceasedBoolean"]) == (link("kin"), True)
    with check("a second revert leaves what has been lifted since"):
        base.lift("lifted")
        base.unprotect("opened")
        expected = base.values()
        assert "$identity/lifted" not in expected
        scene.team.ok(*revert)
        assert base.values() == expected
        assert base.send("GET", "Patient/returned")["meta"]["security"] == LABEL["security"]
    with check("a forged death and merge bind no later write"):
        base.store("forged")


@pytest.mark.parametrize("name", ["fhir", attack.PARTITIONED])
def test_a_merge_that_returns_makes_no_cycle(clusters, name):
    base = Base(clusters, name)
    scene = base.scene

    def operate(operation, pair, source, target):
        base.send("POST", f"Patient/${operation}?source-patient=Patient/{pair}-{source}&target-patient=Patient/{pair}-{target}")

    pairs = ("restored", "kept", "forged", "both")
    for pair in pairs:
        base.store(f"{pair}-b")
        base.store(f"{pair}-a", link=link(f"{pair}-b"), deceasedBoolean=True)
    start = now()
    with scene.acting(INTRUDER, is_forged=True):
        for pair in pairs:
            operate("unmerge", pair, "a", "b")
            base.store(f"{pair}-a")
        for pair in ("forged", "both"):
            base.store(f"{pair}-b", link=link(f"{pair}-a"))
    end = now()
    with scene.acting(attack.CLERK):
        for pair in ("kept", "both"):
            base.store(f"{pair}-a", active=True)
        for pair in ("restored", "kept"):
            base.store(f"{pair}-b", link=link(f"{pair}-a"))
    wait_archived(scene.team, base.cluster)
    done = scene.team.ok("backup", "revert", *scene.trust, "--from", start, "--to", end, "--actor", INTRUDER, *endpoints(base.cluster))
    # A Patient that returns with others of its transaction is amended, and not kept as it is.
    named = re.findall(r"keep: duplicate .*Patient/(\S+)", done.stdout) + re.findall(r"Patient/(\S+) in \S+ does not get its merge back", done.stderr)
    assert sorted(named) == ["kept-a", "restored-a"]
    patients = {f"{pair}-{each}": base.send("GET", f"Patient/{pair}-{each}") for pair in pairs for each in "ab"}
    assert {key for key, patient in patients.items() if "link" in patient} == {"restored-b", "kept-b", "forged-a", "both-a"}
    assert all(patients[f"{pair}-a"]["deceasedBoolean"] for pair in pairs)
