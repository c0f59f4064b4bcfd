import AccessModel
import BackupRepository
import Foundation
import Primitives
import RecoveryRepository
import RecoveryRestore
import SpineClient
import SwiftProtobuf
import WireProtocol

/// The credentials and approvals that a recovery needs.
extension RecoveryTarget {
    enum Login: Equatable {
        case notNeeded, accepted
        /// nil if the operator gave no credentials.
        case rejected(user: String?)
    }

    /// Tries the operator's own credentials.
    func login() async throws -> Login {
        try await ask { client -> Login in
            do throws(SpineError) {
                guard try await client.isAuthenticationEnabled() == true else { return .notNeeded }
                _ = try await client.ownPolicy()
                return .accepted
            } catch {
                guard error.cause == .authenticationFailed || error.cause == .userMissing else {
                    throw error
                }
                return .rejected(user: client.userName)
            }
        }
    }

    /// Logs in as root if an interrupted restore has set that password, or else as the operator.
    ///
    /// - Parameter root: the administrator that a restore creates in a cluster without authentication.
    /// - Returns: whether authentication is on, and `root` if the restore is to use it.
    func logIn(root: Administrator?) async throws -> (isSecured: Bool, root: Administrator?) {
        let own: Login = try await login()
        guard own != .notNeeded else { return (false, root) }
        if let root, try await accepts(root) {
            connection.logIn(with: root.credentials)
            return (true, root)
        }
        let unused =
            "authentication is already on in this cluster, and user root does not have the password of --admin-password-file"
        guard case .rejected(let user) = own else {
            if root != nil {
                workspace.warn("\(unused); that file is not used, and root keeps its password")
            }
            return (true, nil)
        }
        let failures: [String?] = [
            root == nil ? nil : unused,
            user.map {
                "authentication failed for user \(CSV.escaped($0)): the password is wrong, or the user is unknown or locked here (a restore locks the backup's users)"
            } ?? "this cluster needs a user",
            "give --credentials of one of this cluster's users with the role recovery",
            root == nil
                ? "if a run of this plan has turned authentication on, log in as root with the password of its --admin-password-file"
                : nil,
            "nothing was done",
        ]
        throw BackupProblem(.refused, failures.compactMap { $0 }.joined(separator: "; "))
    }

    private func accepts(_ root: Administrator) async throws -> Bool {
        let client = try connection.client(keyspace: "default", as: root.credentials)
        var failure: SpineError?
        do throws(SpineError) { _ = try await client.token() } catch { failure = error }
        await client.close()
        if let failure, failure.code != .refused { throw failure }
        return failure == nil
    }

    /// The caller's name and roles; nil if the servers do not send them.
    func ownPolicy() async throws -> Policy? {
        try await ask { try await $0.ownPolicy() }.map { try Policy(decoding: $0) }
    }

    /// Whether the two-person rule applies to the step `backups`.
    func needsApprovalOfBackups() async throws -> Bool {
        guard try await ownPolicy()?.twoPerson.isEnabled == true else { return false }
        return try await !backups().hasSettings
    }

    /// - Returns: nil if backups are now enabled, or else the request that a second person must approve.
    func enableBackups(_ settings: Spine_V1_BackupSettings) async throws -> String? {
        try await ask { client -> String? in
            do throws(SpineError) {
                _ = try await client.changeBackups(MethodPath.Backup.enable, settings)
                return nil
            } catch {
                guard let request = error.approvalRequest else { throw error }
                return request
            }
        }
    }

    /// The cluster accepts the same approval again until it is used.
    ///
    /// - Returns: the reason if the cluster refuses it.
    func submit(_ approval: Approval) async throws -> String? {
        var request = Spine_V1_SubmitApprovalRequest()
        request.approval = Data(approval.encoded)
        return try await ask { client -> String? in
            do throws(SpineError) {
                try await client.changeAccess(MethodPath.Access.submitApproval, request)
                return nil
            } catch {
                guard error.code == .refused else { throw error }
                return error.message
            }
        }
    }
}
