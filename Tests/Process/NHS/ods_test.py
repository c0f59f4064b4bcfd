"""The directory of organisations: imports, its API, the checks and the reports (docs/reference/ods.md)."""

import csv
import gzip
import json
import random
from datetime import UTC, datetime, timedelta
from urllib.parse import urlencode

import pytest
from FHIR.questionnaire_cases import TEXT, ask, pair
from Harness.calls import eventually
from Harness.checks import check
from Harness.cluster import LONG_BASES
from lib import backups, signing
from lib.secured import SecuredCluster
from NHS import descriptions, eps_client, harness
from NHS import people as p
from NHS.clients import FHIR, NRL, PDS, new_id
from NHS.eps_client import EPS
from NHS.organisations import HEADER, Directory, row, text
from NHS.pointers import pointer

PAST = "20200331"
PRACTICES = [row("Y99999", "CAFÉ ST JOHN\u2019S", parent="5E1"), row("A11111"), row("A22222", status="INACTIVE", closed=PAST),
             row("A33333", status="DORMANT"), row("A44444", status="C", closed="99990101", role="4")]
PHARMACIES = [row("FA001"), row("FA002", status="C", closed=PAST, role="1")]


def days_ago(days):
    return (datetime.now(UTC) - timedelta(days)).strftime("%Y%m%d")


def indexed(cluster):
    harness.wait_indexed(cluster)
    return cluster


def load_all(directory):
    for rows in (PRACTICES, PHARMACIES):
        directory.load(rows, complete=True, replace=True, allowOlder=True).ok()
    return directory


@pytest.fixture(scope="module", params=LONG_BASES)
def plain_cluster(request, module_clusters):
    cluster = indexed(module_clusters.serving(nodes=1, flags=["--ods-base", request.param])).use_base(request.param)
    cluster.nodes[0].base = "fhir"
    return cluster


@pytest.fixture
def directory(node):
    return load_all(Directory(node))


def verdict(response):
    """What the directory had to say."""
    if response.status >= 400:
        assert response.status in (400, 422) and "directory" in response.text, response
        return "refused"
    return "warned" if "directory" in response.headers.get("warning", "") else "ok"


def order(node, code):
    return verdict(EPS(node).send(eps_client.new(nominated=code).order()))


def test_files_as_people_save_them(spinectl, node, directory, folder):
    def run(content, *flags, code=0):
        (folder / "list.csv").write_bytes(content if isinstance(content, bytes) else content.encode())
        return spinectl.run("ods", "import", folder / "list.csv", *flags, "--url", node.fhir, "--output", "json", code=code)

    plain = text(PRACTICES, csv.QUOTE_MINIMAL)
    for encoding, cause in (("windows-1252", "is in another encoding"), ("utf-16", "as UTF-16")):
        assert json.loads(run(plain.encode(encoding), "--encoding", encoding).stdout)[0]["counts"]["unchanged"] == len(PRACTICES)
        said = run(plain.encode(encoding), code=1).stderr
        assert "list.csv" in said and cause in said and "--encoding" in said, said
    for content in (plain.replace("5E1", "5.00E+01").replace(",0113", ",113"),
                    gzip.compress(plain.replace(PAST, "2.0200331E+07").encode("utf-8-sig")),
                    text([["Practices"], [], HEADER, *PRACTICES, [""] * 27], delimiter="\t"),
                    "sep=;\r" + text(PRACTICES, delimiter=";", lineterminator="\r").replace("20100401", "2010-04-01"),
                    text([each[::-1] for each in (HEADER, *PRACTICES)])):
        assert json.loads(run(content).stdout)[0]["counts"]["unchanged"] == len(PRACTICES), content
    new = text([row("A55555")])
    for content, cause in (("", "no rows"), (b"PK\3\4", "ZIP"), (new + plain[:-9], "line 6: the last row is cut short"), (new + '"A1', "quote"),
                           (new + plain.replace(PAST, "01/02/2020"), "line 4: '01/02/2020'"), (new + text(PHARMACIES), "own file"),
                           (new + text([row("A55555", "OTHER")]), "earlier row"), (text([row("RR8")]), "neither")):
        assert cause in run(content, code=1).stderr
    assert json.loads(run(new, "--dry-run").stdout)[0]["counts"]["added"] == 1
    directory.get("Organization/A55555").error(404, naming="A55555")
    assert "only a warning" in run(new, "--replace").stderr
    assert [(each["state"], each["organisations"]) for each in spinectl.json("ods", "status", "--url", node.fhir)] == [("partial", 1), ("complete", 2)]


