import AccessModel
import FHIRDatabase
import FHIRServer
import HTTPTypes
import JSON
import RecordModel
import Synchronization
import Testing

/// Takes `Bearer actor;patient;scopes` for a token, and keeps the audit events.
///
/// Fault model: each of its calls returns the denial that the test has set.
final class TestGatekeeper: FHIRGatekeeper {
    /// The actor whose token names the patient by NHS number.
    static let login = "nhs-login"

    struct State {
        var audits = false
        var policy = RecordPolicy.Mode.off
        var admissionDenial: FHIRDenial?
        var expungeDenial: FHIRDenial?
        var recordDenial: FHIRDenial?
        var requests: [FHIRAdmissionRequest] = []
        var expunges: [String] = []
        var events: [FHIRAuditEvent] = []
        var openTickets = 0
        var deletedUsers: Set<String> = []
    }

    private final class Ticket: Sendable {
        private let gatekeeper: TestGatekeeper

        init(_ gatekeeper: TestGatekeeper) {
            self.gatekeeper = gatekeeper
            gatekeeper.state.withLock { $0.openTickets += 1 }
        }

        deinit { gatekeeper.state.withLock { $0.openTickets -= 1 } }
    }

    let state = Mutex(State())

    func admit(_ request: FHIRAdmissionRequest) -> Result<FHIRAdmission, FHIRDenial> {
        let (denial, audits) = state.withLock { state in
            state.requests.append(request)
            return (state.admissionDenial, state.audits)
        }
        if let denial { return .failure(denial) }
        let parts = (request.bearerToken ?? "").split(
            separator: ";", omittingEmptySubsequences: false
        )
        .map(String.init)
        guard parts.count == 3 else { return .failure(FHIRDenial(.unauthenticated, "No token")) }
        var admission = FHIRAdmission(
            actor: parts[0],
            grant: SMARTGrant(scope: parts[2], patient: parts[1].isEmpty ? nil : parts[1]),
            auditsReads: audits, auditsWrites: audits, ticket: Ticket(self))
        admission.policy = state.withLock(\.policy)
        admission.grant.namesPatientByNumber = parts[0] == Self.login
        // An actor `name@CODE` has that organisation.
        admission.auditDetail[.organisation] = parts[0].split(separator: "@").dropFirst().first.map(
            String.init)
        return .success(admission)
    }

    func policyMode() -> Result<RecordPolicy.Mode, FHIRDenial> {
        .success(state.withLock(\.policy))
    }

    func authorizeExpunge(_ admission: FHIRAdmission, resource: String) -> FHIRDenial? {
        state.withLock {
            $0.expunges.append(resource)
            return $0.expungeDenial
        }
    }

    func admitNotification(for owners: [String], needing right: SubscriptionRight?) -> Result<
        FHIRAdmission, FHIRDenial
    > {
        state.withLock { state in
            if let gone = owners.first(where: state.deletedUsers.contains) {
                return .failure(FHIRDenial(.forbidden, "\(gone) was deleted"))
            }
            return .success(
                FHIRAdmission(actor: owners.first, grant: .nothing, auditsReads: state.audits))
        }
    }

    func record(_ event: FHIRAuditEvent, _ admission: FHIRAdmission) -> FHIRDenial? {
        state.withLock {
            $0.events.append(event)
            return $0.recordDenial
        }
    }

    func subject(_ id: String, related: Set<String>, withKeys: Bool, _ admission: FHIRAdmission)
        -> Result<AuditSubject, FHIRDenial>
    {
        var subject = AuditSubject()
        for base in related.compactMap(KeyspaceID.init(name:)) { subject.ids[base] = [id] }
        return .success(subject)
    }

    func entries(matching filter: AuditFilter, before end: LoggedEntry.Position?, limit: Int)
        -> Result<LoggedEntries, FHIRDenial>
    {
        .success(LoggedEntries([], isTrimmed: false))
    }

    /// One line for each event since the last call.
    func takeEvents() -> [String] {
        let events = state.withLock { state in
            defer { state.events = [] }
            return state.events
        }
        return events.map { event in
            let kind = event.isDenied ? "denied" : event.isWrite ? "write" : "read"
            let words = [kind, event.interaction, "\(event.status)"] + event.resources
            return (words + event.patients.map { "@" + $0 }).joined(separator: " ")
        }
    }
}

extension FHIRClient {
    func with(_ scopes: String, patient: String = "", actor: String = "app") -> FHIRClient {
        var client = self
        client.authorization = "Bearer \(actor);\(patient);\(scopes)"
        return client
    }

    /// Full access to the compartment of Patient/ada.
    var ada: FHIRClient { with("patient/*.cruds", patient: "ada") }

