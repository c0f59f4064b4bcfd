import FHIRCore
import FHIRSearch
import Primitives
import RecordModel
import RecordStore

/// Asks a partition whether a restore has undone what was written around a time. A client that last looked then may
/// hold changes that no longer exist, and no later change would tell it.
struct UndoneTimeCall: PartitionCall {
    static let kind = PartitionCallKind.undoneTime

    /// In microseconds since 1970.
    var time: Int

    /// - Returns: nothing if the time was not undone. Otherwise the time of the last restored write, or 0 if this
    ///   partition has none.
    func run(on partition: Partition) async throws -> [Int] {
        try await partition.withReader(linearizable: false) { reader in
            try reader.refuseSkipped(.initial)
            // A restore resumes at the revision that is its time.
            guard let gap = reader.lossyGaps.first(where: { time < $0.resumed.rawValue }) else {
                return ([], 0)
            }
            let last = Int(clamping: try reader.lastWrite(before: gap) ?? 0)
            return (last < time ? [last] : [], 0)
        }
    }

    func write(to wire: inout ByteWriter) { wire.put(time) }
}

extension UndoneTimeCall {
    init(from wire: inout ByteReader) throws { self.init(time: try wire.take()) }
}

extension RecordReader {
    /// The time of the last change that a restore has kept; nil if there is none, or retention has erased it.
    package func lastWrite(before gap: SkippedRevisions.Gap) throws(RecordReadFailure) -> UInt64? {
        guard historyFloor <= gap.point else { return nil }
        let log = try changeLog(
            in: .first(of: .none) ..< .first(of: gap.point.next), descending: true)
        var newest: UInt64?
        while let change = try log.next() {
            guard !RecoveryHold.isOwn(change.key), let version = try version(of: change) else {
                continue
            }
            newest = max(newest ?? 0, version.timestamp.microseconds)
            // A late revision may follow a newer one.
            if version.appliedAt.microseconds <= newest ?? 0 { break }
        }
        return newest
    }
}

extension QueryItem {
    /// A `_filter` as ordinary parameters with prefixes, apart from its negated comparisons.
    var comparisons: [QueryItem] {
        func items(_ filter: FilterExpression) -> [QueryItem] {
            switch filter {
            case .comparison(let path, let relation, let value):
                [QueryItem(name: path, value: relation.rawValue + value)]
            case .and(let parts), .or(let parts): parts.flatMap(items)
            case .not: []
            }
        }
        guard name == "_filter", let filter = try? FilterExpression(parsing: value) else {
            return [self]
        }
        return items(filter)
    }
}

extension Database {
    /// - Throws: `noLongerKept` if a client that follows changes asks for those since an undone time.
    /// - Returns: notices for the values of `_lastUpdated` that name no time of day, which people search by too.
    @discardableResult
    func refuseUndoneTimes(in items: [QueryItem]) async throws(FHIRFailure) -> [String] {
        var notices: [String] = []
        for item in items.flatMap(\.comparisons) {
            let isPoll =
                item.name == "_lastUpdated" && ["gt", "ge", "sa"].contains(item.value.prefix(2))
            // The request's own parser reports an invalid value.
            guard isPoll || item.name == "_since",
                let time = DateInterval(
                    item.value.dropFirst(isPoll ? 2 : 0).replacing(" ", with: "+"), form: .search,
                    zone: settings.zone),
                let last = try await lastRestoredWrite(ifUndone: Int(max(0, time.lower)))
            else { continue }
            let instant = Moment.instant(microseconds: UInt64(last))
            let text =
                "\(item.name): the base was restored to \(instant), which undid the changes around that time. Read everything again, or discard the versions that you received after \(instant) and ask from then"
            guard isPoll, !item.value.contains("T") else {
                throw FHIRFailure(.noLongerKept, .notFound, text)
            }
            notices.append(text)
        }
        return notices
    }

    /// The time was undone only if it follows the last restored write of every partition, so one call usually settles it.
    private func lastRestoredWrite(ifUndone time: Int) async throws(FHIRFailure) -> Int? {
        var last = 0
        for partition in layout.all {
            do throws(FHIRFailure) {
                guard let own = try await call(UndoneTimeCall(time: time), in: partition).first
                else { return nil }
                last = max(last, own)
            } catch {
                // The request may not need this partition.
                guard readsAtMoments, error.kind == .unavailable else { throw error }
            }
        }
        return last > 0 ? last : nil
    }
}
