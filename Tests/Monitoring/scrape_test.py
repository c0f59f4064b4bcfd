"""A real Prometheus scrapes a secured cluster under load, with the shipped configuration, rules and dashboard."""

import json
import math
import os
import re
import ssl
import subprocess
import time
import urllib.error
import urllib.request
from pathlib import Path

from Monitoring.monitoring import (
    FILES,
    PATIENCE,
    ROOT,
    Prometheus,
    begin,
    promtool,
    renew_peer_certificate,
    rules,
    sample,
    scrape,
)

# isort: split
from lib import processes
from lib.backups import make_identity
from lib.secured import SecuredCluster

EXPIRY = 'spine_certificate_expiry_timestamp_seconds{{use="{}"}}'


def fhir_request(cluster, token, path, body=None):
    """Returns the status."""
    context = ssl.create_default_context(cafile=cluster.certificates / "ca.pem")
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}), urllib.request.HTTPSHandler(context=context))
    request = urllib.request.Request(f"{cluster.nodes[0].fhir}/{path}", body and json.dumps(body).encode(),
                                     {"Authorization": f"Bearer {token}", "Content-Type": "application/fhir+json"})
    try:
        with opener.open(request, timeout=PATIENCE) as response:
            return response.status
    except urllib.error.HTTPError as error:
        return error.code


def apply_load(cluster, token, rounds):
    for number in range(rounds):
        cluster.ctl("service").ok("put", f"key/{number}", "value", *cluster.connection)
        assert fhir_request(cluster, token, "Patient", {"resourceType": "Patient", "name": [{"family": "Lovelace"}]}) == 201
        assert fhir_request(cluster, token, "Patient", {"resourceType": "Patient", "birthDate": "31/01/1984"}) in (400, 422)
        assert fhir_request(cluster, token, "Patient?family=Lovelace") == 200
        assert fhir_request(cluster, "not.a-token", "Patient/Lovelace") == 401
        time.sleep(0.5)


def not_after(certificate):
    run = subprocess.run(["openssl", "x509", "-noout", "-enddate", "-in", certificate], check=True, capture_output=True, text=True)
    return ssl.cert_time_to_seconds(run.stdout.strip().removeprefix("notAfter="))


def check_exposition(checks, cluster, rounds):
    node = cluster.nodes[0]
    text = scrape(cluster, node)
    with checks.check("promtool objects only to the suffixes of names that are copied from etcd"):
        problems = promtool("check", "metrics", text=text).stdout.splitlines()
        assert all(re.fullmatch(r'etcd_\w+ .* "_total" suffix', line) for line in problems), problems
    with checks.check("every metric in a rule or in the metrics reference is exported"):
        exported = set(re.findall(r"(?m)^(?:# TYPE )?(\w+)", text))
        sources = [rule["expr"] for rule in rules()] + [(ROOT / "docs/operations/monitoring.md").read_text()]
        named = set(re.findall(r"\b(?:spine|etcd)_\w+", " ".join(sources)))
        assert len(named) > 50 and named <= exported, sorted(named - exported)
    with checks.check("the counters match the load, and no label holds a request's text"):
        for name in ('spine_fhir_requests_total{interaction="create",code="201"}',
                     'spine_fhir_requests_total{interaction="read",code="401"}',
                     'spine_fhir_request_duration_seconds_count{interaction="search-type"}',
                     'spine_fhir_validation_failures_total{action="rejected"}',
                     'spine_auth_denials_total{reason="invalid-token"}'):
            assert sample(cluster, node, name) == rounds, (name, sample(cluster, node, name))
        assert sum(sample(cluster, member, "spine_auth_logins_total") for member in cluster.nodes) >= rounds
        assert "Lovelace" not in text and "Patient" not in text
    with checks.check("the disk and certificate gauges match statvfs and openssl"):
        disk = os.statvfs(node.data)
        assert sample(cluster, node, "spine_disk_total_bytes") == disk.f_blocks * disk.f_frsize
        assert math.isclose(sample(cluster, node, "spine_disk_free_bytes"), disk.f_bavail * disk.f_frsize, abs_tol=2 << 30)
        for use, name in (("client", "n1"), ("peer", "peer-n1"), ("peer-ca", "peer-ca")):
            assert sample(cluster, node, EXPIRY.format(use)) == not_after(cluster.certificates / f"{name}.pem"), use
        assert sample(cluster, node, EXPIRY.format("client-ca")) is None


