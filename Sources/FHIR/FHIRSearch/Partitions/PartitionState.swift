import Primitives
import RecordModel
import RecordStore

/// What a request knows of a partition that it has read without a moment. Times are microseconds since 1970.
package struct PartitionReading: Sendable {
    /// `newestChange` if the reads have missed a transaction, or were of two revisions.
    package static let conflict = UInt64(Int64.max)

    /// Every later write that concerns the reads has a later time.
    package var closed: UInt64
    package var lastWrite: UInt64
    /// No later change has affected the reads.
    package var newestChange: UInt64 = 0
    /// The partitions whose revisions were fixed before this one's.
    package var follows: [Int]
    /// False if only claims and markers were read.
    package var hasContent = false

    package init(closed: UInt64, lastWrite: UInt64, follows: [Int]) {
        (self.closed, self.lastWrite, self.follows) = (closed, lastWrite, follows)
    }
}

/// One partition as one run of a view or of lookups reads it. It refuses the reads that a prepared write would change, and
/// notes how recent a change they depend on. It serves one thread.
package final class PartitionState {
    /// With more changes to examine, all count as relevant.
    private static let changesMax = 512
    /// The same for the tests of all searches together, since a join makes a search for each of its candidates.
    private static let testsMax: Int = 16 * changesMax
    /// Stands for the commit time of a prepared version.
    static let unknownTime = UInt64.max
    /// Thrown by a criterion that needs that time.
    struct UnknownTime: Error {}

    /// At the moment, if there is one.
    package let reader: RecordReader
    /// For claims, markers and holds.
    package let newest: RecordReader
    /// For identity and access, which an earlier page does not fix.
    let present: RecordReader
    package let revision: Revision
    /// The revision or the moment comes from an earlier request.
    let isPast: Bool
    /// nil if the reads need no validation.
    package var reading: PartitionReading?
    /// Searches count as depending on every change up to this time, and examine only the later ones.
    package var horizon = UInt64.max
    package var ordersByTime = false
    /// The moment may not respect real time. A read is refused as a future revision if a later write concerns it.
    package var isProvisional = false

    private var preparedVersions: [Bytes: [Resource]] = [:]
    private var changedVersions: [VersionPosition: [Resource]] = [:]
    private var tests: Int = 0
    private var finished: [LoggedChange]?
    private var recent: [LoggedChange]?
    private var later: (applied: [LoggedChange], prepared: [RecordWrite])?

    /// - Parameter moment: a time that the partition has not reached stands for its newest state.
    package init(_ newest: RecordReader, at pinned: Revision?, moment: UInt64?, isPast: Bool) throws
    {
        let status = newest.transactionStatus
        if let moment, status.closedThrough > 0 || moment < status.lastWrite {
            reader = try newest.at(
                moment: min(moment, newest.newestTimestamp.microseconds), revision: pinned)
        } else {
            reader = newest
        }
        (self.newest, self.isPast, present) = (newest, isPast, isPast ? newest : reader)
        revision = pinned ?? reader.cut?.revision ?? reader.revision
        if pinned == nil { finished = [] }
    }

    func record(_ key: Bytes) throws -> PositionedRecord? {
        try reader.checkPrepared(Footprint(KeyRange.key(key)))
        try checkNoLaterWrite(to: key)
        let found = try reader.positionedRecord(key, at: revision)
        guard reading != nil else { return found }
        if try finishedSince().contains(where: { $0.key == key }) {
            depend(on: PartitionReading.conflict)
        }
        let end = (reader.cut?.revision(of: key) ?? revision).next
        let time =
            try found?.record.timestamp
            ?? reader.history(of: key, limit: 1, before: end).first?.timestamp
        depend(on: time?.microseconds ?? 0)
        return found
    }

    /// For a search of the resources under a prefix. A change concerns it if the old or the new version matches.
    func watch(prefix: Bytes, _ matches: (Resource) throws -> Bool) throws {
        for prepared in reader.pendingTransactions {
            for change in try reader.part(of: prepared).writes
            where change.write.key.starts(with: prefix) {
                if try versions(around: change.write).contains(where: matches) {
                    throw RecordReadFailure.refused(.locked(by: prepared.id))
                }
            }
        }
        func concerns(_ change: LoggedChange) throws -> Bool {
            guard change.key.starts(with: prefix) else { return false }
            tests += 1
            return try tests > Self.testsMax || versions(around: change).contains(where: matches)
        }
        if isProvisional {
            let (applied, prepared) = try laterWrites()
            if try applied.contains(where: concerns) { throw uncertain }
            for write in prepared where write.key.starts(with: prefix) {
                if try versions(around: write).contains(where: matches) { throw uncertain }
            }
        }
        guard let reading else { return }
        if try finishedSince().contains(where: concerns) { depend(on: PartitionReading.conflict) }
        depend(on: min(horizon, reading.lastWrite))
        guard max(horizon, reading.newestChange) < reading.lastWrite else { return }
        recent =
            try recent
            ?? changes(
                after: reader.latest.cut(at: horizon).revision,
                through: reader.cut?.lastRevision ?? revision)
        if try recent?.contains(where: concerns) != false { depend(on: reading.lastWrite) }
    }

    func depend(on time: UInt64) {
        if let known = reading?.newestChange, time > known { reading?.newestChange = time }
    }

    func checkNoLaterWrite(to key: Bytes) throws {
        guard isProvisional else { return }
        let (applied, prepared) = try laterWrites()
        if applied.contains(where: { $0.key == key }) || prepared.contains(where: { $0.key == key })
        {
            throw uncertain
        }
    }

    private var uncertain: RecordReadFailure { .refused(.futureRevision(current: revision)) }

    /// Everything that was applied after the moment, or is prepared.
    private func laterWrites() throws -> (applied: [LoggedChange], prepared: [RecordWrite]) {
        if let later { return later }
        guard let applied = try changes(after: revision, through: reader.revision) else {
            throw uncertain
        }
        let prepared = try reader.transactionStatus.prepared.flatMap {
            try reader.part(of: $0).writes.map(\.write)
        }
        later = (applied, prepared)
        return (applied, prepared)
    }

    /// The late changes above a pinned revision. They may have been committed before it was first read.
    private func finishedSince() throws -> [LoggedChange] {
        if let finished { return finished }
        var late: [LoggedChange] = []
        if revision < reader.revision, reader.transactionStatus.closedThrough > 0 {
            var start = revision.next
            while let change = try reader.changeLog(
                in: .first(of: start) ..< .first(of: reader.revision.next), descending: false
            ).next() {
                let last = change.position.revision
                start = last.next
                guard try reader.version(of: change)?.transaction?.delay ?? 0 > 0 else { continue }
                guard late.count < Self.changesMax,
                    let all = try changes(after: Revision(last.rawValue - 1), through: last)
                else {
                    depend(on: PartitionReading.conflict)
                    break
                }
                late += all
            }
        }
        finished = late
        return late
    }

    /// nil if they are too many.
    private func changes(after first: Revision, through last: Revision) throws -> [LoggedChange]? {
        let log = try reader.changeLog(
            in: .first(of: min(first, last).next) ..< .first(of: last.next), descending: false)
        var found: [LoggedChange] = []
        while let change = try log.next() {
            guard found.count < Self.changesMax else { return nil }
            found.append(change)
        }
        return found
    }

    private func versions(around change: LoggedChange) throws -> [Resource] {
        if let known = changedVersions[change.position] { return known }
        let found = try reader.latest.history(
            of: change.key, limit: 2, before: change.position.revision.next
        )
        .compactMap { version in
            version.content.flatMap { Resource($0, position: version.position) }
        }
        changedVersions[change.position] = found
        return found
    }

    private func versions(around write: RecordWrite) throws -> [Resource] {
        if let known = preparedVersions[write.key] { return known }
        var records = try reader.latest.record(write.key).map { [$0] } ?? []
        if case .put(let value, _, let terms) = write.change {
            let next = reader.revision.next
            records.append(
                Record(
                    key: write.key, value: value, createRevision: next, modRevision: next,
                    version: 1, timestamp: HybridTimestamp(microseconds: Self.unknownTime),
                    terms: terms))
        }
        let found = records.compactMap { Resource($0, position: .first(of: $0.modRevision)) }
        preparedVersions[write.key] = found
        return found
    }
}

extension SearchView {
    var presentReader: RecordReader? { state?.present ?? ownReader }

    func watch(_ selection: Selection) throws {
        // A page's anchor is looked up by its position alone.
        guard let state, selection.window.upperBound != selection.window.lowerBound.successor else {
            return
        }
        // A redacted resource can match by lacking a value.
        let mayRedact =
            screen?.affects(selection.type) == true && Filing.personTypes.contains(selection.type)
        try state.watch(prefix: Bytes("\(selection.type)/".utf8)) { resource in
            try charge(selection.criteria.count)
            return try selection.criteria.allSatisfy {
                do {
                    return try mayRedact && $0.filters == nil || $0.matches(Subject(resource))
                } catch is PartitionState.UnknownTime { return true }
            }
        }
    }

    func watch(linksTo key: Bytes) throws { try state?.watch(prefix: []) { $0.links(to: key) } }
}
