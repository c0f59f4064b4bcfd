import AccessModel
import RecordModel
import StoreAPI

extension AccessController {
    /// The present policy, for a FHIR request or for work that is done for its caller long after it.
    package struct Standing: Sendable {
        let snapshot: PolicySnapshot

        /// While authentication is off, the callers are an issuer's.
        package var enforcesRecordPolicy: Bool {
            snapshot.isEnabled
                ? snapshot.enforcesRecordPolicy : snapshot.policy.recordPolicy != false
        }

        /// nil if there is no such user, or the user is locked.
        package func privileges(of user: String) -> Privileges? {
            snapshot.principal(named: user)?.privileges
        }

        package func isLocked(subject: String) -> Bool { snapshot.lockedSubjects.contains(subject) }

        package func auditsReads(of keyspace: KeyspaceID) -> Bool {
            snapshot.policy.auditsReads(of: keyspace)
        }
    }

    /// nil if FHIR needs no token, or if only `standing` can tell.
    package var leasedStanding: Standing? {
        let (snapshot, isLeased) = cache.current()
        return isLeased && (snapshot.isEnabled || hasIssuer) ? Standing(snapshot: snapshot) : nil
    }

    /// - Returns: nil while FHIR needs no token.
    package func standing() async throws(AccessDenial) -> Standing? {
        let (snapshot, isLeased) = cache.current()
        let current: PolicySnapshot = isLeased ? snapshot : try await confirmedSnapshot()
        return current.isEnabled || hasIssuer ? Standing(snapshot: current) : nil
    }

    func confirmedSnapshot() async throws(AccessDenial) -> PolicySnapshot {
        try await cache.confirm().mapError(AccessDenial.init(unconfirmed:)).get()
    }
}
