"""The built-in views of prescriptions agree with the tracker, and load into DuckDB as the manual says."""

import csv
import hmac
import io
import json
import os
import re
import secrets
import subprocess
import sys
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

import pytest
from FHIR.packages import require_packages
from FHIR.views import rows, run
from lib import prescriptions as rx
from lib import processes
from lib.fhir import Server
from lib.spinectl import Spinectl
from NHS import eps_client as e
from NHS import people

pytestmark = pytest.mark.online

MANUAL = Path(__file__).resolve().parents[3] / "docs" / "reference" / "fhir-views.md"
# The state and pharmacy of each prescription of `scene`.
EXPECTED = [("0001", "FA001"), ("0001", "FA001"), ("0002", "FA002"), ("0006", "FA001"), ("0005", ""), ("9001", "FA001"), ("0004", "FA001")]


@pytest.fixture(scope="module")
def scene(module_clusters: Any, binaries: Path) -> tuple[Spinectl, e.EPS, list[rx.Prescription]]:
    node = e.ready(module_clusters.serving(nodes=1)).nodes[0]
    eps, soon = e.EPS(node), (datetime.now(UTC) + timedelta(seconds=2)).isoformat(timespec="seconds")
    made = _, repeated, held, dispensed, cancelled, future, expiring = [e.new(nominated="FA001") for _ in range(7)]
    expiring.end = soon
    repeated.repeats, cancelled.nominated, future.start = 1, None, people.day(3)
    eps.ok(expiring.order(), *(each.order() for each in made[:6]))
    eps.ok(held.release("FA002"), cancelled.cancel(), *(step for each in (dispensed, repeated) for step in (each.release("FA001"), each.dispense("FA001"))))
    processes.wait_until("the expiry", lambda: eps.statuses(expiring.id) == "0004", 60)
    return Spinectl(binaries, {"SPINE_FHIR_URL": node.fhir}), eps, made


def table(ctl: Spinectl, *arguments: object) -> list[dict[str, str]]:
    return list(csv.DictReader(io.StringIO(ctl.ok("fhir", "view", *arguments).stdout)))


def test_the_state_is_the_trackers_also_after_an_expiry(scene: tuple[Spinectl, e.EPS, list[rx.Prescription]]) -> None:
    ctl, eps, made = scene
    found = {row["prescription"]: row for row in table(ctl, "prescriptions")}
    assert len(found) == len(made) and [(found[each.id]["state_code"], found[each.id]["pharmacy"]) for each in made] == EXPECTED
    assert all(eps.statuses(each.id).split()[-1] == found[each.id]["state_code"] for each in made)
    assert found[made[6].id]["state"] == "Expired" and not any(each.patient in str(found) for each in made)
    steps = [(row["step"], row["kind"], row["issue"], row["state_code"], row["organisation"])
             for row in table(ctl, "prescription_steps") if row["prescription"] == made[3].id]
    assert steps == [("1", "order", "1", "0001", "Y99999"), ("2", "release", "1", "0002", "FA001"), ("3", "dispense", "1", "0006", "FA001")]


def test_a_key_adds_the_patients_pseudonym(scene: tuple[Spinectl, e.EPS, list[rx.Prescription]], folder: Path) -> None:
    ctl, _, made = scene
    key = secrets.token_bytes(32)
    (folder / "key").write_text(key.hex())
    for name in ("prescriptions", "prescription_steps"):
        found = {row["prescription"]: row["patient"] for row in table(ctl, name, "--pseudonym-key-file", folder / "key")}
        assert found == {each.id: hmac.new(key, each.patient.encode(), "sha256").hexdigest() for each in made}


def test_only_a_waiting_prescription_follows_the_clock(scene: tuple[Spinectl, e.EPS, list[rx.Prescription]]) -> None:
    ctl, _, made = scene
    server, definition = Server(ctl.environment["SPINE_FHIR_URL"]), json.loads(ctl.ok("fhir", "view", "prescriptions", "--definition").stdout)
    tasks = [json.loads(server.get(f"Task/eps-{each.id.replace('+', '.')}").body) for each in made[:6]]
    for end, states in (("2021", "0004 0004 0002 0006 0005 0004"), ("2999", "0001 0001 0002 0006 0005 0001")):
        period = {"executionPeriod": {"start": "2020-01-01T00:00:00.000Z", "end": f"{end}-01-01T00:00:00.000Z"}}
        assert [row["state_code"] for row in rows(run(server, definition, *(task | period for task in tasks)))] == states.split()


@pytest.mark.full
def test_the_manuals_example_runs_in_duckdb(scene: tuple[Spinectl, e.EPS, list[rx.Prescription]], folder: Path) -> None:
    ctl, packages = scene[0], require_packages("duckdb==1.4.1")
    command, query = re.search(r"## Prescriptions in DuckDB.*?```sh\n(.*?)```.*?```sql\n(.*?)```", MANUAL.read_text(), re.DOTALL).groups()
    environment = os.environ | ctl.environment | {"PATH": f"{ctl.program.parent}:{os.environ['PATH']}", "PYTHONPATH": str(packages)}
    subprocess.run(["sh", "-ec", command], cwd=folder, env=environment, check=True, timeout=60)
    program = "import duckdb, sys; print(duckdb.connect(config={'autoinstall_known_extensions': False}).execute(sys.argv[1]).fetchall())"
    result = subprocess.run([sys.executable, "-c", program, query], cwd=folder, env=environment, check=True, timeout=120, stdout=subprocess.PIPE, text=True)
    assert result.stdout.strip() == str([
        ("FA001", "Dispensed", 1), ("FA001", "Expired", 1), ("FA001", "Prescription future instance", 1), ("FA001", "To be Dispensed", 2),
        ("FA002", "With Dispenser", 1), (None, "Cancelled", 1)])
