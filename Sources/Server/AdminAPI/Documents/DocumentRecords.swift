import AccessControl
import Cryptography
import ObjectStorage
import Primitives
import RecordModel
import RecordStore
import StoreAPI
import SwiftProtobuf
import WireProtocol

/// What the `system` keyspace holds about the checks of documents (docs/formats/system-records.md).
struct DocumentRecords: Sendable {
    static let reportKey = Bytes("documents/report".utf8)
    static let tokenKey = Bytes("documents/token".utf8)
    static let progressKey = Bytes("documents/progress".utf8)
    private static let suspectPrefix = Bytes("documents/suspect/".utf8)
    private static let suspectsMax = 1_000
    /// Before level 6, a full point's manifest lists the packs of all documents. So many leave a quarter of it for rows.
    private static let packedBytesMax = 4 << 40

    /// The settings; empty without a bucket.
    var url = "", folder = ""
    /// The setting `document-total-max`.
    var bytesMax = 0
    /// Names this cluster in the bucket. No backup has it, so a restored cluster makes another.
    var token: String?
    var report = Spine_V1_DocumentReport()
    /// The revisions of the last request for any check, and for one that reads all content.
    var requested: Int64 = 0, requestedInFull: Int64 = 0
    /// The ids of objects that a backup has failed to copy.
    var suspects: [Bytes] = []

    static func requestKey(inFull: Bool) -> Bytes {
        Bytes((inFull ? "documents/full-check" : "documents/check").utf8)
    }

    static func key(ofSuspect id: Bytes) -> Bytes { suspectPrefix + id }

    /// Contacts nobody.
    func bucket() throws -> DocumentBucket? {
        url.isEmpty ? nil : try DocumentBucket(url: url, folder: folder)
    }

    static func read(_ mode: ReadMode, _ store: any Store, _ context: RequestContext) async throws
        -> DocumentRecords
    {
        try await store.reading(mode, context.with(.system)) { reader in
            func text(_ key: Bytes) throws -> String? {
                try reader.record(key).map { String(decoding: $0.value, as: UTF8.self) }
            }
            func revision(inFull: Bool) throws -> Int64 {
                try reader.record(requestKey(inFull: inFull))?.modRevision.rawValue ?? 0
            }
            var records = DocumentRecords()
            records.url = try text(ClusterSettings.Name.documentBucket.key) ?? ""
            guard !records.url.isEmpty else { return records }
            records.folder = try text(ClusterSettings.Name.documentFolder.key) ?? ""
            let total: ClusterSettings.Name = .documentTotalMax
            records.bytesMax = ClusterSettings.bytes(try text(total.key) ?? total.defaultValue) ?? 0
            if store.clusterLevel < .six, try text(total.key) == nil {
                records.bytesMax = packedBytesMax
            }
            records.token = try text(tokenKey)
            let stored: Bytes = try reader.record(reportKey)?.value ?? []
            records.report = try Spine_V1_DocumentReport(serializedBytes: stored)
            records.requestedInFull = try revision(inFull: true)
            records.requested = max(records.requestedInFull, try revision(inFull: false))
            records.suspects = try reader.keys(in: .prefix(suspectPrefix), limit: suspectsMax).map {
                Bytes($0.dropFirst(suspectPrefix.count))
            }
            return records
        }
    }

    /// Of the check that these records ask for. It is empty unless an earlier attempt has saved some.
    func progress(in store: any Store) async throws -> DocumentProgress {
        let plan: String = "\(url) \(requested) \(requested > report.request) \(report.checkedUs)"
        let stored: Bytes = try await store.reading(.linearizable, .system) {
            try $0.record(Self.progressKey)?.value ?? []
        }
        return try DocumentProgress(
            plan: try Crypto.sha256(Bytes(plan.utf8) + suspects.joined()), continuing: stored)
    }

    static func save(_ progress: DocumentProgress, _ store: any Store) async throws {
        guard store.clusterLevel >= .six else { return }
        let put = PutRequest(key: progressKey, value: try progress.encoded)
        _ = try await store.write(TxnRequest(success: [.put(put)]), .system)
    }

    /// Has these objects read by a check, which starts once any running one has ended.
    static func suspect(_ objects: [DocumentObject], _ store: any Store, _ context: RequestContext)
        async throws
    {
        let puts: [Operation] = objects.map {
            .put(PutRequest(key: key(ofSuspect: $0.id), value: []))
        }
        _ = try await store.write(TxnRequest(success: puts), context)
    }
}
