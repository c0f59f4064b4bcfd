"""Takes out of both responses the notices about a doubtful patient, which 0.5.0 lacks on some routes or words differently."""

import json
import re
from dataclasses import replace
from typing import Any

from Parity.wire import Response

NOTICE = re.compile("This NHS number has been invalidated|not compared with PDS|Check that they are one person"
                    "|do not match PDS's record|may be a twin's")
# The advice in the refusal of a cross-origin request, which 0.5.0 gives only at the FHIR port; and the hosts that only this release knows.
REWORDED = re.compile(rb"\. (For FHIR, a|A) web application's origin belongs in --fhir-cors-origins|(?<=or a host of )a listen URL, ")


def _is_notice(item: Any) -> bool:
    """A tag, an issue, a section of a summary, or an entry with such an issue."""
    if not isinstance(item, dict):
        return False
    resource = item.get("resource")
    is_outcome = "name" not in item and isinstance(resource, dict) and resource.get("resourceType") == "OperationOutcome"
    return bool((is_outcome or item.keys() & {"display", "severity", "title"}) and NOTICE.search(json.dumps(item)))


def _stripped(value: Any) -> Any:
    if isinstance(value, list):
        return [_stripped(item) for item in value if not _is_notice(item)]
    if isinstance(value, dict):
        members = ((name, _stripped(member)) for name, member in value.items())
        return {name: member for name, member in members if member not in ([], {}, {"resourceType": "OperationOutcome"})}
    return value


def has_notice(response: Response) -> bool:
    return bool(NOTICE.search(response.body.decode("latin-1") + response.header("warning")))


def have_same_size(one: Response, other: Response) -> bool:
    """Other ids and times compress differently."""
    encodings = one.header("content-encoding"), other.header("content-encoding")
    return encodings == ("gzip", "gzip") or (encodings[0], one.header("content-length")) == (encodings[1], other.header("content-length"))


def without_size(response: Response, *others: str) -> Response:
    """Only a body above some size is compressed."""
    return replace(response, headers={name: values for name, values in response.headers.items()
                                      if name not in ("content-length", "content-encoding", *others)})


def without_notices(old: Response, new: Response) -> tuple[Response, Response]:
    if REWORDED.search(new.body):
        first, second = (without_size(replace(each, body=REWORDED.sub(b"", each.body))) for each in (old, new))
        return first, second
    # 0.5.0 also warns of a merge where a name or a gender is merely incomplete.
    if not has_notice(new) and b"Check that they are one person" not in old.body:
        return old, new
    try:
        bodies = [json.dumps(_stripped(json.loads(each.body, parse_float=str))).encode() for each in (old, new)]
    except ValueError:
        # XML, or no body. A record with a notice never gives 304.
        return (replace(old, body=b"", headers={}),) * 2
    first, second = (without_size(replace(each, body=body), "warning") for each, body in zip((old, new), bodies, strict=True))
    return first, second
