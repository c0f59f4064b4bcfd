import MultiRaft
import Primitives
import RecordModel

/// The placements in one replica of group 0. Until its record is first written, a group is on the founders.
struct PlacementSnapshot {
    let revision: UInt64
    private(set) var placements: [Placement] = []
    private(set) var versions: [GroupID: Revision] = [:]

    init(_ state: RegisterState) throws(DecodingFailure) {
        revision = UInt64(state.revision.rawValue)
        for spec in Placing.specs where spec.id.isPlaced {
            let cell = state.cell(Self.key(of: spec.id))
            versions[spec.id] = cell?.modRevision ?? Revision.none
            if let cell {
                placements.append(try Placement(decoding: cell.value))
            } else {
                let founders = (1...Placing.founders).map { NodeID(UInt64($0)) }
                placements.append(
                    Placement(
                        name: "k\(placements.count)", group: spec.id, on: founders, revision: 0)
                )
            }
        }
    }

    static func key(of group: GroupID) -> Bytes { Bytes("keyspace/\(group)".utf8) }

    func placement(of group: GroupID) -> Placement? { placements.first { $0.group == group } }
}
