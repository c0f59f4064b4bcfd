"""Runs the module's user data, and spined with the configuration that it writes, on stand-in instances.

An instance is a mount and a network namespace, and its volume is a file. The AWS CLI, blkid, mkfs and mount are real.
S3, KMS and Secrets Manager are a mock, and dpkg and systemctl only record their arguments.
"""

import base64
import json
import re
import secrets
import shutil
import subprocess
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from Deployment.tools import attempt, refusal, run, wait
from Harness import ROOT
from Harness.checks import check, skip_check
from lib import processes

GATEWAY = "10.80.3.1"
ADDRESSES = {"n1": "10.80.0.10", "n2": "10.80.1.10", "n3": "10.80.2.10", "s1": "10.80.3.4"}
DISK_BYTES = 2 << 30
SANDBOX = """
mount --bind "$1/etc" /etc
for place in /run /var/lib /usr/local /dev; do mount -t tmpfs -o mode=755 none $place; done
cp -a "$1"/dev/* /dev
mkdir /usr/local/bin
cp -a "$1"/bin/* /usr/local/bin
ip link set lo up
echo
exec sleep infinity
"""


class AWS(BaseHTTPRequestHandler):
    package = b"package"
    archive = b""
    keys = {}  # noqa: RUF012

    def respond(self, body):
        self.send_response(200)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def do_GET(self):
        self.respond(self.package)

    def do_POST(self):
        request = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        operation = self.headers["X-Amz-Target"].partition(".")[2]
        if operation == "GetSecretValue":
            field, value = "SecretBinary", self.archive
        elif operation == "GenerateDataKeyWithoutPlaintext":
            field, value = "CiphertextBlob", secrets.token_bytes(64)
            self.keys[value, request["EncryptionContext"]["member"]] = secrets.token_bytes(32)
        else:
            blob = base64.b64decode(request["CiphertextBlob"])
            field, value = "Plaintext", self.keys[blob, request["EncryptionContext"]["member"]]
        self.respond(json.dumps({field: base64.b64encode(value).decode()}).encode())

    def log_message(self, *_):
        pass


class Instance:
    def __init__(self, binaries, folder, name, script, disk):
        self.folder = folder / f"{name}-{secrets.token_hex(2)}"
        self.binaries, self.name, self.script, self.server = binaries, name, script, None
        etc, programs, devices = self.folder / "etc", self.folder / "bin", self.folder / "dev"
        for place in (etc / "spine", etc / "systemd" / "system", programs, devices / "disk" / "by-id"):
            place.mkdir(parents=True)
        for file in ("ld.so.cache", "mke2fs.conf"):
            shutil.copy(f"/etc/{file}", etc)
        (etc / "passwd").write_text("root:x:0:0::/root:/bin/sh\nspine:x:999:999::/var/lib/spine:/bin/false\n")
        (etc / "group").write_text("root:x:0:\nspine:x:999:\n")
        (etc / "fstab").touch()
        run("sh", "-c", 'cp -a /dev/null /dev/zero /dev/urandom /dev/loop* "$0"', devices)
        (devices / "stdin").symlink_to("/proc/self/fd/0")
        (devices / "disk" / "by-id" / re.search(r"DEVICE='/dev/disk/by-id/(.*)'", script)[1]).symlink_to(disk)
        (programs / "spined").symlink_to(binaries / "spined")
        # spine-fetch-secrets drops the environment, so the stub itself keeps the CLI away from real credentials.
        stubs = {"aws": 'echo "aws in $PWD with HOME=$HOME" >>/etc/calls\n'
                        'export AWS_ACCESS_KEY_ID=dummy AWS_SECRET_ACCESS_KEY=dummy AWS_EC2_METADATA_DISABLED=true\n'
                        f'exec /usr/bin/aws --endpoint-url http://{GATEWAY}:9000 "$@"',
                 "dpkg": 'echo dpkg "$@" >>/etc/calls', "systemctl": 'echo systemctl "$@" >>/etc/calls'}
        for program, line in stubs.items():
            (programs / program).write_text(f"#!/bin/sh\n{line}\n")
            (programs / program).chmod(0o755)
        self.sandbox = subprocess.Popen(["unshare", "--mount", "--net", "sh", "-ec", SANDBOX, "sh", self.folder],
                                        stdout=subprocess.PIPE)
        assert self.sandbox.stdout.readline(), "cannot create the instance"
        self.enter = ["nsenter", "--target", self.sandbox.pid, "--mount", "--net",
                      "env", "PATH=/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"]
        run("ip", "link", "add", self.folder.name, "up", "master", "vpc", "type", "veth",
            "peer", "name", "eth0", "netns", self.sandbox.pid)
        run(*self.enter, "ip", "-batch", "-", input=f"address add {ADDRESSES[name]}/22 dev eth0\nlink set eth0 up\n")
        (self.folder / "user-data").write_text(script)
        self.boot = [*self.enter, "bash", self.folder / "user-data"]

    def fetch_secrets(self):
        """The command of the drop-in, with the home and working directory that the unit gives it."""
        drop_in = (self.folder / "etc/systemd/system/spined.service.d/aws.conf").read_text()
        return [*self.enter, "env", "--chdir=/var/lib/spine", "HOME=/var/lib/spine",
                re.search(r"ExecStartPre=-\+(.*)", drop_in)[1]]

    def start(self):
        """Does what the unit and its drop-in say."""
        run(*self.fetch_secrets())
        run(*self.enter, "cp", "--remove-destination", self.binaries / "spined", "/usr/local/bin")
        self.server = processes.start_owned(
            [*self.enter, "setpriv", "--reuid=spine", "--regid=spine", "--clear-groups",
             "spined", "--config-file", "/etc/spine/spined.yaml"], self.folder / "log")

    def wait_ready(self):
        def is_ready():
            assert self.server.poll() is None, (self.folder / "log").read_text()[-1500:]
            return attempt("curl", "--fail", f"http://{ADDRESSES[self.name]}:2381/readyz").returncode == 0

        wait(f"{self.name} to be ready", is_ready)

    def terminate(self):
        if self.server:
            self.server.terminate()
            processes.wait_until("the shutdown delay", lambda: "shutdown delay started" in (self.folder / "log").read_text()
                                 or self.server.poll() is not None, 60)
            processes.end(self.server)
        attempt(*self.enter, "umount", "/var/lib/spine")
        run("ip", "link", "delete", self.folder.name)
        processes.end(self.sandbox)


