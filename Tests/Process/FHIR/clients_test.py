"""PyPI's `fhirclient` and `fhirpy`, unchanged, against a node with strict handling."""

from contextlib import contextmanager

# It needs the system's urllib3, and the libraries bring a newer one.
import boto3  # noqa: F401
import pytest
from FHIR import documents_test as documents
from FHIR.packages import require_packages
from Harness.calls import eventually
from Harness.checks import check
from Harness.cluster import BASES
from lib import fhir
from lib.cluster import HOST

pytestmark = pytest.mark.online

REQUIREMENTS = ("fhirclient==4.4.0", "fhirpy==2.3.1")
SECONDS = 60
MRN = "urn:example:mrn"
minio = documents.minio
PLACEHOLDER = "urn:uuid:0e5a7c1e-3f0b-4a47-9a0c-6f1f0d2b8a11"


@contextmanager
def raises(kind, text=""):
    try:
        yield
    except kind as error:
        response = getattr(error, "response", None)
        message = str(error) if response is None else f"{response.status_code} {response.text}"
        assert text in message, message
    else:
        raise AssertionError(f"no {kind.__name__}")


def admission(family):
    """A transaction of a new patient and five weights, from 2020 to 2024."""
    weights = [{"resourceType": "Observation", "status": "final", "subject": {"reference": PLACEHOLDER},
                "code": {"coding": [{"system": "http://loinc.org", "code": "29463-7"}]},
                "effectiveDateTime": f"{2020 + i}-06-01", "valueQuantity": {"value": 70.5 + i, "unit": "kg"}}
               for i in range(5)]
    return {"resourceType": "Bundle", "type": "transaction", "entry": [
        {"fullUrl": PLACEHOLDER, "resource": {"resourceType": "Patient", "name": [{"family": family}]},
         "request": {"method": "POST", "url": "Patient"}},
        *({"resource": weight, "request": {"method": "POST", "url": "Observation"}} for weight in weights)]}


@pytest.fixture(scope="module", params=BASES)
def cluster(module_clusters, request):
    """Also makes the libraries importable."""
    with pytest.MonkeyPatch.context() as patch:
        patch.syspath_prepend(require_packages(*REQUIREMENTS))
        patch.setenv("no_proxy", HOST)
        yield module_clusters.serving(nodes=1, flags=["--fhir-handling", "strict"]).use_base(request.param)


def test_fhirclient_works_unchanged(cluster):
    """Its models are strict: a response with an unknown or missing element raises."""
    from fhirclient.models.bundle import Bundle
    from fhirclient.models.observation import Observation
    from fhirclient.models.operationoutcome import OperationOutcome
    from fhirclient.models.patient import Patient
    from fhirclient.server import FHIRNotFoundException, FHIRServer
    from requests import HTTPError

    server = FHIRServer(None, cluster.nodes[0].fhir)
    with check("fhirclient: parses the CapabilityStatement"):
        statement = server.capabilityStatement
        resources = {resource.type: resource for resource in statement.rest[0].resource}
        assert statement.fhirVersion == "4.0.1"
        assert {"patient", "code", "date"} <= {parameter.name for parameter in resources["Observation"].searchParam}
    with check("fhirclient: create, read, update, history and delete"):
        created = Patient({"name": [{"family": "Núñez"}], "birthDate": "1984-01-31"}).create(server)
        patient = Patient.read(created["id"], server)
        assert patient.as_json() == created
        patient.active = True
        assert patient.update()["meta"]["versionId"] != created["meta"]["versionId"]
        assert Patient.read(patient.id, server).active is True
        patient.delete()
        with raises(HTTPError, "410"):
            Patient.read(patient.id, server)
        history = Bundle.read_from(f"Patient/{patient.id}/_history", server)
        assert [entry.request.method for entry in history.entry] == ["DELETE", "PUT", "POST"]
    with check("fhirclient: transaction"):
        response = Bundle(Bundle(admission("Garside")).create(server))
        assert [entry.response.status[:3] for entry in response.entry] == ["201"] * 6
    garside = {"subject:Patient.family": "garside"}
    with check("fhirclient: chained search, sorted, in pages"):
        search = Observation.where({**garside, "_sort": "-date", "_count": "2"})
        assert [len(page.entry) for page in search.perform_iter(server)] == [2, 2, 1]
        assert [weight.effectiveDateTime.date.year for weight in search.perform_resources_iter(server)] == [
            2024, 2023, 2022, 2021, 2020]
    with check("fhirclient: count, with a date prefix"):
        assert Observation.where({**garside, "date": "ge2022", "_summary": "count"}).perform(server).total == 3
    with check("fhirclient: include and reverse include"):
        found = Observation.where({**garside, "date": "2020"}).include("subject").perform_resources_iter(server)
        assert [type(resource) for resource in found] == [Observation, Patient]
        search = Patient.where({"family": "garside"}).include("subject", Observation, reverse=True)
        found = search.perform_resources_iter(server)
        assert [type(resource) for resource in found] == [Patient] + [Observation] * 5
    with check("fhirclient: errors and warnings"):
        with raises(FHIRNotFoundException):
            Patient.read("nobody", server)
        with raises(HTTPError, "Patient.gender"):
            Patient({"gender": "F"}).create(server)
        with raises(HTTPError, "Did you mean 'patient'?"):
            Observation.where({"patinet": "x"}).perform(server)
        search = Patient.where({"family": "nobody", "shoe-size": "9"})
        with raises(HTTPError, "shoe-size"):
            search.perform(server)
        server.session.headers["Prefer"] = "handling=lenient"
        found = list(search.perform_resources_iter(server))
        assert [type(resource) for resource in found] == [OperationOutcome]


