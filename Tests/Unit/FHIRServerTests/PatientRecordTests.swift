import FHIRDatabase
import FHIRServer
import JSON
import Synchronization
import Testing

/// The edges of a patient's record that `Population` does not generate.
@Suite struct PatientRecordTests {
    private static let number =
        "{'system':'https://fhir.nhs.uk/Id/nhs-number','value':'9990000018'}"
    private static let ada =
        "'identifier':[\(number)],'birthDate':'1980','name':[{'family':'Ash','given':['Ada']}]"
    private static let filed = """
        Patient/ada \(ada)
        Patient/ben
        AllergyIntolerance/n 'patient':{'identifier':\(number)}
        """

    @Test(arguments: [true, false]) func searchesFollowAnNHSNumber(isIndexed: Bool) async throws {
        try await withAccess(isIndexed: isIndexed, storing: [Self.filed]) { admin, _ throws in
            for (query, expected) in [
                ("AllergyIntolerance?patient=ada", "n"), ("AllergyIntolerance?patient=ben", ""),
                ("AllergyIntolerance?patient=Patient/ada&_include=*", "n +ada"),
                ("AllergyIntolerance?patient.family=ash", "n"),
                ("Patient/ada/AllergyIntolerance", "n"),
                ("Patient?_has:AllergyIntolerance:patient:_id=n", "ada"),
                ("Patient?_id=ada&_revinclude=AllergyIntolerance:patient", "ada +n"),
            ] {
                #expect(try await admin.ids(query) == expected, "\(query)")
            }
        }
    }

    @Test func aNumberThatTwoPeopleHaveCountsForNeither() async throws {
        try await withAccess(storing: [Self.filed]) { admin, _ throws in
            let twin = admin.with("patient/*.rs", patient: "twin")
            try await admin.store("Patient/twin " + Self.ada.replacing("'Ada'", with: "'Ida'"))
            for client in [admin.ada, twin] {
                try await client.expect("404 GET AllergyIntolerance/n")
            }
            #expect(try await admin.ids("Patient/ada/$everything") == "ada outcome")

            // A duplicate of the same person shares the number, and a merged one shares the record.
            try await admin.store("Patient/twin " + Self.ada)
            for client in [admin.ada, twin] {
                try await client.expect("200 GET AllergyIntolerance/n")
            }
            try await admin.store(
                "Patient/twin 'identifier':[\(Self.number)],'link':[{'type':'replaced-by','other':{'reference':'Patient/ada'}}]"
            )
            #expect(try await admin.ids("Patient/ada/$everything") == "ada n twin")
            try await twin.expect("200 GET AllergyIntolerance/n")
        }
    }

    @Test func aPatientCannotWriteTheirWayIntoAnotherRecord() async throws {
        let letters = """
            Binary/letter 'contentType':'text/plain'
            DocumentReference/d 'subject':{'reference':'Patient/ada'},'content':[{'attachment':{'url':'Binary/letter'}}]
            Device/pump 'patient':{'reference':'Patient/ada'}
            Device/scales 'status':'active'
            Practitioner/gp
            """
        try await withAccess(storing: [Self.filed, letters]) { admin, _ in
            let ben = admin.with("patient/*.cruds", patient: "ben")
            func own(_ type: String, _ members: String) -> String {
                "POST \(type) {'resourceType':'\(type)','subject':{'reference':'Patient/ben'},\(members)}"
            }
            try await ben.expect(
                """
                403 PUT Patient/ben {'resourceType':'Patient','id':'ben','identifier':[\(Self.number)]}
                422 \(own("DocumentReference", "'content':[{'attachment':{'url':'Binary/letter'}}]"))
                422 \(own("DocumentReference", "'content':[{'attachment':{'url':'\(FHIRClient.base)/Binary/letter'}}]"))
                422 \(own("Observation", "'device':{'reference':'Device/pump'}"))
                403 POST Provenance {'resourceType':'Provenance','target':[{'reference':'DocumentReference/d'}]}
                403 POST Binary {'resourceType':'Binary','securityContext':{'reference':'DocumentReference/d'}}
                403 POST Task {'resourceType':'Task','for':{'identifier':\(Self.number)}}
                201 \(own("Observation", "'device':{'reference':'Device/scales'},'performer':[{'reference':'Practitioner/gp'}]"))
                200 GET Device/scales
                200 GET Practitioner/gp
                404 PUT Device/scales {'resourceType':'Device','id':'scales','patient':{'reference':'Patient/ben'}}
                403 DELETE Practitioner/gp
                404 GET Binary/letter
                """)
            try await admin.ada.expect(
                """
                403 PUT Patient/ada {'resourceType':'Patient','id':'ada'}
                200 PUT Patient/ada {'resourceType':'Patient','id':'ada','identifier':[\(Self.number)]}
                200 GET Binary/letter
                404 DELETE Binary/letter
                """)
        }
    }

