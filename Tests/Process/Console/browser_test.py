"""The console in headless Chromium, against three members, in a network namespace that holds nothing else."""

import dataclasses
import os
import re
import shutil
import signal
from pathlib import Path
from urllib.parse import urlsplit

import pytest
from Console.harness import patient, put_keys, request, write
from Deployment.namespaces import isolated
from Harness.checks import check
from lib import auth, backups, processes
from lib.backups import endpoints, wait_archived

pytest.importorskip("selenium", reason="install chromium, chromium-driver and python3-selenium")
from Console.browser import Browser, Keys
from selenium.webdriver.support.select import Select

pytestmark = pytest.mark.browser

MARKUP = '<img src=x onerror="document.title=1"><script>document.title=1</script>'
NAME = "<b>n2</b><script>alert(1)</script>"
NARRATIVE = '<div xmlns="http://www.w3.org/1999/xhtml"><b>bold</b><img src="http://127.0.0.1:9/pixel" alt="x"/></div>'
OBSERVATION = ('{"resourceType":"Observation","id":"o","status":"final","code":{"text":"Potassium"},'
               '"subject":{"reference":"Patient/markup"},"valueQuantity":{"value":%s,"unit":"mmol/L"}}')
# The page's own script and logo are outside <main> and #session.
INJECTED = "return document.querySelectorAll(':is(main, #session) :is(img, script, b)').length"
# Replaces the findings that the open page gets.
REPORT = """const report = JSON.stringify(arguments[0]), real = window.fetch;
window.fetch = async (url, options) => (url === "api/findings" ? new Response(report) : real(url, options));"""


def overview(browser, cluster):
    first, second, third = cluster.nodes
    with check("every member shows all zones and members, their lag and the leaders, with names as text"):
        for node in reversed(cluster.nodes):
            browser.open(node)
            browser.wait("#session", f"Served by {node.name}", "Authentication is off")
            for member in cluster.nodes:
                browser.wait(".zone", f"Zone {member.zone}", member.name, "Up", "Lag, system 0 Lag, default 0 Lag, fhir 0")
            assert browser.script(INJECTED) == 0
        leader = next(node for node in cluster.nodes if b'etcd_server_is_leader{keyspace="fhir"} 1' in request(node.client_port, "/metrics").body)
        browser.wait("#groups tr", f"fhir {leader.name}")
        browser.wait("#safety", "if any one member is lost", "if any one zone is lost")
    with check("the front page has doctor's findings as text, and the members' flags"):
        browser.wait("#overview", "Critical", "3 of 3")
        browser.wait("#findings li", "Critical", "scheduled backups are not running", "spinectl backup enable")
        browser.wait("#findings li", "Warning", "--sandbox is set on", NAME)
        browser.wait(".member", "n3", "--sandbox")
        assert browser.script(INJECTED) == 0
    with check("the status is Healthy only if every check was made and found nothing"):
        warning = {"severity": "warning", "check": "tls", "summary": "s", "action": "a", "runbook": "r"}
        for findings, unchecked, verdict in (([], [], "Healthy"), ([warning], [], "Warnings"),
                                             ([], [{"check": "lag", "reason": "r"}], "Not fully checked")):
            browser.script(REPORT, {"findings": findings, "unchecked": unchecked, "flags": {}})
            browser.wait("#overview", verdict)
        browser.open(first)
    with check("the parser, the diff and the quantiles pass their property tests"):
        failures = browser.script(f"return (async () => {{{Path(__file__).with_name('modules.js').read_text()}}})()")
        assert failures == [], failures
    with check("the plots show another member's key-value and FHIR traffic"):
        browser.wait("#traffic-notes", "Started or restarted", "n1 at", f"{NAME} at")
        browser.wait("#traffic figure", "Key-value operations 0 per second")

        def is_plotted():
            put_keys(third, 1)
            assert request(third.fhir_port, "/fhir/Patient?_count=1").status == 200
            legends = browser.texts("#traffic .legend")
            return all("–" not in legend and not legend.startswith("0 ") for legend in legends) and browser.script(
                "return [...document.querySelectorAll('#traffic path:not(.partial)')].every(path => path.getTotalLength() > 0)")
        processes.wait_until("four plots", is_plotted, 90)
    with check("the focus stays on a link while the page refreshes"):
        browser.tab_to(second.name)
        before = browser.texts("#freshness")
        processes.wait_until("a refresh", lambda: browser.texts("#freshness") != before, 60)
        assert browser.focused() == second.name
    with check("an alarm appears and goes"):
        for action, text in (("ACTIVATE", "NOSPACE Raised by an operator. Writes are refused."), ("DEACTIVATE", "No alarm is raised")):
            assert request(first.client_port, "/v3/maintenance/alarm", method="POST", body=f'{{"action":"{action}","alarm":"NOSPACE"}}').status == 200
            browser.wait("#alarms", text)


