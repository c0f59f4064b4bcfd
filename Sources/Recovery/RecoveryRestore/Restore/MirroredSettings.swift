import AccessModel
import FHIRValidation
import OperatorTools
import RecordModel
import RecoveryRepository
import SpineClient
import StoreAPI
import WireProtocol

/// Makes the target of a FHIR base's mirror read and protect the records as the source does (docs/operations/mirror.md).
package struct MirroredSettings: Sendable {
    package typealias Connect = @Sendable (_ keyspace: String) throws -> SpineClient

    package struct Side: Sendable {
        let base: String
        let connect: Connect

        package init(base: String, connect: @escaping Connect) {
            (self.base, self.connect) = (base, connect)
        }

        func with<Value>(_ keyspace: String? = nil, _ body: (SpineClient) async throws -> Value)
            async throws -> Value
        {
            try await connect(keyspace ?? base).closing(after: body)
        }
    }

    private typealias Name = ClusterSettings.Name
    /// They describe a site, so a value that the target has stored stays.
    private static let ofSite: Set<Name> = [
        .baseURL, .epsRevocationLists, .documentThreshold, .documentSizeMax, .documentTotalMax,
    ]
    private static let escape = "To copy only the records, add --keep-settings"

    private let source: Side
    private let target: Side
    private let workspace: Workspace

    package init(from source: Side, to target: Side, workspace: Workspace) {
        (self.source, self.target, self.workspace) = (source, target, workspace)
    }

    /// After a failure, the target's settings are as they were.
    ///
    /// - Parameter opens: the target is about to take writes. Otherwise the source's user may lack the right to read settings.
    package func carry(opens: Bool) async throws {
        let theirs: ClusterSettings
        do {
            theirs = try await source.with { try await Self.stored(in: $0) }
        } catch let error as SpineError where error.grpcStatus == 7 && !opens {
            return workspace.warn(
                "the source's user needs the role recovery to read the settings, so only a planned cutover will copy them"
            )
        }
        try await target.with { client in
            let own: ClusterSettings = try await Self.stored(in: client)
            guard own[.timeZone] == theirs[.timeZone] else {
                throw OperatorError(
                    "the source's dates are in the time zone \(theirs[.timeZone]), and the target has \(own[.timeZone]), so searches by date would find other records. "
                        + "Run `spinectl settings set fhir-time-zone \(theirs[.timeZone])` at the target. \(Self.escape)"
                )
            }
            if opens { try await requireRegistry(theirs[.pdsBase], at: own[.pdsBase]) }
            var missing = ClusterSettings()
            missing.origins = theirs.origins.union(origin(of: theirs[.baseURL])).subtracting(
                own.origins)
            if !missing.isEmpty { _ = try await client.restoreClusterSettings(missing.text) }
            try await apply(changes(from: own, to: theirs), over: own, client)
        }
    }

    private static func stored(in client: SpineClient) async throws -> ClusterSettings {
        var settings: ClusterSettings = try await client.settingsInForce()
        let stored = Set(try await client.clusterSettings().settings.filter(\.stored).map(\.name))
        settings.values = settings.values.filter {
            stored.contains($0.key.rawValue) || $0.value != $0.key.defaultValue
        }
        settings.origins = Set(try await client.loadRules(base: KeyspaceID.fhir.name).origins)
        return settings
    }

    /// References under the source's URL stay local, also if the target has another.
    private func origin(of url: String) -> [String] {
        let path: String = "/" + KeyspaceID.fhir.name
        return url.hasSuffix(path) ? [String(url.dropLast(path.count))] : []
    }

    private func changes(from own: ClusterSettings, to theirs: ClusterSettings) -> [(Name, String)]
    {
        let served: [Name] = Name.bases.filter { theirs[$0] == source.base }
        return Name.allCases.compactMap { name in
            var wanted: String?
            if Name.bases.contains(name) {
                // Once the mirror has closed its target, no service can leave that base.
                wanted =
                    served.contains(name)
                    ? target.base : own[name] == target.base ? theirs[name] : nil
            } else if isRead(name, by: served),
                !Self.ofSite.contains(name) || own.values[name] == nil
            {
                wanted = theirs.values[name]
            }
            return wanted.flatMap { $0 == own[name] ? nil : (name, $0) }
        }
    }

    private func isRead(_ name: Name, by services: [Name]) -> Bool {
        switch name {
        case .epsRefuse, .epsRetention, .epsUncollected, .epsUncollectedUrgent, .epsAuthorities,
            .epsRevocationLists, .epsSignaturesFrom, .epsSignatureAlgorithm, .epsReinstated:
            services.contains(.epsBase)
        case .scrRefuse: services.contains(.scrBase)
        case .receiptRetention: !services.isEmpty
        case .baseURL, .documentThreshold, .documentSizeMax, .documentTotalMax: true
        case .pdsBase, .nrlBase, .epsBase, .scrBase, .odsBase, .timeZone, .encryption,
            .documentBucket, .documentFolder:
            false
        }
    }

    private func apply(
        _ changes: [(Name, String)], over own: ClusterSettings, _ client: SpineClient
    ) async throws {
        for (index, (name, value)) in changes.enumerated() {
            do throws(SpineError) {
                _ = try await client.setClusterSetting(name.rawValue, to: value)
            } catch {
                for (done, _) in changes[..<index].reversed() {
                    _ = try await client.setClusterSetting(done.rawValue, to: own[done])
                }
                throw OperatorError(
                    "the source has \(name.rawValue) \(name.abbreviating(value)), which the target did not take: \(error.message). "
                        + "Correct that, or store the value there with `spinectl settings set`, and try again. \(Self.escape)"
                )
            }
        }
        for (name, value) in changes {
            workspace.note("the target's \(name.rawValue) is now \(name.abbreviating(value))")
        }
    }

    /// A base that asked an empty PDS would show restricted patients, and miss the records of merged ones.
    private func requireRegistry(_ theirs: String, at own: String) async throws {
        guard theirs != source.base else { return }
        let patients: [UInt8]? = try await source.with {
            try await $0.record(BasePatients.key, serializable: true)?.keyValue.value
        }
        guard BasePatients(stored: patients) == .nhs, try await isUnwritten(own) else { return }
        let prefix: String = "Patient/"
        var options = GetOptions()
        (options.limit, options.keysOnly, options.serializable) = (1_000, true, true)
        let keys: [KeyValue] = try await source.with(theirs) {
            try await $0.get(
                .range(Array("\(prefix)0".utf8), upTo: Array("\(prefix):".utf8)), options
            ).keyValues
        }
        let ids = keys.map { String(decoding: $0.key.dropFirst(prefix.count), as: UTF8.self) }
        guard ids.contains(where: { NHSNumber.isValid($0) }) else { return }
        throw OperatorError(
            "\(source.base) follows PDS, whose base \(own) is empty at the target, so its patients would lose their restrictions and merges. "
                + "Mirror the source's \(theirs) first. \(Self.escape)")
    }

    private func isUnwritten(_ base: String) async throws -> Bool {
        var options = GetOptions()
        options.serializable = true
        return try await target.with(base) {
            try await $0.get(.key(BasePatients.key), options).revision == Revision.initial.rawValue
        }
    }
}
