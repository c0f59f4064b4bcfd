import Primitives
import RecordModel

extension Command.Body {
    /// Refuses a key-value write that puts a FHIR resource's key. It would bypass the FHIR layer's
    /// checks, and leave the resource without its index terms or with wrong ones. It also refuses a
    /// condition on a term that resources no longer have.
    ///
    /// Deletions are allowed: they remove the terms with the record, exactly like a FHIR delete.
    /// The FHIR layer's own puts are recognised by their checksums or terms, which etcd's API
    /// cannot send.
    ///
    /// Call this before proposing, never in apply: a log may already hold such commands.
    package func resourceWriteRefusal(
        in keyspace: KeyspaceID, retiredTerms: RetiredTerms, isResourceKey: (Bytes) -> Bool
    ) -> CommandRefusal? {
        guard keyspace.isFHIR else { return nil }
        if case .write(let batch, _) = self {
            for match in Footprint(.batch(batch)).queries.joined().flatMap(\.alternatives) {
                if let refusal = match.retirement(among: retiredTerms) { return refusal }
            }
        }
        guard let key = firstKeyValuePut(where: isResourceKey) else { return nil }
        let name = String(decoding: key, as: UTF8.self)
        return .malformed(
            "key \(name) in keyspace fhir names a FHIR resource and cannot be put through the "
                + "key-value API; nothing was written. Use PUT /fhir/\(name), or another key")
    }

    private func firstKeyValuePut(where matches: (Bytes) -> Bool) -> Bytes? {
        if case .operation(let operation) = self { return operation.firstEtcdPut(where: matches) }
        guard case .write(let batch, _) = self else { return nil }
        return batch.writes.first { $0.change != .delete && matches($0.key) }?.key
    }
}

extension Operation {
    /// Looks at both branches of a transaction, since only apply knows which one runs.
    fileprivate func firstEtcdPut(where matches: (Bytes) -> Bool) -> Bytes? {
        switch self {
        case .range, .deleteRange: return nil
        case .put(let put):
            return put.terms.isEmpty && put.checksum == nil && matches(put.key) ? put.key : nil
        case .txn(let txn):
            for operation in txn.success + txn.failure {
                if let key = operation.firstEtcdPut(where: matches) { return key }
            }
            return nil
        }
    }
}
