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

import pytest
from Harness import ROOT
from Harness.checks import check
from lib import otlp, processes
from lib.backups import make_identity
from lib.secured import SecuredCluster
from Monitoring.monitoring import (
    FILES,
    PATIENCE,
    Prometheus,
    needs_prometheus,
    promtool,
    renew_peer_certificate,
    rules,
    sample,
    scrape,
)

EXPIRY = 'spine_certificate_expiry_timestamp_seconds{{use="{}"}}'
ROUNDS = 8

pytestmark = needs_prometheus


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


def apply_load(cluster, token):
    for number in range(ROUNDS):
        cluster.ctl("service").ok("put", f"key/{number}", "value", *cluster.connection)
        assert fhir_request(cluster, token, "Patient", {"resourceType": "Patient", "name": [{"family": "Lovelace"}]}) == 201
        assert fhir_request(cluster, token, "Patient", {"resourceType": "Patient", "birthDate": "31/01/1984"}) in (400, 422)
        assert fhir_request(cluster, token, "Patient?family=Lovelace") == 200
        assert fhir_request(cluster, "not.a-token", "Patient/Lovelace") == 401
        time.sleep(0.5)


def not_after(certificate):
    run = subprocess.run(["openssl", "x509", "-noout", "-enddate", "-in", certificate], check=True, capture_output=True, text=True)
    return ssl.cert_time_to_seconds(run.stdout.strip().removeprefix("notAfter="))


def watched(clusters):
    """A cluster with backups that has served the load, and its Prometheus."""
    cluster = clusters.serving(SecuredCluster, sandbox=False, flags=["--quota-backend-bytes", str(1 << 30), "--otlp-endpoint", otlp.Receiver().url])
    folder = cluster.folder
    cluster.enable_access_control({"service": ["records"]}, two_person=False)
    cluster.ctl("root").ok("backup", "enable", "--repository", folder / "repository", "--archive-interval", "1s",
                           "--recipient", make_identity(folder / "identity"), *cluster.connection)
    prometheus = Prometheus(folder / "prometheus", {"secured": cluster}, cluster.certificates / "ca.pem")
    apply_load(cluster, cluster.fhir_token())
    processes.wait_until("a recovery point", lambda: len(prometheus.query("spine_backup_point_age_seconds")) == 3, PATIENCE)
    return cluster, prometheus


@pytest.fixture(scope="module")
def healthy(module_clusters):
    return watched(module_clusters)


@pytest.fixture(scope="module")
def disturbed(module_clusters):
    """For tests that raise alerts."""
    return watched(module_clusters)


@pytest.fixture
def text(healthy):
    """The metrics of the member that served the FHIR requests."""
    cluster, _ = healthy
    return scrape(cluster, cluster.nodes[0])


def test_promtool_accepts_the_metrics(text):
    """promtool objects only to the suffixes of names that are copied from etcd"""
    problems = promtool("check", "metrics", text=text).stdout.splitlines()
    assert all(re.fullmatch(r'etcd_\w+ .* "_total" suffix', line) for line in problems), problems


def test_every_named_metric_is_exported(text):
    """every metric in a rule or in the metrics reference is exported"""
    exported = set(re.findall(r"(?m)^(?:# TYPE )?(\w+)", text))
    sources = [rule["expr"] for rule in rules()] + [(ROOT / "docs/operations/monitoring.md").read_text()]
    named = set(re.findall(r"\b(?:spine|etcd)_\w+", " ".join(sources)))
    assert len(named) > 50 and named <= exported, sorted(named - exported)


def test_counters_match_the_load(healthy, text):
    """the counters match the load, and no label holds a request's text"""
    cluster, _ = healthy
    node = cluster.nodes[0]
    for name in ('spine_fhir_requests_total{interaction="create",code="201"}',
                 'spine_fhir_requests_total{interaction="read",code="401"}',
                 'spine_fhir_request_duration_seconds_count{interaction="search-type"}',
                 'spine_fhir_validation_failures_total{action="rejected"}',
                 'spine_auth_denials_total{reason="invalid-token"}'):
        assert sample(cluster, node, name) == ROUNDS, (name, sample(cluster, node, name))
    assert sum(sample(cluster, member, "spine_auth_logins_total") for member in cluster.nodes) >= ROUNDS
    assert "Lovelace" not in text and "Patient" not in text


def test_disk_and_certificate_gauges(healthy):
    """the disk and certificate gauges match statvfs and openssl"""
    cluster, _ = healthy
    node = cluster.nodes[0]
    disk = os.statvfs(node.data)
    assert sample(cluster, node, "spine_disk_total_bytes") == disk.f_blocks * disk.f_frsize
    assert math.isclose(sample(cluster, node, "spine_disk_free_bytes"), disk.f_bavail * disk.f_frsize, abs_tol=2 << 30)
    for use, name in (("client", "n1"), ("peer", "peer-n1"), ("peer-ca", "peer-ca")):
        assert sample(cluster, node, EXPIRY.format(use)) == not_after(cluster.certificates / f"{name}.pem"), use
    assert sample(cluster, node, EXPIRY.format("client-ca")) is None


def test_dashboard_has_data(healthy):
    _, prometheus = healthy
    dashboard = json.loads((FILES / "dashboard.json").read_text())
    with check("the dashboard's variable finds the cluster"):
        query = next(variable["query"] for variable in dashboard["templating"]["list"] if variable["name"] == "cluster")
        series, label = re.fullmatch(r"label_values\((.*), (\w+)\)", query).groups()
        assert prometheus.api(f"label/{label}/values", **{"match[]": series}) == ["secured"]
    for panel in (panel for panel in dashboard["panels"] if panel["type"] != "row"):
        with check(f"the panel \"{panel['title']}\" has data"):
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


@pytest.mark.full
def test_healthy_cluster_raises_no_alert(healthy):
    """every rule evaluates, and no alert is pending on a healthy cluster"""
    cluster, prometheus = healthy
    evaluated = [rule for group in prometheus.api("rules")["groups"] for rule in group["rules"]]
    assert [rule["health"] for rule in evaluated] == ["ok"] * len(rules()), evaluated
    assert not unexpected_alerts(prometheus, cluster.folder)


@pytest.mark.full
def test_expiry_follows_a_replaced_certificate(disturbed):
    """the expiry follows a peer certificate that is replaced while no peer connects"""
    cluster, prometheus = disturbed
    for days, severity in ((20, "warning"), (2, "critical")):
        renew_peer_certificate(cluster, "n2", days)
        prometheus.wait_alert("SpineCertificateExpiring", use="peer", severity=severity, instance=cluster.endpoints[1])
    renew_peer_certificate(cluster, "n2", 365)
    prometheus.wait_cleared("SpineCertificateExpiring")


@pytest.mark.full
def test_killed_member_raises_alerts(disturbed):
    """a killed member raises SpineMemberDown and SpineZoneToleranceLost, until it returns"""
    cluster, prometheus = disturbed
    cluster.kill(cluster.nodes[2:])
    prometheus.wait_alert("SpineMemberDown", cluster="secured", instance=cluster.endpoints[2])
    prometheus.wait_alert("SpineZoneToleranceLost", cluster="secured")
    assert not prometheus.alerts("SpineQuorumLost")
    cluster.start()
    prometheus.wait_cleared("SpineMemberDown")
    prometheus.wait_cleared("SpineZoneToleranceLost")
