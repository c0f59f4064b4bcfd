import BackupRepository
import FHIRCore
import FHIRSearch
import Primitives
import RecordModel
import RecoveryRepository

/// The second pass of a reconciliation: it explains each record that `KeyJoin` could not prove equal.
///
/// It reads a record's value from the cluster only if its revision is not the expected one.
final class RecordComparison {
    private struct Subject {
        var history: RecordHistory
        var protection: ProtectionHistory?
        var live: (revision: Revision, group: KeyspaceID)?
        var reason: String?
        /// Why the undo of its selected elements has left it.
        var conflict: String?
        var elements: ElementLedger?
        /// Of the versions whose whole transactions are excluded.
        var forged = ForgedValues()
        var isHeld: Bool = false
        var isErasedLater: Bool = false
        /// Its last version by a user whose password an excluded actor had set.
        var suspect: RecordVersion?
        /// The cluster's groups that may have its versions, the likeliest first.
        var groups: ArraySlice<KeyspaceID> = []
        var depth: Int = 1
    }

    private struct Request: Hashable {
        var group: KeyspaceID
        var depth: Int
    }

    private typealias Verdict = (kind: Account.Kind, note: String)

    private static let waitingMax: Int = 128
    /// How many of a record's newest versions are read to find the one that the recovery left.
    private static let depthMax: Int = 64

    private let task: Reconciliation
    private let join: KeyJoin
    private let log: AdministrativeLog
    private let takeovers: [String: [AdministrativeLog.Takeover]]
    private let differences: Differences
    private let selection: ElementScope
    private let merges: WrongMerges
    private let deletions: MassDeletions
    private let reverts: EarlierReverts
    private var waiting: [Subject] = []
    private var writesAfterEnd: Int = 0
    private var suspects: Set<String> = []

    init(
        _ task: Reconciliation, _ join: KeyJoin, _ log: AdministrativeLog,
        into differences: Differences
    ) {
        (self.task, self.join, self.log, self.differences) = (task, join, log, differences)
        takeovers = Dictionary(grouping: log.takeovers, by: \.user)
        selection = ElementScope(task.scope.corrections, after: task.scope.clean)
        merges = WrongMerges(after: task.scope.clean, scratch: task.workspace.scratch)
        deletions = MassDeletions(scratch: task.workspace.scratch)
        reverts = EarlierReverts(scratch: task.workspace.scratch)
    }

    /// - Returns: the findings that concern many records, as sentences.
    func run() async throws -> [String] {
        let cursor: ExternalSorter.Cursor = try join.sorted.cursor()
        var entry: ExternalSorter.Entry? = try cursor.next()
        var done: Int = 0
        while let first = entry?.key {
            let name = RecordName(decoding: first)
            var subject = Subject(history: RecordHistory(name), protection: ProtectionHistory(name))
            while let (key, value) = entry, key == first {
                try take(try Evidence(decoding: value), into: &subject)
                entry = try cursor.next()
                done += 1
            }
            try merges.finishRecord()
            try examine(subject)
            if waiting.count == Self.waitingMax { try await readWaiting() }
            task.workspace.progress("explaining the differences", done, of: join.sorted.count)
        }
        try await readWaiting()
        try merges.report(to: differences)
        try reverts.report(to: differences)
        var alerts: [String] = try deletions.report(to: differences)
        alerts += suspects.sorted().map {
            "\($0) has written with a password that an excluded user set; unless those writes are honest, exclude \($0) in another plan"
        }
        guard writesAfterEnd > 0 else { return alerts }
        return alerts + [
            "excluded users have written \(writesAfterEnd.counting("record")) after \(task.scope.until); unless those writes are honest, lock the users out and make another plan"
        ]
    }

