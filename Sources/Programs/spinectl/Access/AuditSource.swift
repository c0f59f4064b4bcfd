import AccessModel
import ArgumentParser
import AuditTrail
import BackupRepository
import Cryptography
import ObjectStorage
import Primitives
import RecoveryRepository
import SpineClient
import SwiftProtobuf
import WireProtocol

/// Where `audit verify` and `audit search` read the log: the cluster, or its copy in a backup repository.
struct AuditSource: ParsableArguments {
    @OptionGroup var access: AccessOptions
    @Option(
        help: ArgumentHelp(
            "Read the copy in this backup repository instead of the cluster.", valueName: "url"))
    var repository: String?
    @Option(
        help: ArgumentHelp(
            "With --repository: a file of age identities. Repeatable.", valueName: "file"))
    var identity: [String] = []
    @Option(help: "With --repository: which cluster's log, if it holds several.")
    var log: String?
    @OptionGroup var signer: SignerOptions
    @OptionGroup var distrust: DistrustOptions
    @Option(
        help: ArgumentHelp(
            "A checkpoint that the log must contain, from `audit status` or an earlier verify. Repeatable.",
            valueName: "sequence:hash"))
    var checkpoint: [String] = []

    func validate() throws {
        guard repository != nil || identity.isEmpty && log == nil else {
            throw ValidationError("--identity and --log need --repository")
        }
    }

    /// These options are checked against the whole log.
    var needsWholeLog: Bool { !checkpoint.isEmpty || !distrust.distrust.isEmpty }

    /// Passes on each authentic block.
    ///
    /// - Parameter selection: nil reads and verifies the whole log.
    /// - Parameter warns: false for a further pass.
    func read(
        _ selection: AuditSelection?, warns: Bool = true, _ visit: @escaping AuditReading.Visitor
    ) async throws
        -> AuditReading
    {
        let store = try repository.map {
            try RepositoryLocation(parsing: $0).open(reportingTo: complain)
        }
        var signers = try signer.signers()
        if let store {
            signers = try await Trust(signers: signers, distrusted: try distrust.times())
                .auditSigners(in: store) { if warns { complain("warning: \(escaped($0))") } }
        }
        var verifier = AuditVerifier(
            signers: signers, distrusted: try distrust.times(),
            mayStartAnywhere: repository != nil)
        for reference in checkpoint where !verifier.expect(reference: reference) {
            throw ValidationError(
                "--checkpoint is a sequence number, a colon and 64 hexadecimal digits")
        }
        var reading = AuditReading(verifier, selecting: selection, visit: visit)
        if let store {
            var copy = try await copy(in: store)
            try await reading.read(copy: &copy)
            guard !copy.hasWrongKey else {
                throw BackupProblem(
                    .wrongKey, "wrong key: the audit log is not sealed to any of the identities")
            }
        } else {
            try await access.connection.run(keyspace: "default") {
                try await reading.read(cluster: $0.readAudit)
            }
        }
        for warning in reading.warnings where warns { complain("warning: \(escaped(warning))") }
        return reading
    }

    private func copy(in store: any ObjectStore) async throws -> AuditCopy {
        let identities: [AgeIdentity] = try TrustOptions.identities(in: identity)
        let logs = try await AuditObject.list(in: store)
        guard let objects = log.map({ logs[$0] }) ?? (logs.count == 1 ? logs.first?.value : nil)
        else {
            throw BackupProblem(
                .refused,
                logs.isEmpty
                    ? "\(store) holds no audit log"
                    : "choose a log with --log; \(store) holds "
                        + logs.keys.sorted().map(escaped).joined(separator: ", "))
        }
        return AuditCopy(objects, in: store, identities: identities)
    }
}

extension SpineClient {
    func readAudit(_ request: Spine_V1_ReadAuditRequest) async throws(SpineError)
        -> Spine_V1_ReadAuditResponse
    {
        try await readAccess(MethodPath.Access.readAudit, request, Spine_V1_ReadAuditResponse.self)
    }
}
