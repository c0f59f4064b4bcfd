import JSON
import NHSRecords
import Primitives
import Testing

@Suite struct SCRPropertyTests {
    private static let number =
        "{'system':'https://fhir.nhs.uk/Id/nhs-number','value':'9990000018'}"

    private static func uuid(_ digit: Int) -> String {
        "AAAAAAAA-0000-4000-8000-00000000000\(digit)"
    }

    private static func upload(id: String, replacing old: String?) -> String {
        let relation = old.map {
            "'relatesTo':[{'code':'replaces','targetIdentifier':{'value':'\($0)'}}],"
        }
        return """
            {'resourceType':'Bundle','type':'document','identifier':{'system':'urn:s','value':'1'},
            'timestamp':'2025-01-01T00:00:00Z','entry':[{'resource':{'resourceType':'Composition','status':'final',
            'identifier':{'system':'urn:s','value':'\(id)'},'date':'2025-01-01',\(relation ?? "")
            'type':{'coding':[{'system':'http://snomed.info/sct','code':'196981000000101'}]},'subject':{'reference':'Patient/p'},
            'section':[{'text':{'div':'<div xmlns=\\'http://www.w3.org/1999/xhtml\\'>é</div>'}}]}},
            {'resource':{'resourceType':'Observation','valueQuantity':{'value':1.50}}},
            {'resource':{'resourceType':'Patient','id':'p','identifier':[\(number)]}}]}
            """
    }

    private static let bodies = [
        upload(id: uuid(1), replacing: uuid(0)),
        """
        {'resourceType':'Parameters','parameter':[{'name':'setPermissions','part':[{'name':'nhsNumber','valueString':'9990000018'},
        {'name':'permissionCode','valueCoding':{'system':'https://fhir.nhs.uk/CodeSystem/SCR-ACSPermission','code':'No'}}]}]}
        """,
        """
        {'resourceType':'AuditEvent','extension':[{'url':'urn:m','valueString':'m'}],'recorded':'2025-01-01T00:00:00Z',
        'type':{'system':'https://fhir.nhs.uk/CodeSystem/SCR-AlertType','code':'2'},
        'subtype':[{'system':'https://fhir.nhs.uk/CodeSystem/SCR-AlertReason','code':'5'}],'agent':[{'who':{'identifier':\(number)}},
        {'who':{'identifier':{'system':'https://fhir.nhs.uk/Id/ods-organization-code','value':'T10101'}}},
        {'who':{'identifier':{'system':'https://fhir.nhs.uk/Id/sds-user-id','value':'1'}}}],
        'source':{'observer':{'identifier':{'system':'urn:s','value':'1'}}},'entity':[{'what':{'identifier':{'value':'1'}}}]}
        """,
        "{'patient':'https://fhir.nhs.uk/Id/nhs-number|9990000018','_sort':'date','_count':'1'}",
        "{'composition.identifier':'\(uuid(1))','composition.subject:Patient.identifier':'https://fhir.nhs.uk/Id/nhs-number|9990000018'}",
    ]

    private func parsed(_ text: String) throws -> JSONValue {
        try json(text.replacing("'", with: "\""))
    }

    /// The last case is a stored summary.
    @Test(arguments: 0..<6) func damagedMessagesAreRejectedOrKeepTheProperties(_ number: Int) throws
    {
        var random = SeededGenerator(seed: UInt64(number))
        var whole = try parsed(Self.bodies[number % Self.bodies.count])
        if number == Self.bodies.count {
            whole = SummaryDocument.resource(
                for: try Summary(submitted: whole), date: "2025-01-01T00:00:00Z")
        }
        let outcomes = (0..<200).map { round in
            var value = whole
            for _ in 0..<round % 3 { value = NHSPropertyTests().damaged(value, &random) }
            let outcome = fuzzSCR(value.serialized())
            #expect(outcome.broken == nil, "\(String(decoding: value.serialized(), as: UTF8.self))")
            return outcome.isAccepted
        }
        #expect(outcomes[0] && outcomes.contains(false))
    }

    @Test func anUploadNeedsConsentANewUUIDAndTheLatestSummary() throws {
        func status(
            replacing old: String?, latest: String?, _ permission: SummaryPermission = .ask,
            isDuplicate: Bool = false
        ) throws -> Int {
            let summary = try Summary(
                submitted: parsed(Self.upload(id: Self.uuid(1), replacing: old)))
            do {
                try summary.admit(latest: latest, permission: permission, isDuplicate: isDuplicate)
            } catch {
                return error.status
            }
            return 201
        }
        let (old, own, other) = (Self.uuid(0), Self.uuid(1), Self.uuid(2))
        #expect(try status(replacing: nil, latest: nil) == 201)
        #expect(try status(replacing: old, latest: nil) == 201)
        #expect(try status(replacing: old.lowercased(), latest: old) == 201)
        #expect(try status(replacing: nil, latest: old) == 400)
        #expect(try status(replacing: other, latest: old) == 400)
        #expect(try status(replacing: own, latest: own) == 400)
        #expect(try status(replacing: old, latest: old, isDuplicate: true) == 400)
        #expect(try status(replacing: old, latest: old, .no) == 403)
    }
}