def test_an_older_file_needs_a_flag(spinectl, node, directory, folder):
    def run(*files, flags=("--complete",), code=0):
        for number, rows in enumerate(files):
            (folder / f"{number}.csv").write_text(text(rows))
        return spinectl.run("ods", "import", *(folder / f"{number}.csv" for number in range(len(files))), *flags,
                            "--url", node.fhir, "--output", "json", code=code)

    def practices():
        return spinectl.json("ods", "status", "--url", node.fhir)[0]

    recently = days_ago(3)
    old = [row(f"B{n:05}", status="A", opened="20180301", role="4") for n in range(1000)]
    new = [row(f"B{n:05}", status="INACTIVE", closed=recently) for n in range(16)] + old[16:]
    assert json.loads(run(new).stdout)[0]["state"] == "complete"
    dated = practices()["dated"]
    assert dated.replace("-", "") == recently
    with check("the server refuses it, and the command writes none of its files"):
        directory.load(old, complete=True).error(400, naming="allowOlder")
        refusal = run([row("FA777")], old, code=1).stderr
        for part in ("1.csv", "2018-03-01", dated, "reopen: 16 (B00000, ", "close: 0", "--allow-older"):
            assert part in refusal
        assert (directory.name("FA777"), order(node, "B00000")) == (None, "refused")
    with check("an extract does not reopen a pharmacy, or undo another file"):
        assert "FA002 as active (2010-04-01), and the list has it as closed (2020-03-31)" in run([row("FA002")], flags=(), code=1).stderr
        assert "after the files before it" in run([row("FA001", status="C", closed=PAST)], [row("FA001")], flags=["--partial"], code=1).stderr
        assert (order(node, "FA001"), order(node, "FA002")) == ("ok", "refused")
    for flags, state in ((["--dry-run"], "complete"), ([], "outdated")):
        done = run(old, flags=["--complete", "--allow-older", *flags])
        assert (json.loads(done.stdout)[0]["counts"]["reopened"], practices()["state"]) == (16, state)
        assert "reopens: 16" in done.stderr and "outdated (its content dates from 2018-03-01)" in done.stderr
    assert order(node, "B99999") == "warned"


def test_imports_and_searches_match_a_model(directory):
    chance, model = random.Random(1), {}
    for month in range(4):
        rows = {f"B{n:05}": row(f"B{n:05}", chance.choice(["OAK, ELM", "ELM HOUSE"]), chance.choice(["ACTIVE", "INACTIVE"]), town=["YORK", "NEW YORK"][n % 2],
                                postcode=f"LS{n} 6AE", parent=f"{n % 3}5F", role=["RO76", "RO76|RO80", "RO80"][n % 3]) for n in chance.sample(range(30), 20)}
        counts = directory.load(rows.values(), replace=month == 0, allowOlder=True).ok().json["counts"]
        assert (counts["added"], counts["kept"], counts["unchanged"], counts["closed"], counts["reopened"]) == (
            len(rows.keys() - model.keys()), len(model.keys() - rows.keys()), sum(model.get(code) == new for code, new in rows.items()),
            *(sum((model[code][12], rows[code][12]) == step for code in rows.keys() & model.keys())
              for step in (("ACTIVE", "INACTIVE"), ("INACTIVE", "ACTIVE"))))
        model |= rows
    rules = {("name", "elm"): lambda r: r[1] == "ELM HOUSE", ("name:contains", "hous"): lambda r: "HOUS" in r[1],
             ("name:exact", r"OAK\, ELM,elm house"): lambda r: r[1] == "OAK, ELM", ("active", "false"): lambda r: r[12] == "INACTIVE",
             ("address-city", "york"): lambda r: r[7] == "YORK", ("address-postalcode", "ls1,ls2"): lambda r: r[9][2] in "12",
             ("roleCode:not", "RO80"): lambda r: r[25] == "RO76", ("activeRoleCode", "RO80"): lambda r: "RO80" in r[25] and r[12] == "ACTIVE",
             ("identifier", f"{p.ODS}|B00001,B00002"): lambda r: r[0] in ("B00001", "B00002"), ("address-country", "eng"): lambda r: True,
             ("lastChangeDate", "gt2001-01-01"): lambda r: True, ("lastChangeDate", "le2001"): lambda r: False}
    for query in [[each] for each in rules] + [chance.sample(list(rules), 2) for _ in range(10)]:
        assert directory.ids(f"Organization?roleCode=RO177&_count=12&{urlencode(query)}") == sorted(
            code for code, each in model.items() if all(rules[rule](each) for rule in query)), query
    members = sorted(code for code, each in model.items() if each[14] == "25F" and each[12] == "ACTIVE")
    assert directory.ids("OrganizationAffiliation?participating-organization=25F&active=true&_include=OrganizationAffiliation:primary-organization") == [
        f"{code}-RE4-25F" for code in members] + members
    assert directory.ids("Organization?_id=FA001&_revinclude=OrganizationAffiliation:primary-organization") == ["FA001", "FA001-RE6-15F", "FA001-RE5-QWO"]
    counted = directory.get("Organization?_summary=count").json
    assert (counted["total"], "entry" in counted) == (len(model) + 2, False)
    for query in ("count=1", "name=ab", "active=", "_count=-1", "lastChangeDate=2024-02-30", "_summary=text", "_revinclude=x"):
        directory.get(f"Organization?{query}").error(400, naming=query.partition("=")[0])


