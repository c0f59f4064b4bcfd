import AccessModel
import FHIRCore
import FHIRSearch
import FHIRValidation
import JSON
import NHSRecords
import Primitives
import RecordStore
import Testing

@Suite struct NHSPropertyTests {
    private static let patient = """
        {'resourceType':'Patient','id':'9990000018','gender':'female','birthDate':'1984-01-31',
        'maritalStatus':{'text':'m'},
        'name':[{'use':'official','family':'Smith-Hale','given':['Ada','May']},{'id':'1','use':'maiden','family':'Ash'}],
        'address':[{'line':['1 Mill Lane'],'city':'Leeds','postalCode':'LS1 6AE','period':{'start':'2020-01-01T10:00:00Z'}}],
        'telecom':[{'id':'t','system':'phone','use':'mobile','value':'07700900001'},{'system':'sms','value':'07700900002'}],
        'generalPractitioner':[{'identifier':{'value':'Y12345'}}]}
        """

    private static let bodies = [
        """
        {'resourceType':'Subscription','status':'requested','reason':'','criteria':'eventType=pds-change-of-gp-2,nhs-number-change-2',
        'channel':{'type':'rest-hook','endpoint':'https://hooks.example/in','payload':'application/json'}}
        """,
        """
        {'patches':[{'op':'test','path':'/address/0/id','value':'1'},{'op':'replace','path':'/address/0/postalCode','value':'LS2 7EW'},
        {'op':'add','path':'/name/-','value':{'use':'temp','family':'Oak','prefix':['Dr.'],'period':{'start':'2021-02-03','end':'2022-01-01'}}},
        {'op':'test','path':'/telecom/0/id','value':'t'},{'op':'remove','path':'/telecom/0'}]}
        """,
        """
        {'patches':[{'op':'add','path':'/deceasedDateTime','value':'2020-01-01'},{'op':'add','path':'/extension/-','value':
        {'url':'https://fhir.hl7.org.uk/StructureDefinition/Extension-UKCore-DeathNotificationStatus','extension':[{'url':
        'deathNotificationStatus','valueCodeableConcept':{'coding':[{'system':'urn:s','code':'1'}]}}]}}]}
        """,
        """
        {'patches':[{'op':'add','path':'/contact/-','value':{'relationship':[{'coding':[{'code':'C'}]}],
        'telecom':[{'system':'email','value':'kin@example.org'}]}},{'op':'replace','path':'/generalPractitioner/0',
        'value':{'id':'1','identifier':{'value':'Y23456'}}},{'op':'add','path':'/multipleBirthInteger','value':2}]}
        """,
        """
        {'name':[{'use':'usual','family':'Elm','given':['Bea','Jo Anne']}],'gender':'female','birthDate':'1990-05-06',
        'address':[{'use':'home','line':['','2 Quay'],'postalCode':'LS1 4BU'}],'telecom':[{'system':'phone','value':'1'}],
        'extension':[{'url':'https://fhir.hl7.org.uk/StructureDefinition/Extension-UKCore-RegisteringAuthority','extension':[
        {'url':'registeringAuthorityType','valueCodeableConcept':{'coding':[{'code':'x'}]}},
        {'url':'organisationIdentifier','valueString':'RGS'}]}]}
        """,
        "{'family':'Smyth','given':'Ada','birthdate':'ge1984-01-01','_fuzzy-match':'true','general-practitioner':'y1'}",
        "{'subject:identifier':'https://fhir.nhs.uk/Id/nhs-number|9990000018','type':'http://snomed.info/sct|736253002'}",
        """
        {'resourceType':'DocumentReference','status':'current',
        'subject':{'identifier':{'system':'https://fhir.nhs.uk/Id/nhs-number','value':'9990000018'}},
        'custodian':{'identifier':{'system':'https://fhir.nhs.uk/Id/ods-organization-code','value':'Y05868'}},
        'author':[{'identifier':{'system':'https://fhir.nhs.uk/Id/ods-organization-code','value':'Y05868'}}],
        'type':{'coding':[{'system':'http://snomed.info/sct','code':'736253002','display':'d'}]},
        'category':[{'coding':[{'system':'http://snomed.info/sct','code':'734163000','display':'d'}]}],
        'context':{'practiceSetting':{'coding':[{'system':'http://snomed.info/sct','code':'1','display':'d'}]}},
        'content':[{'attachment':{'contentType':'text/html','url':'https://example.org'},'format':{'system':
        'https://fhir.nhs.uk/England/CodeSystem/England-NRLFormatCode','code':'urn:nhs-ic:unstructured','display':
        'Unstructured Document'},'extension':[{'url':'https://fhir.nhs.uk/England/StructureDefinition/Extension-England-ContentStability',
        'valueCodeableConcept':{'coding':[{'system':'https://fhir.nhs.uk/England/CodeSystem/England-NRLContentStability',
        'code':'static','display':'Static'}]}}]}]}
        """,
    ]

