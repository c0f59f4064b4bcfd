"""A QuestionnaireResponse is checked against its Questionnaire: by `spinectl fhir validate`, by `$validate` and on a write."""

import json
import operator
import random
import re

import pytest
from FHIR.index_upgrade_test import choose_program
from FHIR.questionnaire_cases import DISAGREEMENTS, JAVA, RULES, TEXT, YES, B, ask, follow_up, group, pair, say, when
from Harness.checks import check, sized
from Harness.cluster import BASES, PARTITIONED
from lib import reindexing
from lib.fhir import Server
from lib.spinectl import Spinectl
from NHS import harness

OPERATORS = {"=": operator.eq, "<": operator.lt, "<=": operator.le, ">": operator.gt, ">=": operator.ge}
WRONG_TYPE = "takes a value of type"


@pytest.fixture
def findings(binaries, folder):
    """Validates (Questionnaire, response) pairs offline. Gives each response's errors, and its warnings after a "?"."""
    def run(cases):
        forms, responses = zip(*(pair(f"urn:test:{number}", *case) for number, case in enumerate(cases)), strict=True)
        (folder / "forms").mkdir()
        for name, resources in (("forms/all.ndjson", forms), ("responses.ndjson", responses)):
            (folder / name).write_text("".join(json.dumps(each) + "\n" for each in resources))
        done = Spinectl(binaries).run("fhir", "validate", "--package", folder / "forms", folder / "responses.ndjson")
        assert done.returncode in (0, 1), done
        found = [[] for _ in cases]
        for line, severity, text in re.findall(r"responses\.ndjson:(\d+)\S* (error|warning): (.*)", done.stdout + done.stderr):
            if "dom-6" not in text:
                found[int(line) - 1].append("?" * (severity == "warning") + text)
        return found
    return run


def test_each_rule(findings):
    cases = [(form, *case) for form, *responses in RULES for case in responses]
    wrong = [(case, issues) for (*case, expected), issues in zip(cases, findings([case[:2] for case in cases]), strict=True)
             if [(text[0] == "?", expected.lstrip("?") in text) for text in issues] != ([(expected[0] == "?", True)] if expected else [])]
    assert not wrong, "\n".join(map(str, wrong))


def test_agreement_with_the_java_validator(findings):
    found = dict(zip(JAVA, findings([case[1:] for case in JAVA.values()]), strict=True))
    assert {name for name, issues in found.items() if all(text[0] == "?" for text in issues) != JAVA[name][0]} == DISAGREEMENTS.keys()


def test_conditions_agree_with_a_model(findings):
    """Each repetition of a group has its own answers to `a`, and all share those to `z`."""
    chance, cases, expected = random.Random(1), [], []

    def numbers():
        return chance.sample(range(4), chance.randrange(3))

    def items(link, values):
        return [say("Integer", *values, link=link)] if values else []

    for _ in range(sized(100, 2000)):
        tests = [(chance.choice("az"), chance.choice([*OPERATORS, "exists"]), chance.randrange(4)) for _ in range(chance.randint(1, 3))]
        combine, shared, groups, faults = chance.choice([any, all]), numbers(), [], []
        conditions = [when(sign, link, **({"answerBoolean": n > 1} if sign == "exists" else {"answerInteger": n})) for link, sign, n in tests]
        for index in range(3):
            given, answered = {"a": numbers(), "z": shared}, chance.random() < 0.5
            groups.append(group(*items("a", given["a"]), *[B] * answered))
            enabled = combine(bool(given[link]) == (n > 1) if sign == "exists" else any(OPERATORS[sign](each, n) for each in given[link])
                              for link, sign, n in tests)
            faults += [(str(index), "required" if enabled else "disabled")] * (enabled != answered)
        inner = [ask("integer", repeats=True), follow_up(*conditions, enableBehavior=combine.__name__)]
        cases.append(([ask("group", link="g", repeats=True, item=inner), ask("integer", link="z", repeats=True)], groups + items("z", shared)))
        expected.append(faults)
    assert [[re.search(r"item\[(\d)\].* is (\w+)", text).groups() for text in issues] for issues in findings(cases)] == expected


def test_a_questionnaire_among_the_files(binaries, folder):
    (folder / "both.ndjson").write_text("\n".join(map(json.dumps, pair("urn:test:form", ask("boolean"), TEXT))))
    done = Spinectl(binaries).run("fhir", "validate", folder / "both.ndjson")
    assert done.returncode == 1 and WRONG_TYPE in done.stdout + done.stderr


def issues(server, resource, severity="error"):
    response = server.post(f"{resource['resourceType']}/$validate", resource)
    assert response.status == 200, response
    return " ".join(each["diagnostics"] for each in json.loads(response.body)["issue"] if each["severity"] == severity)


def store(server, resource, name):
    """Returns the warning."""
    response = server.put(f"{resource['resourceType']}/{name}", resource | {"id": name})
    assert response.status in (200, 201), response
    return response.headers.get("warning", "")


