import BackupRepository
import ObjectStorage
import OutgoingHTTP
import Primitives
import RecordModel
import StoreAPI

/// The documents of one group's part of a backup. The part is delivered only once they are in the repository.
struct GroupDocuments: Sendable {
    private let store: any Store
    private let context: RequestContext
    private let hold: PointHold?
    private let retries: RetryPolicy
    private var packer: DocumentPacker

    /// - Parameter hold: renewed while documents are copied between the rows.
    init(
        _ request: GroupUpload.Request, isWhole: Bool, in repository: any ObjectStore,
        _ hold: PointHold?, _ store: any Store, _ context: RequestContext
    ) throws {
        (self.store, self.context, self.hold) = (store, context, hold)
        retries = request.isPoint || isWhole ? .patient : .brief
        packer = DocumentPacker(
            request.isPoint ? .point : .segment, store: repository.retrying(retries),
            policy: try request.settings.policy(), now: store.now,
            // In a segment's small packs, a whole base would not fit into a manifest.
            packBytes: isWhole ? Pack.bytesTarget : nil)
    }

    mutating func add(_ rows: Bytes) async throws {
        guard context.keyspace.isFHIR else { return }
        try packer.note(rows)
        guard packer.isFull else { return }
        let (bucket, hold) = (try await bucket(), hold)
        var renewed = ContinuousClock.now
        try await packer.copy(from: bucket) {
            guard .now - renewed > .seconds(PointHold.seconds / 4) else { return }
            hold?.renew()
            renewed = .now
        }
    }

    mutating func completing(_ part: ManifestPart) async throws -> ManifestPart {
        var part = part
        let bucket: DocumentBucket? = packer.hasPending ? try await bucket() : nil
        part.keyspace.documents = try await packer.finish(from: bucket)
        if !packer.lost.isEmpty {
            try await DocumentRecords.suspect(packer.lost.map(\.object), store, context)
        }
        return part
    }

    private func bucket() async throws -> DocumentBucket? {
        try await DocumentRecords.read(.linearizable, store, context).bucket()?.retrying(retries)
    }
}