def backup_page(browser, cluster, spinectl):
    first = cluster.nodes[0]
    with check("recovery points have the times and sizes that `backup list` gives"):
        browser.click("Backups")
        browser.wait("#backups", "Backups are off")
        repository = cluster.folder / "repository"
        cluster.ok("backup", "enable", "--repository", repository, "--recipient", backups.make_identity(cluster.folder / "identity"))
        signer = wait_archived(spinectl, cluster)["signer"]
        put_keys(first, 3)
        cluster.ok("backup", "now")
        processes.wait_until("two sizes", lambda: sum(row.endswith("B") for row in browser.texts("#points tbody tr")) == 2, 90)
        points = spinectl.json("backup", "list", "--repository", repository, "--signer", signer)["points"]
        for point in points:
            browser.wait("#points tr", f"{point['sequence']} {point['covered'][:19].replace('T', ' ')}", f"{point['versions']} {point['bytes'] / 1024:.3g} KiB")
        assert [point["bytes"] for point in request(first.client_port, "/console/api/backups").json["points"]] == [point["bytes"] for point in points[::-1]]
    with check("the restorable span and the changes are drawn"):
        put_keys(first, 4)
        browser.wait("#changes p", "7 versions since")
        assert len(browser.texts("#restorable tbody tr")) == 1
        assert browser.script("return ['rect.span', 'rect.changed'].map(shape => [...document.querySelectorAll(shape)]"
                              ".some(e => e.getBBox().width * e.getBBox().height > 0))") == [True, True]


def keyspaces(browser, cluster):
    first = cluster.nodes[0]
    cluster.ok("keyspace", "create", "people", "--sharded", "--split-at", MARKUP)
    cluster.ok("keyspace", "create", "fhir-gp", "--partitions", 2)
    holder = cluster.json("keyspace", "create", "fhir-eps", "--replicas", 1)["replicas"][0]["name"]
    with check("keyspaces are listed by zone, and lead to their shards by keyboard"):
        browser.open(first, "/#/keyspaces")
        browser.wait("#keyspaces thead", "Zone z1", f"Zone {MARKUP}", "Size")
        browser.wait("#keyspaces tr", "fhir-gp", "2 partitions", "Healthy", "n1 × 2", f"{NAME} × 2")
        browser.wait("#keyspaces tr", "fhir-eps", f"{holder} Leader")
        browser.tab_to("Filter by keyspace or member")
        browser.press("peo")
        assert len(browser.texts("#keyspaces tbody tr")) == 1 and browser.script(INJECTED) == 0
        browser.tab_to("people")
        browser.press(Keys.ENTER)
        browser.wait("#shards tr", f"people.1 start {MARKUP}", "Healthy", "Leader")
        browser.wait("#shards tr", f"people.2 {MARKUP} end")
        assert browser.focused() == "Keyspace people" and browser.script(INJECTED) == 0
    with check("the capacity has every member and resource"):
        browser.click("Capacity")
        browser.wait("#capacity .tiles", "Nodes 3", "Needed at 70%")
        browser.wait("#capacity tr", NAME, MARKUP, "% ·")
        assert len(browser.texts("#capacity .meter")) == 12 and browser.script(INJECTED) == 0
    with check("the explorer stays within the chosen base, at a member without its replica too"):
        for base in ("fhir-eps", "fhir-gp"):
            writer = dataclasses.replace(first, base=base)
            processes.wait_until(base, lambda base=base: request(first.fhir_port, f"/{base}/Patient").status == 200, 60)
            write(writer, "Patient/markup", patient("markup", f"Of {base}"))
            write(writer, "Observation/o", OBSERVATION % 1)
            browser.open(next(node for node in cluster.nodes if node.name != holder), "/#/fhir")
            browser.wait("#base", "fhir-eps", "fhir-gp (2 partitions)")
            Select(browser.driver.find_element("id", "base")).select_by_value(base)
            browser.tab_to("Resource type")
            browser.press("Observation", Keys.ENTER)
            browser.wait("#result tr", "Observation/o")
            browser.click("Observation/o")
            browser.wait("#content", "Potassium")
            browser.click('"Patient/markup"')
            browser.wait("#content", f"Of {base}")
    cluster.ok("keyspace", "delete", "fhir-eps", "--confirm", "fhir-eps")


