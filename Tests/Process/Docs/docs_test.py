"""Runs the README's first session, and checks the generated pages and the links and paths of docs and code."""

import difflib
import os
import re
import shlex
import subprocess

import pytest
from Docs import overview, reference
from Harness import ROOT
from Harness.checks import check

TEXT_SUFFIXES = {".md", ".swift", ".py", ".sh", ".proto", ".cc", ".h", ""}
SESSION_SECONDS = 400
# Own namespaces: the session's ports are fixed, and its servers must end with it whatever happens.
ISOLATED = ["unshare", "--net", "--pid", "--fork", "--kill-child", "--mount-proc",
            "sh", "-c", 'ip link set lo up && "$@"', "session"]


def text_files():
    yield from ROOT.glob("*.md")
    for folder in ("docs", "Sources", "Tests", "Cluster", "Benchmarks"):
        yield from (p for p in (ROOT / folder).rglob("*") if p.is_file() and p.suffix in TEXT_SUFFIXES)


def prose(page):
    return re.sub(r"(?ms)^```.*?^```", "", page.read_text())


def anchors(page):
    headings = re.findall(r"(?m)^#+ (.*)$", prose(page))
    return {re.sub(r"[^\w\- ]", "", heading.lower()).replace(" ", "-") for heading in headings}


def links(page):
    """The file and anchor of each local link."""
    for link in re.findall(r"\]\(([^)\s]+)\)", re.sub(r"`[^`\n]*`", "", prose(page))):
        if "://" not in link:
            path, _, anchor = link.partition("#")
            yield (page.parent / path).resolve() if path else page, anchor


@pytest.fixture(scope="module")
def pages():
    return [path for path in text_files() if path.suffix == ".md"]


def test_links_resolve(pages):
    broken = [f"{page.relative_to(ROOT)}: {target}#{anchor}" for page in pages for target, anchor in links(page)
              if not target.exists() or anchor and anchor not in anchors(target)]
    with check(f"the links of {len(pages)} pages resolve"):
        assert pages and not broken, "\n".join(broken)


def test_every_page_is_linked(pages):
    """Every page under docs is linked."""
    linked = {target for page in pages for target, _ in links(page) if target != page}
    orphans = [str(page.relative_to(ROOT)) for page in (ROOT / "docs").rglob("*.md")
               if page not in linked and page.parent not in linked]
    assert not orphans, "\n".join(orphans)


def test_named_files_exist(pages):
    """The files that docs and code name exist."""
    missing = [f"{path.relative_to(ROOT)}: {name}" for path in text_files()
               for name in re.findall(r"(?<![\w/.])docs/[\w/-]+\.md", path.read_text(errors="replace"))
               if not (ROOT / name).exists()]
    missing += [f"{page.relative_to(ROOT)}: {name}" for page in pages
                for name in re.findall(r"`((?:Sources|Tests|Benchmarks)/[\w/+.-]+)`", page.read_text())
                if not (ROOT / name).exists()]
    assert not missing, "\n".join(missing)


def is_a_test(name):
    """Whether `Folder/file.py::function` or `SwiftSuite/function` exists."""
    if "::" in name:
        file, function = name.split("::")
        paths, pattern = (ROOT / "Tests/Process").glob(file), rf"(?m)^def (?=test_){re.escape(function)}\("
    else:
        suite, _, function = name.partition("/")
        paths, pattern = (ROOT / "Tests").rglob(f"{suite}.swift"), rf"(?s)@Test\b(?:(?!\bfunc ).)*func {re.escape(function)}\("
    return any(re.search(pattern, path.read_text()) for path in paths)


def safety_rows(heading):
    """The rows of the hazard log's tables whose first column has this heading, each by the names of its columns."""
    tables = [[[cell.strip() for cell in line.split("|")[1:-1]] for line in block.splitlines()]
              for block in (ROOT / "docs/safety.md").read_text().split("\n\n") if block.startswith(f"| {heading} |")]
    return [dict(zip(table[0], row, strict=True)) for table in tables for row in table[2:]]


