import BackupRepository
import ObjectStorage
import OutgoingHTTP
import Primitives
import RecordModel
import StoreAPI
import Synchronization
import WireProtocol

/// The documents of one group's part of a backup. The part is delivered only once they are in the repository.
struct GroupDocuments: Sendable {
    private let store: any Store
    private let context: RequestContext
    private let hold: PointHold?
    private let retries: RetryPolicy
    private let request: GroupUpload.Request
    private var packer: DocumentPacker

    /// - Parameter hold: renewed while documents are copied between the rows.
    init(
        _ request: GroupUpload.Request, isWhole: Bool, in repository: any ObjectStore,
        _ hold: PointHold?, _ store: any Store, _ context: RequestContext
    ) throws {
        (self.store, self.context, self.hold, self.request) = (store, context, hold, request)
        retries = request.isPoint || isWhole ? .patient : .brief
        packer = DocumentPacker(
            request.isPoint ? .point : .segment, store: repository.retrying(retries),
            policy: try request.settings.policy(), now: store.now,
            // In a segment's small packs, a whole base would not fit into a manifest.
            packBytes: isWhole ? Pack.bytesTarget : nil)
    }

    var copiedBytes: Int { packer.copiedBytes }

    mutating func add(_ rows: Bytes) async throws {
        guard context.keyspace.isFHIR else { return }
        try packer.note(rows)
        if packer.isFull { try await copy(renewing: hold) }
    }

    mutating func completing(_ part: ManifestPart) async throws -> ManifestPart {
        var part = part
        if packer.hasPending { try await copy(renewing: nil) }
        part.keyspace.documents = try await packer.finish()
        if !packer.lost.isEmpty {
            try await DocumentRecords.suspect(packer.lost.map(\.object), store, context)
        }
        return part
    }

    private mutating func copy(renewing hold: PointHold?) async throws {
        let records = try await DocumentRecords.read(.linearizable, store, context)
        let renewed = Mutex(ContinuousClock.now)
        try await packer.copy(
            from: try records.bucket()?.retrying(retries), as: form(total: records.report.bytes)
        ) {
            renewed.withLock { renewed in
                guard .now - renewed > .seconds(PointHold.seconds / 4) else { return }
                hold?.renew()
                renewed = .now
            }
        }
    }

    private func form(total: UInt64) -> DocumentPacker.Form {
        guard store.clusterLevel >= .six else { return .packed }
        // A segment's documents are mostly new, so a copy that is there already may not be the cluster's.
        guard request.isPoint else { return .shared { _ in true } }
        guard request.after == nil else { return .shared { _ in false } }
        let period = UInt64(request.settings.fullEverySeconds) * 1_000_000
        return .shared(total: total, turn: store.now.microseconds / period)
    }
}