def blank_disk(path):
    with path.open("wb") as file:
        file.truncate(DISK_BYTES)
    return path


def store_certificates(tls, name, has_password=True):
    """Runs the manual's `tar` command."""
    command = re.search(r"tar -C tls .*\\\n.*", (ROOT / "docs" / "operations" / "aws.md").read_text())[0]
    command = command if has_password else command.replace(" root-password", "")
    run("bash", "-c", f"n={name}; {command}", cwd=tls.parent)
    AWS.archive = (tls / f"{name}.tgz").read_bytes()


def check_refusals(binaries, folder, first, replacement):
    def refused(script, disk):
        before = run("cksum", disk)
        instance = Instance(binaries, folder, "n2", script, disk)
        text = refusal(*instance.boot)
        calls = instance.folder / "etc" / "calls"
        assert not calls.exists() or "systemctl" not in calls.read_text()
        instance.terminate()
        assert run("cksum", disk) == before, "the disk changed"
        return text

    disk = folder / "other.img"
    disk.write_bytes(bytes(8 << 20))
    with check("a disk without a signature is not formatted without permission"):
        assert "set new_disk" in refused(replacement, disk)
    with check("another file system is never formatted, even during bootstrap"):
        run("mkfs.ext4", "-q", "-L", "other", disk)
        assert "left untouched" in refused(first["n2"], disk)
    with check("a package with another digest is not installed"):
        AWS.package = b"altered"
        assert "does not have the SHA-256" in refused(first["n2"], disk)
    AWS.package = b"package"


def check_root(instance):
    """Root must take nothing from the volume that spined writes."""
    def as_spine(script):
        run(*instance.enter, "setpriv", "--reuid=spine", "--regid=spine", "--clear-groups", "sh", "-ec",
            f"cd /var/lib/spine; {script}")

    with check("the AWS CLI runs outside the volume, and ignores a configuration in spined's home"):
        calls = instance.folder / "etc" / "calls"
        calls.write_text("")
        as_spine("mkdir .aws; echo '[unfinished' >.aws/config")
        run(*instance.fetch_secrets())
        assert set(calls.read_text().splitlines()) == {"aws in / with HOME=/root"}, calls.read_text()
    with check("the wrapped key is read with the service user's rights"):
        run(*instance.enter, "install", "-m", "600", "/var/lib/spine/encryption-key.kms", "/run/only-root")
        as_spine("mv encryption-key.kms saved; ln -s /run/only-root encryption-key.kms")
        assert "Permission denied" in refusal(*instance.fetch_secrets())
        as_spine("mv saved encryption-key.kms")


