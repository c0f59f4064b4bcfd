"""Runs the commands of the recovery runbook and of its reference as printed."""

import json
import os
import re
import shlex
import shutil
import subprocess
from contextlib import closing

import pytest
from FHIR.subscriptions_test import Receiver, subscribe, wait_for_delivery, wait_for_status, write
from Harness import ROOT
from Harness.calls import eventually
from Harness.checks import check, is_full
from Harness.cluster import PARTITIONED
from lib import auth, fhir
from lib.backups import endpoints, make_signing_key, now, wait_archived
from lib.secured import SecuredCluster, write_secret
from lib.services import origin
from lib.spinectl import Spinectl

pytestmark = pytest.mark.first

PAGE = ROOT / "docs/reference/recovery.md"
RUNBOOK = ROOT / "docs/operations/recovery.md"
RESTORE = ("Offline", "Release")
# The page's ports are fixed, and its servers must end with the test whatever happens.
ISOLATED = ["setpriv", "--pdeathsig", "KILL", "unshare", "--net", "--pid", "--fork", "--kill-child", "--mount-proc",
            "sh", "-c", 'ip link set lo up && "$@"', "runbook"]
# The page gives a server three seconds, which a busy machine can exceed.
PATIENT_SLEEP = 'sleep() { command sleep $(($1 * 3)); }\n'


def commands(*headings, page=PAGE):
    """The shell blocks of these sections. A comment `# prints TEXT` becomes a check of that command's output."""
    sections = dict(re.findall(r"(?ms)^##+ ([^\n]*)\n(.*?)(?=^##+ |\Z)", page.read_text()))
    blocks = [re.findall(r"(?ms)^```sh\n(.*?)^```", sections[heading]) for heading in headings]
    assert all(blocks), headings
    return re.sub(r"(?m)^(.*?) +# prints (.*)$", lambda found: f"{found[1]} | grep -F {shlex.quote(found[2])}",
                  "".join(block for section in blocks for block in section))


def incident_setup(**values):
    """With other values, but no variable that the page does not define."""
    script = commands("Incident setup")
    for name, value in values.items():
        script, count = re.subn(rf"(?m)^{name}=.*$", f"{name}={shlex.quote(str(value))}", script)
        assert count == 1, name
    assert "s3://" not in script and "example.org" not in script, script
    return script


@pytest.fixture(scope="module")
def isolated():
    if subprocess.run([*ISOLATED, "true"], capture_output=True, check=False).returncode:
        pytest.skip("the runbook's commands need permission to create namespaces: run as root")
    return ISOLATED


def bash(site, folder, script, wrap=()):
    with open(folder / "output", "w+") as output:
        code = subprocess.run([*wrap, "bash", "-euxo", "pipefail", "-c", "trap 'kill $(jobs -p) || true; wait' EXIT\n" + PATIENT_SLEEP + script],
                              cwd=folder, stdin=subprocess.DEVNULL, stdout=output, stderr=output, timeout=600, check=False,
                              env=os.environ | {"PATH": f"{site.binaries}:{os.environ['PATH']}", "SPINE_CONFIG": str(folder / "contexts.yaml")}).returncode
        output.seek(0)
        printed = output.read()
    assert code == 0, printed[-3000:]
    return printed


@pytest.fixture
def incident(site):
    """A cluster whose records a service has deleted, the page's variables, and the time of the break-in."""
    cluster, repository, folder = site.cluster(), site.path("repository"), site.folder
    users = auth.Users(cluster, site.binaries)
    users.add_role("allergies", auth.READWRITE, b"allergy/")
    users.add("service", "allergies")
    users.add("clinic", "allergies")
    for keyspace in ("default", "fhir"):
        users.add_role(f"read-{keyspace}", auth.READ, b"", keyspace)
    users.add("team", "allergies", "recovery", "read-default", "read-fhir")
    team, service = users.ctl("team"), users.client("service")
    for number in range(1, 22):
        service.put(b"allergy/%d" % number, b"latex", 30)
    enabled = team.json("backup", "enable", *endpoints(cluster), "--repository", repository, "--recipient", site.recipient,
                        "--archive-interval", "1s")
    for name, line in (("signer.txt", enabled["signer"]), ("team.credentials", f"team:{users.passwords['team']}"),
                       ("root.password", "a-new-password-for-root"), ("root.credentials", "root:a-new-password-for-root")):
        (folder / name).touch(0o600)
        (folder / name).write_text(line + "\n")
    wait_archived(team, cluster)
    break_in = now()
    wait_archived(team, cluster)
    service.delete(b"allergy/", 30, range_end=b"allergy0")
    values = {"REPOSITORY": repository, "NEW_REPOSITORY": site.path("repository"), "OLD": cluster.endpoints[0], "END": now()}
    users.client("clinic").put(b"allergy/22", b"peanut", 30)
    wait_archived(team, cluster)
    return cluster, values, break_in


