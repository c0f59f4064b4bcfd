import AuditTrail
import Cryptography
import Primitives
import RecordModel
import RecordStore
import StoreAPI

/// The records of one chain of the audit log (docs/formats/access.md).
package struct AuditRecords: Sendable {
    /// How far the chain has got in a backup repository.
    package enum Mark: String, CaseIterable, Sendable {
        /// The newest block.
        case copied
        /// The oldest block.
        case copiedFrom = "copied-from"
        /// The newest block that an index object covers.
        case copiedIndex = "copied-index"
    }

    package let chain: AuditChain
    /// The newest block.
    package private(set) var head: AuditCheckpoint?
    /// The newest block that was trimmed.
    package private(set) var floor: AuditCheckpoint?
    package private(set) var marks: [Mark: (repository: String, sequence: UInt64)] = [:]
    /// The first block with index terms; 0 if there is none. In an audit group, all have them.
    private(set) var indexedFrom: UInt64 = 0

    /// The records that are damaged. The other properties have the values that replace them.
    private(set) var repairs: [AuditRepair] = []

    init(_ chain: AuditChain, _ reader: RecordReader) throws(RecordReadFailure) {
        self.chain = chain
        for mark in Mark.allCases {
            marks[mark] = try position(mark.rawValue, reader)
        }
        indexedFrom = try position("indexed-from", reader)?.sequence ?? 0
        let storedHead: Bytes? = try reader.record(chain.key("head"))?.value
        let storedFloor: Bytes? = try reader.record(chain.key("floor"))?.value
        (head, floor) = (storedHead.flatMap(Self.checkpoint), storedFloor.flatMap(Self.checkpoint))
        // These show that a sequence number is taken, even if its block is gone.
        let taken: UInt64 = max(floor?.sequence ?? 0, marks[.copied]?.sequence ?? 0)
        let isHeadSound: Bool
        if let head {
            let next = try reader.record(chain.key(ofBlock: head.sequence + 1))
            isHeadSound = next == nil && head.sequence >= taken
        } else {
            isHeadSound = try chain.extent(reader) == nil && storedHead == nil && taken == 0
        }
        if !isHeadSound {
            head = try chain.rebuiltHead(reaching: taken, floor: floor, reader)
            repairs.append(
                AuditRepair(key: chain.key("head"), stored: storedHead, value: head?.encoded))
        }
        if storedFloor != nil, floor == nil {
            floor = try chain.rebuiltFloor(head: head, reader)
            repairs.append(
                AuditRepair(key: chain.key("floor"), stored: storedFloor, value: floor?.encoded))
        }
    }

    /// nil unless the bytes are exactly one checkpoint, which can have a successor.
    private static func checkpoint(_ bytes: Bytes) -> AuditCheckpoint? {
        guard let found = try? AuditCheckpoint(prefixOf: bytes), found.encoded == bytes,
            found.isInRange
        else { return nil }
        return found
    }

    /// A damaged one is deleted, so that its blocks are copied or scanned again.
    private mutating func position(_ name: String, _ reader: RecordReader)
        throws(RecordReadFailure) -> (repository: String, sequence: UInt64)?
    {
        guard let value = try reader.record(chain.key(name))?.value else { return nil }
        var fields = ByteReader(value)
        guard let sequence = try? fields.read(UInt64.self, "sequence"),
            sequence < AuditCheckpoint.counterMax
        else {
            repairs.append(AuditRepair(key: chain.key(name), stored: value, value: nil))
            return nil
        }
        return (String(decoding: value.dropFirst(8), as: UTF8.self), sequence)
    }

    package static func read(_ chain: AuditChain, _ mode: ReadMode, from store: any Store)
        async throws(NodeError) -> AuditRecords
    {
        try await store.ownRead(mode, of: chain.keyspace) { reader throws(RecordReadFailure) in
            try AuditRecords(chain, reader)
        }
    }

    /// Of every chain in one group.
    ///
    /// - Parameter group: its member is ignored.
    package static func all(in group: AuditChain, _ mode: ReadMode, from store: any Store)
        async throws(NodeError) -> [AuditRecords]
    {
        try await store.ownRead(mode, of: group.keyspace) { reader throws(RecordReadFailure) in
            guard group != .system else { return [try AuditRecords(.system, reader)] }
            let prefix = Bytes("head/".utf8)
            var all: [AuditRecords] = []
            for head in try reader.range(RangeRequest(range: .prefix(prefix))).records {
                let name = String(decoding: head.key.dropFirst(prefix.count), as: UTF8.self)
                var chain = group
                chain.member = UInt64(name, radix: 16) ?? 0
                all.append(try AuditRecords(chain, reader))
            }
            return all
        }
    }

    package struct Page: Sendable {
        package var records: AuditRecords
        package var blocks: [Bytes] = []
        package var lastSequence: UInt64
    }

    /// The stored blocks after a sequence number, up to the first that exceeds a limit.
    package static func page(
        of chain: AuditChain, _ mode: ReadMode, after sequence: UInt64, through end: UInt64 = .max,
        blocksMax: Int, bytesMax: Int, from store: any Store
    ) async throws(NodeError) -> Page {
        try await store.ownRead(mode, of: chain.keyspace) { reader throws(RecordReadFailure) in
            let records = try AuditRecords(chain, reader)
            var page = Page(
                records: records, lastSequence: max(sequence, records.floor?.sequence ?? 0))
            var bytes = 0
            for _ in 0..<blocksMax {
                guard page.lastSequence < min(end, records.head?.sequence ?? 0), bytes < bytesMax
                else { break }
                page.lastSequence += 1
                guard let block = try reader.record(chain.key(ofBlock: page.lastSequence)) else {
                    continue
                }
                page.blocks.append(block.value)
                // Terms count too, so that one command can delete a page.
                bytes += block.value.count + 16 * block.terms.count
            }
            return page
        }
    }

    /// Stores a block if `previous` is the chain's head, and never over another block. After an unknown outcome,
    /// repeat the call unchanged.
    ///
    /// - Parameter conditions: further ones.
    /// - Returns: nil if the chain has the block; otherwise its records, which may need repairs.
    static func append(
        _ block: AuditBlock, to chain: AuditChain, after previous: Bytes,
        if conditions: [Compare] = [], in store: any Store
    ) async throws -> AuditRecords? {
        let (key, value) = (chain.key(ofBlock: block.checkpoint.sequence), block.encoded)
        let terms: [IndexTerm] =
            try AuditIndex(of: try block.entries(withUses: false)).terms
        var writes: [Operation] = [
            .put(PutRequest(key: key, value: value, terms: terms)),
            .put(PutRequest(key: chain.key("head"), value: block.checkpoint.encoded)),
        ]
        if chain == .system {
            var sequence = ByteWriter()
            sequence.write(block.checkpoint.sequence)
            let first = PutRequest(key: chain.key("indexed-from"), value: sequence.bytes)
            let isFirst = Compare(range: .key(first.key), relation: .equal, target: .version(0))
            writes.append(.txn(TxnRequest(compares: [isFirst], success: [.put(first)])))
        }
        var compares: [Compare] = conditions
        var absent: [KeyRange] = [.key(key)]
        if previous.isEmpty {
            absent = ["head", "floor", Mark.copied.rawValue].map { .key(chain.key($0)) }
            absent.append(chain.blocks(from: 0))
        } else {
            compares.append(
                Compare(range: .key(chain.key("head")), relation: .equal, target: .value(previous)))
        }
        compares += absent.map { Compare(range: $0, relation: .equal, target: .version(0)) }
        let txn = TxnRequest(compares: compares, success: writes)
        if try await store.write(txn, to: chain.keyspace, .system) { return nil }
        // This member has applied the failed transaction, and so the block that won.
        return try await store.ownRead(.probe(linearizable: false), of: chain.keyspace) {
            reader throws(RecordReadFailure) -> AuditRecords? in
            let records = try AuditRecords(chain, reader)
            return try reader.record(key)?.value == value || records.head == block.checkpoint
                ? nil : records
        }
    }

    package static func note(
        _ marks: [Mark: UInt64], of chain: AuditChain, in repository: String, _ store: any Store
    ) async throws(NodeError) {
        let puts: [Operation] = marks.map { mark, sequence in
            var writer = ByteWriter()
            writer.write(sequence)
            writer.writeRaw(repository.utf8)
            return .put(PutRequest(key: chain.key(mark.rawValue), value: writer.bytes))
        }
        _ = try await store.write(TxnRequest(success: puts), to: chain.keyspace, .system)
    }

    /// Deletes the blocks after the current floor, through this one.
    package func trim(through block: AuditCheckpoint, in store: any Store) async throws(NodeError) {
        let range = KeyRange(
            lower: chain.key(ofBlock: (floor?.sequence ?? 0) + 1),
            end: .before(chain.key(ofBlock: block.sequence + 1)))
        // A deposed leader's trim must not lower the floor.
        let isStored = Compare(
            range: .key(chain.key(ofBlock: block.sequence)), relation: .greater, target: .version(0)
        )
        _ = try await store.write(
            TxnRequest(
                compares: [isStored],
                success: [
                    .deleteRange(DeleteRangeRequest(range: range)),
                    .put(PutRequest(key: chain.key("floor"), value: block.encoded)),
                ]), to: chain.keyspace, .system)
    }
}

extension AuditChain {
    func key(_ name: String) -> Bytes {
        Bytes((group == 0 ? "audit/\(name)" : "\(name)/\(String(member, radix: 16))").utf8)
    }

    func blocks(from sequence: UInt64) -> KeyRange {
        KeyRange(lower: key(ofBlock: sequence), end: .before(key(ofBlock: .max)))
    }

    func key(ofBlock sequence: UInt64) -> Bytes {
        key("block") + "/\(Hex.encode(withUnsafeBytes(of: sequence.bigEndian, Bytes.init)))".utf8
    }
}
