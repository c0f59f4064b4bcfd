"""Fixed programs of the `auth` kind."""

from Differential.auth_kind import ENABLE, NOBODY, STALE, WRONG, grant, role, user

# isort: split
from lib.auth import READ, READWRITE, WRITE

STATUS = ("AuthStatus", {})


def by(caller, *operations):
    return [(name, fields | {"as": caller}) for name, fields in operations]


def differs(row, name, fields, **more):
    return name, fields | {"differs": row} | more


def unneeded(name, fields):
    return differs("Invalid token where none is needed", name, fields)


def invalid(*permission):
    name, fields = grant(b"invalid", *permission)
    undo = {"role": b"invalid", "key": fields["perm"]["key"], "range_end": fields["perm"]["range_end"]}
    return differs("Permission with an empty key, an empty range or an unknown type", name, fields,
                   undo=("RoleRevokePermission", undo))


def put(key, **fields):
    return "Put", {"key": key, "value": b"v", **fields}


def get(key, end=b""):
    return "Range", {"key": key, "range_end": end}


def txn(operation, **fields):
    return {"success": [{operation: fields}]}


def login(name, password):
    return "Authenticate", {"name": name, "password": password}


ENABLING = [
    STATUS, ("AuthDisable", {}), STATUS, login(b"root", b"first"), ("AuthEnable", {}),
    *by(WRONG, unneeded(*get(b"a")), unneeded("UserList", {})),
    *user(b"root"), ("AuthEnable", {}), ("UserGrantRole", {"user": b"root", "role": b"root"}),
    ("RoleGet", {"role": b"root"}), ("RoleList", {}), STATUS, ("AuthEnable", {}), STATUS,
    ("AuthEnable", {}), ("UserGrantRole", {"user": b"root", "role": b"root"}), STATUS,
    ("UserDelete", {"name": b"root"}), ("RoleDelete", {"role": b"root"}),
    ("UserRevokeRole", {"name": b"root", "role": b"root"}),
    *role(b"root"), ("RoleGet", {"role": b"root"}), ("RoleList", {}),
    *by(NOBODY, STATUS, ("AuthDisable", {}), ("AuthEnable", {}), get(b""), put(b""), get(b"a"),
        ("Txn", {}), ("WatchOnce", {"key": b"a"})),
    *by(WRONG, STATUS, login(b"root", b"first"), ("Txn", {})),
    ("AuthDisable", {}), STATUS, *by(STALE, unneeded(*get(b"a"))),
    ("AuthEnable", {}), *by(STALE, get(b"a")),
    ("AuthDisable", {}), ("RoleDelete", {"role": b"root"}), ("UserGet", {"name": b"root"}),
    ("AuthEnable", {}), ("UserDelete", {"name": b"root"})]

LOGINS = [
    *ENABLE, *role(b"r", (READ, b"a")), *user(b"ann", b"r"),
    login(b"ann", b"wrong"), login(b"ann", b""), login(b"nobody", b"first"), login(b"", b""),
    *by(b"ann", get(b"a")), *role(b"unrelated"), *by(b"ann", get(b"a")),
    *by(b"ann", ("UserChangePassword", {"name": b"ann", "password": b"own"}),
        ("UserGet", {"name": b"ann"}), ("UserGet", {"name": b"root"}), ("UserGet", {"name": b"x"}),
        ("RoleGet", {"role": b"r"}), ("RoleGet", {"role": b"unrelated"}), ("RoleGet", {"role": b"x"})),
    ("UserChangePassword", {"name": b"ann", "password": b"second"}), *by(STALE, get(b"a")),
    login(b"ann", b"first"), *by(b"ann", get(b"a")),
    ("UserDelete", {"name": b"ann"}), *by(STALE, get(b"a")),
    *user(b"ann", b"r"), *by(STALE, get(b"a")),
    ("UserAdd", {"name": b"cert", "options": {"no_password": 1}}),
    login(b"cert", b""), login(b"cert", b"first"),
    ("UserChangePassword", {"name": b"cert", "password": b"first"}), login(b"cert", b"first"),
    ("UserAdd", {"name": b"", "password": b"first"}), ("RoleAdd", {"name": b""}),
    ("UserChangePassword", {"name": b"x", "password": b"first"}),
    ("UserGet", {"name": b""}), ("RoleGet", {"role": b""})]

