import Cryptography
import Primitives

/// The backup key's statement of which key signs the cluster's audit log, so that a reader needs only one signer.
package struct AuditEndorsement: Codable, Sendable {
    /// Beside the log, so that every release copies it. Readers of the log skip names that end in `.json`.
    package static let prefix = "audit/signer-"
    private static let formatName = "spine-audit-signer"

    private var format = formatName
    private var formatVersion = 1
    private var auditSigner: String

    /// There is one for each pair of keys and day, so that one stays locked for as long as the log.
    package static func key(of audit: Signer, by backup: Signer, at time: UTCTime) -> String {
        "\(prefix)\(time.description.prefix(10))-\(backup.description.suffix(8))-\(audit.description.suffix(8)).json"
    }

    package static func file(of audit: Signer, by backup: SigningKey) async throws -> Bytes {
        try await SignedDocument(signing: Self(auditSigner: "\(audit)"), with: backup.signing).bytes
    }

    package static func signers(in file: Bytes, named object: String) throws(BackupProblem) -> (
        backup: Signer, audit: Signer
    ) {
        let document = try SignedDocument(verifying: file, named: object)
        let content: Self = try SignedDocument.decode(
            document.content, format: formatName, versions: 1...1, named: object)
        guard let audit = Signer(parsing: content.auditSigner) else {
            throw BackupProblem(.malformed, object: object, "does not name a key")
        }
        return (document.signer, audit)
    }
}
