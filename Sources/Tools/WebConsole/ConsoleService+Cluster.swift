import AccessControl
import AccessModel
import AdminAPI
import Consensus
import JSON
import MultiRaft
import Primitives
import RPC
import RecordModel
import StoreAPI

extension ConsoleService {
    /// The cluster as this member sees it. It needs no quorum. IDs are strings, because they exceed 2⁵³.
    func cluster(_ context: RequestContext) async throws -> HTTP1Response {
        let zones = try await store.zones(context).get()
        let health = store.health(context)
        let report = try? await store.memberReport(supposing: nil, context).get()
        let principal = (context.ticket as? Admission)?.principal
        let privileges = principal?.privileges
        let rule: JSONValue = [
            "required": .integer(zones.rule.zonesMin), "assured": .integer(zones.zonesAssured),
            "isOverridden": .bool(zones.rule.isOverridden), "isWaiting": .bool(zones.isWaiting),
            "preferred": .string(zones.preferred),
        ]
        let keyspaces = try? await store.keyspaces(linearizable: false, context).get()
        let created = keyspaces?.placements.map(\.keyspace) ?? []
        let held = (KeyspaceID.all + created).filter { store.location(of: $0) == .here }
        let groups = sources.capacity.usage.groups
        let placements = created.compactMap { keyspace in
            store.availability(of: keyspace).map {
                placement($0, leader: groups[keyspace.group]?.leader)
            }
        }
        // Spares the page requests that would be denied, and the audit log their entries.
        let mayMonitor = privileges?.duties.contains(.monitor) ?? true
        let permissions: JSONValue = [
            "backups": .bool(mayMonitor), "capacity": .bool(mayMonitor),
            "shards": .bool(privileges?.duties.contains(.listShards) ?? true),
        ]
        let safety = Self.safety(
            report?.safety ?? store.safety, members: zones.members.map(\.member))
        let healing: JSONValue = report.map { Self.healing($0.healing) } ?? .null
        return .json([
            "cluster": .string("\(store.cluster)"), "member": .string("\(store.member)"),
            "level": .integer(store.clusterLevel.rawValue),
            "user": principal.map { .string($0.name) } ?? .null, "may": permissions,
            "members": .array(
                zones.members.map {
                    member($0, report, health.progress[$0.member.id])
                }),
            "keyspaces": .array(held.map(keyspace)), "zoneRule": rule,
            "placements": .array(placements), "safety": safety, "healing": healing,
            "bases": .array(bases(keyspaces, privileges)),
            "hasBackupAlarm": .bool(sources.backups.hasAlarm),
            "alarms": .array(alarms(health)),
            "stateBytes": .integer(health.stateBytes), "quotaBytes": .integer(health.quotaBytes),
        ])
    }

    private func member(
        _ seat: ZoneReport.Seat, _ report: MemberReport?, _ progress: MemberProgress?
    ) -> JSONValue {
        let member = seat.member
        let state = report?.membership.member(member.id)
        // Learners are not asked by `zones`.
        let isReachable =
            seat.answers || progress.map { $0.silence <= MemberProgress.silenceMax } == true
        var lag = JSONObject()
        for keyspace in KeyspaceID.all {
            lag[keyspace.name] = progress?.lag[keyspace.group].map { .integer($0) } ?? .null
        }
        let isBehind = report?.health[member.id].replicas.values.contains(.behind) ?? false
        let health: JSONValue =
            report.map { .string($0.health[member.id].overall.rawValue) } ?? .null
        return [
            "health": health, "isBehind": .bool(isBehind),
            "isStorage": .bool(state?.isStorage ?? false),
            "id": .string("\(member.id)"), "name": .string(member.name),
            "zone": .string(member.zone), "isLearner": .bool(member.isLearner),
            "isDrained": .bool(state?.isDrained ?? false),
            "isQuarantined": .bool(report?.quarantined[member.id]?.isEmpty == false),
            "isStandby": .bool(state?.isStandby ?? false),
            "clientURLs": .array(member.clientURLs.map { .string($0) }),
            "isReachable": .bool(isReachable),
            "silentSeconds": progress.map { .integer($0.silence.components.seconds) } ?? .null,
            "lag": .object(lag),
        ]
    }

    private func keyspace(_ keyspace: KeyspaceID) -> JSONValue {
        let status = store.status(of: keyspace)
        return [
            "name": .string(keyspace.name),
            "leader": status?.leaderNode.map { .string("\($0)") } ?? .null,
            "term": .integer(status?.term.rawValue ?? 0),
            "revision": .string("\(store.revision(of: keyspace)?.rawValue ?? 0)"),
            "isTrusted": .bool(store.isTrusted(keyspace)),
        ]
    }

    /// `fhir`, then the created bases by name.
    private func bases(_ report: KeyspaceReport?, _ privileges: Privileges?) -> [JSONValue] {
        let plain = report?.placements.filter { !$0.isDeleted && !$0.keyspace.isShard } ?? []
        let created = plain.map(\.keyspace) + (report?.shardMaps.map(\.keyspace) ?? [])
        let bases = [KeyspaceID.fhir] + created.filter(\.isFHIR).sorted { $0.name < $1.name }
        return bases.map { base in
            [
                "name": .string(base.name),
                "partitions": .integer(report?.shardMap(of: base)?.shards.count ?? 0),
                "mayRead": .bool(privileges?.readable(in: base).isEverything ?? true),
            ]
        }
    }

    /// Of every created keyspace and shard, also those without a replica here.
    ///
    /// - Parameter leader: from the last measurements.
    private func placement(_ availability: KeyspaceAvailability, leader: NodeID?) -> JSONValue {
        [
            "leader": leader.map { .string("\($0)") } ?? .null,
            "name": .string(availability.name), "hasMajority": .bool(availability.hasMajority),
            "running": .integer(availability.running), "wanted": .integer(availability.wanted),
            "missing": .array(availability.missing.map { .string("\($0)") }),
        ]
    }

    private func alarms(_ health: MemberHealth) -> [JSONValue] {
        func alarm(_ kind: String, _ member: NodeID, _ cause: String, stopsWrites: Bool)
            -> JSONValue
        {
            [
                "kind": .string(kind), "member": .string("\(member)"), "cause": .string(cause),
                "stopsWrites": .bool(stopsWrites),
            ]
        }
        var alarms = health.alarms.map {
            alarm($0.kind.name, $0.member, "\($0.cause)", stopsWrites: $0.stopsWrites)
        }
        let isRaised = health.alarms.contains { $0.kind == .corrupt && $0.member == store.member }
        if health.hasFoundDamage, !isRaised {
            alarms.append(
                alarm(Alarm.Kind.corrupt.name, store.member, "damage", stopsWrites: false))
        }
        return alarms + health.wrongClocks.map { alarm("CLOCK", $0, "clock", stopsWrites: false) }
    }
}