@pytest.mark.parametrize("base", BASES)
def test_validation_and_writes(clusters, base):
    url = harness.start(clusters).use_base(base).nodes[0].fhir
    server = Server(url)
    form, bad = pair("urn:test:form", ask("boolean"), {"item": [TEXT], "subject": {"reference": "Patient/p0"}})
    for number in range(4):
        store(server, {"resourceType": "Patient"}, f"p{number}")
    with check("an unknown Questionnaire is a warning"):
        assert not issues(server, bad) and "not loaded" in issues(server, bad, "warning")
        assert "not checked" in store(server, bad, "r0")
    with check("a contained one, and one in the same Bundle"):
        assert WRONG_TYPE in issues(server, bad | {"questionnaire": "#q", "contained": [form | {"id": "q"}]})
        entries = [{"fullUrl": f"urn:test:{number}", "resource": each} for number, each in enumerate((bad, form))]
        assert WRONG_TYPE in issues(server, {"resourceType": "Bundle", "type": "collection", "entry": entries})
    with check("one in the same transaction, and a stored one in a batch"):
        entries = [{"resource": each, "request": {"method": "PUT", "url": f"{each['resourceType']}/{each['id']}"}}
                   for each in (bad | {"id": "r0"}, form | {"id": "old", "version": "1.9"})]
        for kind, sent in (("transaction", entries), ("batch", entries[:1])):
            result = json.loads(server.post("", {"resourceType": "Bundle", "type": kind, "entry": sent}).body)["entry"][0]["response"]
            [issue] = result["outcome"]["issue"]
            assert result["status"] == "200 OK" and issue["severity"] == "warning" and WRONG_TYPE in issue["diagnostics"]
    with check("wrong answers are stored with a warning, for every patient"):
        for number in range(4):
            own = bad | {"subject": {"reference": f"Patient/p{number}"}}
            assert "breaks a rule" in store(server, own, f"r{number}") and not store(server, own | {"item": [YES]}, f"r{number}")
    with check("the newest version applies, unless the response names another or an address"):
        store(server, form | {"version": "1.10", "item": [ask("string")]}, "new")
        assert not issues(server, bad)
        for name in ("urn:test:form|1.9", "Questionnaire/old", f"{url}/Questionnaire/old"):
            assert WRONG_TYPE in issues(server, bad | {"questionnaire": name}), name
        server.request("DELETE", "Questionnaire/new")
        assert WRONG_TYPE in issues(server, bad)
    with check("a long chain of conditions, and deep nesting"):
        count = sized(50, 5000)
        chain = [ask("boolean", link=str(n), **({"enableWhen": [when("=", str(n - 1), answerBoolean=True)]} if n else {})) for n in range(count)]
        asked, said = ask("boolean"), TEXT
        for level in range(25):
            asked, said = ask("group", link=f"g{level}", item=[asked]), group(said, link=f"g{level}")
        long, response = pair("urn:test:long", [*chain, asked], [*(say("Boolean", n != count - 2, link=str(n)) for n in range(count)), said])
        store(server, long, "long")
        assert re.findall(r'Item "(\w+)"', issues(server, response)) == [str(count - 1), "a"]


@pytest.mark.full
def test_a_questionnaire_from_before_an_upgrade_in_each_mode(clusters, pytestconfig):
    """With --released DIR, that release stores it."""
    cluster = clusters.new(nodes=1)
    [node], (form, bad) = cluster.nodes, pair("urn:test:form", ask("boolean"), TEXT)
    choose_program(cluster, node, pytestconfig.option.released, old=True)
    cluster.serve()
    store(Server(node.fhir), form, "form")
    choose_program(cluster, node, None, old=False)
    for mode in ("strict", "warn", "off"):
        cluster.extra[node.name] = ["--fhir-validation", mode]
        cluster.restart(node)
        assert WRONG_TYPE in issues(Server(node.fhir), bad)
        assert ("breaks a rule" in store(Server(node.fhir), bad, mode)) == (mode != "off")


@pytest.mark.full
def test_a_write_does_not_need_the_partition_of_its_questionnaire(clusters):
    cluster = harness.start(clusters, nodes=3)
    cluster.ok("keyspace", "create", PARTITIONED, "--partitions", 3, "--replicas", 1)
    form, response = pair("urn:test:form", ask("boolean"), YES)
    for node in cluster.nodes:
        node.base = PARTITIONED
        reindexing.wait_complete(Server(node.fhir), 60)
    store(Server(cluster.nodes[0].fhir), form, "form")
    made = [json.loads(Server(cluster.nodes[n % 3].fhir).post("Patient", {"resourceType": "Patient"}).body)["id"] for n in range(12)]

    def write(node, resource):
        return harness.together([lambda name=name: Server(node.fhir).post(
            "QuestionnaireResponse", resource | {"subject": {"reference": f"Patient/{name}"}}) for name in made])

    for node in cluster.nodes:
        assert {(each.status, each.headers.get("warning")) for each in write(node, response)} == {(201, None)}
    cluster.kill(cluster.nodes[:1])
    plain, checked = (write(cluster.nodes[1], each) for each in ({"resourceType": "QuestionnaireResponse", "status": "completed"}, response))
    assert {(second.status, "not checked" in second.headers.get("warning", ""))
            for first, second in zip(plain, checked, strict=True) if first.status == 201} == {(201, True)}
