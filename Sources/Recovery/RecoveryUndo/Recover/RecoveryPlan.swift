import BackupRepository
import Cryptography
import Foundation
import Primitives
import RecordModel
import RecoveryAnalysis
import RecoveryReconciliation
import RecoveryRepository
import RecoveryRestore
import StoreAPI

/// What `spinectl recover run` does (docs/formats/recovery-plan.md). It holds no secret and no record.
package struct RecoveryPlan: Codable, Sendable {
    package typealias Method = Reconciliation.Method

    package enum Step: String, Codable, Sendable {
        case restore, revert, replay, correct, verify, release, backups, reconcile
    }

    private static let formatName = "spine-recovery-plan"

    package var format = Self.formatName
    package var formatVersion = 2
    package var created = UTCTime.now
    package var method: Method
    /// The ID of the cluster to change, in hexadecimal.
    package var cluster: String
    package var repository: String
    package var signers: [String]
    /// As `--distrust` takes them.
    package var distrusted: [String]
    package var trustedBefore: UTCTime?
    /// Of the newest trusted manifest.
    package var manifestSha256 = ""
    package var pin: String?
    package var clean: UTCTime
    /// The end of the archive.
    package var until: UTCTime
    /// The time of the archive's newest write.
    package var lastWrite: UTCTime
    package var exclusions: [Exclusions.Rule]
    package var damage: [String]
    /// The keyspaces that the replay writes to.
    package var keyspaces: [String] = []
    package var restoresUsers = false
    package var needsEncryption = false
    /// The hashes of the dry runs.
    package var revertPlan, replayPlan: String?
    /// The totals of the dry runs, as sentences.
    package var expected: [String] = []
    package var impactSha256 = ""
    /// For a cluster without backups.
    package var newRepository: String
    package var recipients: [String] = []
    package var keepSeconds: Int64 = 0
    package var warnings: [String]

    // The fields of version 2 are optional, so that a plan of version 1 keeps its hash.

    /// The credentials and approvals that the run needs, as sentences.
    package var needs: [String]?
    /// In base64url; see `clusterApprovalRequest`.
    package var backupsRequest: String?
    /// The keyspaces that the reconciliation reads.
    package var comparedKeyspaces: [String]?
    package var timeline: AuthorTimeline?
    /// The excluded expunges, which a revert cannot undo.
    package var expunges: [Incident.Expunges]?
    /// The audit entries that the operator has named, as `ACTOR@TIME`. `exclusions` has their transactions.
    package var excludedEntries: [String]?
    /// The keyspaces that were created after the clean moment, and that a restore creates again.
    package var newKeyspaces: [String]?
    /// For a revert of damage from before the cluster's own restore: the start of its backups.
    package var backupsBegin: UTCTime?
    /// The forecast of the reconciliation.
    package var account: Account?

    /// The rules that select by type or element. A plan with any has version 3, so that no earlier program runs it.
    package var corrections: [Exclusions.Rule]?

    package init(
        _ method: Method, of incident: Incident, until: UTCTime, cluster: String,
        repository: String, trust: Trust
    ) {
        (self.method, self.cluster, self.repository) = (method, cluster, repository)
        (clean, self.until, lastWrite) = (incident.clean, until, until)
        (exclusions, damage, warnings) = (
            incident.exclusions.rules.filter { $0.element == nil }, incident.damage,
            incident.warnings
        )
        let narrow: [Exclusions.Rule] = incident.exclusions.rules.filter { $0.element != nil }
        if !narrow.isEmpty { (corrections, formatVersion) = (narrow, 3) }
        signers = trust.signers.map(\.description)
        distrusted = trust.keys.distrusted.map { "\($0)@\($1)" }.sorted()
        (trustedBefore, newRepository) = (trust.trustedBefore, repository)
    }

    package init(parsing file: Bytes, named name: String) throws(BackupProblem) {
        self = try SignedDocument.decode(
            file, format: Self.formatName, versions: 1...3, named: name)
        try account?.requireSoundCounts(in: name)
    }

    /// Of the contents, whatever the file's layout and encoding.
    package func hash() throws -> String {
        let encoder = JSONEncoder()
        encoder.outputFormatting = [.sortedKeys, .withoutEscapingSlashes]
        return Hex.encode(try Crypto.sha256(Bytes(try encoder.encode(self))))
    }

    /// A period without an actor may include an honest dispensing or opt-out, so its writes still get holds.
    package var unheld: Exclusions {
        Exclusions(exclusions.filter(\.isAttributed))
    }

    /// The warnings that a revert is excluded without the writes that it undid.
    var returningDamage: [String] { warnings.filter(ArchivedReverts.isAlarm) }

    package var steps: [Step] {
        guard formatVersion > 1 else { return stepsOfVersionOne }
        let correct: [Step] = corrections == nil ? [] : [.correct]
        guard method == .revert else {
            return [.restore, .replay] + correct + [.verify, .release, .backups, .reconcile]
        }
        let revert: [Step] = exclusions.isEmpty && corrections != nil ? [] : [.revert]
        return revert + correct + [.verify, .backups, .reconcile]
    }

    /// The exclusions and the corrections.
    var rules: [Exclusions.Rule] { exclusions + (corrections ?? []) }

    /// The keyspaces of the replay for which the user needs permission from the start. A restore brings the created ones
    /// into being, and nobody can grant a permission on them before that.
    var keyspacesAtStart: [String] {
        keyspaces.filter { method == .revert || KeyspaceID(name: $0)?.isPlaced != true }
    }

    /// The other keyspaces that a restore's replay or reconciliation uses.
    var createdKeyspaces: [String] {
        guard method == .restore else { return [] }
        return Set(keyspaces + (comparedKeyspaces ?? [])).sorted().filter {
            KeyspaceID(name: $0)?.isPlaced == true
        }
    }

    /// The way back from each excluded expunge, with its command.
    ///
    /// - Parameter options: for the trust, the identities and the cluster; nil for placeholders.
    func expungeTasks(options: [String]? = nil) -> [String] {
        let trust: [String] =
            signers.flatMap { ["--signer", $0] } + distrusted.flatMap { ["--distrust", $0] }
        let options: [String] =
            options ?? trust + ["--identity", "FILE", "--endpoints", "HOST:PORT"]
        return (expunges ?? []).map { found in
            let base: String = KeyspaceID(nameOrShard: found.keyspace)?.whole.name ?? found.keyspace
            let copy: String =
                KeyspaceID(name: base)?.isFHIR == true ? "fhir-unexpunged" : "unexpunged"
            let words: [String] = [
                "backup", "restore", repository,
                "--to-time", "\(found.first.adding(microseconds: -1))",
                "--exclude", "\(found.first)..\(found.last)", "--keyspace", base, "--as", copy,
            ]
            let command: String = AdministrativeFact.command(words + options)
            return
                "a revert cannot bring back \(found.count.counting("record")) that \(found.actor ?? "an unknown author") expunged in \(base). Restore a copy with \(command), write each record's last honest version into \(base), and delete the copy"
        }
    }

    /// For people. The values are not escaped.
    package var facts: [(name: String, values: [String])] {
        let action =
            method == .restore
            ? "restore into the empty cluster or standby \(cluster), and replay the later writes that are not excluded"
            : "revert the excluded writes in the running cluster \(cluster)"
        let excluded: [String] = rules.map { rule in
            let part: String = rule.element.map { "only the changes of \($0) in " } ?? ""
            if let keyspace = rule.keyspace, let revision = rule.revision {
                let author: String = rule.actor.map { " of \($0)" } ?? ""
                return
                    "\(part)the transaction \(keyspace)@\(revision)\(author), committed at \(rule.from ?? clean)"
            }
            let whose: String =
                rule.actor.map {
                    $0.isEmpty ? "the writes without an author" : "the writes of \($0)"
                } ?? "all writes"
            return "\(part)\(whose) from \(rule.from ?? clean) to \(rule.to ?? until)"
        }
        let all: [(name: String, values: [String])] = [
            ("Action", [action]), ("Steps", [steps.map(\.rawValue).joined(separator: ", ")]),
            ("Needs", needs ?? []),
            ("Backups", [repository + (pin.map { ", pinned as \($0)" } ?? "")]),
            ("Signers", signers), ("Distrusted", distrusted),
            ("Trusted before", trustedBefore.map { ["\($0)"] } ?? []),
            ("Damage", damage.isEmpty ? ["the timeline has no outlier"] : damage),
            ("Last clean moment", ["\(clean)"]), ("Archive ends", ["\(until)"]),
            ("Excluded", excluded.isEmpty ? ["nothing: every later write is replayed"] : excluded),
            ("Excluded audit entries", excludedEntries ?? []),
            ("Keyspaces to create again", newKeyspaces ?? []),
            ("Expected", expected), ("Expected account", account?.lines ?? []),
            ("Expunges", expungeTasks()),
            (
                "New backups",
                [
                    "to \(newRepository), kept for \(spoken(Double(keepSeconds))), unless the cluster has backups enabled"
                ]
            ),
            ("Sealed to", recipients), ("Warnings", warnings),
        ]
        return all.filter { !$0.values.isEmpty }
    }
}

