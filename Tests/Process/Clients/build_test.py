"""The builds of `Cluster/run`, with mocks of SwiftPM and the compilers."""

import os
import shutil
import subprocess
import sys
import time

import pytest
from Harness import ROOT
from Harness.checks import check

CLUSTER = ROOT / "Cluster"

MOCKS = {
    "swiftc": '''echo "\\"runtimeResourcePath\\": \\"$ROOT/toolchain/lib/swift\\""''',
    "swift-frontend": 'echo "$*" >>"$ROOT/compiled"',
    # It compiles three modules, and ends only once its progress has been shown.
    "swift": '''
        echo "[7/9] Compiling $*"
        for _ in $(seq 300); do
            grep -qF -- "[7/9] Compiling $1 $2 $3" "$ROOT/output" && break
            sleep 0.1
        done
        [ -z "$BROKEN_SOURCE" ] || { echo "error: no such module"; exit 1; }
        level=-Onone
        [ "$SPINE_BUILD" != release ] || level=-O
        for module in Consensus FHIRServer spinectl; do
            mkdir -p "$SPINE_PRODUCTS/$module.build"
            [ ! -e "$SPINE_PRODUCTS/$module.build/file.o" ] || continue
            "$SWIFT_DRIVER_SWIFT_FRONTEND_EXEC" -frontend -c -warnings-as-errors $level -module-name $module
            touch "$SPINE_PRODUCTS/$module.build/file.o"
        done
        for program in spined spinectl simulate; do
            printf '#!/bin/sh\\necho "%s (commit 1234)"' "$SPINE_BUILD" >"$SPINE_PRODUCTS/$program"
            chmod +x "$SPINE_PRODUCTS/$program"
        done''',
}


class Checkout:
    def __init__(self, root):
        self.root = root
        shutil.copytree(CLUSTER / "compilers", root / "Cluster/compilers")
        for name in ("build.sh", "progress.sh", "time_left.py"):
            shutil.copy(CLUSTER / name, root / "Cluster")
        files = {f"toolchain/bin/{name}": f"#!/bin/sh\n{body}\n" for name, body in MOCKS.items()}
        for name, text in (files | {"Plugins/StampCommit/stamp.sh": "echo 1234", "Package.swift": "", "Sources/a.swift": ""}).items():
            (root / name).parent.mkdir(parents=True, exist_ok=True)
            (root / name).write_text(text)
            (root / name).chmod(0o755)

    def run(self, commands, code=0, **variables):
        """The output. The shell options are those of Cluster/run."""
        (self.root / "compiled").write_text("")
        environment = {name: value for name, value in os.environ.items() if not name.startswith("SPINE_")}
        environment |= {"ROOT": str(self.root), "PATH": f"{self.root}/toolchain/bin:{os.environ['PATH']}", "SPINE_PROGRESS_SECONDS": "0.1"}
        with open(self.root / "output", "w") as output:
            result = subprocess.run(["bash", "-euo", "pipefail", "-c", f'. "$ROOT/Cluster/build.sh"; {commands}'], timeout=180,
                                    env=environment | variables, stdin=subprocess.DEVNULL, stdout=output, stderr=output, check=False)
        assert result.returncode == code, (self.root / "output").read_text()
        return (self.root / "output").read_text()

    def compiled(self):
        """The options of each module that the last command compiled."""
        return {line.split("-module-name ")[1].split()[0]: line for line in (self.root / "compiled").read_text().splitlines()}

    def build_in(self, folder):
        return subprocess.check_output([self.root / ".build" / folder / "spinectl"], text=True).split()[0]


@pytest.fixture
def checkout(folder):
    return Checkout(folder)


def test_building(checkout):
    for command, build in [("build_binaries release", "--target Programs"), ("build_program quick simulate", "--product simulate"),
                           ("build_program release microbench", "--product microbench")]:
        with check(f"{command} shows progress without a terminal"):
            assert f"[7/9] Compiling build {build}" in checkout.run(command)
    with check("current programs are not built again"):
        assert checkout.run("build_binaries release; build_program release spined; build_program quick simulate") == ""
    with check("the programs of a test run are not built again"):
        assert checkout.run('SPINE_BIN_IN_USE=/in/use build_to_try up; echo "$BIN"') == "/in/use\n"
    with check("a failed build shows the compiler's error, and is tried again"):
        (checkout.root / "Sources/a.swift").touch()
        for _ in range(2):
            output = checkout.run("build_binaries release", code=1, BROKEN_SOURCE="1")
            assert "no such module" in output and "build of spined and spinectl failed" in output
    with check("an unknown configuration is refused"):
        assert "use quick, release or debug" in checkout.run("build_to_try up", code=2, SPINE_CONFIGURATION="fast")


def test_one_link_leads_to_the_programs_that_were_chosen_last(checkout):
    with check("the quick build says once what it is"):
        output = checkout.run("build_to_try up")
        assert output.count("not the product's") == 1 and "SPINE_CONFIGURATION=release Cluster/run up" in output
        assert checkout.build_in("bin") == "quick" and not os.path.lexists(checkout.root / ".build/release")
    with check("a release build takes the link"):
        assert "not the product's" not in checkout.run("build_to_try up", SPINE_CONFIGURATION="release")
        assert checkout.build_in("bin") == "release"


