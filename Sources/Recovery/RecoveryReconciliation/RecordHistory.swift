import FHIRSearch
import Primitives
import RecordModel

/// What the archived versions of one record say that it should be. It keeps only a few of them.
struct RecordHistory {
    /// The last unbroken series of excluded versions.
    private struct Run {
        static let valuesMax: Int = 100_000

        /// `expected` and `taint` at its start.
        var before: RecordVersion?
        var taint: RecordVersion??
        var valueHashes: Set<Int> = []
    }

    let name: RecordName
    /// The last version that is not excluded.
    private(set) var expected: RecordVersion?
    /// The last version of any kind, and its group.
    private(set) var newest: (version: RecordVersion, group: KeyspaceID)?
    private(set) var lastExcluded: RecordVersion?
    /// Set while `expected` builds on an excluded version: the version that preceded that one.
    private(set) var taint: RecordVersion??
    /// The last write of an excluded actor just before their period.
    private(set) var early: RecordVersion?
    /// Its last expunge, if that is excluded.
    private(set) var excludedErasure: RecordVersion?
    private(set) var hasHonestWrite: Bool = false
    /// Without a lease.
    private(set) var existedWhenClean: Bool = false
    /// Retention has removed it, and will again if a restore has brought it back.
    private(set) var isRetired: Bool = false
    /// An earlier recovery wrote it at a time that the rules cover, though they spare that write.
    private(set) var hasSparedWrite: Bool = false
    private var isNewestExcluded: Bool = false
    private var run: Run?
    private(set) var directory: DirectoryHistory?

    init(_ name: RecordName) { (self.name, directory) = (name, DirectoryHistory(name)) }

    var isChanged: Bool { hasHonestWrite || lastExcluded != nil }

    func isExpected(_ version: RecordVersion?) -> Bool {
        guard let isAccepted = directory?.accepts(version) else { return isSame(version, expected) }
        let isRecovery: Bool = version?.content != nil && version?.authorship.kind != .direct
        return isAccepted && (isRecovery || isSame(version, expected))
    }

    private func isSame(_ a: RecordVersion?, _ b: RecordVersion?) -> Bool {
        RecordContent.isSame(a, b, in: name.keyspace)
    }

    /// A later span repeats the versions of an earlier one.
    func has(_ version: RecordVersion, in group: KeyspaceID) -> Bool {
        guard let newest else { return false }
        return version.timestamp <= newest.version.timestamp
            && (group != newest.group || version.modRevision <= newest.version.modRevision)
    }

    /// - Parameter isBase: it is too old to be excluded, or came with a load.
    /// - Returns: whether the version is excluded.
    mutating func take(
        _ version: RecordVersion, in group: KeyspaceID, isBase: Bool, _ task: Reconciliation
    ) -> Bool {
        let previous: RecordVersion? = newest?.version
        let isExcluded: Bool = follow(version, after: previous, in: group, isBase: isBase, task)
        directory?.take(version, after: previous, isExcluded: isExcluded)
        if directory != nil { taint = nil }
        return isExcluded
    }

    private mutating func follow(
        _ version: RecordVersion, after previous: RecordVersion?, in group: KeyspaceID,
        isBase: Bool, _ task: Reconciliation
    ) -> Bool {
        newest = (version, group)
        guard !isBase else {
            (expected, existedWhenClean, isNewestExcluded) = (
                version, version.content?.lease == 0, false
            )
            return false
        }
        if version.isByRetention {
            isRetired = true
            return false
        }
        // The server's change of a Subscription's status belongs to the version that it changes.
        if name.keyspace.isFHIR, version.actor == nil, name.key.starts(with: "Subscription/".utf8),
            version.content != nil, isSame(version, previous)
        {
            return isNewestExcluded
        }
        let endsExcludedLease: Bool =
            isNewestExcluded && version.content == nil && !version.isExpunge && previous.isLeased
        let value: Bytes? = version.content?.value
        if endsExcludedLease || task.attack.covers(version, in: group) {
            if !endsExcludedLease { lastExcluded = version }
            if version.isExpunge { excludedErasure = version }
            if !isNewestExcluded { run = Run(before: expected, taint: taint) }
            if run?.valueHashes.count != Run.valuesMax { run?.valueHashes.insert(value.hashValue) }
            isNewestExcluded = true
            return true
        }
        if version.isExpunge { excludedErasure = nil }
        // An earlier revert has brought excluded content back.
        if version.authorship.kind == .revert, let run, run.valueHashes.contains(value.hashValue),
            !isSame(version, run.before)
        {
            (expected, taint, lastExcluded, isNewestExcluded) = (
                run.before, run.taint, version, true
            )
            return true
        }
        if version.authorship.kind != .direct {
            var unmarked: RecordVersion = version
            unmarked.actor = version.authorship.author
            hasSparedWrite = hasSparedWrite || task.attack.covers(unmarked, in: group)
        }
        // A replay treats a revert's write like a client's, so only its content can clear it.
        let mayBuildOn: Bool =
            version.authorship.kind == .direct
            || version.authorship.kind == .revert && task.scope.method == .restore
        if isNewestExcluded, taint == nil, mayBuildOn, !isExpected(previous) {
            taint = .some(expected)
        }
        if let clean = taint, version.content == nil || isSame(version, clean) { taint = nil }
        if task.attack.startsSoon(after: version.time, for: version.authorship.author),
            version.authorship.kind == .direct
        {
            early = version
        }
        if version.time > task.scope.clean {
            hasHonestWrite = true
        } else {
            existedWhenClean = version.content?.lease == 0
        }
        (expected, isNewestExcluded, isRetired) = (version, false, false)
        return false
    }
}

extension RecordVersion {
    fileprivate var time: UTCTime { Authorship.Origin(self).time }
}

extension RecordVersion? {
    var isLeased: Bool { (self?.content?.lease ?? 0) != 0 }
}
