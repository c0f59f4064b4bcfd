import JSON
import MultiRaft
import Primitives
import StoreAPI

extension ConsoleService {
    /// The groups that cannot commit, and how many would stop with each member and zone.
    static func safety(_ safety: ClusterSafety, members: [MemberRecord]) -> JSONValue {
        var (byMember, byZone) = ([NodeID: [String]](), [ZoneID: [String]]())
        for group in safety.groups {
            for node in group.safety.neededMembers {
                byMember[node, default: []].append(group.name)
            }
            for zone in group.safety.neededZones { byZone[zone, default: []].append(group.name) }
        }
        func need(_ key: String, _ groups: [String]?) -> JSONValue? {
            groups.map {
                ["key": .string(key), "first": .string($0[0]), "groups": .integer($0.count)]
            }
        }
        let unavailable = safety.groups.filter { !$0.safety.isAvailable }
        let zones = Set(members.map(\.zone)).sorted()
        return [
            "unavailable": .array(unavailable.map { .string($0.name) }),
            "neededMembers": .array(members.compactMap { need("\($0.id)", byMember[$0.id]) }),
            "neededZones": .array(zones.compactMap { need($0, byZone[ZoneID(naming: $0)]) }),
        ]
    }

    static func healing(_ progress: HealingProgress) -> JSONValue {
        let stalls = progress.stalls.map { stall -> JSONValue in
            [
                "reason": .string(stall.reason.rawValue),
                "explanation": .string(stall.reason.explanation),
                "keyspaces": .array(stall.keyspaces.map { .string($0) }),
            ]
        }
        return [
            "done": .integer(progress.done), "left": .integer(progress.left),
            "copying": .integer(progress.copying),
            "bytesLeft": .integer(progress.bytesLeft),
            "secondsLeft": progress.secondsLeft.map { .integer($0) } ?? .null,
            "stalls": .array(stalls),
        ]
    }
}
