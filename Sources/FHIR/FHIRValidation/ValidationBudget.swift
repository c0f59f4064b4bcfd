import Synchronization

/// The work that all validation of one request may take: base rules, profiles and terminology, for every entry of a
/// Bundle. A step is one element, 16 bytes of a string, one FHIRPath step, or one rule or concept of a value set.
///
/// The entries of a batch share it from several threads.
package final class ValidationBudget: Sendable {
    package static let stepsDefault = 50_000_000

    package let limit: Int
    private let steps = Atomic(0)

    package init(limit: Int = stepsDefault) { self.limit = limit }

    package var used: Int { steps.load(ordering: .relaxed) }
    package var isExhausted: Bool { used > limit }

    package var exhaustedMessage: String {
        "Validating this request takes more than \(limit) steps. Send less at once."
    }

    package func charge(_ count: Int) { steps.add(count, ordering: .relaxed) }
}
