"""A supplier's client of EPS, written from the published OpenAPI descriptions alone.

Its paths, headers and messages come from them. It uses none of this project's modules.
"""

import base64
import functools
import http.client
import json
import re
import subprocess
import uuid
from contextlib import closing
from datetime import UTC, datetime
from pathlib import Path
from urllib.parse import urlsplit

import yaml

FOLDER = Path(__file__).resolve().parents[4] / "shared/nhs/eps-api"
PREPARE, ORDER, CANCEL = "prepare-prescription", "send-prescription-order-message", "send-prescription-order-update-message"
DISPENSE, CLAIM = "send-dispense-notification-message", "send-dispense-claim-message"
# Of the examples.
PRACTICE, PHARMACY, PRESCRIBER = "A83008", "VNE51", "555086689106"


@functools.cache
def operations():
    """The base path, the route, the required headers and the examples of each, by operationId."""
    found = {}
    for file in FOLDER.glob("*.yaml"):
        description = yaml.load(file.read_text(), yaml.CSafeLoader)
        for route, methods in description["paths"].items():
            if "requestBody" in (post := methods.get("post", {})):
                headers = [description["components"]["parameters"][each["$ref"].rpartition("/")[2]] for each in post["parameters"]]
                found[post["operationId"]] = (urlsplit(description["servers"][0]["url"]).path, route.partition("#")[0],
                                              [each["name"] for each in headers if each.get("required")],
                                              post["requestBody"]["content"]["application/fhir+json"]["examples"])
    return found


def entries(bundle, kind):
    return [entry for entry in bundle["entry"] if entry["resource"]["resourceType"] == kind]


class Supplier:
    """Sends the messages of one new prescription. `base` replaces the descriptions' base paths."""

    def __init__(self, origin, token="none", base=None):
        self.address, self.token, self.base = urlsplit(origin).netloc, token, base
        digits = uuid.uuid4().hex.upper()
        stem = f"{digits[:6]}-{PRACTICE}-{digits[6:11]}"
        total = sum(int(character, 36) << 17 - place for place, character in enumerate(stem.replace("-", "")))
        self.id = stem + "0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZ+"[(1 - total) % 37]

    def message(self, operation, example="acute-primary"):
        return self.adapted((FOLDER / operations()[operation][3][example]["value"]["$ref"]).read_text())

    def adapted(self, text):
        """An example, for this prescription and today."""
        text = re.sub(rf"\w{{6}}-{PRACTICE}-[\w+]{{6}}", self.id, text).replace("VNFKT", PHARMACY).replace("5839945242", "9449304130")
        return json.loads(re.sub(r'"202\d-\d\d-\d\d(T[^"]*)?"', lambda date: f'"{datetime.now(UTC):%Y-%m-%d}{"T00:00:00Z" if date[1] else ""}"', text))

    def post(self, operation, body):
        base, route, required, _ = operations()[operation]
        values = {"Authorization": f"Bearer {self.token}", "X-Request-ID": str(uuid.uuid4()), "NHSD-Session-URID": "200102238987"}
        with closing(http.client.HTTPConnection(self.address, timeout=60)) as connection:
            connection.request("POST", (self.base or base) + route, json.dumps(body),
                               {name: values[name] for name in required} | {"Content-Type": "application/fhir+json"})
            response = connection.getresponse()
            return response.status, json.load(response)

    def send(self, operation, message="acute-primary", status=200):
        """`message` is a body, or the name of an example."""
        found, body = self.post(operation, self.message(operation, message) if isinstance(message, str) else message)
        assert found == status, (operation, body)
        return body

    def completing(self, operation, example, release):
        """A notification or claim for the released issue, with nothing owed."""
        order = release["parameter"][0]["resource"]["entry"][0]["resource"]
        counts = {each["url"]: each for basis in order["entry"][1]["resource"].get("basedOn", []) for each in basis["extension"]}

        def filled(element):
            match element.get("system", "").rpartition("/")[2], element.get("code"):
                case "EPS-task-business-status", _:
                    return element | {"code": "0006", "display": "Dispensed"}
                case "medicationdispense-type", "0004":
                    return element | {"code": "0002", "display": "Item not dispensed"}
            return counts.get(element.get("url"), element)

        return json.loads(json.dumps(self.message(operation, example)), object_hook=filled)

    def signed(self, order, key, certificate):
        """Signs what `$prepare` returns, without reading it."""
        digest, timestamp, algorithm = (each["valueString"] for each in self.send(PREPARE, order)["parameter"])
        info = base64.b64decode(digest)
        value = subprocess.run(["openssl", "dgst", {"RS1": "-sha1", "RS256": "-sha256"}[algorithm], "-sign", key],
                               input=info, capture_output=True, check=True).stdout
        xml = (f'<Signature xmlns="http://www.w3.org/2000/09/xmldsig#">{info.decode()}'
               f"<SignatureValue>{base64.b64encode(value).decode()}</SignatureValue><KeyInfo><X509Data>"
               f"<X509Certificate>{certificate.read_text().split('-----')[2]}</X509Certificate></X509Data></KeyInfo></Signature>")
        provenance, = entries(self.message(ORDER), "Provenance")
        provenance["resource"]["signature"][0].update(when=timestamp, data=base64.b64encode(xml.encode()).decode())
        return order | {"entry": [*order["entry"], provenance]}