    private func take(_ evidence: Evidence, into subject: inout Subject) throws {
        func take(_ row: Bytes, _ group: KeyspaceID, isBase: Bool) throws {
            var reader = ByteReader(row)
            let version: RecordVersion = try VersionRow.decode(from: &reader)
            guard !subject.history.has(version, in: group) else { return }
            let previous: RecordVersion? = subject.history.newest?.version
            let isExcluded: Bool = subject.history.take(version, in: group, isBase: isBase, task)
            subject.protection?.take(version, isBase: isBase, task, in: group)
            guard subject.protection == nil else { return }
            if !isBase { follow(version, after: previous, in: group, isExcluded, &subject) }
            if !isBase, !isExcluded { reverts.take(version, after: previous) }
            if !isBase, !isExcluded, isSuspect(version) { subject.suspect = version }
            try merges.take(
                version, of: subject.history.name, isBase: isBase, isExcluded: isExcluded)
        }
        switch evidence {
        case .base(let row, let group): try take(row, group, isBase: true)
        case .version(let row, let group): try take(row, group, isBase: false)
        case .afterEnd(let row, let group):
            var reader = ByteReader(row)
            let version: RecordVersion = try VersionRow.decode(from: &reader)
            try merges.take(
                version, of: subject.history.name, isBase: false,
                isExcluded: task.attack.covers(version, in: group))
        case .erasedLater: subject.isErasedLater = true
        case .live(let revision, let group): subject.live = (revision, group)
        case .held: subject.isHeld = true
        case .listed(let reason) where reason.hasPrefix(ReviewList.conflictPrefix):
            subject.conflict = subject.conflict ?? reason
        case .listed(let reason): subject.reason = subject.reason ?? reason
        }
    }

    private func follow(
        _ version: RecordVersion, after previous: RecordVersion?, in group: KeyspaceID,
        _ isExcluded: Bool, _ subject: inout Subject
    ) {
        if isExcluded, join.live != nil, group.isFHIR, ResourceKey(version.key) != nil {
            let (old, new) = (ResourceLeaves(previous), ResourceLeaves(version))
            subject.forged.take(old.changes(to: new), from: old, to: new)
        }
        let selected: [ElementScope.Selector] = selection.selectors(for: version, in: group)
        if !selected.isEmpty, subject.elements == nil { subject.elements = ElementLedger() }
        subject.elements?.take(version, after: previous, selected: selected, isExcluded: isExcluded)
    }

    private func isSuspect(_ version: RecordVersion) -> Bool {
        let time: UTCTime = (version.authorship.first ?? Authorship.Origin(version)).time
        guard time > task.scope.clean, let author = version.authorship.author else { return false }
        return takeovers[author]?.contains { $0.request.time <= time && time <= $0.end ?? time }
            == true
    }

    private func report(suspect version: RecordVersion?, of name: RecordName) throws {
        guard let version, let author = version.authorship.author else { return }
        suspects.insert(author)
        try differences.add(
            .doubtful, name, version, note: "an excluded user had set its author's password")
    }

    private func examine(_ subject: Subject) throws {
        let (history, name) = (subject.history, subject.history.name)
        if subject.protection?.lastExcluded != nil { try read(subject, depth: Self.depthMax) }
        guard !ServerKeys.contains(name.key[...], in: name.keyspace) else { return }
        if let page = history.directory?.unparsed {
            try differences.add(
                .doubtful, name, page,
                note: "an honest version does not parse; import the list again")
        }
        let isUntouched: Bool =
            subject.live?.revision == history.newest?.version.content?.modRevision
        if let reason = subject.reason, join.live == nil || isUntouched {
            try report(suspect: subject.suspect, of: name)
            return try differences.add(.review, name, history.newest?.version, note: reason)
        }
        if subject.isHeld {
            try differences.add(.held, name, history.expected, note: "it has a recovery hold")
        }
        if let early = history.early, history.newest?.version.isExpunge == false {
            try differences.add(
                .doubtful, name, early, note: "its author is excluded from a few seconds later on")
        }
        if let erasure = history.excludedErasure, task.scope.method == .restore {
            try differences.add(
                .doubtful, name, erasure,
                note: "an excluded expunge may have erased versions before they were archived")
        }
        try reverts.take(history)
        let selected: RecordVersion? = subject.elements?.lastSelected
        if let selected { try differences.add(.excluded, name, selected, note: "") }
        if let deletion = history.expected, deletion.content == nil, subject.live == nil,
            deletion != selected,
            history.existedWhenClean, deletion.authorship.kind != .revert
        {
            try deletions.add(deletion, of: name)
        }
        if join.live != nil, selected != nil || subject.conflict != nil {
            return try read(subject, depth: Self.depthMax)
        }
        let expected: Revision? = history.expected?.content?.modRevision
        guard join.live != nil,
            subject.live?.revision != expected || subject.reason != nil
                || history.directory?.isMerged == true
        else {
            try report(suspect: subject.suspect, of: name)
            return try record(verdictIfEqual(history), of: history, history.lastExcluded)
        }
        try read(subject, depth: 1)
    }

