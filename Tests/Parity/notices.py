"""Takes out of both responses the notices about a doubtful patient, which 0.4.0 lacks or has only in a header, and the new routes."""

import json
import re
from dataclasses import replace
from typing import Any

from Parity.wire import Response

NOTICE = re.compile("This NHS number has been invalidated|do not match PDS's record|may be a twin's|not compared with PDS"
                    "|Nothing was marked for review")

# A 404 lists the routes.
NEW_ROUTES = re.compile(rb"(/Task/\$free|/prescription-exceptions), ")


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
        return {name: member for name, member in members if member not in ([], {})}
    return value


def without_notices(old: Response, new: Response) -> tuple[Response, Response]:
    # 0.4.0 has no ranges, so it does not expose their headers.
    new = replace(new, headers={name: type(values)(value.removesuffix(", Accept-Ranges, Content-Range") for value in values)
                                if name == "access-control-expose-headers" else values for name, values in new.headers.items()})
    if new.status == 404:
        old, new = (replace(each, body=NEW_ROUTES.sub(b"", each.body), headers={
            name: values for name, values in each.headers.items() if name != "content-length"}) for each in (old, new))
    if not NOTICE.search(new.body.decode("latin-1") + new.header("warning")):
        return old, new
    try:
        bodies = [json.dumps(_stripped(json.loads(each.body, parse_float=str))).encode() for each in (old, new)]
    except ValueError:
        # XML, or no body. A record with a notice never gives 304.
        return old, old
    first, second = (replace(each, body=body, headers={name: values for name, values in each.headers.items()
                                                       if name not in ("warning", "content-length")})
                     for each, body in zip((old, new), bodies, strict=True))
    return first, second
