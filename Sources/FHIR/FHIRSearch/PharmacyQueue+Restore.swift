import Primitives

extension PharmacyQueue {
    private static let identifierPrefix: Bytes = Term.make(
        Parameter.standard("identifier", of: "Task")?.id ?? [], .token)

    /// True for every term that has been deferred. A restore derives such a Task again, since the reason may
    /// not hold in the restored state.
    package static func isDeferral(_ term: UnsafeRawBufferPointer) -> Bool {
        term.count > 10 && term[term.count - 10] == 0
            && Reason(rawValue: Int(term[term.count - 9])) != nil
            && term.starts(with: identifierPrefix)
    }
}
