import RecordModel

/// What is left of the memory that all answers within one read or one command may take.
struct AnswerRoom {
    let limits: AnswerLimits
    private(set) var left: Int
    private let mayHold: (@Sendable (Int) -> Bool)?

    init(_ limits: AnswerLimits, mayHold: (@Sendable (Int) -> Bool)? = nil) {
        (self.limits, self.mayHold) = (limits, mayHold)
        left = limits.bytesMax
    }

    /// Whether the process has the memory for these bytes beside those that are taken.
    func isGranted(_ bytes: Int) -> Bool { mayHold?(limits.bytesMax - left + bytes) != false }

    mutating func take(_ bytes: Int) { left -= min(bytes, left) }

    /// Takes one record's share, or refuses.
    mutating func take(_ record: Record) throws(RecordReadFailure) {
        let bytes = record.answerBytes
        guard bytes <= left else { throw .refused(.answerTooLarge(limit: limits.bytesMax)) }
        left -= bytes
    }
}
