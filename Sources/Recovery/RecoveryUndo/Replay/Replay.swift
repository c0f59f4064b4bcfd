import BackupRepository
import Cryptography
import FHIRSearch
import NHSRecords
import Primitives
import RecordModel
import RecoveryAnalysis
import RecoveryRepository

/// Applies the archived transactions after a restore point to a live cluster (docs/reference/recovery.md).
///
/// The plan depends on the archive alone, so it can be approved before the cluster exists. The cluster decides for each
/// transaction whether it still fits, and recognises those that it has applied.
package final class Replay {
    package struct Summary: Codable, Sendable {
        /// Covers the period, the exclusions, and the content and trust of each selected transaction.
        package var plan = ""
        package var after: UTCTime
        package var until: UTCTime
        /// The sum of the next five.
        package var transactions = 0
        package var excluded = 0
        /// They changed only records that the server writes or removes again by itself.
        package var bookkeeping = 0
        /// They changed only keys that belonged to leases.
        package var leased = 0
        /// They changed only records that were expunged later.
        package var erased = 0
        /// After `apply`, the sum of the next three.
        package var selected = 0
        /// By this run or an earlier one.
        package var replayed = 0
        /// They needed no write.
        package var present = 0
        package var review = 0
        /// Those of `present` whose results were there without them, such as a revert's without the attack.
        package var redundant = 0
        /// Those of `selected` that were stored after the trusted time.
        package var untrusted = 0
        /// The authors of the selected transactions. Beyond `authorsMax`, they are counted together.
        package var authors: [Author] = []
        package var keyspaces: [String] = []
        /// The excluded actors who have no excluded transaction.
        package var unmatched: [String] = []
        package var gaps: [LaterTransactions.Gap]
    }

    package struct Author: Codable, Sendable {
        package var actor: String
        package var transactions: Int
    }

    private enum Choice {
        case excluded, bookkeeping, leased, erased
        case selected(ArchivedTransaction, doubt: Doubt?)
    }

    /// Sets a transaction aside without asking the cluster.
    private typealias Doubt = (reason: String, isInWrongMerge: Bool)

    private static let authorsMax = 1_000

    package private(set) var summary: Summary
    /// The whole keyspaces that the plan writes to.
    package private(set) var keyspaces: [KeyspaceID] = []
    /// The honest writes that may be in the wrong patient's record. `apply` sets their transactions aside.
    package let merges: MergeReview
    private let returning: ReturningForgeries
    private var listed: ListedKeys?
    private let later: LaterTransactions
    private let exclusions: Exclusions
    private let workspace: Workspace
    /// The last honest expunge of each key, also after `until`: erased content must never come back.
    private var erasures: [KeyspaceID: [Bytes: UTCTime]] = [:]

    /// The last expunge in each keyspace, whoever made it.
    private var lastExpunges: [KeyspaceID: UTCTime] = [:]

    /// - Parameter until: nil for the last archived transaction.
    package init(
        _ later: LaterTransactions, until: UTCTime?, excluding exclusions: Exclusions,
        workspace: Workspace
    ) async throws {
        (self.later, self.exclusions, self.workspace) = (later, exclusions, workspace)
        try exclusions.requireResolved()
        if let until, until < later.start {
            throw BackupProblem(
                .refused,
                "the replay would end at \(until), before its start at \(later.start); give a later --until"
            )
        }
        merges = MergeReview(scratch: workspace.scratch)
        returning = ReturningForgeries(scratch: workspace.scratch)
        summary = Summary(
            after: later.start, until: until ?? later.start,
            gaps: later.gaps.filter { gap in until.map { gap.from < $0 } ?? true })
        var reverts = ArchivedReverts(after: later.start, excluding: exclusions)
        try await later.forEach { transaction in
            summary.until = until ?? max(summary.until, transaction.time)
            if transaction.time <= summary.until {
                reverts.take(transaction, isExcluded: isExcluded(transaction))
            }
            if transaction.changes.contains(where: {
                $0.after.isExpunge && !RetentionRecords.isShortLived($0.after.key)
            }) {
                lastExpunges[transaction.keyspace.whole] = transaction.time
            }
            guard transaction.isTrusted, !isExcluded(transaction) else { return }
            for change in transaction.changes
            where change.after.isExpunge && !change.after.isByRetention {
                erasures[transaction.keyspace.whole, default: [:]][change.after.key] =
                    transaction.time
            }
        }
        for warning in reverts.returningDamage { workspace.warn(warning) }
        if let until, later.end < until {
            workspace.warn("the archive ends at \(later.end), before \(until)")
        }
        for keyspace in later.recreated {
            workspace.warn(
                "keyspace \(keyspace) was deleted and created again; the writes to both are replayed into one"
            )
        }
        if reverts.isAnyReplayed { try await returning.find(among: later, isExcluded: isExcluded) }
        try await merges.find(
            among: later.forEach, until: summary.until, isExcluded: isExcluded,
            addingEarlier: { try await merges.addEarlier(than: later, workspace) })
        try await plan()
    }

    private func plan() async throws {
        let hasher = try RunningSHA256()
        let rules: [String] = exclusions.rules.map { rule in
            let times: String = "\(rule.from?.description ?? "") \(rule.to?.description ?? "")"
            let transaction: String = rule.revision.map { " \(rule.keyspace ?? "")@\($0)" } ?? ""
            return "\((rule.actor ?? "").debugDescription) \(times)\(transaction)\n"
        }
        try hasher.update(
            Bytes(
                "spine replay plan 1 \(summary.after) \(summary.until)\n\(rules.sorted().joined())"
                    .utf8))
        var (written, authors) = (Set<KeyspaceID>(), [String: Int]())
        var unused = Set(exclusions.rules.compactMap(\.actor))
        try await forEach { archived, choice in
            summary.transactions += 1
            switch choice {
            case .excluded:
                summary.excluded += 1
                unused.remove(archived.actor ?? "")
            case .bookkeeping: summary.bookkeeping += 1
            case .leased: summary.leased += 1
            case .erased: summary.erased += 1
            case .selected(let transaction, _):
                summary.selected += 1
                if !transaction.isTrusted { summary.untrusted += 1 }
                written.insert(transaction.keyspace.whole)
                let name = transaction.actor ?? "(none)"
                authors[
                    authors[name] != nil || authors.count < Self.authorsMax ? name : "(others)",
                    default: 0] += 1
                try hasher.update(Self.hashed(transaction))
            }
            workspace.progress("planning the replay", summary.transactions, of: later.count)
        }
        summary.unmatched = unused.sorted()
        for name in summary.unmatched {
            workspace.warn(
                "no transaction of \(name.debugDescription) is excluded; check the name and the period"
            )
        }
        summary.plan = Hex.encode(try hasher.finish())
        summary.authors = authors.sorted { ($1.value, $0.key) < ($0.value, $1.key) }
            .map { Author(actor: $0, transactions: $1) }
        keyspaces = written.sorted { $0.name < $1.name }
        summary.keyspaces = keyspaces.map(\.name)
    }

    /// Adds the selected transactions, for the plan's review.
    package func describe(in report: ImpactReport) async throws {
        try await forEach { _, choice in
            if case .selected(let transaction, let doubt) = choice {
                try report.add(
                    transaction, note: doubt?.reason, isInWrongMerge: doubt?.isInWrongMerge == true)
            }
        }
        try report.add(merges)
        try await report.lookUp(in: later, excluding: exclusions)
    }

    /// It may be called again after any failure.
    ///
    /// - Parameters:
    ///   - clients: one for each of `keyspaces`.
    ///   - review: receives the transactions that are set aside, each with its reason.
    package func apply(clients: [KeyspaceID: any RecoveryRecords], review: ImpactReport)
        async throws
    {
        let sender = try await ReplaySender(
            clients, excluding: exclusions, after: summary.after, until: summary.until,
            review: review, workspace: workspace)
        do {
            try await forEach { archived, choice in
                switch choice {
                case .selected(let transaction, nil):
                    precondition(
                        transaction.time <= summary.until
                            && keyspaces.contains(transaction.keyspace.whole)
                            && !isExcluded(transaction),
                        "\(transaction.keyspace)@\(transaction.revision) is not in the replay's plan"
                    )
                    try await sender.add(transaction)
                case .selected(let transaction, let doubt?):
                    try sender.list(transaction, doubt.reason, isInWrongMerge: doubt.isInWrongMerge)
                case .excluded: sender.leaveOut(archived)
                case .bookkeeping, .leased, .erased: return
                }
                workspace.progress(
                    "replaying transactions", sender.replayed + sender.present + sender.setAside,
                    of: summary.selected)
            }
            try await sender.finish()
        } catch {
            await sender.cancel()
            workspace.note("the replay is not finished: run this command again")
            throw error
        }
        (summary.replayed, summary.present, summary.review) = (
            sender.replayed, sender.present, sender.setAside
        )
        precondition(
            summary.replayed + summary.present + summary.review == summary.selected,
            "of \(summary.selected) transactions, \(summary.replayed) were replayed, \(summary.present) present and \(summary.review) set aside"
        )
        (summary.redundant, listed) = (sender.redundant, sender.listed)
        guard summary.review > 0 else { return }
        try review.add(merges)
        try await review.lookUp(in: later, excluding: exclusions)
    }

    /// After `apply`: every key of each transaction that was set aside.
    package func forEachSetAside(
        _ body: (KeyspaceID, _ key: Bytes, _ reason: String) throws -> Void
    ) throws {
        try listed?.forEach(body)
    }

    private func forEach(_ body: (ArchivedTransaction, Choice) async throws -> Void) async throws {
        let merged: (UInt64) throws -> String? = try merges.reasons()
        let isReturning: (UInt64) throws -> Bool = try returning.reader()
        func doubt(_ index: UInt64) throws -> Doubt? {
            if let reason = try merged(index) { return (reason, true) }
            return try isReturning(index) ? (ReturningForgeries.reason, false) : nil
        }
        var (index, directory): (UInt64, DirectoryMerge) = (0, DirectoryMerge())
        try await later.forEach { archived in
            defer { index += 1 }
            let transaction = directory.rebased(archived, isExcluded: isExcluded(archived))
            if transaction.time <= summary.until {
                try await body(transaction, choice(for: transaction, doubt: doubt(index)))
            }
        }
    }

    private func isExcluded(_ transaction: ArchivedTransaction) -> Bool {
        exclusions.excludesFromReplay(transaction)
    }

    private func choice(for transaction: ArchivedTransaction, doubt: Doubt?) -> Choice {
        guard !isExcluded(transaction) else { return .excluded }
        let keyspace = transaction.keyspace.whole
        guard keyspace != .system,
            !keyspace.isFHIR
                || !transaction.changes.allSatisfy({
                    ReplayedRecords.isDerived($0.after.key, .nhs) || $0.after.isByRetention
                })
        else { return .bookkeeping }
        guard !transaction.changes.allSatisfy(\.isLeased) else { return .leased }
        var rest = transaction
        // Where the archive is complete, only an expunge removes a version.
        if rest.lacksVersions, let expunged = lastExpunges[keyspace],
            rest.time <= min(expunged, later.complete),
            !later.gaps.contains(where: { $0.from < rest.time && rest.time <= $0.to ?? rest.time })
        {
            rest.lacksVersions = false
        }
        // A leased key ends with its lease, whether or not its deletion is replayed.
        rest.changes.removeAll { change in
            change.isLeased && change.after.content == nil
                || erasures[keyspace]?[change.after.key].map { transaction.time < $0 } == true
                    && !change.after.isExpunge
        }
        return rest.changes.isEmpty ? .erased : .selected(rest, doubt: doubt)
    }

    private static func hashed(_ transaction: ArchivedTransaction) -> Bytes {
        var writer = ByteWriter()
        writer.writeLengthPrefixed(
            Bytes(
                "\(transaction.keyspace) \(transaction.isTrusted) \(transaction.changes.count)".utf8
            ))
        for change in transaction.changes {
            // Whether an earlier deletion is known depends on the recovery point that was read.
            let before: RecordVersion? = change.before?.content == nil ? nil : change.before
            writer.writeLengthPrefixed(before.map { VersionRow.encode($0) } ?? [])
            writer.writeLengthPrefixed(VersionRow.encode(change.after))
        }
        return writer.bytes
    }
}

extension ArchivedTransaction.Change {
    /// The record belonged to a lease, both before and after.
    fileprivate var isLeased: Bool {
        let records: [Record] = [before?.content, after.content].compactMap(\.self)
        return !records.isEmpty && records.allSatisfy { $0.lease != 0 }
    }
}
