"""The charts under `helm lint`, their schemas, shellcheck, and a server-side dry run with Pod Security `restricted`."""

import json
import os

import pytest
from Deployment.control_plane import IMAGE, ControlPlane, render
from Deployment.namespaces import isolated
from Deployment.tools import CHARTS, PATIENCE, attempt, needs, refusal, run, wait
from Harness import ROOT
from Harness.checks import check
from lib import processes, s3

pytestmark = needs("helm")

PEERS = [{"namespaceSelector": {"matchLabels": {"team": "clinical"}}}]
EGRESS = [{"to": [{"ipBlock": {"cidr": "10.0.0.0/8"}}], "ports": [{"port": 443}]}]
BACKUP = {"repository": "s3://backups/spine", "recipients": ["age1" + "q" * 58], "credentialsSecret": "aws"}
SHARED = {"image": {**IMAGE, "tag": "sha256:" + "0" * 64, "pullSecrets": ["pull"]}, "nodeSelector": {"disk": "ssd"},
          "tolerations": [{"key": "spine", "operator": "Exists"}], "extraEnv": [{"name": "A", "value": "b: 'c'"}],
          "serviceAccount": {"annotations": {"example.org/role": "r"}}, "runAsUser": 1000650000}
DRILL = {"repository": "s3://backups/spine", "signers": ["ed25519:abc"], "keysSecret": "keys"}
GOOD = {
    "defaults": ("spine", {}),
    "no protection": ("spine", {"tls": {"enabled": False}, "auth": {"enabled": False}, "insecure": True,
                                "networkPolicy": {"enabled": False}, "zones": {"source": "podLabel", "minimum": 1}}),
    "every option": ("spine", SHARED | {
        "replicas": 9, "ipv6": True, "logFormat": "json", "backup": BACKUP, "documentBucket": "s3://letters/live", "encryption": {"secret": "key"},
        "tls": {"requireClientCertificates": True}, "storage": {"className": "gp3"}, "zones": {"source": "node"},
        "networkPolicy": {"clients": PEERS, "monitoring": PEERS, "egress": EGRESS}, "podAnnotations": {"a": "1"},
        "service": {"type": "LoadBalancer", "annotations": {"a": "b"}}, "extraArgs": ["--fhir-validation=warn"],
        "shutdownDelaySeconds": 0, "storageMembers": {
            "enabled": True, "replicas": 55, "storage": {"size": "2Ti"}, "resources": {"limits": {"memory": "64Gi"}}},
        "extraVolumes": [{"name": "jwks", "configMap": {"name": "jwks"}}],
        "extraVolumeMounts": [{"name": "jwks", "mountPath": "/etc/jwks"}]}),
    "a drill from S3": ("spine-drill", DRILL | SHARED | {"credentialsSecret": "aws", "networkPolicy": {"egress": EGRESS}}),
    "a drill from a volume": ("spine-drill", DRILL | {"repository": "", "repositoryClaim": "backups"}),
}
# The chart, the values, and a word of the error.
BAD = [
    ("spine", {"replicas": 4}, "replicas"), ("spine", {"replicas": 1}, "replicas"), ("spine", {"replica": 3}, "replica"),
    ("spine", {"image": {}}, "repository"), ("spine", {"storage": {"size": "100"}}, "size"),
    ("spine", {"runAsUser": 0}, "runAsUser"), ("spine", {"tls": {"enabled": "no"}}, "enabled"),
    ("spine", {"tls": {"enabled": False, "requireClientCertificates": True}}, "requireClientCertificates"),
    ("spine", {"documentBucket": "letters"}, "documentBucket"),
    ("spine", {"backup": BACKUP | {"recipients": []}}, "recipients"),
    ("spine", {"backup": BACKUP | {"recipients": ["AGE-SECRET-KEY-1QQ"]}}, "recipients"),
    ("spine", {"backup": BACKUP | {"archiveInterval": "16m"}}, "archiveInterval"),
    ("spine", {"extraArgs": ["--initial-cluster-state=new"]}, "extraArgs"),
    ("spine", {"extraArgs": ["--insecure"]}, "extraArgs"),
    ("spine", {"tls": {"enabled": False}}, "insecure=true"), ("spine", {"auth": {"enabled": False}}, "auth.enabled=true"),
    ("spine", {"storageMembers": {"replicas": 56}}, "replicas"),
    ("spine", {"storage": {"size": "900Gi", "initialSize": "1Ti"}}, "cannot shrink"),
    ("spine", {"shutdownDelaySeconds": 170}, "terminationGracePeriodSeconds"),
    ("spine", {"networkPolicy": {"clients": [{}]}}, "clients"),
    ("spine-drill", DRILL | {"signers": []}, "signers"), ("spine-drill", DRILL | {"schedule": "daily"}, "schedule"),
    ("spine-drill", DRILL | {"repository": ""}, "repositoryClaim"),
    ("spine-drill", DRILL | {"repositoryClaim": "backups"}, "repositoryClaim"),
]


