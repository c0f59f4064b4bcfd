import ArgumentParser
import RecordModel
import SnapshotArchive

/// Needs no cluster. Reads every byte of DIR; prints what it holds, or each thing that is wrong
/// with it, and then exits with 1.
struct BackupVerifyCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "verify",
        abstract: "Verify a recovery point or a repository, offline.",
        examples: [
            "spinectl backup verify dir",
            #"""
            spinectl backup verify s3://backups/prod --identity identity.txt \
            --signer signer.txt
            """#,
        ])

    @OptionGroup var output: OutputOptions
    @OptionGroup var point: RecoveryPointOptions

    private struct Keyspace: Encodable {
        var name: String
        var revision: Int64
        var records: UInt64
        var versions: UInt64
        var bytes: UInt64
        var digest: String
    }

    private struct Answer: Encodable {
        var valid: Bool
        var manifestSha256: String?
        var keyspaces: [Keyspace]
        var problems: [String]
        /// Left out if there are none.
        var warnings: [String]?
    }

    static let columns = ["KEYSPACE", "REVISION", "RECORDS", "VERSIONS", "BYTES", "DIGEST"]

    func run() async throws {
        try await reportingFailures {
            switch try point.kind() {
            case .repository(let location): try await verify(location)
            case .clearText: try verifyClearText()
            case .etcdSnapshot: try verifyEtcdSnapshot()
            }
        }
    }

    private func verifyClearText() throws {
        let report = point.verify(for: .audit)
        let keyspaces = report.keyspaces.map {
            Keyspace(
                name: $0.name, revision: $0.revision.rawValue, records: $0.records,
                versions: $0.versions, bytes: $0.bytes, digest: "\($0.digest)")
        }
        var problems = report.problems.map { "\($0)" }
        if report.problemsOmitted > 0 { problems.append("and \(report.problemsOmitted) more") }
        let digest = report.manifestDigest.map { "\($0)" }
        var rows = keyspaces.map {
            [
                $0.name, "\($0.revision)", "\($0.records)", "\($0.versions)", "\($0.bytes)",
                $0.digest,
            ]
        }
        if let digest { rows.append(["manifest sha256 \(digest)"]) }
        rows += problems.map { ["PROBLEM \($0)"] }
        rows.append([report.isValid ? "valid" : "NOT VALID"])
        try output.print(
            columns: Self.columns, rows: rows,
            json: Answer(
                valid: report.isValid, manifestSha256: digest, keyspaces: keyspaces,
                problems: problems, warnings: report.warnings.isEmpty ? nil : report.warnings),
            inSnakeCase: true)
        if !report.isValid, report.problemsOmitted == 0,
            report.problems.allSatisfy({ $0.kind == .unexpected })
        {
            complain(
                "the recovery point itself is intact; `backup restore` ignores additional files")
        }
        if !report.isValid { throw ExitCode(1) }
    }
}
