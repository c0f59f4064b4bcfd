"""spined --config-file: etcd's YAML, its precedence, and its errors (docs/reference/flags.md)."""

import json

from Clients.daemon_support import NEVER, addresses, curl, refusal, run, serving
from Harness.checks import check

# The keys and values of etcd's etcd.conf.yml.sample.
SAMPLE = """
name: 'default'
data-dir:
wal-dir:
snapshot-count: 10000
heartbeat-interval: 100
election-timeout: 1000
quota-backend-bytes: 0
max-snapshots: 5
max-wals: 5
cors:
discovery:
discovery-fallback: 'proxy'
discovery-proxy:
discovery-srv:
initial-cluster:
initial-cluster-token: 'etcd-cluster'
initial-cluster-state: 'new'
strict-reconfig-check: false
enable-pprof: true
proxy: 'off'
proxy-failure-wait: 5000
proxy-refresh-interval: 30000
proxy-dial-timeout: 1000
proxy-write-timeout: 5000
proxy-read-timeout: 0
client-transport-security: &none
  cert-file:
  key-file:
  client-cert-auth: false
  trusted-ca-file:
  auto-tls: false
peer-transport-security: *none
self-signed-cert-validity: 1
log-level: debug
logger: zap
log-outputs: [stderr]
force-new-cluster: false
auto-compaction-mode: periodic
auto-compaction-retention: "1"
cipher-suites: [
  TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256,
  TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384
]
tls-min-version: 'TLS1.2'
tls-max-version: 'TLS1.3'
"""
ERRORS = {
    "name: a\nlisten-client-url: x": ":2: listen-client-url: unknown key; did you mean listen-client-urls?",
    "\npeer-transport-security:\n  ca-file: x": ":3: peer-transport-security.ca-file: unknown key",
    "peer-transport-security:\n  client-key-file: x": ":2: peer-transport-security.client-key-file: not supported",
    "peer-transport-security: x": ":1: peer-transport-security: expected lines of KEY: VALUE",
    "cert-file: a\nclient-transport-security:\n  cert-file: b": ":3: client-transport-security.cert-file: already set",
    "client-transport-security: {auto-tls: yes}": ':1: client-transport-security.auto-tls: "true" is not supported',
    "name: a\nname: b": ':2: duplicate key "name"',
    "name: {a: b}": ":1: name: expected a value",
    'data-dir: "a\\0b"': ":1: data-dir: the value contains a NUL",
    "direct-reads: perhaps": ':1: direct-reads: "perhaps" must be true or false',
    "\n\nheartbeat-interval: soon": ":3: heartbeat-interval",
    "\nmax-record-bytes: 0": ":2: max-record-bytes",
    "config-file: other.yaml": ":1: config-file: unknown key",
    "help: true": ":1: help: unknown key",
    "ETCD_NAME=a": ": expected lines of KEY: VALUE",
    "#" * (1 << 20) + "\n": ": the file is larger than",
}


def lines(settings):
    return "".join(f"{key}: {value}\n" for key, value in settings.items())


def serving_entry(log):
    return next(entry["fields"] for entry in map(json.loads, log.read_text().splitlines())
                if entry["message"] == "serving")


def test_errors_name_file_line_and_key(binaries, folder):
    """An error names the file, the line and the key, and nothing is written."""
    file = folder / "spined.yaml"
    for text, expected in ERRORS.items():
        file.write_text(text)
        data = [] if "data-dir" in text else [f"--data-dir={folder / 'data'}"]
        said = refusal(binaries, f"--config-file={file}", *data)
        assert f"{file}{expected}" in said, f"{text[:80]!r}: {said}"
    for path, reason in ((folder / "missing", "No such file"), (folder, "Is a directory")):
        said = refusal(binaries, ETCD_CONFIG_FILE=str(path))
        assert f"cannot read {path}: {reason}" in said, said
    assert list(folder.iterdir()) == [file]


