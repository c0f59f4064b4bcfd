import MultiRaft
import Primitives
import RecordModel
import RecordStore
import StoreAPI
import TransportSecurity

/// What group 0 says of the members (docs/formats/system-records.md): who is to belong to the cluster,
/// and what each has said of itself.
struct MembershipRecords: Sendable {
    static let key = Bytes("membership".utf8)

    /// Nil while nobody has changed it: the founders are the members.
    var membership: Membership?
    /// At which `membership` was written; 0 without it.
    var revision: UInt64
    /// By members that have started.
    var members: [MemberRecord]

    /// Where those members stand; `unknown`: they were not told.
    var zones: [NodeID: ZoneID] {
        var zones: [NodeID: ZoneID] = [:]
        for member in members {
            zones[member.id] = member.zone.isEmpty ? .unknown : ZoneID(naming: member.zone)
        }
        return zones
    }

    static func read(
        _ reader: RecordReader
    ) throws(RecordReadFailure) -> Result<MembershipRecords, NodeError> {
        var found = MembershipRecords(membership: nil, revision: 0, members: [])
        let record = try reader.record(key)
        let members = try reader.range(RangeRequest(range: .prefix(MemberRecord.keyPrefix)))
        do throws(DecodingFailure) {
            if let record {
                found.membership = try Membership(decoding: record.value)
                found.revision = UInt64(record.modRevision.rawValue)
            }
            for member in members.records {
                found.members.append(try MemberRecord(decoding: member.value))
            }
        } catch {
            return .failure(
                .storage("cannot decode a membership record in the system keyspace: \(error)"))
        }
        return .success(found)
    }

    /// Writes the membership where it still is what was read at `revision`, and takes away what those
    /// who have left had said of themselves.
    static func replacing(
        _ before: Membership, at revision: UInt64, with next: Membership
    ) -> TxnRequest {
        let gone = next.removed.filter { !before.removed.contains($0) }
        return TxnRequest(
            compares: [
                Compare(
                    range: .key(key), relation: .equal,
                    target: .modRevision(Revision(Int64(revision))))
            ],
            success: [.put(PutRequest(key: key, value: next.encoded()))]
                + gone.map { node in
                    .deleteRange(DeleteRangeRequest(range: .key(MemberRecord.key(of: node))))
                })
    }
}

extension MembershipRecords {
    /// As this node's state has them before more is applied.
    static func atStart(
        _ stores: KeyspaceRegistry
    ) throws(ConfigurationError) -> MembershipRecords {
        guard let store = stores[.system] else { preconditionFailure("no group 0") }
        // What the founders were told, or other members say, has to do.
        if store.trust == .distrusted {
            return MembershipRecords(membership: nil, revision: 0, members: [])
        }
        do {
            return try MembershipRecords.read(try store.makeReader(unproven: true)).get()
        } catch {
            throw ConfigurationError(
                "cannot read the members from the system keyspace: \(ErrorText.describe(error))")
        }
    }
}
