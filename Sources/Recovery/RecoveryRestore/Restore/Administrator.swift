import AccessModel
import BackupRepository
import Cryptography
import Primitives
import SpineClient

/// The user `root` of a restored cluster. The backup's own credentials may be stolen, so none of them is restored.
package struct Administrator {
    let password: String

    package init(password: String) throws(BackupProblem) {
        guard 1...PasswordHash.passwordBytesMax ~= password.utf8.count else {
            throw BackupProblem(
                .refused,
                "the administrator's password must have 1 to \(PasswordHash.passwordBytesMax) bytes"
            )
        }
        self.password = password
    }

    package var credentials: SpineClient.Credentials {
        SpineClient.Credentials(user: Policy.rootUser, password: password)
    }

    /// The policy of a new cluster: authentication is on, and the backup's users are locked.
    func policy(restoring backup: Policy?) throws -> Policy {
        let change = PolicyChange.restore(
            backup ?? Policy(), rootPasswordHash: try PasswordHash.make(password),
            tokenKey: try Crypto.randomBytes(32))
        var policy = Policy()
        do throws(PolicyRefusal) {
            try policy.apply(change)
        } catch {
            let reason = if case .invalid(let text) = error { text } else { "\(error)" }
            throw BackupProblem(.malformed, "the backup's users and roles are invalid: \(reason)")
        }
        return policy
    }

    package static let rejected = SpineError(
        code: .refused,
        message: "authentication is already on in this cluster, and root has another "
            + "password: replace --admin-password-file with --credentials of a user with "
            + "the role recovery; nothing was done")

    package static let missing = BackupProblem(
        .refused,
        "the backup is of a cluster with authentication, and its credentials are not restored: give "
            + "--admin-password-file FILE with a new password for root; nothing was done")
}

extension Policy {
    /// - Parameter object: the file or manifest that holds it.
    init(archived bytes: Bytes, in object: String) throws(BackupProblem) {
        do throws(DecodingFailure) { self = try Policy(decoding: bytes) } catch {
            throw BackupProblem(
                .malformed, object: object, "its users and roles cannot be decoded: \(error)")
        }
    }
}
