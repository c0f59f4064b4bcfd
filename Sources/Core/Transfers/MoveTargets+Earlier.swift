import Primitives
import RecordModel

extension MoveTargets {
    /// Where the first copy continues if no cursor has its progress: at the start, or in a move that release 0.3.0 began,
    /// whose cursors have the key of each partition's last row. nil if that move has copied everything.
    var firstUncopiedKey: Bytes? {
        all.indices.filter { all[$0].state.phase != .following }
            .map { cursors[$0]?.legs[0].nextKey ?? [] }
            .min { $0.lexicographicallyPrecedes($1) }
    }
}