    /// Judges it once the cluster has given its newest versions.
    private func read(_ subject: Subject, depth: Int) throws {
        var subject: Subject = subject
        subject.depth = depth
        let all: [KeyspaceID] = join.live?.survey.groups(of: subject.history.name.keyspace) ?? []
        let likeliest: KeyspaceID? = subject.live?.group ?? subject.history.newest?.group
        subject.groups = (all.filter { $0 == likeliest } + all.filter { $0 != likeliest })[...]
        guard !subject.groups.isEmpty else {
            return try judge(subject, KeyHistory([], hasMore: false, compactedThrough: .none))
        }
        waiting.append(subject)
    }

    private func readWaiting() async throws {
        while let cluster = join.live?.cluster, !waiting.isEmpty {
            let batches: [Request: [Subject]] = Dictionary(grouping: waiting) {
                Request(group: $0.groups[$0.groups.startIndex], depth: $0.depth)
            }
            waiting = []
            for (request, subjects) in batches {
                let found: [KeyHistory] = try await cluster.histories(
                    of: subjects.map(\.history.name.key), in: request.group, limit: request.depth)
                precondition(
                    found.count == subjects.count,
                    "\(found.count) histories for \(subjects.count) keys")
                for (var subject, live) in zip(subjects, found) {
                    if live.versions.isEmpty, subject.groups.count > 1 {
                        subject.groups.removeFirst()
                    } else if subject.depth == 1, subject.history.isChanged,
                        live.versions.first.map({ isLater($0, subject.history) }) == true,
                        !isRecovered(subject.history, as: live.versions.first)
                    {
                        subject.depth = Self.depthMax
                    } else {
                        try judge(subject, try judgeElements(subject, live))
                        continue
                    }
                    waiting.append(subject)
                }
            }
        }
    }

    /// Whether it stands for a write after the plan's end, or another plan has undone a write that this one keeps.
    private func isLater(_ version: RecordVersion, _ history: RecordHistory) -> Bool {
        guard version.authorship.kind != .revert else {
            return history.lastExcluded == nil && isAfterRecovery(version)
        }
        return (version.authorship.first ?? Authorship.Origin(version)).time > task.scope.until
    }

    private func isAfterRecovery(_ version: RecordVersion) -> Bool {
        task.scope.recovered.map { Authorship.Origin(version).time > $0 } == true
    }

    /// It does not matter who has written the right content.
    private func isRecovered(_ history: RecordHistory, as version: RecordVersion?) -> Bool {
        history.isChanged && history.taint == nil && history.isExpected(version)
    }

    /// Judges the selected elements.
    ///
    /// - Returns: the versions without the undo's corrections, which no other rule explains.
    private func judgeElements(_ subject: Subject, _ live: KeyHistory) throws -> KeyHistory {
        guard !task.scope.corrections.isEmpty, subject.protection == nil else { return live }
        let (history, name) = (subject.history, subject.history.name)
        let group: KeyspaceID = subject.groups.first ?? name.keyspace
        let isRevert: Bool = task.scope.method == .revert
        var (ledger, previous) = (subject.elements, history.expected)
        var rest: KeyHistory = live
        for (index, version) in live.versions.enumerated().reversed() {
            defer { previous = version }
            let time: UTCTime = (version.authorship.first ?? Authorship.Origin(version)).time
            guard time > task.scope.until else { continue }
            // Clients stay away from a restored cluster until the run ends.
            let isOwn: Bool =
                version.authorship.kind == (isRevert ? .revert : .direct)
                && !isAfterRecovery(version)
                && previous.map { task.attack.covers($0, in: group) } != true
            if isOwn, ledger?.isCorrection(version, after: previous) == true {
                rest.versions.remove(at: index)
            } else if isOwn, !isRevert, ledger?.lastSelected != nil {
                try differences.add(
                    .doubtful, name, version,
                    note: "a write during the recovery did more than undo its selected elements")
            } else if case let named = selection.selectors(for: version, in: group, isNamed: true),
                !named.isEmpty, version.authorship.kind == .direct,
                ResourceLeaves(previous).changes(to: ResourceLeaves(version)).contains(where: {
                    ElementScope.includes($0, in: named)
                })
            {
                try differences.add(
                    .doubtful, name, version,
                    note: "an excluded user changed a selected element after the plan's end")
            }
            ledger?.take(version, after: previous, selected: [])
        }
        if rest.versions.isEmpty, !live.versions.isEmpty, let expected = history.expected {
            rest.versions = [expected]
        }
        if let conflict = subject.conflict {
            let forged: ForgedValues = ledger?.forged ?? ForgedValues()
            let isReviewed: Bool? = edit(of: history, live).map {
                forged.isEmpty || forged.isReviewed(from: $0.old, to: $0.new)
            }
            if isReviewed != true {
                try differences.add(.review, name, ledger?.lastSelected, note: conflict)
            }
        } else if subject.reason == nil, let standing = ledger?.standing(in: live.versions.first),
            !standing.isEmpty
        {
            try differences.add(
                .unaccounted, name, ledger?.lastSelected,
                note: "an excluded change of \(standing.joined(separator: ", ")) is in force")
        }
        return rest
    }