    private static let leaves: [JSONValue] = [
        .null, true, 0, -1, "", " ", "-", "*", "a*", "é", "\u{0}", "0001-01-01", "9999-12-31",
        "2020-02-30", "2020", [], [:],
        [[]], "add", "remove", "replace", "test", "/", "/name", "/name/-", "/name/0", "/name/9/id",
        "/name/-1", "/extension/0",
        "/extension/0/extension/0", "/address/0/line/0", "/telecom/0/id", "/id", "/meta/security",
        "/gender", "usual", "temp",
    ]

    /// Replaces, drops or repeats one part of a value.
    func damaged(_ value: JSONValue, _ random: inout SeededGenerator) -> JSONValue {
        let choice = Int.random(in: 0..<20, using: &random)
        if choice > 0, var members = value.object?.members,
            let at = members.indices.randomElement(using: &random)
        {
            if choice < 3 {
                members.remove(at: at)
            } else {
                members[at].value = damaged(members[at].value, &random)
            }
            return .object(JSONObject(members))
        }
        if choice > 0, var items = value.array, let at = items.indices.randomElement(using: &random)
        {
            if choice < 3 {
                items.append(items[at])
            } else {
                items[at] = damaged(items[at], &random)
            }
            return .array(items)
        }
        return Self.leaves.randomElement(using: &random) ?? .null
    }

    @Test(arguments: 0..<8) func damagedRequestsAreRejectedOrKeepTheProperties(_ number: Int) throws
    {
        var random = SeededGenerator(seed: UInt64(number))
        let pair = try json("[\(Self.bodies[number]),\(Self.patient)]".replacing("'", with: "\""))
        let outcomes = (0..<400).map { round in
            var value = pair
            for _ in 0..<round % 3 { value = damaged(value, &random) }
            let outcome = fuzzNHS(value.serialized() + repeatElement(0x20, count: round % 2))
            #expect(outcome.broken == nil, "\(String(decoding: value.serialized(), as: UTF8.self))")
            return outcome.isAccepted
        }
        #expect(outcomes.contains(true) && outcomes.contains(false))
    }

