import Primitives
import RecordModel

/// The changes since the first copy, in revision order.
extension PartitionMove {
    /// Copies all that the source had when it was last read.
    ///
    /// - Returns: whether that included an expunge.
    @discardableResult mutating func catchUp() throws -> Bool {
        var hasExpunged = false
        while true {
            var changes: [RecordVersion] = []
            let page = try source.forEachChange(
                after: targets.revision, through: nil, pagesMax: targets.pagesPerRound
            ) { change in
                // An earlier page may have versions that have been erased since.
                if change.isExpunge { changes.removeAll { $0.key == change.key && !$0.isExpunge } }
                if MovedKey(change.key) != .export { changes.append(change) }
            }
            hasExpunged = hasExpunged || changes.contains(where: \.isExpunge)
            let homes = try homes(of: changes.filter { MovedKey($0.key) == .placed })
            var batches: [[RecordVersion]] = targets.all.map { _ in [] }
            for change in changes {
                for index in homes[change.key].map({ $0..<$0 + 1 }) ?? batches.indices
                where lacks(index, change.modRevision) { batches[index].append(change) }
            }
            for index in batches.indices where targets.all[index].point.revision <= page.through {
                try targets.send(batches[index], to: index, changes: page)
            }
            if page.through >= page.revision { return hasExpunged }
            try report(.copied(versions: targets.versions))
        }
    }

    private func lacks(_ index: Int, _ revision: Revision) -> Bool {
        targets.all[index].point.revision < revision
    }

    private func homes(of changes: [RecordVersion]) throws -> [Bytes: Int] {
        var (firsts, seen, contents) = ([RecordVersion](), Set<Bytes>(), [Bytes: Record]())
        for change in changes {
            if seen.insert(change.key).inserted { firsts.append(change) }
            contents[change.key] = change.put ?? contents[change.key]
        }
        var homes = try targets.holders(of: firsts.map(\.key))
        let new = firsts.filter { homes[$0.key] == nil }.map {
            ($0, place($0.key, contents[$0.key]))
        }
        let linked = new.compactMap(\.1.beside).filter { seen.insert($0).inserted }
        homes.merge(try targets.holders(of: linked)) { $1 }
        for isLinked in [false, true] {
            for (first, placed) in new where (placed.beside != nil) == isLinked {
                let wanted = placed.beside.flatMap { homes[$0] } ?? placed.partition - 1
                // An interrupted run, which chose another partition, may have taken that one past the revision.
                homes[first.key] =
                    lacks(wanted, first.modRevision)
                    ? wanted : targets.all.indices.first { lacks($0, first.modRevision) }
            }
        }
        return homes
    }
}
