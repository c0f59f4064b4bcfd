import Primitives
import RecordModel
import StorageEngine

/// What stops a shard. A refusal of a command or a read is not among these: that is
/// `CommandRefusal`.
package enum RecordStoreError: Error, Equatable, Sendable {
    case storage(StorageError)
    /// A stored row does not decode, or does not match its checksum: the replica's data cannot be
    /// trusted.
    case corruptRow(table: String, DecodingFailure?)
    /// Rows of two tables contradict each other; the text says which.
    case inconsistent(String)
    /// The state is wrong or damaged, or may be: see `StateTrust`.
    case distrusted
    /// The entry asks for a meaning that this program does not have: it must be upgraded before
    /// it can apply.
    case unsupportedSemantics(SemanticsLevel, LogIndex)
    /// The engine holds the group under another keyspace.
    case keyspaceMismatch(group: GroupID, stored: KeyspaceID, asked: KeyspaceID)
    /// The entry adopts restored rows that this replica has not ingested: it needs a group snapshot.
    case rowsNotIngested
}

extension RecordStoreError {
    /// Whether what is stored is damaged: another member's state mends it.
    package var isDamage: Bool {
        if case .storage(.corruption) = self { true } else { isDamageToShard }
    }

    /// Whether rows of this one shard are wrong, while the engine is sound: a group snapshot mends it.
    package var isDamageToShard: Bool {
        switch self {
        // Sound rows of a newer program.
        case .corruptRow(_, .unsupportedVersion): false
        case .corruptRow, .inconsistent: true
        case .storage, .distrusted, .unsupportedSemantics, .keyspaceMismatch, .rowsNotIngested:
            false
        }
    }
}

/// Why a read gave no answer.
package enum RecordReadFailure: Error, Equatable, Sendable {
    case refused(CommandRefusal)
    case store(RecordStoreError)
}

extension RecordStoreError: CustomStringConvertible {
    package var description: String {
        switch self {
        case .storage(let error): "\(error)"
        case .corruptRow(let table, .unsupportedVersion(let version)):
            "table \(table) has format version \(version), which this spined cannot read; run "
                + "the release that wrote it"
        case .corruptRow(let table, let failure):
            "a row of table \(table) is damaged" + (failure.map { ": \($0)" } ?? "")
        case .inconsistent(let what): what
        case .rowsNotIngested: "this replica has missed the rows of a restore"
        case .distrusted: "this replica's state is damaged or differs from the other replicas'"
        case .unsupportedSemantics(let level, let index):
            "entry \(index) needs semantics level \(level.rawValue), which this spined does "
                + "not support; upgrade it"
        case .keyspaceMismatch(let group, let stored, let asked):
            "group \(group) holds keyspace \(stored), not \(asked)"
        }
    }
}
