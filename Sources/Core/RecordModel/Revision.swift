import Primitives

/// A position in a shard's history: etcd's main revision. An empty shard stands at 1; each command
/// that changes anything raises it by exactly one (etcd API reference, "Revisions").
@usableFromInline package struct Revision: Hashable, Comparable, Sendable, CustomStringConvertible {
    @usableFromInline package var rawValue: Int64
    @inlinable package init(_ rawValue: Int64) { self.rawValue = rawValue }
    @inlinable package static func < (a: Self, b: Self) -> Bool { a.rawValue < b.rawValue }
    @usableFromInline package var description: String { String(rawValue) }

    /// No revision: the answer's `modRevision` of a key that does not exist.
    @inlinable package static var none: Revision { Revision(0) }
    /// Where an empty shard stands.
    @inlinable package static var initial: Revision { Revision(1) }
    @inlinable package var next: Revision { Revision(rawValue + 1) }
}
