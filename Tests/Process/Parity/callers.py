"""Every kind of caller, and the headers by which it identifies itself."""

import functools
import random
import time

from lib import pointers
from Security.fhir_access_test import AUDIENCE, token

PRACTICES, PHARMACIES = (pointers.OURS, pointers.THEIRS), ("FA123", "FB456")
SERVICE_BASES = {service: f"fhir-{service}" for service in ("pds", "eps", "scr", "nrl")}
AUDIENCES = [AUDIENCE, *(f"{AUDIENCE}/{base}" for base in SERVICE_BASES.values())]
EVERY_SERVICE = (f"spine/pds.worker spine/eps.tracker spine/scr.writer spine/eps.prescriber:{PRACTICES[0]} "
                 f"spine/eps.dispenser:{PHARMACIES[0]} spine/nrl.producer:{PRACTICES[0]} spine/nrl.consumer:{PRACTICES[0]}")

SCOPES = {
    **{name: f"spine/{name}" for name in (
        "pds.worker", "pds.application", "pds.patient", "pds.subscriber", "eps.tracker", "scr.reader", "scr.writer",
        "scr.application", *(f"eps.dispenser:{code}" for code in PHARMACIES),
        *(f"{role}:{code}" for role in ("eps.prescriber", "nrl.producer", "nrl.consumer") for code in PRACTICES))},
    "consumer-of-one-type": f"spine/nrl.consumer:{PRACTICES[0]}?type={pointers.CRISIS_PLAN}",
    "services-restricted": f"{EVERY_SERVICE} spine/restricted",
    "services-emergency": f"{EVERY_SERVICE} spine/emergency",
    "administrator": "system/*.cruds",
    "administrator-override": "system/*.cruds spine/override",
    "system-reader": "system/*.rs",
    "user": "user/*.cruds",
    "user-restricted": "user/*.cruds spine/restricted",
    "user-emergency": "user/*.read spine/emergency",
    "user-filtered": "user/Patient.r user/Observation.crs?code=http://loinc.org|29463-7",
    "patient": "patient/*.cruds",
    "patient-reader": "patient/Patient.r patient/Observation.rs",
    "no-scope": "openid spine/pds"}
# The users of the cluster, and their roles. `reader` and `writer` have key permissions.
USERS = {"root": ["root"], "supplier": EVERY_SERVICE.split(), "reader": ["reader"], "writer": ["writer", "spine/restricted"]}
# The claims that make an otherwise almighty token invalid.
WRONG_CLAIMS = {"expired": {"exp": 1_700_000_000}, "early": {"nbf": 4_000_000_000}, "other-audience": {"aud": "urn:example"},
                "other-issuer": {"iss": "urn:example"}, "no-subject": {"sub": None}}
NOT_TOKENS = {"nobody": None, "nonsense": "Bearer nonsense", "empty": "Bearer", "basic": "Basic cm9vdDpyb290"}
ALL = [*SCOPES, *USERS, *WRONG_CLAIMS, *NOT_TOKENS, "wrong-signature"]
# The audit log lists only the first 100 denials of an actor, so each scope has several.
SUBJECTS = 3
REASONS = ("unconscious on arrival", "Zoë: 100% unresponsive") * 3 + ("x", None, None)


@functools.cache
def jwt(name: str, subject: int = 0, patient: str | None = None) -> str:
    claims = {"sub": f"{name}-{subject}", "aud": AUDIENCES, "exp": int(time.time()) + 86_400, "patient": patient,
              "scope": SCOPES.get(name, f"{EVERY_SERVICE} system/*.cruds")}
    if subject:
        claims |= {"client_id": "triage", "name": "Siân O'Neill", "fhirUser": "Practitioner/gp", "selected_roleid": "555000000001"}
    return str(token("p256", "ES256", **claims | WRONG_CLAIMS.get(name, {})))


def headers(name: str, patient: str, logins: dict[str, str], chance: random.Random) -> dict[str, str | None]:
    """`patient` is the claim of a patient's token, and `logins` has the token of each user."""
    if name in NOT_TOKENS:
        return {"Authorization": NOT_TOKENS[name]}
    if name in USERS:
        bearer = logins.get(name, "unused")
    elif name == "wrong-signature":
        bearer = f"{jwt('administrator').rpartition('.')[0]}.{jwt('user').rpartition('.')[2]}"
    else:
        bearer = jwt(name, chance.randrange(SUBJECTS), patient if "patient" in name else None)
    return {"Authorization": f"Bearer {bearer}", "X-Emergency-Reason": chance.choice(REASONS) if "emergency" in name else None}
