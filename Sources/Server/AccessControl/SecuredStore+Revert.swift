import AccessModel
import Primitives
import RecordModel
import RecordStore
import StoreAPI

extension SecuredStore {
    /// Applies one step of a revert. The role `recovery` allows no key, so the caller also needs the permissions that
    /// the transaction would need in the key-value API. It is audited whatever the keyspace's settings are.
    ///
    /// - Returns: whether the transaction's conditions held.
    package func revert(
        _ txn: TxnRequest, patients: [String], omission: String?, _ context: RequestContext
    )
        async throws(NodeError) -> Bool
    {
        guard let admission = context.ticket as? Admission, let principal = admission.principal
        else { return try Self.succeeded(await submit(.operation(.txn(txn)), context)) }
        let access = KeyAccess(RecordModel.Operation.txn(txn))
        if let denial = principal.privileges.denial(of: access, in: context.keyspace) {
            throw denied(denial, access.writes, patients: patients, context)
        }
        var authored = context
        authored.actor = principal.name
        let result = await store.submit(.operation(.txn(txn)), authored)
        var entry = AuditEntry(
            .write, actor: principal.name, operation: admission.entry.name, context
        ).completed(access, result)
        entry.patients = patients
        if let omission { entry.detail = AuditDetail(omission: omission).text }
        if (try? Self.succeeded(result)) == false { entry.outcome = "refused" }
        controller.audit.append(entry)
        guard await controller.audit.mayRespond() else { throw .outcomeUnknown }
        return try Self.succeeded(result)
    }

    /// The same check for a step that `FHIRDatabase` applies.
    package func requireWritePermission(on key: Bytes, _ context: RequestContext) throws(NodeError)
    {
        guard let principal = (context.ticket as? Admission)?.principal else { return }
        let access = KeyAccess(
            RecordModel.Operation.deleteRange(
                DeleteRangeRequest(range: .key(key), wantsPrevious: true)))
        if let denial = principal.privileges.denial(of: access, in: context.keyspace) {
            throw denied(denial, access.writes, context)
        }
    }

    private static func succeeded(_ result: Result<CommandOutcome, NodeError>) throws(NodeError)
        -> Bool
    {
        let applied = try result.get().result.mapError(NodeError.refused).get()
        guard case .operation(.txn(let txn)) = applied else {
            preconditionFailure("a transaction has another command's result")
        }
        return txn.succeeded
    }
}
