import FHIRDatabase
import FHIRServer
import JSON
import Primitives
import RecordModel
import Testing

/// A `patient/` scope does not change another patient's record, however that patient is named.
@Suite struct PatientWriteTests {
    private static let ada = "{'reference':'Patient/ada'}"
    private static let bensNumber =
        "{'identifier':{'system':'https://fhir.nhs.uk/Id/nhs-number','value':'9990000026'}}"

    /// A type and its members. Each is in Ada's compartment, and is about someone else.
    private static let shared: [(String, String)] =
        [
            bensNumber, "{'identifier':{'value':'7'}}", "{'display':'Ben Birch'}", "'Ben Birch'",
            "{'reference':'#p'},'contained':[{'resourceType':'Patient','id':'p'}]",
            "{'reference':'https://other.example/fhir/Patient/ada'}",
            "{'reference':'https://other.example/people/7'}", "{'reference':'urn:oid:1.2.3'}",
            "{'reference':'Group/b8'}",
        ].map { ("Observation", "'performer':[\(ada)],'subject':\($0)") }
        + [
            bensNumber, "{'type':'Patient','display':'Ben Birch'}",
            "{'reference':'https://other.example/fhir/Patient/ada'}",
        ].map { ("Appointment", "'participant':[{'actor':\(ada)},{'actor':\($0)}]") }
        + [
            ("AllergyIntolerance", "'asserter':\(ada),'patient':{'display':'Ben Birch'}"),
            ("Coverage", "'subscriber':\(ada),'beneficiary':{'display':'Ben Birch'}"),
            ("Account", "'subject':[\(ada),{'display':'Ben Birch'}]"),
            ("Group", "'member':[{'entity':\(ada)},{'entity':{'display':'Ben Birch'}}]"),
            (
                "Schedule",
                "'actor':[\(ada),{'reference':'#p'}],'contained':[{'resourceType':'Patient','id':'p'}]"
            ),
        ]

    private static func inEncounter(_ target: String, id: String = "x") -> String {
        observationText(id, of: "ada", ",'encounter':{'reference':'\(target)'}")
    }

    @Test func aResourceAboutSomeoneElseCannotBeWritten() async throws {
        try await withAccess { admin, _ in
            for (type, members) in Self.shared {
                let text = "{'resourceType':'\(type)','id':'s',\(members)}"
                try await admin.store("\(type)/s \(members)")
                // With another person as its only subject, it is not even in Ada's record.
                let isHidden =
                    ["Observation", "AllergyIntolerance", "Coverage"].contains(type)
                    && !members.contains("Group/")
                let refusal = isHidden ? 404 : 403
                try await admin.ada.expect(
                    """
                    \(isHidden ? 404 : 200) GET \(type)/s
                    403 POST \(type) \(text)
                    \(refusal) PUT \(type)/s \(text)
                    \(refusal) DELETE \(type)/s
                    """)
                guard type == "Observation" else { continue }
                try await admin.ada.expect(
                    """
                    \(refusal) PUT Observation/s \(observationText("s", of: "ada"))
                    403 PUT Observation/a1 {'resourceType':'Observation','id':'a1',\(members)}
                    """)
            }
        }
    }

    @Test func thePatientsOwnResourcesCanBeWritten() async throws {
        try await withAccess({ $0.baseURL = "https://spine.example/fhir" }) { admin, _ in
            try await admin.ada.expect(
                """
                201 POST Observation {'resourceType':'Observation','performer':[\(Self.ada)]}
                201 POST Observation \(observationText("x", of: "ada/_history/3"))
                201 POST Observation {'resourceType':'Observation','subject':{'reference':'https://spine.example/fhir/Patient/ada','type':'Patient','display':'Ada'}}
                201 POST Observation \(observationText("x", of: "ada", ",'performer':[{'display':'Dr Grey'},{'reference':'Practitioner/unknown'}]"))
                201 POST Observation \(observationText("x", of: "ada", ",'identifier':[{'value':'Encounter/b4'}]"))
                201 POST Observation \(Self.inEncounter("https://other.example/fhir/Encounter/b4"))
                422 POST Observation \(Self.inEncounter("https://spine.example/fhir/Encounter/b4"))
                200 PUT Patient/ada {'resourceType':'Patient','id':'ada','identifier':[{'system':'urn:app','value':'9990000018'}]}
                412 POST Observation \(observationText("x", of: "ada", ",'focus':[{'reference':'Patient?identifier=9990000026'}]"))
                """)
        }
    }