@pytest.mark.skipif(bool(descriptions.UNAVAILABLE), reason=str(descriptions.UNAVAILABLE))
def test_responses_have_the_published_elements_in_order(directory, fhir):
    def paths(value, at=""):
        if isinstance(value, list):
            return [path for item in value for path in paths(item, at)]
        if not isinstance(value, dict):
            return [at + (f"={value}" if at.endswith("oding.system") else "")]
        at += f"({value['url']})" if at.endswith("extension") else ""
        return list(dict.fromkeys(path for name, item in value.items() for path in paths(item, f"{at}.{name}")))

    published = descriptions.yaml.load((descriptions.PUBLISHED / "ods/organisation-data-terminology-api.yaml").read_text(), descriptions.yaml.CSafeLoader)
    not_in_files, optional = ("meta.source", "instanceID", "assigner", "AddressKey"), (".total", ".end", ".resource.telecom")
    for route, path in (("/Organization/{id}", "Organization/A11111"), ("/Organization", "Organization?_count=1"),
                        ("/OrganizationAffiliation/{id}", "OrganizationAffiliation/FA002-RE6-15F"),
                        ("/OrganizationAffiliation", "OrganizationAffiliation?primary-organization=FA002")):
        operation, ours = published["paths"][route]["get"], directory.get(path).ok().json
        theirs = paths(operation["responses"]["200"]["content"]["application/fhir+json"]["example"])
        assert [each for each in paths(ours) if each in theirs or not any(word in each for word in optional)] == [
            each for each in theirs if not any(word in each for word in not_in_files)]
        assert b'"severity":"error"' not in fhir.request("POST", f"{ours['resourceType']}/$validate", ours).body
        for parameter in (each for each in operation["parameters"] if each["in"] == "query"):
            for value in [each["value"] for each in parameter.get("examples", {}).values()] or [parameter["schema"].get("example", "count")]:
                value = "true" if value is True else str(value)
                directory.get(f"{route[1:]}?{value.replace('|', '%7C') if '=' in value else urlencode({parameter['name']: value})}").ok()


def test_new_codes_are_checked(node, directory, fhir):
    def patched(path, value):
        return verdict(PDS(node).update(fhir.put(p.patient()), [p.add(path, value)]))

    for code, expected in {"FA001": "ok", "A11111": "ok", "FA002": "refused", "FA999": "refused", "RR801": "warned"}.items():
        assert (order(node, code), patched("/extension/-", p.pharmacy(code))) == (expected, expected), code
        assert verdict(EPS(node).request("POST", signing.PREPARE, eps_client.new(nominated=code).order())) == expected, code
    for code, registered, custodian in (("A11111", "ok", "ok"), ("A22222", "refused", "refused"), ("B99999", "refused", "refused"),
                                        ("A33333", "warned", "warned"), ("A44444", "warned", "warned"), ("FA001", "refused", "ok"),
                                        ("V81997", "warned", "ok"), ("S10002", "warned", "ok"), ("RR8", "warned", "ok")):
        assert patched("/generalPractitioner/-", p.practice(code)) == registered, code
        assert verdict(NRL(node, "producer", code).create(pointer(p.number(), custodian=code))) == custodian, code
    with check("a FHIR client's Organization is not the directory's"):
        for code, active in (("FA001", False), ("FA999", True)):
            fhir.put({"resourceType": "Organization", "id": code, "identifier": [{"system": p.ODS, "value": code}], "active": active})
        assert (order(node, "FA001"), order(node, "FA999"), directory.name("FA999")) == ("ok", "refused", None)
    with check("an extract refuses only closed codes"):
        directory.load(PHARMACIES, replace=True).ok()
        assert (order(node, "FA999"), order(node, "FA002")) == ("warned", "refused")


