import Primitives

/// A name and value under which a record can be found, written atomically with it and held in the
/// record's own shard. A record may carry several terms of one name.
package struct IndexTerm: Hashable, Comparable, Sendable {
    package var name: Bytes
    package var value: Bytes
    package init(name: Bytes, value: Bytes) {
        self.name = name
        self.value = value
    }
    package static func < (a: Self, b: Self) -> Bool {
        let byName: Int = order(a.name, b.name)
        return (byName != 0 ? byName : order(a.value, b.value)) < 0
    }

    /// Negative, zero or positive. Every read of a record checks the order of its terms, so this passes over the bytes once.
    @inline(__always)
    private static func order(_ a: Bytes, _ b: Bytes) -> Int {
        a.withUnsafeBufferPointer { a in
            b.withUnsafeBufferPointer { b in
                for i in 0..<min(a.count, b.count) where a[i] != b[i] {
                    return Int(a[i]) &- Int(b[i])
                }
                return a.count &- b.count
            }
        }
    }
}

extension [IndexTerm] {
    var isStrictlyAscending: Bool {
        withUnsafeBufferPointer { terms in
            terms.indices.dropFirst().allSatisfy { terms[$0 - 1] < terms[$0] }
        }
    }

    /// As records keep them.
    package func sortedWithoutDuplicates() -> [IndexTerm] {
        if isStrictlyAscending { return self }
        var terms: [IndexTerm] = []
        terms.reserveCapacity(count)
        for term in sorted() where terms.last != term { terms.append(term) }
        return terms
    }
}

/// The newest version of a key, or a past one. The field meanings are those of etcd's
/// `mvccpb.KeyValue`; the last four are ours.
package struct Record: Hashable, Sendable {
    package var key: Bytes
    package var value: Bytes
    /// Revision of the put that created the key (after its last deletion).
    package var createRevision: Revision
    /// Revision of the put that wrote this version.
    package var modRevision: Revision
    /// 1 at creation, raised by one with each put, back to 1 after a deletion.
    package var version: Int64
    /// 0: no lease.
    package var lease: Int64
    /// Stamp of the entry that wrote this version.
    package var timestamp: HybridTimestamp
    /// Sorted, without duplicates.
    package var terms: [IndexTerm]
    /// The value's media type in ASCII; empty where the writer said nothing, as etcd's clients do.
    package var contentType: Bytes
    /// What its writer has summed it up to (`RecordChecksum`). nil where the writer said nothing, as etcd's
    /// clients do, and where only a part of the record is told.
    package var checksum: UInt32?

    package init(
        key: Bytes, value: Bytes, createRevision: Revision, modRevision: Revision, version: Int64,
        lease: Int64 = 0, timestamp: HybridTimestamp, terms: [IndexTerm] = [],
        contentType: Bytes = [], checksum: UInt32? = nil
    ) {
        self.key = key
        self.value = value
        self.createRevision = createRevision
        self.modRevision = modRevision
        self.version = version
        self.lease = lease
        self.timestamp = timestamp
        self.terms = terms
        self.contentType = contentType
        self.checksum = checksum
    }
}

/// One version of one key in its history: a put, or the deletion that ended the key's life.
package struct RecordVersion: Hashable, Sendable {
    package enum Kind: Hashable, Sendable {
        case put(Record)
        case deletion
    }
    package var key: Bytes
    package var modRevision: Revision
    /// Order among the changes of one revision, from 0.
    package var subRevision: UInt32
    package var timestamp: HybridTimestamp
    package var kind: Kind
    /// Who wrote the version; nil if the command had no actor.
    package var actor: String?
    package var transaction: TransactionMark?
    /// The version is an *expunge marker*: a deletion that has erased the key's earlier versions.
    package var isExpunge: Bool
}

extension RecordVersion {
    package init(
        key: Bytes, modRevision: Revision, subRevision: UInt32, timestamp: HybridTimestamp,
        kind: Kind, actor: String? = nil, isExpunge: Bool = false,
        transaction: TransactionMark? = nil
    ) {
        // The memberwise initializer moves its arguments. Assigning the fields here would copy them all.
        self.init(
            key: key, modRevision: modRevision, subRevision: subRevision, timestamp: timestamp,
            kind: kind, actor: actor, transaction: transaction, isExpunge: isExpunge)
    }
}