def check_dashboard(checks, prometheus):
    dashboard = json.loads((FILES / "dashboard.json").read_text())
    with checks.check("the dashboard's variable finds the cluster"):
        query = next(variable["query"] for variable in dashboard["templating"]["list"] if variable["name"] == "cluster")
        series, label = re.fullmatch(r"label_values\((.*), (\w+)\)", query).groups()
        assert prometheus.api(f"label/{label}/values", **{"match[]": series}) == ["secured"]
    for panel in (panel for panel in dashboard["panels"] if panel["type"] != "row"):
        with checks.check(f"the panel \"{panel['title']}\" has data"):
            assert panel["targets"] and panel["datasource"]["uid"] == "${datasource}"
            for target in panel["targets"]:
                query = target["expr"].replace("$__rate_interval", "5m")
                result = prometheus.query(query.replace("$cluster", "secured"))
                assert any(math.isfinite(float(row["value"][1])) for row in result), (query, result)
                legend = set(re.findall(r"\{\{(\w+)\}\}", target.get("legendFormat", "")))
                assert all(legend <= set(row["metric"]) for row in result), (legend, result)
                other = prometheus.query(query.replace("$cluster", "another").removesuffix(" or vector(0)"))
                assert not other, f"{query} ignores the cluster"


def unexpected_alerts(prometheus, folder):
    """A slow or full test machine raises some alerts rightly."""
    disk = os.statvfs(folder)
    excused = {"SpineDiskSlow", "SpineFHIRSlow"} | ({"SpineDiskFilling"} if disk.f_bavail < disk.f_blocks / 9 else set())
    return [alert["labels"] for alert in prometheus.alerts() if alert["labels"]["alertname"] not in excused]


def main():
    checks, binaries = begin("monitoring", __doc__)
    with processes.scratch() as scratch:
        folder = Path(scratch)
        cluster = SecuredCluster(folder / "cluster", binaries, flags=["--quota-backend-bytes", str(1 << 30)])
        cluster.start()
        cluster.wait_serving()
        cluster.enable_access_control({"service": ["records"]}, two_person=False)
        cluster.ctl("root").ok("backup", "enable", "--repository", folder / "repository", "--archive-interval", "1s",
                               "--recipient", make_identity(folder / "identity"), *cluster.connection)
        prometheus = Prometheus(folder / "prometheus", {"secured": cluster}, cluster.certificates / "ca.pem")
        rounds = 8
        apply_load(cluster, cluster.fhir_token(), rounds)
        processes.wait_until("a recovery point", lambda: len(prometheus.query("spine_backup_point_age_seconds")) == 3, PATIENCE)

        check_exposition(checks, cluster, rounds)
        check_dashboard(checks, prometheus)
        with checks.check("every rule evaluates, and no alert is pending on a healthy cluster"):
            evaluated = [rule for group in prometheus.api("rules")["groups"] for rule in group["rules"]]
            assert [rule["health"] for rule in evaluated] == ["ok"] * len(rules()), evaluated
            assert not unexpected_alerts(prometheus, folder), unexpected_alerts(prometheus, folder)
        with checks.check("the expiry follows a peer certificate that is replaced while no peer connects"):
            for days, severity in ((20, "warning"), (2, "critical")):
                renew_peer_certificate(cluster, "n2", days)
                prometheus.wait_alert("SpineCertificateExpiring", use="peer", severity=severity, instance=cluster.endpoints[1])
            renew_peer_certificate(cluster, "n2", 365)
            prometheus.wait_cleared("SpineCertificateExpiring")
        with checks.check("a killed member raises SpineMemberDown and SpineZoneToleranceLost, until it returns"):
            cluster.kill(cluster.nodes[2:])
            prometheus.wait_alert("SpineMemberDown", cluster="secured", instance=cluster.endpoints[2])
            prometheus.wait_alert("SpineZoneToleranceLost", cluster="secured")
            assert not prometheus.alerts("SpineQuorumLost")
            cluster.start()
            prometheus.wait_cleared("SpineMemberDown")
            prometheus.wait_cleared("SpineZoneToleranceLost")
    checks.finish()


if __name__ == "__main__":
    main()
