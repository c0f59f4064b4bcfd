import AccessModel
import AuditTrail
import BackupRepository
import Cryptography
import Primitives
import RecordModel
import RecoveryRepository
import SpineClient
import SwiftProtobuf
import WireProtocol

extension Exclusions {
    /// Looks up what an operator has given. Call it once: a stored plan's rules are resolved already.
    ///
    /// Each transaction and audit entry becomes rules with the author and the commit time. An actor's period also gets
    /// the transactions whose audit entries lie in it, unless that end of the period is itself a commit time.
    ///
    /// - Parameter cluster: its audit log is read as well as the repository's copy, which may lag.
    package func resolved(
        in chain: Chain, reader: LaterReader, cluster: SpineClient? = nil,
        workspace: Workspace
    ) async throws -> Exclusions {
        let resolver = ExclusionResolver(self, workspace: workspace)
        guard let start = resolver.start(in: chain) else {
            try requireResolved()
            return self
        }
        let later: LaterTransactions
        do {
            later = try await reader.transactions(after: start, in: chain, warnsOfGaps: false)
        } catch let problem as BackupProblem
            where problem.kind != .wrongKey && (try? requireResolved()) != nil
        {
            workspace.warn("the excluded periods were not compared with the audit log: \(problem)")
            return self
        }
        return try await resolver.resolve(among: later.forEach) { filter, visit in
            try await Self.searchAudit(filter, chain, reader.identities, cluster, visit)
        }
    }

    /// Passes on the authentic entries, and then throws if some of the log could not be read.
    private static func searchAudit(
        _ filter: AuditFilter, _ chain: Chain, _ identities: [AgeIdentity], _ cluster: SpineClient?,
        _ visit: @escaping (AuditEntry) -> Void
    ) async throws {
        let signers: [Signer] = try await chain.trust.auditSigners(in: chain.store) { _ in }
        func makeReading() throws -> AuditReading {
            AuditReading(
                AuditVerifier(
                    signers: signers, distrusted: chain.trust.keys.distrusted,
                    mayStartAnywhere: true), selecting: try AuditSelection(filter)
            ) { _, entries in
                entries.filter(filter.matches).forEach(visit)
                return true
            }
        }
        var problems: [AuditVerifier.Problem] = []
        for objects in try await AuditObject.list(in: chain.store).values {
            var copy = AuditCopy(objects, in: chain.store, identities: identities)
            var reading: AuditReading = try makeReading()
            try await reading.read(copy: &copy)
            problems += reading.problems
        }
        if let cluster {
            var reading: AuditReading = try makeReading()
            try await reading.read(cluster: {
                try await cluster.readAccess(
                    MethodPath.Access.readAudit, $0, Spine_V1_ReadAuditResponse.self)
            })
            problems += reading.problems
        }
        if let first = problems.first { throw BackupProblem(.malformed, first.description) }
    }
}