def test_the_commands_revert_damage(site, incident):
    """In a cluster that is still trusted, the page's commands revert the damage."""
    _, values, _ = incident
    printed = bash(site, site.folder, incident_setup(**values, BREAK_IN="") + commands("Trust", "Find the damage", "Revert", "Into a running cluster"))
    assert "done: 21 restored" in printed, printed


def runbook(*headings, **values):
    return "".join(f"{name}={shlex.quote(str(value))}\n" for name, value in values.items()) + commands(*headings, page=RUNBOOK)


def make_keys(folder):
    for name in ("approver", "report"):
        make_signing_key(folder / f"{name}.pem")
        subprocess.run(["openssl", "pkey", "-in", f"{name}.pem", "-pubout", "-out", f"{name}.pub"], cwd=folder, check=True)


def forget_steps(directory, kept):
    """As after a crash between a step's effects and their record."""
    progress = json.loads((directory / "progress.json").read_text())
    (directory / "progress.json").write_text(json.dumps(progress | {"steps": progress["steps"][:kept]}))
    (directory / "report.json").unlink()


def up_secure(site):
    """A cluster as `Cluster/run up --secure` makes it, and the runbook's files for it."""
    cluster = site.clusters.serving(SecuredCluster, nodes=1)
    cluster.verify_signatures()
    cluster.enable_access_control()
    for name, source in (("team.credentials", cluster.credentials_file("recovery")), ("ca.pem", cluster.certificates / "ca.pem"),
                         ("approver.pem", cluster.approver_key), ("approver.pub", cluster.secrets / "approver.pub")):
        shutil.copy(source, site.folder / name)
    return cluster


def as_user(cluster, user):
    return Spinectl(cluster.binaries, cluster.ctl(user).environment, lambda: cluster.connection)


def stored_setting(cluster, name):
    return re.search(rf"(?m)^{name} +(\S+)", as_user(cluster, "root").ok("settings", "list").stdout)[1]


@pytest.mark.parametrize("heading", ["Revert in place", pytest.param("Restore into a new cluster", marks=pytest.mark.full)])
def test_the_runbook_works_as_printed_on_secured_clusters(site, heading):
    make_keys(site.folder)
    cluster, repository = up_secure(site), site.path("repository")
    team, service = as_user(cluster, "recovery"), as_user(cluster, "service")
    for number in range(21):
        service.ok("put", f"allergy/{number}", "latex")
    enable = ["backup", "enable", "--repository", repository, "--recipient", site.recipient, "--archive-interval", "1s"]
    request = re.search(r"approval sign\b.*?([\w-]{60,})", team.fails(*enable), re.DOTALL)[1]
    team.ok("approval", "submit", site.ctl.ok("approval", "sign", request, "--signing-key", cluster.approver_key).stdout.split()[-1])
    (site.folder / "signer.txt").write_text(team.json(*enable)["signer"] + "\n")
    wait_archived(team, cluster)
    service.ok("del", "allergy/", "--prefix")
    team.ok("put", "allergy/later", "peanut")
    wait_archived(team, cluster)
    values = {"OLD": cluster.nodes[0].endpoint, "STOLEN": "service", "CONTEXT": "old"}
    if heading != "Revert in place":
        cluster.stop()
        cluster = up_secure(site)
        values = {"NEW": cluster.nodes[0].endpoint, "REPOSITORY": repository, "NEW_REPOSITORY": site.path("repository"),
                  "BREAK_IN": now(), "CONTEXT": "new"}
    assert commands(heading, page=RUNBOOK).count("spinectl ") <= 4
    lists = stored_setting(cluster, "eps-revocation-lists")
    bash(site, site.folder, runbook(*(["Before an incident"] if heading == "Revert in place" else []), heading, "Afterwards", **values))
    assert lists and stored_setting(cluster, "eps-revocation-lists") == lists, "the path belongs to the site"
    assert as_user(cluster, "recovery").json("get", "allergy/", "--prefix")["count"] == 22
    assert "<svg" in (site.folder / "incident/plan.html").read_text()
    assert "SECRET-KEY" not in (site.folder / "contexts.yaml").read_text()
    if heading == "Revert in place":
        with check("the lock is audited, spares root, and gives the team no account"):
            service.fails("get", "allergy/1", saying="authentication failed")
            assert "Access/LockUser" in team.ok("audit", "search", "--actor", "recovery").stdout
            team.fails("user", "lock", "root", saying="root cannot be locked")
            team.fails("user", "unlock", "service", saying="permission denied")


