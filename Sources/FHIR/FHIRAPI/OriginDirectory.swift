import FHIRDatabase
import FHIRServer
import Logging
import Primitives
import RecordModel
import RecordStore
import StoreAPI

/// Publishes this member's FHIR origins in keyspace `system`, and follows those of the others, so that a reference by
/// any member's URL is known to be local (docs/formats/system-records.md).
package struct OriginDirectory: Sendable {
    private static let prefix = ClusterSettings.originsPrefix
    private static let interval: Duration = .milliseconds(200)

    private let store: any Store
    private let own: [String]
    private let origins: MemberOrigins
    private let logger: Logger

    /// - Parameter store: without access control.
    package init(store: any Store, own: [String], updating origins: MemberOrigins, logger: Logger) {
        self.store = store
        self.own = own.sorted()
        self.origins = origins
        self.logger = logger
        origins.all = self.own
    }

    private var key: Bytes { Self.prefix + "\(store.member)".utf8 }
    private var value: Bytes { Bytes(own.joined(separator: "\n").utf8) }

    /// Until the task is cancelled.
    package func run() async {
        let context = RequestContext(
            HTTPRequestOrigin(peer: nil, requestID: nil), keyspace: .system)
        var changes = ChangeFollower(store.changes, atMostEvery: Self.interval)
        var (seen, hasFailed) = (Revision?.none, false)
        repeat {
            let revision = store.revision(of: .system)
            hasFailed = false
            guard revision != seen else { continue }
            let listed = await store.value(.probe(linearizable: false), context) { reader in
                Result { try reader.range(RangeRequest(range: .prefix(Self.prefix))).records }
            }
            do {
                let records = try listed.get().get()
                let published = records.flatMap {
                    String(decoding: $0.value, as: UTF8.self).split(separator: "\n").map(
                        String.init)
                }
                // Each view compares the list with its own copy, which is quick while they share storage.
                let all: [String] = Set(own + published).sorted()
                if origins.all != all { origins.all = all }
                if (records.first { $0.key == key }?.value ?? []) != value {
                    let put = PutRequest(key: key, value: value)
                    _ = try await store.submit(.operation(.put(put)), context).get().result.get()
                }
                seen = revision
            } catch {
                hasFailed = true
                logger.debug(
                    "publishing the FHIR origins will be retried", metadata: ["cause": "\(error)"])
            }
        } while await changes.next(isPending: hasFailed)
    }
}
