"""A revoked prescriber stays revoked, and lists count for their scopes only (docs/operations/signatures.md)."""

import random
import subprocess

import pytest
from cryptography import x509
from Harness.calls import PATIENCE
from Harness.checks import check
from lib import auth, backups, etcd
from lib.secured import SecuredCluster
from lib.signing import Authority, day
from NHS.signatures_test import Service, until

UNCOVERED, REVOKED = "no list covers", "certificate is revoked"
REASONS = frozenset(x509.ReasonFlags) - {x509.ReasonFlags.unspecified, x509.ReasonFlags.remove_from_crl}
SINCE = day(-1)
COMPROMISE = frozenset([x509.ReasonFlags.key_compromise])


def place(name):
    """It is only compared, and never fetched."""
    return [x509.UniformResourceIdentifier(f"urn:test:{name}")]


def scope(point=None, people=False, authorities=False, reasons=None, indirect=False):
    return [x509.IssuingDistributionPoint(point and place(point), None, people, authorities, reasons, indirect, False)]


PEOPLE, AUTHORITIES = scope(people=True), scope(authorities=True)


def numbered(number, base=None):
    """A list, or a delta list on `base`."""
    return [x509.CRLNumber(number), x509.DeltaCRLIndicator(base) if base else x509.FreshestCRL([x509.DistributionPoint(place("delta"), None, None, None)])]


def entry(signer, reason, *issuer):
    return (signer.public.serial_number, SINCE, reason, *issuer)


def trust(service, *authorities):
    (file := service.folder / "trusted.pem").write_bytes(b"".join(each.certificate.read_bytes() for each in authorities))
    service.cluster.ok("settings", "set", "eps-authorities", file)
    service.cluster.ok("settings", "set", "eps-revocation-lists", service.lists)
    until("the lists", lambda: service.has_metric(r"list_expiry_timestamp_seconds\S+ [1-9]"))
    return file


def reads(service):
    return [node.log_tail(100_000).count("read EPS's revocation lists") for node in service.cluster.nodes]


def replace(service, *lists):
    """Returns once every member has read them."""
    before = reads(service)
    service.publish(b"".join(lists))
    until("the lists", lambda: all(new > old for new, old in zip(reads(service), before, strict=True)))


def stored(cluster, keyspace):
    """`BASE.N` names a partition."""
    name, _, partition = keyspace.partition(".")
    client = etcd.Client(cluster.nodes[0].endpoint, name)
    client.metadata += [("spine-partition", partition)] if partition else []
    found = {kv["key"]: kv["value"] for kv in client.all(b"$revoked/", b"$revoked0")}
    client.close()
    return found


def generated(chance, name, root, delegate, key):
    """An authority, its prescribers, and some of its lists."""
    authority = Authority.create(root.key.parent, name, root)
    layout = ["whole", "kinds", "points", "reasons", "indirect"][int(name) % 5]
    scopes = {"whole": [[]], "kinds": [PEOPLE, AUTHORITIES], "points": [scope("0"), scope("1")],
              "reasons": [scope(reasons=COMPROMISE), scope(reasons=REASONS - COMPROMISE)], "indirect": [scope(name, indirect=True)]}[layout]
    # OpenSSL 3.0 takes a delta list for some reasons as a complete one.
    has_delta = layout != "reasons" and chance.random() < 0.6
    bases, deltas, signers = [[] for _ in scopes], [[] for _ in scopes], []
    histories = [(None, None), ("keyCompromise", None), ("superseded", None), ("certificateHold", None)]
    for index, (first, then) in enumerate(histories + [("certificateHold", "removeFromCRL"), (None, "keyCompromise")] * has_delta):
        at = {"points": chance.randrange(2), "reasons": int(first != "keyCompromise")}.get(layout, 0)
        point = {"points": x509.DistributionPoint(place(at), None, None, None),
                 "indirect": x509.DistributionPoint(place(name), None, None, [x509.DirectoryName(delegate.public.subject)])}.get(layout)
        signers.append(authority.issue(f"555000000002_{name}.{index}", private=key, extensions=[x509.CRLDistributionPoints([point])] if point else []))
        for entries, reason in ((bases, first), (deltas, then)):
            entries[at] += [entry(signers[-1], reason, *[authority] * (layout == "indirect"))] if reason else []
    publisher, lists = delegate if layout == "indirect" else authority, []
    for extensions, base, delta in zip(scopes, bases, deltas, strict=True):
        if chance.random() < 0.7:
            is_overdue = not has_delta and chance.random() < 0.4
            lists.append(publisher.revocation_list(base, (-1, -0.5 if is_overdue else 9), extensions + numbered(1)))
            lists += [publisher.revocation_list(delta, (-0.5, 9), extensions + numbered(2, base=1))] * has_delta
    return authority, signers, lists


