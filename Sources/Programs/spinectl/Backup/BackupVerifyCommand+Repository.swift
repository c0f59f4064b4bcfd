import ArgumentParser
import BackupRepository
import Cryptography
import Primitives
import RecordModel
import RecoveryRepository
import RecoveryRestore

extension BackupVerifyCommand {
    /// Of the newest point. `records` and `digest` are known only with an identity.
    private struct SealedKeyspace: Encodable {
        var name: String
        var revision: Int64
        var records: UInt64?
        var versions: UInt64
        var bytes: Int
        var digest: String?
        var stateDigest: String
    }

    private struct RepositoryAnswer: Encodable {
        var valid = false
        /// Of the last manifest.
        var manifestSha256: String?
        var keyspaces: [SealedKeyspace] = []
        var points = 0
        var segments = 0
        var signers: [String] = []
        var decrypted: Bool
        var problems: [String] = []
        var warnings: [String]?
    }

    func verify(_ location: RepositoryLocation) async throws {
        let (trust, workspace) = (point.trust, point.trust.workspace)
        let identities = try trust.identities(required: false)
        var answer = RepositoryAnswer(decrypted: !identities.isEmpty)
        var periods: [ClosedRange<UTCTime>] = []
        do {
            let chain = try await trust.chain(at: location, warnsOfProblems: false)
            var verifier = ChainVerifier(chain, identities: identities, workspace: workspace)
            let warnings = try await verifier.verifyAll()
            warnings.forEach(workspace.warn)
            answer.warnings = (chain.warnings + warnings).isEmpty ? nil : chain.warnings + warnings
            answer.problems =
                verifier.problems.map(\.description)
                + (verifier.problemsOmitted > 0 ? ["and \(verifier.problemsOmitted) more"] : [])
            answer.manifestSha256 = chain.entries.last?.sha256
            answer.signers = chain.signers.map(\.description)
            answer.points = chain.entries.count { $0.kind == .point }
            answer.segments = chain.entries.count - answer.points
            periods = verifier.restorable
            if let newest = chain.entries.last(where: { $0.kind == .point && $0.base == nil }) {
                answer.keyspaces = try await chain.manifest(of: newest).keyspaces.map {
                    SealedKeyspace(
                        name: $0.name, revision: $0.revision,
                        records: verifier.contents[$0.name]?.records, versions: $0.rowCount,
                        bytes: $0.packs.reduce(0) { $0 + $1.bytes },
                        digest: verifier.contents[$0.name]?.digest.description,
                        stateDigest: $0.stateDigest)
                }
            }
            if let expected = point.expectedDigest {
                _ = try chain.entry(withSHA256: "\(expected)")
            }
        } catch let problem as BackupProblem {
            answer.problems.append("\(problem)")
        }
        answer.valid = answer.problems.isEmpty
        var rows = answer.keyspaces.map {
            [
                $0.name, "\($0.revision)", $0.records.map(String.init) ?? "sealed",
                "\($0.versions)", "\($0.bytes)", $0.digest ?? "sealed",
            ]
        }
        rows.append([
            "\(answer.points.counting("point")) and \(answer.segments.counting("archive segment"))"
                + (answer.decrypted
                    ? "" : "; without --identity, only hashes and the chain were checked")
        ])
        rows += periods.map { [$0.asRestorable] }
        rows += answer.manifestSha256.map { [["manifest sha256 \($0)"]] } ?? []
        rows += answer.problems.map { ["PROBLEM \($0)"] } + [[answer.valid ? "valid" : "NOT VALID"]]
        try output.print(columns: Self.columns, rows: rows, json: answer, inSnakeCase: true)
        if !answer.valid { throw ExitCode(1) }
    }

    func verifyEtcdSnapshot() throws {
        let source = try point.etcdSource(keyspace: .default)
        let keyspaces = source.keyspaces.map {
            SealedKeyspace(
                name: $0.id.name, revision: $0.point.revision.rawValue, versions: $0.rowCount,
                bytes: 0, digest: "\($0.digest)", stateDigest: source.id)
        }
        try output.print(
            columns: ["KEYSPACE", "REVISION", "VERSIONS", "DIGEST"],
            rows: keyspaces.map { [$0.name, "\($0.revision)", "\($0.versions)", $0.digest ?? ""] }
                + [["valid"]],
            json: RepositoryAnswer(valid: true, keyspaces: keyspaces, points: 1, decrypted: true),
            inSnakeCase: true)
    }
}