def many_groups(browser, cluster):
    with check("with 2,000 groups, lists are paged and the one in trouble comes first"):
        browser.open(cluster.nodes[0], "/#/capacity")
        browser.wait("#capacity .meter")
        browser.script(Path(__file__).with_name("many_groups.js").read_text())
        browser.wait("#banner", "large.777")
        browser.click("Keyspaces")
        browser.wait("#keyspaces .pages", "1 to 50 of 1,001")
        assert browser.texts("#keyspaces tbody tr")[0].startswith("large 1,000 shards ✕ Unavailable: 1 of 1,000")
        browser.tab_to("Next page")
        browser.press(Keys.ENTER)
        browser.wait("#keyspaces .pages", "51 to 100")
        assert browser.focused() == "Next page"
        browser.driver.back()
        browser.wait("#keyspaces .pages", "1 to 50")
        browser.click("large")
        browser.wait("#shards .pages", "1 to 50 of 1,000")
        assert browser.texts("#shards tbody tr")[0].startswith("large.777")
        browser.click("Cluster")
        browser.wait("#groups", "large.777", "All 2,0")
        assert len(browser.texts("#groups tbody tr")) == 10


def explorer(browser, node, versions):
    with check("markup in a record stays text in results, content and differences"):
        for fragment, selector, text in (("Patient?_id=markup", "tbody tr", MARKUP), ("Patient/markup", "pre", "<b>bold</b><img src="),
                                         (f"Patient/markup?from={versions['plain']}&to={versions['markup']}", "ins", "<script>document.title=1</script>")):
            browser.open(node, f"/#/fhir/{fragment}")
            browser.wait(f"#result {selector}", text)
            assert browser.script(INJECTED) == 0 and browser.driver.title == "FHIR explorer · Spine console"
    with check("search, paging, history and differences work by keyboard alone"):
        browser.open(node)
        browser.wait("#overview", "Warnings", "3 of 3")
        browser.press(Keys.TAB)
        assert browser.focused() == "Skip to content"
        browser.tab_to("FHIR explorer")
        browser.press(Keys.ENTER)
        browser.wait("#result", "Search for resources")
        browser.tab_to("Search parameters")
        browser.press("family=Ní Bhriain&_sort=_id", Keys.ENTER)
        browser.wait("#result tr", "Patient/p00")
        assert len(browser.texts("#result tbody tr")) == 20
        browser.wait("#parameters", "Search parameters of Patient")
        browser.tab_to("Next page")
        browser.press(Keys.ENTER)
        browser.wait("#result tr", "Patient/p20")
        assert browser.focused() == "Patient search" and len(browser.texts("#result tbody tr")) == 2
        browser.tab_to("Patient/p21")
        browser.press(Keys.ENTER)
        browser.wait("#content", '"birthDate": "1972"', "Latest")
        browser.tab_to("Load older versions")
        browser.press(Keys.ENTER)
        browser.wait("#history tr", "Created")
        assert browser.focused().startswith("Version ") and len(browser.texts("#history tbody tr")) == 23
        browser.tab_to("From version")
        browser.press(Keys.END)
        browser.tab_to("Compare")
        browser.press(Keys.ENTER)
        browser.wait("#content", "1 difference", 'birthDate Changed "1950" "1972"')
    with check("no address in the browser's history has a search value or an id"):
        entries = browser.driver.execute_cdp_cmd("Page.getNavigationHistory", {})["entries"]
        places = [entry["url"].partition("#")[2] for entry in entries[-4:]]
        assert all(re.fullmatch(r"/fhir/~\w+(\?from=\d+&to=\d+)?", place) for place in places), places
    with check("the back button retraces those steps"):
        for selector, text in (("#content", "Latest"), ("#result tr", "Patient/p20"), ("#result tr", "Patient/p00")):
            browser.driver.back()
            browser.wait(selector, text)
        assert browser.script("return document.getElementById('query').value") == "family=Ní Bhriain&_sort=_id"
    with check("after a reload, such an address leads nowhere"):
        browser.driver.refresh()
        browser.wait("#result", "This address has expired")
    with check("decimals keep their digits, and a deletion is part of the history"):
        browser.open(node, "/#/fhir/Observation/o")
        browser.wait("#content", "This version is a deletion")
        assert [row.split()[-1] for row in browser.texts("#history tbody tr")] == ["Deleted", "Updated", "Created"]
        browser.click("Deleted")
        browser.wait("#content tr", 'status Removed "final"')
        browser.click("Updated")
        browser.wait("#content", "1 difference", "valueQuantity.value Changed 1.5 1.50")
        browser.click(versions["1.50"])
        browser.wait("#content", '"value": 1.50,', "Not the latest")
        browser.click('"Patient/markup"')
        browser.wait("#result h2", "Patient/markup")
    with check("no view is wider than a phone"):
        browser.resize(340, 700)
        for fragment, selector in (("", "#traffic figure"), ("keyspaces", "#keyspaces tr"), ("keyspaces/people", ".key"), ("capacity", ".meter"),
                                   ("backups", "#changes"), ("fhir/Patient", "#result tr"), ("fhir/Patient/markup", "#content"),
                                   (f"fhir/Patient/markup?from={versions['plain']}&to={versions['markup']}", "ins")):
            browser.open(node, f"/#/{fragment}")
            browser.wait(selector)
            assert browser.script("return document.documentElement.scrollWidth - document.documentElement.clientWidth") == 0, fragment
        browser.resize(1280, 1000)
    errors = browser.errors()
    with check("the browser's console is empty so far"):
        assert not errors, errors
    with check("errors are readable, and quote the input as text"):
        for fragment, parts in (("Patient?birthdate=soon", ("not valid", "birthdate")), ("Patient?%3Cb%3E=1", ("not valid", "<b>")),
                                ("Patients", ("Not found", "Not a resource type")), ("Patient/none", ("Not found", "Patient/none is not known")),
                                ("Patient/../../cluster", ("Not found", "names no resource"))):
            browser.open(node, f"/#/fhir/{fragment}")
            browser.wait("#result", *parts)
            assert browser.script(INJECTED) == 0