    /// The resource as the recovery left it and as it is now; nil if nobody has written it since.
    private func edit(of history: RecordHistory, _ live: KeyHistory) -> (
        old: ResourceLeaves, new: ResourceLeaves
    )? {
        guard let current = live.versions.first, isAfterRecovery(current) else { return nil }
        let left: RecordVersion? = live.versions.first { !isAfterRecovery($0) } ?? history.expected
        return (ResourceLeaves(left), ResourceLeaves(current))
    }

    /// Whether an honest version had carried excluded values forward, and somebody has taken them out since the recovery.
    private func isCorrectedByHand(_ subject: Subject, _ live: KeyHistory) -> Bool {
        let group: KeyspaceID = subject.groups.first ?? subject.history.name.keyspace
        guard subject.history.taint != nil, !subject.forged.isEmpty,
            let (old, new) = edit(of: subject.history, live), subject.forged.areUndone(in: new),
            !live.versions.contains(where: {
                isAfterRecovery($0) && task.attack.names($0.authorship.author)
                    && task.attack.covers($0, in: group)
            })
        else { return false }
        // A replay has set the honest version aside, so its changes must have been made again.
        return task.scope.method == .revert
            ? subject.forged.isReviewed(from: old, to: new)
            : subject.forged.hasChanges(
                from: old, to: ResourceLeaves(subject.history.expected), in: new)
    }

    private func judge(_ subject: Subject, _ live: KeyHistory) throws {
        let history: RecordHistory = subject.history
        if var protection = subject.protection {
            let group: KeyspaceID = subject.groups.first ?? history.name.keyspace
            for version in live.versions.reversed() where !history.has(version, in: group) {
                protection.take(version, isBase: false, task, in: group)
            }
            guard let verdict = protection.verdict else { return }
            return try record(verdict, of: history, protection.lastExcluded)
        }
        let current: RecordVersion? = live.versions.first
        let later: [RecordVersion] = Array(live.versions.prefix { isLater($0, history) })
        let left: RecordVersion? = live.versions.dropFirst(later.count).first
        if later.first?.authorship.kind != .revert {
            try report(suspect: subject.suspect, of: history.name)
        }
        // A listed record stays listed until somebody has replayed or corrected it.
        if isRecovered(history, as: current),
            subject.reason == nil || current.map(isAfterRecovery) == true
        {
            return try record(verdictIfEqual(history), of: history, history.lastExcluded)
        }
        if let reason = subject.reason {
            guard !isCorrectedByHand(subject, live) else {
                return try differences.add(
                    .later, history.name, current, note: "it has been corrected")
            }
            try differences.add(.review, history.name, history.newest?.version, note: reason)
        }
        guard let newest = later.first else {
            guard subject.reason == nil else { return }
            let verdict: Verdict? = verdict(on: subject, left, live)
            let shown: RecordVersion? = verdict?.kind == .excluded ? history.lastExcluded : left
            return try record(verdict, of: history, shown)
        }
        let group: KeyspaceID = subject.groups.first ?? history.name.keyspace
        let isRevert: Bool = task.scope.method == .revert
        if isRevert { try report(suspect: later.first(where: isSuspect), of: history.name) }
        if newest.authorship.kind != .revert,
            let forged = later.first(where: {
                task.attack.names($0.authorship.author) && task.attack.covers($0, in: group)
            })
        {
            writesAfterEnd += 1
            // In a restored cluster, or with a new password, the name may be its owner's again.
            let isInForce: Bool =
                isRevert && forged.modRevision == newest.modRevision
                && !log.isRenewed(
                    forged.authorship.author ?? "", after: task.scope.clean,
                    by: Authorship.Origin(forged).time)
            return try differences.add(
                isInForce ? .unaccounted : .doubtful, history.name, forged,
                note: "an excluded user wrote it after the plan's end")
        }
        let isLeftKnown: Bool =
            left != nil
            || !live.hasMore && live.compactedThrough == .none
                && !later.contains(where: \.isExpunge)
        if history.isChanged, isLeftKnown, let verdict = verdict(on: subject, left, live),
            verdict.kind == .unaccounted
        {
            return try differences.add(
                .doubtful, history.name, by: Differences.Write(newest),
                cause: Differences.Write(left ?? history.expected).microseconds,
                note: "a client has written it since, but before that \(verdict.note)")
        }
        try differences.add(.later, history.name, newest, note: "")
    }

