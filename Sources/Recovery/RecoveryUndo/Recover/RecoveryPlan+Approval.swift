import AccessModel
import BackupRepository
import Cryptography
import Primitives
import SwiftProtobuf
import WireProtocol

extension Approval {
    package init(of request: ApprovalRequest, until expiry: UTCTime, signedWith key: SigningKey)
        throws
    {
        self.init(
            requestDigest: try Crypto.sha256(request.encoded), expiry: expiry,
            nonce: try Crypto.randomBytes(Self.nonceBytes), signer: "\(key.signer)")
        signature = try key.signature(of: signedBytes)
    }

    /// nil if the file is damaged. The signature is not checked.
    init?(file: Bytes) {
        guard let text = try? KeyText.decoded(file).filter({ !$0.isWhitespace }),
            let bytes = Base64.url.decode(leniently: text),
            let approval = try? Approval(decoding: bytes)
        else { return nil }
        self = approval
    }
}

extension RecoveryPlan {
    /// No RPC has this operation's name, so a cluster accepts the approval for nothing.
    package func approvalRequest() throws -> ApprovalRequest {
        let hash = try hash()
        return ApprovalRequest(
            cluster: UInt64(cluster, radix: 16) ?? 0, actor: "", operation: "spinectl recover",
            keyspace: "",
            summary: "\(method) by plan \(hash)", contentDigest: Hex.decode(hash) ?? [])
    }

    private static var enableOperation: String {
        String(MethodPath.Backup.enable.split(separator: ".").last ?? "")
    }

    /// Builds the request as the cluster will. Asking for it would enable backups if an approval were waiting.
    mutating func requestBackups(as user: String) throws {
        let settings: Spine_V1_BackupSettings = try backupSettings()
        let summary: String = settings.textFormatString().split(separator: "\n")
            .map { $0.drop { $0 == " " } }.joined(separator: " ")
        let request = ApprovalRequest(
            cluster: UInt64(cluster, radix: 16) ?? 0, actor: user, operation: Self.enableOperation,
            keyspace: "all", summary: summary,
            contentDigest: try Crypto.sha256(try settings.serializedBytes() as Bytes))
        backupsRequest = Base64.url.encode(request.encoded)
    }

    /// The cluster's own request to enable the new backups, if its two-person rule applies.
    ///
    /// - Throws: if it asks for anything else, so that a plan cannot obtain the approval of another operation.
    package func clusterApprovalRequest() throws -> ApprovalRequest? {
        guard let backupsRequest else { return nil }
        let content: Bytes = try backupSettings().serializedBytes()
        guard let bytes = Base64.url.decode(leniently: backupsRequest),
            let request = try? ApprovalRequest(decoding: bytes),
            request.operation == Self.enableOperation,
            request.cluster == UInt64(cluster, radix: 16),
            request.contentDigest == (try Crypto.sha256(content))
        else {
            throw BackupProblem(
                .altered,
                "the plan's backupsRequest is not the request to enable its new backups; make the plan again"
            )
        }
        return request
    }

    /// - Parameter start: of the first run, so that a recovery can outlast its approval.
    /// - Returns: the approver.
    package func check(approval file: Bytes, by approvers: [Signer], start: UTCTime) throws
        -> Signer
    {
        do { _ = try KeyText.decoded(file) } catch {
            throw BackupProblem(.altered, "the approval cannot be read: \(error)")
        }
        guard let approval = Approval(file: file),
            let signer = Signer(parsing: approval.signer),
            signer.signed(approval.signedBytes, with: approval.signature)
        else {
            throw BackupProblem(
                .altered, "the approval is incomplete or damaged; have the plan approved again")
        }
        guard approvers.contains(signer) else {
            throw BackupProblem(
                .unknownSigner, "the approval is signed by \(signer), which is not an --approver")
        }
        guard approval.requestDigest == (try Crypto.sha256(try approvalRequest().encoded)) else {
            throw BackupProblem(
                .altered, "the plan has changed since it was approved; nothing was done")
        }
        guard start <= approval.expiry else {
            throw BackupProblem(
                .refused,
                "the approval expired at \(approval.expiry.wholeSeconds); have the plan approved again"
            )
        }
        return signer
    }
}
