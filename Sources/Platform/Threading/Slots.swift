import Synchronization

/// So many of something at once, and no more. One that is taken is free again when the last reference
/// to it goes, however what it was taken for ends.
package final class Slots: Sendable {
    package final class Slot: Sendable {
        private let slots: Slots
        fileprivate init(_ slots: Slots) { self.slots = slots }
        deinit { slots.taken.wrappingSubtract(1, ordering: .relaxed) }
    }

    private let limit: Int
    private let taken = Atomic(0)

    package init(_ limit: Int) { self.limit = limit }

    /// nil: all are taken.
    package func take() -> Slot? {
        guard taken.wrappingAdd(1, ordering: .relaxed).newValue <= limit else {
            taken.wrappingSubtract(1, ordering: .relaxed)
            return nil
        }
        return Slot(self)
    }
}