    @Test func theIndexFindsTheSamePatientsAsAScan() async throws {
        try await withIndexedFHIR { fhir in
            var random = SeededGenerator(seed: 24)
            let long = String(repeating: "Ab", count: 60)
            let names = [
                "Smith", "Smyth", "Smith-Hale", "Ada", "Adam", "Thomas", "O’Neil", "ONeill", "Ó",
                "李", "Åda", "OʼNeil", "Smith–Hale", long,
            ]
            let (dates, postcodes) = (
                ["1984-01-31", "1984-02-01", "1984", "1969-12-31"], ["LS1 6AE", "ls16ab", "M1 1AA"]
            )
            func pick(_ texts: [String]) -> String { texts.randomElement(using: &random) ?? "" }
            let numbers = (9_990_000_000..<9_990_001_400).map(String.init).filter(NHSNumber.isValid)
            for number in numbers + ["not-a-number"] {
                let name = (0..<2).map { index -> JSONValue in
                    [
                        "use": index == 0 ? "usual" : "old", "family": .string(pick(names)),
                        "given": [.string(pick(names)), .string(pick(names))],
                    ]
                }
                let patient: JSONValue = [
                    "resourceType": "Patient", "id": .string(number), "name": .array(name),
                    "gender": "female",
                    "meta": ["security": [["code": .string(pick(["U", "U", "U", "R"]))]]],
                    "birthDate": .string(pick(dates)),
                    "address": [
                        [
                            "use": .string(pick(["home", "old"])),
                            "postalCode": .string(pick(postcodes)),
                        ]
                    ],
                    "telecom": [["system": "phone", "value": .string(pick(["0113 1", "01132"]))]],
                    "generalPractitioner": [
                        ["identifier": ["value": .string(pick(["Y1", "Y2"]))]]
                    ],
                ]
                try #require(try await fhir.put("Patient/\(number)", patient).status == 201)
            }
            var matched = 0
            for _ in 0..<120 {
                let isFuzzy = Bool.random(using: &random)
                let wanted =
                    names.dropLast()
                    + (isFuzzy
                        ? ["Smiht", "Tomas"] : ["Sm*", "Sm*th", "ad*", "Ab*b", "o'neil", "o‘n*"])
                var items = [("family", pick(Array(wanted))), ("_fuzzy-match", "\(isFuzzy)")]
                items.append(("birthdate", pick(["eq1984-01-31", "ge1984-01-01", "le1984-01-01"])))
                let optional = [
                    ("given", pick(Array(wanted))), ("_history", "true"), ("phone", "01131"),
                    ("general-practitioner", "y1"),
                    ("address-postalcode", pick(postcodes + (isFuzzy ? [] : ["LS*", "ls1*b"]))),
                ]
                items += optional.filter {
                    $0.0 == "given" && isFuzzy || Int.random(in: 0..<4, using: &random) == 0
                }
                if isFuzzy, items.contains(where: { $0.0 == "address-postalcode" }),
                    Bool.random(using: &random)
                {
                    items[0] = ("gender", "female")
                }
                let trace = try PatientQuery(items).trace
                let results = try await fhir.service.read(linearizable: true) { reader in
                    let found = [true, false].map { usesIndex -> [String: Double]? in
                        guard let view = try? SearchView(reader), view.isIndexed else { return nil }
                        if !usesIndex { view.ignoreIndex() }
                        var scores: [String: Double] = [:]
                        let done: Void? = try? view.trace(trace, at: 0) { patient, _, score in
                            scores[patient.key.id] = score
                            return true
                        }
                        return done.map { scores }
                    }
                    return (found, 0)
                }
                #expect(results[0] != nil && results[0] == results[1], "\(items)")
                matched += results[0]?.isEmpty == false ? 1 : 0
            }
            #expect(matched > 40)
        }
    }

    @Test func onlyWellFormedNamesGrantAccess() {
        let grant = SMARTGrant(
            scope: "spine/pds.worker spine/nrl.producer:Y05868 spine/nrl.consumer:RX1?type=1,HDTAP",
            patient: nil)
        #expect(grant.scopes.isEmpty && grant.services.demographics == [.worker])
        let locators = grant.services.locators.map {
            "\($0.side) \($0.organisation) \($0.types?.sorted() ?? ["all"])"
        }
        #expect(
            locators.sorted() == [#"consumer RX1 ["1", "HDTAP"]"#, #"producer Y05868 ["all"]"#])
        let malformed = [
            "spine/pds.", "spine/pds.Worker", "spine/pds.*", "spine/nrl.producer",
            "spine/nrl.producer:", "spine/nrl.producer:y05868",
            "spine/nrl.producer:Y05868?", "spine/nrl.producer:Y05868?type=",
            "spine/nrl.producer:Y05868?kind=1",
            "spine/nrl.producer:Y05868?type=1,", "spine/nrl.producer:Y05868:X", "system/*.cruds",
            "root",
        ]
        #expect(ServiceGrant(names: malformed).isEmpty)
    }
}