    private func record(_ verdict: Verdict?, of history: RecordHistory, _ version: RecordVersion?)
        throws
    {
        if let verdict {
            try differences.add(
                verdict.kind, history.name, version ?? history.expected, note: verdict.note)
        } else if history.hasHonestWrite {
            try differences.addHonest(history.name)
        }
    }

    /// For a record that has the expected content; nil if no excluded write concerns it.
    private func verdictIfEqual(_ history: RecordHistory) -> Verdict? {
        if history.taint != nil, !history.expected.isLeased, !history.isRetired {
            return join.live == nil
                ? (.review, "an honest write builds on an excluded one")
                : (.unaccounted, "an honest write stands on an excluded one, and is not listed")
        }
        return history.lastExcluded == nil ? nil : (.excluded, "")
    }

    /// - Parameter version: the cluster's newest one, apart from the later writes of clients.
    private func verdict(on subject: Subject, _ version: RecordVersion?, _ live: KeyHistory)
        -> Verdict?
    {
        let (history, keyspace) = (subject.history, subject.history.name.keyspace)
        guard !history.isExpected(version) else { return verdictIfEqual(history) }
        let isAbsent: Bool = version?.content == nil
        let group: KeyspaceID = subject.groups.first ?? keyspace
        if isAbsent, history.isRetired || history.expected.isLeased {
            return (
                .bookkeeping,
                history.isRetired ? "retention has removed it" : "it belonged to a lease"
            )
        }
        if let version, task.attack.covers(version, in: group) {
            return (.unaccounted, "an excluded write is in force")
        }
        if history.isRetired { return (.bookkeeping, "retention will remove it again") }
        if version.isLeased, history.expected.isLeased || history.expected?.content == nil {
            return (.bookkeeping, "it belongs to a lease")
        }
        if version == nil, join.loads[keyspace]?.isPresent == false, task.scope.method == .restore {
            return history.hasHonestWrite
                ? (.doubtful, "it was written to a load that the cluster lacks") : nil
        }
        if subject.isHeld { return (.held, "it has a recovery hold") }
        if history.hasSparedWrite, task.scope.method == .restore {
            return (
                .doubtful,
                "an earlier recovery wrote it in an excluded period, which is not replayed"
            )
        }
        if subject.isErasedLater { return (.doubtful, "it was expunged after the plan's end") }
        if version == nil, let reached = join.reached[group], live.compactedThrough > reached {
            return (.doubtful, "it is absent, and compaction has removed its history")
        }
        if task.scope.method == .revert, isInGap(version, of: keyspace) {
            return (.doubtful, "it may have been written in a gap of the archive")
        }
        if history.expected?.content == nil {
            return (.unaccounted, "the cluster has a record that should be absent")
        }
        return (
            .unaccounted,
            isAbsent
                ? "the cluster lacks it" : "it differs from its last version that is not excluded"
        )
    }

    private func isInGap(_ version: RecordVersion?, of keyspace: KeyspaceID) -> Bool {
        join.gaps.contains { gap in
            guard gap.keyspace ?? keyspace.name == keyspace.name else { return false }
            guard let version else { return true }
            let time: UTCTime = Authorship.Origin(version).time
            return version.authorship.kind == .direct && gap.from < time && time <= gap.to ?? time
        }
    }
}
