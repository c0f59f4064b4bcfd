"""What operators ask of a member, as far as it is answered the same by any server."""

from Differential.session import Ready

NOSPACE, CORRUPT = 1, 2
GET, ACTIVATE, DEACTIVATE = 0, 1, 2
NOBODY = 77  # an alarm may be of a member that does not exist


class Status:
    name = "status"
    runs = ("Status", "MemberList", "Hash", "HashKV", "Alarm", "MoveLeader", "Defragment")
    weights = {"Status": 1, "MemberList": 1, "Hash": 1, "HashKV": 4, "Alarm": 2, "MoveLeader": 1,
               "Defragment": 1}

    def draw(self, space, name):
        choice = space.chance.choice
        if name == "MemberList":
            return name, {"linearizable": space.enum(1)}
        if name == "HashKV":
            return name, {"revision": choice(
                [0, ("now", 0), ("now", -3), ("now", -20), ("now", 1), ("floor", 0), ("floor", 1),
                 ("floor", -1)])}
        if name == "MoveLeader":
            return name, {"targetID": choice([("member", 0), ("member", 0), ("member", 1), 0])}
        if name == "Alarm":
            return name, {"alarm": choice([NOSPACE, CORRUPT]), "key": space.key()}
        return name, {}

    def begin(self, session, name, fields):
        if name == "Alarm":
            return Ready(alarmed(session, fields))
        return session.unary(name, fields)


def alarmed(session, fields):
    """An alarm, what it refuses, and its end: what comes next must not find it."""
    alarm = {"memberID": NOBODY, "alarm": fields.get("alarm", NOSPACE)}
    key = fields.get("key", b"a")
    return {f"{place}: {name}": session.unary(name, request).result()
            for place, (name, request) in enumerate([
                ("Alarm", {"action": ACTIVATE, **alarm}), ("Alarm", {"action": GET}),
                ("Status", {}), ("Put", {"key": key, "value": b"refused"}), ("Range", {"key": key}),
                ("Alarm", {"action": DEACTIVATE, **alarm}), ("Alarm", {"action": GET})])}
