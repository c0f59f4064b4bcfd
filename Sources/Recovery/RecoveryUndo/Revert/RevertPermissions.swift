import AccessModel
import BackupRepository
import Primitives
import RecordModel

/// What the user of a revert may write. The cluster checks each write. This check comes first, so that a revert which
/// would be denied halfway writes nothing, and its dry run fails too.
struct RevertPermissions {
    /// nil while authentication is off.
    private var user: (name: String, privileges: Privileges)?

    init(asking client: (any RecoveryRecords)?) async throws {
        guard let encoded = try await client?.ownPolicy() else { return }
        let policy = try Policy(decoding: encoded)
        user = policy.users.first.map { ($0.key, Privileges(roles: $0.value.roles, in: policy)) }
    }

    func allows(_ step: RevertPlan.Step) -> Bool { (try? check(step)) != nil }

    func check(_ step: RevertPlan.Step) throws(BackupProblem) {
        guard let (name, privileges) = user else { return }
        let keyspace = step.keyspace.whole
        let isReconciled: Bool = step.isOfResource || step.isOfReceipt || step.isOfProtection
        let lacking: String
        if !privileges.writable(in: keyspace).covers(.key(step.key)) {
            let key = String(decoding: step.key, as: UTF8.self).debugDescription
            lacking = "write permission on \(key) in keyspace \(keyspace)"
        } else if isReconciled, !privileges.duties.contains(.recover) {
            lacking = "the role recovery to revert FHIR resources"
        } else if !isReconciled,
            let right = privileges.recordRight(writing: [.key(step.key)], in: keyspace),
            privileges.denial(needing: right) != nil
        {
            lacking =
                "the role \(right.rawValue) to revert other keys that the record policy covers"
        } else {
            return
        }
        throw BackupProblem(
            .refused, "permission denied: user \(name) needs \(lacking); nothing was written")
    }
}
