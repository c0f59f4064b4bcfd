import JSON
import NHSRecords
import Primitives
import Testing

@Suite struct PrescriptionTests {
    private static let id =
        "{'system':'https://fhir.nhs.uk/Id/prescription-order-number','value':'24F5DA-A83008-7EFE6Z'}"
    private static let number =
        "{'system':'https://fhir.nhs.uk/Id/nhs-number','value':'9990000018'}"
    private static let prefix = "https://fhir.nhs.uk/StructureDefinition/Extension-"

    private func site(_ code: String) -> String {
        "{'identifier':{'system':'https://fhir.nhs.uk/Id/ods-organization-code','value':'\(code)'}}"
    }

    private func role(_ code: String) -> String {
        "{'resourceType':'PractitionerRole','id':'r','organization':\(site(code))}"
    }

    private func repeats(_ issued: Int) -> String {
        "{'url':'\(Self.prefix)EPS-RepeatInformation','extension':[{'url':'numberOfRepeatsIssued','valueInteger':\(issued)}]}"
    }

    private func item(_ item: Int, _ more: String) -> String {
        """
        {'resourceType':'MedicationRequest','id':'m','groupIdentifier':\(Self.id),\(more),
        'identifier':[{'system':'https://fhir.nhs.uk/Id/prescription-order-item-number','value':'i\(item)'}]}
        """
    }

    private func message(_ event: String, _ resources: [String], id: Int = 0, header: String = "")
        -> String
    {
        """
        {'resourceType':'Bundle','type':'message','identifier':{'value':'n\(id)'},'entry':[
        {'resource':{'resourceType':'MessageHeader',\(header)'eventCoding':{'code':'\(event)'}}},
        {'fullUrl':'p','resource':{'resourceType':'Patient','identifier':[\(Self.number)]}},
        {'fullUrl':'r','resource':\(role("A83008"))},\(resources.map { "{'resource':\($0)}" }.joined(separator: ","))]}
        """
    }

    private var people: String { "'subject':{'reference':'p'},'requester':{'reference':'r'}" }

    private func order(start: String = "2025-06-01") -> String {
        let items = (0..<2).map {
            item(
                $0,
                """
                \(people),'status':'active','intent':'order','courseOfTherapyType':{'coding':[{'code':'continuous-repeat-dispensing'}]},
                'dosageInstruction':[{}],'dispenseRequest':{'quantity':{'value':1},'numberOfRepeatsAllowed':\($0 + 1),'performer':\(site("FA001")),'validityPeriod':{'start':'\(start)'}}
                """)
        }
        return message(
            "prescription-order",
            items + ["{'resourceType':'Provenance','signature':[{'data':'AA=='}]}"])
    }

