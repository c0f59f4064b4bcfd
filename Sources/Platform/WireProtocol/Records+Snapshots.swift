import struct Foundation.Data
import Primitives
import RecordModel

extension HeldSnapshot {
    package init(_ wire: Data, in keyspace: KeyspaceID) throws(EtcdError) {
        guard let snapshot = HeldSnapshot(token: Bytes(wire)) else {
            throw .malformed("the snapshot is not valid; send the one from OpenSnapshot unchanged")
        }
        guard snapshot.keyspace == keyspace else {
            throw .malformed(
                "the snapshot belongs to keyspace \(snapshot.keyspace), not to \(keyspace)")
        }
        self = snapshot
    }
}

extension Spine_V1_OpenSnapshotRequest {
    /// Seconds.
    package func lifetime() throws(EtcdError) -> Int64 {
        guard 0...HeldSnapshot.secondsMax ~= seconds else {
            throw .malformed(
                "a snapshot cannot last \(seconds) seconds; request 1 to \(HeldSnapshot.secondsMax)"
            )
        }
        return seconds == 0 ? HeldSnapshot.secondsDefault : seconds
    }
}

extension Spine_V1_OpenSnapshotResponse {
    package init(_ held: HeldSnapshot) {
        self.init()
        snapshot = Data(held.token)
        revision = held.revision.rawValue
        expiresAt = Spine_V1_HybridTime(HybridTimestamp(microseconds: held.expiry))
        hold = String(decoding: held.id.holdName, as: UTF8.self)
    }
}

extension Spine_V1_ReadSnapshotRequest {
    /// Refuses a request without a read, or with a second choice of the state to read.
    package func checkedRead() throws(EtcdError) -> OneOf_Read {
        guard let read else {
            throw .malformed("the read is empty, or this release does not support it")
        }
        let choosesState: Bool =
            switch read {
            case .get(let get):
                get.revision != 0 || get.serializable || get.maxStalenessMilliseconds != 0
            case .query(let query):
                query.revision != 0 || query.serializable || query.maxStalenessMilliseconds != 0
            case .range: false
            }
        guard !choosesState else {
            throw .malformed(
                "a read at a snapshot cannot set revision, serializable or max_staleness_milliseconds"
            )
        }
        return read
    }
}

extension EtcdError {
    /// Starts the message of every read at a snapshot that has ended.
    private static let snapshotEndedText = "spine: the snapshot has ended:"

    package static func snapshotExpired(_ snapshot: HeldSnapshot) -> EtcdError {
        EtcdError(
            11,
            "\(snapshotEndedText) it expired at \(UTCTime(microseconds: snapshot.expiry)); "
                + "open a new one, and repeat its reads", cause: .snapshotEnded)
    }

    package static let snapshotReleased = EtcdError(
        11,
        "\(snapshotEndedText) it was closed, a revert has undone writes, or the keyspace was "
            + "restored or replaced; open a new one, and repeat its reads", cause: .snapshotEnded)

    package static let tooManySnapshots = notApplied(
        "the keyspace is at its limit of \(HeldSnapshot.holdsMax) snapshots and other "
            + "holds; close one, or wait for one to expire (see spinectl retention hold list)",
        code: 8)

}
