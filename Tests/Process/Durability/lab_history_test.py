"""The lab's check accepts linearizable histories, and rejects each kind of doctored one."""

import random
from dataclasses import replace

import pytest
from Harness.checks import check
from netlab import readiness, report, verify
from netlab.operations import Change, Operation

SEEDS = 40
APIS = ("kv", "fhir")


def generated(api, seed):
    """Overlapping operations, of which number N takes effect at time N; and the changes that they make."""
    chance = random.Random(seed)
    operations, changes, state = [], [], {}
    for now in range(300):
        key, kind = chance.choice("ab"), chance.choice(["read", "put", "swap"] if now > 3 else ["read"])
        versions = [change.revision for change in changes if change.key == key]
        operation = Operation(api, "z1", "put" if kind == "swap" and not versions else kind, key,
                              now - chance.uniform(0, 3), now + chance.uniform(0, 3), "ok")
        operations.append(operation)
        current = state.get(key, Change(None, key, None))
        if operation.kind == "swap":
            operation.expected = chance.choice(versions[-2:])
        if kind == "read":
            operation.value = current.value
            operation.revision = len(changes) + 1 if api == "kv" else current.revision
            continue
        operation.value = f"v{now}"
        if operation.expected not in (None, current.revision):
            operation.outcome, operation.revision = "conflict", len(changes) + 1 if api == "kv" else None
            continue
        if chance.random() < 0.1:
            operation.outcome, operation.completed = "unknown", operation.invoked + 0.01
            if chance.random() < 0.5:
                continue
        state[key] = Change(len(changes) + 2, key, operation.value)
        changes.append(state[key])
        if operation.outcome == "ok":
            operation.revision = state[key].revision
    return operations, changes


def doctored(api):
    """Name, operations, stored changes, and the expected complaint."""
    def at(time, kind, value, revision, outcome="ok", expected=None):
        return Operation(api, "z1", kind, "a", time, time + 0.5, outcome, value, expected, revision)

    def everywhere(*changes):
        return {"n1": changes, "n2": changes}

    x, y = Change(2, "a", "x"), Change(3, "a", "y")
    put_x, put_y = at(0, "put", "x", 2), at(2, "put", "y", 3)
    both, unknown_y = everywhere(x, y), at(2, "put", "y", None, "unknown")

    def conflict(time, revision):
        return at(time, "swap", "z", revision if api == "kv" else None, "conflict", expected=2)

    return [
        ("a stale read", [put_x, put_y, at(4, "read", "x", 2)], both, "revisions went back"),
        ("a stale value under a new revision", [put_x, put_y, at(4, "read", "x", 3)], both, "a read of"),
        ("a key that vanishes", [put_x, at(4, "read", None, 2 if api == "kv" else None)], everywhere(x), "read"),
        ("reads that go back", [put_x, unknown_y, at(4, "read", "y", 3), at(5, "read", "x", 2)], both, "went back"),
        ("a read of a later write", [put_x, at(1, "read", "y", 3), put_y], both, "no client had sent"),
        ("a read of a write that was lost", [put_x, unknown_y, at(4, "read", "y", 3)], everywhere(x), "newest stored"),
        ("writes against real time", [replace(put_x, invoked=4, completed=5), put_y], both, "went back"),
        ("an unknown write against real time", [at(4, "put", "x", None, "unknown"), put_y], both, "only after"),
        ("a lost write", [put_x, put_y], everywhere(x), "lacks 1 acknowledged"),
        ("a write that one member lost", [put_x, put_y], {"n1": [x, y], "n2": [x]}, "n2 lacks 1 acknowledged"),
        ("members that differ", [put_x, unknown_y], {"n1": [x, y], "n2": [x]}, "store different writes"),
        ("a write applied twice", [put_x], everywhere(x, Change(3, "a", "x")), "applied again"),
        ("a write that nobody sent", [put_x], both, "no client sent"),
        ("a lost update", [put_x, put_y, at(4, "swap", "z", 4, expected=2)], everywhere(x, y, Change(4, "a", "z")),
         "was not at revision 2"),
        ("a conflict without a cause", [put_x, conflict(1, 2)], everywhere(x), "its condition held"),
        ("a conflict before its cause", [put_x, conflict(1, 3), put_y], both, "went back"),
        ("a refused swap that was applied", [put_x, put_y, conflict(4, 3)], everywhere(x, y, Change(4, "a", "z")),
         "though it was refused"),
    ]


