import HTTPTypes
import Primitives

/// Draws the requests of `FastPathTests`.
struct FastPathVisit {
    enum Kind: CaseIterable {
        case register, observe, read, readOther, search, retrieve, trace, update, order, release,
            track, exceptions
        case uploadSummary, findSummary, readSummary, setPermission, alert
        case createPointer, findPointers, readPointer, updatePointer, deletePointer
    }

    static let kinds: [Kind] = Kind.allCases
    /// The last is never registered.
    static let numbers: [String] = [
        "9991000003", "9990000018", "9990000026", "9990000034", "9990000042",
    ]
    private static let pds: String = FHIRClient.origin + "/personal-demographics/FHIR/R4/Patient"
    private static let scr: String = "/summary-care-record/FHIR/R4"
    private static let nhsNumber: String = "https://fhir.nhs.uk/Id/nhs-number%7C"
    private static let details: [String] = [
        "", ",'meta/security':[{'code':'R'}]", ",'meta/security':[{'code':'V'}]",
        ",'deceasedBoolean':true",
        ",'name/0/family':'Ó Dálaigh'", ",'maritalStatus':{'text':'m'},'telecom':null",
        ",'identifier':[{'system':'https://fhir.nhs.uk/Id/nhs-number','value':'9990000042'}]",
        ",'contact/0/organization':{'reference':'Patient/9991000003'}",
        ",'link':[{'type':'replaced-by','other':{'reference':'Patient/9991000003'}}]",
    ]
    private static let observations: [String] = [
        "", ",'meta':{'security':[{'code':'R'}]}", ",'meta':{'tag':[{'code':'security'}]}",
        ",'contained':[{'resourceType':'Patient','id':'c','meta':{'security':[{'code':'R'}]},'address':[{'city':'Leeds'}]}]",
    ]

    let admin: FHIRClient
    var chance: SeededGenerator
    /// By NHS number: the id of the latest summary and of the latest pointer.
    private var summaries: [String: String] = [:]
    private var pointers: [String: String] = [:]
    var eps: PrescriptionClient { PrescriptionClient(admin: admin) }

    init(admin: FHIRClient, seed: UInt64) {
        (self.admin, chance) = (admin, SeededGenerator(seed: seed))
    }

    private mutating func any<Element>(_ elements: [Element]) -> Element {
        elements[Int.random(in: elements.indices, using: &chance)]
    }

    /// The first round has an ordinary patient and an administrator, so that each kind succeeds once.
    mutating func send(_ kind: Kind, round: Int) async throws -> FHIRReply {
        let number: String = round == 0 ? Self.numbers[0] : any(Self.numbers)
        let callers: [FHIRClient] = [
            admin, admin, admin.with("system/*.rs spine/restricted"), admin.with("system/Basic.rs"),
            admin.with("patient/*.rs", patient: any(Self.numbers)),
        ]
        let caller: FHIRClient = round == 0 ? admin : any(callers)
        let worker: FHIRClient = admin.with("spine/pds.worker")
        let id: String =
            "00000000-0000-4000-8000-\(Int.random(in: 100_000_000_000...999_999_999_999, using: &chance))"
        var headers: [String: String] = ["X-Request-ID": id]
        switch kind {
        case .register:
            let other: String = any(Array(Self.numbers[1...3]))
            let version: String? = try await admin.get("Patient/\(other)").etag
            let body = try PrescriptionClient.record(
                other, at: "FA001", round == 0 ? "" : any(Self.details))
            return try await admin.send(
                .put, "Patient/\(other)", version.map { ["If-Match": $0] } ?? [:], bytes: body)
        case .observe:
            let text: String = observationText(
                "o\(round)", of: number, round == 0 ? "" : any(Self.observations))
            return try await admin.run("PUT Observation/o\(round) \(text)")
        case .read:
            return try await (round == 1 ? callers[3] : caller).get(
                "Patient/\(round == 2 ? Self.numbers[4] : number)")
        case .readOther:
            return try await caller.get("Observation/o\(round == 3 ? 9 : any(Array(0...round)))")
        case .search:
            return try await caller.get(
                any([
                    "Patient?family=okafor",
                    "Observation?patient=\(number)&_include=Observation:patient",
                    "Patient/\(number)/_history",
                ]))
        case .retrieve: return try await worker.get("\(Self.pds)/\(number)", headers)
        case .trace:
            return try await worker.get("\(Self.pds)?family=Okafor&birthdate=eq1930-01-01", headers)
        case .update:
            headers["If-Match"] = try await admin.get("Patient/\(number)").etag
            headers["Content-Type"] = "application/json-patch+json"
            let patch = try RuleRequest(["patch replace /gender '\(any(["male", "female"]))'"], [:])
            return try await worker.send(
                .patch, "\(Self.pds)/\(number)", headers, bytes: patch.body)
        case .order: return try await eps.send("nominated", round, for: number, requestID: id)
        case .release: return try await eps.send("release", any(Array(0...round)), requestID: id)
        case .track:
            return try await eps.admin.with("spine/eps.tracker").get(
                "\(FHIRClient.origin)/clinical-prescription-tracker/RequestGroup?nhsNumber=\(number)",
                headers)
        case .exceptions: return try await eps.exceptionPage("Y99999")
        case .uploadSummary, .findSummary, .readSummary, .setPermission, .alert:
            return try await sendToSCR(kind, for: number, id: id)
        case .createPointer, .findPointers, .readPointer, .updatePointer, .deletePointer:
            return try await sendToNRL(kind, for: number, id: id)
        }
    }

