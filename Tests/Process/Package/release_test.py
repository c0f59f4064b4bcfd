"""The commit in --version, the verbs that make a release, and the packages that each verb installs. Other programs are mocks."""

import ast
import gzip
import os
import re
import shutil
import subprocess
import sys
from functools import cache
from pathlib import Path

import pytest
from Harness import ROOT
from Harness.checks import check

STAMP = "Plugins/StampCommit/stamp.sh"
# Where Debian's name is not python3-MODULE.
DEBIAN_NAMES = {"grpc": "python3-grpcio", "botocore": "python3-boto3"}


def shell(script, folder, code=0, **variables):
    result = subprocess.run(["bash", "-euo", "pipefail", "-c", script], cwd=folder, env=os.environ | variables, text=True,
                            stdout=subprocess.PIPE, stderr=subprocess.STDOUT, timeout=120, check=False)
    assert result.returncode == code, result.stdout
    return result.stdout.strip()


def mock(path, body):
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(f"#!/bin/sh\n{body}\n")
    path.chmod(0o755)


@pytest.fixture
def tree(folder):
    """The scripts of Cluster/run. They print what they would install, and build nothing."""
    (folder / "Cluster").mkdir()
    (folder / "Cluster/package").symlink_to(ROOT / "Cluster/package")
    for name in ("run", "install.sh", "progress.sh", "release.sh", "released.sh", "releases.txt"):
        shutil.copy(ROOT / "Cluster" / name, folder / "Cluster")
    with open(folder / "Cluster/install.sh", "a") as script:
        script.write('PYTHON="$ROOT/mocks/python"\ninstall_packages() { echo install "$@" >&2; }\n')
        script.writelines(f"{name}() {{ :; }}\n" for name in ("install_minio", "install_postgresql", "unpack_etcd_3_5"))
    (folder / "Cluster/build.sh").write_text(
        "".join(f"{name}() {{ BIN=. PRODUCTS=.; }}\n" for name in ("configure", "build_binaries", "build_to_try", "build_program")))
    for name in ("python", "gh", "buildah", "spined", "spinectl"):
        mock(folder / "mocks" / name, f'echo {name} "$@" >&2')
    return folder


def test_both_programs_show_the_changelogs_version_and_a_commit(binaries):
    version = re.search(r"(?m)^## \D*([\w.-]+)", (ROOT / "CHANGELOG.md").read_text())[1]
    for program in ("spined", "spinectl"):
        assert re.match(rf"{program} {version} \(commit ([0-9a-f]{{8}}(-modified)?|unknown)\)", shell(f"./{program} --version", binaries))


def test_the_commit_follows_the_tree(folder):
    shutil.copy(ROOT / ".gitattributes", folder)
    (folder / STAMP).parent.mkdir(parents=True)
    # This tree may be an archive itself.
    (folder / STAMP).write_text(re.sub(r"'[0-9a-f]{40,}'", "'$Format:%H$'", (ROOT / STAMP).read_text()))
    assert shell(f"sh {STAMP}", folder) == "unknown"
    commit = "git add .; git -c user.name=a -c user.email=a@example.org -c commit.gpgsign=false commit -qm a; git rev-parse HEAD"
    first = shell(f"git init -qb main; {commit}", folder)[:8]
    assert shell(f"sh {STAMP}", folder) == first
    assert shell(f"touch Package.swift; sh {STAMP}", folder) == f"{first}-modified"
    assert shell(commit, folder)[:8] == shell(f"sh {STAMP}", folder)
    assert shell(f"mkdir old; git archive {first} | tar -x -C old; sh old/{STAMP}", folder) == first


