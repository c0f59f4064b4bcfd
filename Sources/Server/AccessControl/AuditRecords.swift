import AuditTrail
import Cryptography
import Primitives
import RecordModel
import RecordStore
import StoreAPI

/// The audit log's records in the `system` keyspace (docs/formats/access.md).
package struct AuditRecords: Sendable {
    static let headKey = Bytes("audit/head".utf8)
    static let floorKey = Bytes("audit/floor".utf8)
    static let copiedKey = Bytes("audit/copied".utf8)

    /// The newest block.
    package var head: AuditCheckpoint?
    var headRevision = Revision.none
    /// The newest block that was trimmed.
    package var floor: AuditCheckpoint?
    /// The newest block in the backup repository.
    package var copied: (repository: String, sequence: UInt64)?

    static func key(ofBlock sequence: UInt64) -> Bytes {
        Bytes("audit/block/\(Hex.encode(withUnsafeBytes(of: sequence.bigEndian, Bytes.init)))".utf8)
    }

    init(_ reader: RecordReader) throws(RecordReadFailure) {
        if let record = try reader.record(Self.headKey) {
            (head, headRevision) = (
                try? AuditCheckpoint(prefixOf: record.value), record.modRevision
            )
        }
        floor = try reader.record(Self.floorKey).flatMap {
            try? AuditCheckpoint(prefixOf: $0.value)
        }
        if let value = try reader.record(Self.copiedKey)?.value {
            var fields = ByteReader(value)
            copied = (try? fields.read(UInt64.self, "sequence")).map {
                (String(decoding: value.dropFirst(8), as: UTF8.self), $0)
            }
        }
    }

    package static func read(_ mode: ReadMode, from store: any Store) async throws(NodeError)
        -> AuditRecords
    {
        try await store.systemRead(mode) { reader throws(RecordReadFailure) in
            try AuditRecords(reader)
        }
    }

    package struct Page: Sendable {
        package var records: AuditRecords
        package var blocks: [Bytes] = []
        package var lastSequence: UInt64
        var key: ClusterKey.Stored?

        /// It includes the signers of all the blocks.
        package func succession() throws -> KeySuccession {
            try key?.key().succession ?? KeySuccession()
        }
    }

    /// The stored blocks after a sequence number, up to the first that exceeds a limit.
    package static func page(
        _ mode: ReadMode, after sequence: UInt64, blocksMax: Int, bytesMax: Int,
        from store: any Store
    ) async throws(NodeError) -> Page {
        try await store.systemRead(mode) { reader throws(RecordReadFailure) in
            let records = try AuditRecords(reader)
            var page = Page(
                records: records, lastSequence: max(sequence, records.floor?.sequence ?? 0))
            page.key = try ClusterKey.audit.read(reader)
            var bytes = 0
            for _ in 0..<blocksMax {
                guard page.lastSequence < records.head?.sequence ?? 0, bytes < bytesMax else {
                    break
                }
                page.lastSequence += 1
                guard let block = try reader.record(key(ofBlock: page.lastSequence))?.value else {
                    continue
                }
                page.blocks.append(block)
                bytes += block.count
            }
            return page
        }
    }

    package static func noteCopied(
        through sequence: UInt64, to repository: String, in store: any Store
    ) async throws(NodeError) {
        var writer = ByteWriter()
        writer.write(sequence)
        writer.writeRaw(repository.utf8)
        _ = try await store.commit(
            TxnRequest(success: [.put(PutRequest(key: copiedKey, value: writer.bytes))]))
    }

    /// Deletes the blocks after the current floor, through this one.
    package func trim(through block: AuditCheckpoint, in store: any Store) async throws(NodeError) {
        let range = KeyRange(
            lower: Self.key(ofBlock: (floor?.sequence ?? 0) + 1),
            end: .before(Self.key(ofBlock: block.sequence + 1)))
        // A deposed leader's trim must not lower the floor.
        let isStored = Compare(
            range: .key(Self.key(ofBlock: block.sequence)), relation: .greater, target: .version(0))
        _ = try await store.commit(
            TxnRequest(
                compares: [isStored],
                success: [
                    .deleteRange(DeleteRangeRequest(range: range)),
                    .put(PutRequest(key: Self.floorKey, value: block.encoded)),
                ]))
    }

}
