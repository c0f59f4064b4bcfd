import AccessModel
import NIOCore

/// Authenticates, throttles and audits the requests of a FHIR server. The server itself enforces the scopes.
package protocol FHIRGatekeeper: Sendable {
    /// Called once for each HTTP request, before its body is read. It is not called for `metadata`,
    /// `.well-known/smart-configuration` or a CORS preflight.
    func admit(_ request: FHIRAdmissionRequest) async -> Result<FHIRAdmission, FHIRDenial>

    /// `admit` for a request that need not wait.
    ///
    /// - Returns: nil if `admit` must be called. Nothing has then been counted or recorded.
    func admitAtOnce(_ request: FHIRAdmissionRequest) -> Result<FHIRAdmission, FHIRDenial>?

    /// Called after the scope check, and before anything is erased.
    ///
    /// - Parameter resource: `Type/id`.
    func authorizeExpunge(_ admission: FHIRAdmission, resource: String) async -> FHIRDenial?

    /// Called before each notification of a Subscription, whose owners may have lost their rights since they wrote it.
    ///
    /// - Parameters:
    ///   - owners: its creator and its last writer; none if it was written while authentication was off.
    ///   - right: the role that a topic requires; nil if the owners must be able to read the base.
    /// - Returns: `forbidden` stops the notifications and shows the message. Any other denial only delays them.
    func admitNotification(for owners: [String], needing right: SubscriptionRight?) async -> Result<
        FHIRAdmission, FHIRDenial
    >

    /// For notifications. A request has the mode in its admission.
    func policyMode() async -> Result<RecordPolicy.Mode, FHIRDenial>

    /// Called before the response is sent, and before each chunk of an export file.
    ///
    /// - Returns: a denial to withhold the data of a read, if it must not leave unrecorded. For a write, which has
    ///   been applied, only `unrecorded` counts. The result is ignored for denials.
    func record(_ event: FHIRAuditEvent, _ admission: FHIRAdmission) async -> FHIRDenial?

    /// The person who has an id in this base, in the bases that the caller may learn of.
    ///
    /// - Parameter related: the bases that share this one's patients, itself included.
    func subject(_ id: String, related: Set<String>, withKeys: Bool, _ admission: FHIRAdmission)
        async
        -> Result<AuditSubject, FHIRDenial>

    /// The newest entries of the audit log that match, newest first.
    func entries(matching filter: AuditFilter, before end: LoggedEntry.Position?, limit: Int) async
        -> Result<LoggedEntries, FHIRDenial>
}

extension FHIRGatekeeper {
    package func admitAtOnce(_ request: FHIRAdmissionRequest) -> Result<FHIRAdmission, FHIRDenial>?
    {
        nil
    }
}

/// The head of an HTTP request.
package struct FHIRAdmissionRequest: Sendable {
    /// The `Authorization` header. It must not be logged.
    package var authorization: String?
    package var peer: SocketAddress?
    package var requestID: String
    package var method: String
    /// `Content-Length`; nil for a chunked body.
    package var declaredBodyBytes: Int?
    /// Computes the ids of the patients that the URL names, for the audit entry of a refusal.
    package var patients: @Sendable () -> [String] = { [] }
    /// `X-Emergency-Reason`.
    package var emergencyReason: String?
    /// The role and the organisation that the request's headers state, for the audit log.
    package var statedRole, statedOrganisation: String?
    /// The console cannot write, so nobody administers patients there.
    package var isConsole = false
    /// It gives a reason to override a comparison of people, so it is audited even in a base that is not.
    package var statesOverride = false
    /// A proxy says that the request comes from another host.
    package var isProxied: Bool = false

    package init(
        authorization: String?, peer: SocketAddress?, requestID: String, method: String,
        declaredBodyBytes: Int?
    ) {
        (self.authorization, self.peer, self.requestID) = (authorization, peer, requestID)
        (self.method, self.declaredBodyBytes) = (method, declaredBodyBytes)
    }

    /// The credentials, if their scheme is `Bearer` (RFC 6750 §2.1).
    package var bearerToken: String? {
        guard var text = authorization else { return nil }
        return text.withUTF8 { bytes in
            // Setting bit 5 makes a capital a lower-case letter.
            guard bytes.count > 6, bytes[6] == 0x20,
                bytes[..<6].elementsEqual("bearer".utf8, by: { $0 | 0x20 == $1 })
            else { return nil }
            let token = UnsafeBufferPointer(rebasing: bytes[7...].drop { $0 == 0x20 })
            return String(decoding: token, as: UTF8.self)
        }
    }
}

