import Consensus
import Logging
import MultiRaft
import Primitives
import RecordModel
import RecordStore
import StoreAPI
import TransportSecurity

/// Who belongs to the cluster, as group 0 says.
extension Node {
    /// Tells group 0 who this node is and where clients find it, until it is known there. Members
    /// that have not told yet are listed from the flags, without a name, as etcd lists them.
    func publishMember() async {
        let own = MemberRecord(
            id: id, name: configuration.name, zone: configuration.zone,
            peerURLs: configuration.initialAdvertisePeerURLs.map(\.description),
            clientURLs: configuration.advertiseClientURLs.map(\.description))
        let key = MemberRecord.key(of: id)
        let value = own.encoded()
        var pause: Duration = .milliseconds(100)
        while true {
            // Unchanged: nothing is written, so that restarts do not raise group 0's revision.
            let txn = TxnRequest(
                compares: [Compare(range: .key(key), relation: .equal, target: .value(value))],
                failure: [.put(PutRequest(key: key, value: value))])
            switch await submit(.operation(.txn(txn)), to: .system) {
            case .success(let outcome):
                guard case .failure(let refusal) = outcome.result else { return }
                logger.error("group 0 refused this member's record: \(ErrorText.describe(refusal))")
            case .failure(.stopping): return
            case .failure(let error):
                logger.info("this member is not known to group 0 yet: \(error)")
            }
            try? await Task.sleep(for: pause)
            pause = min(pause * 2, .seconds(5))
        }
    }

    /// All members but those that are leaving, in the order of their ids.
    package func members(linearizable: Bool) async -> Result<[MemberRecord], NodeError> {
        let read = await read(.system, linearizable: linearizable) {
            reader throws(RecordReadFailure) in try MembershipRecords.read(reader)
        }
        return read.flatMap(\.self).map { records in
            // One that joined has a list that is newer than what it has applied.
            let known = roster.current
            let membership =
                records.revision >= known.revision
                ? records.membership ?? founding : known.membership
            return membership.staying.map { member in
                let said = records.members.first { $0.id == member.node }
                return MemberRecord(
                    id: member.node, name: said?.name ?? "", zone: said?.zone ?? "",
                    peerURLs: member.addresses, clientURLs: said?.clientURLs ?? [],
                    isLearner: member.role == .learner)
            }
        }
    }

    /// The members of a keyspace's group, as this node's replica has it, with what `members` says of
    /// them.
    func seated(
        _ members: Result<[MemberRecord], NodeError>, in keyspace: KeyspaceID
    ) async -> Result<[MemberRecord], NodeError> {
        guard case .success(let known) = members else { return members }
        let configuration = await withGroups { $0.group(keyspace.group)?.configuration }
        guard let configuration = configuration.flatMap(\.self) else { return .failure(.stopping) }
        let leaving = roster.current.membership
        return .success(
            configuration.members.map { seat in
                var member =
                    known.first { $0.id == seat.node }
                    ?? MemberRecord(
                        id: seat.node, name: "", zone: "",
                        peerURLs: leaving.member(seat.node)?.addresses ?? [], clientURLs: [])
                member.isLearner = configuration.learners.contains(seat.replica)
                return member
            }.sorted { $0.id < $1.id })
    }
}
