"""Runs "Three machines by hand" of docs/operations/install.md, on addresses that are not loopback."""

import os

from Deployment.namespaces import isolated
from Deployment.tools import attempt, refusal, run, wait
from Harness.checks import check
from lib import processes
from Package.package_test import runbook


@isolated
def test_three_machines_by_hand_are_never_open(binaries, folder):
    os.environ["PATH"] = f"{binaries}:{os.environ['PATH']}"
    start, login = runbook("Three machines by hand")
    command = start.partition("\n")[2]
    run("bash", "-ec", runbook("Three zones with TLS")[0], cwd=folder)
    for number in (1, 2, 3):
        run("ip", "address", "add", f"10.0.{number}.10/32", "dev", "lo")
    for number in (1, 2, 3):
        values = f"cd {folder}; NAME=n{number} ZONE=zone-{number} ADDRESS=10.0.{number}.10"
        processes.start_owned(["bash", "-ec", f"{values}\nexec {command}"], folder / f"n{number}.log")

    def search():
        done = attempt("curl", "--silent", "--cacert", "tls/ca.pem", "--output", os.devnull, "--write-out", "%{http_code}",
                       "https://10.0.1.10:8080/fhir/Patient", cwd=folder)
        return done.returncode == 0 and done.stdout

    with check("the manual's commands give a cluster whose first response already needs a user"):
        assert wait("a response", search) == "401"
        assert "needs a user" in refusal("spinectl", "get", "k", "--endpoints", "10.0.1.10:2379", "--cacert", "tls/ca.pem", cwd=folder)
        assert run("bash", "-ec", login, cwd=folder).split()[-1] == "none"
