import Foundation
import Primitives
import RecordModel
import Transfers

/// Expunges every record of a built-in base that has been moved into partitions, because it cannot be deleted.
///
/// It sends expunge markers as a mirror would (docs/formats/transfer.md), so the base never opens, and its archive
/// continues. A run may end at any call.
package struct MovedBaseEraser {
    private let old: any TransferParty
    private let new: String
    private var id: String { "erased-for-\(new)".prefix(TransferState.idBytesMax).description }

    /// - Parameter new: the name of the partitioned base.
    package init(_ old: any TransferParty, movedInto new: String) {
        (self.old, self.new) = (old, new)
    }

    /// - Parameter partitions: of the new base.
    /// - Parameter progress: receives the number of keys that this run has erased.
    package func run(checking partitions: [any TransferParty], progress: (Int) -> Void) throws {
        var state: TransferState = try old.read(.status).state
        if state.id != id {
            let states: [TransferState] = try partitions.map { try $0.read(.status).state }
            guard state.phase == .fenced,
                states.allSatisfy({ $0.phase == .serving && $0.id == state.id })
            else { throw OperatorError("nothing was erased: finish the move into \(new) first") }
            state = try apply(.begin(cursor: []), after: state)
        }
        guard state.phase == .following else { return }
        var (next, count): (Bytes?, Int) = ([], 0)
        while let first: Bytes = next {
            let status: TransferPage = try old.read(.status)
            let page: TransferPage = try old.read(
                .versions(
                    KeyInterval(lower: first, upper: nil), after: nil, through: status.revision,
                    floor: status.floor, .rows))
            count += try expunge(try Self.keys(in: page), after: status)
            progress(count)
            next = page.nextKey
        }
        try apply(.abandon, after: try old.read(.status).state)
    }

    /// Returns those that have another version than an expunge marker.
    private static func keys(in page: TransferPage) throws -> [Bytes] {
        var (rest, keys): (ArraySlice<UInt8>, [Bytes]) = (page.content[...], [])
        while !rest.isEmpty {
            let row = try RowView(taking: &rest)
            if !row.isExpunge, keys.last?[...] != row.key { keys.append(Bytes(row.key)) }
        }
        return keys
    }

    private func expunge(_ keys: [Bytes], after status: TransferPage) throws -> Int {
        guard !keys.isEmpty else { return 0 }
        var point: RestoreCommand.Point = status.point
        point.revision = status.revision.next
        let now = HybridTimestamp(microseconds: UInt64(Date().timeIntervalSince1970 * 1e6))
        let rows: Bytes = keys.enumerated().flatMap { index, key in
            VersionRow.encode(
                RecordVersion(
                    key: key, modRevision: point.revision, subRevision: UInt32(index),
                    timestamp: now, kind: .deletion, isExpunge: true))
        }
        try apply(.copy(rows: rows, cursor: [], point), after: status.state)
        return keys.count
    }

    @discardableResult private func apply(_ step: TransferCommand.Step, after state: TransferState)
        throws -> TransferState
    {
        let next: TransferState = try old.apply(step, for: id, after: state)
        guard next.id == id, next.sequence == state.sequence + 1 else {
            throw OperatorError("another command is changing the base; run this one again")
        }
        return next
    }
}
