"""The libFuzzer target for the digests of a request's body, and for a Subscription's extensions."""

import json

INSTRUMENTED = ("JSON", "FHIRServer")
HARNESS = ("Tests/Fuzz/Requests/LibFuzzerEntry.swift", "Tests/Unit/FHIRServerTests/FuzzRequests.swift")


def extensions(*each: tuple[str, str, str | int]) -> dict[str, object]:
    guide = "http://hl7.org/fhir/uv/subscriptions-backport/StructureDefinition/backport-"
    return {"extension": [{"url": guide + name, f"value{kind}": value} for name, kind, value in each]}


SUBSCRIPTION = {
    "_criteria": extensions(("filter-criteria", "String", "Flag?status=active"), ("filter-criteria", "String", "Flag.patient=a")),
    "channel": {"_payload": extensions(("payload-content", "Code", "id-only")),
                **extensions(("heartbeat-period", "UnsignedInt", 30), ("timeout", "UnsignedInt", 90), ("max-count", "PositiveInt", 5))}}

# The position of a target is the first byte of its inputs.
SEEDS = {
    "digest": ["sha-256=:RK/0qy18MlBSVnWgjwz6lZEWjP/lF5HF9bvEF8FabDg=:", 'md5=:AAAA:;a="b,c", sha-512=:AAAA:'],
    "subscription": [json.dumps(SUBSCRIPTION, separators=(",", ":"))],
}
