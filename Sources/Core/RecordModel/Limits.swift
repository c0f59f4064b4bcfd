/// What one read may gather in memory. A read that asks for more is refused whole: part of an
/// answer would look like all of it.
package struct AnswerLimits: Hashable, Sendable {
    /// Bytes of records, as `Record.answerBytes` counts them, that one read or read-only
    /// transaction may hold. At the limit: `CommandRefusal.answerTooLarge`. A sorted read with a
    /// limit holds about twice its limit of records at a time, however many it looks at.
    package var bytesMax: Int

    package init(bytesMax: Int) { self.bytesMax = bytesMax }

    /// Of reads that one node answers by itself. Any number will do, and nodes may differ.
    package static let read = AnswerLimits(bytesMax: 256 << 20)
}

/// What one page of a query may cost. At the first two limits the page ends early, and says where the
/// next begins; nodes may differ in all of them.
package struct QueryLimits: Hashable, Sendable {
    /// Bytes of records, as `Record.answerBytes` counts them. One record is given, however large.
    package var bytesMax: Int
    /// Places of the index that are looked at, and one more for each `valueBytesPerWork` of the
    /// records' values.
    package var workMax = 20_000
    /// Of a query of the past: changes made since, and as much more for the values of what they
    /// replaced. At the limit: `CommandRefusal.tooManyChanges`.
    package var changesMax = 100_000
    package static let valueBytesPerWork = 4_096

    package init(bytesMax: Int = 16 << 20) { self.bytesMax = bytesMax }
}

/// What one log entry may make every replica do at once. Part of what entries mean: other numbers
/// are another semantics level, because replicas must refuse alike.
package struct CommandLimits: Hashable, Sendable {
    /// Of previous records and ranges in the answer to a command.
    package var answers: AnswerLimits

    /// Bytes that the rows of a command's changes take, as `ShardWriter` counts them. A put alone
    /// stays far below it: it bounds deletions of ranges. At the limit:
    /// `CommandRefusal.changeTooLarge`, and nothing is changed.
    package var changeBytesMax: Int

    /// The same of one entry that deletes keys of a lease that `isEnding`: 4 MiB, so that other writes hardly wait.
    package var leaseStepBytes: Int { changeBytesMax / 32 }

    /// Postings and records that a batch's conditions and checks may read to find terms without rows. At the limit:
    /// `CommandRefusal.lookupTooCostly`, and nothing is changed.
    package var lookupStepsMax = 100_000

    package var sessions: SessionLimits

    package init(
        answers: AnswerLimits, changeBytesMax: Int, sessions: SessionLimits = .first
    ) {
        self.answers = answers
        self.changeBytesMax = changeBytesMax
        self.sessions = sessions
    }

    /// At `SemanticsLevel.first`.
    package static let first = CommandLimits(
        answers: AnswerLimits(bytesMax: 64 << 20), changeBytesMax: 128 << 20)
}

/// What sessions may keep in a shard (docs/client/sessions.md).
package struct SessionLimits: Hashable, Sendable {
    /// At the limit another is refused with `CommandRefusal.tooManySessions`.
    package var sessionsMax: Int
    /// Answers that a session keeps. At this limit and the next a write is refused with
    /// `CommandRefusal.sessionFull` until its client has raised `SessionToken.answeredThrough`.
    package var answersMax: Int
    /// Bytes of those answers as they are stored.
    package var answerBytesMax: Int

    package init(sessionsMax: Int, answersMax: Int, answerBytesMax: Int) {
        self.sessionsMax = sessionsMax
        self.answersMax = answersMax
        self.answerBytesMax = answerBytesMax
    }

    /// At `SemanticsLevel.first`.
    package static let first = SessionLimits(
        sessionsMax: 65_536, answersMax: 1_024, answerBytesMax: 256 << 10)
}

extension Record {
    /// Memory of a record beside its bytes: the value itself and the headers of its arrays.
    package static let overheadBytes = 192
    /// The same of one term.
    package static let termOverheadBytes = 80

    /// What the record counts for in an answer.
    package var answerBytes: Int {
        terms.reduce(Self.overheadBytes + key.count + value.count + contentType.count) {
            $0 + Self.termOverheadBytes + $1.name.count + $1.value.count
        }
    }
}

extension Lease {
    /// What a lease counts for in an answer: the value itself, and the message that names it.
    package static let answerBytes = 64
}