@pytest.mark.parametrize("number", [1, *(pytest.param(each, marks=pytest.mark.full) for each in range(2, 8))])
def test_verdicts_are_those_of_openssl(clusters, folder, number):
    service, chance = Service(clusters.serving(nodes=1), folder / "keys"), random.Random(number)
    root = service.authority
    delegate = Authority.create(service.folder, "delegate", root)
    made = [generated(chance, str(name), root, delegate, service.signer.private) for name in range(15)]
    service.publish(b"".join([root.revocation_list(), *(each for _, _, lists in made for each in lists)]))
    trusted = trust(service, root, delegate, *(authority for authority, _, _ in made))
    expected, found = {}, {}
    for signer in (each for _, signers, _ in made for each in signers):
        oracle = subprocess.run(["openssl", "verify", "-crl_check", "-extended_crl", "-use_deltas", "-CAfile", trusted, "-untrusted", trusted,
                                 "-CRLfile", service.lists / "list", signer.certificate], capture_output=True, text=True, check=False)
        for verdicts, text, words in (
                (expected, oracle.stderr, ["certificate revoked", "unable to get certificate CRL|different CRL scope", "CRL has expired"]),
                (found, service.order(signer)[1], [REVOKED, UNCOVERED, "current revocation list"])):
            matches = (name for name, each in zip(["revoked", "uncovered", "overdue"], words, strict=True)
                       if any(part.lower() in text.lower() for part in each.split("|")))
            verdicts[signer.certificate.stem] = next(matches, text or "good")
    assert found == expected
    assert {"good", "revoked", "uncovered"} <= set(expected.values()) <= {"good", "revoked", "uncovered", "overdue"}


@pytest.mark.parametrize("nodes", [1, pytest.param(3, marks=pytest.mark.full)])
def test_revocations_outlive_their_lists(clusters, spinectl, folder, nodes):
    service = Service(clusters.serving(nodes=nodes), folder / "keys")
    authority, cluster, base = service.authority, service.cluster, "fhir"
    if nodes > 1:
        cluster.ok("keyspace", "create", "fhir-eps", "--partitions", 2, "--replicas", 1)
        service.set("eps-base", "fhir-eps")
        service.use(cluster)
        base = "fhir-eps.1"
    stolen, lent, lost = (authority.issue(f"555000000002_{name}", private=service.signer.private) for name in ("Stolen", "Lent", "Lost"))
    branch = Authority.create(service.folder, "branch", authority)
    others = authority.revocation_list(extensions=AUTHORITIES) + branch.revocation_list()

    def people(number, *entries, base=None, issued=None):
        return authority.revocation_list(entries, (issued or number / 100 - 1, 9), PEOPLE + numbered(number, base))

    def refused(signer):
        until("the refusal", lambda: REVOKED in service.order(signer)[1])

    def accepted(signer):
        until("the acceptance", lambda: service.order(signer)[1] == "")

    def is_copied():
        return stored(cluster, base) == stored(cluster, "system") != {}

    service.publish(others + people(1))
    trust(service, authority, branch)
    archive = ["--repository", folder / "repository", "--identity", folder / "identity"]
    signer = cluster.json("backup", "enable", *archive[:2], "--recipient", backups.make_identity(archive[3]), "--archive-interval", "1s")["signer"]
    waiting, _ = service.order(stolen)
    backups.wait_archived(spinectl, cluster)
    before = backups.now()

    with check("a delta list lifts a hold, but not a revocation"):
        replace(service, others, holding := people(2, entry(stolen, "keyCompromise"), entry(lent, "certificateHold"), entry(lost, "certificateHold")))
        refused(lent)
        replace(service, others, holding, people(3, entry(lent, "removeFromCRL"), entry(stolen, "removeFromCRL"), base=2))
        accepted(lent)
        service.fails(waiting, REVOKED)
    with check("after a restart, an older list neither brings a hold back nor lifts one"):
        until("the copy", lambda: len(stored(cluster, "system")) == 3 and is_copied())
        for old in (holding, people(1)):
            cluster.kill()
            service.publish(others + old)
            service.use(cluster.serve())
            accepted(lent)
            refused(lost)
            service.fails(waiting, REVOKED)
    with check("a complete list that omits both lifts the hold and leaves the revocation, and only that is written"):
        earlier = stored(cluster, "system")
        replace(service, others, people(4))
        accepted(lost)
        service.fails(waiting, REVOKED)
        until("the copy", lambda: len(stored(cluster, "system")) == 4 and is_copied())
        assert [len(value) < 50 for key, value in stored(cluster, "system").items() if key not in earlier] == [True]
    with check("a list that drops the hold of an expired certificate does not lift it"):
        expiring = authority.issue("555000000002_Expiring", days=(-9, 1), private=service.signer.private)
        replace(service, others, people(5, entry(expiring, "certificateHold")))
        refused(expiring)
        replace(service, others, people(6, issued=2))
        until("the copy", lambda: len(stored(cluster, "system")) == 6 and is_copied())
        assert REVOKED in service.order(expiring)[1]
    with check("without the list for people, a stolen card is refused, others get a warning, and doctor fails"):
        assert "no revocation list covers" not in cluster.run("doctor").stdout
        cluster.kill()
        service.publish(others)
        service.use(cluster.serve())
        assert 'no revocation list covers some certificates that "authority" issues to people' in cluster.run("doctor").stdout
        service.fails(waiting, REVOKED)
        honest, said = service.order()
        assert UNCOVERED in said and UNCOVERED in service.passes(honest)
        assert UNCOVERED in service.eps.send(honest.dispense("FA123")).text
    with check("a revert leaves the revocations"):
        end = backups.now()
        backups.wait_archived(spinectl, cluster)
        cluster.ok("backup", "revert", *archive, "--from", before, "--to", end)
        assert is_copied()
        service.fails(waiting, REVOKED)
    with check("a restore to a moment before the revocation has it, without any list"):
        backups.wait_archived(spinectl, cluster)
        kept = stored(cluster, "system")
        cluster.kill()
        restored = clusters.new(nodes=1)
        spinectl.ok("backup", "restore", *archive[1:], "--to-time", before, "--data-dir", restored.nodes[0].data)
        service.use(restored.serve())
        service.fails(waiting, REVOKED, is_restored=True)
        assert stored(restored, "system") == kept
        service.set("eps-revocation-lists", "")
        service.fails(waiting, REVOKED, is_restored=True)
    with check("an operator can set a stored revocation aside, but not one that a list in use has"):
        restored.refuses("settings", "set", "eps-reinstated", "stolen", saying="hexadecimal")
        service.set("eps-reinstated", f"{stolen.public.serial_number:X}")
        accepted(stolen)
        service.publish(others + people(7, entry(stolen, "keyCompromise")))
        service.set("eps-revocation-lists", service.lists)
        refused(stolen)
    if nodes > 1:
        with check("a recovery into a running cluster reconciles, and has the revocations"):
            restored.kill()
            service.publish(others + people(8))
            new, plan = clusters.serving(nodes=1), folder / "incident"
            planned = new.json("recover", "plan", plan, *archive, "--signer", signer, "--new-repository", folder / "next", "--to-time", before)
            printed = new.ok("recover", "run", plan, *archive[2:], "--plan", planned["planSha256"])
            # The revert above has undone ten honest prescriptions, whose marks the restore keeps.
            assert printed.splitlines()[-1] == "recovered, but 10 records may still be wrong"
            service.use(new)
            service.fails(waiting, REVOKED, is_restored=True)
            assert stored(new, "system") == kept