def losses(browser, cluster):
    first, second, third = cluster.nodes
    with check("a lost member is shown as lost, falls behind, and catches up"):
        browser.open(first)
        browser.wait(".member", "n3", "Up", "Lag, default 0")
        cluster.kill([third])
        browser.wait(".member", "n3", "Lost", "Last contact")
        browser.wait("#overview", "Critical", "2 of 3")
        browser.wait("#findings li:first-child", "n3 is unreachable")
        browser.wait("#safety", "Writes would stop without", f"{NAME} (system and", "0 of 4 replicas rebuilt", "4 waiting", "autopilot is off")
        browser.wait("#traffic-notes li", "Not responding n3")
        browser.wait("#traffic .legend", "≥")
        browser.click("Keyspaces")
        browser.wait("#keyspaces tr", "people", "Degraded: 2 of 2", "2 lost")
        browser.click("Cluster")
        cluster.wait_serving([first])
        put_keys(first, 30)
        processes.wait_until("its lag", lambda: int(browser.wait(".member", "n3").split("Lag, default ")[1].split()[0]) >= 30, 60)
        cluster.start([third])
        browser.wait(".member", "n3", "Up", "Lag, default 0")
    with check("a keyspace without a majority is shown by a member that has no replica of it"):
        name = cluster.json("keyspace", "create", "notes", "--replicas", 1)["replicas"][0]["name"]
        browser.open(next(node for node in (first, third) if node.name != name))
        browser.wait("#groups tr", "notes", "No replica here")
        cluster.kill([node for node in cluster.nodes if node.name == name])
        browser.wait("#banner", "No majority in notes", name)
        browser.wait("#overview", "Keyspace unavailable")
        cluster.start()
        cluster.wait_serving()
        cluster.ok("keyspace", "delete", "notes", "--confirm", "notes")
        browser.open(first)
        browser.wait("#overview", "Warnings", "3 of 3")
    with check("a member without a quorum says so, and links to the others"):
        browser.click("Backups")
        processes.wait_until("the backups", lambda: len(browser.texts("#points tbody tr")) == 2, 60)
        cluster.kill([second, third])
        browser.wait("#banner", "n1 has no quorum", "1 of 3 voters", NAME)
        browser.wait("#backups", "Stale since")
        assert len(browser.texts("#points tbody tr")) == 2 and browser.script(INJECTED) == 0
        browser.click("Cluster")
        browser.wait("#freshness", "Stale")
        cluster.start()
        browser.wait("#overview", "Warnings", "3 of 3")
        assert browser.texts("#banner *") == []
    with check("when the serving member hangs or is lost, the last data stays and is marked as stale"):
        processes.suspend(first.pid)
        browser.wait("#banner", "n1 is not responding", "No response within")
        os.kill(first.pid, signal.SIGKILL)
        cluster.kill([first])
        browser.wait("#banner", "n1 is not responding", "The connection failed", "stale")
        browser.wait("#freshness", "Stale")
        browser.wait("#overview", "Unknown")
        browser.wait(".member", "n1", "Not responding")
        browser.wait(".member", "n3", "Was up")
        browser.click("n3")
        browser.wait("#session", "Served by n3")
        browser.wait(".member", "n1", "Lost")
    cluster.start()
    cluster.wait_serving()


