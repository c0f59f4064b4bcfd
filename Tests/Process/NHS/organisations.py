"""Rows in the layout of ODS's files, and a client of the directory."""

import csv
import io
from contextlib import closing

from lib.fhir import Server
from NHS import served
from NHS.clients import Response

MOUNT = "/organisation-data-terminology-api"
HEADER = ["Organisation Code", "Name", "National Grouping", "High Level Health Geography", *(f"Address Line {n}" for n in range(1, 6)),
          "Postcode", "Open Date", "Close Date", "Status Code", "Organisation Sub-Type Code", "Commissioner", "Join Provider/Purchaser Date",
          "Left Provider/Purchaser Date", "Contact Telephone Number", "Null", "Null", "Null", "Amended Record Indicator", "Null",
          "Provider/Purchaser", "Null", "Prescribing Setting", "Null"]


def row(code, name=None, status="ACTIVE", closed="", town="LEEDS", postcode="LS1 6AE", parent="15F", role=None, opened="20100401"):
    """Of edispensary for a code of five characters, and otherwise of epraccur."""
    subtype, setting = (role or "RO182", "") if len(code) == 5 else ("B", role or "RO76")
    return [code, name or f"SITE {code}", "Y63", "QWO", "1 MILL LANE, REAR", "", "", town, "", postcode, opened, closed, status, subtype,
            parent, opened, closed, "01134960000", "", "", "", "0", "", "RR8", "", setting, ""]


def text(rows, quoting=csv.QUOTE_ALL, **dialect):
    out = io.StringIO()
    csv.writer(out, quoting=quoting, **dialect).writerows(rows)
    return out.getvalue()


class Directory:
    def __init__(self, node, token=None):
        self.root, self.token = node.fhir.rpartition("/")[0] + MOUNT, token

    def request(self, method, api, path="", body=None):
        with closing(Server(f"{self.root}/{api}", token=self.token)) as server:
            answer = server.request(method, path, body)
        assert not served.violations(f"{self.root}/{api}", method, path, body, {}, answer)
        return Response(("ods", path), answer.status, answer.headers, answer.body.decode())

    def load(self, rows, **options):
        return self.request("POST", "lists", body={"csv": text(rows)} | options)

    def get(self, path):
        return self.request("GET", "fhir", path)

    def name(self, code):
        return self.get(f"Organization/{code}").json.get("name")

    def ids(self, path):
        """Of all pages."""
        bundle = self.get(path).ok().json
        rest = [self.ids(link["url"].removeprefix(f"{self.root}/fhir/")) for link in bundle["link"] if link["relation"] == "next"]
        return [entry["resource"]["id"] for entry in bundle.get("entry", [])] + (rest[0] if rest else [])