    /// Sends `METHOD path [Header:value] [body]`, where the body is JSON with ' for ".
    func run(_ line: some StringProtocol) async throws -> FHIRReply {
        let head = line.prefix { $0 != "{" && $0 != "[" }
        let words = head.split(separator: " ").map { String($0) }
        let body = String(line.dropFirst(head.count)).replacing("'", with: "\"")
        var headers = ["Prefer": "respond-async"]
        for word in words.dropFirst(2) {
            let parts = word.split(separator: ":", maxSplits: 1)
            headers[String(parts[0])] = String(parts[1])
        }
        if body.hasPrefix("[") { headers["Content-Type"] = "application/json-patch+json" }
        return try await send(
            try #require(HTTPRequest.Method(words[0])),
            words[1] == "/" ? "" : words[1].replacing("|", with: "%7C"),
            headers, bytes: body.isEmpty ? nil : Array(body.utf8))
    }

    /// Runs each line of `status request`.
    func expect(_ lines: String, sourceLocation: SourceLocation = #_sourceLocation) async throws {
        for line in lines.split(separator: "\n") {
            let reply = try await run(line.dropFirst(4))
            #expect(
                "\(reply.status)" == line.prefix(3), "\(line): \(reply.issue)",
                sourceLocation: sourceLocation)
        }
    }
}

/// An Observation as `run` takes it.
func observationText(_ id: String, of patient: String, _ more: String = "") -> String {
    "{'resourceType':'Observation','id':'\(id)','subject':{'reference':'Patient/\(patient)'}\(more)}"
}

/// A bundle as `run` takes it, from entries of `METHOD url [resource]`.
func bundleText(_ type: String, _ entries: String...) -> String {
    let texts = entries.map { entry in
        let words = entry.split(separator: " ", maxSplits: 2)
        let resource = words.count > 2 ? ",'resource':\(words[2])" : ""
        return "{'request':{'method':'\(words[0])','url':'\(words[1])'}\(resource)}"
    }
    return "{'resourceType':'Bundle','type':'\(type)','entry':[\(texts.joined(separator: ","))]}"
}

enum AccessFixture {
    static let ada = """
        Practitioner/gp 'name':[{'family':'Grey'}]
        Patient/ada 'name':[{'family':'Ash'}],'generalPractitioner':[{'reference':'Practitioner/gp'}]
        Observation/a1 'subject':{'reference':'Patient/ada'},'status':'final','code':{'coding':[{'code':'K'}]},'meta':{'tag':[{'code':'own'}]}
        Observation/a2 'subject':{'reference':'Patient/ada'},'status':'amended','code':{'coding':[{'code':'NA'}]},'hasMember':[{'reference':'Observation/b1'},{'reference':'Observation/a1'}],'focus':[{'reference':'Patient/ben'}]
        Binary/a3 'contentType':'text/plain','securityContext':{'reference':'Patient/ada'}
        """
    static let ben = """
        Patient/ben 'name':[{'family':'Birch'}],'identifier':[{'value':'9990000026'}],'link':[{'other':{'reference':'Patient/ada'},'type':'seealso'}]
        Observation/b1 'subject':{'reference':'Patient/ben'},'status':'final','code':{'coding':[{'code':'HIV'}]},'focus':[{'reference':'Patient/ada'}],'derivedFrom':[{'reference':'Observation/a1'}],'meta':{'tag':[{'code':'secret'}]}
        Observation/b2 'subject':{'reference':'Patient/ben'}
        Observation/b3 'subject':{'reference':'https://other.example/fhir/Patient/ada'}
        Encounter/b4 'subject':{'reference':'Patient/ben'}
        Binary/b5 'contentType':'text/plain','securityContext':{'reference':'Patient/ben'}
        Binary/b6 'contentType':'text/plain'
        List/b7 'subject':{'reference':'Patient/ben'},'entry':[{'item':{'reference':'Observation/a1'}}]
        Group/b8 'member':[{'entity':{'reference':'Patient/ben'}}]
        """
}

/// Runs a test with a gatekeeper. The client has every scope but `spine/expunge`.
func withAccess(
    isIndexed: Bool = true, storing resources: [String] = [AccessFixture.ada, AccessFixture.ben],
    _ change: (inout FHIRServerSettings) -> Void = { _ in },
    _ test: @Sendable (FHIRClient, TestGatekeeper) async throws -> Void
) async throws {
    let gatekeeper = TestGatekeeper()
    var settings = FHIRServerSettings()
    settings.validation = .off
    settings.gatekeeper = gatekeeper
    change(&settings)
    try await withFHIR(settings) { fhir in
        let admin = fhir.with("system/*.cruds", actor: "admin")
        if isIndexed { try await admin.index() }
        for lines in resources { try await admin.store(lines) }
        try await test(admin, gatekeeper)
    }
}
