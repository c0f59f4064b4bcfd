import FHIRDatabase
import FHIRSearch
import FHIRServer
import HTTPTypes
import JSON
import NHSAPI
import NHSRecords
import Synchronization
import Testing

/// Returns a Patient in the way that its path names. It knows nothing of restrictions or of the audit log.
private struct ForgetfulFacade: FHIRFacade {
    static let ways: [String] = ["whole", "copied", "listed", "text", "unresolved", "mistaken"]

    let openAPI: JSONValue = [:]
    let base = FHIRBase.builtInName
    let mount = "/forgetful"
    let contentType = "application/json"
    let service = NHSFacades(isSandbox: true).all()[0].service

    func operation(for request: FacadeRequest) throws -> FacadeOperation {
        let (way, number) = (request.path[0], request.path[1])
        return FacadeOperation("forgetful") {
            { store, _ in try await Self.respond(way, number, store) }
        }
    }

    func response(for error: any Error) -> FacadeResponse {
        FacadeResponse(500, .string("\(error)"))
    }

    private static func respond(_ way: String, _ number: String, _ store: ResourceStore)
        async throws -> FacadeResponse
    {
        let found: SealedResource? = try await store.read { try $0.patientResource(number) }
        guard let sealed = found else { return FacadeResponse(404, .null) }
        let looked = try await store.patient(way == "mistaken" ? DisclosureTests.other : number)
        let patient: ResolvedPatient = way == "unresolved" ? .unknown : looked
        if way == "text", let text = store.discloseText(of: sealed, about: patient) {
            return FacadeResponse(200, text.read { $0.parsed })
        }
        if way == "listed" {
            let list = await store.disclose(all: [sealed], about: patient) { all, _ in
                .array(all.map(\.rendered))
            }
            return FacadeResponse(200, list)
        }
        let body: JSONValue = store.disclose(sealed, about: patient) {
            // The redactor would not recognise this copy as a person's address.
            way == "copied" ? ["where": $0.json["address"] ?? .null] : $0.json
        }
        return FacadeResponse(200, body)
    }
}

@Suite struct DisclosureTests {
    static let (open, restricted, other) = ("9990000018", "9990000026", "9991000003")

    private func withPatients(
        _ test: @Sendable (FHIRClient, TestGatekeeper) async throws -> Void
    ) async throws {
        try await withServices(.shared, { $0.facades.append(ForgetfulFacade()) }) {
            admin, gatekeeper, _ in
            for number in [Self.open, Self.restricted, Self.other] {
                let label: JSONValue = ["code": number == Self.restricted ? "R" : "U"]
                let patient: JSONValue = [
                    "resourceType": "Patient", "id": .string(number), "meta": ["security": [label]],
                    "address": [["line": ["Refuge Lane"]]],
                ]
                let reply = try await admin.send(
                    .put, "Patient/\(number)", bytes: patient.serialized())
                try #require(reply.status == 201, "\(reply.issue)")
            }
            gatekeeper.state.withLock { $0.audits = true }
            try await test(admin, gatekeeper)
        }
    }

    @Test func aForgetfulFacadeIsRedactedAndAudited() async throws {
        try await withPatients { admin, gatekeeper in
            for way in ForgetfulFacade.ways {
                for number in [Self.open, Self.restricted] {
                    let reply = try await admin.get(
                        "\(FHIRClient.origin)/forgetful/\(way)/\(number)")
                    let isShown: Bool = number == Self.open && way != "unresolved"
                    #expect(reply.status == 200, "\(way)")
                    #expect(reply.says("Refuge Lane") == isShown, "\(way) \(number)")
                    let entry = "read forgetful 200 Patient/\(number) @\(number)"
                    #expect(gatekeeper.takeEvents() == [entry], "\(way)")
                }
            }
        }
    }

    @Test func anOrganisationsCodeCanBeComparedButNotPrinted() {
        let code = OrganisationCode("FA001")
        #expect(code == OrganisationCode("FA001") && code != OrganisationCode("FA002"))
        var text: String = "\(code) \(String(reflecting: code))"
        dump(code, to: &text)
        #expect(!text.contains("FA001"))
    }

    @Test func aProfileHidesElementsOutsidePeople() {
        let supply: JSONValue = ["performer": "FA001", "quantity": "1"]
        let order: JSONValue = [
            "resourceType": "Bundle",
            "entry": [
                ["resource": ["resourceType": "MessageHeader", "destination": ["FA001"]]],
                ["resource": ["resourceType": "MedicationRequest", "dispenseRequest": supply]],
            ],
        ]
        let profile = PrescriptionResponses.orderProfile
        #expect(Redaction.apply(to: order, .unrestricted, as: profile) == order)
        let released = Redaction.apply(to: order, .restricted, as: profile)
        let resources: [JSONValue] = released.items("entry").compactMap { $0["resource"] }
        #expect(resources[0] == ["resourceType": "MessageHeader"])
        #expect(resources[1]["dispenseRequest"] == ["quantity": "1"])
        #expect(released["meta"]?.items("security").first?["code"] == "REDACTED")

        let item: JSONValue = [
            "extension": [["valueReference": "Practitioner/1"]], "dispenseRequest": supply,
        ]
        let tracked = Redaction.apply(to: item, .restricted, as: TrackerView.profile)
        #expect(tracked == ["dispenseRequest": ["quantity": "1"]])
    }

    @Test func pdsShowsOnlyAPlaceholderOfAVeryRestrictedPatient() {
        let stored = JSONObject(["id": "9990000018", "gender": "female", "birthDate": "2000-01-01"])
        let view = PatientView.resource(stored, version: 1, confidentiality: .veryRestricted)
        let names: [String]? = view.object?.members.map(\.name)
        #expect(names == ["resourceType", "id", "identifier", "meta", "gender"])
        #expect(view["gender"] == "unknown")
    }
}
