import AccessModel
import BackupRepository
import Cryptography
import Foundation
import ObjectStorage
import Primitives
import RecordModel
import RecoveryRepository
import RecoveryRestore
import SpineClient
import StoreAPI

/// Restores a repository into a disposable node, checks the result, and reports on it. A failed check does not end the
/// drill, unless later ones depend on it.
package final class Drill {
    package struct Settings: Sendable {
        package var target = RestoreTarget.latest
        package var base: UInt64?
        package var trust = Trust()
        package var identities: [AgeIdentity]
        /// The path or name of `spined`.
        package var server: String
        package var rtoSeconds = 0.0
        package var rpoSeconds = 0.0
        /// When the cluster was damaged or lost; nil for the start of the drill.
        package var incident: UTCTime?
        /// Restore online, and open these keyspaces first.
        package var first: KeyspaceSelection?

        package init(identities: [AgeIdentity], server: String) {
            self.identities = identities
            self.server = server
        }
    }

    let store: any ObjectStore
    let settings: Settings
    let workspace: Workspace
    var report: DrillReport

    package init(_ store: any ObjectStore, _ settings: Settings, workspace: Workspace) {
        self.store = store
        self.settings = settings
        self.workspace = workspace
        report = DrillReport(
            started: .now, repository: store.description,
            trustedBefore: settings.trust.trustedBefore,
            rto: .init(targetSeconds: settings.rtoSeconds),
            rpo: .init(targetSeconds: settings.rpoSeconds))
    }

    func record(_ name: String, _ status: DrillReport.Status, principle: Int, _ detail: String) {
        report.checks.append(
            DrillReport.Check(name: name, status: status, detail: detail, principle: principle))
    }

    /// Records an error as the check's failure.
    func attempt<Value>(_ name: String, principle: Int, _ body: () async throws -> Value)
        async throws -> Value?
    {
        do {
            return try await body()
        } catch {
            try Task.checkCancellation()
            record(name, .fail, principle: principle, "\(error)")
            return nil
        }
    }

    /// From the point that is restored to the end of the archive. `backup verify` checks older backups.
    var period: Chain.Period? {
        guard settings.base == nil else { return nil }
        return settings.target.period.map { Chain.Period(from: $0.from, to: nil) }
    }

    /// Throws only if the task is cancelled.
    package func run() async throws -> DrillReport {
        let began = ContinuousClock.now
        let chain = try await attempt("Chain", principle: 3) {
            try await Chain.read(store, for: period, trust: settings.trust, workspace: workspace)
        }
        if let chain {
            // The restore comes first, so that the other checks do not count towards its time.
            let plan = try await attempt("Restore", principle: 2) {
                let plan = try await RestorePlan(
                    settings.target, in: chain, base: settings.base, identities: settings.identities
                )
                try await restore(plan, chain, began: began)
                return plan
            }
            if let plan { judgeObjectives(plan, chain) }
            _ = try await attempt("Chain", principle: 3) { try await checkChain(chain) }
            _ = try await attempt("Locks", principle: 1) { try await checkLocks(chain) }
            if let plan {
                _ = try await attempt("Documents", principle: 3) {
                    try await checkDocuments(plan, chain)
                }
                _ = try await attempt("Damaged copy", principle: 3) {
                    try await checkDamagedCopy(plan, chain)
                }
                _ = try await attempt("Timeline", principle: 5) {
                    try await readTimeline(plan, chain)
                }
            }
        }
        report.passed = !report.checks.contains { $0.status == .fail }
        return report
    }

    private func restore(_ plan: RestorePlan, _ chain: Chain, began: ContinuousClock.Instant)
        async throws
    {
        report.sourceCluster = "\(ClusterID(plan.point.cluster))"
        report.manifests = [plan.point.sha256] + (plan.segments.last.map { [$0.sha256] } ?? [])
        report.restoredTo = plan.time
        let source = HeldSource(
            try await ChainSource(
                plan, in: chain, identities: settings.identities, workspace: workspace))
        record(
            "Keys", .pass, principle: 4,
            "The offline identity opens the backups, which are sealed with age.")
        try await workspace.withDirectory { directory in
            let root = try Administrator(password: Hex.encode(try Crypto.randomBytes(32)))
            let key = try EphemeralKey()
            if settings.first == nil {
                try await OfflineRestore(source, administrator: root, workspace: workspace).run(
                    into: ["\(directory)/data"], encryption: try key.settings())
            }
            let node = try DisposableNode(
                program: settings.server, dataDirectory: "\(directory)/data", key: key,
                log: "\(directory)/log", credentials: root.credentials)
            defer { node.stop() }
            var opened: ContinuousClock.Instant?
            if let first = settings.first {
                try await node.waitUntilServing(isSecured: false)
                opened = try await restoreOnline(source, first, into: node, as: root)
            }
            try await node.waitUntilServing()
            func seconds(_ end: ContinuousClock.Instant) -> Double {
                ((end - began) / .milliseconds(1)).rounded() / 1_000
            }
            report.rto.achievedSeconds = seconds(.now)
            if let opened, let name = settings.first?.keyspaces.first?.name {
                report.firstService = .init(keyspace: name, achievedSeconds: seconds(opened))
            }
            record(
                "Restore", .pass, principle: 2,
                "Point \(plan.point.sequence) and \(plan.segments.count) archive segments were restored without the source cluster."
            )
            try await inspect(node, restoredFrom: source)
        }
    }

    /// - Returns: when the first keyspace opened.
    private func restoreOnline(
        _ source: any RestoreSource, _ first: KeyspaceSelection, into node: DisposableNode,
        as root: Administrator
    ) async throws -> ContinuousClock.Instant? {
        try await using(node, .default, isSecured: false) { client in
            try await using(node, .default) { asRoot in
                let restore = OnlineRestore(
                    source, named: store.description, client: client, root: (root, asRoot),
                    discardsInterrupted: false, first: first, workspace: workspace)
                _ = try await restore.run(timeout: .seconds(60))
                return restore.firstService
            }
        }
    }

    private func judgeObjectives(_ plan: RestorePlan, _ chain: Chain) {
        // Without an incident, the question is what losing the cluster now would cost.
        let reached =
            settings.incident == nil ? chain.spans.map(\.end).max() ?? plan.time : plan.time
        let lost = max(0, (settings.incident ?? report.started).seconds(since: reached))
        report.rpo.achievedSeconds = (lost * 1_000).rounded() / 1_000
        let achieved = report.rto.achievedSeconds ?? .infinity
        record(
            "RTO", achieved <= settings.rtoSeconds ? .pass : .fail, principle: 2,
            (report.firstService.map {
                "Keyspace \($0.keyspace) served first, after \(spoken($0.achievedSeconds)). "
            } ?? "")
                + "All keyspaces served \(spoken(achieved)) after the drill began; the target is \(spoken(settings.rtoSeconds))."
        )
        record(
            "RPO", lost <= settings.rpoSeconds ? .pass : .fail, principle: 3,
            (settings.incident == nil
                ? "The archive ends \(spoken(lost)) before the drill"
                : "The restored state is \(spoken(lost)) older than the incident")
                + "; the target is \(spoken(settings.rpoSeconds)).")
    }
}

