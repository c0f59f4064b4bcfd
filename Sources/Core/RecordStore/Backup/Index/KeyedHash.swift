import RecordModel

/// Swift's `Hasher`, which is SipHash, after a secret key. Without the key, nobody can choose inputs whose hashes are related.
/// Its values differ between processes.
package struct KeyedHash: Sendable {
    private let ofBytes: Hasher
    private let ofPositions: Hasher

    package init(_ first: UInt64, _ second: UInt64) {
        func start(_ domain: UInt64) -> Hasher {
            var hasher = Hasher()
            for word in [first, second, domain] { hasher.combine(word) }
            return hasher
        }
        (ofBytes, ofPositions) = (start(0), start(1))
    }

    package func of(_ bytes: PackedRows.Raw) -> UInt64 {
        var hasher = ofBytes
        hasher.combine(bytes: bytes)
        return UInt64(truncatingIfNeeded: hasher.finalize())
    }

    /// Independent of the hashes of bytes.
    package func of(_ position: VersionPosition) -> UInt64 {
        var hasher = ofPositions
        hasher.combine(position.revision.rawValue)
        hasher.combine(position.subRevision)
        return UInt64(truncatingIfNeeded: hasher.finalize())
    }
}
