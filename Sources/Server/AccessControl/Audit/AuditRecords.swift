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
    /// The newest block, as stored; empty if there is none.
    private(set) var encodedHead: Bytes = []
    package private(set) var head: AuditCheckpoint?
    /// The newest block that was trimmed.
    package private(set) var floor: AuditCheckpoint?
    package private(set) var marks: [Mark: (repository: String, sequence: UInt64)] = [:]
    /// The first block with index terms; 0 if there is none. In an audit group, all have them.
    private(set) var indexedFrom: UInt64 = 0

    init(_ chain: AuditChain, _ reader: RecordReader) throws(RecordReadFailure) {
        self.chain = chain
        encodedHead = try reader.record(chain.key("head"))?.value ?? []
        head = try? AuditCheckpoint(prefixOf: encodedHead)
        floor = try reader.record(chain.key("floor")).flatMap {
            try? AuditCheckpoint(prefixOf: $0.value)
        }
        for mark in Mark.allCases {
            guard let value = try reader.record(chain.key(mark.rawValue))?.value else { continue }
            var fields = ByteReader(value)
            marks[mark] = (try? fields.read(UInt64.self, "sequence")).map {
                (String(decoding: value.dropFirst(8), as: UTF8.self), $0)
            }
        }
        var indexed = ByteReader(try reader.record(chain.key("indexed-from"))?.value ?? [])
        indexedFrom = (try? indexed.read(UInt64.self, "sequence")) ?? 0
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

    /// Stores a block if `previous` is the chain's head. After an unknown outcome, repeat the call unchanged.
    ///
    /// - Parameter conditions: further ones.
    /// - Returns: nil if the chain has the block; otherwise its head, which is empty if it has none.
    static func append(
        _ block: AuditBlock, to chain: AuditChain, after previous: Bytes, isIndexed: Bool,
        if conditions: [Compare] = [], in store: any Store
    ) async throws -> Bytes? {
        let (key, value) = (chain.key(ofBlock: block.checkpoint.sequence), block.encoded)
        let terms: [IndexTerm] = isIndexed ? try AuditIndex(of: try block.entries()).terms : []
        var writes: [Operation] = [
            .put(PutRequest(key: key, value: value, terms: terms)),
            .put(PutRequest(key: chain.key("head"), value: block.checkpoint.encoded)),
        ]
        if isIndexed, chain == .system {
            var sequence = ByteWriter()
            sequence.write(block.checkpoint.sequence)
            let first = PutRequest(key: chain.key("indexed-from"), value: sequence.bytes)
            let isFirst = Compare(range: .key(first.key), relation: .equal, target: .version(0))
            writes.append(.txn(TxnRequest(compares: [isFirst], success: [.put(first)])))
        }
        let follows = Compare(
            range: .key(chain.key("head")), relation: .equal,
            target: previous.isEmpty ? .version(0) : .value(previous))
        let txn = TxnRequest(compares: [follows] + conditions, success: writes)
        if try await store.commit(txn, to: chain.keyspace) { return nil }
        // This member has applied the failed transaction, and so the block that won.
        return try await store.ownRead(.probe(linearizable: false), of: chain.keyspace) {
            reader throws(RecordReadFailure) -> Bytes? in
            let head: Bytes = try reader.record(chain.key("head"))?.value ?? []
            return try reader.record(key)?.value == value || head == block.checkpoint.encoded
                ? nil : head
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
        _ = try await store.commit(TxnRequest(success: puts), to: chain.keyspace)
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
        _ = try await store.commit(
            TxnRequest(
                compares: [isStored],
                success: [
                    .deleteRange(DeleteRangeRequest(range: range)),
                    .put(PutRequest(key: chain.key("floor"), value: block.encoded)),
                ]), to: chain.keyspace)
    }
}

extension AuditChain {
    fileprivate func key(_ name: String) -> Bytes {
        Bytes((group == 0 ? "audit/\(name)" : "\(name)/\(String(member, radix: 16))").utf8)
    }

    fileprivate func key(ofBlock sequence: UInt64) -> Bytes {
        key("block") + "/\(Hex.encode(withUnsafeBytes(of: sequence.bigEndian, Bytes.init)))".utf8
    }
}
