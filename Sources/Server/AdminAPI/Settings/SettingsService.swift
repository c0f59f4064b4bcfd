import AccessControl
import AccessModel
import Cryptography
import struct Foundation.Data
import Primitives
import RPC
import RecordModel
import Routing
import StoreAPI
import SwiftProtobuf
import Threading
import WireProtocol

/// `spine.v1.Settings` (docs/reference/settings.md).
package struct SettingsService: StoreService {
    package let store: any Store
    private let follower: SettingsFollower
    private let archive: ArchiveClient
    private let access: AccessController
    /// This member's flags for FHIR writes.
    private let checks: (validation: String, references: Bool)

    package init(
        access: AccessController, follower: SettingsFollower, archive: ArchiveClient,
        checks: (validation: String, references: Bool)
    ) {
        self.checks = checks
        (store, self.access, self.follower, self.archive) = (
            SecuredStore(access), access, follower, archive
        )
    }

    package var methods: [String: RPCMethod] {
        [
            MethodPath.Settings.get: method(Spine_V1_GetSettingsRequest.self) { _, _ in
                try await describe()
            },
            MethodPath.Settings.set: method(Spine_V1_SetSettingRequest.self) {
                try await set($0, $1)
                return try await describe()
            },
            MethodPath.Settings.restore: method(Spine_V1_RestoreSettingsRequest.self) {
                try await restore($0, $1)
                return try await describe()
            },
            MethodPath.Settings.getLoadRules: method(Spine_V1_GetLoadRulesRequest.self) {
                try await loadRules($1)
            },
        ]
    }

    private func method<Request: SwiftProtobuf.Message, Response: SwiftProtobuf.Message>(
        _ type: Request.Type,
        _ handle: @escaping @Sendable (Request, RequestContext) async throws -> Response
    ) -> RPCMethod {
        unary(type) { request, call in
            call.respond { try await handle(request, call.context(.system)) }
        }
    }

    private func describe() async throws -> Spine_V1_SettingsResponse {
        let reading: SettingsFollower.Reading = try await follower.read(linearizable: true)
        let (state, members) = (reading.state, reading.members)
        var response = Spine_V1_SettingsResponse()
        response.supported = true
        response.notRestored = state.stored.notRestored.map(\.name).sorted()
        for name in ClusterSettings.Name.allCases {
            var setting = Spine_V1_SettingsResponse.Setting()
            (setting.name, setting.stored) = (name.rawValue, state.stored.values[name] != nil)
            let isSettled: Bool = setting.stored || name != .timeZone
            setting.value = isSettled ? state.stored[name] : follower.used[name]
            for member in members {
                guard let flags = state.flags[member.id],
                    case let used = state.value(of: name, with: flags),
                    state.disagrees(used, on: name)
                else { continue }
                setting.disagreements.append(.with { ($0.member, $0.value) = (member.name, used) })
            }
            response.settings.append(setting)
        }
        return response
    }

    private func loadRules(_ context: RequestContext) async throws -> Spine_V1_LoadRules {
        let caller = try await access.admitReconciling(needsKeys: false, context)
        var rules = Spine_V1_LoadRules()
        (rules.validation, rules.referentialIntegrity) = (checks.validation, checks.references)
        rules.origins = try await follower.read(linearizable: true).state.stored.origins.sorted()
        (rules.baseURL, rules.actor) = (follower.used[.baseURL], caller?.name ?? "")
        rules.microseconds = store.clockMicroseconds
        return rules
    }

    private func checked(_ name: ClusterSettings.Name, _ value: String) throws(EtcdError) -> String
    {
        guard ClusterSettings.isValue(value, of: name) else {
            throw .malformed(
                "\(name.rawValue): expected up to \(name.bytesMax) ASCII characters without spaces")
        }
        do { return try follower.check(name, value) } catch {
            throw .malformed("\(name.rawValue): \(error)")
        }
    }

    private func set(_ request: Spine_V1_SetSettingRequest, _ context: RequestContext) async throws
    {
        guard let name = ClusterSettings.Name(rawValue: request.name) else {
            throw EtcdError.malformed(
                "the settings are \(ClusterSettings.Name.allCases.map(\.rawValue).joined(separator: ", "))"
            )
        }
        guard name != .documentFolder else {
            throw EtcdError.malformed(
                "\(name.rawValue): the server chooses it when document-bucket is first set")
        }
        let value = try checked(name, request.value)
        guard !request.force || name == .documentBucket && !value.isEmpty else {
            throw EtcdError.malformed("--force applies only to a new value of document-bucket")
        }
        let before: SettingsState = try await follower.read(linearizable: true).state
        let isBase: Bool = ClusterSettings.Name.bases.contains(name)
        let left = try await isBase ? follower.admit(base: value, as: name, in: before) : []
        var result = before.stored
        result.values[name] = value
        do { try await offload { [result] in try follower.admit(name, result) } } catch {
            throw EtcdError.precondition("\(name.rawValue): \(error)")
        }
        if name == .documentBucket {
            try await DocumentAdministration(store: follower.store).admit(
                bucket: value, force: request.force)
        }
        store.auditRequest("change of the setting \(name.rawValue)", context)
        guard left.isEmpty else {
            return try await follower.change(name, to: value) { try await store.write($0, context) }
        }
        // Without a record, encryption is noted again once the members have keys.
        let operation: Operation =
            name == .encryption && value == name.defaultValue
            ? .deleteRange(DeleteRangeRequest(range: .key(name.key)))
            : .put(PutRequest(key: name.key, value: Bytes(value.utf8)))
        var operations = [operation]
        if name == .documentBucket, !value.isEmpty {
            let folder: String = Hex.encode(try Crypto.randomBytes(16))
            operations.append(ClusterSettings.Name.documentFolder.putIfAbsent(folder))
        }
        _ = try await store.write(TxnRequest(success: operations), context)
        try await SettingsFollower.allowMembersToFollow()
    }

    private func restore(_ request: Spine_V1_RestoreSettingsRequest, _ context: RequestContext)
        async throws
    {
        guard
            var settings = ClusterSettings(
                parsing: String(decoding: request.settings, as: UTF8.self))
        else {
            throw EtcdError.malformed("the backup's settings are invalid")
        }
        // A mirror's target serves other keyspaces, and keeps the origins that it has.
        if settings.values.isEmpty, settings.notRestored.isEmpty, !settings.origins.isEmpty,
            try await archive.servesAnyKeyspace()
        {
            let lines = Bytes(settings.origins.sorted().joined(separator: "\n").utf8)
            let name: String = "mirrored-" + Hex.encode(try Crypto.sha256(lines).prefix(8))
            let put = PutRequest(key: ClusterSettings.originsPrefix + name.utf8, value: lines)
            _ = try await store.write(TxnRequest(success: [.put(put)]), context)
            return try await SettingsFollower.allowMembersToFollow()
        }
        // The backup's records were written under UTC, or under a flag that it could not state.
        settings.values[.timeZone] = settings.values[.timeZone] ?? follower.given[.timeZone]
        for (name, value) in settings.values { settings.values[name] = try checked(name, value) }
        guard try await !archive.servesAnyKeyspace() else {
            throw EtcdError.precondition(
                "settings are restored only while no keyspace serves; see spinectl settings set")
        }
        let before = try await follower.read(linearizable: true).state.stored
        let outdated: [Operation] = before.notRestored.subtracting(settings.notRestored).map {
            .deleteRange(DeleteRangeRequest(range: .key(ClusterSettings.key(notRestored: $0))))
        }
        _ = try await store.write(TxnRequest(success: outdated + settings.restoring), context)
        if before.notRestored != settings.notRestored
            || settings.values.contains(where: { before[$0] != $1 })
        {
            try await SettingsFollower.allowMembersToFollow()
        }
    }
}
