import RecordModel

/// The steps that one batch's conditions and checks may take to find terms without rows.
///
/// It counts only live postings and records, so every replica runs out at the same step. A lookup then ends early, and its
/// result must be discarded.
final class LookupBudget {
    private var steps: Int

    init(steps: Int) { self.steps = steps }

    var isExceeded: Bool { steps < 0 }

    /// - Parameter record: the one that the step has read, if any.
    func charge(reading record: Record? = nil) {
        steps -= 1 + (record?.value.count ?? 0) / QueryLimits.valueBytesPerWork
    }
}