    private mutating func sendToSCR(_ kind: Kind, for number: String, id: String) async throws
        -> FHIRReply
    {
        let fields: [String]
        switch kind {
        case .uploadSummary:
            let replaced: String =
                summaries[number].map { "/0/targetIdentifier/value':'\($0)'" } ?? "':null"
            fields = [
                "POST \(Self.scr)/Bundle",
                "$summary{'entry/3/resource/identifier/0/value':'\(number)','entry/3/resource/address':[{'city':'Leeds'}],'entry/0/resource/identifier/value':'\(id)','entry/0/resource/relatesTo\(replaced)}",
            ]
        case .findSummary:
            fields = ["GET \(Self.scr)/DocumentReference?patient=\(Self.nhsNumber)\(number)"]
        case .readSummary:
            fields = [
                "GET \(Self.scr)/Bundle?composition.identifier=\(summaries[number] ?? id)&composition.subject:Patient.identifier=\(Self.nhsNumber)\(number)"
            ]
        case .setPermission:
            fields = [
                "POST \(Self.scr)/$setPermission",
                "$permission{'parameter/0/part/0/valueString':'\(number)','parameter/0/part/1/valueCoding/code':'\(any(["Yes", "Ask", "No"]))'}",
            ]
        default:
            fields = [
                "POST \(Self.scr)/AuditEvent",
                "$alert{'id':'\(id)','agent/0/who/identifier/value':'\(number)'}",
            ]
        }
        let reply: FHIRReply = try await send(fields, id: id, as: "spine/scr.writer")
        if kind == .uploadSummary, reply.status == 201 { summaries[number] = id }
        return reply
    }

    private mutating func sendToNRL(_ kind: Kind, for number: String, id: String) async throws
        -> FHIRReply
    {
        let producer: String = "/record-locator/producer/FHIR/R4/DocumentReference"
        let reader: String = producer.replacing("producer", with: any(["producer", "consumer"]))
        let pointer: String = pointers[number] ?? "Y05868-\(id)"
        let subject: String = "'subject/identifier/value':'\(number)'"
        let fields: [String]
        switch kind {
        case .createPointer: fields = ["POST \(producer)", "$pointer{\(subject)}"]
        case .findPointers:
            fields = ["GET \(reader)?subject:identifier=\(Self.nhsNumber)\(number)"]
        case .readPointer: fields = ["GET \(reader)/\(pointer)"]
        case .updatePointer:
            fields = [
                "PUT \(producer)/\(pointer)",
                "$pointer{\(subject),'id':'\(pointer)','description':'\(any(["Zoë", "Plan"]))'}",
            ]
        default: fields = ["DELETE \(producer)/\(pointer)"]
        }
        let reply: FHIRReply = try await send(
            fields + ["NHSD-End-User-Organisation-ODS: Y05868"], id: id,
            as: "spine/nrl.producer:Y05868 spine/nrl.consumer:Y05868")
        if kind == .createPointer, let created = reply.location?.split(separator: "/").last {
            pointers[number] = String(created)
        }
        return reply
    }

    /// - Parameter fields: as in `RuleRequest`.
    private func send(_ fields: [String], id: String, as scopes: String) async throws -> FHIRReply {
        let request = try RuleRequest(fields + ["X-Request-ID: \(id)"], [:])
        return try await admin.with(scopes).send(
            HTTPRequest.Method(request.method) ?? .get, FHIRClient.origin + request.path,
            request.headers, bytes: request.body)
    }
}