@pytest.mark.parametrize("api", APIS)
def test_generated_histories_pass_until_a_read_is_changed(api):
    with check(f"{api}: {SEEDS} generated histories pass, and fail when a read gets another value"):
        for seed in range(SEEDS):
            operations, changes = generated(api, seed)
            assert verify.problems(api, operations, {"n1": changes}) == [], seed
            chance = random.Random(seed)
            read = chance.choice([operation for operation in operations if operation.kind == "read"])
            read.value = chance.choice([change.value for change in changes if change.value != read.value])
            assert verify.problems(api, operations, {"n1": changes}), seed


@pytest.mark.parametrize("api, name, operations, stored, complaint", [
    pytest.param(api, *case, id=f"{api}: {case[0]}") for api in APIS for case in doctored(api)])
def test_a_doctored_history_is_rejected(api, name, operations, stored, complaint):
    with check(f"{api}: {name} is found"):
        found = verify.problems(api, operations, stored)
        assert any(complaint in problem for problem in found), found


def test_the_longest_gap():
    with check("the longest gap counts only acknowledged writes, and includes both ends of the window"):
        operations = [Operation("kv", zone, kind, "a", completed - 0.01, completed, outcome)
                      for zone, kind, completed, outcome in [
                          ("z1", "put", 0, "ok"), ("z1", "put", 11, "ok"), ("z1", "read", 12, "ok"),
                          ("z1", "put", 13, "unknown"), ("z1", "swap", 14, "conflict"), ("z2", "swap", 16, "ok")]]
        figures = report.figures(operations, began=10, healed=15, ended=18)
        assert (figures.longest_gap_ms, figures.longest_gap_by_zone_ms) == (5000, {"z1": 7000, "z2": 6000}), figures


def request(zone, invoked, seconds, kind="put", error=None):
    return Operation("kv", zone, kind, "a", invoked, invoked + seconds, "unknown" if error else "ok", error=error)


def test_latency_counts_only_while_a_member_is_ready():
    healthy = readiness.Window([(0, {"z1", "z2", "z3"})], 10)
    faulty = readiness.Window([(20, {"z1", "z2"}), (25, {"z1"})], 30)
    operations = [request(zone, 1, 0.01) for zone in ("z1", "z2", "z3")]
    operations += [request("z1", 21, 0.001)] * 197 + [request("z1", 22, seconds) for seconds in (0.03, 0.5, 0.5)]
    operations += [request("z1", 15, 9), request("z1", 31, 9), request("z2", 21, 0.001, error="503"), request("z2", 26, 9), request("z3", 21, 9)]
    assert readiness.latencies(operations, healthy, faulty, timeout_seconds=1) == {
        "z1": readiness.Latency(10, 30, 3, requests=200, failed=0), "z2": readiness.Latency(10, 1000, 100, requests=1, failed=1)}


def test_the_baseline_is_measured_again_until_every_member_is_ready():
    reasons = iter(["503: slow", None])
    window = readiness.baseline(lambda: readiness.observe({"z1": lambda: None, "z2": lambda: next(reasons)}, 0.5))
    assert ([ready for _, ready in window.polls], window.refusals) == ([{"z1", "z2"}], {"z2": "503: slow"})
    never = readiness.Window([(0, {"z1"})], 10, {"z2": "503: slow"})
    briefly = readiness.Window([(0, {"z1"}), (3, {"z1", "z2"})], 10, {"z2": "no response"})
    assert readiness.baseline(iter([never, briefly]).__next__) == briefly
    assert readiness.baseline(iter([never] * readiness.BASELINE_ATTEMPTS).__next__) == never


@pytest.mark.parametrize("ready, complaints", [
    ({"z1"}, []), ({"z1", "z2"}, ["kv: the member in z2 was ready, but 4 of its 5 writes failed: 503"]),
    (set(), ["no member was ready 10 s into the fault"])])
def test_a_ready_member_must_serve(ready, complaints):
    operations = [request(zone, 1, 0.01, kind) for zone in ("z1", "z2") for kind in ["put", *["read"] * 9]]
    operations += [request("z2", 2, 0.01, error="503")] * 4
    assert list(readiness.problems(operations, readiness.Window([(0, ready)], 10))) == complaints


def test_the_table_shows_the_worst_member():
    operations = [request("z1", second, 0) for second in range(20)] + [request("z2", 17, 0)]
    result = report.Result("partial", "spine", apis={"kv": report.figures(operations, began=0, healed=16, ended=20)})
    worst, best = (line.split("|")[2].strip() for line in report.tables([result]).splitlines() if line.startswith("| partial"))
    assert (worst, best) == ("17,000", "1,000 (0.0)")
