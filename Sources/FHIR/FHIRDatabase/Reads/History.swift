import FHIRCore
import FHIRSearch
import Primitives
import RecordModel
import RecordStore

/// `_since` and `_at`.
package struct HistoryFilter: Sendable {
    package static let names = Paging.names.union(ResultShape.names).union(["_since", "_at"])

    /// Versions must be written within it, in microseconds since 1970.
    package private(set) var written = Int64.min ..< .max
    /// Versions must have been current at this time or later.
    private(set) var currentFrom: Int64?

    init(_ items: [QueryItem], zone: LocalZone) throws(FHIRFailure) {
        var (lower, upper) = (Int64.min, Int64.max)
        for item in items where item.name == "_since" || item.name == "_at" {
            let prefix =
                item.name == "_at" && item.value.first?.isLetter == true ? item.value.prefix(2) : ""
            guard
                let time = DateInterval(
                    item.value.dropFirst(prefix.count).replacing(" ", with: "+"), form: .search,
                    zone: zone),
                ["", "eq", "ge", "gt", "le", "lt"].contains(prefix)
            else {
                throw FHIRFailure(
                    .invalidRequest, .value,
                    "\(item.name) is a date or an instant such as 2024-03-01T09:30:00Z"
                )
            }
            if item.name == "_since" {
                lower = max(lower, time.lower)
                continue
            }
            if !prefix.hasPrefix("g") {
                upper = min(upper, prefix == "lt" ? time.lower : time.upper)
            }
            if !prefix.hasPrefix("l") {
                currentFrom = max(currentFrom ?? .min, prefix == "gt" ? time.upper : time.lower)
            }
        }
        written = lower..<max(lower, upper)
    }
}

