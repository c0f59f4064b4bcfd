import Primitives

/// What a keyspace keeps of versions that were replaced or deleted (docs/client/records.md, "Retention").
package enum Retention: Hashable, Sendable {
    /// Whatever etcd's clients have not compacted.
    case uncompacted
    case all
    /// What was replaced or deleted within so many seconds, whatever is compacted.
    case age(seconds: Int64)
    /// What reads of so many of the newest revisions see, whatever is compacted.
    case revisions(Int64)

    package static let secondsMax: Int64 = 100 * 366 * 86_400
    package static let revisionsMax: Int64 = 1 << 62

    /// What the keyspace keeps until an operator says otherwise (docs/client/records.md).
    package static func initial(of keyspace: KeyspaceID) -> Retention {
        keyspace.retainsAllVersions ? .all : .uncompacted
    }

    package var isValid: Bool {
        switch self {
        case .uncompacted, .all: true
        case .age(let seconds): 1...Self.secondsMax ~= seconds
        case .revisions(let count): 1...Self.revisionsMax ~= count
        }
    }

    /// Whether everything that the other one keeps is kept by this one, at any time.
    package func keepsAll(of other: Retention) -> Bool {
        switch (self, other) {
        case (.all, _): true
        case (.age(let own), .age(let others)): own >= others
        case (.revisions(let own), .revisions(let others)): own >= others
        case (.uncompacted, .uncompacted): true
        case (.uncompacted, _), (.age, _), (.revisions, _): false
        }
    }
}

extension KeyspaceID {
    /// Retention *all* unless an operator has shortened it (docs/client/records.md): compactions of etcd's
    /// clients move the floor of their own reads, and never take anything from `history` and `version`.
    package var retainsAllVersions: Bool { isFHIR || self == .system }
}

/// Keeps what reads at a revision and above see, until it is released or its time has come.
package struct RetentionHold: Hashable, Sendable {
    /// Who needs it: `archive`, `feed/pharmacy`. Printable ASCII.
    package var name: Bytes
    package var revision: Revision
    /// Of the cluster's clock, in microseconds since 1970: an entry that is stamped then, or later, ends it.
    package var expiry: UInt64

    package init(name: Bytes, revision: Revision, expiry: UInt64) {
        self.name = name
        self.revision = revision
        self.expiry = expiry
    }

    package static let nameBytesMax = 64
    package static let secondsMax: Int64 = 366 * 86_400
    /// Of a keyspace.
    package static let countMax = 64

    package static func isName(_ name: Bytes) -> Bool {
        1...nameBytesMax ~= name.count && name.allSatisfy { 0x21...0x7E ~= $0 }
    }
}

/// What changes how much of its past a keyspace keeps.
package enum RetentionCommand: Hashable, Sendable {
    /// - Parameter erasesHistory: whoever asks knows that clinical history goes by it for ever. Without
    ///   it a keyspace that retains all keeps at least what it kept before.
    case set(Retention, erasesHistory: Bool)
    /// Makes a hold, or moves one of the same name.
    ///
    /// - Parameter revision: nil: the newest.
    case hold(name: Bytes, revision: Revision?, seconds: Int64)
    case release(name: Bytes)
    /// Time has passed: lets go of what nothing keeps any more. The cluster proposes it by itself.
    case advance
    /// Holds the newest revision for a snapshot. A repetition changes nothing.
    case openSnapshot(HeldSnapshot.ID, seconds: Int64)
    /// Releases that hold if it exists. Unlike `release`, a fenced group refuses it, because the group's successors may
    /// have copied its holds already.
    case closeSnapshot(HeldSnapshot.ID)
}

/// How much of its past a keyspace keeps.
package struct RetentionStatus: Hashable, Sendable {
    package var retention: Retention
    /// By name.
    package var holds: [RetentionHold]
    /// Reads of `spine.v1.Records` below it are refused: versions that were replaced or deleted at it, or
    /// before, may be gone.
    package var historyFloor: Revision

    package init(retention: Retention, holds: [RetentionHold], historyFloor: Revision) {
        self.retention = retention
        self.holds = holds
        self.historyFloor = historyFloor
    }
}