def test_recover_restores_and_replays(site, incident):
    old, values, break_in = incident
    folder, directory, new = site.folder, site.folder / "incident", site.cluster()
    make_keys(folder)
    new.ok("recover", "plan", directory, *site.identity, "--signer", folder / "signer.txt", "--repository", values["REPOSITORY"],
           "--new-repository", values["NEW_REPOSITORY"], "--trusted-before", break_in)
    site.ctl.ok("recover", "approve", directory, "--signing-key", folder / "approver.pem")
    run = ["recover", "run", directory, *site.identity, "--approver", folder / "approver.pub"]
    as_root = [*endpoints(new), "--admin-password-file", folder / "root.password"]
    with check("a changed plan, another cluster and a missing password are refused before anything begins"):
        for name, before, after in (("plan.json", b'"service"', b'"clinic"'), ("impact/all.csv", b"allergy/22", b"")):
            original = (directory / name).read_bytes()
            (directory / name).write_bytes(original.replace(before, after))
            site.ctl.fails(*run, *as_root, saying="changed since")
            (directory / name).write_bytes(original)
        site.ctl.fails(*run, *endpoints(old), "--credentials", folder / "team.credentials", saying="another cluster")
        site.ctl.fails(*run, *endpoints(new), saying="--admin-password-file")
        site.ctl.fails(*run, *as_root, "--signing-key", folder / "approver.pem", saying="their own")
        assert not (directory / "progress.json").exists()
    old.kill()
    with check("a run that was killed continues"):
        for moment in ["authentication is on", *(["] replay", "] verify", "] release", "] backups"] if is_full() else [])]:
            with subprocess.Popen(site.ctl.command(*run, *as_root), stderr=subprocess.PIPE, text=True) as process:
                assert any(moment in line for line in process.stderr), (directory / "log.txt").read_text()
                process.kill()
        site.ctl.ok(*run, *as_root, "--signing-key", folder / "report.pem")
        site.ctl.ok("backup", "drill", "verify", directory, "--signer", folder / "report.pub")
    with check("every step can be repeated, also with the identity in a pipe"):
        first = json.loads((directory / "report.json").read_text())["content"]
        forget_steps(directory, 0)
        piped = ["/dev/stdin" if word == site.identity_file else word for word in run]
        again = json.loads(site.ctl.ok(*piped, *as_root, "-o", "json", stdin=site.identity_file.read_text()).stdout)
        assert first["counts"] == again["counts"] == {"versions": 21, "replayed": 1, "excluded": 1, "review": 0, "holds": 0}
        assert new.ok("get", "allergy/", "--prefix", "--count-only", "--credentials", folder / "root.credentials").split()[-1] == "22"
        site.ctl.ok("backup", "verify", values["NEW_REPOSITORY"], *site.identity, "--signer", first["backupSigner"])
    with check("the files are private, and hold no secret"):
        for file in (path for path in directory.rglob("*") if path.is_file()):
            assert file.stat().st_mode & 0o777 == 0o600 and not re.search("SECRET-KEY|PRIVATE KEY|a-new-password", file.read_text()), file
    if is_full():
        with check("a wiped cluster with the same ID is refused"):
            new.kill()
            new.delete()
            new.serve()
            site.ctl.fails(*run, *as_root, saying="another cluster with the same ID")


@pytest.mark.full
def test_recover_reverts(site, incident):
    cluster, _, break_in = incident
    team = [*endpoints(cluster), "--credentials", site.folder / "team.credentials"]
    plan = ["recover", "plan", site.folder / "incident", *team, *site.identity, "--signer", site.folder / "signer.txt"]
    site.ctl.fails(*plan, "--trusted-before", break_in, saying="cannot be trusted")
    site.ctl.fails(*plan, "--exclude-actor", "nobody", saying="no archived write matches")
    run = ["recover", "run", site.folder / "incident", *team, *site.identity, "--plan", site.ctl.json(*plan)["planSha256"]]
    assert site.ctl.json(*run)["counts"]["reverted"] == 21
    assert site.ctl.ok("get", "allergy/", "--prefix", "--count-only", *team).stdout.split()[-1] == "22"
    site.ctl.fails(*plan, saying="has begun")


