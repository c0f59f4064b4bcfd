"""Runs the commands of docs/reference/recovery.md as printed: the practice, a revert and a restore after a break-in."""

import os
import re
import shlex
import subprocess

import pytest
from Harness import ROOT
from lib import auth
from lib.backups import endpoints, now, wait_archived

PAGE = ROOT / "docs/reference/recovery.md"
RESTORE = ("Offline", "Release")
# The page's ports are fixed, and its servers must end with the test whatever happens.
ISOLATED = ["setpriv", "--pdeathsig", "KILL", "unshare", "--net", "--pid", "--fork", "--kill-child", "--mount-proc",
            "sh", "-c", 'ip link set lo up && "$@"', "runbook"]
# The page gives a server three seconds, which a busy machine can exceed.
PATIENT_SLEEP = 'sleep() { command sleep $(($1 * 3)); }\n'


def commands(*headings):
    """The shell blocks of these sections. A comment `# prints TEXT` becomes a check of that command's output."""
    sections = dict(re.findall(r"(?ms)^##+ ([^\n]*)\n(.*?)(?=^##+ |\Z)", PAGE.read_text()))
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
                              env=os.environ | {"PATH": f"{site.binaries}:{os.environ['PATH']}"}).returncode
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
    users.add("team", "allergies", "recovery")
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
    wait_archived(team, cluster)
    return cluster, values, break_in


def test_the_commands_revert_damage(site, incident):
    """In a cluster that is still trusted, the page's commands revert the damage."""
    _, values, _ = incident
    printed = bash(site, site.folder, incident_setup(**values, BREAK_IN="") + commands("Trust", "Find the damage", "Revert", "Into a running cluster"))
    assert "done: 21 restored" in printed, printed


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