/// The versions of an instance, a type or the system: newest first, deletions included.
package struct History: Sendable {
    package let db: Database

    package init(_ db: Database) { self.db = db }

    /// The count is the total if the page is the only one.
    package typealias HistoryPage = (
        versions: [RecordVersion], count: Int, next: String?, hasWithheld: Bool
    )

    /// Its versions are noted for the audit log.
    ///
    /// - Parameter count: 0 only counts.
    package func page(
        _ type: String?, _ id: String?, query: [QueryItem], count: Int, token: String?
    ) async throws(FHIRFailure) -> HistoryPage {
        if token == nil { try await db.refuseUndoneTimes(in: query) }
        let path: String = id.map { "\(type ?? "")/\($0)" } ?? type ?? ""
        let request = PageToken.Request(path: path)
        let start: PagePosition =
            if let token { try PagePosition(token: token, of: request, in: db) } else {
                PagePosition()
            }
        let call = HistoryCall(
            type: type, id: id, query: query, count: count, bytesMax: db.limits.pageBytesMax,
            shown: db.hasWholeViews ? start.revisions[PartitionLayout.first] : nil)
        let found: Gathered<HistoryCall.Reply>
        if token != nil || !db.readsAtMoments {
            found = try await db.gather(call, from: start, at: start.snapshot)
        } else if let type, let id {
            let own: Int = try await db.partition(of: KeptResource.key(type, id))
            db.sharedMoment?.noteReadBeyondViews()
            found = try await db.gather(
                call, at: db.sharedMoment?.snapshot ?? PartitionSnapshot(), lead: own)
        } else {
            let keys: KeyRange = type.map { .prefix(Bytes("\($0)/".utf8)) } ?? .everything
            found = try await db.atOneMoment(needsAll: true, reading: Footprint(keys)) { snapshot in
                let found = try await db.gather(call, at: snapshot)
                return (found, snapshot)
            }.value
        }
        var next: String?
        if !found.cursors.isEmpty {
            next = PagePosition(
                revisions: db.hasWholeViews && id == nil
                    ? [PartitionLayout.first: found.reply.revision] : found.snapshot.revisions,
                cursors: found.cursors, moments: found.snapshot.moments
            ).token(of: request, in: db)
        }
        let versions: [RecordVersion] = found.reply.page.items.map(\.value)
        for version in versions where ResourceKey(version.key) != nil {
            db.audit?.noteRead(version)
        }
        return (
            versions, count == 0 ? found.reply.total : versions.count,
            next, found.reply.hasWithheld
        )
    }

    /// Calls `body` with each version that passes the filter, newest first, until it returns false.
    ///
    /// - Returns: the last position examined, if `historyChangesMax` was reached.
    func forEachVersion(
        _ type: String?, _ id: String?, _ filter: HistoryFilter, before: VersionPosition?,
        in view: SearchView,
        _ body: (RecordVersion) throws -> Bool
    ) throws -> VersionPosition? {
        let reader = try view.reader
        func firstRevision(_ time: Int64) throws -> Revision {
            try reader.firstRevision(notBefore: UInt64(max(0, time)))
        }
        let boundary: Revision? = try filter.currentFrom.map {
            try view.endOfRevisions(before: UInt64(max(0, $0)))
        }
        /// Whether the version was written before the interval of `_at` began.
        func precedesInterval(_ version: RecordVersion) -> Bool {
            guard let boundary, let time = filter.currentFrom else { return false }
            return version.timestamp.microseconds < time && version.modRevision < boundary
        }
        func passes(_ version: RecordVersion) throws -> Bool {
            guard filter.written.contains(Int64(version.timestamp.microseconds)) else {
                return false
            }
            guard try view.confinement == nil || view.shows(version) else { return false }
            guard precedesInterval(version), var below = boundary, let time = filter.currentFrom
            else { return true }
            // Below a late revision there may be versions from after the time.
            while let last = try reader.history(of: version.key, limit: 1, before: below).first {
                if last.modRevision == version.modRevision { return true }
                if last.timestamp.microseconds < time { break }
                below = last.modRevision
            }
            return false
        }
        // Only a confined or screened view does work for a version: it parses each one.
        var steps = 0
        var examined: Int { steps + view.work }

        if let type, let id {
            let key: Bytes = KeptResource.key(type, id)
            if view.isConfined(type) { _ = try view.newestVersion(key) }
            if view.screen != nil, let newest = try view.lastVersion(of: key) {
                _ = try db.disclosed(newest, in: view)
            }
            // A key's timestamps never fall as its revisions rise. A late version's key was locked until it was
            // applied, and a restore refuses rows in any other order.
            func isTooNew(_ version: RecordVersion) -> Bool {
                Int64(version.timestamp.microseconds) >= filter.written.upperBound
            }
            var below: Revision? = before?.revision
            // No version below this revision is too new.
            var low: Revision = .none
            while let version = try reader.history(of: key, limit: 1, before: below).first {
                below = version.modRevision
                steps += SearchLimits.resourceWork
                // The binary search takes one step for each version, so a short history stays cheap even where a
                // restore has skipped many revisions.
                if isTooNew(version), low < version.modRevision {
                    let span: Int64 = version.modRevision.rawValue - low.rawValue
                    let middle: Revision = Revision(low.rawValue + span / 2)
                    steps += SearchLimits.resourceWork
                    if let probe = try reader.history(of: key, limit: 1, before: middle).first,
                        isTooNew(probe)
                    {
                        below = probe.modRevision
                    } else {
                        low = middle
                    }
                }
                if try passes(version), let shown = try view.screened(version), try !body(shown) {
                    return nil
                }
                // Each earlier version was written before `_since`, or replaced before `_at`.
                if Int64(version.timestamp.microseconds) < filter.written.lowerBound
                    || precedesInterval(version)
                {
                    return nil
                }
                if examined >= db.limits.historyChangesMax { return version.position }
            }
            if below == nil { throw FHIRFailure(.missing, .notFound, "\(type)/\(id) is not known") }
            return nil
        }

        let prefix = type.map { Bytes("\($0)/".utf8) } ?? []
        var (earlier, upper) = (reader, before ?? .first(of: view.cut.lastRevision.next))
        earlier.meetsPreparedWrites = reader.pendingTransactions.contains {
            $0.time < filter.written.upperBound
        }
        try earlier.checkPrepared { change, _ in
            change.write.key.starts(with: prefix) && ResourceKey(change.write.key) != nil
        }
        let isByTime = view.state?.ordersByTime == true
        let last = try isByTime ? before.flatMap(reader.version(at:)) : nil
        if let last,
            let late = try reader.latest.cut(at: last.timestamp.microseconds).lateRevisions.last,
            late > last.modRevision
        {
            upper = .first(of: late.next)
        }
        if filter.written.upperBound < .max {
            upper = min(
                upper,
                .first(
                    of: try view.endOfRevisions(before: UInt64(max(0, filter.written.upperBound)))))
        }
        var lower = VersionPosition.first(of: .none)
        if filter.written.lowerBound > 0 {
            lower = .first(of: Revision(try firstRevision(filter.written.lowerBound).rawValue - 1))
        }
        let log = try reader.changeLog(in: min(lower, upper)..<upper, descending: true)
        var order = ChangesByTime(reader, after: last)
        func show(_ version: RecordVersion) throws -> Bool {
            try !passes(version) || view.screened(version).map(body) != false
        }
        while let change = try log.next(), reader.isAwaited?() != false {
            steps += 1
            let isSelected = change.key.starts(with: prefix) && ResourceKey(change.key) != nil
            guard isSelected || examined >= db.limits.historyChangesMax,
                change.position.revision <= view.revision
                    || view.cut.late[change.key] == change.position,
                let version = try reader.version(of: change), order.isNew(version)
            else { continue }
            steps += SearchLimits.entryWork
            while let held = try order.release(through: version.appliedAt.microseconds) {
                if try !show(held) { return nil }
            }
            if isByTime, version.transaction?.delay ?? 0 > 0 {
                if isSelected { order.hold(version) }
                continue
            }
            if isSelected, try !show(version) { return nil }
            if examined >= db.limits.historyChangesMax { return change.position }
        }
        while let held = try order.release(through: 0), try show(held) {}
        return nil
    }

}
