import FHIRSearch
import Primitives
import RecordModel
import RecordStore
import Threading

/// Reads and adds short-lived notes about requests that changed nothing (docs/formats/fhir-records.md, "Notes").
///
/// An erased key leaves a marker for good. So a note is one version of a key that it shares with hundreds of others.
struct NoteCall: PartitionCall {
    static let kind = PartitionCallKind.notes

    /// A key is removed so long after its last note.
    static let lifeSeconds: Int64 = 3_600
    private static let lanes = PartitionLayout(count: 64)
    /// A lane starts a new key in each period, and after `notesPerKey`.
    private static let periodMicroseconds: UInt64 = 4 * 3_600_000_000
    private static let notesPerKey = 512
    /// Of a lane. Notes in older keys are forgotten early, which bounds the cost of a lookup.
    private static let keysReadMax = 4

    var name: String
    /// nil only reads.
    var text: Bytes?
    var onlyIfFirst: Bool

    func run(on partition: Partition) async throws -> [Bytes] {
        try await partition.db.transact { () -> [Bytes]? in
            let (earlier, txn) = try await partition.withReader { (try read($0), 0) }
            guard let txn else { return earlier }
            return try await partition.run(WriteCall(txn: txn)).result.succeeded ? earlier : nil
        }
    }

    private func read(_ reader: RecordReader) throws -> ([Bytes], TxnRequest?) {
        let lane: Bytes = RetentionRecords.notePrefix + "\(Self.lanes.home(of: name))/".utf8
        let label = Bytes("\(name) ".utf8)
        let records = try reader.range(RangeRequest(range: .prefix(lane))).records.sorted {
            $0.modRevision > $1.modRevision
        }
        var earlier: [Bytes] = []
        for record in records.prefix(Self.keysReadMax) {
            for version in try reader.history(of: record.key, limit: Self.notesPerKey) {
                guard let value = version.content?.value, value.starts(with: label) else {
                    continue
                }
                earlier.append(Bytes(value.dropFirst(label.count)))
            }
        }
        guard let text, earlier.isEmpty || !onlyIfFirst else { return (earlier, nil) }
        let period: Bytes = lane + "\(wallClockMicroseconds() / Self.periodMicroseconds)-".utf8
        let open = records.first { $0.key.starts(with: period) && $0.version < Self.notesPerKey }
        let key: Bytes = open?.key ?? period + "\(reader.revision)".utf8
        let unchanged = Compare(
            range: .prefix(lane), relation: .less, target: .modRevision(reader.revision.next))
        let put = PutRequest(key: key, value: label + text)
        return (earlier, TxnRequest(compares: [unchanged], success: [.put(put)]))
    }
}

extension NoteCall {
    func write(to wire: inout ByteWriter) { wire.put(name, text, onlyIfFirst) }

    init(from wire: inout ByteReader) throws {
        self.init(
            name: try wire.take(), text: try wire.takeOptional(), onlyIfFirst: try wire.take())
    }
}

extension Database {
    ///
    /// - Parameter name: without spaces.
    /// - Returns: the notes that the name had before.
    package func notes(named name: String, adding text: Bytes? = nil, onlyIfFirst: Bool = false)
        async throws(FHIRFailure) -> [Bytes]
    {
        try await call(
            NoteCall(name: name, text: text, onlyIfFirst: onlyIfFirst), in: PartitionLayout.first)
    }
}
