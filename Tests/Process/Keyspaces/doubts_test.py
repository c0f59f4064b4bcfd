"""Listing and settling transactions whose deciding shard is lost (docs/operations/doubts.md)."""

import json

import pytest
from Harness.calls import eventually
from Harness.checks import check
from Harness.faults import Faults
from Keyspaces.bank import Bank, account
from Keyspaces.support import DOCTOR_SKIPS
from lib import auth


@pytest.fixture
def lost(clusters):
    site = clusters.new(flags=["--disk-reserve-bytes", "0"])
    faults = Faults(site)
    return Bank(site.serve(), "bank", "--replicas", 1), faults


def advice(bank, node):
    report = json.loads(bank.site.run("doctor", "--skip", DOCTOR_SKIPS, "-o", "json", at=node).stdout)
    return " ".join(finding["action"] for finding in report["findings"])


def test_a_commit_that_another_shard_has_applied_is_completed(lost):
    bank, faults = lost
    site = bank.site
    _, participant, other = bank.leave_committed(faults, [b"a", b"h", b"r"])
    doubt = bank.wait_doubt(other, "committed")
    assert (doubt["decider"], doubt["parts"]) == ("bank.1", [{"group": "bank.2", "keys": ["h"], "key_count": 1}]), doubt
    settle = ["doubt", "settle", "bank", doubt["transaction"], "--outcome"]
    with check("doctor points to the list"):
        eventually("the finding", lambda: "spinectl doubt list bank" in advice(bank, other))
    with check("no other outcome is accepted"):
        for words in (["abort"], ["abort", "--unverified"]):
            site.refuses(*settle, *words, saying="has committed", at=other)
        site.refuses("doubt", "dismiss", "bank", doubt["transaction"], saying="is not contradicted", at=other)
        site.refuses("doubt", "settle", "bank", "xyz", "--outcome", "abort", saying="hexadecimal", at=other)
        site.refuses("doubt", "list", "default", saying="not sharded", at=other)
    with check("the record gets the transaction's value and timestamp"):
        assert "applied" in site.ok(*settle, "commit", at=other)
        settled, applied = (bank.client(participant).record(key, 30) for key in (b"h", b"r"))
        assert (settled["value"], settled["written_at"]) == (applied["value"], applied["written_at"])
        assert site.json("doubt", "list", "bank", at=other) == {"doubts": [], "unavailable": ["bank.1"]}
        site.refuses(*settle, "commit", saying="no group of bank", at=other)


@pytest.mark.full
def test_an_abort_is_confirmed_when_the_deciding_shard_returns(lost):
    bank, _ = lost
    decider, participant, other = bank.leave_in_doubt()
    settle = ["doubt", "settle", "bank", bank.wait_doubt(other, "no-commit-found")["transaction"], "--outcome"]
    bank.site.refuses(*settle, "commit", saying="can only be aborted", at=other)
    bank.site.ok(*settle, "abort", at=other)
    assert bank.client(participant).record(b"h", 30)["value"] == b"100"
    bank.wait_doubt(other, "aborted")
    bank.site.start([decider])
    eventually("the confirmation", lambda: bank.site.json("doubt", "list", "bank", at=other) == {"doubts": [], "unavailable": []})
    assert bank.client(other).record(b"a", 30)["value"] == b"100"


@pytest.mark.full
def test_a_contradicted_abort_is_reported_until_it_is_dismissed(lost):
    bank, faults = lost
    site = bank.site
    decider, participant, other = bank.leave_committed(faults, [b"a", b"h"])
    transaction = bank.wait_doubt(other, "no-commit-found")["transaction"]
    site.ok("doubt", "settle", "bank", transaction, "--outcome", "abort", at=other)
    bank.client(participant).write([account(b"h", 7)], timeout=30)
    site.kill([participant])
    site.start([decider, participant])
    site.wait_serving()
    with check("the list and doctor name it, and the later write stays"):
        assert bank.wait_doubt(other, "contradicted")["parts"][0]["keys"] == ["h"]
        eventually("the finding", lambda: "spinectl doubt dismiss" in advice(bank, other))
        assert bank.client(other).record(b"h", 30)["value"] == b"7"
    with check("only the role recovery dismisses it, and that is audited"):
        users = auth.Users(site, site.binaries)
        users.add("olive", "operator")
        users.add("rita", "recovery")
        words = ["doubt", "dismiss", "bank", transaction, *site.options()]
        users.ctl("olive").fails(*words, saying="permission denied")
        users.ctl("rita").ok(*words)
        assert users.ctl("rita").json("doubt", "list", "bank", *site.options())["doubts"] == []

        def entries():
            return json.dumps(users.ctl("root").json("audit", "search", "--actor", "rita", *site.options()))

        eventually("the audit entries", lambda: all(word in entries() for word in ("ListDoubts", "SettleDoubt", "DISMISS", transaction)))
