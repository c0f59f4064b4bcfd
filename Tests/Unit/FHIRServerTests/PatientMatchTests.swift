import FHIRDatabase
import FHIRServer
import JSON
import Synchronization
import Testing

@Suite struct PatientMatchTests {
    private static func person(
        _ given: String, _ family: String = "Ash", born: String = "1980-03-01"
    ) -> String {
        "'name':[{'family':'\(family)','given':['\(given)']}],'birthDate':'\(born)'"
    }

    private static func number(_ value: Int) -> String {
        "'identifier':[{'system':'urn:n','value':'\(value)'}]"
    }

    private static let patients = """
        Patient/ada \(person("Ada")),\(number(1)),'gender':'female','address':[{'postalCode':'LS1 4AB'}]
        Patient/twin \(person("Ava")),\(number(2)),'gender':'female'
        Patient/older \(person("Ada", born: "1950-03-01"))
        Patient/ben \(person("Ben", "Birch")),\(number(3))
        Patient/copy \(person("Ben", "Birch")),\(number(3))
        Patient/safe \(person("Sam", "Yew")),'meta':{'security':[{'code':'R'}]},'address':[{'postalCode':'LS1 4AB'}]
        Patient/9990000026 \(person("Baby", "Elm")),'multipleBirthInteger':1
        Patient/merged \(number(4)),'link':[{'type':'replaced-by','other':{'reference':'Patient/ben'}}]
        """

    private static func match(_ fhir: FHIRClient, _ members: String, _ query: String = "")
        async throws -> String
    {
        let reply = try await fhir.run(
            "POST Patient/$match\(query) {'resourceType':'Parameters','parameter':[{'name':'resource','resource':{'resourceType':'Patient',\(members)}}]}"
        )
        let found: [String] = reply.entries.map {
            let grade = $0["search"]?["extension"]?.array?.first?["valueCode"]?.string
            return "\($0["resource"]?["id"]?.string ?? ""):\(grade ?? "")"
        }
        return reply.status == 200 ? found.joined(separator: " ") : "\(reply.status)"
    }

    @Test(arguments: [nil, 4]) func initials(partitions: Int?) async throws {
        let cases: [(String, String)] = [
            (Self.person("A"), "ada:possible twin:possible"),
            (Self.person("a."), "ada:possible twin:possible"),
            (Self.person("A.J."), "ada:possible twin:possible"),
            (Self.person("A", "Ashe"), "ada:possible twin:possible"),
            ("\(Self.person("A")),\(Self.number(1))", "ada:probable twin:possible"),
            (Self.person("Émile", "Oak"), "short:possible"), (Self.person("Z"), ""),
            (Self.person("A", "Birch"), ""), (Self.person("Agnes", "A"), ""),
        ]
        try await TestPartitions.$count.withValue(partitions) {
            try await withIndexedFHIR({ $0.validation = .off }) { fhir in
                try await fhir.store("\(Self.patients)\nPatient/short \(Self.person("E.", "Oak"))")
                for (members, expected) in cases {
                    #expect(try await Self.match(fhir, members) == expected, "\(members)")
                }
            }
        }
    }

    @Test(arguments: [false, true]) func grades(isIndexed: Bool) async throws {
        let (ada, one) = (Self.person("Ada"), Self.number(1))
        let cases: [(String, String)] = [
            (one, "ada:certain"),
            ("\(Self.person("Baby", "Elm")),'multipleBirthInteger':2", "9990000026:possible"),
            (
                "'identifier':[{'system':'https://fhir.nhs.uk/Id/nhs-number','value':'9990000026'}]",
                "9990000026:possible"
            ), (Self.person(String(repeating: "a", count: 201)), "400"),
            ("\(Self.person("Sam", "Yew")),'address':[{'postalCode':'M1 1AA'}]", "safe:possible"),
            ("\(ada),\(one)", "ada:certain twin:possible"),
            (ada, "ada:probable twin:possible"),
            ("\(Self.person("Ada", "Ashe")),\(one)", "ada:probable twin:possible"),
            ("\(ada),'gender':'male'", "ada:possible twin:possible"),
            ("\(ada),\(Self.number(9))", "ada:possible twin:possible"),
            ("\(ada),'address':[{'postalCode':'ls14ab'}]", "ada:probable twin:possible"),
            ("\(ada),'address':[{'postalCode':'M1 1AA'}]", "ada:possible twin:possible"),
            ("\(one),'birthDate':'1981-03-01'", "ada:possible"),
            ("\(one),'name':[{'family':'Oak'}]", "ada:possible"),
            (Self.number(3), "ben:probable copy:probable"), (Self.number(4), "ben:certain"),
            (Self.person("Zoe", "Quill"), ""),
            ("'name':[{'family':'Ash'}]", "400"), (Self.person("Ada", born: "1980"), "400"),
            ("'identifier':[{'value':'1'}]", "400"),
            ("\(one),'birthdate':'1981-03-01'", "400"),
        ]
        try await withAccess(isIndexed: isIndexed, storing: [Self.patients]) {
            admin, _ async throws in
            for (members, expected) in cases {
                #expect(try await Self.match(admin, members) == expected, "\(members)")
            }
            #expect(try await Self.match(admin, ada, "?onlyCertainMatches=true") == "")
            #expect(try await Self.match(admin, ada, "?count=0") == "400")
        }
    }

    @Test func aMatchIsConfinedAndAudited() async throws {
        try await withAccess(storing: [Self.patients]) { admin, gatekeeper async throws in
            #expect(try await Self.match(admin.ada, Self.person("Ava")) == "ada:possible")
            #expect(
                try await Self.match(admin.with("system/Patient.r"), Self.person("Ava")) == "403")
            _ = gatekeeper.takeEvents()
            gatekeeper.state.withLock { $0.audits = true }
            #expect(try await Self.match(admin, Self.person("Ava"), "?count=1") == "twin:probable")
            #expect(gatekeeper.takeEvents() == ["read $match 200 Patient/twin @ada @twin"])
        }
    }
}
