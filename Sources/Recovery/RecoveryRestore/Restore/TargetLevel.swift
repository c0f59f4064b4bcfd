import BackupRepository
import FHIRSearch
import Primitives
import RecordModel
import SpineClient
import Synchronization

/// Keeps FHIR resources that were written at cluster level 6 out of a cluster at level 5.
///
/// They lack the record terms by which a member of release 0.5.0 answers queries and guards conditional writes.
package final class TargetLevel: Sendable {
    private let target: SpineClient
    /// A level never falls.
    private let wasSix = Atomic<Bool>(false)

    package init(of target: SpineClient) { self.target = target }

    /// - Parameter rows: version rows of a FHIR base.
    package func admit(_ rows: Bytes) async throws {
        guard !wasSix.load(ordering: .relaxed), try RecordTerms.lackEarlier(inRows: rows),
            try await !isSix()
        else { return }
        throw BackupProblem(
            .refused,
            "the source has FHIR resources that need cluster level 6, and the target is at level 5; "
                + "finish its upgrade (spinectl upgrade status), and run this command again")
    }

    /// Below level 6, it reads every FHIR base of the source.
    func admit(_ source: any RestoreSource) async throws {
        let bases: [RestoredKeyspace] = source.keyspaces.filter { $0.id.isFHIR && $0.rowCount > 0 }
        guard !bases.isEmpty, try await !isSix() else { return }
        for base in bases {
            let stream: any RowStream = try source.rows(of: base.id, skippingThrough: nil)
            while let rows: Bytes = try await stream.next() { try await admit(rows) }
        }
    }

    private func isSix() async throws -> Bool {
        let isSix: Bool = try await target.upgradeStatus().level >= ClusterLevel.six.rawValue
        if isSix { wasSix.store(true, ordering: .relaxed) }
        return isSix
    }
}