def check_user_data(binaries, folder, first, replacement, storage):
    """`first` has each voter's user data with `bootstrap`, `replacement` has n2's without, and `storage` has s1's."""
    with check("the rendered user data passes shellcheck"):
        run("shellcheck", "-", input=replacement)

    run("ip", "-batch", "-", input=f"link add vpc address 02:00:00:00:00:01 type bridge\n"
                                   f"address add {GATEWAY}/22 dev vpc\nlink set vpc up\n")
    threading.Thread(target=ThreadingHTTPServer((GATEWAY, 9000), AWS).serve_forever, daemon=True).start()
    check_refusals(binaries, folder, first, replacement)
    if attempt("losetup", "--find").returncode != 0:
        skip_check("a cluster from the user data", "needs a free loop device")
        return

    tls = folder / "tls"
    run(binaries / "spinectl", "cert", "create", "--dir", tls, "--member",
        ",".join(f"{name}=https://{address}:2380" for name, address in ADDRESSES.items()))

    password = secrets.token_hex(24)
    (tls / "root-password").write_text(f"{password}\n")
    (folder / "login").write_text(f"root:{password}\n")

    def anonymous(name, *words):
        return binaries / "spinectl", *words, "--cacert", tls / "ca.pem", "--endpoints", f"https://{ADDRESSES[name]}:2379"

    def ctl(name, *words):
        return run(*anonymous(name, *words), "--credentials", folder / "login")

    def boot(name, script, is_founder=False):
        instances[name] = Instance(binaries, folder, name, script, folder / f"{name}.img")
        run(*instances[name].boot)
        store_certificates(tls, name, has_password=False)
        if is_founder:
            assert "has no file root-password" in refusal(*instances[name].fetch_secrets())
            store_certificates(tls, name)
        instances[name].start()

    def member_ids():
        return {row["name"]: row["id"] for row in json.loads(ctl("n1", "member", "list", "--output", "json"))}

    instances = {}
    with check("three instances format their disks and found an encrypted cluster in three zones, with authentication"):
        for name, script in first.items():
            blank_disk(folder / f"{name}.img")
            boot(name, script, is_founder=True)
        for instance in instances.values():
            instance.wait_ready()
        assert "needs a user" in refusal(*anonymous("n1", "put", "allergy", "none"))
        ctl("n1", "put", "allergy", "penicillin")
        wait("three zones", lambda: all(f"eu-west-2{zone}" in ctl("n1", "zones") for zone in "abc"))
        assert "\nspine_encryption_enabled 1\n" in run("curl", f"http://{ADDRESSES['n1']}:2381/metrics")
        assert "systemctl enable --now" in (instances["n1"].folder / "etc" / "calls").read_text()
        assert '"shutdown-delay": "25s"' in (instances["n1"].folder / "etc/spine/spined.yaml").read_text()
        members = member_ids()
    for name, script in (("a replacement", replacement), ("one with bootstrap left on", first["n2"])):
        with check(f"the member, its key and its data move to a new instance: {name}"):
            instances["n2"].terminate()
            boot("n2", script)
            instances["n2"].wait_ready()
            assert member_ids() == members and len(AWS.keys) == 3
            assert "penicillin" in ctl("n2", "get", "allergy")
    check_root(instances["n2"])
    with check("a storage member joins once it has been added, and takes a replica"):
        ctl("n1", "member", "add", "s1", "--storage", "--peer-urls", f"https://{ADDRESSES['s1']}:2380")
        blank_disk(folder / "s1.img")
        boot("s1", storage)
        instances["s1"].wait_ready()
        assert "penicillin" in ctl("s1", "get", "allergy")
        # n1 and s1 share a zone, so each gets one of the two.
        for name in ("rx", "letters"):
            ctl("n1", "keyspace", "create", name, "--replicas", "3")
        wait("a replica", lambda: ADDRESSES["s1"] in ctl("n1", "keyspace", "list", "--output", "json"))
    for instance in instances.values():
        instance.terminate()
