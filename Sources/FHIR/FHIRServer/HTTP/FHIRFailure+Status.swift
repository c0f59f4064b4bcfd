import FHIRDatabase

/// The HTTP status of each of the database's failures. The database itself knows no status.
extension FHIRFailure.Kind {
    package var status: Int {
        switch self {
        case .invalidRequest: 400
        case .unauthenticated: 401
        case .denied: 403
        case .missing: 404
        case .conflicting: 409
        case .noLongerKept: 410
        case .unmetCondition: 412
        case .oversized: 413
        case .brokenRule: 422
        case .overQuota: 429
        case .fault: 500
        case .unavailable: 503
        case .outcomeUnknown: 504
        case .noSpace: 507
        case .foreign(let status): status
        }
    }

    /// The database treats a handler's failure like one of its own with the same status.
    package init(status: Int) {
        self = Self.named.first { $0.status == status } ?? .foreign(status)
    }

    private static let named: [Self] = [
        .invalidRequest, .unauthenticated, .denied, .missing, .conflicting, .noLongerKept,
        .unmetCondition, .oversized, .brokenRule, .overQuota, .fault, .unavailable, .outcomeUnknown,
        .noSpace,
    ]
}

extension FHIRFailure {
    package var status: Int { kind.status }

    package init(
        _ status: Int, _ code: IssueCode, _ diagnostics: String, expression: String? = nil,
        allow: [String] = [], retryAfterSeconds: Int? = nil
    ) {
        self.init(
            Kind(status: status), code, diagnostics, expression: expression, allow: allow,
            retryAfterSeconds: retryAfterSeconds)
    }
}

extension FHIROutcome {
    package init(status: Int) {
        self =
            status == 200 ? .done : status < 400 ? .doneAs(status) : .failed(.init(status: status))
    }
}

extension FHIRAuditEvent {
    package var status: Int {
        switch outcome {
        case .done: 200
        case .doneAs(let status): status
        case .failed(let kind): kind.status
        }
    }
}