@pytest.mark.full
@pytest.mark.parametrize(("method", "base"), [("restore", "fhir"), ("revert", "fhir"), ("revert", PARTITIONED)])
def test_recover_holds_an_intruders_older_subscription(site, request, method, base):
    honest, intruder, repository = Receiver(), Receiver(), site.path("repository")
    for receiver in (honest, intruder):
        request.addfinalizer(receiver.shutdown)
    flags = ["--fhir-subscription-hosts", f"{honest.address},{intruder.address}"]
    cluster = site.cluster(flags=flags).use_base(base)
    users = auth.Users(cluster, site.binaries)
    users.add_role("records", auth.READWRITE, b"", base)
    users.add("mallory", "records")
    root = users.ctl("root")
    signer = root.json("backup", "enable", *endpoints(cluster), "--repository", repository, "--recipient", site.recipient,
                       "--archive-interval", "1s")["signer"]

    def server(name):
        return fhir.Server(f"{origin(users.cluster.nodes[0])}/{base}", token=users.token(name))

    own, stolen = server("root"), server("mallory")
    assert write(own, "victim", "Elm")
    for caller, name, receiver in ((own, "honest", honest), (stolen, "planted", intruder)):
        assert subscribe(caller, name, receiver, "Elm").status == 201
        wait_for_status(caller, name, "active")
    wait_archived(root, cluster)
    planning, running = ["--exclude", f"mallory@{now()}..", "--exclude", f"mistyped@{now()}.."], []
    assert stolen.request("DELETE", "Patient/victim").status == 204
    if method == "restore":
        wait_archived(root, cluster)
        cluster.kill()
        users.cluster = site.cluster(flags=flags)
        write_secret(password := site.path("password"), users.passwords["root"])
        planning, running = [*planning, "--new-repository", site.path("repository")], ["--admin-password-file", password]
    common = [site.path("incident"), *endpoints(users.cluster), *site.identity]
    plan = root.json("recover", "plan", *common, "--repository", repository, "--signer", signer, *planning)
    assert "no archived write matches mistyped@" in str(plan["plan"]["warnings"])
    report = root.json("recover", "run", *common, "--plan", plan["planSha256"], *running)
    assert "no archived write matches mistyped@" in str(report["steps"][-1]["tasks"])
    assert write(server("root"), "later", "Elm")
    wait_for_delivery(honest, "later")
    assert not intruder.accepted() and report["counts"]["holds"] == 1 and "Subscription/planted" in str(report["steps"])


@pytest.mark.full
def test_a_period_matches_a_write_by_its_audit_entry(site):
    """The entry's time follows the commit, so the period itself has no write."""
    cluster, repository = site.cluster(), site.path("repository")
    users = auth.Users(cluster, site.binaries)
    users.add_role("records", auth.READWRITE, b"", "fhir")
    users.add("mallory", "records")
    root = users.ctl("root")
    root.ok("audit", "set", "all", "--keyspace", "fhir", *endpoints(cluster))
    signer = root.json("backup", "enable", *endpoints(cluster), "--repository", repository, "--recipient", site.recipient,
                       "--archive-interval", "1s")["signer"]
    wait_archived(root, cluster)
    with closing(fhir.Server(cluster.nodes[0].fhir, token=users.token("mallory"))) as server:
        assert write(server, "forged", "Elm")
    (entry,) = eventually("the audit entry", lambda: root.json("audit", "search", "--actor", "mallory", "--kind", "write", *endpoints(cluster)))
    wait_archived(root, cluster)
    plan = root.json("recover", "plan", site.path("incident"), *endpoints(cluster), *site.identity, "--repository", repository, "--signer", signer,
                     "--exclude", f"mallory@{entry['time']}..")["plan"]
    assert "1 to delete" in str(plan["expected"]) and "no archived write matches" not in str(plan["warnings"])


@pytest.mark.full
def test_recover_keeps_the_writes_between_two_periods(site):
    """Without authentication or a second person."""
    old, repository = site.cluster(), site.path("repository")
    signer = old.json("backup", "enable", "--repository", repository, "--recipient", site.recipient, "--archive-interval", "1s")["signer"]
    wait_archived(site.ctl, old)
    client, excluded = old.client(), []
    for key in (b"a", b"b"):
        client.put(key, b"honest", 30)
        start = now()
        client.put(key, b"forged", 30)
        excluded += ["--exclude", f"{start}..{now()}"]

    def planned(cluster, directory, *words):
        plan = cluster.json("recover", "plan", directory, "--repository", repository, *site.identity, "--signer", signer, *words)
        return ["recover", "run", directory, *site.identity, "--plan", plan["planSha256"]]

    with check("a revert leaves them, also when it is repeated"):
        run = planned(old, directory := site.path("revert"), *excluded)
        old.refuses(*run[:-1], "0" * 64, saying="not its hash")
        for _ in range(2):
            assert "approver" not in old.json(*run)
            assert [kv["value"] for kv in client.all()] == [b"honest"] * 2
            forget_steps(directory, 0)
    with check("a restore is refused if the old cluster has gone on writing"):
        new = site.cluster()
        restore = [new, site.path("restore"), "--new-repository", site.path("repository")]
        run = planned(*restore)
        client.put(b"c", b"honest", 30)
        wait_archived(site.ctl, old)
        new.refuses(*run, saying="would be lost")
    with check("a cluster that was only lost comes back whole"):
        old.kill()
        new.ok(*planned(*restore))
        assert [kv["value"] for kv in new.client().all()] == [b"honest"] * 3


