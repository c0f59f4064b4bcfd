"""Auth: users, roles, permissions and logins, and KV, lease and watch requests made as those users.

The other kinds send no credentials, so this one runs in programs of its own, on new servers. An
operation may have these fields beside those of its request:

    "as"       the caller: a user's name (default `root`), or NOBODY, WRONG or STALE
    "force"    root repeats a denied request, so that the servers stay equal where only one denies it
    "undo"     an operation that root runs if the request succeeded, for the same purpose
    "differs"  the row of docs/divergence.md that the operation must show
    "between"  of WatchOnce: an operation that root runs once the watcher exists
"""

from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from typing import ClassVar

from Differential.space import prefix_end
from Differential.stream import Stream

# isort: split
from lib import auth

NOBODY, WRONG, STALE = "no token", "wrong token", "stale token"
OWN_FIELDS = ("as", "force", "undo", "differs", "between")
DENIALS = ("etcdserver: permission denied", "etcdserver: user name is empty",
           "etcdserver: invalid auth token")
FAILED_LOGINS_MAX = 9  # in one program; `spined` throttles after ten
ANSWER_SECONDS = 20
WORKERS = ThreadPoolExecutor(2)  # one for each server

USERS = [b"ann", b"bob", "zoë".encode()]
ROLES = [b"r1", b"r2", b"R3"]
PASSWORDS = [b"first", b"second"]
KEYS = [b"\0", b"a", b"a/1", b"a/2", b"b", b"b/1", b"c"]


def user(name, *roles):
    return [("UserAdd", {"name": name, "password": PASSWORDS[0]}),
            *(("UserGrantRole", {"user": name, "role": role}) for role in roles)]


def grant(name, kind, key, end=b""):
    return ("RoleGrantPermission",
            {"name": name, "perm": {"permType": kind, "key": key, "range_end": end}})


def role(name, *permissions):
    return [("RoleAdd", {"name": name}), *(grant(name, *one) for one in permissions)]


ENABLE = [*user(b"root", b"root"), ("AuthEnable", {})]


class Auth:
    name = "auth"
    weights: ClassVar = {
        "AuthEnable": 8, "AuthDisable": 1, "AuthStatus": 4, "Authenticate": 4,
        "UserAdd": 4, "UserDelete": 1, "UserChangePassword": 2, "UserGet": 5, "UserList": 2,
        "UserGrantRole": 12, "UserRevokeRole": 4,
        "RoleAdd": 5, "RoleDelete": 1, "RoleGet": 6, "RoleList": 2,
        "RoleGrantPermission": 14, "RoleRevokePermission": 8,
        "Put": 25, "Range": 25, "DeleteRange": 10, "Txn": 18, "WatchOnce": 10,
        "LeaseGrant": 5, "LeaseRevoke": 4, "LeaseTimeToLive": 2, "LeaseLeases": 1,
        "LeaseKeepAlive": 2}
    runs = (*weights, "Compact", "Status", "MemberList", "Defragment", "Hash", "HashKV")
    etcd_flags = ("--bcrypt-cost", "4", "--heartbeat-interval", "20", "--election-timeout", "200")
    needs_new_servers = True
    prologue = (*role(ROLES[0], (auth.READWRITE, b"a", b"b")), *role(ROLES[1], (auth.READ, b"b", b"\0")),
                *user(USERS[0], ROLES[0]), *user(USERS[1], ROLES[1]), *ENABLE)

    def draw(self, space, name):
        fields = request(space, name)
        if name.startswith(("Auth", "User", "Role")) and space.maybe(
                0.4 if name.endswith(("Get", "List")) else 0.85):
            return name, fields
        caller = space.chance.choice([*USERS, *USERS[:2] * 5, b"root", NOBODY, WRONG, STALE])
        return name, fields | {"as": caller}

    def begin(self, session, name, fields):
        callers = session.state.setdefault(self.name, Callers(session))
        return WORKERS.submit(callers.run, name, fields)


