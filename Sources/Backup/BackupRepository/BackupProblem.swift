import Primitives
import SnapshotArchive
import Threading

/// What is wrong with a repository, or with a request for its contents. The text never quotes a record.
package struct BackupProblem: Error, Hashable, Sendable, CustomStringConvertible {
    package enum Kind: String, Sendable {
        /// The bytes do not match their hash or signature.
        case altered
        case missing
        /// The store refuses this object, for example because it is archived.
        case unreadable
        /// A manifest that the chain names is absent.
        case gap
        case fork
        /// A manifest is stored under another one's name.
        case swapped
        case unknownSigner
        case wrongKey
        case malformed
        case digestMismatch
        /// The restore target is outside what the repository covers.
        case unreachable
        /// The request does not fit the repository or the cluster.
        case refused
    }

    package var kind: Kind
    /// The object's key; empty if the problem concerns none.
    package var object: String
    package var reason: String

    package init(_ kind: Kind, object: String = "", _ reason: String) {
        self.kind = kind
        self.object = printable(object)
        self.reason = printable(reason)
    }

    package var description: String { object.isEmpty ? reason : "\(object): \(reason)" }
}

extension UTCTime {
    /// By this machine's clock.
    package static var now: UTCTime { UTCTime(microseconds: wallClockMicroseconds()) }
}