extension RecoveryPlan {
    /// Takes the recipients and the retention from the last clean recovery point, since an attacker may have changed
    /// them later.
    package mutating func describe(
        _ restored: RestorePlan, in chain: Chain, identities: [AgeIdentity]
    ) async throws {
        let point = try await chain.manifest(of: restored.point)
        recipients = point.recipients
        keepSeconds = max(1, Int64(point.keepUntil.seconds(since: point.created).rounded()))
        manifestSha256 = chain.entries.last?.sha256 ?? ""
        warnings += chain.warnings + chain.problems.prefix(10).map { "\($0.problem)" }
        guard method == .restore else { return }
        warnings += restored.warnings
        restoresUsers = try await restored.policy(in: chain, identities: identities) != nil
        needsEncryption = try await restored.settings(in: chain).isEncrypted
    }
}

extension Chain {
    /// A manifest's `lastWrite` also advances in an idle cluster, so the revisions decide.
    package func hasWrites(after time: UTCTime) -> Bool {
        var reached: [String: Int64] = [:]
        for entry in entries {
            for part in entry.parts where part.revisions.upperBound > reached[part.identity] ?? 0 {
                if entry.lastWrite > time { return true }
                reached[part.identity] = part.revisions.upperBound
            }
        }
        return false
    }

}
