/// What the value of a term must be. Values are compared byte by byte.
public struct SpineTermMatch: Hashable, Sendable {
    enum Values: Hashable, Sendable {
        case exact([UInt8])
        case prefix([UInt8])
        case range(from: [UInt8], to: [UInt8]?)
    }
    var name: [UInt8]
    var values: Values

    func matches(_ term: SpineTerm) -> Bool {
        guard term.name == name else { return false }
        switch values {
        case .exact(let value): return term.value == value
        case .prefix(let prefix): return term.value.starts(with: prefix)
        case .range(let from, let to):
            return !term.value.lexicographicallyPrecedes(from)
                && to.map(term.value.lexicographicallyPrecedes) != false
        }
    }

    public static func exact(_ term: SpineTerm) -> SpineTermMatch {
        SpineTermMatch(name: term.name, values: .exact(term.value))
    }
    public static func exact(_ name: String, _ value: String) -> SpineTermMatch {
        exact(SpineTerm(name, value))
    }
    /// Values that begin so; with an empty one every value.
    public static func prefix(_ term: SpineTerm) -> SpineTermMatch {
        SpineTermMatch(name: term.name, values: .prefix(term.value))
    }
    public static func prefix(_ name: String, _ value: String) -> SpineTermMatch {
        prefix(SpineTerm(name, value))
    }
    /// Values from the first on up to the end, itself left out; nil: no end.
    public static func range(
        _ name: [UInt8], from: [UInt8], to: [UInt8]?
    ) -> SpineTermMatch {
        SpineTermMatch(name: name, values: .range(from: from, to: to))
    }
    public static func range(_ name: String, from: String, to: String?) -> SpineTermMatch {
        range(Array(name.utf8), from: Array(from.utf8), to: to.map { Array($0.utf8) })
    }
}

/// How much of each record is told. Key, revisions, version and lease always are.
public enum SpineRecordParts: Hashable, Sendable {
    case keys
    /// And the terms.
    case terms
    case everything
}

/// What a read must see.
public enum SpineFreshness: Hashable, Sendable {
    /// Every write that was answered before the read.
    case linearizable
    /// Every write that was answered so long before the read, or longer. The asked node answers by
    /// itself where it knows that it is fresh enough. Above zero, up to a day, in milliseconds.
    case within(Duration)
    /// What the asked node has applied, however old that is.
    case any
}

/// Which records are wanted, by their terms.
public struct SpineQuery: Hashable, Sendable {
    /// All must hold, each by any of its matches. The first is looked up, and what it finds is checked
    /// against the others: put the one first that fewest records satisfy. Up to 16 of up to 64 matches.
    public var clauses: [[SpineTermMatch]]
    /// The records as of then; nil is the newest.
    public var revision: Int64?
    public var parts = SpineRecordParts.everything
    /// Of the newest revision, which the first page finds out.
    public var freshness = SpineFreshness.linearizable
    /// Records in a page, 1 to 1000.
    public var pageSize = 100
    /// Bytes of a page, up to 32 MiB. A record that is larger is given alone.
    public var pageBytesMax = 3 << 20

    public init(_ clauses: [[SpineTermMatch]], at revision: Int64? = nil) {
        self.clauses = clauses
        self.revision = revision
    }
    /// Records with a term that matches.
    public init(_ match: SpineTermMatch, at revision: Int64? = nil) {
        self.init([[match]], at: revision)
    }
}

/// Where a page ended. Goes to any node, and may be kept.
public struct SpineContinuation: Hashable, Sendable {
    public var bytes: [UInt8]
    public init(bytes: [UInt8]) { self.bytes = bytes }
}

/// A part of a query's answer. All parts are of one revision.
public struct SpineQueryPage: Hashable, Sendable {
    public var revision: Int64
    /// May be fewer than asked for, and none, while there is a continuation.
    public var records: [SpineRecord]
    /// nil at the end.
    public var continuation: SpineContinuation?
    /// The answer holds every write that was answered so long before, or longer; nil where that is not
    /// known, and where the revision was given.
    public var staleness: Duration?
}

/// One version in the history of a record.
public enum SpineVersion: Hashable, Sendable {
    case put(SpineRecord)
    case deletion(modRevision: Int64)
}

/// A part of a record's history, the newest first.
public struct SpineHistoryPage: Hashable, Sendable {
    public var versions: [SpineVersion]
    /// nil at the end.
    public var continuation: SpineContinuation?
    /// What was replaced or deleted at this revision or before is no longer told; 0: all is.
    public var compactedThrough: Int64
    /// The same versions in the same order, each with its author.
    public var changes: [SpineChange] = []
}

/// A record with what is known of its age.
public struct SpineReading: Hashable, Sendable {
    /// Where the keyspace stood.
    public var revision: Int64
    /// nil: there was none.
    public var record: SpineRecord?
    /// The answer holds every write that was answered so long before, or longer; nil: not known.
    public var staleness: Duration?

    public init(revision: Int64, record: SpineRecord?, staleness: Duration?) {
        self.revision = revision
        self.record = record
        self.staleness = staleness
    }
}
