/// A name and a value under which a record can be found.
public struct SpineTerm: Hashable, Sendable {
    public var name: [UInt8]
    public var value: [UInt8]

    public init(name: [UInt8], value: [UInt8]) {
        self.name = name
        self.value = value
    }
    public init(_ name: String, _ value: String) {
        self.init(name: Array(name.utf8), value: Array(value.utf8))
    }
}

/// One version of a record: an etcd key-value with more to it.
public struct SpineRecord: Hashable, Sendable {
    public var keyValue: KeyValue
    /// A media type; empty when its writer gave none.
    public var contentType: String
    /// In order, each once.
    public var terms: [SpineTerm]

    public var key: [UInt8] { keyValue.key }
    public var value: [UInt8] { keyValue.value }
    public var modRevision: Int64 { keyValue.modRevision }
}

/// What must be true of the keyspace before a request.
public enum SpineCondition: Hashable, Sendable {
    /// The record stands at this revision; 0: there is none.
    case modRevision(Int64)
    /// Likewise by its version. A record that was deleted and made again counts from 1 once more.
    case version(Int64)
    /// No record of the keyspace carries the term.
    case termUnused(SpineTerm)
    /// Exactly one record of the keyspace carries the term: the one that the write is about.
    case termHeldByThisOnly(SpineTerm)

    public static let absent = SpineCondition.modRevision(0)
}

/// One change of a request.
public struct SpineWrite: Hashable, Sendable {
    enum Change: Hashable, Sendable {
        case put(value: [UInt8], contentType: String, terms: [SpineTerm])
        case delete
    }
    var key: [UInt8]
    var change: Change
    /// All must hold.
    public var conditions: [SpineCondition]
    var removesTerms = false

    /// The terms replace the record's. A put without terms fails if the record has some: see ``removingTerms()``.
    public static func put(
        _ key: [UInt8], _ value: [UInt8], contentType: String = "", terms: [SpineTerm] = [],
        if conditions: [SpineCondition] = []
    ) -> SpineWrite {
        SpineWrite(
            key: key, change: .put(value: value, contentType: contentType, terms: terms),
            conditions: conditions)
    }

    public static func delete(_ key: [UInt8], if conditions: [SpineCondition] = []) -> SpineWrite {
        SpineWrite(key: key, change: .delete, conditions: conditions)
    }

    /// Returns a put that may leave its record without terms, so that no query finds it any more.
    public func removingTerms() -> SpineWrite {
        var write = self
        write.removesTerms = true
        return write
    }
}

/// What came of a request: its writes are made together, or none is.
public enum SpineWriteOutcome: Hashable, Sendable {
    /// At this revision, the modRevision of all that was put; one receipt for each write, in order.
    /// The revision is 0 for a write across shards: use ``SpineWriteReceipt/modRevision``.
    case written(revision: Int64, [SpineWriteReceipt])
    /// A condition did not hold: nothing was changed.
    case conflict(SpineConflict)
}

public struct SpineWriteReceipt: Hashable, Sendable {
    /// Whether there was a record before.
    public var existed: Bool
    /// Of a put: the record's. Of a deletion: what the record's was, or 0.
    public var createRevision: Int64
    public var version: Int64
    /// Of this put or deletion. It is 0 if a deletion found no record, or if a write across shards was retried after
    /// its version had left the history. Comparisons of receipts ignore it.
    public var modRevision: Int64 = 0

    public init(existed: Bool, createRevision: Int64, version: Int64) {
        self.existed = existed
        self.createRevision = createRevision
        self.version = version
    }

    public static func == (a: Self, b: Self) -> Bool {
        (a.existed, a.createRevision, a.version) == (b.existed, b.createRevision, b.version)
    }

    public func hash(into hasher: inout Hasher) { hasher.combine([createRevision, version]) }
}

/// The first condition that did not hold.
public struct SpineConflict: Hashable, Sendable {
    /// Place of the write in the request, and of the condition in the write.
    public var write: Int
    public var condition: Int
    /// Where the record of that write stands; 0: there is none, or `holder` is in another shard.
    public var modRevision: Int64
    /// Of a condition on a term: the key of another record that carries it.
    public var holder: [UInt8]?
    /// The index of the check that failed, if one did. `write` is then beyond the last write, and `holder` and
    /// `modRevision` describe a record that is not as expected.
    public var check: Int?

    public init(write: Int, condition: Int, modRevision: Int64, holder: [UInt8]? = nil) {
        self.write = write
        self.condition = condition
        self.modRevision = modRevision
        self.holder = holder
    }
}