/// The caller of one admitted request.
package struct FHIRAdmission: Sendable {
    private struct Parts: Sendable {
        let actor: String?
        var grant: SMARTGrant
        var auditsReads: Bool
        var auditsWrites: Bool
        var policy: RecordPolicy.Mode
        let isClusterUser: Bool
        var auditDetail: AuditDetail
        let ticket: (any AnyObject & Sendable)?
    }

    /// A request copies its admission many times, so the parts share one reference.
    private final class Box: Sendable {
        let parts: Parts

        init(_ parts: Parts) { self.parts = parts }
    }

    private var box: Box

    package init(
        actor: String?, grant: SMARTGrant, auditsReads: Bool = false, auditsWrites: Bool = false,
        policy: RecordPolicy.Mode = .off, isClusterUser: Bool = false,
        auditDetail: AuditDetail = AuditDetail(), ticket: (any AnyObject & Sendable)? = nil
    ) {
        box = Box(
            Parts(
                actor: actor, grant: grant, auditsReads: auditsReads, auditsWrites: auditsWrites,
                policy: policy, isClusterUser: isClusterUser, auditDetail: auditDetail,
                ticket: ticket))
    }

    /// Owns the export jobs and Subscriptions that the request creates.
    package var actor: String? { box.parts.actor }
    package var grant: SMARTGrant {
        get { box.parts.grant }
        set { change { $0.grant = newValue } }
    }
    package var auditsReads: Bool {
        get { box.parts.auditsReads }
        set { change { $0.auditsReads = newValue } }
    }
    package var auditsWrites: Bool {
        get { box.parts.auditsWrites }
        set { change { $0.auditsWrites = newValue } }
    }
    package var policy: RecordPolicy.Mode {
        get { box.parts.policy }
        set { change { $0.policy = newValue } }
    }
    /// The caller is one of the cluster's users, whose scopes stand for permissions on the keyspace.
    package var isClusterUser: Bool { box.parts.isClusterUser }
    /// For each audit entry of the request.
    package var auditDetail: AuditDetail {
        get { box.parts.auditDetail }
        set { change { $0.auditDetail = newValue } }
    }
    /// The gatekeeper's own state. Each store call of the request finds it in `FHIRCaller.current`. It is released once
    /// the response has been produced, or its stream has ended.
    package var ticket: (any AnyObject & Sendable)? { box.parts.ticket }

    private mutating func change(_ body: (inout Parts) -> Void) {
        var parts: Parts = box.parts
        body(&parts)
        box = Box(parts)
    }
}

/// A gatekeeper's refusal.
package struct FHIRDenial: Error, Equatable, Sendable {
    package enum Kind: Equatable, Sendable {
        case unauthenticated
        case forbidden
        case throttled(retryAfterSeconds: Int)
        case unavailable
        /// A write's audit entry is not durable yet.
        case unrecorded
    }

    package var kind: Kind
    /// Sent to the client.
    package var message: String

    package init(_ kind: Kind, _ message: String) {
        self.kind = kind
        self.message = message
    }
}

/// How an audited request has ended.
package enum FHIROutcome: Hashable, Comparable, Sendable {
    case done
    /// A success with a number that only the layer above the database interprets.
    case doneAs(Int)
    case failed(FHIRFailure.Kind)

    var isFailure: Bool { if case .failed = self { true } else { false } }
}

/// Reads, writes or denials of one request. It holds identifiers, never contents or search values.
package struct FHIRAuditEvent: Equatable, Sendable {
    /// A code of R4's `restful-interaction`, `bundle`, or an operation such as `$everything`.
    package var interaction: String
    package var isWrite: Bool
    /// The scopes did not allow it. The failure is `denied`, or `missing` where that would reveal that a resource exists.
    package var isDenied: Bool
    package var outcome: FHIROutcome
    /// `Type/id` of the resources that were returned, changed or asked for in vain, sorted.
    package var resources: [String]
    /// The ids of the patients that the request asked about, and of those whose records hold the resources, sorted.
    package var patients: [String]
    /// By the key of each resource.
    package var uses: [[UInt8]: RecordUse] = [:]
    /// The host of a notification's endpoint.
    package var destination: String?
    /// Why `patients` may be incomplete.
    package var omission: String?
    /// The rules of the record policy that the caller's rights have overridden, sorted.
    package var overrides: [String] = []
    package var overrideReason: String?
    package var emergencyReason: String?

    package init(
        interaction: String, isWrite: Bool, isDenied: Bool, outcome: FHIROutcome,
        resources: [String],
        patients: [String]
    ) {
        (self.interaction, self.isWrite, self.isDenied) = (interaction, isWrite, isDenied)
        (self.outcome, self.resources, self.patients) = (outcome, resources, patients)
    }
}

extension FHIRFailure {
    /// - Parameter hasCredentials: RFC 6750 §3.1 has no error code for a request without any.
    package init(_ denial: FHIRDenial, hasCredentials: Bool = true) {
        switch denial.kind {
        case .unauthenticated:
            self.init(.unauthenticated, .login, denial.message)
            challenge = hasCredentials ? #"Bearer error="invalid_token""# : #"Bearer realm="fhir""#
        case .forbidden: self.init(.denied, .forbidden, denial.message)
        case .throttled(let seconds):
            self.init(.overQuota, .throttled, denial.message, retryAfterSeconds: max(1, seconds))
        case .unavailable: self.init(.unavailable, .transient, denial.message, retryAfterSeconds: 1)
        case .unrecorded: self.init(.outcomeUnknown(reason: denial.message))
        }
    }

    package static func insufficientScope(_ message: String) -> FHIRFailure {
        var failure = FHIRFailure(.denied, .forbidden, message)
        failure.challenge = #"Bearer error="insufficient_scope""#
        failure.isDeniedByScope = true
        return failure
    }

    /// A confined caller gets the same failure for a missing resource and for a hidden one.
    static func concealed(_ key: [UInt8]) -> FHIRFailure {
        let name = String(decoding: key, as: UTF8.self)
        var failure = FHIRFailure(
            .missing, .notFound,
            "\(name) is not known, or is outside the scopes for this interaction")
        failure.isDeniedByScope = true
        failure.deniedResource = name
        return failure
    }
}
