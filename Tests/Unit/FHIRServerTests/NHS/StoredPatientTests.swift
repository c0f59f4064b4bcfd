import JSON
import NHSRecords
import Primitives
import RecordModel
import RecordStore
import Synchronization
import Testing

@testable import FHIRSearch

/// The code that reads a Patient's stored text agrees with the code that reads its tree.
@Suite struct StoredPatientTests {
    private static let ukCore: String =
        "https://fhir.hl7.org.uk/StructureDefinition/Extension-UKCore-"

    /// PDS shows all its lists as they are stored.
    private static let ordinary: String = """
        {'resourceType':'Patient','id':'9990000018','meta':{'security':[{'code':'U'}]},
        'identifier':[{'system':'urn:local','value':'7'},{'extension':[{'url':'\(ukCore)NHSNumberVerificationStatus',
        'valueCodeableConcept':{'coding':[{'code':'01'}]}}],'system':'https://fhir.nhs.uk/Id/nhs-number','value':'9990000018'}],
        'name':[{'id':'1','use':'usual','period':{'start':'1984-01-31'},'family':'Ó Dálaigh','given':['Ada','May']},
        {'id':'2','use':'maiden','family':'Ash'}],'gender':'female','birthDate':'1984-01-31','maritalStatus':{'text':'m'},
        'address':[{'id':'1','use':'home','line':['1 Mill Lane'],'postalCode':'LS1 6AE','extension':[{'url':'\(ukCore)AddressKey',
        'extension':[{'url':'type','valueCoding':{'system':'urn:s','code':'PAF'}},{'url':'value','valueString':'1'}]}]},
        {'id':'2','use':'temp','text':'Second Home','period':{'start':'2020-01-01','end':'2021-01-01'}}],
        'telecom':[{'id':'1','system':'phone','use':'mobile','value':'1'},{'id':'2','system':'email','value':'a@example.org'}],
        'contact':[{'id':'1','relationship':[{'coding':[{'code':'C'}]}],'telecom':[{'system':'phone','value':'2'}]}],
        'generalPractitioner':[{'id':'1','type':'Organization','identifier':{'value':'Y12345'}}],
        'managingOrganization':{'identifier':{'value':'Y12345'}},'multipleBirthInteger':2,
        'extension':[{'url':'\(ukCore)NHSCommunication','extension':[{'url':'interpreterRequired','valueBoolean':true}]},
        {'url':'\(ukCore)NominatedPharmacy','valueReference':{'identifier':{'value':'FA001'}}},
        {'url':'https://fhir.nhs.uk/StructureDefinition/Extension-PDS-RemovalFromRegistration','extension':[
        {'url':'removalFromRegistrationCode','valueCodeableConcept':{'coding':[{'code':'EMB'}]}},
        {'url':'effectiveTime','valuePeriod':{'start':'2020-01-01T00:00:00+00:00'}}]}]}
        """

    private static let leaves: [JSONValue] = [
        .null, true, false, 0, 9, 10, "", "1", "2", "usual", "official", "home", "work", "old",
        "other", "R", "V",
        "REDACTED", "AFN", "2020", "2020-01-01", "2020-01\n0", "2020-01-01T23:30:00-01:00",
        "9990000018", "Patient",
        "Patient/9990000026/_history/this-revision", "\u{1}", [], [:], ["a"], [["code": "R"]],
        [["code": "U"], ["code": "V"]],
        [["type": "replaced-by", "other": ["reference": "Patient/9990000026"]]],
        [["url": "urn:spine:pds:former", "valueBoolean": true]],
        .string(ukCore + "NominatedPharmacy"),
        // U+212A KELVIN SIGN is canonically equivalent to K.
        .string(ukCore.replacing("K", with: "\u{212A}") + "NominatedPharmacy"),
    ]
    private static let names: [String] = [
        "id", "use", "city", "district", "extension", "link", "deceasedBoolean", "deceasedDateTime",
        "reference",
        "code", "security",
    ]

    private func ordinaryPatient() throws -> JSONValue {
        try JSONParser.parse(Array(Self.ordinary.replacing("'", with: "\"").utf8))
    }

    /// Replaces, adds, drops, repeats or reorders one part of a value.
    private func changed(_ value: JSONValue, _ chance: inout SeededGenerator) -> JSONValue {
        let (choice, leaf) = (
            Int.random(in: 0..<20, using: &chance), Self.leaves.randomElement(using: &chance)
        )
        if choice > 0, var object = value.object,
            let member = object.members.randomElement(using: &chance)
        {
            switch choice {
            case ..<3: object[member.name] = nil
            case ..<7: object[Self.names.randomElement(using: &chance) ?? ""] = leaf
            default: object[member.name] = changed(member.value, &chance)
            }
            return .object(object)
        }
        if choice > 0, var items = value.array, let at = items.indices.randomElement(using: &chance)
        {
            switch choice {
            case ..<3: items.append(items[at])
            case ..<5:
                let count: Int = [1, 5, 50].randomElement(using: &chance) ?? 0
                items += (0..<count).map { items[at].with("id", .string("n\($0)")) }
            case ..<7: items.reverse()
            case ..<8: items.remove(at: at)
            default: items[at] = changed(items[at], &chance)
            }
            return .array(items)
        }
        return leaf ?? .null
    }

