"""The known differences of the `auth` kind: (row of docs/divergence.md, predicate, etcd versions).

A predicate that `marked` makes covers only the scripts' operations that name its row, so it cannot
hide a wrong denial in a random program.
"""

OLD, NEW = "3.4", "3.5"
BOTH = (OLD, NEW)

DENIED = "etcdserver: permission denied"
NO_USER = "etcdserver: user name is empty"
INVALID_TOKEN = "etcdserver: invalid auth token"
LOGIN_FAILED = "etcdserver: authentication failed, invalid user ID or password"
LEASE_METHODS = ("LeaseGrant", "LeaseRevoke", "LeaseTimeToLive", "LeaseLeases", "LeaseKeepAlive")


def text(observation):
    return observation.get("text", "")


def caller(expected, found):
    """The caller's standing (`Callers.standing`), if both servers agree on it."""
    return expected.get("caller") if expected.get("caller") == found.get("caller") else None


def needs_no_key(name, fields):
    return name in LEASE_METHODS or name == "Txn" and not any(
        fields.get(part) for part in ("compare", "success", "failure"))


def cancel_reason(observation):
    return observation.get("answer", {}).get("cancel_reason", b"").decode()


def without_user(name, fields, expected, found):
    is_open = needs_no_key(name, fields) or name in ("Status", "MemberList")
    return (caller(expected, found) == "no user" and text(found) in (NO_USER, INVALID_TOKEN)
            and (is_open or text(expected) == "etcdserver: key is not provided"))


def without_permissions(name, fields, expected, found):
    return (caller(expected, found) == "has no permissions" and needs_no_key(name, fields)
            and text(found) == DENIED)


def watch_without_user(name, fields, expected, found):
    return (name == "WatchOnce" and caller(expected, found) == "no user"
            and bool(cancel_reason(expected)) and text(found) in (NO_USER, INVALID_TOKEN))


def denied_watch_id(name, fields, expected, found):
    return name == "WatchOnce" and DENIED in cancel_reason(expected) and (
        found == expected | {"answer": expected["answer"] | {"watch_id": -1}})


def open_ended_watch(name, fields, expected, found):
    return (name == "WatchOnce" and fields.get("range_end") == b"\0" and "then" in expected
            and not expected["may read"] and not found["may read"] and DENIED in cancel_reason(found))


def open_status(name, fields, expected, found):
    return name == "AuthStatus" and "answer" in found and (
        expected.get("code") == "UNIMPLEMENTED"
        or fields.get("as", b"root") != b"root" and text(expected) in (DENIED, NO_USER, INVALID_TOKEN))


def token_not_needed(name, fields, expected, found):
    return text(expected) == INVALID_TOKEN and "answer" in found and (
        name == "Authenticate" or caller(expected, found) == "authentication is off")


def user_without_password(name, fields, expected, found):
    if name == "UserChangePassword":
        return "answer" in expected and "added without a password" in text(found)
    return "no password user" in text(expected) and text(found) == LOGIN_FAILED


def maintenance_denied(name, fields, expected, found):
    return text(expected) == "auth: permission denied" and text(found) == DENIED


def marked(row, shows, versions=BOTH):
    """`shows`: whether our observation is the documented one."""
    return row, lambda name, fields, expected, found: fields.get("differs") == row and shows(found), versions


def refused(*words):
    return lambda found: any(word in text(found) for word in words)


def ranges_once(found):
    ranges = [(one["key"], one["range_end"]) for one in found.get("answer", {}).get("perm", ())]
    return 0 < len(ranges) == len(set(ranges))


AUTH_KNOWN = [
    ("Request without a user", without_user, BOTH),
    ("Lease or empty transaction by a user without permissions", without_permissions, BOTH),
    ("Watch stream without valid credentials", watch_without_user, BOTH),
    ("ID of a denied watcher", denied_watch_id, (NEW,)),
    ("Watch of all keys from a key", open_ended_watch, BOTH),
    ("AuthStatus", open_status, BOTH),
    ("Invalid token where none is needed", token_not_needed, BOTH),
    ("User without a password", user_without_password, BOTH),
    ("Denied maintenance request", maintenance_denied, BOTH),
    marked("Nested transaction; a put's `prev_kv` or lease in a transaction", refused(DENIED)),
    marked("Listing a lease's keys", refused(DENIED)),
    marked("Compact by a user", refused(DENIED)),
    marked("Permission revoked during a watch", lambda found: DENIED in cancel_reason(found.get("then", {}))),
    marked("Built-in roles", lambda found: "answer" in found or "is built in" in text(found)),
    marked("User and role names", refused("a name has 1 to 128 bytes", "role name already exists")),
    marked("Empty password; `hashedPassword`", refused("the password is empty")),
    marked("Permission with an empty key, an empty range or an unknown type",
           refused("invalid auth management", "permission type")),
    marked("Range granted again", ranges_once),
]
