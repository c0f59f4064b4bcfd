import FHIRSearch
import JSON
import Primitives
import RecordModel
import RecordStore

/// One transaction. The partition adds the index terms.
struct WriteCall: PartitionCall {
    static let kind = PartitionCallKind.write

    var txn: TxnRequest
    var guards: [DerivedGuard] = []
    /// Saves parsing the resources again. It is not sent to another member.
    var filings: [Bytes: Filing] = [:]

    func run(on partition: Partition) async throws -> AppliedTxn {
        try await HoldGuard(partition: partition).apply(txn) {
            try await partition.withTerms(
                $0, guards: guards, filings: filings, partition.execute(part:))
        } failedAt: {
            $0.result.succeeded ? nil : $0.revision
        }
    }
}

struct ExpungeCall: PartitionCall {
    static let kind = PartitionCallKind.expunge

    var key: Bytes

    func run(on partition: Partition) async throws -> Int { try await partition.erase(key) }
}

/// The server's own records under each of some prefixes.
struct ScanCall: PartitionCall {
    static let kind = PartitionCallKind.scan

    var prefixes: [Bytes]

    func run(on partition: Partition) async throws -> [Record] {
        // Another base reads only the directory in this way. Nobody can change that until its setting follows the move.
        try await partition.withReader(whileClosed: partition.db.hasWholeViews) { reader in
            (try prefixes.flatMap { try reader.range(RangeRequest(range: .prefix($0))).records }, 0)
        }
    }
}

extension WriteCall {
    func write(to wire: inout ByteWriter) { wire.put(txn, guards) }

    init(from wire: inout ByteReader) throws {
        self.init(txn: try wire.take(), guards: try wire.take())
    }
}

extension ExpungeCall {
    func write(to wire: inout ByteWriter) { wire.put(key) }

    init(from wire: inout ByteReader) throws {
        self.init(key: try wire.take())
    }
}

extension ScanCall {
    func write(to wire: inout ByteWriter) { wire.put(prefixes) }

    init(from wire: inout ByteReader) throws {
        self.init(prefixes: try wire.take())
    }
}
