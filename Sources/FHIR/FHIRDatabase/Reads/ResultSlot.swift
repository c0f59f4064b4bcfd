/// Where a read leaves its result, so that the code between it and the store needs no generic types. Their metadata
/// costs more than a short read itself.
///
/// A read may run several times, but never twice at once, and its task takes the value after the last run.
@usableFromInline
package final class ResultSlot<Value: Sendable>: @unchecked Sendable {
    @usableFromInline package var value: Value?

    @inlinable package init() {}

    @inlinable package func take() -> Value {
        guard let value = value.take() else { preconditionFailure("a read has left no result") }
        return value
    }
}