/// Adds a hold at each history floor, so that retention removes nothing before the digests are compared.
private final class HeldSource: RestoreSource {
    private let source: any RestoreSource

    init(_ source: any RestoreSource) { self.source = source }

    var id: String { source.id }
    var cluster: ClusterID? { source.cluster }
    /// Only the time zone, which the point's index needs. A base URL would make the disposable node link to the
    /// production cluster, and any settings would close a built-in keyspace that the backup lacks.
    var settings: ClusterSettings? {
        guard let stated = source.settings, stated.chosen.contains(.timeZone),
            source.keyspaces.count(where: { !$0.id.isPlaced && !$0.isClosed }) == 2
        else { return nil }
        var settings = ClusterSettings()
        settings.values[.timeZone] = stated[.timeZone]
        return settings
    }

    /// Without the limits, which would throttle the checks.
    var policy: Policy? {
        var policy = source.policy
        policy?.limits = [:]
        return policy
    }

    var keyspaces: [RestoredKeyspace] {
        let expiry = UTCTime(microseconds: .max).microseconds
        return source.keyspaces.map { keyspace in
            var held = keyspace
            held.metadata.holds = [
                RetentionHold(name: Bytes("drill".utf8), revision: .initial, expiry: expiry)
            ]
            // Leases would expire during the checks, and their keys with them.
            held.metadata.leases = []
            return held
        }
    }

    func rows(of keyspace: KeyspaceID, skippingThrough key: Bytes?) throws -> any RowStream {
        try source.rows(of: keyspace, skippingThrough: key)
    }
}
