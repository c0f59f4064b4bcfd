import BackupRepository
import Primitives
import RecoveryReconciliation
import RecoveryRepository
import RecoveryRestore
import SpineClient
import WireProtocol

/// An attacker who had the cluster's credentials also had its document bucket.
extension RecoveryRun {
    /// - Returns: the end of the step's description.
    mutating func repairDocuments() async throws -> String {
        // A restore and a replay have just verified all content.
        let repair = DocumentRepair(from: backups, on: connection)
        guard let (repaired, found) = try await repair.run(readingAll: plan.method == .revert)
        else { return "" }
        let intact: Int = Int(clamping: found.documents) - found.damagedCount
        report.counts["documents"] = intact
        return ", \(intact.counting("document")) intact"
            + (repaired > 0 ? " after \(repaired.counting("repair"))" : "")
    }

    /// From the cluster's own check, which knows nothing of the plan or of the backups' lists.
    func documentTasks() async throws -> [String] {
        let found: Spine_V1_DocumentReport? = try await connection.run(keyspace: "default") {
            guard try await $0.documentLocation() != nil else { return nil }
            return try await $0.checkDocuments(readingAll: false)
        }
        guard let found else { return [] }
        var tasks: [String] = []
        if found.damagedCount > 0 {
            let names: [String] = found.damaged.prefix(20).map { "\($0.base)/\($0.resource)" }
            tasks.append(
                "\(found.damagedCount.counting("document")) missing or altered (\(names.joined(separator: ", "))): try `spinectl documents repair` with each copy of the backups, and have the rest sent again"
            )
        }
        if let omission = found.omission { tasks.append(omission) }
        if found.otherClusters > 0 {
            tasks.append(
                "once the old cluster is gone for good, run `spinectl documents adopt`, so that unused documents are deleted again"
            )
        }
        return tasks
    }
}
