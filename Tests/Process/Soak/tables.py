"""Views of SQL on FHIR, run at another member than the write before them."""

from FHIR.views import columns, view

from .deployment import CARE_BASE
from .rest import REST
from .waiting import Failure

PARTS = 3


def tabulate(root: REST, turn: int) -> None:
    """A view shows all of a transaction that has returned, and each resource once."""
    entries = [{"request": {"method": "PUT", "url": f"Substance/tabled-{turn}-{part}", "ifNoneMatch": "*"},
                "resource": {"resourceType": "Substance", "id": f"tabled-{turn}-{part}", "code": {"text": str(turn)}}} for part in range(PARTS)]
    root.request("POST", f"/{CARE_BASE}/", (200, 412), {"resourceType": "Bundle", "type": "transaction", "entry": entries})
    table = view("Substance", columns(id="getResourceKey()"), where=[{"path": f"code.text = '{turn}'"}])
    rows = root.request("POST", f"/{CARE_BASE}/$sql-run", body=table, headers={"Accept": "application/json"})
    if sorted(row["id"] for row in rows) != [entry["resource"]["id"] for entry in entries]:
        raise Failure(f"after the transaction of turn {turn}, a view has the rows {rows}")
