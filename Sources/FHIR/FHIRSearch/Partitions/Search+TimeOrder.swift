import Primitives
import RecordModel
import RecordStore

/// Orders a partition's matches by timestamp. That is the order of positions, except for late revisions and for the
/// matches in other partitions. So it searches by position, and then adds the matches that cross either end of the page.
extension Search {
    func firstByTime(_ limit: Int, after: VersionPosition?, descending: Bool, in partition: Int)
        throws -> Found
    {
        let reader = try view.reader.latest
        func precedes(_ a: VersionPosition, _ b: VersionPosition) -> Bool {
            descending ? a > b : a < b
        }
        func place(of hit: Hit) throws -> VersionPosition {
            try hit.position.isForeign
                ? hit.position
                : hit.position.foreign(
                    at: hit.entry?.microseconds
                        ?? hit.stored(in: view).record.timestamp.microseconds, in: partition)
        }
        func place(at position: VersionPosition) throws -> VersionPosition {
            try position.isForeign
                ? position
                : reader.version(at: position)?.position(from: partition)
                    ?? place(of: anchor(at: position))
        }
        let start = try after.map(place(at:))
        var own = self
        own.narrow { _ in .inOwnPartition }
        if let time = start?.microseconds {
            let follows: (UInt64) -> Bool = { descending ? $0 <= time : $0 >= time }
            own.narrow { _ in
                Criterion(matches: { $0.microseconds.map(follows) ?? false }, time: follows)
            }
        }
        /// The matches above a position that may be older than a time, or those below it that may be newer.
        func crossing(_ position: VersionPosition, _ time: UInt64, isAbove: Bool) throws -> [Hit] {
            let cut = try reader.cut(at: time)
            return try isAbove
                ? own.all(
                    from: max(position.revision, cut.revision).next, before: cut.lastRevision.next)
                : own.all(from: cut.revision.next, before: position.revision)
        }

        var (resumed, others): (VersionPosition?, [Hit]) = (after, [])
        if let after, after.isForeign {
            let (before, last) = try (
                reader.cut(at: max(1, after.microseconds) - 1).revision,
                reader.cut(at: after.microseconds).lastRevision
            )
            others = try own.all(
                from: before > reader.historyFloor ? before.next : .none, before: last.next)
            resumed = VersionPosition(revision: last, subRevision: .max)
        } else if let after, let start {
            others = try crossing(after, start.microseconds, isAbove: descending)
        }
        let found = try own.first(limit, after: resumed)
        var placed: [(place: VersionPosition, hit: Hit)] = try found.hits.map {
            (try place(of: $0), $0)
        }
        let stoppedAt = found.hits.count < limit ? found.stoppedAt : nil
        let end =
            try found.hits.count < limit
            ? stoppedAt.map(place(at:)) : placed.map(\.place).max(by: precedes)
        if let end, let last = stoppedAt ?? found.hits.last?.position {
            guard stoppedAt == nil || start.map({ precedes($0, end) }) != false else {
                throw SearchError.tooCostly("it examines too many resources")
            }
            others += try crossing(last, end.microseconds, isAbove: !descending)
        }
        if !isPartitionBound {
            var foreign = self
            foreign.narrow { _ in .within(.first(of: .none) ..< .first(of: .none)) }
            others += try foreign.first(limit, after: start).hits
        }
        for hit in others {
            let place = try place(of: hit)
            if start.map({ precedes($0, place) }) != false { placed.append((place, hit)) }
        }
        if let end { placed.removeAll { precedes(end, $0.place) } }
        return Found(
            hits: placed.sorted { precedes($0.place, $1.place) }.prefix(limit).map(\.hit),
            stoppedAt: stoppedAt)
    }

    private func all(from first: Revision, before end: Revision) throws -> [Hit] {
        guard first < end else { return [] }
        return try criteria.flatMap {
            try view.find(
                $0.type, $0.criteria + [.within(.first(of: first) ..< .first(of: end))],
                limit: .max, workMax: .max
            ).hits
        }
    }
}

extension Criterion {
    static func within(_ positions: Range<VersionPosition>) -> Criterion {
        Criterion(matches: { _ in true }, time: { _ in true }, positions: positions)
    }
}

extension RecordReader {
    /// nil if the change log no longer has it.
    package func version(at position: VersionPosition) throws -> RecordVersion? {
        try changeLog(in: position..<position.successor, descending: false).next().flatMap {
            try version(of: $0)
        }
    }
}