    private func anyMessage(_ random: inout SeededGenerator) -> String {
        func pick<Value>(_ values: Value...) -> Value { values.randomElement(using: &random)! }
        let (code, issued, id) = (
            pick("FA001", "FA001", "FA001", "FA002"), pick(0, 0, 1, 2), pick(0, 1)
        )
        let replaces = pick(
            "", "",
            "'extension':[{'url':'\(Self.prefix)replacementOf','valueIdentifier':{'value':'n0'}}],")
        switch Int.random(in: 0..<30, using: &random) {
        case 0:
            let cancel =
                "\(people),'status':'cancelled','statusReason':{'coding':[{'code':'0001'}]}"
            return message("prescription-order-update", [item(id, cancel)])
        case 1..<9:
            return """
                {'resourceType':'Parameters','parameter':[{'name':'owner','resource':\(site(code))},{'name':'agent','resource':{}},
                {'name':'status','valueCode':'accepted'},{'name':'group-identifier','valueIdentifier':\(Self.id)}]}
                """
        case 9..<14:
            return """
                {'resourceType':'Task','status':'\(pick("rejected", "in-progress"))','contained':[\(role(code))],'requester':{'reference':'#r'},
                'groupIdentifier':\(Self.id),'for':{'identifier':\(Self.number)},'focus':{'identifier':{'value':'n\(id)'}},
                'statusReason':{'coding':[{'code':'1'}]},'extension':[\(repeats(issued))]}
                """
        case 14..<25:
            let status = pick("0003", "0006", "0006", "0007")
            let dispenses = (0..<2).map { index in
                """
                {'resourceType':'MedicationDispense','subject':{'reference':'p'},'performer':[{'actor':{'reference':'#r'}}],
                'contained':[\(role(code)),\(item(index, "'basedOn':[{'extension':[\(repeats(issued))]}]"))],
                'authorizingPrescription':[{'reference':'#m'}],'type':{'coding':[{'code':'\(pick("0001", "0001", "0002", "0002", "0003", "0005"))'}]},
                'extension':[{'url':'\(Self.prefix)EPS-TaskBusinessStatus','valueCoding':{'code':'\(status)'}}]}
                """
            }
            return message("dispense-notification", dispenses, id: id, header: replaces)
        default:
            return """
                {'resourceType':'Claim',\(replaces)'status':'active','use':'claim','contained':[\(role(code))],'provider':{'reference':'#r'},
                'identifier':[{'value':'n\(id)'}],'patient':{'identifier':\(Self.number)},'item':[{'extension':[\(repeats(issued))]}],
                'prescription':{'extension':[{'url':'\(Self.prefix)DM-GroupIdentifier','extension':[{'url':'shortForm','valueIdentifier':\(Self.id)}]}]}}
                """
        }
    }

    private func parsed(_ messages: [String]) throws -> JSONValue {
        try json("[\(messages.joined(separator: ","))]".replacing("'", with: "\""))
    }

    @Test func randomMessagesKeepTheInvariants() throws {
        var random = SeededGenerator(seed: 40)
        var (kinds, statuses) = (Set<Prescription.Step.Kind>(), Set<LifeCycle.Status>())
        for _ in 0..<40 {
            let messages = try parsed([order()] + (0..<60).map { _ in anyMessage(&random) })
            let (broken, prescription) = fuzzEPS(messages.serialized())
            #expect(broken == nil, "\(prescription?.steps ?? [])")
            kinds.formUnion(prescription?.steps.map(\.kind) ?? [])
            statuses.formUnion(prescription?.steps.map(\.status) ?? [])
        }
        #expect(kinds.count == 10 && statuses.isSuperset(of: [.claimed, .noClaim]))
    }

    @Test func damagedMessagesAreRejectedOrKeepTheInvariants() throws {
        var random = SeededGenerator(seed: 41)
        let outcomes = try (0..<150).map { _ in
            let messages = try parsed([order()] + (0..<6).map { _ in anyMessage(&random) })
            let damaged = JSONValue.array(
                (messages.array ?? []).map { NHSPropertyTests().damaged($0, &random) })
            let outcome = fuzzEPS(damaged.serialized())
            #expect(
                outcome.broken == nil, "\(String(decoding: damaged.serialized(), as: UTF8.self))")
            return outcome.prescription != nil
        }
        #expect(outcomes.contains(true) && outcomes.contains(false))
    }

    @Test(arguments: [
        ("2025-08-31", "2026-08-30T23:59:59.999Z"), ("2028-02-29", "2029-02-27T23:59:59.999Z"),
        ("0001-01-01", "2026-06-14T23:59:59.999Z"), ("9999-12-31", "9999-12-30T23:59:59.999Z"),
    ])
    func repeatDispensingLastsTwelveMonths(start: String, end: String) throws {
        let (broken, prescription) = fuzzEPS(try parsed([order(start: start)]).serialized())
        #expect(broken == nil && prescription?.task["executionPeriod"]?["end"]?.string == end)
    }

    @Test func theCheckCharacterFindsEverySingleError() {
        let valid = Array("24F5DA-A83008-7EFE6Z")
        #expect(PrescriptionID(String(valid).lowercased())?.text == String(valid))
        for index in valid.indices {
            for other in "0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZ+-. é" where other != valid[index] {
                var changed = valid
                changed[index] = other
                #expect(PrescriptionID(String(changed)) == nil)
            }
        }
    }
}
