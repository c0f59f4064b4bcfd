// Other modules see into a `package` type only where it is `@usableFromInline` and its members are
// `@inlinable`. Without that each comparison is a call, and each look-up by an identifier goes through
// witness tables (docs/benchmarks.md).

/// A process of the cluster: etcd's member id. Never reused after a removal.
@usableFromInline package struct NodeID: Hashable, Comparable, Sendable, CustomStringConvertible {
    @usableFromInline package var rawValue: UInt64
    @inlinable package init(_ rawValue: UInt64) { self.rawValue = rawValue }
    @inlinable package static func < (a: Self, b: Self) -> Bool { a.rawValue < b.rawValue }
    /// Lower-case hexadecimal, as etcd prints member ids.
    @usableFromInline package var description: String { String(rawValue, radix: 16) }
}

/// The cluster that a node belongs to. Peers and data directories of another one are refused.
@usableFromInline package struct ClusterID: Hashable, Sendable, CustomStringConvertible {
    @usableFromInline package var rawValue: UInt64
    @inlinable package init(_ rawValue: UInt64) { self.rawValue = rawValue }
    @usableFromInline package var description: String { String(rawValue, radix: 16) }
}

/// One Raft group: one shard of one keyspace.
@usableFromInline package struct GroupID: Hashable, Comparable, Sendable, CustomStringConvertible {
    @usableFromInline package var rawValue: UInt32
    @inlinable package init(_ rawValue: UInt32) { self.rawValue = rawValue }
    @inlinable package static func < (a: Self, b: Self) -> Bool { a.rawValue < b.rawValue }
    @usableFromInline package var description: String { String(rawValue) }

    /// `Dictionary` and `Set` call this in place of SipHash, which costs ten times as much. A request looks its group up
    /// dozens of times, and clients cannot choose the keys. The multiplier is 2^64 divided by the golden ratio.
    @inlinable package func _rawHashValue(seed: Int) -> Int {
        let mixed = (UInt64(rawValue) ^ UInt64(truncatingIfNeeded: seed)) &* 0x9E37_79B9_7F4A_7C15
        return Int(truncatingIfNeeded: mixed >> 32)
    }

    /// Nodes, zones, shard map, policies.
    @inlinable package static var system: GroupID { GroupID(0) }
    /// Keyspace `default`: what plain etcd clients see.
    @inlinable package static var defaultKeyspace: GroupID { GroupID(1) }
    /// Keyspace `fhir`.
    @inlinable package static var fhirKeyspace: GroupID { GroupID(2) }

    /// The groups of created keyspaces are numbered from here.
    @inlinable package static var firstPlaced: UInt32 { 1 << 31 }
    /// Whether a placement names the group's members. Every other group follows the cluster's membership.
    @inlinable package var isPlaced: Bool { rawValue >= Self.firstPlaced }
}

/// A node's seat in one group. A node that is quarantined rejoins under a new seat.
@usableFromInline package struct ReplicaID: Hashable, Comparable, Sendable, CustomStringConvertible
{
    @usableFromInline package var rawValue: UInt64
    @inlinable package init(_ rawValue: UInt64) { self.rawValue = rawValue }
    @inlinable package static func < (a: Self, b: Self) -> Bool { a.rawValue < b.rawValue }
    @usableFromInline package var description: String { String(rawValue, radix: 16) }
}

/// Raft's term (thesis §3.3). Zero is before the first election.
@usableFromInline package struct Term: Hashable, Comparable, Sendable, CustomStringConvertible {
    @usableFromInline package var rawValue: UInt64
    @inlinable package init(_ rawValue: UInt64) { self.rawValue = rawValue }
    @inlinable package static func < (a: Self, b: Self) -> Bool { a.rawValue < b.rawValue }
    @usableFromInline package var description: String { String(rawValue) }
    @inlinable package static var zero: Term { Term(0) }
    @inlinable package var next: Term { Term(rawValue + 1) }
}

/// A position in one group's log. Entries are numbered from 1; zero is before the first entry.
@usableFromInline package struct LogIndex: Hashable, Comparable, Sendable, CustomStringConvertible {
    @usableFromInline package var rawValue: UInt64
    @inlinable package init(_ rawValue: UInt64) { self.rawValue = rawValue }
    @inlinable package static func < (a: Self, b: Self) -> Bool { a.rawValue < b.rawValue }
    @usableFromInline package var description: String { String(rawValue) }
    @inlinable package static var zero: LogIndex { LogIndex(0) }
    @inlinable package var next: LogIndex { LogIndex(rawValue + 1) }
    /// The index before this one. Calling it on `zero` is a bug of the caller.
    @inlinable package var previous: LogIndex {
        precondition(rawValue > 0, "LogIndex.previous of zero")
        return LogIndex(rawValue - 1)
    }
    @inlinable package static func + (a: Self, b: UInt64) -> Self { LogIndex(a.rawValue + b) }
}

/// Which meaning `apply` gives to a command. Rises by an entry once all members speak it, so that
/// old logs replay to the same digest.
@usableFromInline package struct SemanticsLevel: Hashable, Comparable, Sendable {
    @usableFromInline package var rawValue: UInt16
    @inlinable package init(_ rawValue: UInt16) { self.rawValue = rawValue }
    @inlinable package static func < (a: Self, b: Self) -> Bool { a.rawValue < b.rawValue }
    @inlinable package static var first: SemanticsLevel { SemanticsLevel(1) }
}

/// An availability zone: a stable hash of its name, which group 0 holds.
@usableFromInline package struct ZoneID: Hashable, Comparable, Sendable, CustomStringConvertible {
    @usableFromInline package var rawValue: UInt64
    @inlinable package init(_ rawValue: UInt64) { self.rawValue = rawValue }
    @inlinable package static func < (a: Self, b: Self) -> Bool { a.rawValue < b.rawValue }
    @usableFromInline package var description: String { String(rawValue, radix: 16) }
    /// Not said: counts as a zone of its own for nobody.
    @inlinable package static var unknown: ZoneID { ZoneID(0) }
}
