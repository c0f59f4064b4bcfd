import BackupRepository
import Cryptography
import ObjectStorage
import Primitives
import RecordModel
import RecoveryAnalysis
import RecoveryRepository
import RecoveryRestore
import SpineClient
import WireProtocol

/// Gives a running cluster's bucket documents from the backups.
package struct DocumentRepair {
    private let backups: BackupReader
    private let cluster: any ClusterAccess

    private var workspace: Workspace { backups.workspace }

    package init(from backups: BackupReader, on cluster: any ClusterAccess) {
        (self.backups, self.cluster) = (backups, cluster)
    }

    /// Replaces the objects that a check finds missing or altered.
    ///
    /// - Parameter readingAll: false finds an altered object only if an earlier check has, or its size is wrong.
    /// - Returns: the last check; nil if the cluster has no bucket.
    package func run(readingAll: Bool) async throws -> (
        repaired: Int, report: Spine_V1_DocumentReport
    )? {
        guard let location = try await location() else { return nil }
        func open() async throws -> DocumentRestore {
            DocumentRestore(
                from: try await backups.chain(for: nil), identities: backups.identities,
                into: try location.open(workspace), workspace: workspace)
        }
        // A check of a large bucket takes days, for which known damage must not wait.
        var report = try await cluster.run(keyspace: "default") { try await $0.documentReport() }
        var early = 0
        if !report.damaged.isEmpty {
            var restore: DocumentRestore = try await open()
            _ = try await restore.copy(Self.damaged(in: report))
            early = restore.copied
        }
        report = try await check(readingAll: readingAll)
        let found: Int = report.damagedCount
        guard found > 0 else { return (early, report) }
        var restore: DocumentRestore = try await open()
        let chain: Chain = restore.chain
        if report.damagedCount > report.damaged.count,
            let point = chain.entries.last(where: { $0.kind == .point && $0.base == nil })
        {
            // The report lists too few, and nearly all are in the last full point or after it.
            let first: UInt64 = point.archiveFrom ?? point.sequence
            _ = try await restore.copyAll(
                in: chain.entries.filter { $0.sequence >= first }, of: nil)
            report = try await check(readingAll: false)
        }
        while report.damagedCount > 0 {
            let uses: [DocumentUse] = Self.damaged(in: report)
            _ = try await restore.copy(uses)
            let before: Int = report.damagedCount
            report = try await check(readingAll: false)
            if report.damagedCount >= before || before == uses.count { break }
        }
        return (early + max(0, found - report.damagedCount), report)
    }

    private static func damaged(in report: Spine_V1_DocumentReport) -> [DocumentUse] {
        report.damaged.compactMap { damaged in
            DocumentObject(termValue: Bytes(damaged.object)).map {
                DocumentUse($0, key: Bytes(damaged.resource.utf8))
            }
        }
    }

    /// Before a replay or a revert writes versions that need these documents.
    ///
    /// - Returns: keep it until they are written.
    func provide(_ uses: [DocumentUse], from chain: Chain) async throws -> StandingMark? {
        guard !uses.isEmpty else { return nil }
        guard let location = try await location() else {
            throw BackupProblem(
                .refused,
                "the versions to write have documents, and the cluster has no bucket; name one with `spinectl settings set document-bucket`"
            )
        }
        let bucket: DocumentBucket = try location.open(workspace)
        let mark = try await StandingMark(in: bucket, workspace)
        var restore = DocumentRestore(
            from: chain, identities: backups.identities, into: bucket, workspace: workspace)
        let lacking: [DocumentUse] = try await restore.copy(uses)
        guard !lacking.isEmpty else { return mark }
        workspace.warn(
            "neither the bucket nor a backup has the documents of \(lacking.resources); reading them will fail"
        )
        return mark
    }

    func provide(for plan: RevertPlan, from chain: Chain) async throws -> StandingMark? {
        guard chain.entries.contains(where: { $0.documents > 0 }) else { return nil }
        var uses: [DocumentUse] = []
        try await plan.forEach { step in
            guard step.action == .restore, step.keyspace.isFHIR, let earlier = step.earlier else {
                return
            }
            uses += DocumentUse.all(of: earlier)
        }
        return try await provide(uses, from: chain)
    }

    func provide(for later: LaterTransactions, until: UTCTime?, excluding exclusions: Exclusions)
        async throws -> StandingMark?
    {
        var uses: [DocumentUse] = []
        try await later.forEach { transaction in
            guard transaction.keyspace.isFHIR, transaction.time <= until ?? transaction.time,
                !exclusions.excludesFromReplay(transaction)
            else { return }
            for change in transaction.changes {
                if case .put(let record) = change.after.kind { uses += DocumentUse.all(of: record) }
            }
        }
        return try await provide(uses, from: later.origin.chain)
    }

    private func location() async throws -> DocumentLocation? {
        try await cluster.run(keyspace: "default") { try await $0.documentLocation() }
    }

    private func check(readingAll: Bool) async throws -> Spine_V1_DocumentReport {
        try await cluster.run(keyspace: "default") {
            try await $0.checkDocuments(readingAll: readingAll)
        }
    }
}