def key_range(space):
    key, shape = space.chance.choice(KEYS), space.chance.random()
    if shape < 0.45:
        return {"key": key}
    if shape < 0.7:
        return {"key": key, "range_end": prefix_end(key)}
    later = [other for other in KEYS if other > key]
    return {"key": key, "range_end": space.chance.choice([*later, b"\0"])}


def request(space, name):
    """The fields of a request. Those that `spined` checks more strictly are in auth_scripts.py."""
    choice = space.chance.choice
    who, which = choice([*USERS * 4, b"root"]), choice([*ROLES * 12, b"root"])
    previous = {"prev_kv": 1} if space.maybe(0.3) else {}
    lease = {"ID": choice([1, 2])}
    if name in ("Authenticate", "UserAdd", "UserChangePassword"):
        return {"name": who, "password": choice(PASSWORDS)}
    if name == "UserDelete":
        return {"name": choice([who, USERS[2], USERS[2]])}  # the others make most requests
    if name == "UserGet":
        return {"name": who}
    if name == "UserGrantRole":
        return {"user": who, "role": which}
    if name == "UserRevokeRole":
        return {"name": who, "role": which}
    if name == "RoleAdd":
        return {"name": which}
    if name in ("RoleDelete", "RoleGet"):
        return {"role": which}
    if name in ("RoleGrantPermission", "RoleRevokePermission"):
        # One range for each key: etcd can list a range twice if another has the same key.
        key = choice(KEYS)
        keys = {"key": key, "range_end": {b"\0": b"a/1", b"a": b"b", b"a/1": b"b/1", b"b": b"\0"}.get(key, b"")}
        if name == "RoleRevokePermission":
            return {"role": which} | keys
        return {"name": which, "perm": {"permType": space.enum(2)} | keys}
    if name == "Put":
        leased = {"lease": lease["ID"]} if space.maybe(0.3) else {}
        return {"key": choice(KEYS), "value": choice([b"1", b"2"])} | previous | leased
    if name == "DeleteRange":
        return key_range(space) | previous
    if name == "Range":
        return key_range(space) | ({"serializable": 1} if space.maybe(0.2) else {})
    if name == "WatchOnce":
        return key_range(space)
    if name == "Txn":
        compares = [key_range(space) | {"result": space.enum(3), "version": 1}] * space.enum(1)
        return {"compare": compares, "success": branch(space), "failure": branch(space)}
    if name == "LeaseGrant":
        return lease | {"TTL": 1000, "force": 1}
    if name == "LeaseRevoke":
        return lease | {"force": 1}
    return lease if name in ("LeaseTimeToLive", "LeaseKeepAlive") else {}


def branch(space):
    return space.chance.choice([
        [], [{"request_range": key_range(space)}],
        [{"request_put": {"key": space.chance.choice(KEYS), "value": b"t"}}],
        [{"request_delete_range": key_range(space) | {"prev_kv": space.enum(1)}}]])