def test_a_bad_file_does_not_hide_the_revocations_of_the_others(clusters, folder):
    service = Service(clusters.serving(nodes=1), folder / "keys")
    authority, revoked = service.authority, []
    service.publish(authority.revocation_list())
    trust(service, authority)
    namesake = Authority.create(folder / "namesake").revocation_list()
    for name, beside, within in [("download", b"<html>404</html>", b""), ("folder", None, b""), ("list", b"", namesake)]:
        (service.lists / name).mkdir() if beside is None else service.publish(beside, name)
        signer = authority.issue(f"555000000002_{name}", private=service.signer.private)
        revoked.append(entry(signer, "keyCompromise"))
        service.publish(within + authority.revocation_list(revoked))
        until(f"the refusal beside {name}", lambda signer=signer: REVOKED in service.order(signer)[1])
        until("the metric", lambda: service.has_metric("\nspine_eps_revocation_lists_failing 1"))
    service.cluster.refuses("settings", "set", "eps-revocation-lists", f"{service.lists}/", saying="download")


@pytest.mark.full
def test_a_member_stores_them_and_a_client_cannot(clusters, folder):
    service = Service(clusters.serving(nodes=1), folder / "keys")
    cluster, authority = service.cluster, service.authority
    service.publish(authority.revocation_list([entry(service.signer, "keyCompromise")], (-1, 9)))
    trust(service, authority)
    assert REVOKED in service.order()[1]
    until("the copy", lambda: stored(cluster, "fhir"))
    with check("a record that a client has written revokes nobody"):
        (key, value), = stored(cluster, "fhir").items()
        secured = clusters.serving(SecuredCluster, nodes=1, tls=False)
        secured.enable_access_control({}, limits=False, two_person=False)
        for right in ("spine/restricted", "spine/override"):
            secured.ctl("root").ok("role", "add", right, *secured.connection)
            secured.ctl("root").ok("user", "grant-role", "root", right, *secured.connection)
        client = auth.connect(secured.nodes[0].endpoint, secured.login("root"), "fhir")
        client.put(key, value, PATIENCE)
        client.close()
        secured.ctl("root").ok("settings", "set", "eps-authorities", authority.certificate, *secured.connection)
        until("the log", lambda: "a client wrote it" in secured.nodes[0].log_tail(1000))
        assert b"\nspine_eps_revocations 0\n" in secured.get(f"{secured.nodes[0].client}/metrics", PATIENCE)
