import AccessModel
import FHIRSearch
import RecordModel

extension Database {
    /// Gives the versions that `body` writes this authorship, in any partition. It is for a recovery, so nothing confines it.
    package func writing<Value>(as authorship: Authorship, _ body: (Database) async throws -> Value)
        async rethrows -> Value
    {
        let actor = authorship.stored
        let known: FHIRCaller? = FHIRCaller.current
        let caller = FHIRCaller(
            peer: known?.peer, requestID: known?.requestID,
            admission: FHIRAdmission(actor: actor, grant: .unrestricted, ticket: known?.ticket))
        return try await caller.run {
            try await body(
                acting(for: .server(.recovery, actor: actor), audit: audit))
        }
    }

    /// Runs one step of a recovery, whose writes get an audit entry of their own under their patients.
    ///
    /// - Parameter author: of the archived writes that the step repeats. The entry's actor is the operator.
    package func audited<Value>(
        as interaction: String, author: String? = nil, _ body: (Database) async throws -> Value
    ) async throws(FHIRFailure) -> Value {
        let step: RequestAudit? = audit.map { audit in
            var admission = audit.admission
            admission.auditDetail[.author] = author
            return RequestAudit(audit.gatekeeper, admission, on: self)
        }
        let value: Value
        do { value = try await body(acting(for: access, audit: step)) } catch {
            let failure = FHIRFailure(wrapping: error)
            _ = await step?.flush(
                interaction, isWrite: true, outcome: .failed(failure.kind), isFirst: false)
            throw failure
        }
        if let failure = await step?.flush(
            interaction, isWrite: true, outcome: .done, isFirst: false)
        {
            throw failure
        }
        return value
    }
}

extension FHIRFailure {
    /// The same request may succeed later.
    package var isTransient: Bool {
        isContended || [.overQuota, .unavailable, .outcomeUnknown].contains(kind)
    }

    /// The request or the records are the cause, and not the state of the cluster.
    var isResult: Bool { ![.fault, .unavailable, .outcomeUnknown, .noSpace].contains(kind) }
}
