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
        }
    }
}