def test_the_hazard_log_names_existing_tests():
    """Each hazard with a control names tests that exist."""
    rows = safety_rows("Hazard")
    missing = [f"{row['Hazard']}: {name or 'no test'}" for row in rows if row["Test"] or row["Control"] != "None"
               for name in row["Test"].split(", ") if not is_a_test(name.strip("`"))]
    assert rows and not missing, "\n".join(missing)


def test_the_hazard_log_starts_with_the_worst():
    """Each risk follows from the matrix, and the first table has the five highest."""
    matrix = {row["Likelihood"].lower(): row for row in safety_rows("Likelihood")}
    ranks = {}
    for row in safety_rows("Hazard"):
        severity, likelihood, risk = re.fullmatch(r"(\w+), ([a-z ]+): (\d)", row["Rating"]).groups()
        assert risk == matrix[likelihood][severity], row["Hazard"]
        ranks[row["Hazard"]] = (risk, -list(matrix).index(likelihood), list(matrix[likelihood]).index(severity))
    worst = safety_rows("Risk")
    assert [ranks[row["Hazard"]] for row in worst] == sorted(ranks.values(), reverse=True)[:5]
    assert [row["Risk"] for row in worst] == [ranks[row["Hazard"]][0] for row in worst]


def test_references_are_up_to_date(binaries):
    """The CLI and gRPC references are up to date."""
    changes = [line for page, text in reference.pages(binaries).items()
               for line in difflib.unified_diff(page.read_text().splitlines(), text.splitlines(),
                                                str(page.relative_to(ROOT)), "generated", n=0, lineterm="")]
    assert not changes, "\n".join([*changes[:40], f"To regenerate them, run: {reference.COMMAND} {binaries}"])


def test_the_overview_is_up_to_date():
    """The picture of the system is the one that its script draws."""
    assert overview.PICTURE.read_text() == overview.svg(), f"To redraw it, run: {overview.COMMAND}"


def shell_script(markdown, binaries):
    """The shell blocks as a script, and the number of expectations in it.

    A comment `# prints TEXT` becomes a check of that command's output. `# fails with TEXT` also requires a failure.
    """
    def expectation(found):
        command = found[1] if found[2] == "prints" else f"{{ ! {found[1]}; }} 2>&1"
        return f"{command} | tee -a /dev/stderr | grep -cF {shlex.quote(found[3])}"

    script = "".join(re.findall(r"(?ms)^```sh\n(.*?)^```", markdown))
    script = script.replace("$PWD/.build/bin", shlex.quote(str(binaries)))
    return re.subn(r"(?m)^(.*?) +# (prints|fails with) (.*)$", expectation, script)


def session_script(binaries):
    section = (ROOT / "README.md").read_text().split("\n## A first session\n")[1].split("\n## ")[0]
    return shell_script(section, binaries)


def run_script(script, folder, **variables):
    """Runs a script in the repository's root, with a network of its own and `folder` for its temporary files."""
    if subprocess.run([*ISOLATED, "true"], capture_output=True, check=False).returncode:
        pytest.skip("needs permission to create namespaces: run it as root")
    try:
        run = subprocess.run(
            [*ISOLATED, "bash", "-euxo", "pipefail", "-c", script], cwd=ROOT, stdin=subprocess.DEVNULL,
            env={**os.environ, "TMPDIR": str(folder), **variables}, text=True,
            stdout=subprocess.PIPE, stderr=subprocess.STDOUT, timeout=SESSION_SECONDS, check=False)
    except subprocess.TimeoutExpired as error:
        output = (error.stdout or b"").decode(errors="replace")
        raise AssertionError(f"{output[-3000:]}\nstill running after {SESSION_SECONDS} s") from None
    assert run.returncode == 0, run.stdout[-3000:]


def test_first_session_of_the_readme_runs(binaries, folder):
    """The README's first session runs and prints what it says."""
    script, expectations = session_script(binaries)
    assert expectations >= 3, script
    run_script(script, folder, SPINE_BIN_IN_USE=str(binaries))