    private func forEachPatient(seed: UInt64, _ body: (JSONValue) -> Void) throws {
        var chance = SeededGenerator(seed: seed)
        let ordinary: JSONValue = try ordinaryPatient()
        for round in 0..<1_000 {
            body((0...round % 4).reduce(ordinary) { patient, _ in changed(patient, &chance) })
        }
    }

    private func resource(_ text: Bytes, _ form: Resource.Form) -> Resource? {
        let record = Record(
            key: Bytes("Patient/9990000018".utf8), value: text, createRevision: Revision(7),
            modRevision: Revision(7), version: 1, timestamp: HybridTimestamp(microseconds: 1),
            terms: [])
        return Resource(record, position: .first(of: Revision(7)), form: form)
    }

    @Test(arguments: [1, 2] as [UInt64]) func theSplicedViewIsTheTreesView(seed: UInt64) throws {
        var spliced: Int = 0
        try forEachPatient(seed: seed) { patient in
            guard let tree = patient.object, let stored = CompactJSON(patient.serialized()),
                let text = PatientView.text(ofUnrestricted: stored, version: 7)
            else { return }
            let view: JSONValue = PatientView.resource(
                tree, version: 7, confidentiality: .unrestricted)
            #expect(text == view.serialized(), "\(String(decoding: stored.text, as: UTF8.self))")
            let search: PatientView.Detail = .search(at: 1_700_000_000_000_000)
            let found: JSONValue = PatientView.resource(
                tree, version: 7, confidentiality: .unrestricted, for: search)
            #expect(
                PatientView.text(ofUnrestricted: stored, version: 7, for: search)
                    == found.serialized(), "\(String(decoding: stored.text, as: UTF8.self))")
            spliced += 1
        }
        #expect(spliced > 700)
    }

    @Test(arguments: [1, 2] as [UInt64]) func bothFormsGiveTheSameResourceAndIdentity(seed: UInt64)
        throws
    {
        var indexed: Int = 0
        try forEachPatient(seed: seed) { patient in
            let text: Bytes = patient.serialized()
            let comment: Comment = "\(String(decoding: text, as: UTF8.self))"
            let (lazy, parsed) = (resource(text, .index), resource(text, .tree))
            #expect((lazy == nil) == (parsed == nil), comment)
            guard let lazy, let parsed else { return }
            let (found, expected) = (
                PatientIdentity.Source(lazy, .nhs), PatientIdentity.Source(parsed, .nhs)
            )
            #expect(PatientIdentity([found]) == PatientIdentity([expected]), comment)
            #expect(
                PatientIdentity.successor(of: found.members)
                    == PatientIdentity.successor(of: parsed.tree), comment)
            let whole = Demographics(parsed.tree)
            var trace = Trace(birth: Trace.allDays)
            trace.family = whole.names.first?.family
            trace.gender = indexed % 2 == 0 ? "male" : "female"
            trace.isFuzzy = indexed % 3 == 0
            switch indexed % 7 {
            case 0: trace.postcode = whole.postcodes.first?.value
            case 1: trace.phone = whole.phones.first?.value
            case 2: trace.email = whole.emails.first?.value
            case 3: trace.practice = whole.practices.first
            case 4: trace.death = Trace.allDays
            default: break
            }
            let compared = Demographics(lazy, comparedBy: trace)
            #expect(compared.confidentiality == whole.confidentiality, comment)
            #expect(trace.score(of: compared, at: 0) == trace.score(of: whole, at: 0), comment)
            #expect(lazy.tree == parsed.tree, comment)
            if lazy.index != nil { indexed += 1 }
        }
        #expect(indexed > 500)
    }

    #if DEBUG
        @Test func anOrdinaryPatientsListsAreNotParsed() throws {
            final class Parsed: Sendable {
                let values = Mutex<[JSONValue]>([])
            }
            let (text, parsed) = (try ordinaryPatient().serialized(), Parsed())
            let view: Bytes? = ParseObserver.$current.withValue({ json in
                parsed.values.withLock { $0.append(json) }
            }) {
                guard let patient = resource(text, .index), let stored = patient.index else {
                    return nil
                }
                #expect(
                    PatientIdentity([PatientIdentity.Source(patient, .nhs)]).nominatedPharmacy
                        == "FA001")
                #expect(PatientMentions.areOnlyItself(inPatient: stored))
                return PatientView.text(ofUnrestricted: stored, version: 7)
            }
            #expect(view != nil)
            // Only the nomination becomes a tree.
            let trees: [JSONValue] = parsed.values.withLock { $0 }.filter {
                $0.object != nil || $0.array != nil
            }
            #expect(trees.map { $0.object?.members.first?.name } == ["url"])
        }
    #endif
}
