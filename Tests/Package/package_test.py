"""Builds the Debian package and uses it in throwaway roots without Swift (docs/operations/install.md)."""

import argparse
import json
import os
import re
import shlex
import shutil
import subprocess
import sys
import textwrap
from contextlib import ExitStack
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
sys.path[:0] = [str(ROOT / "Cluster"), str(ROOT / "Tests/Docs")]
from Docs.docs_test import session_script
from lib import processes
from lib.checks import Checks
from Package.roots import Root, private_network, run

TOOLS = ("mmdebstrap", "lintian", "systemd-nspawn", "man", "zsh", "fish")
INSTALL = "apt-get install -y --no-install-recommends"
MAIN_PID = "systemctl show --value --property MainPID spined"
# Stands in for `Cluster/run up` and `down`, which would build from source.
LAUNCHER = """#!/bin/sh
[ "$1" != up ] || set -- "$@" --bin /usr/bin
exec python3 Cluster/up.py "$@"
"""


def runbook(heading):
    """The shell blocks of a section. `# prints TEXT` becomes a check, and the test is root already."""
    section = (ROOT / "docs/operations/install.md").read_text().split(f"\n## {heading}\n")[1].split("\n## ")[0]
    blocks = [textwrap.dedent(block) for block in re.findall(r"(?ms)^ *```sh\n(.*?)^ *```", section)]
    return [re.sub(r"(?m)^(.*?) +# prints (.*)$", lambda found: f"{found[1]} | grep -cF {shlex.quote(found[2])}",
                   block.replace("sudo ", "")) for block in blocks]


def check_contents(checks, package, folder):
    tree = folder / "unpacked"
    run("dpkg-deb", "-x", package, tree)
    with checks.check("lintian reports no error or warning"):
        run("lintian", "--allow-root", "--fail-on", "error,warning", package)
    with checks.check("the programs load the package's own Swift runtime, wherever it is unpacked"):
        for program in ("spined", "spinectl"):
            libraries = run("ldd", tree / "usr/bin" / program)
            assert f"libswiftCore.so => {tree}/" in libraries and "/swift/" not in libraries, libraries
    with checks.check("the manual pages render without warnings, and have every flag of spined and nested commands"):
        pages = {page.name: run("man", "--warnings", "--local-file", page, env={**os.environ, "MANWIDTH": "200"})
                 for page in (tree / "usr/share/man/man1").iterdir()}
        assert not [name for name, text in pages.items() if re.search(r"(?m)^troff:", text)]
        flags = re.findall(r"(?m)^  (--[a-z-]+)", run(tree / "usr/bin/spined", "--help"))
        assert len(flags) > 50 and not [flag for flag in flags if flag not in pages["spined.1.gz"]]
        assert "--peer-urls" in pages["spinectl-member.1.gz"] and "spinectl-member(1)" in pages["spinectl.1.gz"]
    with checks.check("the shells accept the completions"):
        share = tree / "usr/share"
        for program in ("spined", "spinectl"):
            assert program in run("bash", "-c", f". {share}/bash-completion/completions/{program}; complete -p")
            run("zsh", "-n", share / f"zsh/vendor-completions/_{program}")
        source = f"source {share}/fish/vendor_completions.d/spinectl.fish"
        assert "member" in run("fish", "--no-config", "-c", f"set -p PATH {tree}/usr/bin; {source}; "
                               "complete -C 'spinectl mem'", env={**os.environ, "HOME": str(folder)})


def check_image(checks, root):
    """Follows the Dockerfile's instructions. The root stands in for its base image."""
    text = re.sub(r"(?m)^#.*\n", "", (ROOT / "Dockerfile").read_text()).replace("\\\n", "")
    steps = [line.split(" ", 1) for line in text.splitlines() if line]
    image = dict(steps)
    with checks.check("the Dockerfile's steps give a root whose entry point serves, as a user that is not root"):
        assert [name for name, _ in steps] == ["FROM", "RUN", "USER", "WORKDIR", "VOLUME", "EXPOSE", "ENTRYPOINT", "CMD"]
        target, script = re.fullmatch(r"--mount=type=bind,target=(\S+)\s+(.*)", image["RUN"]).groups()
        (root.path / "root/dist").rename(root.path / target.lstrip("/"))
        root.shell(f"sh -c {shlex.quote(script)}", online=True)
        command = shlex.join(json.loads(image["ENTRYPOINT"]) + json.loads(image["CMD"]))
        root.shell(f"""
            cd {image["WORKDIR"]}; [ "$(id -u)" != 0 ]; [ -s /etc/ssl/certs/ca-certificates.crt ]
            {command} &
            curl -sf --retry 60 --retry-delay 1 --retry-all-errors http://localhost:8080/fhir/metadata >/dev/null
            spinectl put k v; kill $!; wait $!; [ -d {image["VOLUME"]}/data ]""", user=image["USER"])


