import BackupRepository
import ObjectStorage
import OperatorTools
import Primitives
import RecordModel
import RecoveryRepository
import SpineClient
import Synchronization
import Threading
import Transfers

/// The target of a FHIR base's mirror. Before it takes rows, it checks their cluster level, and copies their documents from the source's bucket to its own.
package final class MirroredDocuments: TransferParty, Sendable {
    private struct Buckets: Sendable {
        var source: DocumentBucket
        var target: DocumentBucket
        var areTheSame: Bool
        var opened = ContinuousClock.now
    }

    /// After it, the settings are read again and the recovery mark is renewed.
    private static let refreshInterval: Duration = .seconds(3_600)

    private let source: SpineClient
    private let target: SpineClient
    private let level: TargetLevel
    private let workspace: Workspace
    private let buckets = Mutex<Buckets?>(nil)

    package init(from source: SpineClient, to target: SpineClient, workspace: Workspace) {
        (self.source, self.target, self.workspace) = (source, target, workspace)
        level = TargetLevel(of: target)
    }

    package func call(_ request: TransferRequest) throws -> TransferPage {
        if case .apply(let command) = request, case .copy(let rows, _, _) = command.step {
            try waitFor { try await self.level.admit(rows) }
            let uses: [DocumentUse] = try DocumentUse.all(inRows: rows[...])
            if !uses.isEmpty { try waitFor { try await self.copy(uses) } }
        }
        return try SpineParty(target, isSource: false).call(request)
    }

    private func copy(_ uses: [DocumentUse]) async throws {
        let buckets: Buckets = try await open()
        var seen: Set<DocumentObject> = []
        for use in uses where !buckets.areTheSame && seen.insert(use.object).inserted {
            guard try await buckets.target.damage(of: use.object, readsContent: true) != nil else {
                continue
            }
            var number = 0
            do {
                try await buckets.source.verify(use.object) { part in
                    try await buckets.target.write(
                        part, to: use.object.id, part: number, replacing: true)
                    number += 1
                }
            } catch let damage as DocumentDamage {
                throw BackupProblem(
                    .missing,
                    "the source's document of \(use.resource) is damaged: \(damage); run `spinectl documents repair` there, or expunge the resource, and start the mirror again"
                )
            }
        }
    }

    private func open() async throws -> Buckets {
        if let known = buckets.withLock({ $0 }), .now - known.opened < Self.refreshInterval {
            return known
        }
        let from: DocumentLocation? = try await SpineParty.naming(isSource: true) {
            try await source.documentLocation()
        }
        let to: DocumentLocation? = try await SpineParty.naming(isSource: false) {
            try await target.documentLocation()
        }
        guard let from, let to else {
            throw BackupProblem(
                .refused,
                "the base has documents, and the \(from == nil ? "source" : "target") has no bucket; name one with `spinectl settings set document-bucket`, and start the mirror again"
            )
        }
        let opened = Buckets(
            source: try from.open(workspace), target: try to.open(workspace), areTheSame: from == to
        )
        try await opened.target.placeRecoveryMark()
        buckets.withLock { $0 = opened }
        return opened
    }
}