    @Test func aResourceAboutSeveralPeopleLendsNoAttachment() async throws {
        let stored = """
            Binary/import 'contentType':'text/csv'
            Provenance/p 'target':[{'reference':'Patient/ada'}],'entity':[{'what':{'reference':'Binary/import'}}]
            Bundle/own 'entry':[{'resource':{'resourceType':'Patient','id':'x','identifier':[\(Self.number)]}}]
            Bundle/other 'entry':[{'resource':{'resourceType':'Patient','id':'ben'}}]
            DocumentReference/d 'subject':{'reference':'Patient/ada'},'content':[{'attachment':{'url':'Bundle/own'}},{'attachment':{'url':'Bundle/other'}}]
            """
        try await withAccess(storing: [Self.filed, stored]) { admin, _ throws in
            #expect(try await admin.ada.ids("?_type=Binary,Bundle,Provenance") == "p own")
        }
    }

    @Test func everythingHasOnlyCurrentVersions() async throws {
        try await withIndexedFHIR({ $0.validation = .off }) { fhir in
            try await fhir.store(
                """
                Patient/ada
                Condition/misfiled 'subject':{'reference':'Patient/ada'}
                List/l 'subject':{'reference':'Patient/ada/_history/2'},'entry':[{'item':{'reference':'Condition/misfiled/_history/3'}}]
                Condition/misfiled 'subject':{'reference':'Patient/ben'}
                Patient/ada 'active':true
                """)
            #expect(try await fhir.ids("Patient/ada/$everything") == "l ada")
        }
    }

    @Test func aPatientsAppIsNotAdvisedToWidenItsContext() async throws {
        try await withAccess { admin, _ in
            let app = admin.with("patient/Observation.rs", patient: "ada")
            #expect(
                try await app.get("Binary/a3").issue.diagnostics
                    == "This request needs the scope patient/Binary.r")
            let refusal = try await admin.ada.get("Endpoint/e")
            #expect(refusal.status == 403)
            #expect(refusal.issue.diagnostics?.contains("user/") == false)
        }
    }

    @Test func aRequestIsAuditedUnderThePatientsThatItAsksAbout() async throws {
        let stored = """
            Patient/cy 'identifier':[{'system':'urn:mrn','value':'7'}],'name':[{'family':'Cole'}]
            Encounter/e 'subject':{'reference':'Patient/cy'}
            Condition/c 'subject':{'reference':'Patient/cy'}
            """
        try await withAccess(storing: [Self.filed, stored]) { admin, gatekeeper in
            gatekeeper.state.withLock { $0.audits = true }
            let cases = [
                ("GET Condition?patient=ben&code=HIV&_summary=count", "ben"),
                ("GET Condition?subject=Patient/ben,cy&code=HIV", "ben cy"),
                ("GET Condition?patient.identifier=urn:mrn|7&code=HIV", "cy"),
                (
                    "GET Condition?patient:identifier=https://fhir.nhs.uk/Id/nhs-number|9990000018",
                    "9990000018 ada"
                ),
                ("GET Condition?encounter=e&code=HIV", "cy"),
                ("GET Condition?patient.family=cole&_summary=count", "cy"),
                ("GET Patient?_id=ben&_has:Condition:patient:code=HIV", "ben"),
                ("GET Condition?patient.family=cole&code=HIV&_summary=count", "cy"),
                ("GET Patient/ben/Condition", "ben"), ("GET Patient/nobody", "nobody"),
                ("GET Condition?patient=ben&onset-date=soon", "ben"),
                ("GET Patient/$export?patient=Patient/ben", "ben"),
                ("GET Condition?code=HIV&asserter=gp", ""),
                ("DELETE Condition?patient=ben", "ben"),
                (
                    "PUT Condition/x If-Match:* {'resourceType':'Condition','id':'x','subject':{'reference':'Patient/ben'}}",
                    "ben"
                ),
                ("POST / " + bundleText("batch", "GET Condition?patient=ben"), "ben"),
                ("POST / " + bundleText("transaction", "DELETE Condition?patient=ben"), "ben"),
            ]
            for (request, expected) in cases {
                _ = try await admin.run(request)
                let events = gatekeeper.state.withLock { state in
                    defer { state.events = [] }
                    return state.events
                }
                #expect(
                    events.map { $0.patients.joined(separator: " ") } == [expected], "\(request)")
            }
        }
    }
}