def check_session(checks, root):
    with checks.check("the installed package runs the README's first session"):
        root.shell(f"cd /root; apt-get update; {INSTALL} ./dist/*.deb curl etcd-client openssl python3 systemd",
                   online=True)
        cluster = root.path / "root/Cluster"
        shutil.copytree(ROOT / "Cluster/lib", cluster / "lib")
        shutil.copy(ROOT / "Cluster/up.py", cluster)
        (cluster / "run").write_text(LAUNCHER)
        (cluster / "run").chmod(0o755)
        script, expectations = session_script(Path("/usr/bin"))
        assert expectations >= 3, script
        root.shell("cd /root; if command -v swift; then exit 1; fi\n" + script)
    with checks.check("systemd accepts the unit, and rates its exposure at 2.0 or less"):
        unit = "/lib/systemd/system/spined.service"
        assert root.shell(f"systemd-analyze verify --man=no {unit}") == ""
        print("       ", root.shell(f"systemd-analyze security --offline=true --threshold=20 {unit}").splitlines()[-1])


def check_service(checks, root, folder):
    with private_network(folder / "network.log") as network, root.booted(network) as shell:
        with checks.check("installing starts nothing; the runbook for one node starts the unit as the user spine"):
            assert shell(MAIN_PID) == "0\n"
            shell(runbook("One node")[0])
            assert shell(f"stat -c %U /proc/$({MAIN_PID})") == "spine\n"
            assert "Serving clients" in shell("systemctl status spined")
        with checks.check("a new installation rejects unknown FHIR parameters"):
            assert "not supported" in shell("curl -s 'http://localhost:8080/fhir/Patient?shoe-size=9'")
        with checks.check("neither a reload nor a package upgrade restarts the member, and the configuration is kept"):
            before = shell(MAIN_PID)
            said = shell("echo 'zone: mine' >>/etc/spine/spined.yaml; systemctl reload spined; dpkg -i dist/*.deb")
            assert "keeps its old version" in said and shell(MAIN_PID) == before != "0\n", said
            shell("grep mine /etc/spine/spined.yaml; spinectl put k v")
        with checks.check("a killed member is restarted with its data"):
            before = shell(MAIN_PID)
            shell("systemctl kill --signal=KILL spined")
            processes.wait_until("a restart", lambda: shell(MAIN_PID) not in (before, "0\n"), 60, pause=0.5)
            assert "hello" in shell("systemctl start spined; spinectl get greeting")
        with checks.check("a purge stops the member and keeps its data, which a new installation serves"):
            shell("""dpkg --purge spine-record-store; [ ! -e /etc/spine ]
                  [ ! -L /etc/systemd/system/multi-user.target.wants/spined.service ]""")
            assert shell(MAIN_PID) == "0\n"
            assert "hello" in shell("dpkg -i dist/*.deb; systemctl start spined; spinectl get greeting")
            assert "fhir-handling" not in shell("cat /etc/spine/spined.yaml")


def check_three_zones(checks, roots, folder):
    certificates, configuration, verification = runbook("Three zones with TLS")
    addresses = [f"10.0.{i}.10" for i in (1, 2, 3)]
    with private_network(folder / "network.log", addresses) as network, ExitStack() as stack:
        shells = [stack.enter_context(root.booted(network)) for root in roots]
        with checks.check("the runbook for three zones starts one member after another, with TLS"):
            shells[0](certificates)
            for i, (root, shell) in enumerate(zip(roots, shells, strict=True)):
                if i:
                    shutil.copytree(roots[0].path / "root/tls", root.path / "root/tls")
                shell(f"NAME=n{i + 1} ZONE=zone-{i + 1} ADDRESS={addresses[i]}\n" + configuration.split("\n", 1)[1])
            shells[0](verification)
        with checks.check("a removed member is not restarted, and its unit refuses to start"):
            options = verification.split("\n")[0]
            member = re.search(r"(\w+), started, n3", shells[0](f"{options}; etcdctl $CLUSTER member list"))[1]
            shells[0](f"{options}; spinectl member remove $CLUSTER {member}")
            state = "systemctl show --value --property ActiveState spined"
            processes.wait_until("the stop", lambda: shells[2](state) == "inactive\n", 60, pause=0.5)
            assert "Assertion failed" in shells[2]("! systemctl start spined")
            assert shells[2]("systemctl show --value --property NRestarts spined") == "0\n"


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--bin", type=Path, required=True)
    binaries = parser.parse_args().bin.resolve()
    processes.exit_on_signals()
    checks = Checks("package")
    may_isolate = subprocess.run(["unshare", "--net", "--mount", "true"], capture_output=True, check=False).returncode == 0
    if not may_isolate or not all(map(shutil.which, TOOLS)):
        checks.skip("the package", f"needs root, and {', '.join(TOOLS)}")
        checks.finish()
    with processes.scratch() as name:
        folder = Path(name)
        folder.chmod(0o755)  # apt downloads as the user _apt
        package = Path(run(ROOT / "Cluster/package.sh", "--bin", binaries, "--output", folder / "dist").splitlines()[-1])
        check_contents(checks, package, folder)
        root = Root(folder / "single")
        root.create()
        shutil.copytree(folder / "dist", root.path / "root/dist")
        check_image(checks, root.copy(folder / "image"))
        check_session(checks, root)
        zones = [root.copy(folder / f"zone-{i}") for i in (1, 2, 3)]
        check_service(checks, root, folder)
        check_three_zones(checks, zones, folder)
    checks.finish()


if __name__ == "__main__":
    main()