def test_only_a_complete_release_is_published(tree):
    def run(words, code=0):
        return shell(f"Cluster/run {words} --dir 'my dist'", tree, code, PATH=f"{tree}/mocks:{os.environ['PATH']}",
                     GH_TOKEN="mock-token", GITHUB_ACTOR="someone")

    def add_package(version, architecture):
        shell("umask 022; mkdir -p 'my dist' deb/DEBIAN deb/usr/share/lintian; printf '%s\\n' 'Package: spine-record-store' "
              f"'Version: {version}' 'Architecture: {architecture}' 'Depends: adduser, libc6' 'Maintainer: a' 'Description: a' "
              ">deb/DEBIAN/control; dpkg-deb --build deb 'my dist'", tree)
        return f"spine-record-store_{version}_{architecture}"

    dist = tree / "my dist"
    publish = "publish --image registry.invalid/Owner/spine --tag v9.0.0"
    assert "has no package" in run("tarball", 1)
    assert "unknown option '--tag'" in run("tarball --tag v1", 2)
    mock(tree / "deb/usr/bin/spined", "echo serving")
    stems = [add_package(f"9.0.0+deb{debian}", architecture) for debian in (12, 13) for architecture in ("amd64", "arm64")]
    with check("packages of two versions are refused"):
        other = add_package("9.0.1+deb12", "amd64")
        assert "several versions" in run("tarball", 1)
        (dist / f"{other}.deb").unlink()
    with check("the tarball has the programs, and names their libraries"):
        run("tarball")
        for stem in stems:
            assert shell(f"tar -xf my*/{stem}.tar.gz; {stem}/bin/spined; cat {stem}/DEPENDS", tree) == "serving\nlibc6"
    with check("publish refuses another version, a missing file, old checksums and missing notes"):
        assert "has version 9.0.0" in run(f"{publish}1", 1)
        assert "run Cluster/run image" in run(publish, 1)
        run("checksums")
        for stem in stems:
            assert f"has no {stem}.image" in run(publish, 1)
            for suffix in ("image.tar.gz", "spdx.json"):
                (dist / f"{stem}.{suffix}").write_bytes(gzip.compress(b""))
        assert "SHA256SUMS does not match" in run(publish, 1)
        run("checksums")
        assert shell("sha256sum --check SHA256SUMS", dist).count(": OK") == 16
        (tree / "CHANGELOG.md").write_text("## 8.0.0\nOld\n")
        assert "no section '## 9.0.0'" in run(publish, 1)
    with check("publish sends all files, and the images of Debian 13 under one tag"):
        (tree / "CHANGELOG.md").write_text("## 9.0.0\nNew\n")
        assert all(line.startswith("Would run:") for line in run(f"{publish} --dry-run").splitlines())
        *_, login, _, amd64, arm64, push, release = run(publish).splitlines()
        assert amd64.endswith(f"{stems[2]}.image.tar") and arm64.endswith(f"{stems[3]}.image.tar")
        assert "mock-token" not in login and push.endswith("docker://registry.invalid/owner/spine:9.0.0")
        assert release.startswith("gh release create v9.0.0") and all(str(path) in release for path in dist.iterdir())


@cache
def imports(path):
    """The repository's files and the other modules that a file imports when it is loaded, outside `try`."""
    files, others = set(), set()
    for node in ast.parse(path.read_text()).body:
        if isinstance(node, ast.Import | ast.ImportFrom):
            for alias in node.names:
                parts = f"{getattr(node, 'module', None) or ''}.{alias.name}".lstrip(".").split(".")
                if parts[0] in sys.stdlib_module_names and not getattr(node, "level", 0):
                    continue
                found = {file for base in (path.parent, ROOT / "Cluster", ROOT / "Tests/Process", ROOT / "Benchmarks")
                         for name in ("/".join(parts), "/".join(parts[:-1])) if name
                         for file in (base / f"{name}.py", base / name / "__init__.py") if file.exists()}
                files |= found
                others |= set() if found else {parts[0]}
    return files, others


def packages_of(script):
    # bench.py imports its suites by name.
    waiting = {script, *(ROOT.glob("Benchmarks/suites/*.py") if script.name == "bench.py" else [])}
    seen = set()
    while waiting:
        seen |= waiting
        waiting = {file for path in waiting for file in imports(path)[0]} - seen
    return {DEBIAN_NAMES.get(module, f"python3-{module}") for path in seen for module in imports(path)[1]}


@pytest.mark.parametrize("verb", ["up", "down", "torture", "soak", "lab", "lab --list", "upgrade-test", "fuzz", "bench micro",
                                  "bench fhir --help", "flame-graph", "flame-graph --stacks file", "demo", "drill"])
def test_a_verb_installs_what_its_scripts_import(tree, verb):
    installed, scripts = set(), []
    for line in shell(f"Cluster/run {verb}", tree, SPINE_RELEASED_BIN=str(tree / "mocks")).splitlines():
        program, *words = line.split()
        if program == "install":
            installed |= set(words)
        else:
            scripts.append(ROOT / Path(next(word for word in words if word.endswith(".py"))).relative_to(tree))
            assert any(package.startswith("python3") for package in installed), "nothing has installed Python"
            assert not packages_of(scripts[-1]) - installed
    assert scripts
