import Primitives

/// New contents for ranges of keys, gathered beside the store and then put in their place at once: how
/// a state comes from another replica (group-snapshot.md). Belongs to one thread. One that is let go
/// without `install` leaves nothing behind.
package protocol Replacement: AnyObject {
    /// Keys ascend over all calls, and each lies in one of the ranges.
    func add(_ key: Bytes, _ value: Bytes) throws(StorageError)

    /// The same for borrowed bytes.
    func add(key: Span<UInt8>, value: Span<UInt8>) throws(StorageError)

    /// Does the slow part of `install` ahead of it, and changes no row. Optional; only `install()` may follow.
    func prepare() throws(StorageError)

    /// The ranges hold what was added and nothing else: at once for all views that are made later, and
    /// after a crash. A crash on the way leaves them as they were, or as they are to be. Whatever was
    /// committed before the call is durable when it returns. Called once; nobody else may write in the
    /// ranges meanwhile.
    ///
    /// After an error nobody knows which of the two the disk holds: the engine must be opened again.
    ///
    /// - Parameter upper: ends the last range earlier, above every key that was added.
    func install(below upper: Bytes?) throws(StorageError)
}

extension Replacement {
    package func add(key: Span<UInt8>, value: Span<UInt8>) throws(StorageError) {
        try add(key.withUnsafeBytes { Bytes($0) }, value.withUnsafeBytes { Bytes($0) })
    }

    package func prepare() throws(StorageError) {}

    package func install() throws(StorageError) { try install(below: nil) }
}

/// Half-open bounds over keys.
package struct KeySpan: Hashable, Sendable {
    package var lower: Bytes
    package var upper: Bytes

    package init(lower: Bytes, upper: Bytes) {
        self.lower = lower
        self.upper = upper
    }

    package func contains(_ key: Bytes) -> Bool {
        !key.lexicographicallyPrecedes(lower) && key.lexicographicallyPrecedes(upper)
    }
}

/// Holds the caller of a `Replacement` to its contract.
package struct ReplacementOrder: Sendable {
    package private(set) var spans: [KeySpan]
    /// The span that the last key lies in.
    package private(set) var position = 0
    private var last: Bytes?

    /// - Parameter spans: ascending and apart, none empty, at least one.
    package init(_ spans: [KeySpan]) {
        precondition(
            !spans.isEmpty && spans.allSatisfy { $0.lower.lexicographicallyPrecedes($0.upper) }
                && zip(spans, spans.dropFirst()).allSatisfy {
                    !$1.lower.lexicographicallyPrecedes($0.upper)
                }, "a replacement of \(spans)")
        self.spans = spans
    }

    package mutating func end(below upper: Bytes) {
        let span = spans[spans.count - 1]
        precondition(
            span.contains(upper) && (last ?? span.lower).lexicographicallyPrecedes(upper),
            "a replacement cannot end below \(upper)")
        spans[spans.count - 1].upper = upper
    }

    package mutating func advance(to key: Bytes) {
        precondition(
            last?.lexicographicallyPrecedes(key) ?? true, "key \(key) behind \(last ?? [])")
        while position < spans.count, !key.lexicographicallyPrecedes(spans[position].upper) {
            position += 1
        }
        precondition(
            position < spans.count && spans[position].contains(key), "key \(key) is not replaced")
        last = key
    }
}
