import Primitives
import RecordModel

/// Table `sessions` belongs to the shard, as `leases` does. Its first row counts the sessions; each
/// session is a row followed by those of its answers.
extension KeyLayout {
    var sessionsRange: RawRange { all(.sessions, segment) }

    var sessionCount: Bytes { prefix(.sessions, segment) }

    func session(_ id: LeaseID) -> Bytes {
        var raw = prefix(.sessions, segment, reserving: 16)
        Self.append(id, to: &raw)
        return raw
    }

    func answer(_ id: LeaseID, _ sequence: UInt64) -> Bytes {
        var raw = session(id)
        Self.appendBigEndian(sequence, to: &raw)
        return raw
    }

    /// The session's answers behind one token and up to another, that included.
    ///
    /// - Parameter mark: the session's `answeredThrough`. Up to there the engine holds a deletion for each write that
    ///   the session has made, until its tables are merged: a scan would step over them all.
    func answers(of id: LeaseID, after mark: UInt64, through sequence: UInt64) -> RawRange {
        RawRange(lower: answer(id, mark) + [0], upper: answer(id, sequence) + [0])
    }
}
