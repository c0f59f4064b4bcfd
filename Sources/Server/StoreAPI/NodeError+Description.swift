import Primitives
import AccessModel
import WireProtocol

/// Logs use the same words as responses.
extension NodeError: CustomStringConvertible {
    package var description: String { EtcdError(self).message }
}

extension EtcdError {
    package init(_ error: NodeError) {
        switch error {
        case .noLeader: self = .noLeader
        case .overloaded: self = .tooManyRequests
        case .tooLarge: self = .requestTooLarge
        case .stopping: self = .stopped
        case .outcomeUnknown, .readTimedOut: self = .timedOut
        case .zonesMissing(let needed): self = .zonesMissing(needed: needed)
        case .storage(let what): self = .storage(what)
        case .untrusted: self = .untrusted
        case .refused(let refusal): self = EtcdError(refusal)
        case .denied(let denial): self = EtcdError(denial)
        }
    }

    package init(_ denial: AccessDenial) {
        switch denial {
        case .noCredentials: self = .userEmpty
        case .invalidToken: self = .invalidAuthToken
        case .permissionDenied(let right):
            self = .permissionDenied
            detail = right.description
        case .secretKeys:
            self.init(
                7,
                "spine: no role may read audit/, auth/ or backup/signing-key in keyspace system; choose a narrower range"
            )
        case .throttled(let limit, let isBrief):
            self = .notApplied(limit, code: 8, cause: isBrief ? .userLimit : .notApplied)
        case .approvalRequired(let request):
            self = .precondition(
                "this request needs a second person's approval. An approver runs: spinectl approval sign --signing-key FILE \(request)"
            )
            cause = .approvalRequired
        case .auditUnavailable:
            self = .notApplied("the audit log cannot be written")
        case .policyUnconfirmed: self = .noLeader
        case .overloaded: self = .tooManyRequests
        }
    }
}

extension AccessDenial {
    /// For a request whose policy could not be confirmed.
    package init(unconfirmed cause: NodeError) {
        self = cause == .overloaded ? .overloaded : .policyUnconfirmed
    }
}