def logins(browser, cluster):
    users = auth.Users(cluster, cluster.binaries)
    users.add("nobody")

    def sign_in(name, password):
        browser.wait("#login", "Sign in")
        browser.tab_to("User name")
        browser.press(name, Keys.TAB, password, Keys.ENTER)

    with check("an open page asks for a login once authentication is on, and keeps no data"):
        browser.wait("#login", "Sign in")
        assert "n3" not in browser.script("return document.body.textContent")
    with check("a wrong password is refused, and the right one leads to the deep link"):
        browser.open(cluster.nodes[0], "/#/fhir/Patient/p00")
        sign_in("root", "wrong")
        browser.wait("#login-problem", "The user name or password is wrong")
        assert browser.focused() == "Password"
        browser.press(users.passwords["root"], Keys.ENTER)
        browser.wait("#content", "Ní Bhriain")
    with check("the session survives a reload without a cookie, and signing out leaves nothing"):
        browser.driver.refresh()
        browser.wait("#session", "Signed in as root")
        browser.wait("#content", "Ní Bhriain")
        assert browser.driver.get_cookies() == [] and browser.script("return [localStorage.length, sessionStorage.length]") == [0, 1]
        browser.script("location.hash = '#/keyspaces/people'")
        browser.wait("#shards", MARKUP)
        browser.driver.back()
        browser.wait("#content", "Ní Bhriain")
        browser.click("Sign out")
        browser.wait("#login", "Sign in")
        assert browser.script("return sessionStorage.length") == 0 and not re.search("Bhriain|onerror", browser.script("return document.body.textContent"))
    with check("a user without roles sees the cluster, but no records, shard keys, capacity or backups"):
        sign_in("nobody", users.passwords["nobody"])
        browser.wait("#result", "Permission denied")
        browser.script("location.hash = '#/keyspaces/people'")
        browser.wait("#shards", "You may not see the shards' keys", "people.2")
        assert browser.texts(".key") == []
        browser.click("Capacity")
        browser.wait("#capacity", "You may not see the capacity")
        browser.click("Backups")
        browser.wait("#backups", "You may not see backups")
        browser.click("Cluster")
        browser.wait("#overview", "3 of 3")
    with check("deleting the user ends the session"):
        users.ctl("root").ok("user", "delete", *endpoints(cluster), "nobody")
        browser.wait("#login-problem", "Your session has ended")


@pytest.mark.skipif(not (shutil.which("chromium") and shutil.which("chromedriver")), reason="install chromium and chromium-driver")
@isolated
def test_console_in_a_browser(clusters, spinectl, folder):
    cluster = clusters.new()
    node = cluster.nodes[0]
    cluster.nodes[1].name, cluster.nodes[1].zone = NAME, MARKUP
    cluster.start()
    cluster.wait_serving()
    versions = {"plain": write(node, "Patient/markup", patient("markup", "Plain")),
                "markup": write(node, "Patient/markup", patient("markup", MARKUP, text={"status": "generated", "div": NARRATIVE}))}
    versions |= {value: write(node, "Observation/o", OBSERVATION % value) for value in ("1.5", "1.50")}
    write(node, "Observation/o", None)
    for number, year in [(number, 1950) for number in range(22)] + [(21, year) for year in range(1951, 1973)]:
        write(node, f"Patient/p{number:02}", patient(f"p{number:02}", "Ní Bhriain", birthDate=str(year)))
    browser = Browser(folder)
    try:
        overview(browser, cluster)
        backup_page(browser, cluster, spinectl)
        keyspaces(browser, cluster)
        many_groups(browser, cluster)
        explorer(browser, node, versions)
        losses(browser, cluster)
        logins(browser, cluster)
        # Chromium logs each failed request itself, and those were provoked.
        errors = [message for message in browser.errors() if "Failed to load resource" not in message]
        with check("no script failed, and the Content-Security-Policy blocked nothing"):
            assert not errors, errors
        sent = browser.requests()
        foreign = [url for page, url in sent if urlsplit(url).netloc != page and not url.startswith("data:")]
        with check("the page sent no request to another origin"):
            assert len(sent) > 100 and not foreign, (len(sent), foreign)
    finally:
        browser.driver.quit()
