import BackupRepository
import Cryptography
import ObjectStorage

/// A repository, with the keys that verify and open it.
package struct BackupReader {
    package let location: RepositoryLocation
    package let trust: Trust
    package let identities: [AgeIdentity]
    package let workspace: Workspace

    package init(
        _ location: RepositoryLocation, trust: Trust, identities: [AgeIdentity],
        workspace: Workspace
    ) {
        (self.location, self.trust) = (location, trust)
        (self.identities, self.workspace) = (identities, workspace)
    }

    /// Reads the chain and reports its warnings.
    ///
    /// - Parameters:
    ///   - period: nil for the whole chain.
    ///   - warnsOfProblems: false for a caller that lists them itself.
    package func chain(for period: Chain.Period?, warnsOfProblems: Bool = true) async throws
        -> Chain
    {
        let chain = try await Chain.read(
            try location.open(reportingTo: workspace.warn), for: period, trust: trust,
            workspace: workspace)
        chain.warnings.forEach(workspace.warn)
        for (_, problem) in chain.problems.prefix(warnsOfProblems ? 10 : 0)
        where problem.kind != .fork {
            workspace.warn("\(problem)")
        }
        return chain
    }
}