def test_fhirpy_works_unchanged(cluster):
    from fhirpy import SyncFHIRClient
    from fhirpy.base.exceptions import MultipleResourcesFound, OperationOutcome, ResourceNotFound

    base = cluster.nodes[0].fhir
    client = SyncFHIRClient(base, requests_config={"timeout": SECONDS})
    patients, weights = client.resources("Patient"), client.resources("Observation")
    with check("fhirpy: reads the CapabilityStatement"):
        assert client.execute("metadata", method="get").fhirVersion == "4.0.1"
    with check("fhirpy: create, read, update and delete"):
        patient = client.resource("Patient", name=[{"family": "O'Neill"}])
        patient.save()
        patient["birthDate"] = "1951-11-02"
        patient.save()
        assert client.reference("Patient", patient.id).to_resource().serialize() == patient.serialize()
        assert patients.search(family="o'neill", birthdate__lt="1960").get().id == patient.id
        patient.delete()
        with raises(ResourceNotFound):
            patient.refresh()
    with check("fhirpy: transaction"):
        response = client.execute("", data=admission("Okoro"))
        assert [entry.response.status[:3] for entry in response.entry] == ["201"] * 6
    okoro = weights.search(subject__Patient__family="okoro")
    with check("fhirpy: chained search, sorted, in pages"):
        assert len(okoro.limit(2).fetch()) == 2
        assert [weight.valueQuantity.value for weight in okoro.sort("-date").limit(2)] == [74.5, 73.5, 72.5, 71.5, 70.5]
        assert okoro.first().subject.to_resource().name[0].family == "Okoro"
    with check("fhirpy: count"):
        assert (okoro.count(), okoro.search(date__ge="2023").count()) == (5, 2)
    with check("fhirpy: include, reverse include, has and elements"):
        entries = okoro.search(date="2020").include("Observation", "subject").fetch_raw().entry
        assert [entry.resource.resourceType for entry in entries] == ["Observation", "Patient"]
        named = patients.search(family="okoro")
        assert len(named.revinclude("Observation", "subject").fetch_raw().entry) == 6
        assert [named.has("Observation", "patient", date=year).count() for year in ("2020", "2019")] == [1, 0]
        assert "valueQuantity" not in okoro.elements("status").first()
    with check("fhirpy: saving a resource that was read with elements() is rejected"):
        with raises(OperationOutcome, "SUBSETTED"):
            okoro.elements("status").first().save()
        assert all("valueQuantity" in weight for weight in okoro)
    numbered = patients.search(identifier=f"{MRN}|7")

    def seven(**elements):
        return client.resource("Patient", identifier=[{"system": MRN, "value": "7"}], **elements)

    with check("fhirpy: get_or_create and conditional update"):
        (first, was_new), (second, was_new_again) = (numbered.get_or_create(seven()) for _ in range(2))
        assert (was_new, was_new_again, second.id) == (True, False, first.id)
        updated, was_new = numbered.update(seven(active=False, gender="other"))
        assert (updated.id, updated.active, was_new) == (first.id, False, False)
    with check("fhirpy: JSON Patch and FHIRPath Patch"):
        path = numbered.get().reference
        patcher = SyncFHIRClient(base, extra_headers={"Content-Type": "application/json-patch+json"},
                                 requests_config={"timeout": SECONDS})
        assert patcher.execute(path, "patch", [{"op": "replace", "path": "/active", "value": True}]).active is True
        client.execute(path, "patch", {"resourceType": "Parameters", "parameter": [{"name": "operation", "part": [
            {"name": "type", "valueCode": "delete"}, {"name": "path", "valueString": "Patient.gender"}]}]})
        assert "gender" not in numbered.get()
    with check("fhirpy: patch() sends a partial resource, which R4 does not define: it is rejected"):
        before = numbered.get()
        with raises(OperationOutcome, "Patch"):
            numbered.get().patch(active=False)
        assert numbered.get().serialize() == before.serialize()
    with check("fhirpy: validation and errors"):
        invalid = client.resource("Patient", birthDate="31/01/1984")
        assert seven().is_valid() and not invalid.is_valid()
        with raises(OperationOutcome, "Patient.birthDate"):
            invalid.save()
        with raises(OperationOutcome, "'date'"):
            weights.search(date="yesterday").fetch()
        seven().save()
        with raises(MultipleResourcesFound):
            numbered.get_or_create(seven())


def test_fhirclient_keeps_content_that_is_in_the_bucket(minio, clusters, monkeypatch):
    """Its models drop `_data`, and so the marker."""
    monkeypatch.syspath_prepend(require_packages(*REQUIREMENTS))
    monkeypatch.setenv("no_proxy", HOST)
    from fhirclient.models.binary import Binary
    from fhirclient.models.documentreference import DocumentReference
    from fhirclient.server import FHIRServer

    made = clusters.serving(nodes=1)
    documents.give_bucket(made, minio, "live")
    plain, server, data = fhir.Server(made.nodes[0].fhir), FHIRServer(None, made.nodes[0].fhir), documents.content(300_000)
    letter = documents.letter("l", data, data[1:])
    documents.attachments(letter)[1]["url"] = "https://example.org/own"
    binary = {"resourceType": "Binary", "id": "l", "contentType": documents.PDF, "data": documents.encoded(data)}
    for model, sent, change in ((DocumentReference, letter, {"docStatus": "final"}), (Binary, binary, {"language": "cy"})):
        path = f"{model.resource_type}/l"
        assert plain.put(path, sent).status == 201
        (found,) = eventually("the search", lambda model=model: model.where({"_id": "l"}).perform_resources(server))
        assert '"data"' not in str(found.as_json()).replace("'", '"')
        found.update_with_json(found.as_json() | change)
        found.update()
        assert documents.read(plain, path) == sent | change