class Callers:
    """The passwords and tokens of one server. A user logs in before its first request."""

    def __init__(self, session):
        self.session = session
        self.enabled = False
        self.passwords, self.tokens = {}, {}
        self.issued = Counter()  # tokens that the server may still accept, by user
        self.permitted = {}  # by user; cleared when users or roles change
        self.stale = None
        self.failed_logins = 0

    def close(self):
        """Streams end with their operation."""

    def run(self, name, fields):
        if name == "Authenticate" and self.failed_logins >= FAILED_LOGINS_MAX:
            return {"skipped": "too many failed logins"}
        caller = fields.get("as", NOBODY if name == "Authenticate" else b"root")
        if not self.enabled and caller in (WRONG, STALE) and "differs" not in fields:
            caller = NOBODY  # only etcd would refuse a write
        sent = {field: value for field, value in fields.items() if field not in OWN_FIELDS}
        standing = self.standing(caller)
        if name == "WatchOnce":
            observation = self.watch(caller, sent, fields.get("between"))
        elif name == "LeaseKeepAlive":
            observation = self.keep_alive(caller, sent)
        else:
            observation = self.call(caller, name, sent)
        if fields.get("force") and observation.get("text") in DENIALS:
            self.call(b"root", name, sent)
        if "undo" in fields and "answer" in observation:
            self.call(b"root", *fields["undo"])
        return observation | {"caller": standing}

    def standing(self, caller):
        """What the server knows about the caller. The known differences depend on it."""
        if not self.enabled:
            return "authentication is off"
        if not isinstance(caller, bytes) or caller not in self.passwords:
            return "no user"
        if caller not in self.permitted:
            roles = self.call(b"root", "UserGet", {"name": caller})["answer"]["roles"]
            self.permitted[caller] = b"root" in roles or any(
                self.call(b"root", "RoleGet", {"role": one})["answer"]["perm"] for one in roles)
        return "has permissions" if self.permitted[caller] else "has no permissions"

    def token(self, caller):
        if caller in (WRONG, STALE):
            return caller == STALE and self.stale or "wrong.1"
        if self.enabled and caller in self.passwords and caller not in self.tokens:
            self.call(NOBODY, "Authenticate", {"name": caller, "password": self.passwords[caller]})
        return self.tokens.get(caller)

    def client(self, caller):
        token = self.token(caller)
        self.session.client.metadata = [("token", token)] if token else None
        return self.session.client

    def call(self, caller, name, fields):
        self.client(caller)
        observation = self.session.unary(name, fields).result()
        if "answer" in observation:
            self.succeeded(name, fields, observation["answer"])
        elif name == "Authenticate" and self.enabled:
            self.failed_logins += 1
        return observation

    def succeeded(self, name, fields, answer):
        who = fields.get("name")
        if "Grant" in name or "Revoke" in name or name.endswith("Delete"):
            self.permitted = {}
        if name == "Authenticate":
            self.tokens[who] = answer["token"].decode()
            self.issued[who] += 1
        elif name == "AuthEnable":
            self.enabled = True
        elif name == "AuthDisable":
            self.stale = self.tokens.get(b"root", self.stale)
            self.enabled, self.tokens, self.issued = False, {}, Counter()
        elif name in ("UserAdd", "UserChangePassword", "UserDelete"):
            self.passwords.pop(who, None)
            if fields.get("password"):
                self.passwords[who] = fields["password"]
            token = self.tokens.pop(who, None)
            # etcd invalidates one token of the user, chosen by the order of a map.
            if token and self.issued[who] == 1:
                self.stale, self.issued[who] = token, 0

    def keep_alive(self, caller, fields):
        answers = []
        stream = Stream(self.client(caller), "LeaseKeepAlive", answers.append)
        stream.send(fields)
        observation = nth(stream, answers, 0, "LeaseKeepAliveResponse")
        stream.close()
        return observation

    def watch(self, caller, fields, between):
        """The response to the creation, and then the response after root has put the first key."""
        answers = []
        stream = Stream(self.client(caller), "Watch", answers.append)
        stream.send({"create_request": fields})
        observation = nth(stream, answers, 0, "WatchResponse")
        observation["may read"] = "answer" in self.call(caller, "Range", fields)
        if between:
            self.call(b"root", *between)
        self.call(b"root", "Put", {"key": fields.get("key", b""), "value": b"watched"})
        if answers and not answers[0]["canceled"]:
            observation["then"] = nth(stream, answers, 1, "WatchResponse")
        stream.close()
        return observation


def nth(stream, answers, index, message):
    if stream.wait(lambda: len(answers) > index, ANSWER_SECONDS):
        return {"message": message, "answer": answers[index]}
    return dict(stream.ended or {"unanswered": message})