def test_a_write_at_fhir_gets_warnings(node, directory, fhir):
    def warning(resource, body=None):
        answer = fhir.request("PATCH" if body else "PUT", f"{resource['resourceType']}/{resource['id']}", body or resource)
        assert answer.status in (200, 201), answer
        return answer.headers.get("warning", "")

    sound, odd, closed = (p.patient(generalPractitioner=[p.practice(code)]) for code in ("A11111", 'a"\nb', "A22222"))
    assert warning(sound) == warning(closed | {"id": "local"}) == ""
    assert "A22222 is closed" in warning(closed) and "practice code is not in" in warning(odd)
    deletion = [{"name": "type", "valueCode": "delete"}, {"name": "path", "valueString": "Patient.gender"}]
    patched = warning(closed, {"resourceType": "Parameters", "parameter": [{"name": "operation", "part": deletion}]})
    assert "directory" in patched and "A22222" not in patched
    made = NRL(node, "producer", "A33333").add(pointer(p.number(), custodian="A33333"))
    assert "A33333 is dormant" in warning(fhir.get(f"DocumentReference/{made}"))


def test_import_and_migrate_print_the_servers_warnings(spinectl, node, directory, folder):
    closed = p.patient(generalPractitioner=[p.practice("A22222")])
    form, wrong = (each | {"id": "q"} for each in pair("urn:test:form", ask("boolean"), TEXT))
    entries = [{"resource": each, "request": {"method": "PUT", "url": f"{each['resourceType']}/q"}} for each in (form, wrong)]
    lines = (p.patient(), closed, {"resourceType": "Bundle", "type": "transaction", "entry": entries})
    (file := folder / "in.ndjson").write_text("\n".join(map(json.dumps, lines)))
    first, second = sorted(spinectl.json("fhir", "import", file, "--url", node.fhir)["notices"], key=lambda each: each["line"])
    assert (first["line"], first["severity"], second["line"], second["location"]) == (2, "warning", 3, "Bundle.entry[1]")
    assert "A22222 is closed" in first["message"] and "takes a value of type" in second["message"]
    file.write_text(json.dumps(wrong | {"id": "moved", "meta": {"versionId": "1", "lastUpdated": "2020-01-01T00:00:00Z"}}))
    assert "takes a value of type" in spinectl.run("fhir", "migrate", file, "--state", folder / "state", "--url", node.fhir, code=2).stderr


def test_a_closure_blocks_nothing_that_has_begun(node, directory, fhir):
    eps, nrl, number = EPS(node), NRL(node, "producer", "Y99999"), fhir.put(p.full_patient(generalPractitioner=[p.practice("Y99999")]))
    first, second = eps_client.new(nominated="FA001"), eps_client.new(nominated="FA001")
    request, old = (first.order(), new_id()), nrl.add(pointer(number, custodian="Y99999"))
    eps.send(*request).ok()
    eps.ok(second.order())
    for code in ("FA001", "Y99999"):
        assert directory.load([row(code, status="C", closed=PAST)]).ok().json["counts"]["closed"] == 1
    assert (order(node, "FA001"), eps.send(*request).status) == ("refused", 200)
    for message in (first.release("FA001"), first.give_back("FA001"), first.cancel(), second.release("FA999"), second.dispense("FA999"),
                    second.claim("FA999"), eps_client.new(patient=number, nominated="FA123").order()):
        assert verdict(eps.send(message)) == "warned"
    assert verdict(PDS(node).update(number, [p.replace("/gender", "male")])) == "ok"
    nrl.update(old, pointer(number, custodian="Y99999", id=old)).ok()
    nrl.delete(nrl.add(pointer(number, custodian="Y99999", replaces=[old]))).ok()


