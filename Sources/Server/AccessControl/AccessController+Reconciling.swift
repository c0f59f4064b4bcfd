import AccessModel
import RecordModel
import StoreAPI
import WireProtocol

extension AccessController {
    /// The checks of a `spine.v1.Reconcile` call that follow the one for its role, which allows no key.
    ///
    /// - Parameter needsKeys: the caller must be able to read and write the whole keyspace.
    /// - Returns: the caller; nil while authentication is off.
    package func admitReconciling(
        needsKeys: Bool, _ context: RequestContext
    )
        async throws(EtcdError) -> Principal?
    {
        guard let principal = (context.ticket as? Admission)?.principal else {
            guard await hasConfirmedPolicy(), !isEnabled else {
                throw EtcdError(AccessDenial.policyUnconfirmed)
            }
            return nil
        }
        let everything = KeyAccess(
            RecordModel.Operation.deleteRange(
                DeleteRangeRequest(range: .prefix([]), wantsPrevious: true)))
        if needsKeys, let denial = principal.privileges.denial(of: everything, in: context.keyspace)
        {
            throw EtcdError(SecuredStore(self).denied(denial, [], context))
        }
        guard !isAuditFull else { throw EtcdError(AccessDenial.auditUnavailable) }
        return principal
    }
}