def of_kind(objects, kind):
    return [item for item in objects if item["kind"] == kind]


@pytest.mark.parametrize("name", GOOD)
def test_helm_lint_accepts(folder, name):
    chart, values = GOOD[name]
    with check(f"helm lint --strict: {name}"):
        (folder / "values.json").write_text(json.dumps({"image": IMAGE, **values}))
        run("helm", "lint", "--strict", CHARTS / chart, "--values", folder / "values.json")


@pytest.mark.parametrize(("chart", "values", "word"), BAD, ids=[f"{chart}-{word}" for chart, _, word in BAD])
def test_bad_value_is_rejected(chart, values, word):
    with check(f"{chart} rejects a bad value and names {word}"):
        text = refusal("helm", "template", CHARTS / chart, "--values", "-",
                       input=json.dumps({"image": IMAGE, **values}))
        assert word in text, text


@needs("shellcheck")
def test_scripts_pass_shellcheck(folder):
    """the rendered scripts pass shellcheck"""
    scripts = of_kind(render("spine", {}), "ConfigMap")[0]["data"]
    place = folder / (CHARTS / "spine" / "scripts").relative_to(ROOT)
    place.mkdir(parents=True)
    for name, text in scripts.items():
        (place / name).write_text(text)
    run("shellcheck", "--external-sources", *place.iterdir(), cwd=folder)


def test_only_the_value_insecure_opens_a_member():
    """a member gets --insecure only from that value, and a release with client certificates alone does not need it"""
    certificates_only = {"auth": {"enabled": False}, "tls": {"requireClientCertificates": True}}
    for values, expected in (({}, False), (certificates_only, False), (GOOD["no protection"][1], True)):
        (item,) = of_kind(render("spine", values), "StatefulSet")
        flags = item["spec"]["template"]["spec"]["containers"][0]["args"]
        assert ("--insecure" in flags) == expected, values
    assert "--host-whitelist=spine,spine.records,spine.records.svc,spine.records.svc.cluster.local" in flags


def test_no_zone_may_hold_a_majority():
    """no zone may hold a majority of the voters, and each may be filled while another is empty"""
    for replicas, minimum, skew in ((3, 3, 1), (5, 3, 2), (7, 3, 3), (9, 3, 4), (3, 2, 2), (5, 1, 5)):
        (item,) = of_kind(render("spine", {"replicas": replicas, "zones": {"minimum": minimum}}), "StatefulSet")
        assert item["spec"]["template"]["spec"]["topologySpreadConstraints"][0]["maxSkew"] == skew, replicas


def test_initial_size_keeps_the_claim_template():
    """without a cluster to look at, initialSize keeps the claim template unchanged"""
    objects = render("spine", {"storage": {"size": "1Ti", "initialSize": "100Gi"}, "storageMembers": {"enabled": True}})
    assert [item["spec"]["volumeClaimTemplates"][0]["spec"]["resources"]["requests"]["storage"]
            for item in of_kind(objects, "StatefulSet")] == ["100Gi", "1Ti"]


def test_cluster_role_only_before_1_35():
    """only Kubernetes before 1.35 needs a ClusterRole"""
    assert of_kind(render("spine", {}, "--kube-version", "v1.34.2-eks-1"), "ClusterRole")
    assert not of_kind(render("spine", {}, "--kube-version", "v1.35.0-eks-1"), "ClusterRole")


def test_default_network_policy():
    """by default the network policy admits only the release's own pods"""
    for rule in of_kind(render("spine", {}), "NetworkPolicy")[0]["spec"]["ingress"]:
        (source,) = rule["from"]
        assert source.keys() == {"podSelector"}, rule
        assert source["podSelector"]["matchLabels"]["app.kubernetes.io/instance"] == "spine", rule