    @Test func aDeletedResourceIsProtectedLikeALiveOne() async throws {
        try await withAccess { admin, _ in
            let both = observationText(
                "both", of: "ada", ",'performer':[{'reference':'Patient/ben'}]")
            try await admin.expect("201 PUT Observation/both \(both)\n204 DELETE Observation/both")
            let own = observationText("both", of: "ada")
            try await admin.ada.expect(
                """
                403 PUT Observation/both \(own)
                403 PUT Observation?code=X \(own)
                403 POST / \(bundleText("transaction", "PUT Observation/both \(own)"))
                410 GET Observation/both
                """)
        }
    }

    @Test(arguments: [true, false])
    func newReferencesStayInTheCompartment(checksReferences: Bool) async throws {
        try await withAccess(storing: [], { $0.checksReferences = checksReferences }) { admin, _ in
            let post = "POST Observation \(Self.inEncounter("Encounter/b4"))"
            try await admin.store("Patient/ada\nPatient/ben\nEncounter/own 'subject':\(Self.ada)")
            let missing = try await admin.ada.run(post)
            try await admin.store(
                """
                Encounter/b4 'subject':{'reference':'Patient/ben'}
                DocumentReference/d 'subject':{'reference':'Patient/ben'},'author':[\(Self.ada)]
                Observation/a1 'subject':\(Self.ada)
                """)
            #expect(missing.status == 422)
            #expect(try await admin.ada.run(post).text == missing.text)
            let visit =
                "{'fullUrl':'urn:uuid:1','request':{'method':'POST','url':'Encounter'},'resource':{'resourceType':'Encounter','subject':\(Self.ada)}}"
            let result =
                "{'request':{'method':'POST','url':'Observation'},'resource':\(Self.inEncounter("urn:uuid:1"))}"
            let own = "POST Observation \(Self.inEncounter("Encounter/own"))"
            try await admin.ada.expect(
                """
                422 POST Observation \(Self.inEncounter("Encounter/b4/_history/1"))
                422 POST Observation Host:other.example \(Self.inEncounter("http://localhost/fhir/Encounter/b4"))
                422 POST Observation \(observationText("x", of: "ada", ",'encounter':'Encounter/b4'"))
                422 POST Provenance {'resourceType':'Provenance','target':[\(Self.ada),{'reference':'Encounter/b4'}]}
                422 POST DocumentReference {'resourceType':'DocumentReference','subject':\(Self.ada),'relatesTo':[{'code':'replaces','target':{'reference':'DocumentReference/d'}}]}
                422 PUT Observation/a1 \(Self.inEncounter("Encounter/b4", id: "a1"))
                422 PATCH Observation/a1 [{'op':'add','path':'/encounter','value':{'reference':'Encounter/b4'}}]
                422 POST / \(bundleText("transaction", post))
                422 POST / \(bundleText("transaction", "DELETE Encounter/own", own))
                201 \(own)
                200 POST / {'resourceType':'Bundle','type':'transaction','entry':[\(result),\(visit)]}
                """)
            try await admin.with("patient/*.cruds user/Encounter.rs", patient: "ada")
                .expect("422 \(post)")
            try await admin.with(
                "patient/*.cruds user/*.rs user/Observation.c?status=final", patient: "ada"
            )
            .expect(
                """
                422 \(post)
                201 POST Observation \(observationText("x", of: "ada", ",'status':'final','encounter':{'reference':'Encounter/b4'}"))
                """)
        }
    }

    @Test func anExistingReferenceMayStayInItsElement() async throws {
        try await withAccess { admin, _ in
            try await admin.store(
                "Observation/a1 'subject':\(Self.ada),'focus':[{'reference':'Encounter/b4'}]")
            try await admin.ada.expect(
                """
                200 PATCH Observation/a1 [{'op':'add','path':'/status','value':'final'}]
                422 PUT Observation/a1 \(Self.inEncounter("Encounter/b4", id: "a1"))
                """)
        }
    }

    @Test func aTargetThatIsRefiledDuringAWriteIsRefused() async throws {
        try await withAccess { admin, _ in
            try await admin.store("Encounter/e 'subject':\(Self.ada)")
            let refiled = try json(
                #"{"resourceType":"Encounter","id":"e","subject":{"reference":"Patient/ben"}}"#)
            admin.service.interfere { service in
                let put = PutRequest(key: Bytes("Encounter/e".utf8), value: refiled.serialized())
                _ = try? service.apply(TxnRequest(success: [.put(put)]))
            }
            try await admin.ada.expect("422 POST Observation \(Self.inEncounter("Encounter/e"))")
        }
    }
}
