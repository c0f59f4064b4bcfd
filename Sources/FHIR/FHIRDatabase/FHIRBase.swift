import FHIRSearch
import RPC
import RecordModel

/// One FHIR base on a member that has a replica of its keyspace (docs/reference/fhir-bases.md).
package struct FHIRBase: Sendable {
    package static let builtInName = "fhir"

    private struct Parts: Sendable {
        let name: String
        let records: any RecordService
        let gatekeeper: (any FHIRGatekeeper)?
        let caches: FHIRCaches
        let derived: DerivedValues
        var directRecords: any RecordService
        var partitioned: PartitionedBase?
        var partition: Int?
        var directory: (any FHIRBaseDirectory)?
    }

    /// A request copies its base many times, so the parts share one reference.
    private final class Box: Sendable {
        let parts: Parts

        init(_ parts: Parts) { self.parts = parts }
    }

    private var box: Box

    package init(
        name: String, records: any RecordService, gatekeeper: (any FHIRGatekeeper)?,
        caches: FHIRCaches
    ) {
        box = Box(
            Parts(
                name: name, records: records, gatekeeper: gatekeeper, caches: caches,
                derived: DerivedValues(), directRecords: records))
    }

    /// The keyspace's name, which is also the first segment of the base's paths.
    package var name: String { box.parts.name }
    package var records: any RecordService { box.parts.records }
    package var gatekeeper: (any FHIRGatekeeper)? { box.parts.gatekeeper }
    package var caches: FHIRCaches { box.parts.caches }
    package var derived: DerivedValues { box.parts.derived }
    /// As in `DatabaseSettings`. Every member serves a partitioned base, with or without replicas.
    package var partitioned: PartitionedBase? {
        get { box.parts.partitioned }
        set { change { $0.partitioned = newValue } }
    }
    package var partition: Int? {
        get { box.parts.partition }
        set { change { $0.partition = newValue } }
    }
    /// `records` without access control, for lookups on behalf of another base.
    package var directRecords: any RecordService {
        get { box.parts.directRecords }
        set { change { $0.directRecords = newValue } }
    }
    /// Finds the cluster's other bases.
    package var directory: (any FHIRBaseDirectory)? {
        get { box.parts.directory }
        set { change { $0.directory = newValue } }
    }

    private mutating func change(_ body: (inout Parts) -> Void) {
        var parts: Parts = box.parts
        body(&parts)
        box = Box(parts)
    }

    /// The names under which the audit log records a person. The lookup itself is not audited.
    package func person(_ name: AuditedPerson.Name, withKeys: Bool, _ common: DatabaseSettings)
        async throws(FHIRFailure) -> AuditedPerson
    {
        let db = Database(records: directRecords, settings: common.of(self), for: .server(.audit))
            .passingHolds
        var person: AuditedPerson
        do {
            person = try await db.withView {
                try $0.patientRecords.person(name, followingMerges: true)
            }
        } catch {
            // The target of a move has served nobody yet.
            if !db.hasWholeViews, error.cause == .closed {
                return AuditedPerson()
            }
            person = try await db.withView {
                try $0.patientRecords.person(name, followingMerges: false)
            }
            person.failure = "merges were not followed: \(error.diagnostics)"
        }
        guard withKeys else { return person }
        // Resources outlast a deleted Patient.
        let ids: Set<String> =
            if case .id(let id) = name { person.ids.union([id]) } else { person.ids }
        do {
            person.keys = try await db.withView(base: db.settings.baseURL ?? "") {
                try $0.patientRecords.auditedKeys(of: ids)
            }
        } catch {
            person.failure = person.failure ?? "the record was not listed: \(error.diagnostics)"
        }
        return person
    }
}

/// Finds the members that serve a base.
package protocol FHIRBaseDirectory: Sendable {
    /// - Parameters:
    ///   - name: from the request's path, unchecked.
    ///   - confirming: a location other than `here` must be up to date, because an earlier one may have been stale.
    func locate(_ name: String, confirming: Bool) async -> FHIRBaseLocation

    /// Whether this member knows that a plain base has no majority.
    func lacksMajority(_ name: String) -> Bool

    /// Keyspace `system`, without access control; nil outside a cluster.
    var systemRecords: (any RecordService)? { get }
    /// The names of all bases, each with that of the base which was moved into it, if one was.
    var formerNames: [String: String?] { get }
}

extension FHIRBaseDirectory {
    package func lacksMajority(_ name: String) -> Bool { false }
    package var systemRecords: (any RecordService)? { nil }
}

package enum FHIRBaseLocation: Sendable {
    case here(FHIRBase)
    /// Connections to the members that have a replica, in the order in which to try them.
    case elsewhere([RPCClient])
    case unknown
    case unavailable(reason: String)
}

extension FHIRBase {
    /// The URL below which `/fhir`, the other bases and the facades are mounted: the base without `/fhir`, or else its origin.
    package static func root(of base: String, mount: String = FHIRBase.builtInName) -> String {
        let slash = UInt8(ascii: "/")
        var (base, mount): (String, String) = (base, mount)
        return base.withUTF8 { url in
            // The first two slashes follow the scheme.
            var (slashes, third, last): (Int, Int, Int) = (0, url.count, 0)
            for index in url.indices where url[index] == slash {
                (slashes, last) = (slashes + 1, index)
                if slashes == 3 { third = index }
            }
            let isMounted: Bool = slashes >= 3 && mount.withUTF8(url[(last + 1)...].elementsEqual)
            return String(decoding: url[..<(isMounted ? last : third)], as: UTF8.self)
        }
    }
}