def test_rights_and_the_access_report(clusters, folder):
    cluster = clusters.serving(SecuredCluster, nodes=1, tls=False)
    cluster.enable_access_control({"guardian": ["auditor"]}, limits=False, two_person=False)
    node, prescriber = cluster.nodes[0], cluster.fhir_token("spine/eps.prescriber:Y99999")
    administrator, name = Directory(node, cluster.fhir_token()), PRACTICES[0][1]
    eventually("the first load", lambda: administrator.load(PRACTICES, complete=True).status == 200)
    for scope in ("system/Organization.cruds", "user/*.cruds"):
        Directory(node, cluster.fhir_token(scope)).load(PHARMACIES).error(403, naming="system/*.cud")
    Directory(node).get("Organization/Y99999").error(401)
    assert Directory(node, prescriber).name("Y99999") == name
    prescription = eps_client.new(nominated="FA999")
    assert verdict(EPS(node, prescriber).send(prescription.order())) == "ok", "only practices are loaded"
    auditor = FHIR(node, cluster.fhir_token("spine/audit"))
    eventually("the name", lambda: f'"display":"{name}"' in auditor.request("GET", f"AuditEvent/$log?patient={prescription.patient}").body.decode())
    search = ["audit", "search", "--patient", prescription.patient, "--kind", "write", *cluster.connection]
    assert [each["organisation_name"] for each in cluster.ctl("guardian").json(*search)] == [name]
    (folder / "older.csv").write_text(text([row("Y99999", "OLD NAME")]))
    assert "OLD NAME" in cluster.ctl("guardian").ok(*search, "--directory", folder / "older.csv").stdout


@pytest.mark.full
def test_impact_revert_restore_and_replay(plain_cluster, node, directory, clusters, spinectl, folder):
    archive = ["--repository", folder / "repository", "--identity", folder / "identity"]
    plain_cluster.ok("backup", "enable", *archive[:2], "--recipient", backups.make_identity(archive[3]), "--archive-interval", "1s")
    backups.wait_archived(spinectl, plain_cluster)
    start = backups.now()
    assert order(node, "FA001") == "ok"
    directory.load([row("Y99999", "RENAMED")], replace=True).ok()
    period = ["--from", start, "--to", backups.now()]
    backups.wait_archived(spinectl, plain_cluster)
    table = plain_cluster.ok("backup", "impact", *archive, *period, "--out", folder / "impact")
    named = f"Y99999 ({PRACTICES[0][1]})"
    assert named in table and "$ods/head/epraccur" in table and named in (folder / "impact/all.csv").read_text()

    target = indexed(clusters.serving(nodes=1))
    restored = Directory(target.nodes[0])
    spinectl.ok("backup", "restore", *archive[1:], *backups.endpoints(target), "--to-time", start)
    eventually("the restored directory", lambda: restored.name("Y99999") == PRACTICES[0][1])
    replay = ["backup", "replay", *archive, "--after", start, "--until", period[3]]
    target.ok(*replay, "--plan", target.json(*replay, "--dry-run")["plan"], "--out", folder / "review")
    assert restored.name("Y99999") == "RENAMED"

    assert "undoes an import of epraccur" in plain_cluster.run("backup", "revert", *archive, *period, "--dry-run").stderr
    plain_cluster.ok("recover", "plan", folder / "incident", *archive, "--signer", plain_cluster.json("backup", "status")["signer"],
                     "--exclude", f"{start}..{period[3]}")
    assert "undoes an import of epraccur" in (folder / "incident/plan.json").read_text()
    plain_cluster.ok("backup", "revert", *archive, *period, "--no-holds")
    assert (directory.name("Y99999"), directory.name("A11111")) == (PRACTICES[0][1], "SITE A11111")
    # The cluster outlives the folder that it archives into.
    plain_cluster.ok("backup", "disable")


@pytest.mark.full
def test_a_recovery_lists_an_honest_page_that_does_not_parse(clusters, spinectl, folder):
    cluster = indexed(clusters.serving(nodes=1))
    directory, records = load_all(Directory(cluster.nodes[0])), cluster.client(keyspace="fhir")
    archive = ["--repository", folder / "repository", "--identity", folder / "identity"]
    cluster.ok("backup", "enable", *archive[:2], "--recipient", backups.make_identity(archive[3]), "--archive-interval", "1s")
    (page,) = (each for each in records.all(b"$ods/rows/epraccur/", b"$ods/rows/epraccur0") if b"A11111" in each["value"])
    records.put(page["key"], page["value"][:-2])
    backups.wait_archived(spinectl, cluster)
    start = backups.now()
    directory.load([row("Y99999", "FORGED")], replace=True).ok()
    end = backups.now()
    backups.wait_archived(spinectl, cluster)
    directory.load([row("B22222")]).ok()
    backups.wait_archived(spinectl, cluster)
    with check("the reconciliation names the page"):
        cluster.ok("recover", "plan", folder / "incident", *archive, "--signer", cluster.json("backup", "status")["signer"],
                   "--exclude", f"{start}..{end}")
        listed = list(csv.DictReader((folder / "incident/forecast.csv").read_text("utf-8-sig").splitlines()))
        assert [(each["kind"], each["key"]) for each in listed if "does not parse" in each["note"]] == [("doubtful", page["key"].decode())]
    with check("a revert writes no list that lacks the page's organisations"):
        done = cluster.run("backup", "revert", *archive, "--from", start, "--to", end, "--no-holds")
        assert "0 restored" in done.stdout and ", 0 kept" not in done.stdout, done