def test_modules_get_their_levels(checkout):
    with check("the quick build keeps assertions in the modules that it optimises"):
        checkout.run("build_binaries quick")
        compiled = checkout.compiled()
        assert "-Osize -assert-config Debug" in compiled["Consensus"] and "-Onone" in compiled["FHIRServer"]
        assert all("-D DEBUG" in options for options in compiled.values())
    with check("the log has each module's time"):
        lines = (checkout.root / ".build/build-quick.log").read_text().split("by module:\n")[1].splitlines()
        assert sorted(line.split()[2] for line in lines) == sorted(compiled)
    with check("only a module whose level changes is compiled again"):
        with open(checkout.root / "Cluster/compilers/levels.txt", "a") as levels:
            levels.write("quick -O FHIRServer\n")
        checkout.run("build_binaries quick")
        assert list(checkout.compiled()) == ["FHIRServer"] and " -O " in checkout.compiled()["FHIRServer"]
    with check("the release build has no debug code, even where it does not optimise"):
        checkout.run("build_binaries release")
        compiled = checkout.compiled()
        assert "-Onone -assert-config Release" in compiled["spinectl"] and " -O " in compiled["Consensus"]
        assert not any("DEBUG" in options for options in compiled.values())


def test_a_changed_interface_reaches_indirect_dependents(checkout):
    checkout.run("build_binaries quick")
    [products] = checkout.root.glob(".build/quick/*/release")
    (products / "Modules").mkdir()
    for module, seconds in (("Consensus", 1), ("Primitives", 2), ("FHIRServer", 3)):
        (products / f"Modules/{module}.swiftmodule").touch()
        os.utime(products / f"Modules/{module}.swiftmodule", (seconds, seconds))
    for module in ("Consensus", "FHIRServer"):
        (products / f"{module}.build/{module}.d").write_text(f"file.o : a.swift {products}/Modules/Primitives.swiftmodule\n")
        (products / f"{module}.build/file.o").unlink()
    (checkout.root / "Sources/a.swift").touch()
    checkout.run("build_binaries quick")
    assert (products / "Modules/Consensus.swiftmodule").stat().st_mtime > 3
    assert (products / "Modules/FHIRServer.swiftmodule").stat().st_mtime == 3


def test_a_later_build_leaves_what_cpp_objects_depend_on(checkout):
    """Each object depends on the header that lists the precompiled includes."""
    (checkout.root / "toolchain/bin/clang").symlink_to(shutil.which("true"))
    (checkout.root / "a.cc").touch()
    command = """configure quick; with_compilers quick sh -c '"$CC" -O1 -c "$ROOT/a.cc" -o /RocksDBShim.build/a.o'"""
    checkout.run(command)
    [header] = checkout.root.glob(".build/quick/*/release/precompiled/RocksDBShim.h")
    os.utime(header, (1, 1))
    checkout.run(command)
    assert header.stat().st_mtime == 1 and "rocksdb/db.h" in header.read_text()


@pytest.mark.parametrize(("configuration", "program", "runtime"), [
    ("quick", "spined", "swift_static"), ("release", "spinectl", "swift_static"), ("release", "spined", "swift_static"),
    ("quick", "tests.xctest", "swift"), ("debug", "spined", "swift")])
def test_the_runtime_and_the_order_that_a_program_links(checkout, configuration, program, runtime):
    (checkout.root / "toolchain/bin/clang").symlink_to(shutil.which("echo"))
    (checkout.root / "toolchain/lib/swift_static").mkdir(parents=True)
    link = f'"$SWIFT_DRIVER_CLANG_EXEC" "$ROOT/.build/compilers/lib/swift/linux/swiftrt.o" -o "$SPINE_PRODUCTS/{program}"'
    words = checkout.run(f"configure {configuration}; with_compilers {configuration} sh -c '{link}'")
    assert words.startswith(f"{checkout.root}/toolchain/lib/{runtime}/linux/swiftrt.o ")
    orders = [(checkout.root / word.partition("=")[2]).read_bytes() for word in words.split() if word.startswith("-Wl,--symbol-ordering-file=")]
    assert orders == [(CLUSTER / "compilers/hot-functions.txt").read_bytes()] * ((configuration, program) == ("release", "spined"))


def test_levels_name_real_modules(binaries):
    """A misspelt name would leave its module unoptimised in silence."""
    rows = [line.split() for line in (CLUSTER / "compilers/levels.txt").read_text().splitlines() if line and line[0] != "#"]
    assert [module for row in rows for module in row[2:]
            if not (binaries / f"{module}.build").is_dir() and not (ROOT / "Tests/Unit" / module).is_dir()] == []


def test_the_progress_line_estimates_the_time_left(folder):
    (folder / "A.build").mkdir(parents=True)
    sources = [folder / f"with space {number}.swift" for number in range(5)]
    for source in sources:
        source.write_text("x" * 1000)
        os.utime(source, (1, 1))
    (folder / "A.build/sources").write_text("\n".join(f"'{source}'" for source in sources))

    def estimate():
        command = [sys.executable, CLUSTER / "time_left.py", folder, str(time.time() - 610)]
        return subprocess.run(command, capture_output=True, text=True, check=True).stdout

    assert estimate() == ""
    # One is from an earlier build, one has taken ten minutes, and three are left.
    for source in sources[:2]:
        (folder / f"A.build/{source.name}.o").touch()
    os.utime(folder / f"A.build/{sources[0].name}.o", (2, 2))
    assert estimate() in ("about 31 min left\n", "about 32 min left\n")
