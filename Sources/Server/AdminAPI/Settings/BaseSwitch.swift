import Primitives
import RecordModel
import RecordStore
import StoreAPI

/// A change of a service's base that is in progress (docs/formats/system-records.md).
///
/// Invariants:
/// 1. A member confirms the switch only when it refuses the service's writes, and has none in flight.
/// 2. It writes again only after it has read the end of the switch from group 0, and never by its own clock.
/// 3. The base changes only in the transaction that ends a switch which every member has confirmed.
struct BaseSwitch: Sendable {
    /// After so many microseconds any member ends it, because the member that began it may have stopped.
    static let ageMax: UInt64 = 60_000_000

    let key: Bytes
    /// Random. It tells this switch from others of the same base.
    let token: Bytes
    /// In microseconds since 1970.
    private(set) var began: UInt64 = 0
    private(set) var confirmed: Set<NodeID> = []

    init(of name: ClusterSettings.Name, token: Bytes) {
        (key, self.token) = (Self.key(of: name), token)
    }

    init?(reading name: ClusterSettings.Name, in system: RecordReader, members: [NodeID])
        throws(RecordReadFailure)
    {
        guard let record: Record = try system.record(Self.key(of: name)) else { return nil }
        self.init(of: name, token: record.value)
        began = record.timestamp.microseconds
        for member in members where try system.record(key(of: member))?.value == token {
            confirmed.insert(member)
        }
    }

    private static func key(of name: ClusterSettings.Name) -> Bytes {
        Bytes("base-switch/\(name.rawValue)".utf8)
    }

    private func key(of member: NodeID) -> Bytes { key + "/\(member)".utf8 }

    var beginning: TxnRequest { TxnRequest(success: [.put(PutRequest(key: key, value: token))]) }

    func confirmation(by member: NodeID) -> TxnRequest {
        whileCurrent(.put(PutRequest(key: key(of: member), value: token)))
    }

    /// Deletes the confirmations too.
    var end: TxnRequest { whileCurrent(.deleteRange(DeleteRangeRequest(range: .prefix(key)))) }

    private func whileCurrent(_ operation: Operation) -> TxnRequest {
        TxnRequest(
            compares: [Compare(range: .key(key), relation: .equal, target: .value(token))],
            success: [operation])
    }
}