def test_peer_certificates_keep_their_own_ca():
    """with another issuer, peer certificates keep their own CA and name one member each"""
    values = {"tls": {"certManager": {"enabled": True, "issuerRef": {"name": "company", "kind": "ClusterIssuer"}}}}
    specs = {item["metadata"]["name"]: item["spec"] for item in of_kind(render("spine", values), "Certificate")}
    assert specs["spine-server"]["issuerRef"]["name"] == "company" and "spine-client-ca" not in specs
    for ordinal in range(3):
        spec = specs[f"spine-peer-{ordinal}"]
        assert spec["issuerRef"] == {"name": "spine-peer-ca"}, spec
        assert spec["uris"] == [f"spine-peer://spine-{ordinal}.spine-peers.records.svc.cluster.local:2380"], spec


def test_a_document_bucket_alone_gets_a_setup_job():
    """a document bucket gets a setup Job without authentication or backups, and another bucket gets a new one"""
    values = GOOD["no protection"][1]
    assert not of_kind(render("spine", values), "Job")
    (first,), (second,) = (of_kind(render("spine", values | {"documentBucket": f"s3://letters/{name}"}), "Job") for name in "ab")
    assert first["metadata"]["name"] != second["metadata"]["name"]


@needs(s3.program() or "minio")
def test_the_setup_job_stores_the_document_bucket(clusters, folder, monkeypatch):
    """the setup Job tries until the members can use the bucket, stores it, and can be repeated"""
    minio = s3.Server(folder / "s3")
    url = minio.url("letters", "live")
    objects = render("spine", GOOD["no protection"][1] | {"documentBucket": url, "backup": {"credentialsSecret": "aws"}})
    (member,), (job,) = (of_kind(objects, kind) for kind in ("StatefulSet", "Job"))
    assert {"secretRef": {"name": "aws"}} in member["spec"]["template"]["spec"]["containers"][0]["envFrom"]
    for name, value in minio.role("documents", "letters", "live").items():
        monkeypatch.setenv(name, value)
    cluster = clusters.serving(nodes=1)
    for name, text in of_kind(objects, "ConfigMap")[0]["data"].items():
        (folder / name).write_text(text)
    # The pods' names do not resolve here.
    with (folder / "common.sh").open("a") as script:
        script.write(f"""
            ctl_as() {{ {cluster.binaries}/spinectl "${{@:2}}" --endpoints {cluster.endpoints[0]} --timeout 60; }}
            pause() {{ touch {folder}/paused; sleep 0.2; }}""")
    (container,) = job["spec"]["template"]["spec"]["containers"]
    command = [word.replace("/etc/spine/scripts", str(folder)) for word in container["command"] + container.get("args", [])]
    variables = os.environ | {item["name"]: item.get("value", "") for item in container["env"]}
    setup = processes.start_owned(command, folder / "setup.log", variables)
    wait("a refusal", (folder / "paused").exists)
    assert setup.poll() is None and url not in cluster.ok("settings", "list")
    minio.create_bucket("letters", locks=False)
    assert setup.wait(PATIENCE) == 0, (folder / "setup.log").read_text()
    run(*command, env=variables)
    assert url in cluster.ok("settings", "list")


def pods(objects):
    """The pods that the controllers would create: Pod Security only warns about templates."""
    for item in objects:
        spec = item.get("spec", {})
        spec = spec.get("jobTemplate", {}).get("spec", spec)
        if "template" in spec:
            pod = json.loads(json.dumps(spec["template"]))
            pod["metadata"]["name"] = item["metadata"]["name"]
            pod["spec"]["volumes"] += [{"name": claim["metadata"]["name"], "persistentVolumeClaim": {"claimName": "c"}}
                                       for claim in spec.get("volumeClaimTemplates", [])]
            yield {"apiVersion": "v1", "kind": "Pod", **pod}


def apply(objects, *options):
    return attempt("kubectl", "apply", "--server-side", "--namespace", "records", "--validate=strict",
                   "--warnings-as-errors", *options, "-f", "-",
                   input=json.dumps({"apiVersion": "v1", "kind": "List", "items": objects}))