@pytest.mark.full
@pytest.mark.parametrize("base", ["fhir", PARTITIONED])
def test_recover_restores_after_a_revert(site, base):
    old, repository = site.cluster().use_base(base), site.path("repository")
    signer = old.json("backup", "enable", "--repository", repository, "--recipient", site.recipient, "--archive-interval", "1s")["signer"]
    users = auth.Users(old, site.binaries)
    users.add_role("records", auth.READWRITE, b"", base)
    users.add("mallory", "records")
    root, names = users.ctl("root"), [f"p{number}" for number in range(12)]
    write_secret(password := site.path("password"), users.passwords["root"])

    def server(user):
        return closing(fhir.Server(f"{origin(users.cluster.nodes[0])}/{base}", token=users.token(user)))

    def planned(*words):
        common = [site.path("incident"), *endpoints(users.cluster), *site.identity]
        plan = root.json("recover", "plan", *common, "--repository", repository, "--signer", signer, *words)
        return plan["plan"], ["recover", "run", *common, "--plan", plan["planSha256"]]

    with server("root") as honest, server("mallory") as stolen:
        assert all(write(honest, name, "Elm") for name in names)
        wait_archived(root, old)
        attack = ["--exclude", f"mallory@{now()}.."]
        assert write(stolen, "forged", "Ash") and write(stolen, "p0", "Ash")
        assert all(stolen.request("DELETE", f"Patient/{name}").status == 204 for name in names[1:])
        run, start = planned(*attack)[1], now()
        assert root.json(*run)["counts"]["reverted"] == 13
        revert = ["--exclude", f"{start}..{now()}"]
        assert write(honest, "p0", "Oak") and write(honest, "p1", "Oak")
    wait_archived(root, old)
    old.kill()
    users.cluster = site.cluster()
    restore = ["--new-repository", site.path("repository")]
    with check("the default plan names the attack, and one without the revert warns first of all"):
        assert "undone by an earlier revert: 11 harmful changes by mallory" in str(planned(*restore)[0]["damage"])
        assert re.match("THE DAMAGE .* by root.* of mallory to 13 records", planned(*restore, *revert)[0]["warnings"][0])
    run = [*planned(*restore, *attack)[1], "--admin-password-file", password]
    assert (run[2] / "impact/all.csv").read_text().count('"patient recreated"') >= 11
    for _ in range(2):
        report = root.json(*run)
        assert [report["counts"].get(name) for name in ("replayed", "redundant", "review")] == [2, 13, 0], report["counts"]
        assert report["outstanding"] == {"holds": 0, "marks": 0, "reviews": 0}
        forget_steps(run[2], 1)
    with server("root") as restored:
        assert [restored.request("GET", f"Patient/{name}").status for name in ("p0", "p1", "p2", "forged")] == [200, 200, 200, 404]


@pytest.mark.full
def test_the_commands_restore_the_last_trusted_moment(isolated, site, incident):
    """After a break-in that precedes the damage, they restore the last trusted moment."""
    cluster, values, break_in = incident
    cluster.kill()
    setup = incident_setup(**values, BREAK_IN=break_in)
    printed = bash(site, site.folder, setup + commands("Trust", "Find the damage", *RESTORE), isolated)
    assert re.search(r"(?m)^last clean moment: (.*)", printed)[1] < break_in and "21 removed" in printed, printed


@pytest.mark.full
def test_the_practice_runs(isolated, site):
    """The practice runs from its setup to its drill."""
    folder = site.path("practice")
    folder.mkdir()
    printed = bash(site, folder, commands("Practice setup", "Trust", "Find the damage", "Revert", "Into a running cluster", *RESTORE, "Drills"), isolated)
    assert "done: 21 restored" in printed, printed
