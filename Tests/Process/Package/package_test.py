"""Builds the Debian package and uses it in throwaway roots without Swift (docs/operations/install.md)."""

import json
import os
import re
import shlex
import shutil
import subprocess
from contextlib import ExitStack
from functools import cache
from pathlib import Path

import pytest
from Docs.docs_test import session_script
from Harness import ROOT
from Harness.checks import check
from lib import processes
from Package.roots import HOST, SUITES, Root, build_package, private_network, run, runbook

pytestmark = [pytest.mark.root, pytest.mark.online]

TOOLS = ("mmdebstrap", "lintian", "systemd-nspawn", "man", "zsh", "fish", "patchelf")
INSTALL = "apt-get install -y --no-install-recommends"
MAIN_PID = "systemctl show --value --property MainPID spined"
# Stands in for `Cluster/run up` and `down`, which would build from source.
LAUNCHER = """#!/bin/sh
[ "$1" != up ] || set -- "$@" --bin /usr/bin
exec python3 Cluster/up.py "$@"
"""


@pytest.fixture(scope="module")
def packages(binaries, module_folder):
    """Gives the package for a Debian release."""
    if missing := [tool for tool in TOOLS if not shutil.which(tool)]:
        pytest.skip(f"needs {', '.join(missing)}: install PACKAGE_TEST_PACKAGES of Cluster/install.sh")
    return cache(lambda debian: build_package(binaries, module_folder / f"dist-{debian}", debian))


@pytest.fixture(scope="module", params=SUITES)
def debian(request):
    if HOST not in SUITES or request.param < HOST:
        pytest.skip(f"this system cannot build for Debian {request.param}")
    return request.param


@pytest.fixture(scope="module")
def package(packages, debian):
    return packages(debian)


@pytest.fixture(scope="module")
def tree(packages, module_folder):
    """The package whose programs run on this system."""
    run("dpkg-deb", "-x", packages(HOST), module_folder / "unpacked")
    return module_folder / "unpacked"


@pytest.fixture(scope="module")
def bare(package, debian, module_folder):
    """A root with the package's file where the installation page expects it. Tests change only copies of it."""
    if subprocess.run(["unshare", "--net", "--mount", "true"], capture_output=True, check=False).returncode != 0:
        pytest.skip("needs permission to create namespaces: run it as root")
    module_folder.chmod(0o755)  # apt downloads as the user _apt
    root = Root(module_folder / f"bare-{debian}")
    root.create(debian)
    shutil.copytree(package.parent, root.path / "root/dist")
    return root


@pytest.fixture(scope="module")
def installed(bare, debian, module_folder):
    """The same, with the package installed."""
    root = bare.copy(module_folder / f"installed-{debian}")
    root.shell(f"cd /root; apt-get update; {INSTALL} ./dist/*.deb curl etcd-client openssl python3 systemd", online=True)
    return root


def test_lintian_accepts_the_package(package):
    """lintian reports no error or warning"""
    run("lintian", "--allow-root", "--fail-on", "error,warning", package)


def test_programs_have_their_own_runtime(tree):
    """the programs contain the Swift runtime, or load the package's own wherever it is unpacked"""
    for program in ("spined", "spinectl"):
        libraries = run("ldd", tree / "usr/bin" / program)
        assert "libswiftCore" not in libraries or f"libswiftCore.so => {tree}/" in libraries, libraries
        assert "/swift/" not in libraries and "not found" not in libraries, libraries


def test_the_protos_are_those_of_the_source(package, folder):
    """the package has every proto file, where the manual says"""
    run("dpkg-deb", "-x", package, folder)
    source, shipped = ({str(path.relative_to(top)): path.read_bytes() for path in top.rglob(pattern) if path.is_file()}
                       for top, pattern in ((ROOT / "Sources/Platform/WireProtocol/Protos", "*.proto"),
                                               (folder / "usr/share/spine-record-store/proto", "*")))
    assert shipped == source and "spine/v1/records.proto" in shipped


def test_manual_pages_are_complete(tree):
    """the manual pages render without warnings, and have every flag of spined and nested commands"""
    pages = {page.name: run("man", "--warnings", "--local-file", page, env={**os.environ, "MANWIDTH": "200"})
             for page in (tree / "usr/share/man/man1").iterdir()}
    assert not [name for name, text in pages.items() if re.search(r"(?m)^troff:", text)]
    flags = re.findall(r"(?m)^  (--[a-z-]+)", run(tree / "usr/bin/spined", "--help"))
    assert len(flags) > 50 and not [flag for flag in flags if flag not in pages["spined.1.gz"]]
    assert "--peer-urls" in pages["spinectl-member.1.gz"] and "spinectl-member(1)" in pages["spinectl.1.gz"]
    assert "--keyspace" in pages["spinectl-put.1.gz"] and "--keyspace" not in pages["spinectl-member.1.gz"]


def test_shells_accept_the_completions(tree, folder):
    """the shells accept the completions"""
    share = tree / "usr/share"
    for program in ("spined", "spinectl"):
        assert program in run("bash", "-c", f". {share}/bash-completion/completions/{program}; complete -p")
        run("zsh", "-n", share / f"zsh/vendor-completions/_{program}")
    source = f"source {share}/fish/vendor_completions.d/spinectl.fish"
    assert "member" in run("fish", "--no-config", "-c", f"set -p PATH {tree}/usr/bin; {source}; "
                           "complete -C 'spinectl mem'", env={**os.environ, "HOME": str(folder)})