def expect_permissions(account, cases):
    for request, allowed in cases.items():
        done = attempt("kubectl", "auth", "can-i", *request.split(), f"--as=system:serviceaccount:default:{account}")
        assert done.stdout.strip() == allowed, f"{request}: {done.stdout}{done.stderr}"


@pytest.mark.full
@needs("kube-apiserver", "kubectl")
@isolated
def test_api_server_accepts_the_objects_and_limits_permissions(binaries, folder):
    api = ControlPlane(binaries, folder / "control")
    api.create_namespace("records")
    api.call("POST", "/api/v1/namespaces/records/serviceaccounts", {"metadata": {"name": "default"}})
    longest = {"the longest name": ("spine", {}, "spine" + "x" * 40)}
    for name, (chart, values, *release) in (GOOD | longest).items():
        with check(f"the API server accepts the objects and their pods: {name}"):
            objects = render(chart, values, release=release[0] if release else None)
            assert apply(of_kind(objects, "ServiceAccount")).returncode == 0
            done = apply([*objects, *pods(objects)], "--dry-run=server")
            assert done.returncode == 0 and "pod/" in done.stdout, done.stderr

    with check("Pod Security is enforced: the same pod without its security context is refused"):
        pod = next(pods(render("spine", {})))
        del pod["spec"]["securityContext"]
        assert "is forbidden: violates PodSecurity" in apply([pod], "--dry-run=server").stderr

    with check("members may read their scale and patch their bootstrap record, but not secrets or scripts"):
        api.helm_upgrade("spine", "default", {"zones": {"source": "podLabel"}})
        cases = {"get statefulsets/spine --subresource=scale": "yes", "patch configmaps/spine-bootstrap": "yes",
                 "patch statefulsets/spine --subresource=scale": "no", "patch configmaps/spine-scripts": "no",
                 "get secrets/spine-auth": "no", "get nodes": "no", "create pods": "no",
                 "delete pods/spine-0": "no", "patch configmaps/spine-storage": "no"}
        expect_permissions("spine", cases)

    with check("the controller may replace this release's pods and grow its claims, and no others"):
        expect_permissions("spine-controller", {
            "delete pods/spine-0": "yes", "patch persistentvolumeclaims/data-spine-8": "yes", "delete pods/other": "no",
            "delete persistentvolumeclaims/data-spine-0": "no", "patch statefulsets/spine": "no",
            "get secrets/spine-auth": "no", "create pods": "no"})


@pytest.mark.parametrize(("metrics", "unavailable", "expected"), [
    ({"p-1": 0, "p-0": 0}, "", "POST /pods/p-1/eviction"), ({"p-1": 12, "p-0": 0}, "", "POST /pods/p-0/eviction"),
    ({"p-1": 12, "p-0": 1}, "", "not replacing p-1: 12 keyspaces"), ({"p-1": 1}, "p-1", "not replacing p-1: 1 keyspaces"),
    ({"p-1": None}, "", "POST /pods/p-1/eviction"), ({}, "", "not replacing p-1: its metrics"),
    ({}, "p-0", "POST /pods/p-0/eviction"), ({"p-1": 0, "p-0": 0}, "p-2", "not replacing p-1 p-0: waiting for p-2")])
def test_the_controller_asks_a_member_before_it_evicts(folder, metrics, unavailable, expected):
    """the controller evicts no member that a degraded keyspace needs"""
    # A file stands in for each pod that responds. None is a release without the metric.
    for pod, groups in metrics.items():
        (folder / pod).write_text("spine_zones 3\n" + ("" if groups is None else f"spine_groups_blocking_restart {groups}\n"))
    script = CHARTS / "spine" / "scripts" / "control.sh"
    functions, _ = script.read_text().split('\nrm -f "$DONE"\n')
    said = run("bash", "-c", f"""CLUSTER=p NAMESPACE=n PEER_DOMAIN=peers
        {functions}
        curl() {{ [[ $* =~ http://(p-.).peers:2381/metrics ]] && cat "${{BASH_REMATCH[1]}}" 2>/dev/null; }}
        send() {{ echo "$1 $2"; }}
        CORE="" stopped=() outdated=(p-1 p-0) unavailable=({unavailable}) uids=([p-0]=a [p-1]=b)
        replace_one 2>&1""", script, cwd=folder)
    assert expected in said and said.count("POST") == expected.count("POST"), said