def test_every_flag_is_a_key(binaries, folder):
    """Every flag is a key."""
    file = folder / "spined.yaml"
    arguments = json.loads(run(binaries / "spined", "--experimental-dump-help"))["command"]["arguments"]
    names = {argument["preferredName"]["name"] for argument in arguments} - {"help", "version", "config-file"}
    assert {"zone", "listen-fhir-urls", "fhir-jwks", "direct-reads"} <= names, names
    file.write_text(lines(dict.fromkeys(names, "")))
    said = refusal(binaries, f"--config-file={file}", NEVER)
    assert "neither must be" in said, said


def test_encodings_make_no_difference(binaries, folder):
    """A BOM, CRLF and UTF-16 make no difference."""
    file = folder / "spined.yaml"
    for encoding in ("utf-8-sig", "utf-16"):
        file.write_text("zone: z\r\ninitial-cluster-state: zoë", encoding=encoding)
        said = refusal(binaries, f"--config-file={file}")
        assert "zoë must be" in said and f"{file}:2: initial-cluster-state" in said, said


def test_sample_file_and_precedence(binaries, folder):
    file, log = folder / "etcd.yaml", folder / "log"
    urls = addresses()
    file.write_text(SAMPLE + lines({**urls, "zone": "010", "experimental-watch-progress-notify-interval": 5 * 10**9}))
    command = ["env", "--chdir", folder, binaries / "spined"]
    with check("etcd's sample file starts a node, through ETCD_CONFIG_FILE"):
        with serving(command, log, ETCD_CONFIG_FILE=str(file)):
            assert "CapabilityStatement" in curl(f"{urls['listen-fhir-urls']}/fhir/metadata")
        assert serving_entry(log)["zone"] == "010" and (folder / "default.spine").is_dir()
        assert "etcd.yaml:19: strict-reconfig-check has no effect" in log.read_text(), log.read_text()
    with check("a flag overrides a variable, and both override the file, with a warning"):
        with serving([*command, "--config-file", file, "--zone", "flag", "--data-dir=flag"], log,
                     ETCD_NAME="variable", ETCD_DATA_DIR="variable"):
            pass
        assert [serving_entry(log)[key] for key in ("zone", "name")] == ["flag", "variable"]
        assert (folder / "flag").is_dir() and not (folder / "variable").exists()
        for warning in ("zone is ignored, because --zone", ":2: name is ignored, because ETCD_NAME"):
            assert warning in log.read_text(), log.read_text()


def test_transport_security_maps(binaries, folder):
    file, tls = folder / "spined.yaml", folder / "tls"
    urls = {key: url.replace("http", "https") for key, url in addresses().items()}
    run(binaries / "spinectl", "cert", "create", "--dir", tls, "--client", "root",
        "--member", f"n1={urls['listen-peer-urls']}")
    file.write_text(lines({**urls, "name": "n1", "data-dir": folder / "data"}) + f"""
client-transport-security:
  cert-file: {tls}/n1.pem
  key-file: {tls}/n1-key.pem
  trusted-ca-file: {tls}/ca.pem
  client-cert-auth: yes
  allowed-cn: []
peer-transport-security:
  cert-file: {tls}/peer-n1.pem
  key-file: {tls}/peer-n1-key.pem
  trusted-ca-file: {tls}/peer-ca.pem
  allowed-cn: [n1, n2]
""")
    with (check("the transport-security maps turn on mutual TLS"),
          serving([binaries / "spined", f"--config-file={file}"], folder / "log")):
        request = ["--cacert", tls / "ca.pem", f"{urls['listen-client-urls']}/version"]
        assert "etcdserver" in curl(*request, "--cert", tls / "root.pem", "--key", tls / "root-key.pem")
        assert run("sh", "-c", 'curl -s --noproxy "*" "$@" || echo refused', "curl", *request) == "refused\n"
        assert "can act as a member" not in (folder / "log").read_text()
