import Primitives
import RecordModel
import StorageEngine

/// What a group snapshot does about a table. Every table says so here: one that does not yet cannot
/// be written to (`KeyLayout.prefix`).
package enum GroupSnapshotRole: Hashable, Sendable {
    /// Its rows are part of the replicated state, and travel.
    case copied(RowOwner)
    /// Its rows speak of one replica's own state: they end with it, and do not travel.
    case replaced(RowOwner)
    /// It has no rows yet.
    case unused
}

/// Whose rows a table holds: what the number behind the table's byte is.
package enum RowOwner: Hashable, Sendable {
    case keyspace
    case segment
    case group
}

extension Table {
    package var groupSnapshotRole: GroupSnapshotRole {
        switch self {
        case .current, .history, .policy, .holds: .copied(.keyspace)
        case .revisions, .index, .leases, .leaseKeys, .sessions, .derived, .transactions:
            .copied(.segment)
        case .applied: .copied(.group)
        case .removal, .installation: .replaced(.group)
        }
    }
}

extension KeyLayout {
    /// Rows that a group snapshot holds, in the order of their keys.
    var copiedSpans: [KeySpan] {
        #if PlantedBugs
            if PlantedBug.active == .snapshotForgetsSessions {
                let sessions = span(of: .sessions, .segment)
                return snapshotSpans.filter(\.isCopied).map(\.span).filter { $0 != sessions }
            }
        #endif
        return snapshotSpans.filter(\.isCopied).map(\.span)
    }

    /// Rows that a group snapshot takes the place of.
    var replacedSpans: [KeySpan] { snapshotSpans.map(\.span) }

    private var snapshotSpans: [(span: KeySpan, isCopied: Bool)] {
        Table.allCases.sorted { $0.rawValue < $1.rawValue }.compactMap { table in
            switch table.groupSnapshotRole {
            case .copied(let owner): (span(of: table, owner), true)
            case .replaced(let owner): (span(of: table, owner), false)
            case .unused: nil
            }
        }
    }

    private func span(of table: Table, _ owner: RowOwner) -> KeySpan {
        let number =
            switch owner {
            case .keyspace: keyspace.rawValue
            case .segment: segment
            case .group: group.rawValue
            }
        let range = all(table, number)
        return KeySpan(lower: range.lower, upper: range.upper)
    }
}