@pytest.mark.full
def test_other_members_follow_and_outlive_the_directory(clusters):
    cluster = indexed(clusters.serving(nodes=3, flags=["--ods-base", "fhir-ods"]))
    assert order(cluster.nodes[0], "FA999") == "warned", "the base does not exist"
    cluster.ok("keyspace", "create", "fhir-ods", "--replicas", 1)
    holder = cluster.leader("fhir-ods")
    first, second = (each for each in cluster.nodes if each is not holder)
    directory = load_all(Directory(first))
    eventually("the refusal", lambda: order(second, "FA999") == "refused")
    directory.load([row("FA999")]).ok()
    assert order(second, "FA999") == "ok"
    cluster.stop([holder])
    eventually("a leader", lambda: EPS(second).send(eps_client.new().order()).status == 200)
    prescription = eps_client.new(nominated="FA777")
    for message in (prescription.order(), prescription.release("FA777"), prescription.dispense("FA777")):
        assert verdict(EPS(second).send(message)) == "warned"


def test_a_member_that_has_never_read_the_directory_says_so(clusters):
    cluster = indexed(clusters.serving(nodes=1, flags=["--ods-base", "fhir-ods"]))
    node, patient = cluster.nodes[0], p.patient(generalPractitioner=[p.practice("A22222")])
    for response in (EPS(node).send(eps_client.new(nominated="FA999").order()), FHIR(node).request("PUT", f"Patient/{patient['id']}", patient)):
        assert response.status < 300 and response.headers.get("warning", "").count("ODS codes were not checked") == 1, response
    assert verdict(PDS(node).update(patient["id"], [p.replace("/gender", "male")])) == "ok", "it brings no code"
    cluster.ok("keyspace", "create", "fhir-ods", "--replicas", 1)
    eventually("a read of the empty directory", lambda: order(node, "FA999") == "ok")


@pytest.mark.full
def test_a_damaged_list_refuses_nothing_and_an_import_repairs_it(clusters):
    cluster = indexed(clusters.serving(nodes=1))
    directory = load_all(Directory(cluster.nodes[0]))
    cluster.ok("put", "$ods/head/edispensary", "{}", "--keyspace", "fhir")
    assert order(cluster.nodes[0], "FA999") == "warned"
    eventually("the finding", lambda: "edispensary is damaged" in cluster.run("doctor").stdout)
    directory.get("Organization/FA001").error(503, naming="import it again")
    assert load_all(directory).name("FA001") == "SITE FA001"
    directory.load(PRACTICES, replace=True).ok()
    eventually("the next finding", lambda: "epraccur is partial" in cluster.run("doctor").stdout)
    assert "edispensary" not in cluster.run("doctor").stdout
    directory.load([row(f"B{n:05}") for n in range(1000)], complete=True).ok()
    eventually("the finding of an old file", lambda: "epraccur is outdated" in cluster.run("doctor").stdout)


@pytest.mark.full
def test_a_file_that_may_be_cut_short_refuses_no_later_code(spinectl, node, directory, folder):
    (folder / "cut.csv").write_text(text([row(f"F{letter}{n:03}", opened=days_ago(1)) for letter in "BCDEFGHJKL" for n in range(1000)]))
    command = ["ods", "import", folder / "cut.csv", "--url", node.fhir]
    assert "10000 rows are taken as the national list up to FL999" in spinectl.ok(*command).stderr
    assert (order(node, "FA999"), order(node, "FM001")) == ("refused", "warned")
    spinectl.ok(*command, "--complete")
    assert order(node, "FM001") == "refused"


@pytest.mark.full
def test_a_national_file_is_complete_and_concurrent_imports_lose_nothing(directory):
    assert directory.load([row(f"B{n:05}", opened=days_ago(1)) for n in range(16_000)], replace=True).ok().json["state"] == "complete"
    harness.together([lambda n=n: directory.load([row(f"C{n:05}")]).ok() for n in range(3)])
    assert directory.get("Organization?roleCode=RO76&_summary=count").json["total"] == 16_003