RANGES = [
    *ENABLE, *role(b"r", (READ, b"a", b"c"), (READ, b"c", b"e"), (WRITE, b"b", b"d"), (READ, b"k"),
                   (READ, b"k\0", b"l"), (READWRITE, b"x", b"\0")),
    *user(b"ann", b"r"), ("RoleGet", {"role": b"r"}),
    *by(b"ann", get(b"a", b"e"), get(b"a", b"e\0"), get(b"e"), get(b"k", b"k\0"), get(b"k", b"l"),
        get(b"y", b"\0"), get(b"w", b"\0"), get(b"\0", b"\0"), get(b"d", b"b"), get(b"b", b"b"),
        get(b"g", b"f"), get(b"g", b"b"), get(b""), put(b""), put(b"a"), put(b"b", prev_kv=1), put(b"d"), ("Txn", {}),
        ("WatchOnce", {"key": b"d", "range_end": b"b"}), ("WatchOnce", {"key": b"a", "range_end": b"f"}),
        ("WatchOnce", {"key": b"x", "range_end": b"\0"}),
        differs("Watch of all keys from a key", "WatchOnce", {"key": b"a", "range_end": b"\0"})),
    grant(b"r", READ, b"a", b"b"), grant(b"r", WRITE, b"a", b"c"), ("RoleGet", {"role": b"r"}),
    grant(b"r", WRITE, b"a", b"b"), differs("Range granted again", "RoleGet", {"role": b"r"}),
    ("RoleRevokePermission", {"role": b"r", "key": b"a", "range_end": b"b"}), ("RoleGet", {"role": b"r"}),
    ("RoleRevokePermission", {"role": b"r", "key": b"a"}),
    *role(b"all", (READ, b"\0", b"\0")), *user(b"bob", b"all"),
    *by(b"bob", get(b"\0", b"\0"), get(b"\xff"), put(b"\0"), ("WatchOnce", {"key": b"\0", "range_end": b"\0"})),
    *role(b"invalid"), invalid(READ, b"n", b"m"), invalid(READ, b""), invalid(WRITE, b"", b"\0"), invalid(7, b"p")]

ANY_USER = "Request without a user"
NO_PERMISSIONS = "Lease or empty transaction by a user without permissions"
UNCHECKED = "Nested transaction; a put's `prev_kv` or lease in a transaction"
EMPTY_PASSWORD = "Empty password; `hashedPassword`"
STRICTER = [
    *ENABLE, *role(b"r", (READWRITE, b"a"), (WRITE, b"w")), *user(b"ann", b"r"), *user(b"bob"),
    ("LeaseGrant", {"ID": 1, "TTL": 1000}), put(b"secret", lease=1), put(b"w"),
    *by(NOBODY, *(differs(ANY_USER, name, fields, force=1) for name, fields in (
        ("Status", {}), ("MemberList", {}), ("LeaseLeases", {}), ("LeaseKeepAlive", {"ID": 1}),
        ("LeaseTimeToLive", {"ID": 1}), ("LeaseGrant", {"ID": 2, "TTL": 1000})))),
    *by(b"bob", ("MemberList", {}), differs(NO_PERMISSIONS, "Txn", {}),
        differs(NO_PERMISSIONS, "LeaseGrant", {"ID": 3, "TTL": 1000}, force=1),
        ("Hash", {}), ("HashKV", {}), ("Defragment", {})),
    *by(b"ann",
        ("Txn", txn("request_txn", **txn("request_put", key=b"a", prev_kv=1, lease=2))),
        differs(UNCHECKED, "Txn", txn("request_txn", **txn("request_range", key=b"secret"))),
        differs(UNCHECKED, "Txn", txn("request_put", key=b"w", prev_kv=1), force=1),
        put(b"w", prev_kv=1), put(b"a", lease=1), ("LeaseRevoke", {"ID": 1}),
        differs(UNCHECKED, "Txn", txn("request_put", key=b"a", lease=1), force=1),
        differs("Listing a lease's keys", "LeaseTimeToLive", {"ID": 1, "keys": 1}),
        differs("Compact by a user", "Compact", {"revision": 2}, force=1),
        differs("Permission revoked during a watch", "WatchOnce", {"key": b"a"},
                between=("UserRevokeRole", {"name": b"ann", "role": b"r"}))),
    differs("Built-in roles", "RoleAdd", {"name": b"operator"}, undo=("RoleDelete", {"role": b"operator"})),
    differs("Built-in roles", "UserGrantRole", {"user": b"bob", "role": b"auditor"},
            undo=("UserRevokeRole", {"name": b"bob", "role": b"auditor"})),
    *role(b"n" * 128),
    *(differs("User and role names", "RoleAdd", {"name": name}, undo=("RoleDelete", {"role": name}))
      for name in (b"n" * 129, b"a\nb", b"jwt:a")),
    # Two spellings of one letter in Unicode.
    *role("\u00e9".encode()),
    differs("User and role names", "RoleAdd", {"name": "e\u0301".encode()},
            undo=("RoleDelete", {"role": "e\u0301".encode()})),
    differs(EMPTY_PASSWORD, "UserAdd", {"name": b"x"}, undo=("UserDelete", {"name": b"x"})),
    ("UserList", {}), ("RoleList", {})]

# (title, program)
AUTH_SCRIPTS = [
    ("enabling and disabling authentication", ENABLING),
    ("logins, and tokens after changes", LOGINS),
    ("the edges of permitted ranges", RANGES),
    ("checks that etcd does not make", STRICTER),
]
