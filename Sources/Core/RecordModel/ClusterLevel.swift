import Primitives

/// The set of peer messages, log commands and row formats that a cluster may use (docs/operations/upgrades.md).
/// It rises once every member supports the next one, and never falls.
package struct ClusterLevel: Hashable, Comparable, Sendable, CustomStringConvertible {
    package var rawValue: UInt16

    package init(_ rawValue: UInt16) { self.rawValue = rawValue }

    /// The formats of release 0.5.0.
    package static let five = ClusterLevel(5)
    /// Adds the messages, commands and rows that release 0.5.0 cannot read.
    package static let six = ClusterLevel(6)
    /// The lowest level at which this program serves, whatever group 0 has stored.
    package static let oldest = five
    /// The highest level that this program supports.
    package static let latest = six

    /// The semantics level of a log entry whose command needs this cluster level.
    package var semantics: SemanticsLevel { SemanticsLevel(rawValue) }

    package static func < (a: Self, b: Self) -> Bool { a.rawValue < b.rawValue }

    package var description: String { "\(rawValue)" }
}