def test_dockerfile_gives_a_serving_image(bare, folder):
    """Follows the Dockerfile's instructions. The root stands in for its base image."""
    root = bare.copy(folder / "image")
    text = re.sub(r"(?m)^#.*\n", "", (ROOT / "Dockerfile").read_text()).replace("\\\n", "")
    steps = [line.split(" ", 1) for line in text.splitlines() if line]
    image = dict(steps)
    with check("the Dockerfile's steps give a root whose entry point serves, as a user that is not root"):
        assert [name for name, _ in steps] == ["ARG", "FROM", "RUN", "USER", "WORKDIR", "VOLUME", "EXPOSE", "ENTRYPOINT", "CMD"]
        target, script = re.fullmatch(r"--mount=type=bind,target=(\S+)\s+(.*)", image["RUN"]).groups()
        (root.path / "root/dist").rename(root.path / target.lstrip("/"))
        root.shell(f"sh -c {shlex.quote(script)}", online=True)
        command = shlex.join(json.loads(image["ENTRYPOINT"]) + json.loads(image["CMD"]))
        root.shell(f"""
            cd {image["WORKDIR"]}; [ "$(id -u)" != 0 ]; [ -s /etc/ssl/certs/ca-certificates.crt ]
            {command} &
            curl -sf --retry 60 --retry-delay 1 --retry-all-errors http://localhost:8080/fhir/metadata >/dev/null
            spinectl put k v; kill $!; wait $!; [ -d {image["VOLUME"]}/data ]""", user=image["USER"])


def test_package_runs_the_first_session(installed, folder):
    """the installed package runs the README's first session"""
    root = installed.copy(folder / "session")
    cluster = root.path / "root/Cluster"
    shutil.copytree(ROOT / "Cluster/lib", cluster / "lib")
    shutil.copy(ROOT / "Cluster/up.py", cluster)
    (cluster / "run").write_text(LAUNCHER)
    (cluster / "run").chmod(0o755)
    script, expectations = session_script(Path("/usr/bin"))
    assert expectations >= 3, script
    root.shell("cd /root; if command -v swift; then exit 1; fi\n" + script)


def test_systemd_accepts_the_unit(installed, folder):
    """systemd accepts the unit, and rates its exposure at 2.0 or less"""
    root = installed.copy(folder / "unit")
    unit = "/lib/systemd/system/spined.service"
    assert root.shell(f"systemd-analyze verify --man=no {unit}") == ""
    print("       ", root.shell(f"systemd-analyze security --offline=true --threshold=20 {unit}").splitlines()[-1])


def test_life_of_the_service(installed, folder):
    root = installed.copy(folder / "single")
    with private_network(folder / "network.log") as network, root.booted(network) as shell:
        with check("installing starts nothing; the runbook for one node starts the unit as the user spine"):
            assert shell(MAIN_PID) == "0\n"
            shell(runbook("One node")[0])
            assert shell(f"stat -c %U /proc/$({MAIN_PID})") == "spine\n"
            assert "Serving clients" in shell("systemctl status spined")
        with check("a new installation rejects unknown FHIR parameters"):
            assert "not supported" in shell("curl -s 'http://localhost:8080/fhir/Patient?shoe-size=9'")
        with check("neither a reload nor a package upgrade restarts the member, and the configuration is kept"):
            before = shell(MAIN_PID)
            said = shell("echo 'zone: mine' >>/etc/spine/spined.yaml; systemctl reload spined; dpkg -i dist/*.deb")
            assert "keeps its old version" in said and shell(MAIN_PID) == before != "0\n", said
            shell("grep mine /etc/spine/spined.yaml; spinectl put k v")
        with check("a killed member is restarted with its data"):
            before = shell(MAIN_PID)
            shell("systemctl kill --signal=KILL spined")
            processes.wait_until("a restart", lambda: shell(MAIN_PID) not in (before, "0\n"), 60, pause=0.5)
            assert "hello" in shell("systemctl start spined; spinectl get greeting")
        with check("a purge stops the member and keeps its data, which a new installation serves"):
            shell("""dpkg --purge spine-record-store; [ ! -e /etc/spine ]
                  [ ! -L /etc/systemd/system/multi-user.target.wants/spined.service ]""")
            assert shell(MAIN_PID) == "0\n"
            assert "hello" in shell("dpkg -i dist/*.deb; systemctl start spined; spinectl get greeting")


def test_three_zones_with_tls(installed, folder):
    roots = [installed.copy(folder / f"zone-{i}") for i in (1, 2, 3)]
    certificates, configuration, verification = runbook("Three zones with TLS")
    addresses = [f"10.0.{i}.10" for i in (1, 2, 3)]
    with private_network(folder / "network.log", addresses) as network, ExitStack() as stack:
        shells = [stack.enter_context(root.booted(network)) for root in roots]
        with check("the runbook for three zones starts one member after another, with TLS"):
            shells[0](certificates)
            for i, (root, shell) in enumerate(zip(roots, shells, strict=True)):
                if i:
                    shutil.copytree(roots[0].path / "root/tls", root.path / "root/tls")
                shell(f"NAME=n{i + 1} ZONE=zone-{i + 1} ADDRESS={addresses[i]}\n" + configuration.split("\n", 1)[1])
            shells[0](verification)
            assert "authentication is off" not in shells[0](verification.split("\n")[0] + "; spinectl status $CLUSTER 2>&1")
        with check("a removed member is not restarted, and its unit refuses to start"):
            options = verification.split("\n")[0]
            member = re.search(r"(\w+), started, n3", shells[0](f"{options}; etcdctl $CLUSTER member list"))[1]
            shells[0](f"{options}; spinectl member remove $CLUSTER {member}")
            state = "systemctl show --value --property ActiveState spined"
            processes.wait_until("the stop", lambda: shells[2](state) == "inactive\n", 60, pause=0.5)
            assert "Assertion failed" in shells[2]("! systemctl start spined")
            assert shells[2]("systemctl show --value --property NRestarts spined") == "0\n"
